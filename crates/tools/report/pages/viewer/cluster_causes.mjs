// Derives from the events of a run what the cluster diagram draws as causes: the purpose of each message, the votes
// that each candidate has received, and the time since each node last heard from a leader.
import { requestIdOf } from "#viewer/decode.mjs";

/** @import { CauseIndex, Message, RoleSpan, Run, Silence } from "#viewer/types/model.d.ts" */

/** The kinds of message with which a leader replicates entries, or shows that it is running. */
const LEADER_KINDS = new Set(["append_entries", "install_snapshot", "heartbeat", "replicate", "anti_entropy"]);
/** The kinds of event in which a node stores an entry. */
const STORE_EVENTS = new Set(["append", "snapshot_installed"]);
/** A leader sends a new entry while it writes its own copy, which takes at most this many ms. */
const MAX_WRITE_MS = 5;
/** A timer that a message resets is drawn as if it were this much longer than the median of those that ran out. */
const UNKNOWN_TIMEOUT_FACTOR = 1.25;
/** Only a timer that the trace shows to have run out is drawn as full. */
const MAX_UNEXPIRED_FRACTION = 0.9;

/**
 * @param {Run} run
 * @param {Map<number, RoleSpan[]>} roles The role spans of each node.
 * @returns {CauseIndex}
 */
export function indexCauses(run, roles) {
  /** @type {(node: number, t: number) => RoleSpan | undefined} */
  const roleAt = (node, t) => roles.get(node)?.findLast(({ from, until }) => from <= t && t < until);
  /** @type {CauseIndex} */
  const causes = { purposes: new Map(), votes: [], silences: new Map(), typicalTimeout: null };
  if (!run.events) return causes;

  const copies = findCopies(run);
  const ballots = findBallots(run);
  for (const message of run.messages) {
    const { kind, from, to, sent, cause } = message;
    const role = roleAt(from, sent)?.role;
    if (copies.has(message)) {
      causes.purposes.set(message, "copy");
    } else if ((kind === "append_entries" || kind === "heartbeat") && role === "leader") {
      causes.purposes.set(message, "heartbeat");
    } else if (kind === "vote" && role !== "leader") {
      causes.purposes.set(message, role === "candidate" ? "vote request" : "pre-vote");
    } else if (kind === "vote_reply" && causes.purposes.get(cause) === "pre-vote") {
      causes.purposes.set(message, "pre-vote");
    } else if (kind === "vote_reply" && causes.purposes.get(cause) === "vote request") {
      const { term } = roleAt(to, cause.sent);
      const isGranted = ballots.get(`${from} ${to} ${term}`) <= sent;
      causes.purposes.set(message, isGranted ? "vote" : "refusal");
      if (isGranted && message.delivery === "delivered")
        causes.votes.push({ voter: from, candidate: to, term, t: message.end });
    }
  }

  // A sharded node has a timer for each shard.
  if (run.scopes.length > 1) return causes;

  for (const node of run.nodes) causes.silences.set(node, findSilences(run, node, roleAt));
  const expired = [...causes.silences.values()].flat().filter(({ expiredAt }) => expiredAt !== null);
  const timeouts = Float64Array.from(expired, ({ from, expiredAt }) => expiredAt - from).sort();
  causes.typicalTimeout = timeouts[timeouts.length >> 1] ?? null;
  return causes;
}

/**
 * Returns the time at which each node first voted for a candidate in a term, keyed by `"voter candidate term"`.
 * @param {Run} run
 */
function findBallots({ events }) {
  /** @type {Map<string, number>} */
  const ballots = new Map();
  for (let i = 0; i < events.count; i++) {
    // A committed vote only records who has won.
    if (events.name(i) !== "vote" || events.field(i, "committed") === 1) continue;

    const key = `${events.host[i]} ${events.field(i, "candidate")} ${events.field(i, "term")}`;
    if (!ballots.has(key)) ballots.set(key, events.t[i]);
  }
  return ballots;
}

/**
 * Returns the messages that carry entries. The trace has only a hash of each message, so its contents are inferred from
 * what its sender and its receiver did.
 * @param {Run} run
 */
function findCopies(run) {
  const { events, messages, operations } = run;
  const byId = new Map(messages.map((message) => [message.id, message]));
  const isSale = operations.some(({ buyer }) => buyer);

  const copies = new Set(messages.filter(({ kind }) => kind === "replicate" || kind === "install_snapshot"));
  /** @type {Map<number, Message>} The last message that each node received from a leader. */
  const received = new Map();
  /** @type {Set<string>} The nodes and the whole milliseconds at which they may send an entry that they store. */
  const writes = new Set();

  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    const node = events.host[i];
    if (name === "deliver") {
      const message = byId.get(`m${events.field(i, "message.host")}.${events.field(i, "message.number")}`);
      if (LEADER_KINDS.has(message?.kind)) received.set(node, message);
      // After these, a node stores an entry of its own.
      else if (message?.kind === "request" || message?.kind === "vote_reply") received.delete(node);
    } else if (run.isRaft ? STORE_EVENTS.has(name) : name === "apply") {
      // The logs of a sale show only purchases.
      if (isSale && name === "append" && !run.byRequestId.get(requestIdOf(events, i, "command"))?.buyer) continue;

      if (received.has(node)) copies.add(received.get(node));
      for (let ms = 0; ms <= MAX_WRITE_MS; ms++) writes.add(`${node} ${Math.ceil(events.t[i]) - ms}`);
    }
  }

  /** @type {Set<number>} The hashes of the copies that did not arrive, which their senders repeat. */
  const lost = new Set();
  for (const message of messages) {
    if (message.kind !== "append_entries" || message.delivery === "delivered") continue;

    const payload = events.field(message.event, "payload");
    if (writes.has(`${message.from} ${Math.floor(message.sent)}`)) lost.add(payload);
    if (lost.has(payload)) copies.add(message);
  }
  return copies;
}

/**
 * Returns the periods in which a node received nothing from a current leader. A node's timer has run out when it asks
 * for votes or, in a system without elections, when it takes over.
 * @param {Run} run
 * @param {number} node
 * @param {(node: number, t: number) => RoleSpan | undefined} roleAt
 * @returns {Silence[]}
 */
function findSilences({ messages, roles, downtimes, hasElections, heartbeatMs }, node, roleAt) {
  const ownRoles = roles.filter((span) => span.node === node);
  const restarts = downtimes.filter((span) => span.node === node && span.kind === "down").map(({ until }) => until);
  // A timer also starts again when its node votes in a new term, or steps down.
  const resets = [...restarts, ...ownRoles.filter(({ role }) => role === "follower").map(({ from }) => from)];
  const expiries = ownRoles
    .filter(({ role }) => role === (hasElections ? "candidate" : "leader"))
    .map(({ from }) => from);

  for (const { kind, from, to, sent, end, delivery } of messages) {
    // With pre-vote, a node asks for votes before it becomes a candidate.
    if (kind === "vote" && from === node && roleAt(node, sent)?.role !== "leader") expiries.push(sent);
    if (to !== node || delivery !== "delivered" || !LEADER_KINDS.has(kind)) continue;

    const sender = roleAt(from, sent);
    const isStale = hasElections && sender?.term < roleAt(node, end)?.term;
    if (sender?.role === "leader" && !isStale) resets.push(end);
  }

  const starts = Float64Array.from(new Set(resets)).sort();
  const silences = Array.from(starts, (from) => /** @type {Silence} */ ({ from, expiredAt: null }));
  for (const t of Float64Array.from(expiries).sort()) {
    const silence = silences.findLast(({ from }) => from < t);
    // A leader that is still heard can also hand its role over.
    const isHandover = !hasElections && t - silence?.from < 2 * heartbeatMs;
    if (silence && !isHandover) silence.expiredAt ??= t;
  }
  return silences;
}

/**
 * Returns how much of a node's timeout has passed at time `t`, from 0 to 1. Returns null if no timer runs out in the
 * run, which then does not show how long a timeout is.
 * @param {Run} run
 * @param {number} node
 * @param {number} t
 */
export function timerAt({ scene: { causes } }, node, t) {
  const silence = causes.silences.get(node)?.findLast(({ from }) => from <= t);
  if (!silence || causes.typicalTimeout === null) return null;

  const { from, expiredAt } = silence;
  if (expiredAt !== null) return Math.min(1, (t - from) / (expiredAt - from));
  return Math.min(MAX_UNEXPIRED_FRACTION, (t - from) / (causes.typicalTimeout * UNKNOWN_TIMEOUT_FACTOR));
}

/**
 * Returns the number of votes that a candidate has received for a term by time `t`, including its own.
 * @param {Run} run
 * @param {{ node: number, term: number }} candidacy
 * @param {number} t
 */
export function countVotes({ scene: { causes } }, { node, term }, t) {
  const votes = causes.votes.filter((vote) => vote.candidate === node && vote.term === term && vote.t <= t);
  return new Set(votes.map(({ voter }) => voter)).size + 1;
}
