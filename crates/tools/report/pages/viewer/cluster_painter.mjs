// Turns a `ClusterDiagram` into SVG shapes, or into text for a screen reader. Blue marks a leader and its
// heartbeats, purple an election, orange a timer, green a receipt, red a fault or violation, and grey unavailability.

import {
  boxAround,
  centreOf,
  curveBetween,
  linkAnchor,
  linkCurve,
  nodePairs,
  nodesOf,
  partitionSegments,
  TITLE_HEIGHT,
} from "#viewer/cluster_layout.mjs";
import { overlaps, paintMessage, paintMessageLabel, placeMessages } from "#viewer/cluster_message_painter.mjs";
import { paintNode, paintTableHeadings } from "#viewer/cluster_node_painter.mjs";
import {
  badge,
  cross,
  curvePath,
  dashes,
  emphasis,
  label,
  person,
  strikeThrough,
  textWidth,
  ticketOutline,
  toneColour,
} from "#viewer/cluster_shapes.mjs";
import { capitalizeSentence, formatList } from "#viewer/format.mjs";
import { partitionSides } from "#viewer/run_model.mjs";
import { FONT_FAMILY, shape } from "#viewer/svg_tree.mjs";

/** @import { Box, Point } from "#viewer/types/dom.d.ts" */
/** @import { ClusterDiagram, ClusterLayout } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { DiagramClient, DiagramEntry, Paint } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { DiagramNode, DiagramTheme, DiagramTicket } from "#viewer/types/cluster_diagram.d.ts" */

/** The height of the label of a conflict, in multiples of its font size, which is larger where there is space. */
const CONFLICT_LABEL_HEIGHT = 1.5;
const MAX_CONFLICT_LABEL_SCALE = 1.6;

/**
 * Paints a diagram as a `g` element that needs no stylesheet.
 * @param {ClusterDiagram} diagram
 * @param {ClusterLayout} layout
 * @param {DiagramTheme} theme
 */
export function paintCluster(diagram, layout, theme) {
  const { em } = layout;
  const paint = { diagram, layout, theme, em };
  const clients = layout.sites.flatMap(({ site }) => site.clients);
  const { links, barriers, messages } = placeNetwork(paint);

  const layers = [
    layout.sites.map((site) => paintSite(paint, site)),
    diagram.groups?.map((group, index) => paintGroup(paint, group, index)),
    diagram.logColumns ? paintTableHeadings(paint) : [],
    links.map((link) => paintLink(paint, link)),
    barriers.length > 0 && paintPartition(paint, barriers),
    messages.map((placement) => paintMessage(paint, placement)),
    nodesOf(diagram).map((node) => paintNode(paint, node)),
    messages.map((placement) => placement.box && paintMessageLabel(paint, placement)),
    paintConflict(paint, clients),
    clients.map((client) => paintClient(paint, client)),
  ];
  const defaults = {
    "font-family": FONT_FAMILY,
    "font-size": em,
    "text-anchor": "start",
    fill: "none",
    "stroke-width": em * 0.08,
    "stroke-linejoin": "round",
  };
  // With a group for each layer, a new element does not make `renderShape` rewrite the later layers.
  return shape(
    "g",
    defaults,
    layers.map((layer) => shape("g", {}, layer)),
  );
}

/**
 * Returns the links that are drawn, the segments of the partition line, and the places of the messages.
 * @param {Paint} paint
 */
export function placeNetwork(paint) {
  const { diagram, layout } = paint;
  const sides = sidesOf(diagram);
  const barriers = sides.length > 1 ? partitionSegments(layout, sides) : [];

  const rows = [...layout.nodes.values(), ...layout.clients.values()];
  // A row's crown and badge are above and below its body.
  const occupied = rows.map(({ body, side }) =>
    boxAround(centreOf(body), body.width, Math.min(side.height, body.height + 3 * layout.em)),
  );
  const holders = conflictingRows(
    paint,
    layout.sites.flatMap(({ site }) => site.clients),
  );
  if (holders.length > 1) occupied.push(placeConflictLabel(paint, holders));
  return { links: sides.flatMap(nodePairs), barriers, messages: placeMessages(paint, barriers, occupied) };
}

/** @param {ClusterDiagram} diagram */
function sidesOf(diagram) {
  const nodes = nodesOf(diagram).map(({ id }) => id);
  return partitionSides({ links: diagram.blockedLinks ?? [] }, nodes);
}

/**
 * Returns whether a link is blocked in either direction.
 * @param {ClusterDiagram} diagram
 * @param {number[]} link
 */
const isBlocked = ({ blockedLinks = [] }, link) => blockedLinks.some((ends) => link.every((end) => ends.includes(end)));

/**
 * @param {Paint} paint
 * @param {ClusterLayout["sites"][number]} placement
 */
function paintSite(paint, { site, title, panel, column }) {
  const { diagram, theme, em } = paint;
  const background = site.isUnavailable ? { fill: theme.line, "fill-opacity": 0.7 } : { fill: theme.well };
  // In a table, the indexes take the rest of the line.
  const titleBox = diagram.logColumns ? { ...title, x: title.x + 1.2 * em, width: 4 * em } : title;
  const isNamed = !diagram.logColumns || diagram.sites.length > 1;
  const align = diagram.logColumns || column.outward < 0 ? "left" : "right";
  return shape(
    "g",
    { "data-site": site.name },
    shape("rect", { ...panel, rx: em * 0.6, ...background }),
    isNamed && label(paint, site.name, titleBox, { fill: theme.ink, isBold: true, align }),
  );
}

/**
 * Paints a translucent area around the nodes of a group, and its name on or beside that area.
 * @param {Paint} paint
 * @param {ClusterDiagram["groups"][number]} group
 * @param {number} index
 */
function paintGroup(paint, { name, nodes }, index) {
  const { layout, em } = paint;
  const tone = index % 2 ? "vote" : "good";
  const colour = toneColour(paint, tone);
  const rows = nodes.map((node) => layout.nodes.get(node));
  const corners = rows.map(({ body }) => centreOf(body));
  /** @param {keyof Point} axis */
  const mean = (axis) => corners.reduce((sum, corner) => sum + corner[axis], 0) / corners.length;
  const centre = { x: mean("x"), y: mean("y") };
  /** @param {Point} corner */
  const angle = ({ x, y }) => Math.atan2(y - centre.y, x - centre.x);
  const points = corners.toSorted((a, b) => angle(a) - angle(b)).map(({ x, y }) => `${x} ${y}`);

  const width = textWidth(paint, name) + em;
  const onArea = boxAround(centre, width, 1.5 * em);
  const besideArea = { ...onArea, x: onArea.x + rows[0].column.outward * (2.5 * em + width / 2) };
  const coversNode = [...layout.nodes.values()].some(({ body }) => overlaps(body, onArea));
  const area = { fill: colour, stroke: colour, "stroke-width": 5.4 * em, "stroke-linecap": "round", opacity: 0.22 };
  return shape(
    "g",
    { "data-group": name },
    shape("path", { d: `M${points.join("L")}z`, ...area }),
    badge(paint, { text: name, tone }, coversNode ? besideArea : onArea),
  );
}

/**
 * @param {Paint} paint
 * @param {number[]} link
 */
function paintLink(paint, link) {
  const { diagram, layout, theme } = paint;
  const curve = linkCurve(layout, link);
  // The links would distract from a group.
  if (diagram.groups?.length) return null;
  if (!isBlocked(diagram, link)) return curvePath(curve, { stroke: theme.faint, opacity: 0.2 });

  return [
    curvePath(curve, { stroke: theme.bad, "stroke-dasharray": dashes(paint) }),
    cross(paint, linkAnchor(layout, link)),
  ];
}

/**
 * @param {Paint} paint
 * @param {Point[][]} barriers
 */
function paintPartition(paint, barriers) {
  const { diagram, layout, theme, em } = paint;
  const segments = barriers.map(([from, to]) => `M${from.x} ${from.y}L${to.x} ${to.y}`);
  const line = { stroke: theme.bad, "stroke-width": em * 0.15, "stroke-dasharray": `${em * 0.5} ${em * 0.3}` };

  const blocked = new Set(diagram.blockedLinks.map(String));
  const isOneWay = diagram.blockedLinks.every((link) => !blocked.has(String(link.toReversed())));
  const width = 4.4 * em;
  const x = Math.max(layout.bounds.x, layout.middle - width / 2);
  const box = { x, y: layout.bounds.y, width, height: TITLE_HEIGHT * em };
  return shape(
    "g",
    { "data-partition": "" },
    shape("path", { d: segments.join(""), ...line }),
    label(paint, isOneWay ? "one-way" : "partition", box, { fill: theme.bad, isBold: true }),
  );
}

/**
 * Returns the rows of the clients that hold conflicting receipts.
 * @param {Paint} paint
 * @param {DiagramClient[]} clients
 */
const conflictingRows = ({ layout }, clients) =>
  clients.filter(({ ticket }) => ticket?.tone === "bad" && !ticket.isVoid).map(({ id }) => layout.clients.get(id));

/**
 * Returns the largest box between the columns, up to a limit, for the label of a conflict.
 * @param {Paint} paint
 * @param {Point[]} holders
 */
function placeConflictLabel(paint, [first, second]) {
  const { diagram, layout, em } = paint;
  const width = textWidth(paint, diagram.conflictLabel ?? "") + 0.4 * em;
  const space = 2 * Math.abs(first.x - layout.middle) - 0.2 * em;
  const scale = Math.max(1, Math.min(MAX_CONFLICT_LABEL_SCALE, space / width));
  const centre = { x: layout.middle, y: (first.y + second.y) / 2 + (scale - 1) * 0.7 * em };
  return boxAround(centre, Math.min(space, width * scale), CONFLICT_LABEL_HEIGHT * em * scale);
}

/**
 * Joins conflicting receipts with a labelled line.
 * @param {Paint} paint
 * @param {DiagramClient[]} clients
 */
function paintConflict(paint, clients) {
  const { diagram, layout, theme, em } = paint;
  const holders = conflictingRows(paint, clients);
  if (holders.length < 2) return null;

  const [first, ...others] = holders;
  const style = { stroke: theme.bad, "stroke-width": em * 0.2 };
  const box = placeConflictLabel(paint, holders);
  const fontSize = box.height / CONFLICT_LABEL_HEIGHT;
  // A table has no space between columns.
  const text = !diagram.logColumns && diagram.conflictLabel;
  return shape(
    "g",
    { "data-conflict": "", "font-size": fontSize },
    others.map((other) => curvePath(curveBetween(layout, first, other), style)),
    // A margin separates the label from tickets of the same colour.
    text && shape("rect", { ...box, rx: 0.45 * fontSize, stroke: theme.paper, "stroke-width": 0.35 * em }),
    text && badge({ ...paint, em: fontSize }, { text, tone: "bad" }, box),
  );
}

/**
 * @param {Paint} paint
 * @param {DiagramClient} client
 */
function paintClient(paint, client) {
  const { id, name, ticket } = client;
  const { layout, theme, em } = paint;
  const { side, body, column, y } = layout.clients.get(id);
  const fill = ticket ? theme.ink : theme.faint;

  const figureWidth = 1.2 * em;
  const isLeft = column.outward < 0;
  const figureX = isLeft ? side.x + side.width - figureWidth / 2 : side.x + figureWidth / 2;
  const nameBox = { ...side, x: isLeft ? side.x : side.x + figureWidth, width: side.width - figureWidth };
  return shape(
    "g",
    { "data-client": name, ...emphasis(client) },
    person(paint, { x: figureX, y }, fill),
    label(paint, name, nameBox, { fill, isBold: Boolean(ticket), align: isLeft ? "right" : "left" }),
    ticket && paintTicket(paint, ticket, body),
  );
}

/** @param {DiagramTicket} ticket */
const isReceipt = ({ tone, isVoid }) => (tone === "good" || tone === "bad") && !isVoid;

/**
 * @param {Paint} paint
 * @param {DiagramTicket} ticket
 * @param {Box} box
 */
function paintTicket(paint, ticket, box) {
  const { paper } = paint.theme;
  const colour = toneColour(paint, ticket.tone);
  const textBox = { ...box, x: box.x + 0.15 * paint.em, width: box.width - 0.3 * paint.em };
  return shape(
    "g",
    { "data-ticket": ticket.tone, opacity: ticket.opacity },
    ticketOutline(box, { stroke: colour, fill: isReceipt(ticket) ? colour : paper }),
    label(paint, ticket.text, textBox, { fill: isReceipt(ticket) ? paper : colour, isBold: true }),
    ticket.isVoid && strikeThrough(paint, box),
  );
}

/**
 * Returns the contents of a diagram as sentences. Of its messages, it lists the labelled arrows.
 * @param {ClusterDiagram} diagram
 */
export function describeDiagram(diagram) {
  const names = new Map(nodesOf(diagram).map(({ id, name }) => [id, name]));
  /** @param {number[]} nodes */
  const formatNodes = (nodes) => formatList(nodes.map((id) => names.get(id)));

  const sides = sidesOf(diagram);
  const sentences = sides.length > 1 ? [`A partition separates these sides: ${sides.map(formatNodes).join("; ")}`] : [];
  for (const link of sides.flatMap(nodePairs)) {
    if (isBlocked(diagram, link)) sentences.push(`The link between ${formatNodes(link)} is down`);
  }

  for (const { name, nodes, clients = [] } of diagram.sites) {
    const holders = clients.filter(({ ticket }) => ticket);
    sentences.push(`Site ${name}`, ...nodes.map(describeNode), ...holders.map(describeClient));
  }
  for (const { from, to, label: text, progress, hasArrow, isDropped } of diagram.messages ?? []) {
    if (!text || !hasArrow || progress < 1) continue;
    sentences.push(`From ${names.get(from.node)} to ${names.get(to.node)}: ${text}${isDropped ? ", dropped" : ""}`);
  }
  for (const { name, nodes } of diagram.groups ?? []) sentences.push(`${name}: ${formatNodes(nodes)}`);
  return sentences.map((sentence) => `${capitalizeSentence(sentence)}.`).join(" ");
}

/** @param {DiagramNode} node */
function describeNode({ name, role, detail, fault, badge: badgeText, log }) {
  const facts = fault ? [name, fault] : [name, role, detail].filter(Boolean);
  const parts = [facts.join(", ")];
  if (log?.length) parts.push(`log: ${log.map(describeEntry).join(", ")}`);
  if (badgeText) parts.push(badgeText.text.replace(" ✓", ""));
  return parts.join("; ");
}

/** @param {DiagramEntry} entry */
function describeEntry({ text, index, term, state }) {
  const name = text ?? `entry ${index} of term ${term}`;
  return state === "committed" ? name : `${name} (${state})`;
}

/** @param {DiagramClient} client */
function describeClient({ name, ticket }) {
  const subject = ticket.text.replace(/( ✓|\?)$/, "");
  if (ticket.isVoid) return `${name} has an invalid receipt for ${subject}`;
  if (isReceipt(ticket)) return `${name} has a ${ticket.tone === "bad" ? "conflicting " : ""}receipt for ${subject}`;
  return ticket.text.endsWith("?") ? `${name} waits for ${subject}` : `${name}: ${subject}`;
}
