// The actions of the Raft view. Each edits the run configuration, so that the run forks at the current step. Does not
// touch the DOM.
import { activeFaultsOn } from "./fault_actions.mjs";
import { faultTemplates, formatShortSeconds, stoppingKinds, withFault, withFaultEnd, withWrite } from "./run_config.mjs";

/** The run that `#raft` opens. */
export const EXPLORE_RAFT_LINK = "#run=raft-basics&seed=1&systems=raft-paper&view=raft";

/**
 * Returns the actions at a step on a node (`{ state }`), a message (`{ rpc }`) or the cluster (`{}`). Each is
 * `{ label, ms, edit, outcome }`, where `ms` is the time of the fork and `outcome` describes the change. `kinds` are
 * the fault kinds from the engine's catalogue.
 */
export function raftActions(config, run, step, { state, rpc }, kinds) {
  // The first instant that leaves this step and all earlier ones unchanged.
  const ms = Math.floor(step.until) + 1;
  if (ms >= config.plan.duration_ms) return [];
  if (rpc) return rpc.receivedIn?.index <= step.index ? [] : [dropAction(run, rpc, kinds)];
  const actions = state ? nodeActions(config, run, state, ms, kinds) : writeActions(run, step, ms);
  return actions.map((action) => ({ ...action, ms, outcome: `${action.outcome} at ${formatShortSeconds(ms)}` }));
}

function nodeActions(config, run, { node, up, paused, roles }, ms, kinds) {
  const [target, stopping] = [run.name(node), stoppingKinds(kinds)];
  const stops = activeFaultsOn(config, run, { node }, ms).filter(({ fault }) => stopping.has(fault.fault));
  const restart = (current) => stops.reduce((edited, { index }) => withFaultEnd(edited, index, ms), current);
  if (!up) return stops.length ? [{ label: `Restart ${target}`, outcome: `${target} restarts`, edit: restart }] : [];
  const faults = faultTemplates(kinds, "node").map((template) => template.fault(target));
  const inject = (kind) => (current) => withFault(current, { at_ms: ms, ...faults.find(({ fault }) => fault === kind) }, stopping);
  const hasTimer = !paused && roles.get("all")?.role !== "leader";
  return [
    ...(hasTimer ? [{ label: `Time out ${target}`, outcome: `${target} times out`, edit: inject("election_timeout") }] : []),
    { label: `Crash ${target}`, outcome: `${target} crashes`, edit: inject("crash") },
  ];
}

/**
 * Returns the action that loses every message of this kind on this link during the millisecond in which the message was
 * sent. A scenario's list of faults for individual messages would instead replace its random message loss.
 */
function dropAction(run, { from, to, kind, name, message, sentIn }, kinds) {
  const ms = Math.floor(message.sent);
  const count = sentIn.sent.filter((other) => other.to === to && other.kind === kind && Math.floor(other.message.sent) === ms).length;
  const fault = { at_ms: ms, for_ms: 1, fault: "messages", from: [run.name(from)], to: [run.name(to)], kinds: [kind], loss_ppm: 1_000_000 };
  return {
    label: count > 1 ? `Drop these ${count} messages` : "Drop this message",
    ms,
    outcome: `${run.name(from)}'s ${name} to ${run.name(to)} is dropped`,
    edit: (current) => withFault(current, fault, stoppingKinds(kinds)),
  };
}

/** A client sends one request at a time, so prefer one that is idle, and then one at the leader's site. */
function writeActions(run, step, ms) {
  if (run.operations.some(({ buyer }) => buyer)) return [];
  const leader = run.roles.findLast(({ role, term, from }) => role === "leader" && term === step.leaderTerm && from <= ms)?.node;
  const isBusy = (client) => run.operations.some((operation) => operation.client === client && operation.planned <= ms && ms < operation.end);
  const cost = (client) => 2 * isBusy(client) + (run.siteOfClient.get(client) !== run.siteOfHost.get(leader));
  const [client] = [...run.siteOfClient.keys()].sort((a, b) => cost(a) - cost(b));
  if (client === undefined) return [];
  return [{ label: "Submit a write", outcome: `${run.clientName(client)} submits a write`, edit: (current) => withWrite(current, { at_ms: ms, client }) }];
}
