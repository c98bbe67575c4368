// Paints a scene of the ring diagram. Blue marks a leader, green a receipt, red a fault or violation, and grey
// unavailability. No state is kept between frames.
import { itemsInRange } from "./timeline_layout.mjs";
import { strokeCross } from "./messages.mjs";
import { nodePairs } from "./ring_layout.mjs";
import { carriesReceipt } from "./seat_sale.mjs";
import { formatReceipt, isShownOnRing } from "./ring_scene.mjs";

const RING_COLOURS = ["ink", "faint", "line", "well", "paper", "bad", "good", "accent"];

/** Reads the ring's colours and font from the computed style of an element. */
export function readRingTheme(element) {
  const style = getComputedStyle(element);
  const colours = Object.fromEntries(RING_COLOURS.map((name) => [name, style.getPropertyValue(`--${name}`).trim()]));
  return { ...colours, family: style.fontFamily };
}

/**
 * Paints a scene. `view` holds durations in simulated ms: `flightMs` is the minimum flight time of a message, `fadeMs`
 * the length of a transition, and `receiptMs` the lifetime of a receipt. `view.all` shows routine messages too.
 */
export function paintRing(context, scene, ring, view, colours) {
  const paint = { context, scene, ring, view, colours, run: scene.run };
  context.clearRect(0, 0, ring.width, ring.height);
  context.lineCap = context.lineJoin = "round";
  context.textAlign = "center";
  context.textBaseline = "middle";
  paintSites(paint);
  paintLinks(paint);
  paintPartition(paint);
  paintMessages(paint);
  paintClients(paint);
  if (scene.pair) paintConflictLine(paint);
  for (const state of scene.states.values()) paintNode(paint, state);
  paintNotes(paint);
  paintReceipts(paint);
  paintSiteNames(paint);
  for (const ticket of scene.tickets) paintTicket(paint, ticket);
  context.globalAlpha = 1;
}

/** Returns the progress, from 0 to 1, of a transition that started at `since`. */
const transitionProgress = ({ scene, view }, since) => (since === -Infinity ? 1 : Math.min(1, Math.max(0, (scene.t - since) / view.fadeMs)));
const easeOut = (fraction) => 1 - (1 - fraction) ** 3;

function setFont({ context, colours }, size, weight = 600) {
  context.font = `${weight} ${Math.round(size)}px ${colours.family}`;
}

/** Paints the background of each site around its nodes. */
function paintSites({ context, ring, scene, colours }) {
  for (const { nodes } of ring.sites) {
    if (!nodes.length) continue;
    context.strokeStyle = context.fillStyle = nodes.every((node) => scene.unavailable.has(node)) ? colours.line : colours.well;
    context.lineWidth = ring.unit * 3;
    context.beginPath();
    for (const node of nodes) context.lineTo(ring.positions.get(node).x, ring.positions.get(node).y);
    context.closePath();
    context.fill();
    context.stroke();
  }
}

/** Paints each site's name: above its clients in the wide layout, at the left edge in the tall one. */
function paintSiteNames(paint) {
  const { context, ring, scene, colours } = paint;
  setFont(paint, Math.max(12, ring.unit * 0.5), 600);
  for (const site of ring.sites) {
    const isUnavailable = site.nodes.length > 0 && site.nodes.every((node) => scene.unavailable.has(node));
    context.fillStyle = isUnavailable ? colours.faint : colours.ink;
    const rim = ring.at(ring.outer, site.middle);
    const top = Math.min(rim.y, ...site.clients.map((client) => ring.clients.get(client).y));
    context.textAlign = ring.tall ? "left" : "center";
    if (ring.tall) context.fillText(site.name, 1, rim.y - Math.sign(rim.out.y) * ring.unit * 1.35);
    else context.fillText(site.name, rim.x, top - ring.unit * 1.15);
  }
  context.textAlign = "center";
}

function paintLinks({ context, ring, scene, colours, run }) {
  context.strokeStyle = colours.faint;
  context.globalAlpha = 0.4;
  context.lineWidth = 1.25;
  context.beginPath();
  for (const [a, b] of nodePairs(run)) {
    if (scene.blockedLinks.has(`${a} ${b}`) || scene.blockedLinks.has(`${b} ${a}`)) continue;
    const [from, to] = [ring.positions.get(a), ring.positions.get(b)];
    context.moveTo(from.x, from.y);
    context.lineTo(to.x, to.y);
  }
  context.stroke();
  context.globalAlpha = 1;
}

/**
* Paints a partition as a line between its sides. If the partition does not split the nodes into separate sides, paints
* a cross on each blocked link instead.
 */
function paintPartition(paint) {
  const { context, ring, scene, colours, run } = paint;
  if (!scene.blockedLinks.size) return;
  context.strokeStyle = colours.bad;
  context.lineWidth = Math.max(2, ring.unit * 0.1);
  context.setLineDash([ring.unit * 0.32, ring.unit * 0.32]);
  const sideOf = (node) => scene.sides.findIndex((side) => side.includes(node));
  const order = ring.sites.flatMap(({ nodes }) => nodes);
  const angles = ring.sites.flatMap(({ nodes, from }) => nodes.map((_, number) => from + number * ring.step));
  const gaps = order.flatMap((node, index) => {
    const next = order[(index + 1) % order.length];
    return order.length > 1 && sideOf(node) !== sideOf(next) ? [ring.at(partitionEllipse(ring), angles[index] + ring.step / 2)] : [];
  });
  context.beginPath();
  if (gaps.length === 2) {
    context.moveTo(gaps[0].x, gaps[0].y);
    context.lineTo(gaps[1].x, gaps[1].y);
  } else if (gaps.length > 2) {
    for (const gap of gaps) {
      context.moveTo(ring.centre.x, ring.centre.y);
      context.lineTo(gap.x, gap.y);
    }
  }
  context.stroke();
  context.setLineDash([]);
  if (gaps.length) return paintPartitionLabel(paint, gaps);
  for (const link of nodePairs(run)) {
    if (!scene.blockedLinks.has(link.join(" ")) && !scene.blockedLinks.has(`${link[1]} ${link[0]}`)) continue;
    const [a, b] = link.map((end) => ring.positions.get(end));
    strokeCross(context, (a.x + b.x) / 2, (a.y + b.y) / 2, ring.unit * 0.22);
  }
}

/** Labels the partition line: at its top in the wide layout, at its right end in the tall one. */
function paintPartitionLabel(paint, gaps) {
  const { context, ring, colours } = paint;
  const end = gaps.reduce((best, gap) => ((ring.tall ? gap.x > best.x : gap.y < best.y) ? gap : best));
  setFont(paint, Math.max(12, ring.unit * 0.5), 700);
  context.fillStyle = colours.bad;
  const half = context.measureText("partition").width / 2;
  const x = Math.min(Math.max(end.x, half + 2), ring.width - half - 2);
  context.fillText("partition", x, Math.max(ring.unit * 0.4, end.y - ring.unit * 0.55));
}

/** Returns the ellipse, just outside the nodes, on which a partition line ends. */
const partitionEllipse = ({ inner, unit }) => ({ x: inner.x + unit * 1.7, y: inner.y + unit * 1.7 });

/**
* Paints the messages in flight. If a message travels too quickly to be seen, its animation starts before the message
* was sent. The arrival time is always exact.
*/
function paintMessages(paint) {
  const { context, scene, view, run } = paint;
  const { starts, longest } = run.messageIndex;
  const { t } = scene;
  const around = itemsInRange(run.messages, starts, longest, t - view.flightMs, t + view.flightMs, ({ end }) => end + view.flightMs);
  for (const message of around) {
    if (!view.all && !isShownOnRing(run, message)) continue;
    const [from, to] = [endpointPosition(paint, message, message.from), endpointPosition(paint, message, message.to)];
    if (!from || !to) continue;
    const startTime = Math.min(message.sent, message.end - view.flightMs);
    const elapsed = (t - startTime) / (message.end - startTime);
    const lost = message.delivery === "dropped";
    // A message may wait on a broken connection before it is dropped, so animate only the end of its flight.
    const progress = lost ? Math.min(1, Math.max(0, 1 - (message.end - t) / view.flightMs)) : elapsed;
    if (lost && t > message.end) paintDrop(paint, from, to, (t - message.end) / (view.flightMs * 2));
    else if (progress > 0 && progress <= 1 && elapsed >= 0) paintMessage(paint, message, from, to, lost ? progress * 0.5 : progress);
  }
  context.globalAlpha = 1;
}

/** Returns the position of a message's sender or receiver, or undefined for a customer who is not drawn. */
function endpointPosition({ ring, run }, message, host) {
  const client = run.nodes.includes(host) ? undefined : run.scene.clientOf.get(message);
  return client === undefined ? ring.positions.get(host) : ring.clients.get(client);
}

const interpolate = (from, to, fraction) => ({ x: from.x + (to.x - from.x) * fraction, y: from.y + (to.y - from.y) * fraction });

function paintMessage({ context, ring, colours, run: { scene } }, message, from, to, progress) {
  const isVote = message.kind.startsWith("vote");
  const isReceipt = message.kind === "request_reply" && (!scene.featured || carriesReceipt(scene.sale, message));
  const size = ring.unit * (message.isRoutine ? 0.085 : scene.featured ? 0.2 : 0.15);
  context.globalAlpha = message.isRoutine ? 0.55 : 1;
  context.strokeStyle = context.fillStyle = isVote ? colours.accent : isReceipt ? colours.good : message.isRoutine ? colours.faint : colours.ink;
  const { x, y } = interpolate(from, to, progress);
  if (!message.isRoutine) {
    // The tail shows the direction of travel.
    const tail = interpolate(from, to, Math.max(0, progress - 0.09));
    context.lineWidth = size * 0.9;
    context.beginPath();
    context.moveTo(tail.x, tail.y);
    context.lineTo(x, y);
    context.stroke();
  }
  context.beginPath();
  context.arc(x, y, size, 0, 7);
  context.fill();
}

/** Paints a fading cross where a message was dropped. */
function paintDrop({ context, ring, colours }, from, to, elapsed) {
  if (elapsed >= 1) return;
  const { x, y } = interpolate(from, to, 0.5);
  context.globalAlpha = 1 - elapsed;
  context.strokeStyle = colours.bad;
  context.lineWidth = Math.max(1.5, ring.unit * 0.07);
  strokeCross(context, x, y, ring.unit * 0.17);
}

function paintNode(paint, state) {
  const { context, ring, scene, colours } = paint;
  const { x, y } = ring.positions.get(state.node);
  const { unit } = ring;
  const isUnavailable = scene.unavailable.has(state.node) || state.stop !== null;
  const fraction = state.stop === null ? state.leaderFraction * easeOut(transitionProgress(paint, state.since)) : 0;
  context.beginPath();
  context.arc(x, y, unit, 0, 7);
  context.fillStyle = isUnavailable ? colours.well : colours.paper;
  context.fill();
  paintNodeLabel(paint, state, isUnavailable ? colours.faint : colours.ink);
  if (fraction > 0) {
    // The filled portion of a node shows the fraction of the shards that the node leads. A leader without a quorum is
    // grey.
    context.save();
    context.beginPath();
    context.rect(x - unit, y + unit - 2 * unit * fraction, 2 * unit, 2 * unit * fraction);
    context.clip();
    context.beginPath();
    context.arc(x, y, unit, 0, 7);
    context.fillStyle = isUnavailable ? colours.faint : colours.accent;
    context.fill();
    paintNodeLabel(paint, state, colours.paper);
    context.restore();
  }
  context.strokeStyle = isUnavailable ? colours.faint : state.leaderFraction > 0 || state.isCandidate ? colours.accent : colours.ink;
  context.lineWidth = Math.max(1.5, unit * 0.075);
  context.setLineDash(state.stop === "down" || state.isCandidate ? [unit * 0.25, unit * 0.22] : []);
  context.beginPath();
  context.arc(x, y, unit, 0, 7);
  context.stroke();
  context.setLineDash([]);
  if (state.leaderFraction > 0 && state.stop === null) paintCrown(paint, state, isUnavailable);
  if (state.stop) {
    context.strokeStyle = colours.bad;
    context.lineWidth = Math.max(2, unit * 0.13);
    if (state.stop === "down") strokeCross(context, x, y, unit * 0.62);
    else for (const side of [-0.25, 0.25]) strokeVerticalBar(context, x + unit * side, y, unit * 0.5);
  }
}

function strokeVerticalBar(context, x, y, half) {
  context.beginPath();
  context.moveTo(x, y - half);
  context.lineTo(x, y + half);
  context.stroke();
}

/** Paints a node's name and term. */
function paintNodeLabel(paint, { node, term: known }, colour) {
  const { context, ring, run } = paint;
  const term = run.scene.featured ? null : known;
  const { x, y } = ring.positions.get(node);
  context.fillStyle = colour;
  const name = run.name(node);
  setFont(paint, ring.unit * (name.length > 3 ? 0.5 : 0.74), 700);
  context.fillText(name, x, y - (term === null ? 0 : ring.unit * 0.2));
  if (term === null) return;
  setFont(paint, Math.max(10, ring.unit * 0.4), 500);
  context.fillText(`term ${term}`, x, y + ring.unit * 0.42, ring.unit * 1.75);
}

/** Paints a leader's crown, animated to drop into place. The crown is filled only if the node leads all shards. */
function paintCrown(paint, { node, leaderFraction, since }, isUnavailable) {
  const { context, ring, colours } = paint;
  const progress = easeOut(transitionProgress(paint, since));
  const { x, y } = ring.positions.get(node);
  const halfWidth = ring.unit * (leaderFraction < 1 ? 0.5 : 0.72);
  const foot = y - ring.unit * 1.16 - (1 - progress) * ring.unit * 1.2;
  context.globalAlpha = progress;
  context.beginPath();
  context.moveTo(x - halfWidth, foot);
  context.lineTo(x - halfWidth * 1.12, foot - halfWidth * 1.05);
  context.lineTo(x - halfWidth * 0.5, foot - halfWidth * 0.55);
  context.lineTo(x, foot - halfWidth * 1.35);
  context.lineTo(x + halfWidth * 0.5, foot - halfWidth * 0.55);
  context.lineTo(x + halfWidth * 1.12, foot - halfWidth * 1.05);
  context.lineTo(x + halfWidth, foot);
  context.closePath();
  context.fillStyle = leaderFraction < 1 || isUnavailable ? colours.paper : colours.accent;
  context.strokeStyle = isUnavailable ? colours.faint : colours.accent;
  context.lineWidth = Math.max(1.5, ring.unit * 0.075);
  context.fill();
  context.stroke();
  context.globalAlpha = 1;
}

/** Paints each client as a figure with an optional name. An arc shows the progress of the client's pending request. */
function paintClients(paint) {
  const { context, ring, scene, colours, run } = paint;
  const waits = new Map(scene.waiting.map(({ client, fraction }) => [client, fraction]));
  setFont(paint, Math.max(12, ring.unit * 0.55), 650);
  for (const [client, position] of ring.clients) {
    const { y } = position;
    const size = ring.unit * 0.3;
    const fraction = waits.get(client);
    // Dim the customers who have not requested the current seat.
    context.globalAlpha = run.scene.featured && !scene.tickets.some((ticket) => ticket.client === client) ? 0.4 : 1;
    context.fillStyle = fraction === undefined ? colours.ink : colours.faint;
    const name = run.scene.featured ? run.clientName(client) : "";
    const width = name ? context.measureText(name).width + size * 0.4 : 0;
    // Keep long names inside the canvas.
    const x = Math.max(size + 2, Math.min(position.x - width / 2, ring.width - size - width - 2));
    if (name) context.fillText(name, x + size + width / 2, y);
    context.beginPath();
    context.arc(x, y - size * 0.7, size * 0.62, 0, 7);
    context.fill();
    context.beginPath();
    context.arc(x, y + size * 1.15, size, Math.PI, 0);
    context.closePath();
    context.fill();
    if (fraction === undefined) continue;
    context.strokeStyle = colours.faint;
    context.lineWidth = Math.max(2, ring.unit * 0.1);
    context.beginPath();
    context.arc(x, y, size * 2, -Math.PI / 2, -Math.PI / 2 + 2 * Math.PI * fraction);
    context.stroke();
  }
  context.globalAlpha = 1;
}

/** Returns the position of a client's receipt: below the client in the wide layout, further out in the tall layout. */
function receiptPosition({ ring }, client, extraOffset = 0) {
  const position = ring.clients.get(client);
  if (!position) return null;
  const offset = ring.unit * ((ring.tall ? 1.15 : 1) + extraOffset);
  return { x: position.x, y: position.y + offset * (ring.tall ? Math.sign(position.out.y) : 1) };
}

/** Paints each client's most recent receipt in green, fading with age. */
function paintReceipts(paint) {
  const { context, ring, scene, view, colours } = paint;
  const newest = new Map(scene.receipts.map((operation) => [operation.client, operation]));
  for (const [client, operation] of newest) {
    if (scene.tickets.some((ticket) => ticket.client === client)) continue;
    const age = (scene.t - operation.end) / view.receiptMs;
    const anchor = receiptPosition(paint, client);
    if (!anchor) continue;
    context.globalAlpha = Math.min(1, 2.4 * (1 - age));
    context.fillStyle = colours.good;
    setFont(paint, Math.max(11, ring.unit * 0.44), operation.op === "get" ? 500 : 700);
    // In the tall layout receipts are adjacent, which leaves no room for the check mark.
    const text = operation.op === "get" ? "\u2713" : ring.tall ? formatReceipt(operation) : `\u2713 ${formatReceipt(operation)}`;
    // Limit the width to the client spacing so that receipts do not overlap.
    if (ring.tall) context.fillText(text, anchor.x, anchor.y, ring.clients.get(client).spacing - 4);
    else context.fillText(text, anchor.x, anchor.y);
  }
  context.globalAlpha = 1;
}

/** Paints the line that connects two conflicting receipts. */
function paintConflictLine(paint) {
  const { context, ring, scene, colours } = paint;
  const [a, b] = scene.pair.operations.map(({ client }) => receiptPosition(paint, client, 0.12));
  if (!a || !b) return;
  context.globalAlpha = easeOut(transitionProgress(paint, scene.pair.at));
  context.strokeStyle = colours.bad;
  context.lineWidth = Math.max(2, ring.unit * 0.11);
  context.beginPath();
  context.moveTo(a.x, a.y);
  context.lineTo(b.x, b.y);
  context.stroke();
  context.globalAlpha = 1;
}

/** Paints a customer's ticket: green for a receipt, red for a conflicting one, and struck through if it is void. */
function paintTicket(paint, { client, text, tone, since, isVoid }) {
  const { context, ring, colours } = paint;
  const anchor = receiptPosition(paint, client, 0.12);
  if (!anchor) return;
  const colour = toneColour(colours, tone);
  context.globalAlpha = easeOut(transitionProgress(paint, since));
  context.lineWidth = Math.max(1.5, ring.unit * 0.09);
  setFont(paint, Math.max(13, ring.unit * 0.6), 700);
  const [width, height] = [context.measureText(text).width + ring.unit * 0.6, ring.unit];
  const x = Math.min(Math.max(anchor.x - width / 2, 3), ring.width - width - 3);
  context.strokeStyle = colour;
  context.fillStyle = colours.paper;
  context.beginPath();
  context.roundRect(x, anchor.y - height / 2, width, height, ring.unit * 0.2);
  context.fill();
  context.stroke();
  context.fillStyle = colour;
  context.fillText(text, x + width / 2, anchor.y + 1);
  if (isVoid) {
    context.beginPath();
    context.moveTo(x - 3, anchor.y + height * 0.3);
    context.lineTo(x + width + 3, anchor.y - height * 0.3);
    context.stroke();
  }
  context.globalAlpha = 1;
}

/** Paints the note beside each leader. The note shows either an acknowledgement count or the seat's stored owner. */
function paintNotes(paint) {
  const { context, ring, scene, colours } = paint;
  setFont(paint, Math.max(12, ring.unit * 0.55), 700);
  for (const { node, text, tone } of scene.notes) {
    const { x, y } = ring.positions.get(node);
    const width = context.measureText(text).width + ring.unit * 0.4;
    context.fillStyle = colours.paper;
    context.fillRect(x - width / 2, y + ring.unit * 1.15, width, ring.unit * 0.75);
    context.fillStyle = toneColour(colours, tone);
    context.fillText(text, x, y + ring.unit * 1.55);
  }
}

const toneColour = (colours, tone) => ({ good: colours.good, bad: colours.bad, grey: colours.faint })[tone] ?? colours.ink;
