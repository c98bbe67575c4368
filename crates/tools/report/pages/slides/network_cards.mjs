// Lays out the contents of a part's box: its icon, its name, and its trays of requests with their counts.
import { formatNumber, LINE } from "#slides/network_shapes.mjs";
import { BOLD_WIDTH_FACTOR, textWidth } from "#viewer/cluster_shapes.mjs";
import { wrapLines } from "#viewer/svg_tree.mjs";

/** @import { PartKind } from "#json" */
/** @import { Card, Tray } from "#slides/network.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @typedef {{ name: string, kind: PartKind, trays: Tray[] }} Contents */
/** @typedef {Omit<Card, "badge">} Interior */

// Lengths are in multiples of the font size.
const PADDING = 0.3;
const SMALL_ICON = 1.15;
const LARGE_ICON = 2.2;
const TRAY_GAP = 0.25;
const MIN_TRAY_HEIGHT = 1.1;
const MAX_TRAY_HEIGHT = 4;
const MIN_TRAY_WIDTH = 3.4;
/** The area that a tray would like for each request. */
const CELL_AREA = 1.2;
const QUEUE_ROOM = 30;
/** Up to this many requests in progress are drawn at the front of the queue, and need no count. */
const MAX_WORKERS = 2;

/** The least height of a card, which then has one line. */
export const MIN_CARD_HEIGHT = 1.3;
const TWO_LINE_HEIGHT = 2.45;
const THREE_LINE_HEIGHT = 3.5;

/**
 * Returns the text below a tray.
 * @param {Tray} tray
 * @param {number} count
 */
export function captionOf({ kind, limit }, count) {
  const number = formatNumber(count);
  if (limit !== null) return `${number} of ${formatNumber(limit)} in\u00a0use`;
  return `${number} ${{ slots: "in\u00a0use", waiting: "waiting", working: "in\u00a0progress" }[kind]}`;
}

/**
 * Returns the lines of a bold text in a box of a width.
 * @param {string} text
 * @param {number} width
 * @param {number} em
 */
export const wrapLabel = (text, width, em) => wrapLines(text, width - 0.2 * em, em * BOLD_WIDTH_FACTOR * 0.93);

/** @param {Tray} tray */
export const isWorkers = ({ kind, scale }) => kind === "working" && scale <= MAX_WORKERS;

/** @param {Tray} tray */
const widestCaption = (tray) => captionOf(tray, tray.scale);

/**
 * Returns the number of requests for which a tray would like room. The size of a queue does not depend on the run,
 * because it would give away whether the queue fills.
 * @param {Contents} contents
 * @param {Tray} tray
 */
const roomFor = ({ kind }, tray) => (tray.kind === "waiting" && kind !== "clients" ? QUEUE_ROOM : tray.scale);

/** @param {number[]} numbers */
export const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

/**
 * Returns the least width of a card that may be `height` high, and the width beyond which it gains nothing.
 * @param {Contents} contents
 * @param {number} height
 * @param {number} em
 */
export function measureCard(contents, height, em) {
  const { name, trays } = contents;
  const captions = trays.filter((tray) => !isWorkers(tray)).map(widestCaption);
  /** @param {string[]} texts */
  const widest = (texts) => Math.max(3 * em, ...texts.map((text) => textWidth({ em }, text))) + 2 * PADDING * em;

  const words = widest([name, ...captions].flatMap((text) => text.split(" ")));
  const lines = widest([name, ...captions]);
  const isBusy = trays.some((tray) => roomFor(contents, tray) > 8);
  const ideal = Math.max(lines + SMALL_ICON * em, isBusy ? 12 * em : 0);

  const least = [words, lines].find((width) => stackedHeights(contents, width, em).least <= height);
  if (least) return { least, ideal };
  if (trays.length === 0) return { least: lines, ideal };

  const count = textWidth({ em }, formatNumber(countedTray(trays).scale));
  const tray = height < TWO_LINE_HEIGHT * em ? MIN_TRAY_WIDTH * em : 0;
  return { least: widest([name]) + count + tray, ideal: 20 * em };
}

/**
 * Returns the height of a card of a width, up to `maxHeight`.
 * @param {Contents} contents
 * @param {number} width
 * @param {number} maxHeight
 * @param {number} em
 */
export function cardHeight(contents, width, maxHeight, em) {
  const { leastWithIcon, withoutIcon, ideal } = stackedHeights(contents, width, em);
  return Math.min(maxHeight, leastWithIcon <= maxHeight ? ideal : withoutIcon);
}

/**
 * Returns the rows of a card whose trays are below each other. The workers are in the row of their queue.
 * @param {Contents} contents
 * @param {number} width
 * @param {number} em
 */
function stackRows(contents, width, em) {
  const { trays } = contents;
  const queue = trays.find(({ kind }) => kind === "waiting");
  const workers = queue && trays.find(isWorkers);
  const inner = width - 2 * PADDING * em;

  return trays
    .filter((tray) => tray !== workers)
    .map((tray) => {
      const captionLines = isWorkers(tray) ? 0 : wrapLabel(widestCaption(tray), inner, em).length;
      const wanted = (roomFor(contents, tray) * CELL_AREA * em * em) / inner;
      return {
        trays: tray === queue && workers ? [queue, workers] : [tray],
        captionLines,
        captionHeight: (captionLines * 1.12 + TRAY_GAP) * em,
        growth: Math.max(0.3 * em, Math.min(MAX_TRAY_HEIGHT * em, wanted) - MIN_TRAY_HEIGHT * em),
      };
    });
}

/**
 * @param {Contents} contents
 * @param {number} width
 * @param {number} em
 */
function stackedHeights(contents, width, em) {
  const rows = stackRows(contents, width, em);
  const nameHeight = (wrapLabel(contents.name, width - 2 * PADDING * em, em).length * 1.12 + 0.2) * em;
  const least = 2 * PADDING * em + nameHeight + sum(rows.map((row) => MIN_TRAY_HEIGHT * em + row.captionHeight));
  const withoutIcon = least + sum(rows.map(({ growth }) => growth));
  // The trays matter more than a large icon.
  const leastWithIcon = least + 0.6 * (withoutIcon - least) + LARGE_ICON * em;
  return { nameHeight, least, withoutIcon, leastWithIcon, ideal: withoutIcon + LARGE_ICON * em };
}

/**
 * Places the contents of a card: below each other if there is room, and otherwise on one or two lines.
 * @param {Contents} contents
 * @param {Box} box
 * @param {number} em
 * @returns {Interior}
 */
export function layoutCard(contents, box, em) {
  const hasRoom = stackedHeights(contents, box.width, em).least <= box.height + 0.01;
  return hasRoom ? layoutStacked(contents, box, em) : layoutCompact(contents, box, em);
}

/**
 * @param {Contents} contents
 * @param {Box} box
 * @param {number} em
 * @returns {Interior}
 */
function layoutStacked(contents, box, em) {
  const { nameHeight, least, withoutIcon, leastWithIcon } = stackedHeights(contents, box.width, em);
  const line = { x: box.x + PADDING * em, width: box.width - 2 * PADDING * em };
  const iconHeight = leastWithIcon <= box.height + 0.01 ? LARGE_ICON * em : 0;

  let y = box.y + PADDING * em + iconHeight;
  const heading = layoutHeading(contents.name, { ...line, y, height: nameHeight }, em, iconHeight > 0);
  y += nameHeight;

  const spare = box.height - least - iconHeight;
  const trays = stackRows(contents, box.width, em).flatMap((row) => {
    const height = MIN_TRAY_HEIGHT * em + (row.growth * spare) / (withoutIcon - least);
    const placed = layoutTrays(row.trays, { ...line, y, height }, em);
    if (!isWorkers(row.trays[0])) {
      const captionBox = { ...line, y: y + height, height: row.captionHeight };
      placed[0].caption = { box: captionBox, lineCount: row.captionLines };
    }
    y += height + row.captionHeight;
    return placed;
  });
  return { box, ...heading, trays };
}

/**
 * @param {string} name
 * @param {Box} box
 * @param {number} em
 * @param {boolean} hasIconAbove
 * @returns {Pick<Card, "icon" | "name">}
 */
function layoutHeading(name, box, em, hasIconAbove) {
  const lines = wrapLabel(name, box.width, em);
  if (hasIconAbove) {
    const size = (LARGE_ICON - 0.2) * em;
    const icon = { x: box.x + (box.width - size) / 2, y: box.y - size - 0.05 * em, width: size, height: size };
    return { icon, name: { lines, box, align: "centre" } };
  }

  const slack = box.width - SMALL_ICON * em - textWidth({ em }, name);
  if (slack < 0) return { icon: null, name: { lines, box, align: "centre" } };
  return layoutIconAndName(name, { ...box, x: box.x + slack / 2, width: box.width - slack }, em);
}

/**
 * Places a name on one line, after an icon if there is room for both.
 * @param {string} name
 * @param {Box} box
 * @param {number} em
 * @returns {Pick<Card, "icon" | "name">}
 */
export function layoutIconAndName(name, box, em) {
  const size = SMALL_ICON * em;
  if (box.width + 0.01 < size + textWidth({ em }, name))
    return { icon: null, name: { lines: [name], box, align: "left" } };

  const icon = { x: box.x, y: box.y + (box.height - size) / 2, width: size, height: size };
  return { icon, name: { lines: [name], box: { ...box, x: box.x + size, width: box.width - size }, align: "left" } };
}

/**
 * Returns the one tray whose count a compact card shows.
 * @param {Tray[]} trays
 */
const countedTray = (trays) => trays.find(({ kind }) => kind === "slots") ?? trays[0];

/**
 * Places the trays beside each other: on the line of the name, or on one of their own.
 * @param {Contents} contents
 * @param {Box} box
 * @param {number} em
 * @returns {Interior}
 */
function layoutCompact({ name, trays }, box, em) {
  const inner = { ...box, x: box.x + PADDING * em, width: box.width - 2 * PADDING * em };
  if (trays.length === 0) return { box, ...layoutIconAndName(name, inner, em), trays: [] };

  const hasTwoLines = box.height >= TWO_LINE_HEIGHT * em;
  const line = hasTwoLines ? { ...inner, y: inner.y + 0.1 * em, height: LINE * em } : inner;
  const available = inner.width - (hasTwoLines ? 0 : MIN_TRAY_WIDTH * em);
  const counted = countedTray(trays);
  const plainName = textWidth({ em }, name);
  const words = textWidth({ em }, widestCaption(counted));

  // The count is beside the name if its words fit there, or else on a third line, or else without its words.
  const hasWordsBeside = plainName + words <= available;
  const isBelow = !hasWordsBeside && box.height >= THREE_LINE_HEIGHT * em && 0.9 * words <= inner.width;
  let countWidth = hasWordsBeside ? words : textWidth({ em }, formatNumber(counted.scale));
  if (isBelow || isWorkers(counted)) countWidth = 0;

  const withIcon = plainName + SMALL_ICON * em;
  const nameWidth = withIcon + countWidth <= available ? withIcon : Math.min(plainName, available - countWidth);
  const heading = layoutIconAndName(name, { ...line, width: Math.max(em, nameWidth) }, em);

  const top = hasTwoLines ? line.y + line.height : box.y + 0.15 * em;
  const bottom = box.y + box.height - (isBelow ? LINE : 0.2) * em;
  const across = hasTwoLines ? inner : { x: inner.x + nameWidth, width: inner.width - nameWidth - countWidth };
  const placed = layoutTrays(trays, { ...across, y: top, height: bottom - top }, em);

  if (!isWorkers(counted)) {
    const beside = { ...line, x: line.x + line.width - countWidth, width: countWidth };
    const captionBox = isBelow ? { ...line, y: bottom } : beside;
    placed[trays.indexOf(counted)].caption = { box: captionBox, lineCount: isBelow || hasWordsBeside ? 1 : 0 };
  }
  return { box, ...heading, trays: placed };
}

/**
 * Places trays beside each other.
 * @param {Tray[]} trays
 * @param {Box} area
 * @param {number} em
 * @returns {Card["trays"]}
 */
function layoutTrays(trays, area, em) {
  const gaps = (trays.length - 1) * TRAY_GAP * em;
  const workerSize = Math.min(area.height, 1.5 * em);
  const workers = trays.length > 1 ? trays.find(isWorkers) : undefined;
  const workersWidth = workers ? Math.min(area.width / 3, workers.scale * workerSize) : 0;
  const otherWidth = (area.width - gaps - workersWidth) / (trays.length - (workers ? 1 : 0));

  let x = area.x;
  return trays.map((tray) => {
    const box = { ...area, x, width: tray === workers ? workersWidth : otherWidth };
    x += box.width + TRAY_GAP * em;
    return { tray, box, caption: /** @type {Card["trays"][number]["caption"]} */ (null) };
  });
}
