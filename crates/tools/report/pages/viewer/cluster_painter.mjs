// Turns a `ClusterDiagram` into SVG shapes, or into text for a screen reader. Blue marks a leader, green a receipt, red
// a fault or violation, and grey unavailability.

import {
  boxAround,
  curveBetween,
  linkAnchor,
  linkCurve,
  nodePairs,
  nodesOf,
  partitionSegments,
  pointOnCurve,
  TITLE_HEIGHT,
} from "#viewer/cluster_layout.mjs";
import { paintNode, paintTableHeadings } from "#viewer/cluster_node_painter.mjs";
import {
  badge,
  cross,
  curvePath,
  dashes,
  label,
  person,
  strikeThrough,
  ticketOutline,
  toneColour,
} from "#viewer/cluster_shapes.mjs";
import { capitalizeSentence, formatList } from "#viewer/format.mjs";
import { partitionSides } from "#viewer/run_model.mjs";
import { estimateTextWidth, FONT_FAMILY, shape } from "#viewer/svg_tree.mjs";

/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @import { ClusterDiagram, ClusterLayout } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { DiagramClient, DiagramEntry, Paint } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { DiagramMessage, DiagramNode, DiagramTheme, DiagramTicket } from "#viewer/types/cluster_diagram.d.ts" */

/**
 * Paints a diagram as a `g` element that needs no stylesheet.
 * @param {ClusterDiagram} diagram
 * @param {ClusterLayout} layout
 * @param {DiagramTheme} theme
 */
export function paintCluster(diagram, layout, theme) {
  const { em } = layout;
  const paint = { diagram, layout, theme, em };
  const sides = sidesOf(diagram);
  const clients = layout.sites.flatMap(({ site }) => site.clients);

  const layers = [
    layout.sites.map((site) => paintSite(paint, site)),
    diagram.logColumns ? paintTableHeadings(paint) : [],
    sides.flatMap(nodePairs).map((link) => paintLink(paint, link)),
    sides.length > 1 && paintPartition(paint, sides),
    paintConflictLines(paint, clients),
    diagram.messages?.map((message) => paintMessage(paint, message)),
    nodesOf(diagram).map((node) => paintNode(paint, node)),
    clients.map((client) => paintClient(paint, client)),
    diagram.linkLabels?.map((linkLabel) => paintLinkLabel(paint, linkLabel)),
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
  return [
    shape("rect", { ...panel, rx: em * 0.6, ...background }),
    isNamed && label(paint, site.name, titleBox, { fill: theme.ink, isBold: true, align }),
  ];
}

/**
 * @param {Paint} paint
 * @param {number[]} link
 */
function paintLink(paint, link) {
  const { diagram, layout, theme } = paint;
  const curve = linkCurve(layout, link);
  if (!isBlocked(diagram, link)) return curvePath(curve, { stroke: theme.faint, opacity: 0.35 });

  return [
    curvePath(curve, { stroke: theme.bad, "stroke-dasharray": dashes(paint) }),
    cross(paint, linkAnchor(layout, link)),
  ];
}

/**
 * @param {Paint} paint
 * @param {ClusterDiagram["linkLabels"][number]} linkLabel
 */
function paintLinkLabel(paint, linkLabel) {
  const { layout, em } = paint;
  const centre = pointOnCurve(linkCurve(layout, linkLabel.link), 0.5);
  return badge(paint, linkLabel, boxAround(centre, estimateTextWidth(linkLabel.text, em) + em, 1.3 * em));
}

/**
 * @param {Paint} paint
 * @param {number[][]} sides
 */
function paintPartition(paint, sides) {
  const { diagram, layout, theme, em } = paint;
  const segments = partitionSegments(layout, sides).map(([from, to]) => `M${from.x} ${from.y}L${to.x} ${to.y}`);
  const line = { stroke: theme.bad, "stroke-width": em * 0.15, "stroke-dasharray": `${em * 0.5} ${em * 0.3}` };

  const blocked = new Set(diagram.blockedLinks.map(String));
  const isOneWay = diagram.blockedLinks.every((link) => !blocked.has(String(link.toReversed())));
  const width = 4.4 * em;
  const x = Math.max(layout.bounds.x, layout.middle - width / 2);
  const box = { x, y: layout.bounds.y, width, height: TITLE_HEIGHT * em };
  return [
    shape("path", { d: segments.join(""), ...line }),
    label(paint, isOneWay ? "one-way" : "partition", box, { fill: theme.bad, isBold: true }),
  ];
}

/**
 * @param {Paint} paint
 * @param {DiagramClient[]} clients
 */
function paintConflictLines({ layout, theme, em }, clients) {
  const holders = clients.filter(({ ticket }) => ticket?.tone === "bad" && !ticket.isVoid);
  const [first, ...others] = holders.map(({ id }) => layout.clients.get(id));
  const style = { stroke: theme.bad, "stroke-width": em * 0.15 };
  return others.map((other) => curvePath(curveBetween(layout, first, other), style));
}

/**
 * Paints a message as a dot whose tail shows its direction. Omits the messages of a client that is not drawn.
 * @param {Paint} paint
 * @param {DiagramMessage} message
 */
function paintMessage(paint, { from, to, progress, kind, opacity }) {
  const { layout, theme, em } = paint;
  const [sender, receiver] = [from, to].map(({ node, client }) => layout.nodes.get(node) ?? layout.clients.get(client));
  if (!sender || !receiver) return null;

  const curve = curveBetween(layout, sender, receiver);
  const head = pointOnCurve(curve, progress);
  const attributes = { "data-message": kind, opacity };
  if (kind === "dropped") return shape("g", attributes, cross(paint, head));

  const colour = { data: theme.ink, vote: theme.accent, receipt: theme.good, routine: theme.faint }[kind];
  const radius = em * (kind === "routine" ? 0.13 : 0.25);
  const distance = Math.hypot(sender.x - receiver.x, sender.y - receiver.y);
  const tail = pointOnCurve(curve, Math.max(0, progress - (2.2 * radius) / distance));
  return shape(
    "g",
    attributes,
    shape("path", { d: `M${tail.x} ${tail.y}L${head.x} ${head.y}`, stroke: colour, "stroke-width": radius * 0.7 }),
    shape("circle", { cx: head.x, cy: head.y, r: radius, fill: colour }),
  );
}

/**
 * @param {Paint} paint
 * @param {DiagramClient} client
 */
function paintClient(paint, { id, name, ticket }) {
  const { layout, theme, em } = paint;
  const { side, body, column, y } = layout.clients.get(id);
  const fill = ticket ? theme.ink : theme.faint;

  const figureWidth = 1.2 * em;
  const isLeft = column.outward < 0;
  const figureX = isLeft ? side.x + side.width - figureWidth / 2 : side.x + figureWidth / 2;
  const nameBox = { ...side, x: isLeft ? side.x : side.x + figureWidth, width: side.width - figureWidth };
  return shape(
    "g",
    { "data-client": name },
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
    { opacity: ticket.opacity },
    ticketOutline(box, { stroke: colour, fill: isReceipt(ticket) ? colour : paper }),
    label(paint, ticket.text, textBox, { fill: isReceipt(ticket) ? paper : colour, isBold: true }),
    ticket.isVoid && strikeThrough(paint, box),
  );
}

/**
 * Returns the contents of a diagram as sentences, without its messages.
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
  for (const { link, text } of diagram.linkLabels ?? []) sentences.push(`Between ${formatNodes(link)}: ${text}`);

  for (const { name, nodes, clients = [] } of diagram.sites) {
    const holders = clients.filter(({ ticket }) => ticket);
    sentences.push(`Site ${name}`, ...nodes.map(describeNode), ...holders.map(describeClient));
  }
  return sentences.map((sentence) => `${capitalizeSentence(sentence)}.`).join(" ");
}

/** @param {DiagramNode} node */
function describeNode({ name, role, detail, fault, counter, log }) {
  const facts = fault ? [name, fault] : [name, role, detail].filter(Boolean);
  const parts = [facts.join(", ")];
  if (log?.length) parts.push(`log: ${log.map(describeEntry).join(", ")}`);
  if (counter) parts.push(`copies of its newest entry: ${counter.text.replace(" ✓", "")}`);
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
