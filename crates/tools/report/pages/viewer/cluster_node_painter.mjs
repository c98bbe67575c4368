// Paints a node of the cluster diagram with its crown, timer, badge and log. Lengths are in multiples of the font size.
import { boxAround, centreOf, nodesOf, TABLE_WIDTHS } from "#viewer/cluster_layout.mjs";
import { badge, crown, dashes, emphasis, label, stopwatch, strikeThrough, textWidth } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";
import { TERM_INK, termColour } from "#viewer/theme.mjs";

/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @import { Paint, DiagramEntry, DiagramNode, DiagramRow } from "#viewer/types/cluster_diagram.d.ts" */

/** The number of lines beside a node. Each holds one entry with a text, or several cells. */
export const LOG_LINES = 3;
const LINE_HEIGHT = 1.42;
const ENTRY_GAP = 0.18;
const BADGE_HEIGHT = 1.2;
const MAX_ENTRY_WIDTH = 6;

/** @param {DiagramEntry} entry */
const isDeleted = ({ state }) => state === "deleted";

/**
 * @param {Paint} paint
 * @param {DiagramNode} node
 */
export function paintNode(paint, node) {
  const { diagram, layout } = paint;
  const { role, timer = null } = node;
  const row = layout.nodes.get(node.id);
  const parts = diagram.logColumns ? placePartsInLine(paint, row, node) : placePartsInStack(paint, row, node);

  const hasCrown = role === "leader" || role === "partial leader";
  // In a table, the crown and the timer have the same place.
  const hasTimer = timer !== null && !(hasCrown && diagram.logColumns);
  return shape(
    "g",
    { "data-node": node.name, "data-role": role, ...emphasis(node) },
    hasCrown && crown(parts.crown, { opacity: node.crownOpacity, "fill-opacity": role === "partial leader" && 0 }),
    paintBody(paint, node, row.body, parts),
    hasTimer && stopwatch(paint, parts.timer, timer),
    node.badge && shape("g", { "data-badge": "" }, badge(paint, node.badge, parts.badge)),
    diagram.logColumns ? paintWholeLog(paint, row, node) : paintNewestEntries(paint, row, node),
  );
}

/**
 * @param {Paint} paint
 * @param {DiagramRow} row
 * @param {DiagramNode} node
 */
function placePartsInStack(paint, { body, side, column }, node) {
  const { em } = paint;
  const { x, y } = centreOf(body);
  const crownHeight = Math.min(1.15 * em, body.y - side.y - 0.05 * em);

  // A long badge extends away from the links.
  const width = Math.min(
    Math.max(body.width, textWidth(paint, node.badge?.text ?? "") + 0.3 * em),
    body.width + side.width,
  );
  const badgeY = Math.min(body.y + body.height + 0.85 * em, side.y + side.height - (BADGE_HEIGHT * em) / 2);
  return {
    crown: boxAround({ x, y: body.y - crownHeight / 2 }, crownHeight * 1.7, crownHeight),
    timer: boxAround({ x: x + column.outward * 1.7 * em, y: body.y + 0.1 * em }, 1.3 * em, 1.3 * em),
    name: boxAround({ x, y: y - 0.58 * em }, body.width, em),
    detail: boxAround({ x, y: y + 0.56 * em }, body.width - (node.term === undefined ? 0 : 0.4 * em), 1.05 * em),
    badge: boxAround({ x: x + (column.outward * (width - body.width)) / 2, y: badgeY }, width, BADGE_HEIGHT * em),
  };
}

/**
 * @param {Paint} paint
 * @param {DiagramRow} row
 * @param {DiagramNode} node
 */
function placePartsInLine(paint, row, node) {
  const { em } = paint;
  const { body, side, y } = row;
  const lastIndex = node.log?.findLast((entry) => !isDeleted(entry))?.index ?? 0;
  const width = Math.min(
    textWidth(paint, node.badge?.text ?? "") + 0.3 * em,
    (TABLE_WIDTHS.gap + TABLE_WIDTHS.deleted) * em,
  );
  const symbolCentre = { x: side.x + 0.65 * em, y };
  return {
    crown: boxAround(symbolCentre, 1.45 * em, em),
    timer: boxAround(symbolCentre, 1.2 * em, 1.2 * em),
    name: { ...body, width: 2.2 * em },
    detail: boxAround({ x: body.x + 4.1 * em, y }, 3.8 * em, 1.15 * em),
    badge: boxAround({ x: tableCell(paint, row, lastIndex + 1).x + width / 2, y }, width, BADGE_HEIGHT * em),
  };
}

/**
 * @param {Paint} paint
 * @param {DiagramNode} node
 * @param {Box} body
 * @param {{ name: Box, detail: Box }} parts
 */
function paintBody(paint, node, body, parts) {
  const { theme, em } = paint;
  const { fill, stroke, text } = nodeColours(paint, node);
  const isDashed = Boolean(node.fault) || node.role === "candidate";
  const detail = node.fault ?? node.detail;
  const hasTerm = !node.fault && node.term !== undefined;
  const outline = { ...body, rx: em * 0.6 };
  return [
    node.isHighlighted && shape("rect", { ...outline, stroke: theme.accent, "stroke-width": em * 0.6, opacity: 0.35 }),
    shape("rect", { ...outline, fill, stroke, "stroke-dasharray": isDashed && dashes(paint) }),
    label(paint, node.name, detail ? parts.name : body, { fill: text, isBold: true }),
    hasTerm && shape("rect", { ...parts.detail, rx: em * 0.4, fill: termColour(node.term) }),
    detail && label(paint, detail, parts.detail, { fill: hasTerm ? TERM_INK : text }),
  ];
}

/**
 * @param {Paint} paint
 * @param {DiagramNode} node
 */
function nodeColours({ theme }, { role = "follower", fault }) {
  if (fault) return { fill: theme.well, stroke: theme.bad, text: theme.bad };
  if (role === "leader") return { fill: theme.accent, stroke: theme.accent, text: theme.paper };
  if (role === "follower") return { fill: theme.paper, stroke: theme.faint, text: theme.ink };
  const colour = role === "candidate" ? theme.vote : theme.accent;
  return { fill: theme.paper, stroke: colour, text: colour };
}

/**
 * Paints one entry per line or, for cells, a line each for the last index, the entries and the deleted entries.
 * @param {Paint} paint
 * @param {DiagramRow} row
 * @param {DiagramNode} node
 */
function paintNewestEntries(paint, { side, y, column }, { log = [], badge: badgeText }) {
  const { em, theme } = paint;
  const width = Math.min(side.width, MAX_ENTRY_WIDTH * em);
  const x = centreOf(side).x - (column.outward * (side.width - width)) / 2;
  // A badge takes the place of the last line.
  const lines = badgeText ? LOG_LINES - 1 : LOG_LINES;
  /** @param {number} offset The number of lines below the centre of the node. */
  const line = (offset) => boxAround({ x, y: y + offset * LINE_HEIGHT * em }, width, (LINE_HEIGHT - ENTRY_GAP) * em);

  if (log.every(({ text }) => text)) {
    const newest = log.slice(-lines);
    return newest.map((entry, at) => paintEntry(paint, entry, line(at - (newest.length - 1) / 2)));
  }

  const capacity = Math.floor(width / (LINE_HEIGHT * em));
  const stored = log.filter((entry) => !isDeleted(entry)).slice(-capacity);
  return [
    stored.length > 0 &&
      label(paint, `to index ${stored.at(-1).index}`, line(-1), { fill: theme.faint, align: "left" }),
    paintCells(paint, stored, line(0)),
    lines === LOG_LINES && paintCells(paint, log.filter(isDeleted), line(1)),
  ];
}

/**
 * Paints as many square cells as fit into a box.
 * @param {Paint} paint
 * @param {DiagramEntry[]} entries
 * @param {Box} box
 */
function paintCells(paint, entries, box) {
  const step = box.height + ENTRY_GAP * paint.em;
  const shown = entries.slice(0, Math.floor(box.width / step));
  return shown.map((entry, at) => paintEntry(paint, entry, { ...box, x: box.x + at * step, width: box.height }));
}

/**
 * Returns the cell of a log index in a table.
 * @param {Paint} paint
 * @param {DiagramRow} row
 * @param {number} index
 */
function tableCell({ em }, { side, y }, index) {
  const size = (TABLE_WIDTHS.cell - ENTRY_GAP) * em;
  return boxAround({ x: side.x + (TABLE_WIDTHS.crown + (index - 0.5) * TABLE_WIDTHS.cell) * em, y }, size, size);
}

/**
 * Returns the space for deleted entries in a table. They cannot stay at their indexes, which other entries take.
 * @param {Paint} paint
 * @param {DiagramRow} row
 */
function deletedColumn(paint, row) {
  const afterLog = tableCell(paint, row, paint.diagram.logColumns + 1);
  const x = afterLog.x + TABLE_WIDTHS.gap * paint.em;
  return { ...afterLog, x, width: row.side.x + row.side.width - x };
}

/**
 * @param {Paint} paint
 * @param {DiagramRow} row
 * @param {DiagramNode} node
 */
function paintWholeLog(paint, row, { log = [], badge: badgeText }) {
  const stored = log.filter((entry) => !isDeleted(entry));
  const deleted = log.filter(isDeleted);

  // Many deleted entries also use the gap. A badge takes their place.
  const column = deletedColumn(paint, row);
  const missingWidth = Math.max(0, (deleted.length * TABLE_WIDTHS.cell + ENTRY_GAP) * paint.em - column.width);
  const shift = Math.min(missingWidth, (TABLE_WIDTHS.gap - 1) * paint.em);
  return [
    stored.map((entry) => paintEntry(paint, entry, tableCell(paint, row, entry.index))),
    !badgeText && paintCells(paint, deleted, { ...column, x: column.x - shift, width: column.width + shift }),
  ];
}

/**
 * Paints the headings of a table of logs, up to the highest index that is in use.
 * @param {Paint} paint
 */
export function paintTableHeadings(paint) {
  const { diagram, layout, theme, em } = paint;
  const [firstRow] = layout.nodes.values();
  const row = { ...firstRow, y: centreOf(layout.sites[0].title).y };
  const entries = nodesOf(diagram).flatMap(({ log = [] }) => log);
  const indexes = Array.from({ length: Math.max(1, ...entries.map(({ index }) => index)) }, (_, at) => at + 1);

  const style = { fill: theme.faint };
  return [
    label(paint, "index", boxAround({ x: row.side.x + 0.1 * em, y: row.y }, 3 * em, em), style),
    indexes.map((index) => label(paint, String(index), tableCell(paint, row, index), style)),
    entries.some(isDeleted) && label(paint, "deleted", deletedColumn(paint, row), { fill: theme.bad, align: "left" }),
  ];
}

/**
 * @param {Paint} paint
 * @param {DiagramEntry} entry
 * @param {Box} box
 */
function paintEntry(paint, entry, box) {
  const { text, term, state, isMuted } = entry;
  const { ink, ...colours } = entryColours(paint, entry);
  const outline = { ...box, rx: paint.em * 0.15 };
  const textBox = text ? box : boxAround(centreOf(box), box.width + 0.2 * paint.em, box.height);
  return shape(
    "g",
    { "data-entry": state },
    shape("rect", { ...outline, fill: paint.theme.paper }),
    shape("rect", { ...outline, ...colours, "stroke-dasharray": state === "uncommitted" && dashes(paint) }),
    label(paint, text ?? String(term), textBox, { fill: ink, isBold: !isMuted && !isDeleted(entry) }),
    isDeleted(entry) && strikeThrough(paint, box),
  );
}

/**
 * @param {Paint} paint
 * @param {DiagramEntry} entry
 */
function entryColours({ theme, em }, { text, term, state, isMuted }) {
  if (state === "deleted") return { ink: theme.bad, stroke: theme.bad, fill: theme.bad, "fill-opacity": 0.08 };
  if (isMuted) return { ink: theme.faint, stroke: theme.faint, "stroke-width": em * 0.04 };

  const isCommitted = state === "committed";
  if (!text) {
    const colours = { stroke: theme.ink, fill: termColour(term) };
    return isCommitted ? { ...colours, ink: TERM_INK } : { ...colours, ink: theme.ink, "fill-opacity": 0.35 };
  }
  if (isCommitted) return { ink: theme.ink, stroke: theme.good, fill: theme.good, "fill-opacity": 0.18 };
  return { ink: theme.ink, stroke: theme.ink };
}
