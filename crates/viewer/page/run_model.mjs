// Derives the viewer's model of a run from its events: messages, roles, known leaders, commits and operations.
import { decodeEvents, decodeOperations } from "./decode.mjs";

const REPLY_SUFFIX = "_reply";
/** Message kinds that are hidden by default when they have no effect. */
const ROUTINE_KINDS = new Set(["heartbeat", "append_entries"]);
/** The kinds of event that indicate that a message changed its receiver's state. */
const EFFECT_EVENTS = new Set([
  "append", "truncate", "vote", "commit", "apply_entry", "apply", "role", "snapshot_installed", "purge",
]);

/** Builds the model of one run. `page` is the embedded data, and `raw` is its entry for one system. */
export function buildRun(page, raw, index) {
  const events = decodeEvents(raw.events);
  const operations = decodeOperations(raw.operations);
  const end = events.count ? events.t[events.count - 1] : page.scenario.duration_ns / 1e6;
  // An operation that was still in flight when the run was aborted is drawn as ending with the run.
  for (const operation of operations) operation.end ??= end;
  const sites = page.scenario.sites;
  const siteOfHost = new Map();
  for (const [site, { nodes, client_host }] of sites.entries()) {
    for (const host of client_host === null ? nodes : [...nodes, client_host]) siteOfHost.set(host, site);
  }
  const siteOfClient = new Map();
  sites.forEach((site, at) => site.clients.forEach((client) => siteOfClient.set(client, at)));
  const run = {
    index,
    system: raw.outcome.system,
    outcome: raw.outcome,
    because: raw.because,
    safetyChecks: raw.safety_checks,
    names: raw.names,
    nodes: Array.from({ length: raw.nodes }, (_, i) => i + 1),
    events,
    operations,
    end,
    sites,
    siteOfHost,
    siteOfClient,
    name: (host) => raw.names[host] ?? "?",
    ...createNamers(page.scenario),
  };
  run.byId = new Map(operations.map((operation) => [operation.id, operation]));
  // The value stored for a seat is the ID of the operation that bought it.
  run.buyerOf = (value) => run.byId.get(value)?.buyer ?? value;
  for (const operation of operations) {
    const clientName = run.clientName(operation.client);
    Object.assign(operation, { clientName, seat: run.seat(operation.key), buyer: page.scenario.sale && operation.op === "cas" ? clientName : null });
  }
  run.nextOfClient = nextOfClient(operations);
  run.byRequestId = new Map(operations.map((operation) => [operation.requestId, operation]));
  run.messages = buildMessages(events, end);
  Object.assign(run, buildNodeTimelines(run));
  run.faults = buildFaults(page, raw, end);
  run.overlaps = raw.overlaps.map(({ from_ns, until_ns, nodes }) => ({ from: from_ns / 1e6, until: until_ns / 1e6, nodes }));
  // Overlapping leaders are harmless if one of the two was always stale and could not acknowledge writes.
  run.areOverlapsHarmless = run.outcome.two_writers_s === 0 && run.outcome.linearizable === true;
  run.stalls = raw.outcome.violations.filter(({ check }) => check === "connected_majority")
    .map(({ certificate: { since_ns, at_ns, nodes, explanation: sentence } }) => ({ from: since_ns / 1e6, until: at_ns / 1e6, nodes, sentence }));
  run.evidence = indexEvidence(run);
  run.minorityOutages = findMinorityOutages(run);
  return run;
}

/** Returns functions that name clients and keys. Numbers are used if the scenario defines no names. */
function createNamers({ names = { clients: [], keys: [] } }) {
  const clientName = (client) => names.clients[client] ?? `client ${client}`;
  const keyName = (key) => names.keys[key] ?? `k${key}`;
  // Checkers refer to clients and keys by number only.
  const substituteNames = (sentence) => sentence.replace(/client (\d+)/g, (_, client) => clientName(client)).replace(/\bk(\d+)\b/g, (_, key) => keyName(key));
  return { clientName, seat: keyName, substituteNames };
}

/** Maps each operation ID to the next operation of the same client. */
function nextOfClient(operations) {
  const [last, next] = [new Map(), new Map()];
  for (const operation of operations) {
    if (last.has(operation.client)) next.set(last.get(operation.client), operation);
    last.set(operation.client, operation.id);
  }
  return next;
}

/** Packs a host and a message number into a numeric map key, which is cheaper than a string. */
export const messageKey = (host, number) => host * 67108864 + number;

/** Returns all messages in the order in which they were sent, each with its delivery status. */
export function buildMessages(events, end) {
  const messages = [];
  const byKey = new Map();
  const effects = [];
  const find = (i) => byKey.get(messageKey(events.field(i, "message.host"), events.field(i, "message.number")));
  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    const t = events.t[i];
    const host = events.host[i];
    if (EFFECT_EVENTS.has(name)) effects[host] = (effects[host] ?? 0) + 1;
    if (name === "send") {
      const number = events.field(i, "message.number");
      const causeHost = events.field(i, "cause.host");
      const cause = causeHost === null ? null : byKey.get(messageKey(causeHost, events.field(i, "cause.number")));
      const message = {
        id: `m${host}.${number}`, from: host, to: events.field(i, "to"), kind: events.field(i, "class"),
        type: events.field(i, "label") ?? events.field(i, "class"),
        sent: t, end: null, delivery: "open", reason: null, arrivals: [], delay: 0, held: false, copies: 1,
        isRoutine: false, cause: cause ?? null, event: i,
      };
      const isReply = message.kind.endsWith(REPLY_SUFFIX) && cause;
      if (isReply && cause.effectsBefore !== undefined && cause.effectsBefore === (effects[host] ?? 0)) {
        cause.isRoutine = true;
        message.isRoutine = true;
      }
      messages.push(message);
      byKey.set(messageKey(host, number), message);
      continue;
    }
    const message = MESSAGE_EVENTS.has(name) ? find(i) : null;
    if (!message) continue;
    if (name === "deliver") {
      message.arrivals.push(t);
      if (message.delivery !== "delivered") Object.assign(message, { delivery: "delivered", end: t });
      if (ROUTINE_KINDS.has(message.kind) && message.arrivals.length === 1) message.effectsBefore = effects[host] ?? 0;
    } else if (name === "discard") {
      message.arrivals.push(t);
      if (message.delivery === "open") Object.assign(message, { delivery: "discarded", end: t });
    } else if (name === "drop") {
      if (message.delivery === "open") Object.assign(message, { delivery: "dropped", end: t, reason: events.field(i, "reason") });
    } else if (name === "delay") message.delay = events.field(i, "by_ns") / 1e6;
    else if (name === "hold") message.held = true;
    else if (name === "duplicate") message.copies = 2;
  }
  for (const message of messages) {
    message.isRoutine = message.isRoutine && message.delivery === "delivered";
    message.end ??= Math.max(message.sent, Math.min(end, message.sent + 20));
    message.last = Math.max(message.end, ...message.arrivals);
  }
  return messages;
}

const MESSAGE_EVENTS = new Set(["deliver", "discard", "drop", "delay", "hold", "duplicate"]);

/** Returns the roles, known leaders, downtimes and commits of every node over time. */
function buildNodeTimelines({ events, nodes, end }) {
  const roles = [];
  const beliefs = [];
  const downtimes = [];
  const commits = new Map(nodes.map((node) => [node, []]));
  const open = new Map(); // (node, scope) -> role span
  const believed = new Map();
  const stopped = new Map();
  const close = (map, key, t) => {
    const span = map.get(key);
    if (span) span.until = t;
    map.delete(key);
  };
  const begin = (map, key, list, span) => {
    close(map, key, span.from);
    map.set(key, span);
    list.push(span);
  };
  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    const [t, node] = [events.t[i], events.host[i]];
    if (name === "role") {
      const scope = scopeOf(events, i);
      const [role, term] = [events.field(i, "role"), events.field(i, "term")];
      begin(open, `${node} ${scope}`, roles, { node, scope, role, label: events.field(i, "label"), term, from: t, until: end, event: i });
      if (scope === "all") {
        const leader = role === "leader" ? node : null;
        if (role === "leader" || role === "candidate") begin(believed, node, beliefs, { node, leader, term, from: t, until: end });
      }
    } else if (name === "vote") {
      const [term, leader] = [events.field(i, "term"), events.field(i, "candidate")];
      const known = events.field(i, "committed") === 1;
      const last = believed.get(node);
      const now = known ? leader : null;
      if (!last || last.leader !== now || last.term !== term) {
        begin(believed, node, beliefs, { node, leader: now, term, from: t, until: end });
      }
    } else if (name === "commit") commits.get(node)?.push({ t, index: events.field(i, "upto.index") });
    else if (name === "crash") {
      for (const key of [...open.keys()]) if (key.startsWith(`${node} `)) close(open, key, t);
      close(believed, node, t);
      begin(stopped, node, downtimes, { node, kind: "down", from: t, until: end });
    } else if (name === "start" || name === "resume") close(stopped, node, t);
    else if (name === "pause") begin(stopped, node, downtimes, { node, kind: "paused", from: t, until: end });
  }
  const scopes = [...new Set(roles.map((span) => span.scope))].sort();
  // Systems with a term-based log are described in Raft's terms. For other systems, the leader that a node follows is
  // unknown.
  const isRaft = events.names.includes("append");
  return { roles, beliefs: isRaft ? beliefs : [], downtimes, commits, scopes, isRaft };
}

/** Returns the scope of role event `i`: `all`, or a shard number as a string. */
export function scopeOf(events, i) {
  const shard = events.field(i, "scope.shard");
  return shard === null ? "all" : String(shard);
}

function buildFaults(page, raw, end) {
  const faults = page.faults.map((fault, index) => ({
    ...fault, index, from: fault.from_ns / 1e6, host: null,
    until: fault.until_ns === null ? end : Math.min(end, fault.until_ns / 1e6),
    flaps: fault.flaps.map(([t, isPartitioned]) => [t / 1e6, isPartitioned]),
  }));
  for (const { fault, host, links } of raw.resolved) if (faults[fault]) Object.assign(faults[fault], { host, links });
  return faults;
}

/**
* Maps each operation ID to the certificates that cite the operation. Each certificate is given as `{ check, at }`,
* where `at` is an index into the run's violations.
*/
function indexEvidence({ outcome }) {
  const evidence = new Map();
  outcome.violations.forEach(({ check, certificate }, at) => {
    for (const id of certificate.operations ?? []) {
      if (!evidence.has(id)) evidence.set(id, []);
      evidence.get(id).push({ check, at });
    }
  });
  return evidence;
}

/**
 * Returns the connected components of `nodes` under a partition fault. Only links that work in both directions count.
 */
export function partitionSides(fault, nodes) {
  const blocked = new Set(fault.links.map(([from, to]) => `${from} ${to}`));
  const isBlocked = (a, b) => blocked.has(`${a} ${b}`) || blocked.has(`${b} ${a}`);
  const sides = [];
  const remaining = new Set(nodes);
  while (remaining.size) {
    const side = [remaining.values().next().value];
    remaining.delete(side[0]);
    for (const node of side) {
      for (const other of [...remaining]) {
        if (!isBlocked(node, other)) {
          side.push(other);
          remaining.delete(other);
        }
      }
    }
    sides.push(side.sort((a, b) => a - b));
  }
  return sides;
}

/** Returns the voters at time `t` according to the latest membership change, or all nodes if there was none. */
function votersAt(events, nodes, t) {
  let voters = nodes;
  for (let i = 0; i < events.count && events.t[i] <= t; i++) {
    if (events.name(i) !== "members") continue;
    const bits = events.field(i, "voters");
    voters = nodes.filter((node) => Math.floor(bits / 2 ** node) % 2);
  }
  return voters;
}

/**
* Returns one outage for each partition that isolates a minority of the voters. An outage lists the minority's nodes
* and the unacknowledged operations of its clients. It also counts how many of those clients' operations were planned
* during the partition, and how many were acknowledged.
 */
function findMinorityOutages({ faults, events, nodes, operations, sites, siteOfClient, isRaft }) {
  if (!isRaft) return [];
  return faults.filter((fault) => fault.is_partition && fault.links.length).flatMap((fault) => {
    const voters = votersAt(events, nodes, fault.from);
    const votes = (side) => side.filter((node) => voters.includes(node)).length;
    const sides = partitionSides(fault, nodes);
    const minorities = sides.filter((side) => votes(side) * 2 <= voters.length);
    if (sides.length < 2 || !minorities.length) return [];
    const minority = minorities.flat();
    const blocked = new Set(fault.links.map(([from, to]) => `${from} ${to}`));
    const majority = nodes.filter((node) => !minority.includes(node));
    // Sites whose clients can reach only the minority.
    const isolatedSites = sites.filter(({ client_host }) =>
      client_host !== null && majority.every((node) => blocked.has(`${client_host} ${node}`)));
    const isIsolated = (operation) => isolatedSites.includes(sites[siteOfClient.get(operation.client)]);
    const during = (t) => fault.from <= t && t < fault.until;
    const planned = operations.filter((operation) => isIsolated(operation) && during(operation.planned));
    const unacknowledged = operations.filter((operation) => isIsolated(operation) && operation.status !== "ok"
      && operation.start < fault.until && operation.end > fault.from);
    const acknowledged = planned.filter((operation) => operation.status === "ok" && operation.end < fault.until);
    return [{ fault, minority, voters, votes: votes(minority), sites: isolatedSites.map((site) => site.name), operations: unacknowledged, planned: planned.length, acknowledged: acknowledged.length }];
  });
}
