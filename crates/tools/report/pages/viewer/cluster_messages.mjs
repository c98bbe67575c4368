// Chooses the messages that the cluster diagram shows at a given time, and how far each has travelled.
import { carriesReceipt, isSaleMessage } from "#viewer/seat_sale.mjs";
import { itemsInRange } from "#viewer/timeline_layout.mjs";

/** @import { Layer } from "#json" */
/** @import { Message, MessagePurpose, Run } from "#viewer/types/model.d.ts" */
/** @import { Cluster, FrameOptions } from "#viewer/types/cluster.d.ts" */
/** @import { DiagramMessage, MessageKind } from "#viewer/types/cluster_diagram.d.ts" */

/** @type {Record<MessagePurpose, { kind: MessageKind, layer: Layer, label?: string }>} */
const PURPOSES = {
  heartbeat: { kind: "heartbeat", layer: "heartbeats", label: "heartbeat" },
  copy: { kind: "copy", layer: "copies", label: "copy" },
  "vote request": { kind: "vote", layer: "votes", label: "elect me" },
  vote: { kind: "vote", layer: "votes", label: "vote" },
  refusal: { kind: "vote", layer: "votes", label: "no" },
  "pre-vote": { kind: "other", layer: "votes" },
};
/** The longest time in ms that a dropped message is shown to travel. Its loss may be recorded seconds later. */
const MAX_DROPPED_FLIGHT_MS = 10;
/** The time in ms for which a heartbeat that has arrived stays as an arrow. An older one would hide a silence. */
const HEARTBEAT_ARROW_MS = 400;
/** In a run with more operations, the arrows of requests and responses would hide all others. */
const MAX_OPERATIONS_WITH_ARROWS = 100;

/**
 * Returns whether a message is shown by default. A sale shows only the requests of the displayed purchases. Of the
 * other responses, only those that acknowledge a copy are shown.
 * @param {Run} run
 * @param {Message} message
 * @param {Layer[]} layers
 */
export function isShownOnDiagram({ scene }, message, layers) {
  const purpose = scene.causes.purposes.get(message);
  if (purpose) return layers.includes(PURPOSES[purpose].layer);
  if (message.kind.startsWith("request")) return !scene.featured || isSaleMessage(scene, message);
  return layers.includes("copies") && scene.causes.purposes.get(message.cause) === "copy";
}

/**
 * Returns the time at which a message is drawn to arrive or to be dropped.
 * @param {Message} message
 */
export const arrivalTime = ({ sent, end, delivery }) =>
  delivery === "dropped" ? Math.min(end, sent + MAX_DROPPED_FLIGHT_MS) : end;

/**
 * Returns the messages in flight. If one takes less than `flightMs`, its animation starts before it was sent. With
 * `since`, also returns an arrow for the last message since then between each two nodes, and for each client.
 * @param {Cluster} cluster
 * @param {FrameOptions & { flightMs: number }} options
 * @returns {DiagramMessage[]}
 */
export function messagesAt(cluster, { flightMs, layers, since, showsAllMessages, hidesRequests }) {
  const { run, t } = cluster;
  const { starts, longest } = run.messageIndex;
  const hasArrows = since !== undefined;
  const earliest = hasArrows ? Math.min(since, t - HEARTBEAT_ARROW_MS) : t - 2 * flightMs;
  const nearby = itemsInRange(run.messages, starts, longest, earliest, t + flightMs, ({ end }) => end);

  /** @type {Map<string, DiagramMessage>} */
  const arrows = new Map();
  /** @type {DiagramMessage[]} */
  const moving = [];
  for (const message of nearby) {
    if (!showsAllMessages && !isShownOnDiagram(run, message, layers)) continue;
    if (hidesRequests && message.kind.startsWith("request")) continue;

    const drawn = describeMessage(cluster, message);
    const arrival = arrivalTime(message);
    const start = Math.min(message.sent, arrival - flightMs);
    if (t <= start) continue;

    if (t < arrival) {
      if (isCrowded(run, message, flightMs)) continue;
      const hasArrow = hasArrows && drawn.kind !== "other";
      moving.push({ ...drawn, progress: (t - start) / (arrival - start), hasArrow });
    } else if (hasArrows) {
      const earliestArrival = drawn.kind === "heartbeat" && !drawn.isDropped ? t - HEARTBEAT_ARROW_MS : since;
      if (arrival <= earliestArrival || drawn.kind === "other" || !isStillPossible(cluster, message, drawn)) continue;
      if (message.kind.startsWith("request") && run.operations.length > MAX_OPERATIONS_WITH_ARROWS) continue;

      const place = arrowPlace(drawn);
      const wouldHide = isMinor(drawn) && arrows.has(place) && !isMinor(arrows.get(place));
      if (!wouldHide) arrows.set(place, { ...drawn, hasArrow: true });
    } else if (drawn.isDropped && t < arrival + 2 * flightMs && !isCrowded(run, message, flightMs)) {
      moving.push({ ...drawn, opacity: 1 - (t - arrival) / (2 * flightMs) });
    }
  }
  return [...arrows.values(), ...moving];
}

/**
 * Returns whether the same message would still be delivered, or still be dropped. An older arrow could cross a new
 * partition, or stop at one that has healed.
 * @param {Cluster} cluster
 * @param {Message} message
 * @param {DiagramMessage} drawn
 */
function isStillPossible({ blockedLinks, states }, { from, to, reason }, { isDropped }) {
  if (states.get(from)?.stop) return false;

  const isBlocked = blockedLinks.has(`${from} ${to}`) || Boolean(states.get(to)?.stop);
  return reason === "loss" || isBlocked === isDropped;
}

/**
 * Returns whether a message is of a frequent kind, whose arrow must not replace that of a rarer one.
 * @param {DiagramMessage} message
 */
const isMinor = ({ kind, isDropped }) => kind === "heartbeat" || (kind === "request" && isDropped);

/**
 * Returns the key of the place that an arrow takes. There is one for each client, and one for each pair of nodes.
 * @param {DiagramMessage} message
 */
function arrowPlace({ from, to }) {
  const client = from.client ?? to.client;
  return client === undefined ? `${Math.min(from.node, to.node)} ${Math.max(from.node, to.node)}` : `client ${client}`;
}

/**
 * Returns a message as it is drawn when it has arrived.
 * @param {Cluster} cluster
 * @param {Message} message
 * @returns {DiagramMessage}
 */
function describeMessage({ run, blockedLinks }, message) {
  const { scene } = run;
  /** @param {number} host */
  const endpoint = (host) => (run.nodes.includes(host) ? { node: host } : { client: scene.clientOf.get(message) });
  // A run that is shown only in part does not record what became of its last messages.
  const isStuck = message.delivery === "open" && blockedLinks.has(`${message.from} ${message.to}`);
  const route = {
    from: endpoint(message.from),
    to: endpoint(message.to),
    progress: 1,
    isDropped: message.delivery === "dropped" || isStuck,
  };

  const purpose = scene.causes.purposes.get(message);
  if (purpose) return { ...route, kind: PURPOSES[purpose].kind, label: PURPOSES[purpose].label };
  if (message.kind === "request") return { ...route, kind: "request" };

  const isReceipt = scene.featured ? carriesReceipt(scene.sale, message) : scene.receiptMessages.has(message);
  return { ...route, kind: isReceipt && message.kind === "request_reply" ? "receipt" : "other" };
}

/**
 * Returns whether a message follows another on its route so closely that the two would merge into a line. Time is
 * divided into intervals at least twice as long as the flight, and only the first message of each is shown. Their
 * length is a power of two, so that the choice rarely changes with the playback speed.
 * @param {Run} run
 * @param {Message} message
 * @param {number} flightMs
 */
function isCrowded({ scene }, message, flightMs) {
  const previous = scene.previousOnRoute.get(message);
  // A sale has few messages other than heartbeats, and each of them matters.
  if (!previous || (scene.featured && scene.causes.purposes.get(message) !== "heartbeat")) return false;

  const duration = Math.max(flightMs, arrivalTime(message) - message.sent);
  const interval = 2 ** Math.ceil(Math.log2(2 * duration));
  return Math.floor(arrivalTime(previous) / interval) === Math.floor(arrivalTime(message) / interval);
}
