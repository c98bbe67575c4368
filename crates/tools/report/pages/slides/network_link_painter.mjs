// Paints the links of the flow view, with their messages, faults and shares of the traffic.
import { sum } from "#slides/network_cards.mjs";
import { chordLengths, pointOnPath } from "#slides/network_flow_layout.mjs";
import { faultsAt, progressOf } from "#slides/network_run.mjs";
import { paintDots, paintOutcome, placeBadge, placeText, round } from "#slides/network_shapes.mjs";
import { countUntil, isDelivered, markerOf } from "#slides/network_traffic.mjs";
import { centreOf } from "#viewer/cluster_layout.mjs";
import { overlaps } from "#viewer/cluster_message_painter.mjs";
import { badge, dashes, emphasis, label } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { Dot, Fault, FlowFrame, FlowLayout, Link, Traffic } from "#slides/network.d.ts" */
/** @import { Curve, Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @typedef {(candidates: Box[]) => Box | undefined} TakeBox Reserves the first of the boxes that is free. */

/** The most lost messages that are drawn on one link. */
const MAX_CROSSES = 4;
/** The length of a link that each of its dots needs, in multiples of the font size. */
const ROOM_PER_DOT = 0.55;
/** The distances from a link at which the label of its fault may be, in multiples of the font size. */
const BADGE_DISTANCES = [1.2, 2, 3, 4, 5, 6, 0];
/** How far that label moves sideways if it would cover other text. */
const BADGE_SHIFTS = [0, -2, 2, -4, 4, -8, 8];

/**
 * @param {FlowFrame} frame
 * @param {Link} link
 * @returns {Fault | undefined}
 */
const faultOf = ({ slide, traffic, t }, { ends }) =>
  faultsAt(traffic.excerpt, slide, t).findLast(
    ({ part, to }) => part !== to && ends.includes(part) && ends.includes(to),
  );

/**
 * Returns the scales that all links of a slide share. The dots do not crowd even on its shortest link.
 * @param {Traffic[]} panels
 * @param {FlowLayout[]} layouts
 * @param {number} em
 * @returns {FlowFrame["linkScale"]}
 */
export function scaleLinks(panels, layouts, em) {
  const links = panels.flatMap((traffic) => traffic.links);
  const lengths = layouts.flatMap(({ paths }) => paths.map((path) => sum(chordLengths(path))));
  const crowding = links.map(({ mostFlights }, index) => (mostFlights * ROOM_PER_DOT * em) / lengths[index]);
  return {
    mostSent: Math.max(1, ...links.map(({ sent }) => sent.length)),
    flightsPerDot: Math.max(1, Math.round(Math.max(...crowding))),
  };
}

/**
 * Paints a link, whose width grows with the messages that it has carried, and the messages on it.
 * @param {Pen} pen
 * @param {FlowFrame} frame
 * @param {number} index
 */
export function paintLink(pen, frame, index) {
  const { theme, em } = pen;
  const { slide, traffic, layout, t } = frame;
  const link = traffic.links[index];
  const path = layout.paths[index];

  const curves = path.map(([, ...points]) => `C${points.map(({ x, y }) => `${round(x)} ${round(y)}`).join(" ")}`);
  const d = `M${round(path[0][0].x)} ${round(path[0][0].y)}${curves.join("")}`;
  // The width shows a rate. The least progress keeps the first few requests from filling it.
  const load = Math.min(1, countUntil(link.sent, t) / (frame.linkScale.mostSent * Math.max(0.2, progressOf(slide, t))));
  const line = faultOf(frame, link)
    ? { stroke: theme.bad, "stroke-dasharray": dashes(pen) }
    : { stroke: theme.faint, "stroke-width": 0.04 * em };

  const isDimmed = link.ends.some((part) => traffic.excerpt.isDimmed[part]);
  return shape(
    "g",
    { "data-link": link.ends.join(" "), ...emphasis({ isDimmed }) },
    shape("path", {
      d,
      stroke: theme.accent,
      opacity: 0.13,
      "stroke-width": 1.2 * em * load,
      "stroke-linecap": "butt",
    }),
    shape("path", { d, ...line, "stroke-linecap": "butt" }),
    paintFlights(pen, frame, link, path),
  );
}

/**
 * Paints the messages on a link. Answers are smaller, and keep to the other side. A lost message ends in a cross.
 * @param {Pen} pen
 * @param {FlowFrame} frame
 * @param {Link} link
 * @param {Curve[]} path
 */
function paintFlights(pen, { linkScale, t }, link, path) {
  const { em } = pen;
  /** @type {Record<"requests" | "answers", Dot[]>} */
  const dots = { requests: [], answers: [] };
  const crosses = [];
  for (const message of link.flightsAt(t).filter(({ number }) => number % linkScale.flightsPerDot === 0)) {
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
  return [paintDots(pen, dots.requests, 0.28 * em), paintDots(pen, dots.answers, 0.21 * em), crosses];
}

/**
 * Returns the share that a link has had of the requests to similar parts, or null if there is no choice.
 * @param {Link} link
 * @param {number} t
 */
export function shareOf({ uses, alternatives }, t) {
  const total = sum(alternatives.map((link) => countUntil(link.uses, t)));
  if (alternatives.length < 2 || total === 0) return null;
  return `${Math.round((100 * countUntil(uses, t)) / total)}%`;
}

/**
 * Labels each link with its fault and its share, wherever they cover no other text.
 * @param {Pen} pen
 * @param {FlowFrame} frame
 */
export function paintLinkLabels(pen, frame) {
  const { traffic, layout, area } = frame;
  const names = layout.cards.map(({ name }) => name.box);
  const counted = layout.cards.flatMap(({ trays }) => trays).filter(({ caption }) => caption);
  const captions = counted.map(({ caption }) => caption.box);
  const badges = traffic.excerpt.faults.filter(({ to }) => to === null).map(({ part }) => layout.cards[part].badge);
  const taken = [...names, ...captions, ...badges];

  const top = area.y - 0.2 * pen.em;
  const bottom = area.y + area.height + 0.3 * pen.em;
  /** @type {TakeBox} */
  const take = (candidates) => {
    const inside = candidates.filter(({ y, height }) => top <= y && y + height <= bottom);
    const box = inside.find((candidate) => !taken.some((other) => overlaps(candidate, other)));
    if (box) taken.push(box);
    return box;
  };

  const faults = traffic.links.map((_, index) => paintFault(pen, frame, index, take));
  const shares = traffic.links.map((_, index) => paintShare(pen, frame, index, take));
  return [faults, shares];
}

/**
 * @param {FlowFrame} frame
 * @param {Box} box
 */
const isBesideCards = ({ layout }, box) => !layout.cards.some((card) => overlaps(box, card.box));

/**
 * Paints the label of a link's fault above or below its middle, with a line to it.
 * @param {Pen} pen
 * @param {FlowFrame} frame
 * @param {number} index
 * @param {TakeBox} take
 */
function paintFault(pen, frame, index, take) {
  const { theme, em } = pen;
  const { traffic, layout, area } = frame;
  const fault = faultOf(frame, traffic.links[index]);
  if (!fault) return null;

  const middle = pointOnPath(layout.paths[index], 0.5);
  // The side that faces away from the middle of the picture has fewer other links.
  const outward = middle.y > area.y + area.height / 2 + em ? em : -em;
  const heights = BADGE_DISTANCES.flatMap((distance) => [middle.y + distance * outward, middle.y - distance * outward]);
  /** @param {number} shift */
  const placeAll = (shift) => heights.map((y) => placeBadge(pen, fault.text, { x: middle.x + shift * em, y }, area));
  const besideCards = placeAll(0).filter((candidate) => isBesideCards(frame, candidate));
  const box = take([...besideCards, ...BADGE_SHIFTS.flatMap(placeAll)]);
  if (!box) return null;

  const centre = centreOf(box);
  const pointer = shape("path", { d: `M${middle.x} ${middle.y}L${centre.x} ${centre.y}`, stroke: theme.bad });
  return shape("g", { "data-fault": "" }, pointer, badge(pen, { text: fault.text, tone: "bad" }, box));
}

/**
 * Paints the share of a link at its end.
 * @param {Pen} pen
 * @param {FlowFrame} frame
 * @param {number} index
 * @param {TakeBox} take
 */
function paintShare(pen, frame, index, take) {
  const { theme, em } = pen;
  const { traffic, layout, area, t } = frame;
  const link = traffic.links[index];
  const text = shareOf(link, t);
  if (!text) return null;

  const end = layout.paths[index].at(-1).at(-1);
  const centred = placeText(pen, text, end, area);
  const x = end.x - centred.width - 0.1 * em;
  const candidates = [0, -1, 1].map((lines) => ({ ...centred, x, y: centred.y + lines * centred.height }));
  const box = take(candidates.filter((candidate) => isBesideCards(frame, candidate)));
  if (!box) return null;

  return shape(
    "g",
    { "data-share": link.ends.join(" "), ...emphasis({ isDimmed: traffic.excerpt.isDimmed[link.ends[1]] }) },
    shape("rect", { ...box, rx: 0.4 * em, fill: theme.paper, opacity: 0.85 }),
    label(pen, text, box, { fill: theme.ink }),
  );
}
