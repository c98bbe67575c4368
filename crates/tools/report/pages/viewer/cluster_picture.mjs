// The picture of a run at one time, as a `ClusterDiagram`. Nothing here needs a browser.

import { countVotes, timerAt } from "#viewer/cluster_causes.mjs";
import { countCopies, countVoters, isRefused, MAX_LOG_ENTRIES } from "#viewer/cluster_logs.mjs";
import { messagesAt } from "#viewer/cluster_messages.mjs";
import { LOG_LINES } from "#viewer/cluster_node_painter.mjs";
import { sceneAt } from "#viewer/cluster_scene.mjs";
import { DIMMED_OPACITY } from "#viewer/cluster_shapes.mjs";
import { formatReceipt, formatTimes } from "#viewer/format.mjs";
import { animationTimingAt } from "#viewer/playback_speed.mjs";

/** @import { Layer, SiteData } from "#json" */
/** @import { LogRecord, Run } from "#viewer/types/model.d.ts" */
/** @import { FrameOptions, NodeStatus, Scene } from "#viewer/types/cluster.d.ts" */
/** @import { ClusterDiagram, DiagramClient, DiagramEntry, DiagramNode } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { TonedText } from "#viewer/types/cluster_diagram.d.ts" */

/** @type {Layer[]} */
export const ALL_LAYERS = ["logs", "copies", "heartbeats", "timers", "votes", "terms"];
/** Simulated time in ms for which a commit is pointed out. */
const RECENT_COMMIT_MS = 1500;
/** Simulated time in ms for which a new leader keeps the votes or the timeout that caused its takeover. */
const RECENT_TAKEOVER_MS = 400;
/** The number of applied writes beside a node, if the run is not a sale. */
const RECENT_WRITES = 2;

/**
 * Returns the diagram and the caption of a run at time `t`. The run must have been passed to `withSceneIndexes` and
 * `assignFeaturedSale`.
 * @param {Run} run
 * @param {number} t
 * @param {FrameOptions} options
 * @returns {{ diagram: ClusterDiagram, caption: TonedText[] }}
 */
export function frameAt(run, t, options) {
  const { flightMs, fadeMs, receiptMs } = animationTimingAt(options.speed);
  const { since = t, focus = [] } = options;
  // Like the messages, the responses since the start of a slide stay in the picture.
  const scene = sceneAt(run, t, showsWholeLogs(run) ? RECENT_COMMIT_MS : Math.max(receiptMs, t - since));
  const layers = options.layers ?? ALL_LAYERS;
  if (options.hidesRequests) scene.tickets = [];

  /** @param {string} name */
  const isDimmed = (name) => focus.length > 0 && !focus.includes(name);
  /** @type {<Part extends { name: string }>(part: Part) => Part} */
  const withEmphasis = (part) => ({ ...part, isDimmed: isDimmed(part.name) });
  const sites = run.sites.map((site) => ({
    name: site.name,
    nodes: site.nodes.map((node) => withEmphasis(diagramNode(scene, node, { layers, since, fadeMs }))),
    clients: chooseClients(scene, site, options).map((client) => withEmphasis(diagramClient(scene, client, fadeMs))),
    isUnavailable: site.nodes.length > 0 && site.nodes.every((node) => scene.unavailable.has(node)),
  }));

  const messages = messagesAt(scene, { ...options, layers, flightMs });
  for (const message of messages) {
    const { node, client } = message.from;
    const sender = node === undefined ? run.clientName(client) : run.name(node);
    if (isDimmed(sender)) message.opacity = DIMMED_OPACITY;
  }

  const conflicts = scene.tickets.filter(({ tone }) => tone === "bad").length;
  const diagram = {
    sites,
    blockedLinks: scene.links,
    messages,
    conflictLabel: run.scene.featured ? `sold ${formatTimes(conflicts)}` : "conflict",
    logColumns: showsWholeLogs(run) && layers.includes("logs") ? run.scene.logs.highestIndex : undefined,
  };
  return { diagram, caption: scene.caption };
}

/** @param {Run} run */
const showsWholeLogs = ({ isRaft, scene }) => isRaft && !scene.featured && scene.logs.highestIndex <= MAX_LOG_ENTRIES;

/**
 * Returns the opacity of something that appeared `ageMs` ago, or undefined once it is opaque.
 * @param {number} ageMs
 * @param {number} fadeMs
 */
const fadeIn = (ageMs, fadeMs) => (ageMs < fadeMs ? 1 - (1 - ageMs / fadeMs) ** 3 : undefined);

/**
 * @param {Scene} scene
 * @param {number} node
 * @param {{ layers: Layer[], since: number, fadeMs: number }} options
 * @returns {DiagramNode}
 */
function diagramNode(scene, node, { layers, since, fadeMs }) {
  const { run, t } = scene;
  const status = scene.states.get(node);
  const role = roleOf(status);
  const isLeader = status.leaderFraction > 0;
  const showsTakeover = isLeader && status.since >= Math.min(since, t - RECENT_TAKEOVER_MS);

  // Without elections, only some nodes are next in line to take over.
  const canTimeOut = run.hasElections || isStandby(run, node) || showsTakeover;
  const hasTimer = layers.includes("timers") && canTimeOut && !status.stop && (!isLeader || showsTakeover);
  const timer = hasTimer ? timerAt(run, node, t) : null;

  const showsVotes = layers.includes("votes") && (role === "candidate" || (showsTakeover && run.hasElections));
  const showsCopies = (layers.includes("logs") || layers.includes("copies")) && role === "leader" && run.isRaft;
  const votes = showsVotes ? votesBadge(scene, status) : null;
  const copies = showsCopies ? copiesBadge(scene, node) : null;
  /** @type {TonedText | null} */
  const timeout = timer === 1 ? { text: "timeout", tone: "warn" } : null;
  const isJustElected = t < status.since + RECENT_TAKEOVER_MS;
  return {
    id: node,
    name: run.name(node),
    role,
    ...detailOf(run, status, layers),
    fault: status.stop === "down" ? "crashed" : status.stop,
    badge: (isJustElected ? (votes ?? copies) : (copies ?? votes)) ?? timeout,
    timer,
    log: layers.includes("logs") ? diagramEntries(scene, scene.logs.get(node) ?? []) : [],
    crownOpacity: fadeIn(t - status.since, fadeMs),
  };
}

/** @param {NodeStatus} status */
function roleOf({ leaderFraction, isCandidate }) {
  if (leaderFraction > 0) return leaderFraction < 1 ? "partial leader" : "leader";
  return isCandidate ? "candidate" : "follower";
}

/**
 * Returns whether a node of dual-primary is the first of its site to take over from another site.
 * @param {Run} run
 * @param {number} node
 */
const isStandby = ({ scene, sites }, node) =>
  scene.standby !== null && sites.some(({ standby, nodes }) => standby && nodes[0] === node);

/**
 * @param {Run} run
 * @param {NodeStatus} status
 * @param {Layer[]} layers
 * @returns {Pick<DiagramNode, "detail" | "term">}
 */
function detailOf(run, { node, leaderFraction, isCandidate, term, lowestTerm }, layers) {
  const { scene, isRaft, leaderLabel } = run;
  if (isStandby(run, node) && leaderFraction === 0) return { detail: "standby" };

  // In a sale, terms matter only in elections.
  const hasTerms = scene.standby === null && (isRaft || !scene.featured);
  if (hasTerms && term !== null && layers.includes("terms")) {
    return { detail: lowestTerm < term ? `term ${lowestTerm}–${term}` : `term ${term}`, term };
  }
  if (leaderFraction > 0) return { detail: leaderLabel };
  return { detail: isCandidate ? "candidate" : "" };
}

/**
 * Returns a count of votes or copies, with the number that is needed while it is too low.
 * @param {number} count
 * @param {[singular: string, plural: string]} noun
 * @param {{ voters: number, quorum: number }} cluster
 */
const formatProgress = (count, [singular, plural], { voters, quorum }) =>
  count < quorum ? `${count} ${count === 1 ? singular : plural}, ${quorum} needed` : `${count} of ${voters} ${plural}`;

/**
 * Returns how many votes a candidate or a new leader has received.
 * @param {Scene} scene
 * @param {NodeStatus} status
 * @returns {TonedText | null}
 */
function votesBadge({ run, t }, status) {
  const hasWon = status.leaderFraction > 0;
  const votes = countVotes(run, status, t);
  const cluster = countVoters(run, t);
  // Some systems do not record their votes.
  if (!run.events.names.includes("vote") || (hasWon && votes < cluster.quorum)) return null;

  return { text: `${formatProgress(votes, ["vote", "votes"], cluster)}${hasWon ? " ✓" : ""}`, tone: "vote" };
}

/**
 * Returns whether an entry of a sale is for neither the featured seat nor the one that is on sale.
 * @param {Scene} scene
 * @param {LogRecord} entry
 */
const isForOtherSeat = ({ run: { scene }, seat }, { operation }) =>
  Boolean(scene.featured) && operation.key !== seat && operation.key !== scene.featured.key;

/**
 * Returns how many nodes store a leader's newest entry, until shortly after the leader has committed it.
 * @param {Scene} scene
 * @param {number} leader
 * @returns {TonedText | null}
 */
function copiesBadge(scene, leader) {
  const { run, t, logs, states } = scene;
  const entry = logs.get(leader).findLast((entry) => entry.state !== "deleted" && !isForOtherSeat(scene, entry));
  if (!entry || (run.scene.featured && isRefused(run.scene.logs, entry.operation))) return null;

  const { copies, ...cluster } = countCopies(run, entry, t);
  const text = formatProgress(copies, ["copy", "copies"], cluster);
  if (entry.state === "uncommitted") return { text, tone: "" };

  const { since, term } = states.get(leader);
  const commit = run.commits.get(leader).find((commit) => commit.t >= since && commit.index >= entry.index);
  const isRecent = entry.term === term && commit && t < commit.t + RECENT_COMMIT_MS;
  return isRecent ? { text: `${copies} of ${cluster.voters} copies ✓`, tone: "good" } : null;
}

/**
 * @param {Scene} scene
 * @param {LogRecord[]} log
 * @returns {DiagramEntry[]}
 */
function diagramEntries(scene, log) {
  const { run } = scene;
  const { featured } = run.scene;
  if (!featured) {
    if (run.isRaft) return log.map(({ index, term, state }) => ({ index, term, state }));
    return log
      .slice(-RECENT_WRITES)
      .map(({ operation, state }) => ({ text: formatReceipt(operation), state, isMuted: true }));
  }

  const entries = log.map((entry) => {
    const { operation, state } = entry;
    const { clientName } = operation;
    if (isRefused(run.scene.logs, operation)) return { text: `${clientName}: taken`, state, isMuted: true };
    return { text: `${operation.seat} ${clientName}`, state, isMuted: isForOtherSeat(scene, entry) };
  });
  // Other entries must not displace those that decide who owns the seat.
  const kept = entries.toSorted((a, b) => Number(b.isMuted) - Number(a.isMuted)).slice(-LOG_LINES);
  return entries.filter((entry) => kept.includes(entry));
}

/**
 * Returns the clients of a site that may be drawn, the most important first. Their number is the same at all times.
 * @param {Scene} scene
 * @param {SiteData} site
 * @param {FrameOptions} options
 */
function chooseClients({ run, t, tickets, pair, loss }, { clients }, { showsIdleCustomers }) {
  const { featured, sale } = run.scene;
  /** @param {number[]} preferred */
  const preferring = (preferred) => [...new Set([...preferred, ...clients])].filter((id) => clients.includes(id));
  /** @param {{ client: number }[]} items */
  const clientsOf = (items) => items.map(({ client }) => client);

  if (showsWholeLogs(run)) {
    const newestFirst = run.operations.filter(({ start }) => start <= t).sort((a, b) => b.start - a.start);
    return preferring(clientsOf(newestFirst)).slice(0, 1);
  }
  if (!featured) return preferring(clientsOf((loss ?? pair)?.operations ?? []));

  const receipts = tickets.filter(({ tone }) => tone === "good" || tone === "bad");
  const ranked = preferring(clientsOf([...receipts, ...tickets, ...featured.purchases]));
  if (showsIdleCustomers) return ranked;

  const counts = sale.customersBySeat.map((customers) => clients.filter((client) => customers.has(client)).length);
  return ranked.slice(0, Math.max(1, ...counts));
}

/**
 * @param {Scene} scene
 * @param {number} client
 * @param {number} fadeMs
 * @returns {DiagramClient}
 */
function diagramClient({ run, t, tickets }, client, fadeMs) {
  const ticket = tickets.find((candidate) => candidate.client === client);
  return {
    id: client,
    // Beside whole logs, one figure stands for all clients of the site.
    name: showsWholeLogs(run) ? "client" : run.clientName(client),
    ticket: ticket && { ...ticket, opacity: fadeIn(t - ticket.since, fadeMs) },
  };
}
