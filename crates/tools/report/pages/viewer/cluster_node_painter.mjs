// Paints a node of the cluster diagram with its crown, counter and log. Lengths are in multiples of the font size.
import { boxAround, centreOf, nodesOf, TABLE_WIDTHS } from "#viewer/cluster_layout.mjs";
import { badge, crown, dashes, label, strikeThrough } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @import { Paint, DiagramEntry, DiagramNode, DiagramRow } from "#viewer/types/cluster_diagram.d.ts" */

/** The number of lines beside a node. Each holds one entry with a text, or several cells. */
export const LOG_LINES = 3;
const LINE_HEIGHT = 1.42;
const ENTRY_GAP = 0.18;
const COUNTER = { width: 4.4, height: 1.2 };
/** The tints of terms. None is red, and all suit both themes. */
const TERM_COLOURS = ["#9aa5b5", "#56b4e9", "#f0c83c", "#3cbf91", "#b48be0", "#f09a4a", "#6f8ff0", "#a5c94f"];

/** @param {DiagramEntry} entry */
const isDeleted = ({ state }) => state === "deleted";

/**
 * @param {Paint} paint
 * @param {DiagramNode} node
 */
export function paintNode(paint, node) {
  const { diagram, layout } = paint;
  const { role, log = [] } = node;
  const row = layout.nodes.get(node.id);
  const parts = diagram.logColumns ? placePartsInLine(paint, row, log) : placePartsInStack(paint, row);

  const hasCrown = role === "leader" || role === "partial leader";
  return shape(
    "g",
    { "data-node": node.name, "data-role": role },
    hasCrown && crown(parts.crown, { opacity: node.crownOpacity, "fill-opacity": role === "partial leader" && 0 }),
    paintBody(paint, node, row.body, parts),
    node.counter && badge(paint, node.counter, parts.counter),
    diagram.logColumns ? paintWholeLog(paint, row, log) : paintNewestEntries(paint, row, log),
  );
}

/**
 * @param {Paint} paint
 * @param {DiagramRow} row
 */
function placePartsInStack({ em }, { body, side }) {
  const { x, y } = centreOf(body);
  const crownHeight = Math.min(1.15 * em, body.y - side.y - 0.05 * em);
  const counterY = Math.min(body.y + body.height + 0.75 * em, side.y + side.height - (COUNTER.height * em) / 2);
  return {
    crown: boxAround({ x, y: body.y - crownHeight / 2 }, crownHeight * 1.7, crownHeight),
    name: boxAround({ x, y: y - 0.58 * em }, body.width, em),
    detail: boxAround({ x, y: y + 0.56 * em }, body.width, em),
    counter: boxAround({ x, y: counterY }, COUNTER.width * em, COUNTER.height * em),
  };
}

/**
 * @param {Paint} paint
 * @param {DiagramRow} row
 * @param {DiagramEntry[]} log
 */
function placePartsInLine(paint, row, log) {
  const { em } = paint;
  const { body, side, y } = row;
  const lastIndex = log.findLast((entry) => !isDeleted(entry))?.index ?? 0;
  const counterX = tableCell(paint, row, lastIndex + 1).x + (COUNTER.width * em) / 2;
  return {
    crown: boxAround({ x: side.x + 0.65 * em, y }, 1.45 * em, em),
    name: { ...body, width: 2.2 * em },
    detail: { ...body, x: body.x + 2 * em, width: body.width - 2.1 * em },
    counter: boxAround({ x: counterX, y }, COUNTER.width * em, COUNTER.height * em),
  };
}

/**
 * @param {Paint} paint
 * @param {DiagramNode} node
 * @param {Box} body
 * @param {{ name: Box, detail: Box }} parts
 */
function paintBody(paint, node, body, parts) {
  const { fill, stroke, text } = nodeColours(paint, node);
  const isDashed = Boolean(node.fault) || node.role === "candidate";
  const detail = node.fault ?? node.detail;
  return [
    shape("rect", { ...body, rx: paint.em * 0.6, fill, stroke, "stroke-dasharray": isDashed && dashes(paint) }),
    label(paint, node.name, detail ? parts.name : body, { fill: text, isBold: true }),
    detail && label(paint, detail, parts.detail, { fill: text }),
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
  return { fill: theme.paper, stroke: theme.accent, text: theme.accent };
}

/**
 * Paints one entry per line or, for cells, a line each for the last index, the entries and the deleted entries.
 * @param {Paint} paint
 * @param {DiagramRow} row
 * @param {DiagramEntry[]} log
 */
function paintNewestEntries(paint, { side, y }, log) {
  const { em, theme } = paint;
  /** @param {number} offset The number of lines below the centre of the node. */
  const line = (offset) => {
    const centre = { x: centreOf(side).x, y: y + offset * LINE_HEIGHT * em };
    return boxAround(centre, side.width, (LINE_HEIGHT - ENTRY_GAP) * em);
  };

  if (log.every(({ text }) => text)) {
    const newest = log.slice(-LOG_LINES);
    return newest.map((entry, at) => paintEntry(paint, entry, line(at - (newest.length - 1) / 2)));
  }

  const capacity = Math.floor(side.width / (LINE_HEIGHT * em));
  const stored = log.filter((entry) => !isDeleted(entry)).slice(-capacity);
  return [
    stored.length > 0 &&
      label(paint, `to index ${stored.at(-1).index}`, line(-1), { fill: theme.faint, align: "left" }),
    paintCells(paint, stored, line(0)),
    paintCells(paint, log.filter(isDeleted), line(1)),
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
  const x = afterLog.x + TABLE_WIDTHS.counter * paint.em;
  return { ...afterLog, x, width: row.side.x + row.side.width - x };
}

/**
 * @param {Paint} paint
 * @param {DiagramRow} row
 * @param {DiagramEntry[]} log
 */
function paintWholeLog(paint, row, log) {
  const stored = log.filter((entry) => !isDeleted(entry));
  return [
    stored.map((entry) => paintEntry(paint, entry, tableCell(paint, row, entry.index))),
    paintCells(paint, log.filter(isDeleted), deletedColumn(paint, row)),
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
    const fill = TERM_COLOURS[term % TERM_COLOURS.length];
    return { ink: theme.ink, stroke: theme.ink, fill, "fill-opacity": isCommitted ? 0.55 : 0.25 };
  }
  if (isCommitted) return { ink: theme.ink, stroke: theme.good, fill: theme.good, "fill-opacity": 0.18 };
  return { ink: theme.ink, stroke: theme.ink };
}
