// Paints the messages of a cluster diagram, with their arrows and labels.
import { boxAlong, boxAround, messagePath, nodesOf, pointOnCurve, startOfCurve } from "#viewer/cluster_layout.mjs";
import { cross, curvePath, heart, label, textWidth } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { Box, Point } from "#viewer/types/dom.d.ts" */
/** @import { Curve, DiagramMessage, DiagramTheme, MessageKind, Paint } from "#viewer/types/cluster_diagram.d.ts" */

/** @type {Record<MessageKind, keyof DiagramTheme>} */
const MESSAGE_COLOURS = {
  heartbeat: "accent",
  vote: "vote",
  copy: "ink",
  request: "ink",
  receipt: "good",
  other: "faint",
};
/** The places along an arrow for its label, in order of preference. A dropped message prefers the last. */
const LABEL_PLACES = [0.45, 0.35, 0.55, 0.25, 0.65, 0.75];
/** The height of a label, in multiples of the font size. */
const LABEL_HEIGHT = 1.3;

/**
 * Returns the path of each message that can be drawn, and the box of its label if there is space for one. Messages
 * from one sender share a label, unless they can be selected. Omits the messages of a client that is not drawn.
 * @param {Paint} paint
 * @param {Point[][]} barriers The segments of the partition line.
 * @param {Box[]} occupied The boxes that no label may cover.
 */
export function placeMessages(paint, barriers, occupied) {
  const { diagram, layout, em } = paint;
  const stopped = nodesOf(diagram).filter(({ fault }) => fault);
  const placed = [];
  for (const message of diagram.messages ?? []) {
    const dropPlace = stopped.some(({ id }) => id === message.to.node) ? 0.88 : 0.5;
    const curve = messagePath(layout, message, barriers, dropPlace);
    if (curve) placed.push({ message, curve, box: /** @type {Box | null} */ (null) });
  }

  const ends = placed.filter(({ message }) => message.hasArrow).map(({ curve }) => boxAround(curve[3], em, em));
  // A label across the partition would suggest that its message crosses it.
  const taken = [...occupied, ...ends, ...barriers.map((segment) => boxAlong(segment, 0))];
  const labelled = new Set();
  // The longest arrows have the most space.
  for (const placement of placed.toSorted((a, b) => lengthOf(b.curve) - lengthOf(a.curve))) {
    const { message, curve } = placement;
    const key = message.id ?? JSON.stringify([message.from, message.label]);
    // Without arrows, heartbeats and copies are so frequent that their labels would fill the picture.
    if (!message.label || labelled.has(key) || !(message.hasArrow || message.kind === "vote")) continue;

    const width = textWidth(paint, message.label) + 0.6 * em;
    const preferred = message.isDropped ? LABEL_PLACES.toSorted((a, b) => b - a) : LABEL_PLACES;
    const places = message.hasArrow ? preferred.filter((place) => place <= message.progress) : [message.progress];
    const boxes = places.map((place) => boxAround(pointOnCurve(curve, place), width, LABEL_HEIGHT * em));
    boxes.push(...boxes.map((box) => clearOfNodes(paint, box)));
    // The arcs of a table are so close together that only a label beside the voter shows whose vote it is.
    if (diagram.logColumns && message.kind === "vote" && message.hasArrow) {
      boxes.unshift(boxAround({ x: curve[0].x - width / 2 - 0.6 * em, y: curve[0].y }, width, LABEL_HEIGHT * em));
    }
    placement.box = boxes.find((box) => box.x >= layout.bounds.x && !taken.some((other) => overlaps(box, other)));
    if (!placement.box) continue;

    taken.push(placement.box);
    labelled.add(key);
  }
  return placed;
}

/**
 * Moves a box towards the middle until it is between the columns of nodes.
 * @param {Paint} paint
 * @param {Box} box
 */
function clearOfNodes({ layout, em }, box) {
  const [{ column }] = layout.nodes.values();
  const reach = Math.abs(column.port - layout.middle) - em / 2;
  return { ...box, x: Math.min(Math.max(box.x, layout.middle - reach), layout.middle + reach - box.width) };
}

/** @param {Curve} curve */
const lengthOf = ([start, , , end]) => Math.hypot(end.x - start.x, end.y - start.y);

/**
 * @param {Box} a
 * @param {Box} b
 */
export const overlaps = (a, b) =>
  a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;

/**
 * @param {Paint} paint
 * @param {DiagramMessage} message
 */
const colourOf = ({ theme }, { kind }) => theme[MESSAGE_COLOURS[kind]];

/**
 * Paints a message at its position: a heart or a dot on its way, and then an arrowhead or a cross.
 * @param {Paint} paint
 * @param {{ message: DiagramMessage, curve: Curve, box: Box | null }} placement
 */
export function paintMessage(paint, { message, curve, box }) {
  const { kind, progress, isDropped, hasArrow, opacity } = message;
  const { em } = paint;
  const colour = colourOf(paint, message);
  const head = pointOnCurve(curve, progress);
  const hasArrived = progress >= 1;

  const covered = hasArrived ? curve : startOfCurve(curve, progress);
  const dot = shape("circle", { cx: head.x, cy: head.y, r: em * (kind === "other" ? 0.15 : 0.28), fill: colour });
  return shape(
    "g",
    { "data-message": kind, "data-dropped": isDropped && "", opacity },
    hasArrow && curvePath(covered, { stroke: colour, "stroke-width": em * 0.11 }),
    !hasArrived && (kind === "heartbeat" ? heart(paint, head, colour) : dot),
    hasArrived && hasArrow && kind === "heartbeat" && !box && heart(paint, pointOnCurve(curve, 0.6), colour),
    hasArrived && (isDropped ? cross(paint, head) : arrowhead(paint, curve, colour)),
  );
}

/**
 * @param {Paint} paint
 * @param {Curve} curve
 * @param {string} fill
 */
function arrowhead({ em }, curve, fill) {
  const tip = curve[3];
  const behind = pointOnCurve(curve, 0.94);
  const angle = Math.atan2(tip.y - behind.y, tip.x - behind.x);
  const corners = [-0.42, 0.42].map((turn) => [
    tip.x - 0.7 * em * Math.cos(angle + turn),
    tip.y - 0.7 * em * Math.sin(angle + turn),
  ]);
  return shape("polygon", { points: [[tip.x, tip.y], ...corners].join(" "), fill });
}

/**
 * @param {Paint} paint
 * @param {{ message: DiagramMessage, box: Box }} placement
 */
export function paintMessageLabel(paint, { message, box }) {
  const colour = colourOf(paint, message);
  return shape(
    "g",
    { opacity: message.opacity },
    shape("rect", { ...box, rx: box.height / 2, fill: paint.theme.paper, stroke: colour }),
    label(paint, message.label, box, { fill: colour, isBold: true }),
  );
}
