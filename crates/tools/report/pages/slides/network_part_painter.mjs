// Paints a part of the flow view: its box, and the requests that wait or are processed in it.
import { captionOf, isWorkers, wrapLabel } from "#slides/network_cards.mjs";
import { progressOf } from "#slides/network_run.mjs";
import { formatNumber, paintDots, paintIcon, paintLines, round } from "#slides/network_shapes.mjs";
import { markerOf } from "#slides/network_traffic.mjs";
import { centreOf } from "#viewer/cluster_layout.mjs";
import { badge, dashes, emphasis } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { NetworkPart } from "#json" */
/** @import { Card, Fault, Span, Tray } from "#slides/network.d.ts" */
/** @import { Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box, Point } from "#viewer/types/dom.d.ts" */

/** The distances between the dots of a tray, in multiples of the font size. */
const MIN_PITCH = 0.5;
const MAX_PITCH = 1;
const MAX_WORKER_PITCH = 1.5;
/** Beyond this number of dots, or if they would be too small, each one stands for several requests. */
const MAX_CELLS = 100;

/**
 * @param {Pen} pen
 * @param {Card} card
 * @param {{ part: NetworkPart, fault?: Fault, isDimmed: boolean, t: number }} state
 */
export function paintPart(pen, card, { part, fault, isDimmed, t }) {
  const { theme, em } = pen;
  const outline = fault
    ? { stroke: theme.bad, "stroke-width": 0.12 * em, "stroke-dasharray": dashes(pen), "stroke-linecap": "butt" }
    : { stroke: theme.faint, "stroke-width": 0.06 * em };
  return shape(
    "g",
    { "data-part": part.label, ...emphasis({ isDimmed }) },
    shape("rect", { ...card.box, rx: 0.45 * em, fill: theme.well, ...outline }),
    card.icon && paintIcon(part.kind, card.icon, fault ? theme.bad : theme.ink),
    paintLines(pen, card.name.lines, card.name.box, { fill: theme.ink, isBold: true, align: card.name.align }),
    card.trays.map((placement) => paintTray(pen, placement, t)),
    fault && shape("g", { "data-fault": "" }, badge(pen, { text: fault.text, tone: "bad" }, card.badge)),
  );
}

/**
 * @param {Pen} pen
 * @param {Card["trays"][number]} placement
 * @param {number} t
 */
function paintTray(pen, { tray, box, caption }, t) {
  const spans = tray.spansAt(t);
  const { cells, pitch } = layoutCells(tray, box, pen.em);

  // A tray looks empty or full only if it is.
  const exact = (spans.length * cells.length) / tray.scale;
  const filled = exact >= cells.length ? cells.length : Math.min(Math.ceil(exact), Math.max(1, cells.length - 1));
  const shown = cells.slice(0, filled).map((centre, index) => {
    const span = spans[Math.floor((index * spans.length) / filled)];
    return { span, marker: markerOf(span), centre };
  });

  const isUnlimited = tray.limit === null && tray.kind !== "waiting" && !isWorkers(tray);
  const radius = pitch * (isWorkers(tray) ? 0.25 : tray.kind === "waiting" ? 0.39 : 0.33);
  return shape(
    "g",
    { "data-tray": tray.kind },
    tray.kind === "waiting" && paintQueue(pen, box),
    tray.limit !== null && paintSlots(pen, cells, pitch),
    isUnlimited && shape("rect", { ...box, rx: 0.25 * pen.em, fill: pen.theme.paper, stroke: pen.theme.line }),
    isWorkers(tray) && cells.map((centre, index) => paintWorker(pen, centre, pitch, shown[index]?.span, t)),
    paintDots(pen, shown, radius),
    caption && paintCaption(pen, tray, spans.length, caption),
  );
}

/**
 * Returns the centres of the dots of a full tray, and their distance. A queue fills from the right, where
 * its requests leave, and slots fill from the left.
 * @param {Tray} tray
 * @param {Box} box
 * @param {number} em
 */
function layoutCells(tray, box, em) {
  const isQueue = tray.kind === "waiting";
  const isFixed = tray.limit !== null || isWorkers(tray);
  const margin = isFixed ? 0 : 0.2 * em;
  const width = box.width - margin;
  const height = box.height - margin;
  const wanted = Math.min(MAX_CELLS, tray.scale);

  const maxPitch = (isWorkers(tray) ? MAX_WORKER_PITCH : MAX_PITCH) * em;
  /** @param {number} rows */
  const pitchOf = (rows) => Math.min(maxPitch, height / rows, width / Math.ceil(wanted / rows));
  const maxRows = Math.max(1, Math.floor(height / (MIN_PITCH * em)));
  // A full rectangle is worth slightly smaller dots.
  /** @param {number} rows */
  const meritOf = (rows) => pitchOf(rows) * (tray.scale % rows === 0 ? 1.2 : 1);
  let rows = 1;
  for (let candidate = 2; candidate <= maxRows; candidate++) {
    if (pitchOf(rows) < MIN_PITCH * em || meritOf(candidate) > meritOf(rows)) rows = candidate;
  }

  const pitch = Math.max(pitchOf(rows), Math.min(MIN_PITCH * em, height, width));
  const columns = Math.min(Math.ceil(wanted / rows), Math.max(1, Math.floor(width / pitch + 0.01)));
  const centre = centreOf(box);

  // A fixed number of places is centred, and other trays fill from an edge.
  const reach = (isFixed ? (columns - 1) * pitch : width - pitch) / 2;
  const firstX = centre.x + (isQueue ? reach : -reach);
  const cells = Array.from({ length: Math.min(tray.scale, rows * columns) }, (_, index) => ({
    x: firstX + (isQueue ? -pitch : pitch) * Math.floor(index / rows),
    y: centre.y + pitch * ((index % rows) - (rows - 1) / 2),
  }));
  return { cells, pitch };
}

/**
 * Paints the usual symbol of a queue, which is open on the side at which requests arrive.
 * @param {Pen} pen
 * @param {Box} box
 */
const paintQueue = ({ theme, em }, { x, y, width, height }) =>
  shape("path", {
    d: `M${x} ${y}h${width}v${height}h${-width}`,
    fill: theme.paper,
    stroke: theme.faint,
    "stroke-width": 0.04 * em,
  });

/**
 * @param {Pen} pen
 * @param {Point[]} cells
 * @param {number} pitch
 */
function paintSlots({ theme }, cells, pitch) {
  const size = round(0.86 * pitch);
  const d = cells.map(({ x, y }) => `M${round(x - size / 2)} ${round(y - size / 2)}h${size}v${size}h${-size}z`);
  return shape("path", { d: d.join(""), fill: theme.paper, stroke: theme.faint, "stroke-width": 0.035 * pitch });
}

/**
 * Paints a ring that closes as the work on a request proceeds.
 * @param {Pen} pen
 * @param {Point} centre
 * @param {number} pitch
 * @param {Span | undefined} span
 * @param {number} t
 */
function paintWorker({ theme }, { x, y }, pitch, span, t) {
  const r = 0.42 * pitch;
  const ring = { cx: x, cy: y, r, "stroke-width": 0.12 * pitch };
  const length = 2 * Math.PI * r;
  const arc = span && {
    "stroke-dasharray": `${length * progressOf(span, t)} ${length}`,
    transform: `rotate(-90 ${round(x)} ${round(y)})`,
  };
  return [
    shape("circle", { ...ring, fill: theme.paper, stroke: theme.line }),
    arc && shape("circle", { ...ring, ...arc, stroke: theme.good }),
  ];
}

/**
 * @param {Pen} pen
 * @param {Tray} tray
 * @param {number} count
 * @param {Card["trays"][number]["caption"]} caption
 */
function paintCaption(pen, tray, count, { box, lineCount }) {
  const { theme, em } = pen;
  const text = lineCount > 0 ? captionOf(tray, count) : formatNumber(count);
  const lines = lineCount > 1 ? wrapLabel(text, box.width, em) : [text];

  const isFull = tray.limit !== null && count >= tray.limit;
  const fill = isFull ? theme.bad : count > 0 ? theme.ink : theme.faint;
  return paintLines(pen, lines, box, { fill, isBold: isFull });
}
