// Computes the contents of the ring diagram at a given time, as a pure function of the recorded run.
import { lowerBound } from "./decode.mjs";
import { partitionSides } from "./run_model.mjs";
import { indexSale, isSaleMessage, isSold, saleSceneAt } from "./seat_sale.mjs";
import { formatCount, formatList, formatSeconds } from "./format.mjs";

/** Simulated time in ms after which an operation is shown as waiting. */
const WAIT_THRESHOLD_MS = 150;
/** Minimum simulated time in ms for which a pair of conflicting receipts stays visible. */
const MIN_CONFLICT_DISPLAY_MS = 900;

/** Builds the lookup tables that `sceneAt` needs. Call it once per run. */
export function indexScene(run) {
  const rolesOf = (node) => run.roles.filter((span) => span.node === node);
  const receipts = run.operations.filter(({ status }) => status === "ok").sort((a, b) => a.end - b.end);
  const certificatesOf = (check) => run.outcome.violations.filter((found) => found.check === check).map(({ certificate }) => certificate);
  const ofClient = new Map();
  for (const operation of [...run.operations].sort((a, b) => a.start - b.start)) {
    if (!ofClient.has(operation.client)) ofClient.set(operation.client, []);
    ofClient.get(operation.client).push(operation);
  }
  const clientOf = mapMessagesToClients(run, ofClient);
  return {
    roles: new Map(run.nodes.map((node) => [node, rolesOf(node)])),
    shards: run.scopes.filter((scope) => scope !== "all").length,
    receipts,
    ends: Float64Array.from(receipts, ({ end }) => end),
    ofClient,
    starts: new Map([...ofClient].map(([client, operations]) => [client, Float64Array.from(operations, ({ start }) => start)])),
    conflicts: conflictingPairs(run, certificatesOf("split_brain")),
    lost: certificatesOf("lost_write").map(({ at_ns }) => at_ns / 1e6).sort((a, b) => a - b),
    clientOf,
    sides: new Map(),
    sale: indexSale(run, clientOf),
    // Set by `assignFeaturedSale` if the runs are a sale.
    featured: null,
  };
}

/**
* Returns whether a message is shown by default. During a seat sale, only the messages of the displayed purchases are
* shown. In other runs, only the messages that had an effect are shown.
 */
export const isShownOnRing = ({ scene }, message) => (scene.featured ? isSaleMessage(scene, message) : !message.isRoutine);

/** Returns the pairs of conflicting operations, sorted by the time at which both had been acknowledged. */
function conflictingPairs(run, certificates) {
  const pairs = certificates.map(({ operations }) => operations.slice(0, 2).map((id) => run.byId.get(id)));
  const complete = pairs.filter((pair) => pair.length === 2 && pair.every(Boolean));
  return complete.map((operations) => ({ operations, at: Math.max(...operations.map(({ end }) => end)) })).sort((a, b) => a.at - b.at);
}

/**
* Maps messages to clients. A response that completes an operation belongs to that operation's client. Other messages
* are matched by their send time and site.
*/
function mapMessagesToClients(run, ofClient) {
  const siteOf = new Map(run.sites.filter(({ client_host }) => client_host !== null).map((site) => [site.client_host, site]));
  const [clientOf, lastSent] = [matchResponsesToClients(run, siteOf), new Map()];
  for (const message of run.messages) {
    if (siteOf.has(message.to) && message.cause && !clientOf.has(message)) clientOf.set(message, clientOf.get(message.cause));
    const site = siteOf.get(message.from);
    if (!site || clientOf.has(message)) continue;
    // Choose an operation that has sent nothing yet, or else the one whose last attempt is oldest.
    const open = site.clients.flatMap((client) => {
      const operations = ofClient.get(client) ?? [];
      return operations.filter(({ start, end }) => start <= message.sent && message.sent <= end);
    });
    const since = (operation) => lastSent.get(operation.id) ?? -Infinity;
    const oldest = open.reduce((best, operation) => (!best || since(operation) < since(best) ? operation : best), null);
    if (!oldest) continue;
    lastSent.set(oldest.id, message.sent);
    clientOf.set(message, oldest.client);
  }
  return clientOf;
}

/**
* Finds the responses that arrive exactly when an operation ends. Maps each such response, and the request that caused
* it, to the operation's client.
*/
function matchResponsesToClients(run, siteOf) {
  const clientOf = new Map();
  const ending = new Map();
  const key = (host, t) => `${host} ${t}`;
  for (const operation of run.operations) {
    const host = run.sites[run.siteOfClient.get(operation.client)]?.client_host;
    if (operation.status !== "ok" || host === undefined) continue;
    const at = key(host, operation.end);
    ending.set(at, [...(ending.get(at) ?? []), operation]);
  }
  for (const message of run.messages) {
    if (!siteOf.has(message.to) || message.delivery !== "delivered" || !message.cause) continue;
    const ended = ending.get(key(message.to, message.end)) ?? [];
    const match = ended.find(({ start }) => start <= message.cause.sent);
    if (!match) continue;
    ended.splice(ended.indexOf(match), 1);
    clientOf.set(message, match.client).set(message.cause, match.client);
  }
  return clientOf;
}

/** Returns the directed links that are blocked at time `t`, the resulting sides, and the faults responsible. */
function partitionAt(run, t) {
  const active = run.faults.filter((fault) => fault.links.length && fault.from <= t && t < fault.until
    && (fault.flaps.findLast(([at]) => at <= t)?.[1] ?? 1));
  const key = active.map(({ index }) => index).join();
  const { sides } = run.scene;
  if (!sides.has(key)) {
    const links = active.flatMap((fault) => fault.links);
    sides.set(key, { links, blockedLinks: new Set(links.map(([from, to]) => `${from} ${to}`)), sides: partitionSides({ links }, run.nodes) });
  }
  return { ...sides.get(key), active };
}

/** Returns the role, term and downtime of every node at time `t`. */
function nodesAt(run, t) {
  return new Map(run.nodes.map((node) => {
    const now = run.scene.roles.get(node).filter(({ from, until }) => from <= t && t < until);
    const leaderSpans = now.filter(({ role }) => role === "leader");
    const leaderFraction = leaderSpans.some(({ scope }) => scope === "all") ? 1 : leaderSpans.length / (run.scene.shards || 1);
    const stop = run.downtimes.findLast((span) => span.node === node && span.from <= t && t < span.until);
    return [node, {
      node, leaderFraction,
      since: Math.max(-Infinity, ...leaderSpans.map(({ from }) => from)),
      isCandidate: now.some(({ role }) => role === "candidate"),
      term: now.length ? Math.max(...now.map(({ term }) => term)) : null,
      stop: stop?.kind ?? null,
    }];
  }));
}

/** Returns the sides that cannot serve writes because they have no leader or no quorum. */
function unavailableSides(run, sides, states) {
  if (!run.roles.length) return [];
  return sides.filter((side) => {
    const alive = side.filter((node) => states.get(node).stop === null);
    return !alive.some((node) => states.get(node).leaderFraction > 0) || (run.isRaft && alive.length * 2 <= run.nodes.length);
  });
}

/** Returns a placeholder run, with hosts but no events, to show until results arrive. `note` is its caption. */
export function placeholderRun(system, sites, end, note) {
  let [node, client] = [0, 0];
  const numbered = sites.map(({ name, nodes, clients, standby }) => ({
    name, standby,
    nodes: Array.from({ length: nodes }, () => (node += 1)),
    clients: Array.from({ length: clients }, () => client++),
    client_host: null,
  }));
  const names = ["", ...Array.from({ length: node }, (_, index) => `n${index + 1}`)];
  return {
    system, note, end, names, sites: numbered, nodes: names.slice(1).map((_, index) => index + 1), name: (host) => names[host],
    outcome: { violations: [], conflicting_acks: 0 }, safetyChecks: [], minorityOutages: [], overlaps: [], stalls: [], faults: [],
    messages: [],
    operations: [], roles: [], downtimes: [], scopes: [], isRaft: false, byId: new Map(), clientName: () => null,
  };
}

/** Returns the scene at time `t`. `receiptMs` is the simulated time for which a receipt stays visible. */
export function sceneAt(run, t, receiptMs) {
  const { scene } = run;
  const { blockedLinks, sides, active } = partitionAt(run, t);
  const states = nodesAt(run, t);
  const empty = { run, t, blockedLinks, sides, active, states, unavailable: new Set(), waiting: [], receipts: [], pair: null, tickets: [], notes: [] };
  if (run.note) return { ...empty, caption: run.note, tone: "grey" };
  const unavailable = unavailableSides(run, sides, states);
  if (scene.featured) {
    const leaders = [...states.values()].filter(({ leaderFraction }) => leaderFraction > 0).map(({ node }) => node);
    return { ...empty, unavailable: new Set(unavailable.flat()), ...saleSceneAt(run, t, leaders) };
  }
  const waiting = [];
  for (const [client, operations] of scene.ofClient) {
    const open = operations[lowerBound(scene.starts.get(client), t + 1e-9) - 1];
    if (open && open.end > t && t - open.start > WAIT_THRESHOLD_MS) waiting.push({ client, fraction: (t - open.start) / (open.end - open.start) });
  }
  const receipts = scene.receipts.slice(lowerBound(scene.ends, t - receiptMs), lowerBound(scene.ends, t + 1e-9));
  const conflictsSoFar = scene.conflicts.filter(({ at }) => at <= t);
  const last = conflictsSoFar.at(-1);
  const pair = last && t < last.at + Math.max(MIN_CONFLICT_DISPLAY_MS, receiptMs * 2) ? last : null;
  const now = { ...empty, unavailable: new Set(unavailable.flat()), waiting, receipts, pair, conflicts: conflictsSoFar.length };
  const tickets = (pair?.operations ?? []).map((operation) => ({ client: operation.client, text: formatReceipt(operation), tone: "bad", since: pair.at }));
  return { ...now, tickets, ...captionOf(run, now) };
}

/** Returns the number of writes known to be lost by time `t`. */
const lostWritesAt = (run, t) => lowerBound(run.scene.lost, t + 1e-9);

/** Returns a one-line caption for a scene. `tone` is `bad` for a safety violation and `grey` for unavailability. */
function captionOf(run, { t, sides, active, states, unavailable, pair, conflicts }) {
  const named = (nodes) => formatList(nodes.map(run.name));
  const leaders = [...states.values()].filter(({ leaderFraction }) => leaderFraction > 0).map(({ node }) => node);
  if (pair) {
    const [a, b] = pair.operations;
    return { tone: "bad", caption: `Conflicting acknowledgements: ${formatReceipt(a)} and ${formatReceipt(b)}.` };
  }
  if (active.length === 0 && lostWritesAt(run, t)) return { tone: "bad", caption: `${formatCount(lostWritesAt(run, t), "acknowledged write")} ${lostWritesAt(run, t) === 1 ? "was" : "were"} lost.` };
  const overlap = run.overlaps.find(({ from, until }) => from <= t && t < until);
  if (overlap && !run.areOverlapsHarmless) {
    const more = conflicts ? ` ${formatCount(conflicts, "pair")} of acknowledged operations in conflict.` : "";
    return { tone: "bad", caption: `${named(overlap.nodes)} are both leader (split-brain).${more}` };
  }
  const oldest = overlap?.nodes.reduce((a, b) => (states.get(b).term < states.get(a).term ? b : a));
  const stale = overlap && `${run.name(oldest)} is a stale leader.`;
  const stall = run.stalls.find(({ from, until }) => from <= t && t < until);
  if (stall) return { tone: "grey", caption: `${named(stall.nodes)} are connected but are not serving any clients.` };
  if (sides.length > 1 && unavailable.size && leaders.length) {
    const waiting = sides.filter((nodes) => nodes.every((node) => unavailable.has(node)));
    const isQuorum = (side) => side.length * 2 > run.nodes.length;
    const [quorum, minority] = [waiting.find(isQuorum), waiting.findLast((side) => !isQuorum(side))];
    const reasons = [
      run.isRaft && minority && `${minority.length} of ${run.nodes.length} votes is not a quorum.`,
      run.isRaft && quorum && `${capitalize(formatSide(run, quorum))} has no leader yet.`,
      stale,
    ];
    return { tone: "grey", caption: [`${capitalize(formatSide(run, waiting.flat()))} must wait.`, ...reasons.filter(Boolean)].join(" ") };
  }
  const candidates = [...states.values()].filter(({ isCandidate }) => isCandidate);
  if (!leaders.length && run.roles.length) {
    return { tone: "grey", caption: candidates.length ? `${named(candidates.map(({ node }) => node))} ${candidates.length > 1 ? "request" : "requests"} votes.` : "There is no leader." };
  }
  const stopped = [...states.values()].filter(({ stop }) => stop === "down").map(({ node }) => node);
  const down = stopped.length ? ` ${named(stopped)} ${stopped.length > 1 ? "have" : "has"} crashed.` : "";
  if (stale) return { tone: "", caption: `${named(leaders.filter((node) => node !== oldest))} is the leader. ${stale}${down}` };
  const parts = leaders.some((node) => states.get(node).leaderFraction < 1) ? "each lead some shards" : "are leaders";
  const leading = leaders.length > 1 ? `${named(leaders)} ${parts}.` : leaders.length ? `${named(leaders)} is the leader.` : `${formatSeconds(t)}.`;
  return { tone: "", caption: leading + down };
}

/** Formats an acknowledged write as the text of a receipt. */
export const formatReceipt = ({ op, seat, value }) => (op === "delete" ? `${seat} deleted` : `${seat}\u00a0=\u00a0${value}`);

/** Names a side by its sites if it consists of whole sites, and by its nodes otherwise. */
function formatSide(run, side) {
  const sites = run.sites.filter(({ nodes }) => nodes.length && nodes.every((node) => side.includes(node)));
  const covered = sites.flatMap(({ nodes }) => nodes).length === side.length;
  return formatList(covered ? sites.map(({ name }) => name) : side.map(run.name));
}

const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** Returns the name of a run's system for use in a heading. */
export const systemTitle = ({ system }) => (system === "raft" || system === "dual-primary" ? capitalize(system) : system);

/** Returns one sentence that explains to beginners how the system decides a sale, or "" if no explanation applies. */
export const describeSaleRule = ({ system, sites, scene }) => (!scene.featured ? "" : system === "raft" ? "A majority (quorum) must accept each sale."
  : system === "dual-primary" && sites.some(({ standby }) => standby) ? "If heartbeats stop, the standby takes over." : "");

/** Returns a headline that summarizes the outcome of each run. `title` describes the scenario. */
export function summarizeRuns(title, runs) {
  if (runs.some(({ note }) => note)) return title.replace(/\.?$/, ".");
  const isSale = runs.every(({ scene }) => scene.sale);
  const clauses = runs.map((run) => `${systemTitle(run).replace(/^Dual\b/, (word) => word.toLowerCase())} ${isSale ? describeSaleOutcome(run) : describeOutcome(run)}`);
  return isSale ? clauses.map((part) => `${capitalize(part)}.`).join(" ") : `${title.replace(/[.:]?$/, ":")} ${formatList(clauses)}.`;
}

function describeSaleOutcome({ scene: { sale, featured } }) {
  // Name the featured seat first, then count the others.
  const seen = sale.doubleSales.find(({ key }) => key === featured?.key);
  const others = sale.doubleSales.length - 1;
  if (seen) return `sold seat ${seen.operations[0].seat} twice${others ? `, and ${formatCount(others, "other seat")} too` : ""}`;
  if (sale.doubleSales.length) return `sold ${formatCount(sale.doubleSales.length, "seat")} twice`;
  return sale.purchases.some(isSold) ? "sold no seat twice" : "sold nothing";
}

function describeOutcome({ outcome, minorityOutages, safetyChecks, stalls }) {
  if (outcome.conflicting_acks > 0) return "acknowledged conflicting operations";
  if (outcome.lost_acked_writes > 0) return "lost acknowledged writes";
  if (safetyChecks.some(Boolean)) return "violated safety";
  if (stalls.length) return "was unavailable despite a connected majority";
  if (minorityOutages.some(({ acknowledged, planned }) => acknowledged < planned)) return "made one side wait";
  return outcome.verdict === "inconclusive" ? "was inconclusive" : "passed every check";
}
