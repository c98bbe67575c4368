// Chooses the messages that the cluster diagram shows at a given time, and how far each has travelled.
import { isShownOnDiagram } from "#viewer/cluster_scene.mjs";
import { carriesReceipt } from "#viewer/seat_sale.mjs";
import { itemsInRange } from "#viewer/timeline_layout.mjs";

/** @import { Message, Run } from "#viewer/types/model.d.ts" */
/** @import { DiagramMessage } from "#viewer/types/cluster_diagram.d.ts" */

/**
 * Returns the messages in flight. If one takes less than `flightMs`, its animation starts before it was sent. The
 * arrival time is always exact.
 * @param {Run} run
 * @param {number} t
 * @param {{ flightMs: number, showsAllMessages?: boolean }} options
 * @returns {DiagramMessage[]}
 */
export function messagesAt(run, t, { flightMs, showsAllMessages }) {
  const { starts, longest } = run.messageIndex;
  const nearby = itemsInRange(run.messages, starts, longest, t - 2 * flightMs, t + flightMs, ({ end }) => end);

  return nearby.flatMap((message) => {
    if (!showsAllMessages && !isShownOnDiagram(run, message)) return [];

    const flight = flightAt(message, t, flightMs);
    if (!flight || isCrowded(run, message, flightMs)) return [];

    /** @param {number} host */
    const endpoint = (host) =>
      run.nodes.includes(host) ? { node: host } : { client: run.scene.clientOf.get(message) };
    return [{ from: endpoint(message.from), to: endpoint(message.to), kind: kindOf(run, message), ...flight }];
  });
}

/**
 * Returns the position of a message, or null if it is not visible. A dropped message fades halfway to its receiver.
 * @param {Message} message
 * @param {number} t
 * @param {number} flightMs
 * @returns {{ progress: number, kind?: "dropped", opacity?: number } | null}
 */
function flightAt({ sent, end, delivery }, t, flightMs) {
  const isDropped = delivery === "dropped";
  if (t >= end) {
    const fadeMs = 2 * flightMs;
    return isDropped && t < end + fadeMs ? { progress: 0.5, kind: "dropped", opacity: 1 - (t - end) / fadeMs } : null;
  }

  // A message may wait on a broken connection before it is dropped, so animate only the end of its flight.
  const start = isDropped ? end - flightMs : Math.min(sent, end - flightMs);
  if (t <= start) return null;

  const elapsed = (t - start) / (end - start);
  return { progress: isDropped ? elapsed / 2 : elapsed };
}

/**
 * Returns whether a message follows another on its route so closely that the two would merge into a line. Time is
 * divided into intervals at least twice as long as the flight, and only the first message of each is shown. Their
 * length is a power of two, so that the choice rarely changes with the playback speed.
 * @param {Run} run
 * @param {Message} message
 * @param {number} flightMs
 */
function isCrowded(run, message, flightMs) {
  const previous = run.scene.previousOnRoute.get(message);
  if (!previous || (run.scene.featured && isShownOnDiagram(run, message))) return false;

  const duration = Math.max(flightMs, message.delivery === "dropped" ? 0 : message.end - message.sent);
  const interval = 2 ** Math.ceil(Math.log2(2 * duration));
  return Math.floor(previous.end / interval) === Math.floor(message.end / interval);
}

/**
 * @param {Run} run
 * @param {Message} message
 * @returns {DiagramMessage["kind"]}
 */
function kindOf({ scene }, message) {
  if (message.isRoutine) return "routine";
  if (message.kind.startsWith("vote")) return "vote";
  if (message.kind !== "request_reply") return "data";

  const isReceipt = scene.featured ? carriesReceipt(scene.sale, message) : scene.receiptMessages.has(message);
  return isReceipt ? "receipt" : "data";
}
