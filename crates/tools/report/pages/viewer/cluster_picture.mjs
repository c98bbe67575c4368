// The picture of a run at one time: as a `ClusterDiagram`, as SVG shapes and as text. Nothing here needs a browser.

import { layoutCluster } from "#viewer/cluster_layout.mjs";
import { countCopies, isRefused, MAX_LOG_ENTRIES } from "#viewer/cluster_logs.mjs";
import { messagesAt } from "#viewer/cluster_messages.mjs";
import { LOG_LINES } from "#viewer/cluster_node_painter.mjs";
import { describeDiagram, paintCluster } from "#viewer/cluster_painter.mjs";
import { sceneAt } from "#viewer/cluster_scene.mjs";
import { formatReceipt } from "#viewer/format.mjs";
import { animationTimingAt } from "#viewer/playback_speed.mjs";

/** @import { SiteData } from "#json" */
/** @import { LogRecord, Run } from "#viewer/types/model.d.ts" */
/** @import { FrameOptions, NodeStatus, Scene } from "#viewer/types/cluster.d.ts" */
/** @import { ClusterDiagram, DiagramClient, DiagramEntry, DiagramNode } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { DiagramSize, DiagramTheme, TonedText } from "#viewer/types/cluster_diagram.d.ts" */

/**
 * The colours of the pages' light theme, for a picture that has no stylesheet.
 * @type {DiagramTheme}
 */
export const LIGHT_THEME = {
  ink: "#1a2230",
  faint: "#525d6e",
  line: "#d3d9e2",
  well: "#f3f5f8",
  paper: "#ffffff",
  accent: "#0b57a4",
  good: "#0a6b4b",
  bad: "#b3261e",
};

/** Simulated time in ms for which a commit is pointed out. */
const RECENT_COMMIT_MS = 1500;
/** The number of applied writes beside a node, if the run is not a sale. */
const RECENT_WRITES = 2;

/**
 * Draws a run at time `t` as a `g` element. The run must have been passed to `withSceneIndexes` and
 * `assignFeaturedSale`.
 * @param {Run} run
 * @param {number} t
 * @param {DiagramSize & { speed?: number, theme?: DiagramTheme, hidesAvailability?: boolean }} options See
 * `FrameOptions` for the speed. Hide which sites are unavailable while that is the question.
 */
export function drawCluster(run, t, { speed = 0, theme = LIGHT_THEME, hidesAvailability = false, ...size }) {
  const { diagram } = frameAt(run, t, { speed });
  if (hidesAvailability) {
    for (const site of diagram.sites) site.isUnavailable = false;
  }
  return paintCluster(diagram, layoutCluster(diagram, size), theme);
}

/**
 * Describes the picture at time `t` for a screen reader.
 * @param {Run} run
 * @param {number} t
 */
export const describeCluster = (run, t) => describeDiagram(frameAt(run, t, { speed: 0 }).diagram);

/**
 * Returns the diagram and the caption of a run at time `t`.
 * @param {Run} run
 * @param {number} t
 * @param {FrameOptions} options
 * @returns {{ diagram: ClusterDiagram, caption: TonedText[] }}
 */
export function frameAt(run, t, options) {
  const { flightMs, fadeMs, receiptMs } = animationTimingAt(options.speed);
  const scene = sceneAt(run, t, showsWholeLogs(run) ? RECENT_COMMIT_MS : receiptMs);

  const sites = run.sites.map((site) => ({
    name: site.name,
    nodes: site.nodes.map((node) => diagramNode(scene, node, fadeMs)),
    clients: chooseClients(scene, site, options).map((client) => diagramClient(scene, client, fadeMs)),
    isUnavailable: site.nodes.length > 0 && site.nodes.every((node) => scene.unavailable.has(node)),
  }));
  const diagram = {
    sites,
    blockedLinks: scene.links,
    messages: messagesAt(run, t, { ...options, flightMs }),
    logColumns: showsWholeLogs(run) ? run.scene.logs.highestIndex : undefined,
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
 * @param {number} fadeMs
 * @returns {DiagramNode}
 */
function diagramNode(scene, node, fadeMs) {
  const { run, t } = scene;
  const status = scene.states.get(node);
  const role = roleOf(status);
  return {
    id: node,
    name: run.name(node),
    role,
    detail: detailOf(run, status),
    fault: status.stop === "down" ? "crashed" : status.stop,
    counter: run.isRaft && role === "leader" ? counterOf(scene, node) : null,
    log: diagramEntries(scene, scene.logs.get(node) ?? []),
    crownOpacity: fadeIn(t - status.since, fadeMs),
  };
}

/** @param {NodeStatus} status */
function roleOf({ leaderFraction, isCandidate }) {
  if (leaderFraction > 0) return leaderFraction < 1 ? "partial leader" : "leader";
  return isCandidate ? "candidate" : "follower";
}

/**
 * @param {Run} run
 * @param {NodeStatus} status
 */
function detailOf({ scene, isRaft, leaderLabel }, { node, leaderFraction, term, lowestTerm }) {
  if (scene.standby !== null) {
    if (leaderFraction > 0) return leaderLabel;
    return node === scene.standby ? "standby" : "";
  }

  // In a sale, terms matter only in elections.
  if (term === null || (scene.featured && !isRaft)) return "";
  return lowestTerm < term ? `term ${lowestTerm}–${term}` : `term ${term}`;
}

/**
 * Returns how many nodes store a leader's newest entry, until shortly after the leader has committed it.
 * @param {Scene} scene
 * @param {number} leader
 * @returns {TonedText | null}
 */
function counterOf({ run, t, logs, states }, leader) {
  const entry = logs.get(leader).findLast(({ state }) => state !== "deleted");
  if (!entry || (run.scene.featured && isRefused(run.scene.logs, entry.operation))) return null;

  const { copies, voters, quorum } = countCopies(run, entry, t);
  const text = `${Math.min(copies, quorum)} of ${voters}`;
  if (entry.state === "uncommitted") return { text, tone: "" };

  const { since, term } = states.get(leader);
  const commit = run.commits.get(leader).find((commit) => commit.t >= since && commit.index >= entry.index);
  const isRecent = entry.term === term && commit && t < commit.t + RECENT_COMMIT_MS;
  return isRecent ? { text: `${text} ✓`, tone: "good" } : null;
}

/**
 * @param {Scene} scene
 * @param {LogRecord[]} log
 * @returns {DiagramEntry[]}
 */
function diagramEntries({ run, seat }, log) {
  const { featured } = run.scene;
  if (!featured) {
    if (run.isRaft) return log.map(({ index, term, state }) => ({ index, term, state }));
    return log
      .slice(-RECENT_WRITES)
      .map(({ operation, state }) => ({ text: operation.request ?? formatReceipt(operation), state, isMuted: true }));
  }

  const entries = log.map(({ operation, state }) => {
    const { key, clientName } = operation;
    if (isRefused(run.scene.logs, operation)) return { text: `${clientName}: taken`, state, isMuted: true };
    return { text: `${operation.seat} ${clientName}`, state, isMuted: key !== seat && key !== featured.key };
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
function chooseClients({ run, t, tickets, pair }, { clients }, { showsIdleCustomers }) {
  const { featured, sale } = run.scene;
  /** @param {number[]} preferred */
  const preferring = (preferred) => [...new Set([...preferred, ...clients])].filter((id) => clients.includes(id));
  /** @param {{ client: number }[]} items */
  const clientsOf = (items) => items.map(({ client }) => client);

  if (showsWholeLogs(run)) {
    const newestFirst = run.operations.filter(({ start }) => start <= t).sort((a, b) => b.start - a.start);
    return preferring(clientsOf(newestFirst)).slice(0, 1);
  }
  if (!featured) return preferring(clientsOf(pair?.operations ?? []));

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
