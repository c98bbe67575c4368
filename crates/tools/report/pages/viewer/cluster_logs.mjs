// The logs that the cluster diagram shows. For a system without a replicated log, these are the writes that a node
// applied.
import { requestIdOf } from "#viewer/decode.mjs";
import { isSameEntry, StateReplay } from "#viewer/node_state.mjs";

/** @import { LogIndex, LogRecord, Operation, Run } from "#viewer/types/model.d.ts" */

/** The number of entries at the end of a log that are considered, except in a sale. */
export const MAX_LOG_ENTRIES = 16;
/** Simulated time in ms for which a deleted entry stays visible. One for the featured seat always does. */
const DELETED_ENTRY_MS = 4000;

/**
 * Replays a run once, to find the deleted entries and the applied writes.
 * @param {Run} run
 * @returns {LogIndex}
 */
export function indexLogs(run) {
  const { events } = run;
  const replay = new StateReplay(run);
  /** @type {LogIndex} */
  const logs = { replay, deletions: [], writes: new Map(), highestIndex: 0 };
  for (const node of run.nodes) logs.writes.set(node, []);

  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    const writes = logs.writes.get(events.host[i]);
    if (!writes) continue;

    if (name === "append") {
      logs.highestIndex = Math.max(logs.highestIndex, events.field(i, "at.index"));
      recordDeletions(run, logs, i, events.field(i, "at.index"));
    } else if (name === "truncate") {
      recordDeletions(run, logs, i, events.field(i, "from"));
    } else if (name === "wipe") {
      for (const write of writes) write.until = Math.min(write.until, events.t[i]);
    } else if (name === "apply" && !run.isRaft) {
      const operation = run.byRequestId.get(requestIdOf(events, i, "request_id"));
      const isWrite = operation && operation.op !== "get" && !isRefused(logs, operation);
      if (isWrite) writes.push({ operation, from: events.t[i], until: Infinity });
    }
  }
  return logs;
}

/**
 * Records the entries from index `first` on that event `i` removes from a log.
 * @param {Run} run
 * @param {LogIndex} logs
 * @param {number} i
 * @param {number} first
 */
function recordDeletions({ events, byRequestId }, { replay, deletions }, i, first) {
  const node = events.host[i];
  const before = replay.at(Infinity, i).get(node).log.slice(first);
  const after = replay.at(Infinity, i + 1).get(node).log;

  for (const [offset, entry] of before.entries()) {
    const index = first + offset;
    if (!entry || isSameEntry(entry, after[index])) continue;

    const operation = byRequestId.get(entry.requestId);
    deletions.push({ node, t: events.t[i], index, term: entry.term, operation, state: "deleted" });
  }
}

/**
 * Returns whether an operation is in the log but has no effect, such as the purchase of a seat that is sold.
 * @param {LogIndex} logs
 * @param {Operation} operation
 */
export function isRefused({ replay }, { requestId }) {
  const { effects } = replay.commands;
  return effects.has(requestId) && !effects.get(requestId);
}

/**
 * Returns a node's log at time `t`, oldest first, including the entries that it has recently deleted. In a sale, the log
 * has one entry for each purchase, and no others.
 * @param {Run} run
 * @param {number} node
 * @param {number} t
 * @returns {LogRecord[]}
 */
export function logAt(run, node, t) {
  if (!run.isRaft) return appliedWritesAt(run, node, t);

  const { logs, featured } = run.scene;
  const stored = storedEntriesAt(run, node, t);
  const deleted = logs.deletions.filter((deletion) => {
    const isFeatured = featured !== null && deletion.operation?.key === featured.key;
    return deletion.node === node && deletion.t <= t && (isFeatured || t < deletion.t + DELETED_ENTRY_MS);
  });
  if (!featured) return [...deleted, ...stored];

  // A retry appends a purchase again. Its first entry that remains is the one that counts.
  /** @type {Map<Operation, LogRecord>} */
  const purchases = new Map();
  for (const entry of [...stored, ...deleted]) {
    if (entry.operation?.buyer && !purchases.has(entry.operation)) purchases.set(entry.operation, entry);
  }
  return [...purchases.values()].sort((a, b) => a.index - b.index || a.term - b.term);
}

/**
 * @param {Run} run
 * @param {number} node
 * @param {number} t
 */
function storedEntriesAt({ scene, byRequestId }, node, t) {
  const { replay } = scene.logs;
  const { log, purged, committed, applied } = replay.at(t).get(node);
  const lastCommitted = Math.max(purged, committed ?? 0, applied ?? 0);

  // A node still has the purchases that its snapshot covers.
  const covered = scene.featured ? replay.commands.states.filter(({ index }) => index <= purged) : [];
  /** @type {LogRecord[]} */
  const entries = covered.map(({ index, requestId }) => ({
    index,
    operation: byRequestId.get(requestId),
    state: "committed",
  }));

  const first = Math.max(1, purged, scene.featured ? 0 : log.length - MAX_LOG_ENTRIES);
  for (let index = first; index < log.length; index++) {
    if (!log[index]) continue;

    const { term, requestId } = log[index];
    const state = index <= lastCommitted ? "committed" : "uncommitted";
    entries.push({ index, term, operation: byRequestId.get(requestId), state });
  }
  return entries;
}

/**
 * @param {Run} run
 * @param {number} node
 * @param {number} t
 * @returns {LogRecord[]}
 */
function appliedWritesAt(run, node, t) {
  const { logs, featured } = run.scene;
  const writes = logs.writes.get(node).filter(({ from, until }) => from <= t && t < until);
  // Only in a sale is it a loss to overwrite a value.
  if (!featured) return writes.slice(-MAX_LOG_ENTRIES).map(({ operation }) => ({ operation, state: "committed" }));

  const operations = writes.map(({ operation }) => operation).filter(({ buyer }) => buyer);
  const owners = new Map(operations.map((operation) => [operation.key, operation]));
  return [...new Set(operations)].map((operation) => ({
    operation,
    state: owners.get(operation.key) === operation ? "committed" : "deleted",
  }));
}

/**
 * Returns the voters at time `t`, their number, and how many are a quorum.
 * @param {Run} run
 * @param {number} t
 */
export function countVoters(run, t) {
  const nodes = run.voterSets.findLast((set) => set.t <= t)?.voters ?? run.nodes;
  return { nodes, voters: nodes.length, quorum: Math.floor(nodes.length / 2) + 1 };
}

/**
 * Returns how many voters store an entry of a Raft log at time `t`, and how many are a quorum.
 * @param {Run} run
 * @param {LogRecord} entry
 * @param {number} t
 */
export function countCopies(run, { index, term }, t) {
  const states = run.scene.logs.replay.at(t);
  const { nodes, voters, quorum } = countVoters(run, t);
  const holders = nodes.filter((node) => states.get(node).log[index]?.term === term);
  return { copies: holders.length, voters, quorum };
}
