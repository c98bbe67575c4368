// The guided tour: the story of the runs, in time order. A stop makes one general point, and chooses what the cluster
// diagrams show. Whatever it says about a system is a claim of `captions.mjs`, so the tour itself decides nothing.

import { allClaimsOf } from "#viewer/captions.mjs";
import { clusterAt, sceneAt, summarizeRuns } from "#viewer/cluster_scene.mjs";
import { capitalizeSentence } from "#viewer/format.mjs";

/** @import { Claim, Scene } from "#viewer/types/cluster.d.ts" */
/** @import { Fault, Operation, Run } from "#viewer/types/model.d.ts" */
/** @import { TourPanel, TourStop, TourTopic } from "#viewer/types/tour.d.ts" */

/** Simulated time in ms after which a fault has visible effects: messages have been dropped, and clients wait. */
const FAULT_EFFECT_MS = 400;
/** The timelines show this many milliseconds on each side of a stop and of its operations. */
const TIMELINE_MARGIN_MS = 500;

/**
 * What may happen between the main fault and the end, in the order in which it is best told.
 * @type {TourTopic[]}
 */
const CONSEQUENCES = [
  {
    title: "Clients wait",
    text: "Raft acknowledges a write only when a majority stores it. On a side without a majority, writes must wait.",
    findTimes: ({ minorityOutages }, faultAt) =>
      minorityOutages
        .filter(({ fault, sent }) => sent && fault.from >= faultAt)
        .map(({ fault, operations }) => Math.max(fault.from, operations[0]?.start ?? 0) + FAULT_EFFECT_MS),
    kinds: ["minority_entry", "waits", "receipt", "no_quorum"],
    layers: ["logs"],
    focus: "subjects",
  },
  {
    title: "A takeover",
    text: "A node cannot tell why a leader has become silent. After a timeout, it takes over.",
    findTimes: (run, faultAt) => (run.hasElections ? [] : firstAfter(faultAt, leaderChanges(run))),
    kinds: ["new_leader", "local_takeover", "leaders"],
    layers: ["timers"],
    focus: "sides",
    hidesRequests: true,
  },
  {
    title: "An election",
    text: "In Raft, a node whose timer runs out cannot simply take over. It needs the votes of a majority.",
    findTimes: (run, faultAt) => (run.hasElections ? firstAfter(faultAt, leaderChanges(run)) : []),
    kinds: ["elected"],
    layers: ["timers", "votes", "terms"],
    focus: "sides",
    hidesRequests: true,
    arrowsMs: 100,
  },
  {
    title: "Two leaders",
    text: "Two leaders alone are not split-brain. What matters is whether both acknowledge writes.",
    findTimes: ({ overlaps }, faultAt) => firstAfter(faultAt, overlaps),
    kinds: ["concurrent_leaders"],
    layers: ["terms"],
    focus: "subjects",
    hidesRequests: true,
  },
  {
    title: "Split-brain",
    text: "Split-brain: two leaders both acknowledge writes, and neither knows of the other's.",
    findTimes: findConflictTimes,
    kinds: ["conflict", "oversold", "receipt", "stale_leaders"],
    layers: ["terms"],
    focus: "subjects",
  },
  {
    title: "A lost write",
    text: "An acknowledged write must not disappear, because its client relies on it.",
    findTimes: findLossTimes,
    kinds: ["lost_write", "overwritten", "oversold"],
    layers: ["logs"],
    focus: "subjects",
  },
  {
    title: "A violation",
    text: "Here, the system breaks one of its guarantees.",
    // The stops above tell more than the name of a check.
    findTimes: ({ scene, safetyViolations }) =>
      scene.conflicts.length || scene.loss ? [] : safetyViolations.slice(0, 1).map(({ at }) => at),
    kinds: ["violation", "lost_writes", "stale_leaders"],
    layers: ["logs", "terms"],
  },
  {
    title: "No progress",
    text: "A majority of the nodes can communicate, which should be enough to serve their clients.",
    findTimes: ({ stalls }) => stalls.map(({ from, until }) => (from + until) / 2),
    kinds: ["stall"],
    layers: ["terms"],
    focus: "subjects",
  },
];

/**
 * Returns the stops of the tour. The runs must have been passed to `assignFeaturedSale`.
 * @param {Run[]} runs
 * @returns {TourStop[]}
 */
export function buildTour(runs) {
  const fault = mainFault(runs[0]);
  const topics = [...(fault ? [faultTopic(runs[0], fault)] : []), ...CONSEQUENCES, outcomeTopic(runs)];

  const stops = [];
  let latest = 0;
  for (const topic of topics) {
    const times = runs.flatMap((run) => topic.findTimes(run, fault?.from ?? 0, latest)).sort((a, b) => a - b);
    if (!times.length) continue;

    // Keep the order of the topics if the runs allow it.
    const stop = buildStop(topic, runs, times.find((t) => t >= latest) ?? times.at(-1));
    if (!stop.panels.some(({ claim }) => claim)) continue;

    stops.push(stop);
    latest = Math.max(latest, stop.t);
  }
  return stops.sort((a, b) => a.t - b.t);
}

/**
 * Returns the longest partition or, if there is none, the longest fault.
 * @param {Run} run
 * @returns {Fault | undefined}
 */
function mainFault({ faults }) {
  const longestFirst = faults.toSorted((a, b) => b.until - b.from - (a.until - a.from));
  return longestFirst.find((fault) => fault.is_partition && fault.links.length) ?? longestFirst[0];
}

/**
 * @param {Run} run
 * @param {Fault} fault
 * @returns {TourTopic}
 */
function faultTopic(run, fault) {
  const t = Math.min(fault.from + FAULT_EFFECT_MS, (fault.from + fault.until) / 2);
  const isPartitioned = clusterAt(run, t).sides.length > 1;
  return {
    title: isPartitioned ? "The partition" : "The fault",
    text: isPartitioned
      ? "A partition splits the network. The nodes keep running, but their messages stop at the red line."
      : `${capitalizeSentence(fault.text)}.`,
    findTimes: () => [t],
    kinds: ["leader_without_quorum", "standby_isolated", "links_down", "down", "paused", "leader", "partition"],
    layers: ["heartbeats", "terms"],
    hidesRequests: true,
    arrowsMs: t - fault.from,
  };
}

/**
 * @param {Run[]} runs
 * @returns {TourTopic}
 */
function outcomeTopic(runs) {
  const { featured } = runs[0].scene;
  const end = featured?.until ?? Math.max(...runs.map((run) => run.end));
  return {
    title: "The outcome",
    text: summarizeRuns("", runs),
    findTimes: () => [end],
    kinds: ["sold_once", "oversold", "overwritten", "lost_writes", "leader", "new_leader", "elected", "leaders"],
    layers: featured ? ["logs", "terms"] : ["terms"],
    hidesRequests: !featured,
  };
}

/**
 * Returns the tenures in which a node leads keys that another node led before.
 * @param {Run} run
 */
function leaderChanges({ tenures }) {
  return tenures.filter(({ node, scope, from }) => {
    const previous = tenures.findLast((other) => other.scope === scope && other.from < from);
    return previous && previous.node !== node;
  });
}

/**
 * Returns the start of the first span that starts at `t` or later, as a list that is empty if there is none.
 * @param {number} t
 * @param {{ from: number }[]} spans
 */
function firstAfter(t, spans) {
  const span = spans.find(({ from }) => from >= t);
  return span ? [span.from] : [];
}

/** @type {TourTopic["findTimes"]} */
function findConflictTimes({ scene: { featured, conflicts } }, _faultAt, latest) {
  // A sale follows one seat.
  const shown = conflicts.filter(({ operations }) => !featured || operations[0].key === featured.key);
  // A conflict lasts, so it can wait until the stops that lead up to it have been told.
  return shown.map(({ at, until }) => (at < latest && latest < until ? latest : at));
}

/** @type {TourTopic["findTimes"]} */
function findLossTimes({ scene: { featured, sale, loss } }) {
  if (!featured) return loss ? [loss.at] : [];

  const resolution = sale.doubleSales.find(({ key }) => key === featured.key)?.resolution;
  return resolution ? [resolution.t] : [];
}

/**
 * @param {TourTopic} topic
 * @param {Run[]} runs
 * @param {number} t
 * @returns {TourStop}
 */
function buildStop(topic, runs, t) {
  const panels = runs.map((run) => buildPanel(topic, sceneAt(run, t, 0)));
  const operations = panels.flatMap(({ claim }) => (claim ? operationsIn(claim) : []));
  return {
    title: topic.title,
    text: topic.text,
    t,
    from: Math.min(t, ...operations.map(({ start }) => start)) - TIMELINE_MARGIN_MS,
    until: t + TIMELINE_MARGIN_MS,
    panels,
    operation: operations[0]?.id ?? null,
  };
}

/**
 * @param {TourTopic} topic
 * @param {Scene} scene
 * @returns {TourPanel}
 */
function buildPanel({ kinds, layers, focus, hidesRequests, arrowsMs = 0 }, scene) {
  const { run, t, sides } = scene;
  const claims = allClaimsOf(scene);
  const [claim] = kinds.flatMap((wanted) => claims.filter(({ kind }) => kind === wanted));
  const panel = { claim, layers, hidesRequests, since: t - arrowsMs };
  if (!focus || !claim) return panel;

  const { nodes, clients } = subjectsOf(claim, run);
  const peers = focus === "sides" ? sides.filter((side) => side.some((node) => nodes.includes(node))).flat() : nodes;
  return { ...panel, focus: [...peers.map(run.name), ...clients.map(run.clientName)] };
}

/**
 * @param {Claim} claim
 * @returns {Operation[]}
 */
function operationsIn(claim) {
  if ("operations" in claim) return claim.operations;
  if ("purchases" in claim) return claim.purchases;
  if ("winner" in claim) return [...claim.losers, claim.winner];
  return "purchase" in claim ? [claim.purchase] : [];
}

/**
 * Returns the nodes and clients that a claim is about.
 * @param {Claim} claim
 * @param {Run} run
 */
function subjectsOf(claim, run) {
  if ("nodes" in claim) return { nodes: claim.nodes, clients: [] };
  if ("node" in claim) return { nodes: [claim.node], clients: [] };
  if ("sites" in claim) {
    const sites = run.sites.filter(({ name }) => claim.sites.includes(name));
    return { nodes: sites.flatMap(({ nodes }) => nodes), clients: sites.flatMap(({ clients }) => clients) };
  }

  const operations = operationsIn(claim);
  return {
    nodes: operations.flatMap(({ by, client }) => by ?? run.sites[run.siteOfClient.get(client)].nodes),
    clients: operations.map(({ client }) => client),
  };
}
