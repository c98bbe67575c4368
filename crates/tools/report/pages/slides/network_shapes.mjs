// The dots, icons and legends of which the pictures of traced requests consist.
import { boxAround, centreOf } from "#viewer/cluster_layout.mjs";
import { dashes, label, textWidth } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { PartKind, SpanKind } from "#json" */
/** @import { Dot, LegendEntry, Marker, RequestClass } from "#slides/network.d.ts" */
/** @import { DiagramTheme, Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box, Point } from "#viewer/types/dom.d.ts" */

/** The height of a line of text, in multiples of the font size. */
export const LINE = 1.25;
/** The colour of retries and of time in a queue. It suits both themes. */
const ORANGE = "#e8890c";
const GREY = "#98a2b1";

/** @type {(keyof DiagramTheme)[]} */
const CLASS_COLOURS = ["accent", "vote", "warn", "good", "ink"];
/**
 * The outline of a dot with the radius `r` for each class, as path commands that start at its centre.
 * @type {((r: number) => string)[]}
 */
const CLASS_OUTLINES = [
  (r) => `m${-r} 0a${r} ${r} 0 1 0 0-.01z`,
  (r) => `m0 ${round(-1.2 * r)}l${[1, 1, -1, 1, -1, -1].map((sign) => round(1.2 * r * sign)).join(" ")}z`,
  (r) => `m${round(-0.9 * r)} ${round(-0.9 * r)}h${round(1.8 * r)}v${round(1.8 * r)}h${round(-1.8 * r)}z`,
  (r) => `m0 ${-r}l${round(1.1 * r)} ${2 * r}h${round(-2.2 * r)}z`,
];

/** @type {Partial<Record<Marker["state"], (r: number) => string>>} */
const STATE_OUTLINES = {
  error: (r) => `m0 ${r}l${r} ${-2 * r}h${-2 * r}z`,
  idle: (r) => `m${-r} ${-r}h${2 * r}v${2 * r}h${-2 * r}z`,
};
const DOT_SIZES = { first: 1, retry: 0.78, abandoned: 0.78, foreign: 0.78, idle: 0.9, error: 1.3 };

/** The strokes of each icon, in a square of 24 units. */
const ICONS = {
  clients: "M5.5 7.5a3.5 3.5 0 1 0 0-.01zM2 20.5c0-9 14-9 14 0zM15.5 4.5a3.2 3.2 0 1 1 0 6M18 13.8q4 1.5 4 6.7h-2.5",
  server: "M3 3.5h18v7H3zM3 13.5h18v7H3zM6.5 7h.1M6.5 17h.1M12 7h6M12 17h6",
  forwarder: "M2 12h7l5-7h7M9 12h12M9 12l5 7h7M18.5 2.5l3 2.5-3 2.5M18.5 9.5l3 2.5-3 2.5M18.5 16.5l3 2.5-3 2.5",
  queue: "M2 6h20v12H2M18 9.5v5M14 9.5v5M10 9.5v5",
  pool: "M3.5 3.5h7v7h-7zM13.5 3.5h7v7h-7zM3.5 13.5h7v7h-7zM13.5 13.5h7v7h-7z",
};
const ICON_SIZE = 24;

const BAR_THICKNESSES = { distance: 0.45, queueing: 0.9, processing: 1, transfer: 0.75, lost: 0.9, idle: 0.15 };

const LEGEND_SYMBOL_WIDTH = 0.9;
const LEGEND_GAP = 0.4;

/**
 * Rounds a coordinate in a long path, which keeps exported files small.
 * @param {number} number
 */
export const round = (number) => Math.round(number * 10) / 10;

/** @param {number} number */
export const formatNumber = (number) => NUMBER_FORMAT.format(number);
const NUMBER_FORMAT = new Intl.NumberFormat("en");

/**
 * @param {Pen} pen
 * @param {RequestClass} requestClass
 */
const classColour = ({ theme }, { style }) => theme[CLASS_COLOURS[style % CLASS_COLOURS.length]];

/**
 * @param {Pen} pen
 * @param {SpanKind} kind
 */
export function kindColour({ theme }, kind) {
  const { accent, good, vote, bad, faint } = theme;
  return { distance: accent, queueing: ORANGE, processing: good, transfer: vote, lost: bad, idle: faint }[kind];
}

/**
 * Paints the dots of requests, with one path for all that look alike.
 * @param {Pen} pen
 * @param {Dot[]} dots
 * @param {number} radius
 */
export function paintDots(pen, dots, radius) {
  const groups = Map.groupBy(dots, ({ marker }) => `${marker.state} ${marker.requestClass.style}`);
  return [...groups.values()].map((group) => {
    const { state, requestClass } = group[0].marker;
    const colour = classColour(pen, requestClass);
    const style = {
      first: { fill: colour },
      retry: { fill: pen.theme.paper, stroke: requestClass.name ? colour : ORANGE, "stroke-width": radius * 0.55 },
      abandoned: { fill: GREY },
      foreign: { fill: GREY },
      idle: { fill: ORANGE },
      error: { fill: pen.theme.bad },
    }[state];

    const size = round(radius * DOT_SIZES[state]);
    const outline = STATE_OUTLINES[state] ?? CLASS_OUTLINES[requestClass.style % CLASS_OUTLINES.length];
    const d = group.map(({ centre }) => `M${round(centre.x)} ${round(centre.y)}${outline(size)}`).join("");
    return shape("path", { d, ...style, "data-dots": state });
  });
}

/**
 * Paints a tick for a request that was served, or a cross for one that failed.
 * @param {Pen} pen
 * @param {"served" | "failed"} outcome
 * @param {Point} centre
 * @param {number} size
 */
export function paintOutcome({ theme }, outcome, { x, y }, size) {
  const half = size / 2;
  const tick = `M${x - half} ${y}l${0.35 * size} ${0.4 * size}l${0.65 * size} ${-0.85 * size}`;
  const cross = `M${x - 0.8 * half} ${y - 0.8 * half}l${0.8 * size} ${0.8 * size}m0 ${-0.8 * size}l${-0.8 * size} ${0.8 * size}`;
  const style = outcome === "served" ? { d: tick, stroke: theme.good } : { d: cross, stroke: theme.bad };
  return shape("path", { ...style, "stroke-width": size * 0.24 });
}

/**
 * @param {PartKind} kind
 * @param {Box} box A square.
 * @param {string} stroke
 */
export function paintIcon(kind, { x, y, width }, stroke) {
  const transform = `translate(${round(x)} ${round(y)}) scale(${(width / ICON_SIZE).toFixed(2)})`;
  return shape("path", { d: ICONS[kind], transform, stroke, "stroke-width": 1.8 });
}

/**
 * Paints lines of text, centred vertically in a box.
 * @param {Pen} pen
 * @param {string[]} lines
 * @param {Box} box
 * @param {Parameters<typeof label>[3]} style
 */
export function paintLines(pen, lines, box, style) {
  const height = 1.12 * pen.em;
  const top = centreOf(box).y - (lines.length * height) / 2;
  return lines.map((line, index) => label(pen, line, { ...box, y: top + index * height, height }, style));
}

/**
 * Returns a box for one line of text that is centred on a point, as far as `bounds` allow.
 * @param {{ em: number }} pen
 * @param {string} text
 * @param {Point} centre
 * @param {Box} bounds
 */
export function placeText(pen, text, centre, bounds) {
  const box = boxAround(centre, Math.min(textWidth(pen, text), bounds.width), 1.2 * pen.em);
  return { ...box, x: Math.max(bounds.x, Math.min(box.x, bounds.x + bounds.width - box.width)) };
}

/**
 * Like `placeText`, with a margin for an outline.
 * @type {typeof placeText}
 */
export const placeBadge = (pen, text, centre, bounds) => placeText(pen, ` ${text} `, centre, bounds);

/**
 * Returns the box of each entry of a legend that starts at the origin and wraps at `width`.
 * @param {LegendEntry[]} entries
 * @param {number} width
 * @param {number} em
 * @returns {Box[]}
 */
function placeLegend(entries, width, em) {
  const next = { x: 0, y: 0 };
  return entries.map(({ text, widestText = text }) => {
    const entryWidth = Math.min(width, LEGEND_SYMBOL_WIDTH * em + textWidth({ em }, widestText) * 0.95);
    if (next.x + entryWidth > width) Object.assign(next, { x: 0, y: next.y + LINE * em });

    const box = { ...next, width: entryWidth, height: LINE * em };
    next.x += entryWidth + LEGEND_GAP * em;
    return box;
  });
}

/**
 * Returns the height of the tallest of several legends.
 * @param {LegendEntry[][]} legends
 * @param {number} width
 * @param {number} em
 */
export function legendHeight(legends, width, em) {
  const boxes = legends.flatMap((entries) => placeLegend(entries, width, em));
  return Math.max(0, ...boxes.map(({ y, height }) => y + height));
}

/**
 * @param {Pen} pen
 * @param {LegendEntry[]} entries
 * @param {Box} area
 */
export function paintLegend(pen, entries, area) {
  const indent = LEGEND_SYMBOL_WIDTH * pen.em;
  return placeLegend(entries, area.width, pen.em).map((box, index) => {
    const { text, paintSymbol } = entries[index];
    const x = area.x + box.x;
    const y = area.y + box.y;
    const symbol = boxAround({ x: x + indent / 2, y: y + box.height / 2 }, 0.75 * pen.em, 0.75 * pen.em);
    const textBox = { ...box, x: x + indent, y, width: box.width - indent };
    return [paintSymbol(pen, symbol), label(pen, text, textBox, { fill: pen.theme.ink, align: "left" })];
  });
}

/**
 * Returns the entry of a legend that explains a dot.
 * @param {string} text
 * @param {Marker} marker
 * @returns {LegendEntry}
 */
export const markerEntry = (text, marker) => ({
  text,
  paintSymbol: (pen, box) => paintDots(pen, [{ marker, centre: centreOf(box) }], box.width * 0.42),
});

/**
 * Paints the bars of spans of one kind. The kinds differ in thickness and outline as well as in colour.
 * @param {Pen} pen
 * @param {SpanKind} kind
 * @param {Box[]} boxes
 */
export function paintBars(pen, kind, boxes) {
  const thickness = BAR_THICKNESSES[kind];
  const bars = boxes.map(({ x, y, width, height }) => {
    const top = y + (height * (1 - thickness)) / 2;
    return `M${round(x)} ${round(top)}h${round(width)}v${round(height * thickness)}h${round(-width)}z`;
  });

  const colour = kindColour(pen, kind);
  const outline = (kind === "queueing" || kind === "lost") && {
    "fill-opacity": kind === "lost" ? 0.25 : 0.45,
    stroke: colour,
    "stroke-width": Math.min(0.06 * pen.em, boxes[0].height / 8),
    "stroke-dasharray": kind === "lost" && dashes(pen),
    "stroke-linecap": "butt",
  };
  return shape("path", { d: bars.join(""), fill: colour, ...outline });
}
