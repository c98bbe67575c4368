// The actions of the Raft view. Each edits the run configuration, so that the run forks at the current step. Does not
// touch the DOM.
import { activeFaultsOn } from "./fault_actions.mjs";
import {
  durationOf,
  faultTemplates,
  formatShortSeconds,
  partitionsAt,
  stoppingKinds,
  withFault,
  withFaultEnd,
  withHealedPartition,
  withWrite,
} from "./run_config.mjs";

/** @import { NodeState, Run } from "#viewer/types/model.d.ts" */
/** @import { RaftTarget, Rpc, Step } from "#viewer/types/raft.d.ts" */
/** @import { FaultCatalogueEntry } from "#json" */
/** @import { ConfigEdit, RaftAction, RunConfig } from "./types/page.d.ts" */

const EXPLORE_SCENARIO = "raft-basics";
/** The run that `#raft` opens. */
export const EXPLORE_RAFT_LINK = `#run=${EXPLORE_SCENARIO}&seed=1&systems=raft-paper&view=raft`;

/**
 * Returns whether the Raft view extends a run at its end. Other runs end with final reads, which may reveal a violation.
 * @param {RunConfig} config
 */
export const isOpenEnded = (config) => config.plan.scenario === EXPLORE_SCENARIO;

/**
 * Returns the actions at a step on a node (`{ state }`), a message (`{ rpc }`) or the cluster (`{}`). Each is
 * `{ label, ms, edit, outcome }`, where `ms` is the time of the fork and `outcome` describes the change. `kinds` are
 * the fault kinds from the engine's catalogue.
 * @param {RunConfig} config
 * @param {Run} run
 * @param {Step} step
 * @param {RaftTarget} target
 * @param {FaultCatalogueEntry[]} kinds
 * @returns {RaftAction[]}
 */
export function raftActions(config, run, step, { state, rpc }, kinds) {
  // The first instant that leaves this step and all earlier ones unchanged.
  const ms = Math.floor(step.until) + 1;
  if (ms >= durationOf(config)) return [];
  if (rpc) return rpc.receivedIn?.index <= step.index ? [] : [dropAction(run, rpc, kinds)];

  const actions = state
    ? [
        ...nodeActions(config, run, state, ms, kinds),
        ...partitionActions(config, run, run.name(state.node), ms, kinds),
        ...(state.up ? writeActions(`Write to ${run.name(state.node)}`, run, state.node, ms) : []),
      ]
    : [...healActions(config, ms), ...writeActions("Submit a write", run, newestLeaderAt(run, step, ms), ms)];
  return actions.map((action) => ({ ...action, ms, outcome: `${action.outcome} at ${formatShortSeconds(ms)}` }));
}

/**
 * @param {RunConfig} config
 * @param {Run} run
 * @param {NodeState} state
 * @param {number} ms
 * @param {FaultCatalogueEntry[]} kinds
 * @returns {RaftAction[]}
 */
function nodeActions(config, run, { node, up, paused, roles }, ms, kinds) {
  const target = run.name(node);
  const stopping = stoppingKinds(kinds);
  const stops = activeFaultsOn(config, run, { node }, ms).filter(({ fault }) => stopping.has(fault.fault));
  /** @param {RunConfig} current */
  const restart = (current) => stops.reduce((edited, { index }) => withFaultEnd(edited, index, ms), current);
  if (!up) return stops.length ? [{ label: `Restart ${target}`, outcome: `${target} restarts`, edit: restart }] : [];

  const faults = faultTemplates(kinds, "node").map((template) => template.fault(target));
  /**
   * @param {string} kind
   * @returns {ConfigEdit}
   */
  const inject = (kind) => (current) =>
    withFault(current, { at_ms: ms, ...faults.find(({ fault }) => fault === kind) }, stopping);
  const hasTimer = !paused && roles.get("all")?.role !== "leader";
  const crash = { label: `Crash ${target}`, outcome: `${target} crashes`, edit: inject("crash") };
  const timeOut = { label: `Time out ${target}`, outcome: `${target} times out`, edit: inject("election_timeout") };
  return hasTimer ? [timeOut, crash] : [crash];
}

/**
 * @param {RunConfig} config
 * @param {number} ms
 * @returns {RaftAction[]}
 */
function healActions(config, ms) {
  if (!partitionsAt(config, ms).length) return [];
  return [
    {
      label: "Heal the partition",
      outcome: "the partition heals",
      edit: (current) => withHealedPartition(current, ms),
    },
  ];
}

/**
 * Returns the action that moves a node to the other side of the partition, or starts a partition if there is none.
 * @param {RunConfig} config
 * @param {Run} run
 * @param {string} target
 * @param {number} ms
 * @param {FaultCatalogueEntry[]} kinds
 * @returns {RaftAction[]}
 */
function partitionActions(config, run, target, ms, kinds) {
  const names = run.nodes.map(run.name);
  const [partition, ...others] = partitionsAt(config, ms);
  const sides = partition ? (partition.groups ?? []) : [[], names];
  // A scenario's own partition may separate sites with their clients, or have more sides.
  if (others.length || sides.length !== 2 || !names.every((name) => sides.flat().includes(name))) return [];

  const groups = sides.map((side) => names.filter((name) => side.includes(name) !== (name === target)));
  if (groups.some((group) => !group.length)) return healActions(config, ms);
  return [
    {
      label: sides[0].length ? `Move ${target} to the other side` : `Partition ${target} from the others`,
      outcome: `partition ${groups.map((group) => group.join(", ")).join(" | ")}`,
      // The partition ends with the run, so that the final requests do not wait for a stale leader.
      edit: (current) =>
        withFault(
          withHealedPartition(current, ms),
          { at_ms: ms, for_ms: durationOf(config) - ms, fault: "partition", groups },
          stoppingKinds(kinds),
        ),
    },
  ];
}

/**
 * Returns the action that loses every message of this kind on this link during the millisecond in which the message was
 * sent. A scenario's list of faults for individual messages would instead replace its random message loss.
 * @param {Run} run
 * @param {Rpc} rpc
 * @param {FaultCatalogueEntry[]} kinds
 * @returns {RaftAction}
 */
function dropAction(run, { from, to, kind, name, message, sentIn }, kinds) {
  const ms = Math.floor(message.sent);
  const count = sentIn.sent.filter(
    (other) => other.to === to && other.kind === kind && Math.floor(other.message.sent) === ms,
  ).length;
  const fault = {
    at_ms: ms,
    for_ms: 1,
    fault: "messages",
    from: [run.name(from)],
    to: [run.name(to)],
    kinds: [kind],
    loss_ppm: 1_000_000,
  };
  return {
    label: count > 1 ? `Drop these ${count} messages` : "Drop this message",
    ms,
    outcome: `${run.name(from)}'s ${name} to ${run.name(to)} is dropped`,
    edit: (current) => withFault(current, fault, stoppingKinds(kinds)),
  };
}

/**
 * @param {Run} run
 * @param {Step} step
 * @param {number} ms
 */
const newestLeaderAt = (run, step, ms) =>
  run.roles.findLast(({ role, term, from }) => role === "leader" && term === step.leaderTerm && from <= ms)?.node;

/**
 * Returns the action that sends a write to `node`, or to any node if that is undefined. A client sends one request at a
 * time, so this prefers an idle client, and then one at the node's site.
 * @param {string} label
 * @param {Run} run
 * @param {number | undefined} node
 * @param {number} ms
 * @returns {RaftAction[]}
 */
function writeActions(label, run, node, ms) {
  if (run.operations.some(({ buyer }) => buyer)) return [];

  /** @param {number} client */
  const isBusy = (client) =>
    run.operations.some((operation) => operation.client === client && operation.planned <= ms && ms < operation.end);
  /** @param {number} client */
  const isRemote = (client) => run.siteOfClient.get(client) !== run.siteOfHost.get(node);
  /** @param {number} client */
  const cost = (client) => (isBusy(client) ? 2 : 0) + (isRemote(client) ? 1 : 0);
  const [client] = [...run.siteOfClient.keys()].sort((a, b) => cost(a) - cost(b));
  if (client === undefined) return [];

  const verb = isBusy(client) ? "is busy, and queues" : "sends";
  const receiver = node === undefined ? "" : ` to ${run.name(node)}`;
  return [
    {
      label,
      outcome: `${run.clientName(client)} ${verb} a write${receiver}`,
      edit: (current) => withWrite(current, { at_ms: ms, client, node }),
    },
  ];
}
