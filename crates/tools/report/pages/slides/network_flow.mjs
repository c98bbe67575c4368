// The flow view: parts, the links and messages between them, and a chart of the requests that have ended.
import { paintAxis, timeFormatOf } from "#slides/network_axis.mjs";
import { captionOf, sum } from "#slides/network_cards.mjs";
import { layoutFlow } from "#slides/network_flow_layout.mjs";
import { paintLink, paintLinkLabels, scaleLinks, shareOf } from "#slides/network_link_painter.mjs";
import { barStyle, binOutcomes, OUTCOMES, paintArrivals, paintBins } from "#slides/network_outcomes.mjs";
import { paintPart } from "#slides/network_part_painter.mjs";
import { faultsAt } from "#slides/network_run.mjs";
import { formatNumber, LINE, legendHeight, markerEntry, paintLegend } from "#slides/network_shapes.mjs";
import { countUntil, trafficOf } from "#slides/network_traffic.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { FlowFrame, LegendEntry, Period, Traffic, View } from "#slides/network.d.ts" */
/** @import { Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */

/** The possible heights of the chart of outcomes, in multiples of the font size. */
const CHART_HEIGHTS = [1.8, 2.4, 3.2];
/** The least number of requests for which a bar of that chart has its full height. */
const MIN_FULL_BIN = 3;

/** @type {View} */
export const FLOW_VIEW = {
  arrange(slide, area, em) {
    const panels = trafficOf(slide);
    const explained = distributeMarkers(panels, slide, area.width, em);
    const legends = panels.map((traffic, panel) => legendOf(traffic, explained[panel], slide.until));
    const legendsHeight = legendHeight(legends, area.width, em);

    // The chart gets the height that the parts do not need.
    const candidates = CHART_HEIGHTS.map((height) => divideArea(panels, area, height * em, legendsHeight, em));
    const { chart, legend, diagram, layouts } = candidates.findLast(
      ({ cardsHeight }) => cardsHeight >= candidates[0].cardsHeight,
    );

    const linkScale = scaleLinks(panels, layouts, em);
    const bins = panels.flatMap((traffic) => binOutcomes(traffic, slide, slide.until));
    const fullBin = Math.max(MIN_FULL_BIN, ...bins.map(({ served, failed }) => served + failed));
    // Only a long period is worth the clock of the whole run.
    const origin = timeFormatOf(slide).unit === "s" ? 0 : slide.from;

    return {
      fits: layouts.every(({ fits }) => fits),
      isRoomy: layouts.every(({ isRoomy }) => isRoomy),
      paint(pen, panel, t) {
        const traffic = panels[panel];
        // A fault that lasts for the whole slide explains no change in the chart.
        const faults = traffic.excerpt.faults.filter(({ from, until }) => slide.from < from || until < slide.until);
        const frame = { slide, traffic, layout: layouts[panel], linkScale, area: diagram, t };
        return [
          traffic.links.map((_, index) => paintLink(pen, frame, index)),
          paintParts(pen, frame),
          paintLinkLabels(pen, frame),
          paintArrivals(pen, frame),
          paintLegend(pen, legendOf(traffic, explained[panel], t), legend),
          paintAxis(pen, chart, { period: slide, origin, faults, t }),
          paintBins(pen, frame, chart, fullBin),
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
 * Places the parts, the legend and the chart below each other.
 * @param {Traffic[]} panels
 * @param {Box} area
 * @param {number} chartHeight
 * @param {number} legendsHeight
 * @param {number} em
 */
function divideArea(panels, area, chartHeight, legendsHeight, em) {
  const chart = { ...area, y: area.y + area.height - LINE * em - chartHeight, height: chartHeight };
  const legend = { ...area, y: chart.y - legendsHeight - 0.1 * em };
  const diagram = { ...area, height: legend.y - area.y - chartHeight / 6 };

  const layouts = panels.map((traffic) => layoutFlow(traffic, diagram, em));
  const cardsHeight = sum(layouts.flatMap(({ cards }) => cards.map(({ box }) => box.height)));
  return { chart, legend, diagram, layouts, cardsHeight };
}

/**
 * Returns the texts of the markers that each panel explains. Each is explained in the first panel that has it, or in
 * the second if that keeps both legends on one line.
 * @param {Traffic[]} panels
 * @param {Period} slide
 * @param {number} width
 * @param {number} em
 */
function distributeMarkers(panels, slide, width, em) {
  const explained = panels.map(() => /** @type {string[]} */ ([]));
  const markers = panels.flatMap((traffic) => [...traffic.markers]).sort(([, a], [, b]) => a.since - b.since);

  const texts = [...new Set(markers.map(([text]) => text))];
  /** @param {string} text */
  const panelsWith = (text) => [...panels.keys()].filter((panel) => panels[panel].markers.has(text));

  for (const text of texts) {
    const withRoom = panelsWith(text).find((panel) => {
      const entries = legendOf(panels[panel], [...explained[panel], text], slide.until);
      return legendHeight([entries], width, em) < 2 * LINE * em;
    });
    if (withRoom === undefined) return panels.map((_, panel) => texts.filter((name) => panelsWith(name)[0] === panel));
    explained[withRoom].push(text);
  }
  return explained;
}

/**
 * Returns the entries for what has appeared by time `t`.
 * @param {Traffic} traffic
 * @param {string[]} explained The texts of the markers to explain.
 * @param {number} t
 * @returns {LegendEntry[]}
 */
function legendOf({ outcomes, markers, excerpt }, explained, t) {
  const shown = OUTCOMES.filter((outcome) => outcome === "served" || outcomes[outcome][0] <= t);
  const counts = shown.map((outcome) => {
    /** @param {number} count */
    const describe = (count) => {
      // The noun is a plural.
      const noun = outcome === "served" && count !== 1 && excerpt.noun;
      return [formatNumber(count), noun, outcome].filter(Boolean).join(" ");
    };
    return {
      text: describe(countUntil(outcomes[outcome], t)),
      widestText: describe(Math.max(2, outcomes[outcome].length)),
      /** @type {LegendEntry["paintSymbol"]} */
      paintSymbol: (pen, box) => shape("rect", { ...box, ...barStyle(pen, outcome) }),
    };
  });

  const seen = explained.filter((text) => markers.get(text).since < t);
  return [...counts, ...seen.map((text) => markerEntry(text, markers.get(text).marker))];
}

/**
 * @param {Pen} pen
 * @param {FlowFrame} frame
 */
function paintParts(pen, { slide, traffic: { excerpt }, layout, t }) {
  const faults = faultsAt(excerpt, slide, t);
  return excerpt.parts.map((part, index) => {
    const fault = faults.findLast((candidate) => candidate.part === index && candidate.to === null);
    return paintPart(pen, layout.cards[index], { part, fault, isDimmed: excerpt.isDimmed[index], t });
  });
}
