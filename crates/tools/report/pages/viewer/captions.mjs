// The captions of the cluster diagrams. A caption is a list of claims. A claim is plain data, `{ kind, ...details }`,
// which is derived from the trace and the checkers' results and rendered as one sentence.
// `crates/cli/tests/page/captions.test.mjs` checks every kind of claim against the trace.

import {
  capitalizeSentence,
  formatCheckName,
  formatCount,
  formatList,
  formatObservation,
  formatReceipt,
  formatSeconds,
  formatTimes,
} from "#viewer/format.mjs";
import { missingQuorum } from "#viewer/run_model.mjs";

/** @import { SiteData } from "#json" */
/** @import { Operation, Run, Tenure, VoteCount } from "#viewer/types/model.d.ts" */
/** @import { Claim, ClaimKind, ClaimSentences, Cluster, Scene } from "#viewer/types/cluster.d.ts" */
/** @import { TonedText } from "#viewer/types/cluster_diagram.d.ts" */

/** Maximum number of claims in a caption. The first claims are the most important ones. */
const MAX_CLAIMS = 3;
/** Simulated time in ms for which a new leader is announced. */
const NEW_LEADER_MS = 2000;

/**
 * Returns the claims of a scene's caption.
 * @param {Scene} scene
 * @returns {Claim[]}
 */
export function claimsOf(scene) {
  const leadership = leadershipClaims(scene);
  if (scene.saleClaims?.length) {
    return [...scene.saleClaims, ...leadershipDuringSale(scene, leadership)].slice(0, MAX_CLAIMS);
  }

  /** @param {number} node */
  const isMentioned = (node) => leadership.some((claim) => claim.kind === "leader_down" && claim.node === node);
  const claims = [
    ...violationClaims(scene),
    ...leadership,
    ...availabilityClaims(scene),
    ...stoppedNodeClaims(scene, isMentioned),
  ];
  if (claims.length < 2) claims.push(...networkClaims(scene));
  return claims.length ? claims.slice(0, MAX_CLAIMS) : [{ kind: "running" }];
}

/**
 * Returns every claim about a scene, including those for which its caption has no room.
 * @param {Scene} scene
 * @returns {Claim[]}
 */
export const allClaimsOf = (scene) => [
  ...(scene.saleClaims ?? violationClaims(scene)),
  ...networkClaims(scene),
  ...concurrentLeaderClaims(scene),
  ...leadershipClaims(scene),
  ...availabilityClaims(scene),
  ...stoppedNodeClaims(scene),
];

/**
 * Returns what a caption about a sale adds until its outcome is known: concurrent leaders, or a change of leader.
 * @param {Scene} scene
 * @param {Claim[]} leadership
 * @returns {Claim[]}
 */
function leadershipDuringSale(scene, leadership) {
  if (["sold_once", "oversold", "overwritten"].includes(scene.saleClaims[0].kind)) return [];

  const concurrent = concurrentLeaderClaims(scene);
  return concurrent.length ? concurrent : leadership.filter(isChangeOfLeader);
}

/** @param {Claim} claim */
function isChangeOfLeader(claim) {
  if (claim.kind === "local_takeover") return claim.isNew;
  return ["elected", "leader_down", "election", "no_leader"].includes(claim.kind);
}

/**
 * @param {Cluster} cluster
 * @returns {Claim[]}
 */
function concurrentLeaderClaims({ run, states }) {
  const nodes = run.nodes.filter((node) => states.get(node).leaderFraction === 1);
  return nodes.length > 1 ? [{ kind: "concurrent_leaders", nodes }] : [];
}

/**
 * Returns claims about the safety violations that the checkers found and that have occurred by the scene's time.
 * @param {Scene} scene
 * @returns {Claim[]}
 */
function violationClaims({ run, t, pair, loss }) {
  if (loss) return [{ kind: "lost_write", operations: loss.operations }];
  if (pair) return [{ kind: "conflict", operations: pair.operations }];
  const occurred = run.safetyViolations.filter(({ at }) => at <= t);
  const count = occurred.filter(({ check }) => check === "lost_write").length;
  if (count) return [{ kind: "lost_writes", count }];
  return occurred.slice(0, 1).map(({ check, at }) => ({ kind: "violation", check, at }));
}

/**
 * Returns claims about the leaders and, if none of them can commit, about the election.
 * @param {Scene} scene
 * @returns {Claim[]}
 */
function leadershipClaims(scene) {
  const { run, t } = scene;
  if (!run.roles.length) return [];

  const splitBrains = run.splitBrains.filter(({ from, until }) => from <= t && t < until);
  if (splitBrains.length) {
    const nodes = run.nodes.filter((node) => splitBrains.some((span) => span.nodes.includes(node)));
    /** @type {Claim[]} */
    const takeover = nodes.includes(run.scene.standby) ? [{ kind: "takeover", node: run.scene.standby }] : [];
    return [...takeover, { kind: "split_brain", nodes }];
  }

  const tenures = run.tenures.filter(({ from, until }) => from <= t && t < until);
  const stale = tenures.filter(({ staleFrom }) => staleFrom <= t);
  const current = tenures.filter((tenure) => !stale.includes(tenure));
  const claims = current.length ? [leaderClaim(scene, current)] : leaderDownClaims(scene);
  if (!current.length || claims[0].kind === "leader_without_quorum") claims.push(...electionClaims(scene, tenures));
  return stale.length ? [...claims, staleLeaderClaim(scene, stale)] : claims;
}

/**
 * Returns the claim about the leaders that have not been replaced.
 * @param {Cluster} cluster
 * @param {Tenure[]} tenures
 * @returns {Claim}
 */
function leaderClaim({ run, t, states, blockedLinks }, tenures) {
  const nodes = [...new Set(tenures.map(({ node }) => node))].sort((a, b) => a - b);
  if (nodes.length > 1 || tenures.length < run.scene.shards) return { kind: "leaders", nodes };

  const [{ node, term, from }] = tenures;
  /** @param {number} peer */
  const isReachable = (peer) => peer === node || (states.get(peer).stop === null && isLinked(blockedLinks, node, peer));
  const quorum = missingQuorum(run, run.nodes.filter(isReachable), t);
  if (quorum) return { kind: "leader_without_quorum", node, term, ...quorum };

  const isNew = t < from + NEW_LEADER_MS && run.tenures.some((other) => other.from < from);
  if (isNew && run.hasElections) return { kind: "elected", node, term };

  const { standby } = run.scene;
  const site = run.sites[run.siteOfHost.get(node)];
  if (standby !== null && !site.standby && node !== site.nodes[0]) {
    return { kind: "local_takeover", node, term, site: site.name, standby, isNew };
  }
  return { kind: isNew ? "new_leader" : "leader", node, term };
}

/**
 * @param {Set<string>} blockedLinks
 * @param {number} a
 * @param {number} b
 */
const isLinked = (blockedLinks, a, b) => !blockedLinks.has(`${a} ${b}`) && !blockedLinks.has(`${b} ${a}`);

/**
 * Returns a claim if the latest leader crashed while it was leader, and is still down.
 * @param {Cluster} cluster
 * @returns {Claim[]}
 */
function leaderDownClaims({ run, t }) {
  const { node, term, until } = run.tenures.findLast(({ from }) => from <= t) ?? {};
  const isDown = run.downtimes.some(
    (span) => span.node === node && span.kind === "down" && span.from === until && until <= t && t < span.until,
  );
  return isDown ? [{ kind: "leader_down", node, term }] : [];
}

/**
 * Returns the candidates that can win an election or, if there are none, which nodes lack a leader.
 * @param {Cluster} cluster
 * @param {Tenure[]} tenures
 * @returns {Claim[]}
 */
function electionClaims({ run, t, sides, states }, tenures) {
  const running = sides.map((side) => side.filter((node) => states.get(node).stop === null));
  const majority = run.isRaft ? running.find((side) => !missingQuorum(run, side, t)) : undefined;
  const candidates = (majority ?? []).map((node) => states.get(node)).filter(({ isCandidate }) => isCandidate);
  const term = Math.max(...candidates.map((state) => state.term));
  if (candidates.length) {
    return [
      { kind: "election", term, nodes: candidates.filter((state) => state.term === term).map(({ node }) => node) },
    ];
  }

  if (!tenures.length) return [{ kind: "no_leader" }];
  return majority && !tenures.some(({ node }) => majority.includes(node))
    ? [{ kind: "leaderless_majority", nodes: majority }]
    : [];
}

/**
 * Returns the claim about leaders that another node has replaced. `acknowledged` counts the operations that were
 * invoked since then and that they acknowledged. It is null if there are several shards, because the history does not
 * record an operation's shard.
 * @param {Cluster} cluster
 * @param {Tenure[]} tenures
 * @returns {Claim}
 */
function staleLeaderClaim({ run, t }, tenures) {
  /** @param {Operation} operation */
  const byStaleLeader = ({ by, start, end }) =>
    end <= t && tenures.some(({ node, staleFrom }) => by === node && start > staleFrom);
  const nodes = [...new Set(tenures.map(({ node }) => node))].sort((a, b) => a - b);
  return {
    kind: "stale_leaders",
    nodes,
    term: tenures[0].term,
    acknowledged: run.scene.shards > 1 ? null : run.scene.receipts.filter(byStaleLeader).length,
  };
}

/**
 * Returns claims about the clients that are not served.
 * @param {Scene} scene
 * @returns {Claim[]}
 */
function availabilityClaims(scene) {
  const { run, t, blockedLinks, states } = scene;
  const stall = run.stalls.find(({ from, until }) => from < t && t < until);
  if (stall) return [{ kind: "stall", nodes: stall.nodes }];

  const { standby } = run.scene;
  const primaries = [...states.values()].filter(({ leaderFraction }) => leaderFraction > 0);
  if (primaries.length && primaries.every(({ node }) => blockedLinks.has(`${node} ${standby}`))) {
    return [{ kind: "standby_isolated", node: standby }];
  }

  const sites = run.sites
    .filter(({ clients }) => clients.length)
    .map((site) => ({ name: site.name, ...missingQuorumAt(scene, site) }))
    .filter(({ voters }) => voters);
  if (!sites.length) return [];
  return [
    {
      kind: "no_quorum",
      sites: sites.map(({ name }) => name),
      votes: Math.max(...sites.map(({ votes }) => votes)),
      voters: sites[0].voters,
    },
  ];
}

/**
 * Returns `{ votes, voters }` for the largest side that a site's clients can reach if no such side is a quorum, and
 * null otherwise. Also returns null for a run that violated safety, because its system may commit without a quorum.
 * @param {Cluster} cluster
 * @param {SiteData} site
 */
export function missingQuorumAt({ run, t, sides, states, blockedLinks }, { client_host: host }) {
  if (run.safetyViolations.length) return null;
  const running = sides.map((side) => side.filter((node) => states.get(node).stop === null));
  const reachable = running.filter((side) => side.some((node) => isLinked(blockedLinks, host, node)));
  const missing = [[], ...reachable].map((side) => missingQuorum(run, side, t));
  return missing.includes(null) ? null : missing.reduce((a, b) => (b.votes > a.votes ? b : a));
}

/**
 * Returns claims about the crashed and the paused nodes, except those for which `isOmitted` is true.
 * @param {Cluster} cluster
 * @param {(node: number) => boolean} [isOmitted]
 * @returns {Claim[]}
 */
function stoppedNodeClaims({ run, states }, isOmitted = () => false) {
  const kinds = /** @type {const} */ (["down", "paused"]);
  const claims = kinds.map((kind) => ({
    kind,
    nodes: run.nodes.filter((node) => states.get(node).stop === kind && !isOmitted(node)),
  }));
  return claims.filter(({ nodes }) => nodes.length);
}

/**
 * Returns a claim about the blocked links, if there are any. A link counts if either direction is blocked.
 * @param {Cluster} cluster
 * @returns {Claim[]}
 */
function networkClaims({ run, sides, blockedLinks }) {
  if (sides.length > 1) return [{ kind: "partition" }];
  const count = run.nodes.flatMap((a) => run.nodes.filter((b) => a < b && !isLinked(blockedLinks, a, b))).length;
  if (count) return [{ kind: "links_down", count }];
  return blockedLinks.size ? [{ kind: "client_links_down" }] : [];
}

/**
 * @param {number} count
 * @param {string} singular
 * @param {string} plural
 */
const choose = (count, singular, plural) => (count === 1 ? singular : plural);
/**
 * @param {Run} run
 * @param {number[]} nodes
 */
const formatNodes = (run, nodes) => formatList(nodes.map(run.name));
/** @param {Operation[]} purchases */
const formatBuyers = (purchases) => formatList(purchases.map(({ clientName }) => clientName));
/**
 * @param {VoteCount} count
 * @param {Run} run
 */
const formatVotes = ({ votes, voters }, run) =>
  `${votes} of ${formatCount(voters, run.scene.featured ? "server" : "voter")}`;
/**
 * @param {VoteCount} quorum
 * @param {Run} run
 */
const formatNoQuorum = (quorum, run) =>
  quorum.votes
    ? `${formatVotes(quorum, run)} ${choose(quorum.votes, "is", "are")} not a quorum`
    : "no quorum is reachable";
/**
 * Returns a term in parentheses. Terms are omitted for systems other than Raft, in which they decide no election.
 * @param {number} term
 * @param {Run} run
 */
const formatTerm = (term, run) => (run.isRaft ? ` (term ${term})` : "");

/**
 * The tone and the sentence of each kind of claim. The tone is `bad` for a safety violation, `good` for a receipt and
 * `grey` for unavailability.
 * @type {ClaimSentences}
 */
const CLAIM_SENTENCES = {
  conflict: ["bad", ({ operations }) => `Conflicting acknowledgements: ${formatList(operations.map(formatReceipt))}.`],
  lost_write: [
    "bad",
    ({ operations: [write, proof] }) =>
      `The acknowledged write ${formatReceipt(write)} is lost: ${proof.clientName} later finds that ${formatObservation(proof)}.`,
  ],
  lost_writes: [
    "bad",
    ({ count }) => `${formatCount(count, "acknowledged write")} ${choose(count, "was", "were")} lost.`,
  ],
  violation: ["bad", ({ check, at }) => `The ${formatCheckName(check)} check failed at ${formatSeconds(at)}.`],
  takeover: ["bad", () => "The standby has taken over."],
  local_takeover: [
    "",
    ({ node, site, standby }, run) =>
      `${run.name(node)} has taken over: servers in the ${site} come before the standby, ${run.name(standby)}.`,
  ],
  split_brain: [
    "bad",
    ({ nodes }, run) =>
      `Split-brain: ${formatNodes(run, nodes)} ${nodes.length === 2 ? "both" : "all"} acknowledge writes as ${run.leaderLabel}.`,
  ],
  leader: ["", ({ node, term }, run) => `${run.name(node)} is the ${run.leaderLabel}${formatTerm(term, run)}.`],
  new_leader: ["", ({ node }, run) => `${run.name(node)} is the new ${run.leaderLabel}.`],
  elected: ["", ({ node, term }, run) => `${run.name(node)} has won the election for term ${term}.`],
  leaders: [
    "",
    ({ nodes }, run) =>
      `${formatNodes(run, nodes)} ${choose(nodes.length, "is", "are each")} ${run.leaderLabel}${run.scene.shards > 1 ? " for some keys" : ""}.`,
  ],
  leader_without_quorum: [
    "grey",
    (claim, run) =>
      `The leader, ${run.name(claim.node)}${formatTerm(claim.term, run)}, reaches only ${formatVotes(claim, run)}.`,
  ],
  leader_down: [
    "",
    ({ node, term }, run) => `The ${run.leaderLabel}, ${run.name(node)}${formatTerm(term, run)}, has crashed.`,
  ],
  election: [
    "",
    ({ nodes, term }, run) =>
      `Election: ${formatNodes(run, nodes)} ${choose(nodes.length, "requests", "request")} votes for term ${term}.`,
  ],
  no_leader: [
    "grey",
    (_, run) => `There is no ${run.leaderLabel}${run.isRaft ? " until a node wins an election" : ""}.`,
  ],
  leaderless_majority: ["grey", () => "The majority has not elected a leader yet."],
  stale_leaders: [
    "grey",
    ({ nodes, term, acknowledged }, run) => {
      const subject =
        nodes.length === 1
          ? `${formatNodes(run, nodes)}${formatTerm(term, run)} still claims to be ${run.leaderLabel}`
          : `${formatNodes(run, nodes)} still claim to be ${run.leaderLabel}`;
      if (acknowledged === null) return `${subject} for some keys.`;
      const operations = acknowledged ? formatCount(acknowledged, "operation") : "nothing so far";
      return `${subject} and ${choose(nodes.length, "has", "have")} acknowledged ${operations}.`;
    },
  ],
  stall: ["grey", ({ nodes }, run) => `A connected majority (${formatNodes(run, nodes)}) is not serving its clients.`],
  standby_isolated: ["", () => "The standby receives no heartbeats from the primary."],
  no_quorum: [
    "grey",
    (claim, run) =>
      `${formatList(claim.sites.map(capitalizeSentence))} cannot ${run.scene.featured ? "sell" : "write"}: ${formatNoQuorum(claim, run)}.`,
  ],
  down: ["", ({ nodes }, run) => `${formatNodes(run, nodes)} ${choose(nodes.length, "has", "have")} crashed.`],
  paused: ["", ({ nodes }, run) => `${formatNodes(run, nodes)} ${choose(nodes.length, "is", "are")} paused.`],
  partition: ["", () => "The network is partitioned."],
  links_down: ["", ({ count }) => `${formatCount(count, "link")} between nodes ${choose(count, "is", "are")} down.`],
  client_links_down: ["", () => "Some clients are disconnected from some nodes."],
  running: ["", () => "All nodes are running."],
  wants: ["", ({ purchase }) => `${purchase.clientName} wants seat ${purchase.seat}.`],
  waits: [
    "grey",
    ({ purchase, quorum }, run) =>
      `${purchase.clientName} must wait${quorum ? `: ${formatNoQuorum(quorum, run)}` : ""}.`,
  ],
  receipt: ["good", ({ purchase }) => `${purchase.clientName} has a receipt for ${purchase.seat}.`],
  no_receipt: ["grey", ({ purchase }) => `${purchase.clientName} has no receipt.`],
  taken: ["", ({ purchase }, run) => `${purchase.clientName} is told: already sold to ${run.buyerOf(purchase.found)}.`],
  minority_entry: [
    "grey",
    (claim, run) => `${claim.purchase.clientName}'s purchase is on only ${formatVotes(claim, run)}: no receipt.`,
  ],
  deleted_entry: [
    "",
    ({ purchase, nodes }, run) =>
      `${formatNodes(run, nodes)} ${choose(nodes.length, "has", "have")} deleted ${purchase.clientName}'s purchase, which had no receipt.`,
  ],
  concurrent_leaders: [
    "",
    ({ nodes }, run) => `${formatNodes(run, nodes)} ${nodes.length === 2 ? "both" : "all"} act as ${run.leaderLabel}.`,
  ],
  sold_once: ["good", ({ purchase }) => `Seat ${purchase.seat} is sold once: to ${purchase.clientName}.`],
  oversold: [
    "bad",
    ({ purchases }) =>
      `Seat ${purchases[0].seat} is sold ${formatTimes(purchases.length)}: to ${formatBuyers(purchases)}.`,
  ],
  overwritten: [
    "bad",
    ({ winner, losers, isLaterWrite }) =>
      `${isLaterWrite ? "The later write wins: the" : "The"} servers keep ${winner.clientName}'s purchase. ` +
      `${formatList(losers.map(({ clientName }) => `${clientName}'s`))} ${choose(losers.length, "receipt", "receipts")} for ${winner.seat} ${choose(losers.length, "is", "are")} invalid.`,
  ],
};

/**
 * Renders a claim about `run` as `{ text, tone }`.
 * @template {ClaimKind} Kind
 * @param {Claim<Kind>} claim
 * @param {Run} run
 * @returns {TonedText}
 */
export function renderClaim(claim, run) {
  const [tone, render] = CLAIM_SENTENCES[claim.kind];
  return { text: render(claim, run), tone };
}
