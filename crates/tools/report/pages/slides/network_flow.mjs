// The flow view: parts, the links and messages between them, and a chart of the requests that have ended.
import { paintAxis, timeFormatOf, xOf } from "#slides/network_axis.mjs";
import { captionOf, sum } from "#slides/network_cards.mjs";
import { layoutFlow, pointOnPath } from "#slides/network_flow_layout.mjs";
import { paintPart } from "#slides/network_part_painter.mjs";
import { faultsAt, progressOf } from "#slides/network_run.mjs";
import {
  formatNumber,
  LINE,
  legendHeight,
  markerEntry,
  paintDots,
  paintLegend,
  paintOutcome,
  placeText,
  round,
} from "#slides/network_shapes.mjs";
import { countUntil, isDelivered, markerOf, trafficOf } from "#slides/network_traffic.mjs";
import { overlaps } from "#viewer/cluster_message_painter.mjs";
import { badge, dashes, emphasis, label } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { Fault, FlowLayout, LegendEntry, Link, Period, Traffic, View } from "#slides/network.d.ts" */
/** @import { Curve, Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @typedef {{ slide: Period, traffic: Traffic, layout: FlowLayout, area: Box, t: number }} Moment */

const OUTCOMES = /** @type {const} */ (["served", "failed"]);
const BIN_COUNT = 40;
/** The height of the chart of outcomes, in multiples of the font size. */
const CHART_HEIGHT = 1.8;
/** The most lost messages that are drawn on one link. */
const MAX_CROSSES = 4;
/** An outcome rises from the clients for this many bins of the chart. */
const RISING_BINS = 4;

/** @type {View} */
export const FLOW_VIEW = {
  arrange(slide, area, em) {
    const panels = trafficOf(slide);
    const legends = panels.map((traffic) => legendOf(traffic, slide.until));
    const chartHeight = CHART_HEIGHT * em;
    const chart = { ...area, y: area.y + area.height - LINE * em - chartHeight, height: chartHeight };
    const legend = { ...area, y: chart.y - legendHeight(legends, area.width, em) - 0.1 * em };
    const diagram = { ...area, height: legend.y - area.y - 0.3 * em };

    const layouts = panels.map((traffic) => layoutFlow(traffic, diagram, em));
    const mostUses = Math.max(1, ...panels.flatMap(({ links }) => links.map(({ uses }) => uses.length)));
    const bins = panels.flatMap((traffic) => binOutcomes(traffic, slide, slide.until));
    const fullBin = Math.max(1, ...bins.map(({ served, failed }) => served + failed));
    // Only a long period is worth the clock of the whole run.
    const origin = timeFormatOf(slide).unit === "s" ? 0 : slide.from;

    return {
      fits: layouts.every(({ fits }) => fits),
      paint(pen, panel, t) {
        const traffic = panels[panel];
        const moment = { slide, traffic, layout: layouts[panel], area: diagram, t };
        return [
          traffic.links.map((_, index) => paintLink(pen, moment, index, mostUses)),
          paintParts(pen, moment),
          paintLinkLabels(pen, moment),
          paintArrivals(pen, moment),
          paintLegend(pen, legendOf(traffic, t), legend),
          paintAxis(pen, chart, { period: slide, origin, faults: traffic.excerpt.faults, t }),
          paintBins(pen, moment, chart, fullBin),
        ];
      },
    };
  },

  describe(slide, panel, t) {
    const traffic = trafficOf(slide)[panel];
    const { parts, noun } = traffic.excerpt;
    const states = parts.map((part, index) => {
      const counts = traffic.trays[index].map((tray) => captionOf(tray, tray.spansAt(t).length));
      return counts.length > 0 ? `${part.label}: ${counts.join(", ")}` : part.label;
    });
    const shares = traffic.links
      .filter((link) => shareOf(link, t))
      .map((link) => `${shareOf(link, t)} from ${parts[link.ends[0]].label} to ${parts[link.ends[1]].label}`);
    const [served, failed] = OUTCOMES.map((outcome) => formatNumber(countUntil(traffic.outcomes[outcome], t)));
    return [...states, ...shares, `${served} ${noun} served and ${failed} failed`];
  },
};

/**
 * Returns the entries for what has appeared by time `t`.
 * @param {Traffic} traffic
 * @param {number} t
 * @returns {LegendEntry[]}
 */
function legendOf({ outcomes, markers, excerpt }, t) {
  const shown = OUTCOMES.filter((outcome) => outcome === "served" || outcomes[outcome][0] <= t);
  const counts = shown.map((outcome) => {
    /** @param {number} count */
    const describe = (count) => {
      // The noun is a plural.
      const hasNoun = outcome === "served" && count !== 1;
      return [formatNumber(count), hasNoun && excerpt.noun, outcome].filter(Boolean).join(" ");
    };
    return {
      text: describe(countUntil(outcomes[outcome], t)),
      widestText: describe(Math.max(2, outcomes[outcome].length)),
      /** @type {LegendEntry["paintSymbol"]} */
      paintSymbol: (pen, box) => shape("rect", { ...box, ...barStyle(pen, outcome) }),
    };
  });

  const seen = [...markers].filter(([, { since }]) => since < t).sort(([, a], [, b]) => a.since - b.since);
  return [...counts, ...seen.map(([text, { marker }]) => markerEntry(text, marker))];
}

/**
 * @param {Pen} pen
 * @param {Moment} moment
 */
function paintParts(pen, { slide, traffic: { excerpt }, layout, t }) {
  const faults = faultsAt(excerpt, slide, t);
  return excerpt.parts.map((part, index) => {
    const fault = faults.findLast((candidate) => candidate.part === index && candidate.to === null);
    return paintPart(pen, layout.cards[index], { part, fault, isDimmed: excerpt.isDimmed[index], t });
  });
}

/**
 * @param {Moment} moment
 * @param {Link} link
 * @returns {Fault | undefined}
 */
const faultOf = ({ slide, traffic, t }, { ends }) =>
  faultsAt(traffic.excerpt, slide, t).findLast(
    ({ part, to }) => part !== to && ends.includes(part) && ends.includes(to),
  );

/**
 * Paints a link, whose width grows with the requests that have used it, and the messages on it.
 * @param {Pen} pen
 * @param {Moment} moment
 * @param {number} index
 * @param {number} mostUses
 */
function paintLink(pen, moment, index, mostUses) {
  const { theme, em } = pen;
  const { slide, traffic, layout, t } = moment;
  const link = traffic.links[index];
  const path = layout.paths[index];

  const curves = path.map(([, ...points]) => `C${points.map(({ x, y }) => `${round(x)} ${round(y)}`).join(" ")}`);
  const d = `M${round(path[0][0].x)} ${round(path[0][0].y)}${curves.join("")}`;
  // The width shows a rate. The least progress keeps the first few requests from filling it.
  const load = Math.min(1, countUntil(link.uses, t) / (mostUses * Math.max(0.2, progressOf(slide, t))));
  const line = faultOf(moment, link)
    ? { stroke: theme.bad, "stroke-dasharray": dashes(pen) }
    : { stroke: theme.faint, "stroke-width": 0.04 * em };

  const isDimmed = link.ends.some((part) => traffic.excerpt.isDimmed[part]);
  return shape(
    "g",
    emphasis({ isDimmed }),
    shape("path", {
      d,
      stroke: theme.accent,
      opacity: 0.13,
      "stroke-width": 1.2 * em * load,
      "stroke-linecap": "butt",
    }),
    shape("path", { d, ...line, "stroke-linecap": "butt" }),
    paintFlights(pen, link, path, t),
  );
}

/**
 * Paints the messages on a link. Answers are smaller, and keep to the other side. A lost message ends in a cross.
 * @param {Pen} pen
 * @param {Link} link
 * @param {Curve[]} path
 * @param {number} t
 */
function paintFlights(pen, link, path, t) {
  const { em } = pen;
  const dots = {
    requests: /** @type {Parameters<typeof paintDots>[1]} */ ([]),
    answers: /** @type {Parameters<typeof paintDots>[1]} */ ([]),
  };
  const crosses = [];
  for (const message of link.flightsAt(t)) {
    const isAnswer = message.sender !== link.ends[0];
    /** @param {number} fraction */
    const pointAt = (fraction) => pointOnPath(path, isAnswer ? 1 - fraction : fraction, (isAnswer ? -0.3 : 0.3) * em);

    const progress = progressOf(message, t);
    // The places of the crosses vary, so that they do not hide each other.
    const lostAt = 0.45 + 0.35 * Math.abs(Math.sin(message.from));
    const travelled = isDelivered(message) ? progress : 3 * progress;
    if (isDelivered(message) || travelled < lostAt) {
      dots[isAnswer ? "answers" : "requests"].push({ marker: markerOf(message.span), centre: pointAt(travelled) });
    } else if (crosses.length < MAX_CROSSES) {
      crosses.push(paintOutcome(pen, "failed", pointAt(lostAt), 0.7 * em));
    }
  }
  return [paintDots(pen, dots.requests, 0.28 * em), paintDots(pen, dots.answers, 0.19 * em), crosses];
}

/**
 * Returns the share that a link has had of the requests to similar parts, or null if there is no choice.
 * @param {Link} link
 * @param {number} t
 */
function shareOf({ uses, alternatives }, t) {
  const total = sum(alternatives.map((link) => countUntil(link.uses, t)));
  if (alternatives.length < 2 || total === 0) return null;
  return `${Math.round((100 * countUntil(uses, t)) / total)}%`;
}

/**
 * Labels each link with its fault and its share, wherever they cover no other text.
 * @param {Pen} pen
 * @param {Moment} moment
 */
function paintLinkLabels(pen, moment) {
  const { theme, em } = pen;
  const { traffic, layout, area, t } = moment;
  const texts = layout.cards.flatMap((card) => [card.name.box, ...card.trays.map(({ caption }) => caption)]);
  const faulty = traffic.excerpt.faults.filter(({ to }) => to === null).map(({ part }) => layout.cards[part].badge);
  const taken = [...texts.filter(Boolean), ...faulty];

  /** @type {(candidates: Box[]) => Box | undefined} */
  const take = (candidates) => {
    const inside = candidates.filter(
      ({ y, height }) => y >= area.y - 0.2 * em && y + height <= area.y + area.height + 0.3 * em,
    );
    const free = inside.filter((box) => !taken.some((other) => overlaps(box, other)));
    const box = free.find((candidate) => !layout.cards.some((card) => overlaps(candidate, card.box))) ?? free[0];
    if (box) taken.push(box);
    return box;
  };

  const faults = traffic.links.map((link, index) => {
    const fault = faultOf(moment, link);
    if (!fault) return null;

    const middle = pointOnPath(layout.paths[index], 0.5);
    const offsets = [1.3, 0, 2, 3, 4, 5, 6].flatMap((offset) => [-offset * em, offset * em]);
    const box = take(
      offsets.map((offset) => placeText(pen, `${fault.text}  `, { ...middle, y: middle.y + offset }, area)),
    );
    if (!box) return null;
    const pointer = shape("path", { d: `M${middle.x} ${middle.y}V${box.y + box.height / 2}`, stroke: theme.bad });
    return [pointer, badge(pen, { text: fault.text, tone: "bad" }, box)];
  });

  const shares = traffic.links.map((link, index) => {
    const text = shareOf(link, t);
    if (!text) return null;

    const end = layout.paths[index].at(-1).at(-1);
    const centred = placeText(pen, text, end, area);
    const beside = { ...centred, x: end.x - centred.width - 0.1 * em };
    const box = take([0, -1, 1].map((offset) => ({ ...beside, y: beside.y + offset * 1.2 * em })));
    if (!box) return null;
    return shape(
      "g",
      { "data-share": link.ends.join(" "), ...emphasis({ isDimmed: traffic.excerpt.isDimmed[link.ends[1]] }) },
      shape("rect", { ...box, rx: 0.4 * em, fill: theme.paper, opacity: 0.85 }),
      label(pen, text, box, { fill: theme.ink }),
    );
  });
  return [faults, shares];
}

/**
 * Returns the number of requests that have ended by time `t`, in equal parts of the slide.
 * @param {Traffic} traffic
 * @param {Period} slide
 * @param {number} t
 */
function binOutcomes({ outcomes }, slide, t) {
  /** @param {number} index */
  const edge = (index) =>
    index === BIN_COUNT ? slide.until : slide.from + (index * (slide.until - slide.from)) / BIN_COUNT;
  return Array.from({ length: BIN_COUNT }, (_, index) => {
    const from = edge(index);
    const until = edge(index + 1);
    /** @param {number[]} times */
    const count = (times) => countUntil(times, Math.min(t, until)) - countUntil(times, Math.min(t, from));
    return { from, until, served: count(outcomes.served), failed: count(outcomes.failed) };
  });
}

/**
 * The bars of failures are paler and outlined, so they differ by more than their colour.
 * @param {Pen} pen
 * @param {"served" | "failed"} outcome
 */
const barStyle = ({ theme, em }, outcome) =>
  outcome === "served"
    ? { fill: theme.good }
    : { fill: theme.bad, "fill-opacity": 0.4, stroke: theme.bad, "stroke-width": 0.06 * em };

/**
 * @param {Pen} pen
 * @param {Moment} moment
 * @param {Box} chart
 * @param {number} fullBin
 */
function paintBins(pen, { slide, traffic, t }, chart, fullBin) {
  const width = round((0.76 * chart.width) / BIN_COUNT);
  const bars = { served: "", failed: "" };
  for (const bin of binOutcomes(traffic, slide, t)) {
    const x = round(xOf(chart, slide, bin.from) + 0.15 * width);
    let y = chart.y + chart.height;
    for (const outcome of OUTCOMES.filter((name) => bin[name] > 0)) {
      const height = round(Math.max(1, (chart.height * bin[outcome]) / fullBin));
      bars[outcome] += `M${x} ${round(y)}h${width}v${-height}h${-width}z`;
      y -= height;
    }
  }
  return OUTCOMES.map((outcome) => bars[outcome] && shape("path", { d: bars[outcome], ...barStyle(pen, outcome) }));
}

/**
 * Paints ticks and crosses that rise beside the icon of the clients, for a sample of the requests that have just ended.
 * @param {Pen} pen
 * @param {Moment} moment
 */
function paintArrivals(pen, { slide, traffic, layout, t }) {
  const { em } = pen;
  const { parts, isDimmed } = traffic.excerpt;
  const origins = [...parts.keys()].filter((part) => parts[part].kind === "clients");
  // With several origins, the outcomes of the whole run belong to none of them.
  if (origins.length !== 1 || isDimmed[origins[0]]) return null;

  const { box, icon } = layout.cards[origins[0]];
  if (!icon || icon.x - box.x < em || icon.width < 1.5 * em) return null;

  const binLength = (slide.until - slide.from) / BIN_COUNT;
  const recent = binOutcomes(traffic, slide, t).filter(({ from }) => from < t && t < from + RISING_BINS * binLength);
  return recent.flatMap((bin) => {
    const age = (t - bin.from) / (RISING_BINS * binLength);
    const y = icon.y + icon.height * (0.9 - 0.9 * age);
    const places = { served: icon.x - 0.55 * em, failed: icon.x + icon.width + 0.55 * em };
    return OUTCOMES.filter((outcome) => bin[outcome] > 0).map((outcome) =>
      shape(
        "g",
        { opacity: Math.min(1, 2 * (1 - age)) },
        paintOutcome(pen, outcome, { x: places[outcome], y }, 0.5 * em),
      ),
    );
  });
}
