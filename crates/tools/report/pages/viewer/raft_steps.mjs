// Divides a Raft run into steps. A step is one cause (a delivery, a timeout or a fault) with its consequences on one
// node. Does not touch the DOM.
//
// The consequences of a delivery wait for the disk, so the events of different steps interleave in the trace. Steps are
// ordered by their causes, and the state at a step is the result of all events of the steps up to it. This preserves the
// order of each node's events, and a message is never received before it is sent.
import { lowerBound } from "#viewer/decode.mjs";
import { isSameEntry, StateReplay } from "#viewer/node_state.mjs";
import { collectRpcs, raftRoleOf } from "#viewer/raft_messages.mjs";
import { RaftNarrator } from "#viewer/raft_sentences.mjs";

/** @import { Certificate } from "#json" */
/** @import { Events, Fault, NodeState, NodeStates, Run } from "#viewer/types/model.d.ts" */
/** @import { RaftPosition, Rpc, Step } from "#viewer/types/raft.d.ts" */

const RAFT_STATE_EVENTS = new Set([
  "role",
  "vote",
  "append",
  "truncate",
  "commit",
  "purge",
  "snapshot_installed",
  "found_log",
  "progress",
  "election_timer",
]);
/** Events that end a process. One crash may record several of them. */
const PROCESS_END_EVENTS = new Set(["crash", "panic", "power_off", "wipe"]);
const PROCESS_EVENTS = new Set([...PROCESS_END_EVENTS, "start", "pause", "resume"]);
const PROCESS_FAULTS = new Set(["crash", "pause", "power_loss", "wipe"]);
/** The longest time in ms after which a disk sync or a forced timeout still belongs to the preceding cause. */
const MAX_CONSEQUENCE_DELAY_MS = 10;
/** Links have a precision of one microsecond. */
const LINK_PRECISION_MS = 0.001;

/**
 * Returns whether the nodes of a run report Raft state: a log, or only elections.
 * @param {Run} run
 */
export function hasRaftState({ events, messages }) {
  /** @param {string} name */
  const has = (name) => events.names.includes(name);
  if (has("append")) return true;
  if (!has("role")) return false;
  // Only programs label their messages.
  return has("vote") || messages.some(({ kind, event }) => kind === "vote" && events.field(event, "label"));
}

/**
 * Returns the running leader with the highest term, or undefined. Within a term, openraft orders leaders by ID.
 * @param {NodeStates} states
 */
export function newestLeader(states) {
  return [...states.values()]
    .filter((state) => raftRoleOf(state) === "leader")
    .sort((a, b) => b.term - a.term || b.node - a.node)[0];
}

/**
 * The steps of a run, and the state at each. A step has:
 *
 * - `index`, `node` (0 for a fault), the time `t` of its cause, and the time `until` by which it and all earlier steps
 *   are complete, in ms
 * - `events` (indexes into the trace), and the messages that it `received` and `sent`
 * - `sentence`, `details`, `isWarning` and `isElection` (see `RaftNarrator`), and `isIdle` for a heartbeat without effect
 * - `isMoment` if a presenter would stop at it
 * - the active `faults`, the `leaderTerm` of the newest leader, and the `violations` that became certain
 */
export class RaftSteps {
  /** @param {Run} run */
  constructor(run) {
    const rpcs = collectRpcs(run);
    this.run = run;
    this.rpcs = [...rpcs.values()];
    this.steps = mergeFaultSteps(groupIntoSteps(run, rpcs));
    this.replay = new StateReplay(run);
    this.applied = 0;
    this.times = this.steps.map(({ t }) => t);
    this.narrator = new RaftNarrator(run, this.replay.commands.hasCommands);

    this.narrate();
    this.markIdleSteps();
    this.findLastSteps();
    for (const violation of run.outcome.violations) {
      this.stepOfViolation(violation.certificate).violations.push(violation);
    }
  }

  /**
   * Returns the states of all nodes after step `index`. They are valid until the next call.
   * @param {number} index
   */
  statesAt(index) {
    if (index + 1 < this.applied) {
      this.replay.rewind();
      this.applied = 0;
    }
    while (this.applied <= index) {
      for (const i of this.steps[this.applied].events) this.replay.step(i);
      this.applied += 1;
    }
    return this.replay.states;
  }

  /**
   * Returns the messages that are in flight, received or dropped at step `index`, in the order of sending.
   * @param {number} index
   */
  rpcsAt(index) {
    return this.rpcs.filter(
      (rpc) => (rpc.sentIn.index <= index && index <= rpc.lastStep) || this.steps[index].received.includes(rpc),
    );
  }

  /**
   * Returns the step that a link refers to: step number `step` if it has the time `t`, and otherwise the last step at
   * or before `t`, on `node` if given. Among simultaneous steps, one with a violation is preferred.
   * @param {RaftPosition} position
   */
  find({ t = 0, node, step }) {
    if (Math.abs(this.steps[step]?.t - t) <= LINK_PRECISION_MS) return this.steps[step];
    const earlier = this.steps.slice(0, Math.max(1, lowerBound(this.times, t + LINK_PRECISION_MS)));
    const onNode = earlier.filter((other) => other.node === node);
    const candidates = onNode.length ? onNode : earlier;
    return (
      candidates.find((other) => other.violations.length && other.until >= t - LINK_PRECISION_MS) ?? candidates.at(-1)
    );
  }

  narrate() {
    /** @type {Fault[]} */
    let faults = [];
    let until = 0;
    this.steps.forEach((step, index) => {
      const state = this.replay.states.get(step.node);
      const before = !step.events.length
        ? state
        : { ...state, log: state.log.slice(), roles: new Map(state.roles), progress: new Map(state.progress) };
      const states = this.statesAt(index);

      if (step.node === 0) {
        faults = step.isFaultEnd ? faults.filter((fault) => fault !== step.fault) : [...faults, step.fault];
      }
      until = Math.max(until, step.until);
      Object.assign(step, { index, until, faults, leaderTerm: newestLeader(states)?.term ?? null, violations: [] });

      for (const rpc of step.sent) rpc.sentIn = step;
      for (const rpc of step.received) rpc.receivedIn ??= step;
      Object.assign(step, this.narrator.describe(step, before, states));
      step.isMoment = step.node === 0 || isMajorChange(this.run, before, states.get(step.node));
    });
  }

  /** A step without an effect is not idle if it sends a message that has one, or receives the reply to such a message. */
  markIdleSteps() {
    for (const step of this.steps) {
      const causesEffect = step.sent.some(
        ({ purpose, receivedIn }) => purpose === "append request" && receivedIn?.hasEffect,
      );
      step.isIdle = !step.hasEffect && !causesEffect && !step.received.some(({ isInformative }) => isInformative);
    }
  }

  /**
   * Finds the last step that shows each message. One that is never received stays until it would have arrived, and
   * counts as lost by then: the trace may record its loss only seconds later, when a connection closes.
   */
  findLastSteps() {
    /** @type {Map<string, number>} */
    const latencies = new Map();
    /** @param {Rpc} rpc */
    const linkOf = ({ from, to }) => `${Math.min(from, to)} ${Math.max(from, to)}`;
    for (const rpc of this.rpcs.filter(({ receivedIn }) => receivedIn)) {
      latencies.set(linkOf(rpc), Math.min(rpc.message.end - rpc.message.sent, latencies.get(linkOf(rpc)) ?? Infinity));
    }

    for (const rpc of this.rpcs) {
      const { sent, end, held, delivery } = rpc.message;
      const due = held || !latencies.has(linkOf(rpc)) ? end : sent + latencies.get(linkOf(rpc));
      rpc.lostAt = delivery === "dropped" ? Math.min(end, due) : Infinity;
      rpc.lastStep = rpc.receivedIn?.index ?? Math.max(rpc.sentIn.index, lowerBound(this.times, due));
    }
  }

  /**
   * Returns the step at which a violation became certain.
   * @param {Certificate} certificate
   */
  stepOfViolation({ at_ns: atNs, nodes = [], operations = [] }) {
    const ends = operations.map((id) => this.run.byId.get(id)?.end ?? 0);
    const t = atNs === undefined ? (ends.length ? Math.max(...ends) : this.run.end) : atNs / 1e6;
    const { events } = this.run;
    const causes = this.steps.filter((step) => step.events.some((i) => Math.abs(events.t[i] - t) < LINK_PRECISION_MS));
    const involved = causes.filter((step) => nodes.includes(step.node));
    const step =
      involved.find(({ isWarning }) => isWarning) ?? involved.find(({ hasEffect }) => hasEffect) ?? this.find({ t });
    step.isIdle = false;
    return step;
  }
}

/**
 * Returns whether a node has crashed or restarted, gained or lost the leadership, or deleted an entry, or whether it is
 * a leader that has appended or committed a client's command.
 * @param {Run} run
 * @param {NodeState} before
 * @param {NodeState} after
 */
function isMajorChange({ byRequestId }, before, after) {
  const wasLeader = raftRoleOf(before) === "leader";
  const isLeader = raftRoleOf(after) === "leader";
  const hasCrashedOrRestarted = before.up !== after.up && before.term > 0;
  if (wasLeader !== isLeader || hasCrashedOrRestarted) return true;

  const last = before.log.length - 1;
  const hasDeleted = last > after.purged && before.log[last] && !isSameEntry(before.log[last], after.log[last]);
  if (hasDeleted) return true;

  const appended = after.log.slice(before.log.length);
  const committed = after.log.slice((before.committed ?? 0) + 1, (after.committed ?? 0) + 1);
  return isLeader && [...appended, ...committed].some((entry) => byRequestId.has(entry?.requestId));
}

/**
 * Assigns the events of a run to steps, and returns the steps in the order of their causes.
 * @param {Run} run
 * @param {Map<string, Rpc>} rpcs
 */
function groupIntoSteps({ events, nodes, faults }, rpcs) {
  /** @type {Step[]} */
  const steps = [];
  /** @type {Map<number, Step>} */
  const current = new Map();
  /**
   * @param {number} i
   * @param {Rpc[]} [received]
   */
  const begin = (i, received = []) => {
    /** @type {Step} */
    const step = {
      node: events.host[i],
      cause: i,
      t: events.t[i],
      until: events.t[i],
      events: [],
      received,
      sent: [],
      fault: null,
    };
    steps.push(step);
    current.set(step.node, step);
    return step;
  };

  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    const t = events.t[i];
    const fault = name === "fault_start" || name === "fault_end" ? faults[events.field(i, "fault")] : null;
    // The loss of messages is shown on the messages themselves.
    if (fault && fault.kind !== "messages") Object.assign(begin(i), { fault, isFaultEnd: name === "fault_end" });
    if (!nodes.includes(events.host[i])) continue;

    let step = current.get(events.host[i]) ?? begin(i);
    if (name === "sync" && t - step.until <= MAX_CONSEQUENCE_DELAY_MS) step.until = t;
    const isMessage = name === "send" || name === "deliver";
    if (!isMessage && !RAFT_STATE_EVENTS.has(name) && !PROCESS_EVENTS.has(name)) continue;
    const rpc = isMessage ? rpcs.get(`m${events.field(i, "message.host")}.${events.field(i, "message.number")}`) : null;
    if (name === "send" && !rpc) continue;

    const unanswered = PROCESS_EVENTS.has(name) ? [] : step.received.filter(({ replyEvent }) => replyEvent >= i);
    if (!continuesStep(events, i, step, unanswered)) {
      step.received = step.received.filter((request) => !unanswered.includes(request));
      step = begin(i, unanswered);
    }

    step.until = t;
    if (name === "send") {
      step.sent.push(rpc);
    } else if (name !== "deliver") {
      step.events.push(i);
    } else if (rpc) {
      step.cause = i;
      step.t = t;
      step.received.push(rpc);
    } else {
      step.hasClientRequest = true;
    }
  }

  // A node that starts an election at time 0 follows the other nodes, so that the run opens with a complete cluster.
  /** @param {Step} step */
  const rank = (step) =>
    step.t === 0 && !step.sent.length && events.name(step.cause) === "start" ? step.cause - events.count : step.cause;
  return steps
    .filter((step) => step.fault || step.events.length + step.sent.length + step.received.length)
    .sort((a, b) => rank(a) - rank(b));
}

/**
 * Returns whether event `i` belongs to the node's current step, which has yet to reply to the `unanswered` requests.
 * @param {Events} events
 * @param {number} i
 * @param {Step} step
 * @param {Rpc[]} unanswered
 */
function continuesStep(events, i, step, unanswered) {
  const name = events.name(i);
  const isSimultaneous = events.t[i] === step.until;
  if (PROCESS_EVENTS.has(name)) {
    return (
      isSimultaneous &&
      [i, step.events[0] ?? -1].every((other) => other >= 0 && PROCESS_END_EVENTS.has(events.name(other)))
    );
  }
  // A node may handle several deliveries as a batch, whose consequences cannot be told apart.
  if (name === "deliver") {
    return !step.sent.length && (unanswered.length > 0 || (isSimultaneous && !step.events.length));
  }
  // What follows a reply is a consequence of the requests that are still waiting.
  if (unanswered.length) return name === "send" || !step.received.some(({ reply }) => step.sent.includes(reply));
  // A node that starts as a candidate may save its vote and send its requests only at its first tick.
  const isOpeningVote =
    name === "vote" &&
    step.t === 0 &&
    !step.sent.length &&
    step.events.some((other) => events.field(other, "role") === "candidate");
  return isSimultaneous || isOpeningVote;
}

/**
 * Removes the step of each fault that acts directly on a node, because the node's own step shows it.
 * @param {Step[]} steps
 */
function mergeFaultSteps(steps) {
  const times = steps.map(({ t }) => t);
  return steps.filter((step, index) => {
    const { fault, isFaultEnd, t } = step;
    if (fault?.kind !== "election_timeout") return !PROCESS_FAULTS.has(fault?.kind);
    if (isFaultEnd) return false;
    const following = steps.slice(index, lowerBound(times, t + MAX_CONSEQUENCE_DELAY_MS + LINK_PRECISION_MS));
    const election = following.find(
      ({ node, sent }) =>
        (node === fault.host || `n${node}` === fault.target) && sent.some(({ kind }) => kind === "vote"),
    );
    if (election) election.isForced = true;
    return !election;
  });
}
