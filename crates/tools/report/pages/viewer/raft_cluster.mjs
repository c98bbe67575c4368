// The cluster diagram of a step of the Raft view. The sites and customers are those of the overview. The nodes and
// messages come from the step, because the events of several steps interleave in time.
import { frameAt } from "#viewer/cluster_picture.mjs";
import { raftRoleOf, rpcLabel } from "#viewer/raft_messages.mjs";
import { currentVoteOf } from "#viewer/raft_sentences.mjs";
import { isBlockingAt } from "#viewer/run_model.mjs";

/** @import { RaftSteps } from "#viewer/raft_steps.mjs" */
/** @import { ClusterDiagram, DiagramMessage, DiagramNode, MessageKind } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { NodeState, NodeStates } from "#viewer/types/model.d.ts" */
/** @import { Rpc, Step } from "#viewer/types/raft.d.ts" */

/** How far an arrow reaches while its message is in flight. */
const IN_FLIGHT_PROGRESS = 0.7;

/**
 * Builds the diagram for the `states` after a step. `links` is the result of `groupRpcsByLink`.
 * @param {RaftSteps} model
 * @param {Step} step
 * @param {NodeStates} states
 * @param {Map<string, Rpc[]>} links
 * @returns {ClusterDiagram}
 */
export function buildStepDiagram(model, step, states, links) {
  const { run } = model;
  const { diagram } = frameAt(run, step.until, { speed: 0, layers: ["timers"] });
  const sites = diagram.sites.map((site) => ({
    ...site,
    nodes: site.nodes.map((node) => stepNode(model, step, states.get(node.id), node)),
    // Other clients have no names, and the steps do not mention them.
    clients: run.scene.featured ? site.clients : [],
  }));
  const messages = [...links].map(([link, rpcs]) => stepMessage(step, link, rpcs));
  return { sites, blockedLinks: blockedLinksAt(step), messages };
}

/**
 * @param {RaftSteps} model
 * @param {Step} step
 * @param {NodeState} state
 * @param {DiagramNode} overviewNode
 * @returns {DiagramNode}
 */
function stepNode({ run, narrator }, step, state, { id, name, timer }) {
  const hasStarted = narrator.firstStarts.get(id)?.index <= step.index;
  if (!hasStarted) return { id, name, isDimmed: true };

  const isHighlighted = id === step.node;
  if (!state.up) return { id, name, isHighlighted, fault: "crashed" };

  const role = raftRoleOf(state) ?? "follower";
  // An entry of the current term shows that its election is over.
  const candidate = state.log.at(-1)?.term === state.term ? 0 : currentVoteOf(state);
  // The overview estimates the timer from the last heartbeat.
  const reportedTimer = state.timer && Math.min(1, (step.until - state.timer.from) / state.timer.duration);
  return {
    id,
    name,
    isHighlighted,
    role,
    fault: state.paused ? "paused" : null,
    term: state.term ?? undefined,
    detail: state.term === null ? "" : `term ${state.term}`,
    badge: candidate ? { text: `voted ${run.name(candidate)}`, tone: "vote" } : null,
    timer: role === "leader" ? null : (reportedTimer ?? timer),
  };
}

/**
 * Returns one arrow for all messages on a link.
 * @param {Step} step
 * @param {string} link
 * @param {Rpc[]} rpcs
 * @returns {DiagramMessage}
 */
function stepMessage(step, link, [rpc, ...others]) {
  const isDropped = isDroppedAt(rpc, step);
  return {
    id: link,
    from: { node: rpc.from },
    to: { node: rpc.to },
    kind: kindOf(rpc),
    label: others.length ? `${rpcLabel(rpc)} +${others.length}` : rpcLabel(rpc),
    hasArrow: true,
    isDropped,
    progress: isDropped || step.received.includes(rpc) ? 1 : IN_FLIGHT_PROGRESS,
  };
}

/**
 * @param {Rpc} rpc
 * @returns {MessageKind}
 */
function kindOf({ purpose, message }) {
  if (!purpose) return "other";
  if (purpose.startsWith("vote")) return "vote";
  return message.isRoutine ? "heartbeat" : "copy";
}

/** @param {Step} step */
const blockedLinksAt = ({ faults, t }) =>
  faults.filter((fault) => isBlockingAt(fault, t)).flatMap(({ links }) => links);

/**
 * Returns whether a message is lost at a step, or is waiting at a partition and will be lost.
 * @param {Rpc} rpc
 * @param {Step} step
 */
export function isDroppedAt({ lostAt, from, to }, step) {
  const isBlocked = blockedLinksAt(step).some(([sender, receiver]) => sender === from && receiver === to);
  return lostAt <= step.until || (lostAt < Infinity && isBlocked);
}

/**
 * Groups messages by their directed link, as `"from to"`. The messages of the step itself come first.
 * @param {Rpc[]} rpcs
 * @param {Step} step
 */
export function groupRpcsByLink(rpcs, step) {
  /** @param {Rpc} rpc */
  const rank = (rpc) => (step.received.includes(rpc) ? 0 : step.sent.includes(rpc) ? 1 : 2);
  const ranked = rpcs.toSorted((a, b) => rank(a) - rank(b));
  return Map.groupBy(ranked, ({ from, to }) => `${from} ${to}`);
}
