// Computes the contents of the cluster diagram at a given time, as a pure function of the recorded run.
import { claimsOf, renderClaim } from "#viewer/captions.mjs";
import { indexCauses } from "#viewer/cluster_causes.mjs";
import { indexLogs, logAt } from "#viewer/cluster_logs.mjs";
import { lowerBound } from "#viewer/decode.mjs";
import { capitalizeSentence, formatCheckName, formatList, formatObservation, formatReceipt } from "#viewer/format.mjs";
import { indexMessages } from "#viewer/messages.mjs";
import { isBlockingAt, missingQuorum, partitionSides } from "#viewer/run_model.mjs";
import { saleSceneAt } from "#viewer/sale_scene.mjs";
import { indexSale, isSold } from "#viewer/seat_sale.mjs";

/** @import { SiteData } from "#json" */
/** @import { CertifiedPair, DoubleSale, Message, Operation, Run, SceneIndex } from "#viewer/types/model.d.ts" */
/** @import { Cluster, NodeStatus, Scene, Ticket } from "#viewer/types/cluster.d.ts" */
/** @import { TonedText } from "#viewer/types/cluster_diagram.d.ts" */

/** Simulated time in ms after which an operation is shown as waiting. */
const WAIT_THRESHOLD_MS = 150;
/** Minimum simulated time in ms for which conflicting receipts or a lost write stay visible. */
const MIN_VIOLATION_DISPLAY_MS = 900;
/** The largest number of seats that the summary of a sale names. */
const MAX_NAMED_SEATS = 3;

/**
 * Builds the lookup tables that the cluster diagram needs and attaches them to `run`. Returns `run`.
 * @param {Run} run
 */
export function withSceneIndexes(run) {
  run.messageIndex ??= indexMessages(run.messages);
  run.scene ??= indexScene(run);
  return run;
}

/**
 * @param {Run} run
 * @returns {SceneIndex}
 */
function indexScene(run) {
  /** @param {number} node */
  const rolesOf = (node) => run.roles.filter((span) => span.node === node);
  const receipts = run.operations.filter(({ status }) => status === "ok").sort((a, b) => a.end - b.end);
  /** @type {Map<number, Operation[]>} */
  const ofClient = new Map();
  for (const operation of [...run.operations].sort((a, b) => a.start - b.start)) {
    if (!ofClient.has(operation.client)) ofClient.set(operation.client, []);
    ofClient.get(operation.client).push(operation);
  }

  const { clientOf, receiptMessages } = mapMessagesToClients(run, ofClient);
  const losses = certifiedPairs(run, "lost_write");
  const roles = new Map(run.nodes.map((node) => [node, rolesOf(node)]));
  return {
    roles,
    causes: indexCauses(run, roles),
    shards: run.scopes.filter((scope) => scope !== "all").length,
    receipts,
    ends: Float64Array.from(receipts, ({ end }) => end),
    ofClient,
    starts: new Map(
      [...ofClient].map(([client, operations]) => [client, Float64Array.from(operations, ({ start }) => start)]),
    ),
    conflicts: certifiedPairs(run, "split_brain"),
    // A split-brain loses many writes. Showing only the last leaves room for the conflict that causes them.
    loss: losses.find(({ at }) => at === losses.at(-1).at) ?? null,
    clientOf,
    receiptMessages,
    previousOnRoute: findPreviousOnRoute(run.messages),
    // In dual-primary, the first node of a standby site takes over when the other sites stop responding.
    standby: (run.system === "dual-primary" ? run.sites.find(({ standby }) => standby)?.nodes[0] : null) ?? null,
    sides: new Map(),
    logs: run.events ? indexLogs(run) : null,
    sale: indexSale(run, clientOf),
    // Set by `assignFeaturedSale` if the runs are a sale.
    featured: null,
  };
}

/**
 * Maps each message to the previous message that has the same sender, receiver, kind and appearance.
 * @param {Message[]} messages
 */
function findPreviousOnRoute(messages) {
  /** @type {Map<string, Message>} */
  const last = new Map();
  /** @type {Map<Message, Message | undefined>} */
  const previous = new Map();
  for (const message of messages) {
    const route = `${message.from} ${message.to} ${message.kind} ${message.isRoutine} ${message.delivery}`;
    previous.set(message, last.get(route));
    last.set(route, message);
  }
  return previous;
}

/**
 * Returns the first two operations of each certificate of a check, sorted by the time at which both had ended. A client
 * holds only one ticket, so the operations of a pair belong to different clients.
 * @param {Run} run
 * @param {"split_brain" | "lost_write"} check
 * @returns {CertifiedPair[]}
 */
function certifiedPairs(run, check) {
  return run.outcome.violations
    .filter((violation) => violation.check === check)
    .map(({ certificate }) => certificate.operations.slice(0, 2).map((id) => run.byId.get(id)))
    .filter(([first, second]) => first && second && first.client !== second.client)
    .map((operations) => {
      const at = Math.max(...operations.map(({ end }) => end));
      const splitBrain = run.splitBrains.find(({ from, until }) => from <= at && at < until);
      return { operations, at, until: Math.max(at + MIN_VIOLATION_DISPLAY_MS, splitBrain?.until ?? 0) };
    })
    .sort((a, b) => a.at - b.at);
}

/**
 * Maps messages to clients. A response that completes an operation belongs to that operation's client. Other messages
 * are matched by their send time and site. `receiptMessages` are the responses that acknowledge an operation.
 * @param {Run} run
 * @param {Map<number, Operation[]>} ofClient
 */
function mapMessagesToClients(run, ofClient) {
  const siteOf = new Map(
    run.sites.filter(({ client_host }) => client_host !== null).map((site) => [site.client_host, site]),
  );
  const clientOf = matchResponsesToClients(run, siteOf);
  /** @type {Map<number, number>} */
  const lastSent = new Map();
  const receiptMessages = new Set([...clientOf.keys()].filter(({ to }) => siteOf.has(to)));

  for (const message of run.messages) {
    if (siteOf.has(message.to) && message.cause && !clientOf.has(message)) {
      clientOf.set(message, clientOf.get(message.cause));
    }
    const site = siteOf.get(message.from);
    if (!site || clientOf.has(message)) continue;

    // Choose an operation that has sent nothing yet, or else the one whose last attempt is oldest.
    const open = site.clients.flatMap((client) => {
      const operations = ofClient.get(client) ?? [];
      return operations.filter(({ start, end }) => start <= message.sent && message.sent <= end);
    });
    /** @param {Operation} operation */
    const since = (operation) => lastSent.get(operation.id) ?? -Infinity;
    const oldest = open.reduce((best, operation) => (!best || since(operation) < since(best) ? operation : best), null);
    if (!oldest) continue;
    lastSent.set(oldest.id, message.sent);
    clientOf.set(message, oldest.client);
  }
  return { clientOf, receiptMessages };
}

/**
 * Finds the responses that arrive exactly when an operation ends. Maps each such response, and the request that caused
 * it, to the operation's client.
 * @param {Run} run
 * @param {Map<number, SiteData>} siteOf
 */
function matchResponsesToClients(run, siteOf) {
  /** @type {Map<Message, number>} */
  const clientOf = new Map();
  /** @type {Map<string, Operation[]>} */
  const ending = new Map();
  /**
   * @param {number} host
   * @param {number} t
   */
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

/**
 * Returns the directed links that are blocked at time `t`, and the resulting sides.
 * @param {Run} run
 * @param {number} t
 */
function partitionAt(run, t) {
  const active = run.faults.filter(
    (fault) => fault.links.length && fault.from <= t && t < fault.until && isBlockingAt(fault, t),
  );
  const key = active.map(({ index }) => index).join();
  const { sides } = run.scene;
  if (!sides.has(key)) {
    const links = active.flatMap((fault) => fault.links);
    sides.set(key, {
      links,
      blockedLinks: new Set(links.map(([from, to]) => `${from} ${to}`)),
      sides: partitionSides({ links }, run.nodes),
    });
  }
  return sides.get(key);
}

/**
 * Returns the role, term and downtime of every node at time `t`.
 * @param {Run} run
 * @param {number} t
 * @returns {Map<number, NodeStatus>}
 */
function nodesAt(run, t) {
  return new Map(
    run.nodes.map((node) => {
      const now = run.scene.roles.get(node).filter(({ from, until }) => from <= t && t < until);
      const leaderSpans = now.filter(({ role }) => role === "leader");
      const leaderFraction = leaderSpans.some(({ scope }) => scope === "all")
        ? 1
        : leaderSpans.length / (run.scene.shards || 1);
      const stop = run.downtimes.findLast((span) => span.node === node && span.from <= t && t < span.until);
      return [
        node,
        {
          node,
          leaderFraction,
          since: Math.max(-Infinity, ...leaderSpans.map(({ from }) => from)),
          isCandidate: now.some(({ role }) => role === "candidate"),
          // A sharded node has a term for each shard.
          term: now.length ? Math.max(...now.map(({ term }) => term)) : null,
          lowestTerm: Math.min(...now.map(({ term }) => term)),
          stop: stop?.kind ?? null,
        },
      ];
    }),
  );
}

/**
 * Returns the sides that cannot serve writes because they have no leader or no quorum.
 * @param {Run} run
 * @param {number} t
 * @param {number[][]} sides
 * @param {Map<number, NodeStatus>} states
 */
function unavailableSides(run, t, sides, states) {
  if (!run.roles.length) return [];
  return sides.filter((side) => {
    const alive = side.filter((node) => states.get(node).stop === null);
    return !alive.some((node) => states.get(node).leaderFraction > 0) || missingQuorum(run, alive, t);
  });
}

/**
 * Returns a placeholder run, with hosts but no events, to show until results arrive. `note` is its caption.
 * @param {string} system
 * @param {{ name: string, nodes: number, clients: number, witness?: boolean, standby?: boolean }[]} sites
 * @param {number} end
 * @param {string} note
 */
export function placeholderRun(system, sites, end, note) {
  let nodeCount = 0;
  let clientCount = 0;
  /** @type {SiteData[]} */
  const numbered = [];
  for (const { name, nodes, clients, witness, standby } of sites) {
    numbered.push({
      name,
      witness,
      standby,
      nodes: Array.from({ length: nodes }, (_, index) => nodeCount + index + 1),
      clients: Array.from({ length: clients }, (_, index) => clientCount + index),
      client_host: null,
    });
    nodeCount += nodes;
    clientCount += clients;
  }

  const names = ["", ...Array.from({ length: nodeCount }, (_, index) => `n${index + 1}`)];
  return /** @type {Run} */ ({
    system,
    note,
    end,
    names,
    sites: numbered,
    nodes: names.slice(1).map((_, index) => index + 1),
    name: (host) => names[host],
    outcome: { violations: [] },
    overlaps: [],
    splitBrains: [],
    faults: [],
    messages: [],
    operations: [],
    roles: [],
    downtimes: [],
    scopes: [],
    isRaft: false,
    byId: new Map(),
    clientName: (_) => "",
  });
}

/**
 * Returns the blocked links, the sides and the state of every node at time `t`.
 * @param {Run} run
 * @param {number} t
 * @returns {Cluster}
 */
export function clusterAt(run, t) {
  // Spans that were open when the run ended exclude its last instant, which would otherwise show no roles or faults.
  const at = Math.min(t, run.end - 1e-6);
  return { run, t: at, ...partitionAt(run, at), states: nodesAt(run, at) };
}

/**
 * Returns the scene at time `t`. `receiptMs` is the simulated time for which a receipt stays visible. The scene's
 * `caption` holds one `{ text, tone }` for each of its `claims`.
 * @param {Run} run
 * @param {number} t
 * @param {number} receiptMs
 * @returns {Scene}
 */
export function sceneAt(run, t, receiptMs) {
  const cluster = clusterAt(run, t);
  const unavailable = new Set(unavailableSides(run, cluster.t, cluster.sides, cluster.states).flat());
  /** @type {Scene} */
  const scene = { ...cluster, unavailable, logs: new Map(), pair: null, tickets: [] };
  if (run.note) return { ...scene, caption: [{ text: run.note, tone: "grey" }] };

  for (const node of run.nodes) scene.logs.set(node, logAt(run, node, cluster.t));
  Object.assign(scene, run.scene.featured ? saleSceneAt(scene) : operationsAt(run, cluster.t, receiptMs));
  const claims = claimsOf(scene);
  return {
    ...scene,
    claims,
    caption: claims.map((claim) => renderClaim(claim, run)),
  };
}

/**
 * Returns the lost write or the conflicting receipts that are shown at time `t`, if any, and each client's ticket. In
 * order of precedence, that shows one of those violations, a wait or a recent response.
 * @param {Run} run
 * @param {number} t
 * @param {number} receiptMs
 */
function operationsAt(run, t, receiptMs) {
  const { scene } = run;
  /** @type {Map<number, Ticket>} */
  const tickets = new Map();
  /**
   * @param {Operation} operation
   * @param {Omit<Ticket, "client">} ticket
   */
  const give = ({ client }, ticket) => tickets.set(client, { client, ...ticket });

  const responses = scene.receipts.slice(lowerBound(scene.ends, t - receiptMs), lowerBound(scene.ends, t + 1e-9));
  // Responses follow each other too quickly to fade in.
  for (const operation of responses) give(operation, { ...describeResponse(run, t, operation), since: -Infinity });

  for (const [client, operations] of scene.ofClient) {
    const open = operations[lowerBound(scene.starts.get(client), t + 1e-9) - 1];
    if (open && open.end > t && t - open.start > WAIT_THRESHOLD_MS) {
      give(open, { text: "waiting", tone: "grey", since: open.start + WAIT_THRESHOLD_MS });
    }
  }

  const { loss } = scene;
  if (loss && loss.at <= t && t < loss.until) {
    const [write, proof] = loss.operations;
    give(write, { text: formatReceipt(write), tone: "bad", since: loss.at, isVoid: true });
    give(proof, { text: formatObservation(proof), tone: "", since: loss.at });
    return { loss, tickets: [...tickets.values()] };
  }

  const pair = scene.conflicts.find(({ at, until }) => at <= t && t < until) ?? null;
  for (const write of pair?.operations ?? []) give(write, { text: formatReceipt(write), tone: "bad", since: pair.at });
  return { pair, tickets: [...tickets.values()] };
}

/**
 * Returns the ticket for the response to an operation at time `t`. A receipt from a leader of a split-brain is a
 * warning, because the other leader may not know of the write.
 * @param {Run} run
 * @param {number} t
 * @param {Operation} operation
 * @returns {TonedText}
 */
function describeResponse({ splitBrains, hasKeyNames }, t, operation) {
  const { op, result, by } = operation;
  // A scenario names its keys if a reader should follow their values.
  if (op === "get" && hasKeyNames) return { text: formatObservation(operation), tone: "" };
  // A read or a failed comparison wrote nothing.
  if (result !== "done" && result !== "swapped") return { text: "reply", tone: "" };

  const isInDoubt = splitBrains.some(({ from, until, nodes }) => from <= t && t < until && nodes.includes(by));
  return { text: formatReceipt(operation), tone: isInDoubt ? "warn" : "good" };
}

/**
 * Returns the name of a run's system for use in a heading.
 * @param {Run} run
 */
export const systemTitle = ({ system }) =>
  system === "raft" || system === "dual-primary" ? capitalizeSentence(system) : system;

/**
 * Returns one sentence that explains to beginners how the system decides a sale, or "" if no explanation applies.
 * @param {Run} run
 */
export function describeSaleRule({ system, scene }) {
  if (!scene.featured) return "";
  if (["raft", "raft-paper"].includes(system)) return "A majority (quorum) must accept each sale.";
  return scene.standby === null ? "" : "If heartbeats stop, the next server takes over.";
}

/**
 * Returns a headline that summarizes the outcome of each run. `title`, which may be empty, describes the scenario.
 * @param {string} title
 * @param {Run[]} runs
 */
export function summarizeRuns(title, runs) {
  if (runs.some(({ note }) => note)) return title.replace(/\.?$/, ".");
  const isSale = runs.every(({ scene }) => scene.sale);
  const clauses = runs.map(
    (run) =>
      `${systemTitle(run).replace(/^Dual\b/, (word) => word.toLowerCase())} ${isSale ? describeSaleOutcome(run) : describeOutcome(run)}`,
  );
  return isSale || !title
    ? clauses.map((part) => `${capitalizeSentence(part)}.`).join(" ")
    : `${title.replace(/[.:]?$/, ":")} ${formatList(clauses)}.`;
}

/** @param {Run} run */
function describeSaleOutcome({ scene: { sale, featured } }) {
  if (!sale.doubleSales.length) return sale.purchases.some(isSold) ? "sold no seat twice" : "sold nothing";
  /** @param {DoubleSale} sale */
  const isFeatured = ({ key }) => key === featured?.key;
  const seats = [...sale.doubleSales]
    .sort((a, b) => Number(isFeatured(b)) - Number(isFeatured(a)))
    .map(({ operations }) => operations[0].seat);
  const others = seats.splice(MAX_NAMED_SEATS).length;
  return `sold ${seats.length > 1 ? "seats" : "seat"} ${formatList(others ? [...seats, `${others} more`] : seats)} twice`;
}

/** @param {Run} run */
function describeOutcome({ outcome, minorityOutages, safetyViolations, stalls }) {
  if (outcome.conflicting_acks > 0) return "acknowledged conflicting operations";
  if (outcome.lost_acked_writes > 0) return "lost acknowledged writes";
  if (safetyViolations.length) return "violated safety";
  if (stalls.length) return "was unavailable despite a connected majority";
  if (outcome.violations.length) return `failed the ${formatCheckName(outcome.violations[0].check)} check`;
  if (outcome.verdict === "inconclusive") return "was inconclusive";
  return minorityOutages.some(({ acknowledged, sent }) => acknowledged < sent)
    ? "made a minority wait"
    : "passed every check";
}
