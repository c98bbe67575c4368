// Paints a scene of the ring diagram. Blue marks a leader, green a receipt, red a fault or violation, and grey
// unavailability. No state is kept between frames.

import { readCustomProperties } from "#viewer/elements.mjs";
import { formatReceipt } from "#viewer/format.mjs";
import { strokeCross } from "#viewer/messages.mjs";
import { nodePairs, partitionSegments } from "#viewer/ring_layout.mjs";
import { isShownOnRing } from "#viewer/ring_scene.mjs";
import { carriesReceipt } from "#viewer/seat_sale.mjs";
import { itemsInRange } from "#viewer/timeline_layout.mjs";

/** @import { Point } from "#viewer/types/dom.d.ts" */
/** @import { Message } from "#viewer/types/model.d.ts" */
/** @import { Paint, RingLayout, RingNode, RingTiming, Scene, Ticket, Tone } from "#viewer/types/ring.d.ts" */

const RING_COLOURS = /** @type {const} */ (["ink", "faint", "line", "well", "paper", "bad", "good", "accent"]);

/** @typedef {ReturnType<typeof readRingTheme>} RingTheme */

/**
 * Reads the ring's colours and font from the computed style of an element.
 * @param {HTMLElement} element
 */
export function readRingTheme(element) {
  return { ...readCustomProperties(element, RING_COLOURS), family: getComputedStyle(element).fontFamily };
}

/**
 * Paints a scene. `view` holds durations in simulated ms: `flightMs` is the minimum flight time of a message, `fadeMs`
 * the length of a transition, and `receiptMs` the lifetime of a receipt. `view.all` shows routine messages too.
 * @param {CanvasRenderingContext2D} context
 * @param {Scene} scene
 * @param {RingLayout} ring
 * @param {RingTiming} view
 * @param {RingTheme} colours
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

/**
 * Returns the progress, from 0 to 1, of a transition that started at `since`.
 * @param {Paint} paint
 * @param {number} since
 */
const transitionProgress = ({ scene, view }, since) =>
  since === -Infinity ? 1 : Math.min(1, Math.max(0, (scene.t - since) / view.fadeMs));
/** @param {number} fraction */
const easeOut = (fraction) => 1 - (1 - fraction) ** 3;

/**
 * @param {Paint} paint
 * @param {number} size
 * @param {number} [weight]
 */
function setFont({ context, colours }, size, weight = 600) {
  context.font = `${weight} ${Math.round(size)}px ${colours.family}`;
}

/**
 * Paints centred text. Moves the text if part of it would be outside the canvas.
 * @param {Paint} paint
 * @param {string} text
 * @param {number} x
 * @param {number} y
 */
function paintLabel({ context, ring }, text, x, y) {
  const half = context.measureText(text).width / 2 + 2;
  const margin = Math.max(8, ring.unit * 0.35);
  context.fillText(
    text,
    Math.min(Math.max(x, half), ring.width - half),
    Math.min(Math.max(y, margin), ring.height - margin),
  );
}

/**
 * Shortens a text with an ellipsis until it fits into `maxWidth` in the current font.
 * @param {CanvasRenderingContext2D} context
 * @param {string} text
 * @param {number} maxWidth
 */
function ellipsize(context, text, maxWidth) {
  let shortened = text;
  for (let length = [...text].length - 1; length > 0 && context.measureText(shortened).width > maxWidth; length--) {
    shortened = `${[...text].slice(0, length).join("")}\u2026`;
  }
  return shortened;
}

/**
 * Paints the background of each site around its nodes.
 * @param {Paint} paint
 */
function paintSites({ context, ring, scene, colours }) {
  for (const { nodes } of ring.sites) {
    if (!nodes.length) continue;
    context.strokeStyle = context.fillStyle = nodes.every((node) => scene.unavailable.has(node))
      ? colours.line
      : colours.well;
    context.lineWidth = ring.unit * 3;
    context.beginPath();
    for (const node of nodes) context.lineTo(ring.positions.get(node).x, ring.positions.get(node).y);
    context.closePath();
    context.fill();
    context.stroke();
  }
}

/** @param {Paint} paint */
function paintSiteNames(paint) {
  const { context, ring, scene, colours } = paint;
  setFont(paint, Math.max(12, ring.unit * 0.5), 600);
  for (const site of ring.sites) {
    const isUnavailable = site.nodes.length > 0 && site.nodes.every((node) => scene.unavailable.has(node));
    context.fillStyle = isUnavailable ? colours.faint : colours.ink;
    context.textAlign = ring.tall ? "left" : "center";
    if (ring.tall) context.fillText(site.name, site.label.x, site.label.y);
    else paintLabel(paint, site.name, site.label.x, site.label.y);
  }
  context.textAlign = "center";
}

/** @param {Paint} paint */
function paintLinks({ context, ring, scene, colours, run }) {
  context.strokeStyle = colours.faint;
  context.globalAlpha = 0.4;
  context.lineWidth = 1.25;
  context.beginPath();
  for (const [a, b] of nodePairs(run)) {
    if (scene.blockedLinks.has(`${a} ${b}`) || scene.blockedLinks.has(`${b} ${a}`)) continue;
    const from = ring.positions.get(a);
    const to = ring.positions.get(b);
    context.moveTo(from.x, from.y);
    context.lineTo(to.x, to.y);
  }
  context.stroke();
  context.globalAlpha = 1;
}

/**
 * Paints a partition as a line between its sides, and a cross on each blocked link within a side.
 * @param {Paint} paint
 */
function paintPartition(paint) {
  const { context, ring, scene, colours } = paint;
  context.strokeStyle = context.fillStyle = colours.bad;
  context.lineWidth = Math.max(2, ring.unit * 0.1);
  for (const [a, b] of scene.sides.flatMap((nodes) => nodePairs({ nodes }))) {
    if (!scene.blockedLinks.has(`${a} ${b}`) && !scene.blockedLinks.has(`${b} ${a}`)) continue;
    const { x, y } = interpolate(ring.positions.get(a), ring.positions.get(b), 0.5);
    strokeCross(context, x, y, ring.unit * 0.22);
  }

  const segments = partitionSegments(ring, scene.sides);
  if (!segments.length) return;
  context.setLineDash([ring.unit * 0.32, ring.unit * 0.32]);
  context.beginPath();
  for (const [from, to] of segments) {
    context.moveTo(from.x, from.y);
    context.lineTo(to.x, to.y);
  }
  context.stroke();
  context.setLineDash([]);

  // The label goes at the top end in the wide layout, and at the right end in the tall one.
  const end = segments
    .flat()
    .filter((point) => point !== ring.centre)
    .reduce((best, point) => ((ring.tall ? point.x > best.x : point.y < best.y) ? point : best));
  const isOneWay = scene.links.every(([from, to]) => !scene.blockedLinks.has(`${to} ${from}`));
  setFont(paint, Math.max(12, ring.unit * 0.5), 700);
  paintLabel(
    paint,
    isOneWay ? "one-way partition" : "partition",
    end.x,
    end.y + ring.unit * (end.y > ring.centre.y ? 0.55 : -0.55),
  );
}

/**
 * Paints the messages in flight. If a message travels too quickly to be seen, its animation starts before the message
 * was sent. The arrival time is always exact.
 * @param {Paint} paint
 */
function paintMessages(paint) {
  const { context, scene, view, run } = paint;
  const { starts, longest } = run.messageIndex;
  const { t } = scene;
  const around = itemsInRange(
    run.messages,
    starts,
    longest,
    t - view.flightMs,
    t + view.flightMs,
    ({ end }) => end + view.flightMs,
  );
  for (const message of around) {
    if ((!view.all && !isShownOnRing(run, message)) || isCrowded(paint, message)) continue;
    const from = endpointPosition(paint, message, message.from);
    const to = endpointPosition(paint, message, message.to);
    if (!from || !to) continue;

    const startTime = Math.min(message.sent, message.end - view.flightMs);
    const elapsed = (t - startTime) / (message.end - startTime);
    const lost = message.delivery === "dropped";
    // A message may wait on a broken connection before it is dropped, so animate only the end of its flight.
    const progress = lost ? Math.min(1, Math.max(0, 1 - (message.end - t) / view.flightMs)) : elapsed;
    if (lost && t > message.end) {
      paintDrop(paint, from, to, (t - message.end) / (view.flightMs * 2));
    } else if (progress > 0 && progress <= 1 && elapsed >= 0) {
      paintMessage(paint, message, from, to, lost ? progress * 0.5 : progress);
    }
  }
  context.globalAlpha = 1;
}

/**
 * Returns whether a message follows another on its route so closely that the two would merge into a line. Time is
 * divided into intervals at least twice as long as the flight, and only the first message of each is painted. Their
 * length is a power of two, so that the choice rarely changes with the playback speed.
 * @param {Paint} paint
 * @param {Message} message
 */
function isCrowded({ run, view }, message) {
  const previous = run.scene.previousOnRoute.get(message);
  if (!previous || (run.scene.featured && isShownOnRing(run, message))) return false;
  const interval =
    2 **
    Math.ceil(Math.log2(2 * Math.max(view.flightMs, message.delivery === "dropped" ? 0 : message.end - message.sent)));
  return Math.floor(previous.end / interval) === Math.floor(message.end / interval);
}

/**
 * Returns the position of a message's sender or receiver, or undefined for a customer who is not drawn.
 * @param {Paint} paint
 * @param {Message} message
 * @param {number} host
 */
function endpointPosition({ ring, run }, message, host) {
  const client = run.nodes.includes(host) ? undefined : run.scene.clientOf.get(message);
  return client === undefined ? ring.positions.get(host) : ring.clients.get(client);
}

/**
 * @param {Point} from
 * @param {Point} to
 * @param {number} fraction
 */
const interpolate = (from, to, fraction) => ({
  x: from.x + (to.x - from.x) * fraction,
  y: from.y + (to.y - from.y) * fraction,
});

/**
 * @param {Paint} paint
 * @param {Message} message
 * @param {Point} from
 * @param {Point} to
 * @param {number} progress
 */
function paintMessage({ context, ring, colours, run: { scene } }, message, from, to, progress) {
  const isVote = message.kind.startsWith("vote");
  const isReceipt =
    message.kind === "request_reply" &&
    (scene.featured ? carriesReceipt(scene.sale, message) : scene.receiptMessages.has(message));
  const size = ring.unit * (message.isRoutine ? 0.085 : scene.featured ? 0.2 : 0.13);
  context.globalAlpha = message.isRoutine ? 0.55 : 1;

  let colour = message.isRoutine ? colours.faint : colours.ink;
  if (isVote) colour = colours.accent;
  else if (isReceipt) colour = colours.good;
  context.strokeStyle = colour;
  context.fillStyle = colour;

  const { x, y } = interpolate(from, to, progress);
  if (!message.isRoutine) {
    // The tail shows the direction of travel.
    const tail = interpolate(from, to, Math.max(0, progress - (size * 3) / Math.hypot(to.x - from.x, to.y - from.y)));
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

/**
 * Paints a fading cross where a message was dropped.
 * @param {Paint} paint
 * @param {Point} from
 * @param {Point} to
 * @param {number} elapsed
 */
function paintDrop({ context, ring, colours }, from, to, elapsed) {
  if (elapsed >= 1) return;
  const { x, y } = interpolate(from, to, 0.5);
  context.globalAlpha = 1 - elapsed;
  context.strokeStyle = colours.bad;
  context.lineWidth = Math.max(1.5, ring.unit * 0.07);
  strokeCross(context, x, y, ring.unit * 0.17);
}

/**
 * @param {Paint} paint
 * @param {RingNode} state
 */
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

  context.strokeStyle = isUnavailable
    ? colours.faint
    : state.leaderFraction > 0 || state.isCandidate
      ? colours.accent
      : colours.ink;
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

/**
 * @param {CanvasRenderingContext2D} context
 * @param {number} x
 * @param {number} y
 * @param {number} half
 */
function strokeVerticalBar(context, x, y, half) {
  context.beginPath();
  context.moveTo(x, y - half);
  context.lineTo(x, y + half);
  context.stroke();
}

/**
 * Paints a node's name and term, or the range of its shards' terms.
 * @param {Paint} paint
 * @param {RingNode} state
 * @param {string} colour
 */
function paintNodeLabel(paint, { node, term: known, lowestTerm }, colour) {
  const { context, ring, run } = paint;
  // In a sale, terms matter only in elections.
  const term = run.scene.featured && !run.isRaft ? null : known;
  const { x, y } = ring.positions.get(node);
  context.fillStyle = colour;
  const name = run.name(node);
  setFont(paint, ring.unit * (name.length > 3 ? 0.5 : 0.74), 700);
  context.fillText(name, x, y - (term === null ? 0 : ring.unit * 0.2));
  if (term === null) return;
  setFont(paint, Math.max(9, ring.unit * 0.4), 500);
  context.fillText(
    `term ${lowestTerm < term ? `${lowestTerm}–` : ""}${term}`,
    x,
    y + ring.unit * 0.42,
    ring.unit * 1.75,
  );
}

/**
 * Paints a leader's crown, animated to drop into place. The crown is filled only if the node leads all shards.
 * @param {Paint} paint
 * @param {RingNode} state
 * @param {boolean} isUnavailable
 */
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

/**
 * Paints each client as a figure with an optional name. An arc shows the progress of the client's pending request.
 * @param {Paint} paint
 */
function paintClients(paint) {
  const { context, ring, scene, colours, run } = paint;
  const waits = new Map(scene.waiting.map(({ client, fraction }) => [client, fraction]));
  setFont(paint, Math.max(12, ring.unit * 0.55), 650);
  // A name and its figure must fit between the edge and the nodes.
  const maxNameWidth = ring.tall ? Infinity : ring.centre.x - ring.inner.x - ring.unit * 2;
  for (const [client, position] of ring.clients) {
    const { y } = position;
    const size = ring.unit * 0.3;
    const fraction = waits.get(client);
    // Dim the customers who have not requested the current seat.
    context.globalAlpha = run.scene.featured && !scene.tickets.some((ticket) => ticket.client === client) ? 0.4 : 1;
    context.fillStyle = fraction === undefined ? colours.ink : colours.faint;

    const name = run.scene.featured ? ellipsize(context, run.clientName(client), maxNameWidth) : "";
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

/**
 * Returns the position of a client's receipt: below the client in the wide layout, further out in the tall layout.
 * @param {Paint} paint
 * @param {number} client
 * @param {number} [extraOffset]
 */
function receiptPosition({ ring }, client, extraOffset = 0) {
  const position = ring.clients.get(client);
  if (!position) return null;
  const offset = ring.unit * ((ring.tall ? 1.15 : 1) + extraOffset);
  return { x: position.x, y: position.y + offset * (ring.tall ? Math.sign(position.out.y) : 1) };
}

/**
 * Paints each client's most recent receipt in green, fading with age.
 * @param {Paint} paint
 */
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
    // A read or a failed comparison wrote nothing.
    const isWrite = operation.result === "done" || operation.result === "swapped";
    setFont(paint, Math.max(11, ring.unit * 0.44), isWrite ? 700 : 500);
    // In the tall layout receipts are adjacent, which leaves no room for the check mark.
    const text = !isWrite ? "\u2713" : ring.tall ? formatReceipt(operation) : `\u2713 ${formatReceipt(operation)}`;
    // Limit the width to the client spacing so that receipts do not overlap.
    const { x, y, spacing } = ring.clients.get(client);
    if (ring.tall) context.fillText(text, anchor.x, anchor.y, spacing - 4);
    // A crowded column has room only for a check mark beside the client.
    else if (spacing < ring.unit * 1.5) context.fillText("\u2713", x + ring.unit * 0.7, y);
    else paintLabel(paint, text, anchor.x, anchor.y);
  }
  context.globalAlpha = 1;
}

/**
 * Paints the line that connects two conflicting receipts.
 * @param {Paint} paint
 */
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

/**
 * Paints a customer's ticket: green for a receipt, red for a conflicting one, and struck through if it is void.
 * @param {Paint} paint
 * @param {Ticket} ticket
 */
function paintTicket(paint, { client, text, tone, since, isVoid }) {
  const { context, ring, colours } = paint;
  const anchor = receiptPosition(paint, client, 0.12);
  if (!anchor) return;
  const colour = toneColour(colours, tone);
  context.globalAlpha = easeOut(transitionProgress(paint, since));
  context.lineWidth = Math.max(1.5, ring.unit * 0.09);
  setFont(paint, Math.max(13, ring.unit * 0.6), 700);
  const width = context.measureText(text).width + ring.unit * 0.6;
  const height = ring.unit;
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

/**
 * Paints the notes below nodes. A note shows a role, an acknowledgement count or the seat's stored owner.
 * @param {Paint} paint
 */
function paintNotes(paint) {
  const { context, ring, scene, colours } = paint;
  setFont(paint, Math.max(12, ring.unit * 0.55), 700);
  for (const { node, text: fullText, tone } of scene.notes) {
    const text = ellipsize(context, fullText, ring.unit * 5.2);
    const { x, y } = ring.positions.get(node);
    const width = context.measureText(text).width + ring.unit * 0.4;
    context.fillStyle = colours.paper;
    const left = Math.min(Math.max(x - width / 2, 0), ring.width - width);
    context.fillRect(left, y + ring.unit * 1.15, width, ring.unit * 0.75);
    context.fillStyle = toneColour(colours, tone);
    paintLabel(paint, text, left + width / 2, y + ring.unit * 1.55);
  }
}

/**
 * @param {RingTheme} colours
 * @param {Tone} tone
 */
const toneColour = (colours, tone) =>
  ({ good: colours.good, bad: colours.bad, grey: colours.faint, "": colours.ink })[tone];
