// The messages between Raft nodes, and what each means in the protocol. A program may name its messages and their
// fields freely, so the meaning is derived from the sender's state and refined by the fields of the paper's figure 2.

/** @import { Role } from "#json" */
/** @import { NodeState, Run } from "#viewer/types/model.d.ts" */
/** @import { Rpc, RpcPurpose, StepContext } from "#viewer/types/raft.d.ts" */

/**
 * The names of the built-in message kinds.
 * @type {Record<string, string>}
 */
const RPC_NAMES = {
  vote: "RequestVote",
  vote_reply: "vote reply",
  append_entries: "AppendEntries",
  append_entries_reply: "append reply",
  install_snapshot: "InstallSnapshot",
  install_snapshot_reply: "snapshot reply",
};

/** Why a message was dropped, by the reason in its event. */
export const DROP_REASONS = {
  loss: "the network lost it",
  partition: "the link is partitioned",
  connection: "its connection is broken",
  crash: "a node crashed",
};

/**
 * Returns the messages between the nodes of a run, keyed by message ID. `sentIn` and `receivedIn` will hold steps.
 * `replyEvent` is the index of the event that sends the reply, or -1 if there is none.
 * @param {Run} run
 */
export function collectRpcs({ messages, nodes, events }) {
  /** @type {Map<string, Rpc>} */
  const rpcs = new Map();
  for (const message of messages.filter(({ from, to }) => nodes.includes(from) && nodes.includes(to))) {
    const { id, from, to, kind, type, cause, event } = message;
    const name = events.field(event, "label") ?? RPC_NAMES[kind] ?? type.replaceAll("_", " ");
    /** @type {Rpc} */
    const rpc = {
      message,
      from,
      to,
      kind,
      name,
      fields: parseRpcFields(events.field(event, "fields")),
      replyEvent: -1,
      sentIn: null,
      receivedIn: null,
    };
    rpcs.set(id, rpc);

    // A forwarded client request is answered much later, after the work of many other messages.
    const request =
      kind.endsWith("_reply") && kind !== "request_reply" && cause?.from === to ? rpcs.get(cause.id) : null;
    if (request?.replyEvent === -1) Object.assign(request, { replyEvent: event, reply: rpc });
  }
  return rpcs;
}

/**
 * @param {string} json
 * @returns {Rpc["fields"]}
 */
function parseRpcFields(json) {
  try {
    const fields = JSON.parse(json);
    return typeof fields === "object" ? fields : null;
  } catch {
    return null;
  }
}

/**
 * Converts a field name from snake case to the spelling of the paper.
 * @param {string} name
 */
export const toCamelCase = (name) => name.replace(/(?<=[a-z])_([a-z])/g, (_, letter) => letter.toUpperCase());

/**
 * Returns the field `name` of figure 2, which a program may spell in snake case or camel case.
 * @param {Rpc} rpc
 * @param {string} name
 */
const rpcField = (rpc, name) => rpc?.fields?.[name] ?? rpc?.fields?.[toCamelCase(name)];

/**
 * Returns a field of figure 2, or null unless it is a number.
 * @param {Rpc} rpc
 * @param {string} name
 */
export function rpcNumber(rpc, name) {
  const value = rpcField(rpc, name);
  return typeof value === "number" ? value : null;
}

/**
 * Returns a field of figure 2, or null unless it is a boolean.
 * @param {Rpc} rpc
 * @param {string} name
 */
function rpcFlag(rpc, name) {
  const value = rpcField(rpc, name);
  return typeof value === "boolean" ? value : null;
}

/**
 * Returns the role that a node has reported since it last started, or null.
 * @param {NodeState} state
 */
export const raftRoleOf = (state) => state.roles.get("all")?.role ?? null;

/**
 * Returns the index, term and leader of a node's last log entry. Index and term are 0 for an empty log.
 * @param {NodeState} state
 */
export const lastLogPosition = ({ log }) => ({
  index: Math.max(0, log.length - 1),
  term: log.at(-1)?.term ?? 0,
  leader: log.at(-1)?.leader,
});

/**
 * Adds to each message that a step sent its `purpose`, the `term` and `lastLog` of the sender, and whether a reply
 * `isAccepted`. Each of these is null if neither the fields nor the sender's state show it.
 * @param {StepContext} context
 */
export function interpretRpcs({ step, before, after, votes, isLogChanged }) {
  const role = raftRoleOf(after);
  const isNewCandidate = role === "candidate" && (raftRoleOf(before) !== role || before.term !== after.term);
  for (const rpc of step.sent) {
    const request =
      step.received.find(({ reply }) => reply === rpc) ??
      step.received.find(
        ({ from, reply, purpose }) => from === rpc.to && !reply && ["vote request", "append request"].includes(purpose),
      );
    if (request) request.reply = rpc;
    rpc.purpose = purposeOfRpc(rpc, request, role, isNewCandidate);

    // A vote request that is sent later may be a pre-vote, which asks about a term that its sender has not entered.
    const hasOwnTerm = rpc.purpose !== "vote request" || votes.includes(step.node);
    rpc.term = rpcNumber(rpc, "term") ?? (hasOwnTerm && rpc.purpose ? after.term : null);
    rpc.isPreVote =
      rpc.purpose === "vote request"
        ? role === "follower" || rpc.term > (after.term ?? Infinity)
        : Boolean(request?.isPreVote);
    rpc.lastLog = lastLogPosition(after);

    rpc.isAccepted = null;
    if (rpc.purpose === "vote reply") rpc.isAccepted = rpcFlag(rpc, "vote_granted") ?? (votes.includes(rpc.to) || null);
    if (rpc.purpose === "append reply") rpc.isAccepted = rpcFlag(rpc, "success");
    // Whether the reply tells the leader something new, unlike the reply to a heartbeat.
    rpc.isInformative = rpc.purpose === "append reply" && (isLogChanged || rpc.isAccepted === false);
  }
}

/**
 * @param {Rpc} rpc
 * @param {Rpc | undefined} request
 * @param {Role | null} role
 * @param {boolean} isNewCandidate
 * @returns {RpcPurpose | null}
 */
function purposeOfRpc({ kind }, request, role, isNewCandidate) {
  if (kind.startsWith("request") || kind.startsWith("members")) return null;
  if (kind === "vote_reply" || request?.purpose === "vote request") return "vote reply";
  if (kind.endsWith("_reply") || request?.purpose === "append request") {
    return kind === "other_reply" && !request ? null : "append reply";
  }
  if (kind === "vote" || isNewCandidate) return "vote request";
  return role === "leader" ? "append request" : null;
}

/**
 * Returns a short label: the outcome of a reply if it is known, or else the name of the message.
 * @param {Rpc} rpc
 */
export function rpcLabel({ name, purpose, isAccepted, isPreVote }) {
  if (isAccepted === null) return isPreVote && purpose === "vote request" ? "PreVote" : name;
  if (purpose === "vote reply") return `${isPreVote ? "pre-vote" : "vote"} ${isAccepted ? "granted" : "denied"}`;
  return `append ${isAccepted ? "OK" : "rejected"}`;
}
