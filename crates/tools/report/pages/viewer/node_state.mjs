// Reconstructs the state of every node at a given time by replaying the events of a run.
import { requestIdOf } from "#viewer/decode.mjs";

/** @import { Commands, Events, FieldReader, LogEntry, NodeState } from "#viewer/types/model.d.ts" */
/** @import { Operation, ReplayedEvent, Run, Store, StoreWrite } from "#viewer/types/model.d.ts" */

/**
 * Returns the commands of a run's log in the order in which they were applied, with the effect of each on the store.
 * @param {Run} run
 * @returns {Commands}
 */
export function collectCommands(run) {
  const { byRequestId } = run;
  const log = appliedLog(run.events);
  /** @type {Commands["effects"]} */
  const effects = new Map();
  /** @type {Store} */
  const store = new Map();
  const order = [...log.keys()].sort((a, b) => a - b);
  const states = [];
  for (const index of order) {
    const requestId = log.get(index);
    const operation = byRequestId.get(requestId);
    if (operation && !effects.has(requestId)) {
      const effect = writeEffectOf(operation, store.get(operation.key) ?? null);
      effects.set(requestId, effect);
      if (effect) put(store, effect);
    }
    states.push({ index, requestId });
  }

  return {
    effects,
    states,
    hasLog: order.length > 0,
    hasCommands: states.some(({ requestId }) => requestId !== null),
    operations: byRequestId,
  };
}

/**
 * Maps each log index to the request ID that was first applied there, or to null if the entry has no command.
 * @param {Events} events
 */
function appliedLog(events) {
  /** @type {Map<number, string | null>} */
  const log = new Map();
  for (let i = 0; i < events.count; i++) {
    if (events.name(i) !== "apply_entry") continue;
    const index = events.field(i, "at.index");
    if (!log.has(index)) log.set(index, requestIdOf(events, i, "command"));
  }
  return log;
}

/**
 * Returns the write that an operation performs when its key has the value `found`, or undefined if there is none.
 * @param {Pick<Operation, "op" | "key" | "value" | "expected">} operation
 * @param {number | null} found
 */
export function writeEffectOf({ op, key, value, expected }, found) {
  if (op === "put") return { key, value };
  if (op === "delete") return { key, value: null };
  if (op === "cas" && found === expected) return { key, value };
  return undefined;
}

/**
 * @param {Store} store
 * @param {StoreWrite} write
 */
function put(store, { key, value }) {
  if (value === null) store.delete(key);
  else store.set(key, value);
}

/**
 * Returns the contents of the store after applying the log up to and including index `upto`.
 * @param {Commands} commands
 * @param {number} upto
 */
function storeUpTo(commands, upto) {
  /** @type {Store} */
  const store = new Map();
  /** @type {Set<string>} */
  const seen = new Set();
  for (const { index, requestId } of commands.states) {
    if (index > upto) break;
    const effect = commands.effects.get(requestId);
    if (effect && !seen.has(requestId)) put(store, effect);
    seen.add(requestId);
  }
  return store;
}

/**
 * @param {number} node
 * @returns {NodeState}
 */
function initialNodeState(node) {
  return {
    node,
    up: false,
    paused: false,
    roles: new Map(),
    vote: null,
    log: [],
    purged: 0,
    committed: null,
    applied: null,
    store: new Map(),
    synced: null,
    lost: null,
    leader: null,
    // `vote` may only name a known leader. `ballot` is the last vote that the node cast, with candidate 0 for none.
    term: null,
    ballot: null,
    timer: null,
    progress: new Map(),
  };
}

/**
 * A cursor that tracks node states while it moves through the events of a run. Seeking forwards is incremental. Seeking
 * backwards replays the events from the start.
 */
export class StateReplay {
  /** @param {Run} run */
  constructor(run) {
    this.run = run;
    this.commands = collectCommands(run);
    this.rewind();
  }

  rewind() {
    this.next = 0;
    this.states = new Map(this.run.nodes.map((node) => [node, initialNodeState(node)]));
  }

  /**
   * Returns the states of all nodes after the events up to time `t`, stopping before event index `until`.
   * @param {number} t
   * @param {number} [until]
   */
  at(t, until = Infinity) {
    const { events } = this.run;
    const isBehind = this.next > 0 && (events.t[this.next - 1] > t || this.next > until);
    if (isBehind) this.rewind();
    while (this.next < events.count && events.t[this.next] <= t && this.next < until) {
      this.step(this.next);
      this.next += 1;
    }
    return this.states;
  }

  /** @param {number} i */
  step(i) {
    const { events } = this.run;
    const state = this.states.get(events.host[i]);
    const change = state && TRANSITIONS[events.name(i)];
    if (change) change(state, { field: (name) => events.field(i, name), commands: this.commands, events, i });
  }
}

/**
 * @param {NodeState} state
 * @param {FieldReader} field
 */
function setRole(state, field) {
  const shard = field("scope.shard");
  const role = field("role");
  const term = field("term");
  state.roles.set(shard === null ? "all" : String(shard), { role, label: field("label"), term });

  if (shard !== null) return;
  state.term = term;
  if (role === "leader") state.leader = state.node;
  else state.progress.clear();
  if (role === "candidate") state.leader = null;
}

/**
 * Records that a snapshot covers the log up to a position. Keeps the term of that position, as a Raft node does.
 * @param {NodeState} state
 * @param {FieldReader} field
 */
function coverLog(state, field) {
  const index = field("upto.index");
  if (index === null) return;
  state.purged = Math.max(state.purged, index);
  if (state.log[index]?.term !== field("upto.term")) state.log[index] = unrecordedEntry(field, "upto");
}

/**
 * Returns an entry of which only the position is known.
 * @param {FieldReader} field
 * @param {"upto" | "last"} position
 * @returns {LogEntry}
 */
const unrecordedEntry = (field, position) => ({
  term: field(`${position}.term`),
  leader: field(`${position}.leader`),
  payload: null,
  requestId: null,
});

/**
 * Returns whether two log entries at the same index are known and equal.
 * @param {LogEntry | undefined} a
 * @param {LogEntry | undefined} b
 */
export const isSameEntry = (a, b) =>
  Boolean(a && b) && a.term === b.term && (a.payload === b.payload || a.payload === null || b.payload === null);

/**
 * State transitions by event kind. Other kinds do not change a node's state.
 * @type {Record<string, (state: NodeState, event: ReplayedEvent) => void>}
 */
const TRANSITIONS = {
  start: (state) => Object.assign(state, { up: true, paused: false }),
  crash: (state) => {
    Object.assign(state, { up: false, paused: false, committed: null, leader: null, timer: null });
    state.roles.clear();
    state.progress.clear();
  },
  power_off: (state, { field }) => {
    state.lost = field("lost");
  },
  wipe: (state) => Object.assign(state, initialNodeState(state.node)),
  pause: (state) => {
    state.paused = true;
  },
  resume: (state) => {
    state.paused = false;
  },
  role: (state, { field }) => setRole(state, field),
  vote: (state, { field }) => {
    state.vote = { term: field("term"), candidate: field("candidate"), committed: field("committed") === 1 };
    state.leader = state.vote.committed ? state.vote.candidate : null;
    state.term = state.vote.term;
    if (!state.vote.committed) state.ballot = state.vote;
  },
  election_timer: (state, { field, events, i }) => {
    state.timer = field("after_ns") === null ? null : { from: events.t[i], duration: field("after_ns") / 1e6 };
  },
  progress: (state, { field }) =>
    state.progress.set(field("follower"), { next: field("next_index"), match: field("match_index") }),
  append: (state, { field, events, i }) => {
    const index = field("at.index");
    const entry = {
      term: field("at.term"),
      leader: field("at.leader"),
      payload: field("payload"),
      requestId: requestIdOf(events, i, "command"),
    };
    // Overwriting an entry also discards all later entries.
    if (state.log[index] && !isSameEntry(state.log[index], entry)) state.log.length = index;
    state.log[index] = entry;
  },
  truncate: (state, { field }) => {
    state.log.length = Math.min(state.log.length, field("from"));
  },
  purge: (state, { field }) => coverLog(state, field),
  commit: (state, { field }) => {
    state.committed = field("upto.index");
  },
  apply_entry: (state, { field }) => {
    state.applied = field("at.index");
  },
  sync: (state, { events, i }) => {
    state.synced = events.t[i];
  },
  found_log: (state, { field }) => {
    const last = field("last.index");
    state.log.length = last === null ? 0 : last + 1;
    state.purged = Math.min(state.purged, last ?? 0);
    // A node may crash after an append became durable but before it was recorded.
    if (last !== null && state.log[last]?.term !== field("last.term")) state.log[last] = unrecordedEntry(field, "last");
  },
  restored: (state, { field, commands }) => {
    state.applied = field("upto.index");
    if (state.applied !== null) state.store = storeUpTo(commands, state.applied);
    else if (commands.hasLog) state.store = new Map();
  },
  snapshot_installed: (state, { field, commands }) => {
    coverLog(state, field);
    state.applied = field("upto.index");
    if (state.applied !== null) state.store = storeUpTo(commands, state.applied);
  },
  apply: (state, { commands, events, i }) => {
    const requestId = requestIdOf(events, i, "request_id");
    // Dual-primary reports only the writes that took effect. A log may also contain commands that had no effect.
    const effect = commands.hasLog ? commands.effects.get(requestId) : writeOf(commands.operations.get(requestId));
    if (effect) put(state.store, effect);
  },
};

/** @param {Operation} operation */
function writeOf(operation) {
  if (!operation || operation.op === "get" || operation.op === "update") return undefined;
  return { key: operation.key, value: operation.op === "delete" ? null : operation.value };
}
