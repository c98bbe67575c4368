// Places the parts of a run in columns, and routes the links between them.
import { cardHeight, layoutCard, MIN_CARD_HEIGHT, measureCard, sum } from "#slides/network_cards.mjs";
import { placeBadge } from "#slides/network_shapes.mjs";
import { centreOf, pointOnCurve } from "#viewer/cluster_layout.mjs";
import { textWidth } from "#viewer/cluster_shapes.mjs";

/** @import { Card, FlowLayout, Link, Traffic } from "#slides/network.d.ts" */
/** @import { Curve } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box, Point } from "#viewer/types/dom.d.ts" */

// Lengths are in multiples of the font size.
const MIN_COLUMN_GAP = 1.6;
/** The gap before a column whose links are labelled with their shares. */
const SHARE_COLUMN_GAP = 3.4;
/** The gaps get this much before the cards grow. */
const GOOD_COLUMN_GAP = 3.5;
const MAX_COLUMN_GAP = 16;
const MIN_ROW_GAP = 0.2;
const GOOD_ROW_GAP = 0.6;
/** Gaps grow only between cards of at least this height, which have room for a large icon. */
const TALL_CARD = 4.1;
const MAX_ROW_GAP = 1.6;
/** The height above a card for the label of its fault. */
const BADGE_HEIGHT = 1.15;
/** The room for a link that passes a column, or that joins two of its parts. */
const LANE = 1.4;

/**
 * Lays out the parts and links of one panel.
 * @param {Traffic} traffic
 * @param {Box} area
 * @param {number} em
 * @returns {FlowLayout}
 */
export function layoutFlow(traffic, area, em) {
  const { parts, faults } = traffic.excerpt;
  const numbers = [...new Set(parts.map(({ column }) => column))].sort((a, b) => a - b);
  const columnOf = parts.map(({ column }) => numbers.indexOf(column));
  const columns = numbers.map((_, column) => measureColumn(traffic, columnOf, column, area.height, em));
  const { widths, gaps, fits: hasWidth } = divideWidth(columns, area.width, em);

  /** @type {Card[]} */
  const cards = [];
  let x = area.x + (area.width - sum(widths) - sum(gaps)) / 2;
  for (const [index, column] of columns.entries()) {
    x += gaps[index];
    const width = widths[index];
    const heights = column.members.map(({ contents }) => cardHeight(contents, width, column.rowHeight, em));
    const spare = column.height - sum(heights) - column.badgesHeight;
    const rowGap = Math.min(MAX_ROW_GAP * em, spare / Math.max(1, heights.length - 1));
    // A label may use the space of both neighbouring gaps, up to their middles.
    const left = index === 0 ? area.x : x - gaps[index] / 2;
    const right = index === columns.length - 1 ? area.x + area.width : x + width + gaps[index + 1] / 2;

    // The cards are centred, rather than the cards and the label above them.
    const margin = (spare - rowGap * (heights.length - 1)) / 2;
    let y = area.y + Math.max(0, margin - (column.members[0].hasFault ? (BADGE_HEIGHT * em) / 2 : 0));
    for (const [row, { part, contents, hasFault }] of column.members.entries()) {
      if (hasFault) y += BADGE_HEIGHT * em;
      const box = { x, y, width, height: heights[row] };

      const texts = faults.filter((fault) => fault.part === part && fault.to === null).map(({ text }) => text);
      const [widest = ""] = texts.sort((a, b) => textWidth({ em }, b) - textWidth({ em }, a));
      const above = { x: x + width / 2, y: y - (BADGE_HEIGHT - 0.6) * em };
      const badge = placeBadge({ em }, widest, above, { ...area, x: left, width: right - left });

      cards[part] = { ...layoutCard(contents, box, em), badge };
      y += box.height + rowGap;
    }
    x += width;
  }

  const paths = traffic.links.map((link) => routeLink(link, cards, columnOf, area, em));
  const fits = hasWidth && columns.every(({ rowHeight }) => rowHeight >= MIN_CARD_HEIGHT * em);
  const hasIcons = cards.every(({ icon, name }) => icon && icon.y < name.box.y - em);
  return {
    fits,
    isRoomy:
      hasIcons && columns.every(({ isEntered }, index) => !isEntered || gaps[index] >= 2 * GOOD_COLUMN_GAP * em - 0.01),
    cards,
    paths,
  };
}

/**
 * @param {Traffic} traffic
 * @param {number[]} columnOf The column of each part.
 * @param {number} column
 * @param {number} areaHeight
 * @param {number} em
 */
function measureColumn({ excerpt, trays, links }, columnOf, column, areaHeight, em) {
  const members = [...columnOf.keys()]
    .filter((part) => columnOf[part] === column)
    .map((part) => ({
      part,
      contents: { name: excerpt.parts[part].label, kind: excerpt.parts[part].kind, trays: trays[part] },
      hasFault: excerpt.faults.some((fault) => fault.part === part && fault.to === null),
    }));

  const reaches = links.map(({ ends }) => ends.map((part) => columnOf[part]).sort((a, b) => a - b));
  const isPassed = reaches.some(([first, last]) => first < column && column < last);
  const hasOwnLink = reaches.some(([first, last]) => first === column && last === column);
  const isEntered = reaches.some(([first, last]) => first < column && column <= last);
  const hasShares = links.some(({ ends, alternatives }) => columnOf[ends[1]] === column && alternatives.length > 1);

  const height = areaHeight - (isPassed ? LANE * em : 0);
  const badgesHeight = members.filter(({ hasFault }) => hasFault).length * BADGE_HEIGHT * em;
  const pitch = (height - badgesHeight) / members.length;
  const rowGap = Math.max(MIN_ROW_GAP * em, Math.min(GOOD_ROW_GAP * em, pitch - TALL_CARD * em));
  const rowHeight = pitch - (rowGap * (members.length - 1)) / members.length;
  const sizes = members.map(({ contents }) => measureCard(contents, rowHeight, em));
  return {
    members,
    height,
    badgesHeight,
    rowHeight,
    hasOwnLink,
    isEntered,
    leastGap: column === 0 ? 0 : (hasShares ? SHARE_COLUMN_GAP : MIN_COLUMN_GAP) * em,
    leastWidth: Math.max(...sizes.map(({ least }) => least)),
    idealWidth: Math.max(...sizes.map(({ least, ideal }) => Math.max(least, ideal))),
  };
}

/**
 * Returns the width of each column, and the gap before each column and after the last one.
 * @param {ReturnType<typeof measureColumn>[]} columns
 * @param {number} total
 * @param {number} em
 */
function divideWidth(columns, total, em) {
  let widths = columns.map(({ leastWidth }) => leastWidth);
  let gaps = [...columns.map(({ leastGap }) => leastGap), columns.at(-1).hasOwnLink ? LANE * em : 0];
  const spare = () => total - sum(widths) - sum(gaps);

  if (spare() < 0) {
    const factor = total / (total - spare());
    return { widths: widths.map((width) => width * factor), gaps: gaps.map((gap) => gap * factor), fits: false };
  }

  /** @type {(lengths: number[], goals: number[]) => number[]} */
  const grow = (lengths, goals) => {
    const wanted = lengths.map((length, index) => Math.max(0, goals[index] - length));
    const fraction = Math.min(1, spare() / (sum(wanted) || 1));
    return lengths.map((length, index) => length + fraction * wanted[index]);
  };
  /** @param {number} gap */
  const innerGaps = (gap) => gaps.map((_, index) => (columns[index]?.isEntered ? gap * em : 0));
  const idealWidths = columns.map(({ idealWidth }) => idealWidth);
  const halfway = idealWidths.map((ideal, index) => (ideal + widths[index]) / 2);

  gaps = grow(gaps, innerGaps((MIN_COLUMN_GAP + GOOD_COLUMN_GAP) / 2));
  widths = grow(widths, halfway);
  gaps = grow(gaps, innerGaps(2 * GOOD_COLUMN_GAP));
  widths = grow(widths, idealWidths);
  gaps = grow(gaps, innerGaps(MAX_COLUMN_GAP));
  return { widths, gaps, fits: true };
}

/**
 * Returns a curve that leaves and arrives horizontally.
 * @param {Point} start
 * @param {Point} end
 * @returns {Curve}
 */
function curveAcross(start, end) {
  // With a longer reach, the dots would crowd together in the middle.
  const reach = 0.38 * (end.x - start.x);
  return [start, { ...start, x: start.x + reach }, { ...end, x: end.x - reach }, end];
}

/**
 * @param {Link} link
 * @param {Card[]} cards
 * @param {number[]} columnOf
 * @param {Box} area
 * @param {number} em
 * @returns {Curve[]}
 */
function routeLink({ ends }, cards, columnOf, area, em) {
  const [left, right] = ends.toSorted((a, b) => columnOf[a] - columnOf[b]);
  const from = cards[left].box;
  const to = cards[right].box;

  if (columnOf[left] === columnOf[right]) {
    const [start, end] = [from, to].map((box) => ({ x: box.x + box.width, y: centreOf(box).y }));
    const x = start.x + 1.2 * LANE * em;
    return [[start, { x, y: start.y }, { x, y: end.y }, end]];
  }

  const between = cards.filter((_, part) => columnOf[left] < columnOf[part] && columnOf[part] < columnOf[right]);
  const boxes = between.map(({ box }) => box);
  const lane = boxes.length > 0 ? findLane(boxes, (centreOf(from).y + centreOf(to).y) / 2, area, em) : null;
  const level = lane ?? centreOf(from.height < to.height ? from : to).y;
  const points = [
    { x: from.x + from.width, y: portOf(from, level) },
    { x: to.x, y: portOf(to, level) },
  ];
  if (lane !== null) {
    const enter = { x: Math.min(...boxes.map(({ x }) => x)), y: lane };
    const leave = { x: Math.max(...boxes.map(({ x, width }) => x + width)), y: lane };
    points.splice(1, 0, enter, leave);
  }

  if (left !== ends[0]) points.reverse();
  return points.slice(1).map((end, index) => curveAcross(points[index], end));
}

/**
 * Returns the height at which a link meets a box. The link is straight if it can be.
 * @param {Box} box
 * @param {number} towards
 */
function portOf(box, towards) {
  const { y } = centreOf(box);
  const reach = box.height / 4;
  return y + Math.max(-reach, Math.min(reach, towards - y));
}

/**
 * Returns the height nearest to `wanted` at which a link passes all of `boxes`.
 * @param {Box[]} boxes
 * @param {number} wanted
 * @param {Box} area
 * @param {number} em
 */
function findLane(boxes, wanted, area, em) {
  const clearance = (LANE / 2) * em;
  /** @param {number} lane */
  const isFree = (lane) =>
    boxes.every(({ y, height }) => lane < y - 0.9 * clearance || y + height + 0.9 * clearance < lane);

  const candidates = [wanted, ...boxes.map(({ y, height }) => y + height + clearance)];
  const [nearest] = candidates.filter(isFree).sort((a, b) => Math.abs(a - wanted) - Math.abs(b - wanted));
  return Math.min(nearest, area.y + area.height);
}

/**
 * Returns the distance between the ends of each curve, which is close to its length.
 * @param {Curve[]} path
 */
export const chordLengths = (path) => path.map(([start, , , end]) => Math.hypot(end.x - start.x, end.y - start.y));

/**
 * Returns the point at a fraction of the length of a path, moved to the left of its direction by `offset`.
 * @param {Curve[]} path
 * @param {number} fraction
 * @param {number} [offset]
 * @returns {Point}
 */
export function pointOnPath(path, fraction, offset = 0) {
  const lengths = chordLengths(path);
  let remaining = fraction * sum(lengths);
  let index = 0;
  while (index < path.length - 1 && remaining > lengths[index]) {
    remaining -= lengths[index];
    index += 1;
  }

  const point = pointOnCurve(path[index], remaining / lengths[index]);
  const ahead = pointOnCurve(path[index], remaining / lengths[index] + 0.01);
  const angle = Math.atan2(ahead.y - point.y, ahead.x - point.x);
  return { x: point.x + offset * Math.sin(angle), y: point.y - offset * Math.cos(angle) };
}
