// Derives the viewer's model of a run from its events: messages, roles, known leaders, commits and operations.
import { decodeEvents, decodeNodeSet, decodeOperations } from "#viewer/decode.mjs";

/** @import { Certificate, FaultData, PageData, RunData, ScenarioData } from "#json" */
/** @import { DirectedLink } from "#viewer/types/data.d.ts" */
/** @import { Belief, Commit, Downtime, Events, Fault, Interval } from "#viewer/types/model.d.ts" */
/** @import { Message, MinorityOutage, Operation, RoleSpan, Run, VoterSet } from "#viewer/types/model.d.ts" */

const REPLY_SUFFIX = "_reply";
/** Message kinds that are hidden by default when they have no effect. */
const ROUTINE_KINDS = new Set(["heartbeat", "append_entries"]);
/** The kinds of event that indicate that a message changed its receiver's state. */
const EFFECT_EVENTS = new Set([
  "append",
  "truncate",
  "vote",
  "commit",
  "apply_entry",
  "apply",
  "role",
  "snapshot_installed",
  "purge",
]);

/**
 * Builds the model of one run. `page` is the embedded data, and `raw` is its entry for one system.
 * @param {PageData} page
 * @param {RunData} raw
 * @param {number} index
 * @param {number} [minEnd] A time in ms until which the run lasts even if it has no more events.
 */
export function buildRun(page, raw, index, minEnd = 0) {
  const events = decodeEvents(raw.events);
  const operations = decodeOperations(raw.operations);
  const end = events.count ? Math.max(minEnd, events.t[events.count - 1]) : page.scenario.duration_ns / 1e6;
  // An operation that was still in flight when the run was aborted is drawn as ending with the run.
  for (const operation of operations) operation.end ??= end;

  const sites = page.scenario.sites;
  /** @type {Map<number, number>} */
  const siteOfHost = new Map();
  for (const [site, { nodes, client_host }] of sites.entries()) {
    for (const host of client_host === null ? nodes : [...nodes, client_host]) siteOfHost.set(host, site);
  }
  /** @type {Map<number, number>} */
  const siteOfClient = new Map();
  for (const [at, site] of sites.entries()) {
    for (const client of site.clients) {
      siteOfClient.set(client, at);
    }
  }

  const run = /** @type {Run} */ ({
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
    heartbeatMs: page.scenario.heartbeat_ms,
    sites,
    siteOfHost,
    siteOfClient,
    name: (host) => raw.names[host] ?? "?",
    ...createNamers(page.scenario),
  });

  run.byId = new Map(operations.map((operation) => [operation.id, operation]));
  // The value stored for a seat is the ID of the operation that bought it.
  run.buyerOf = (value) => run.byId.get(value)?.buyer ?? value;
  for (const operation of operations) {
    const clientName = run.clientName(operation.client);
    Object.assign(operation, {
      clientName,
      seat: run.seat(operation.key),
      buyer: page.scenario.sale && operation.op === "cas" ? clientName : null,
    });
  }
  run.nextOfClient = nextOfClient(operations);
  run.byRequestId = new Map(operations.map((operation) => [operation.requestId, operation]));

  run.messages = buildMessages(events, end);
  Object.assign(run, buildNodeTimelines(run));
  run.faults = buildFaults(page, raw, events, end);
  run.overlaps = raw.overlaps.map(toGroupSpan);
  run.splitBrains = raw.split_brains.map(toGroupSpan);
  run.tenures = findTenures(run.roles);
  run.leaderLabel = run.tenures[0]?.label ?? raw.leader_name;
  run.voterSets = findVoterSets(run);

  run.safetyViolations = raw.outcome.violations
    .filter((_, at) => raw.safety_checks[at])
    .map(({ check, certificate }) => ({ check, at: certificateTime(run, certificate) }))
    .sort((a, b) => a.at - b.at);
  run.stalls = raw.outcome.violations
    .filter(({ check }) => check === "connected_majority")
    .map(({ certificate: { since_ns, at_ns, nodes, explanation: sentence } }) => ({
      from: since_ns / 1e6,
      until: at_ns / 1e6,
      nodes,
      sentence,
    }));
  run.evidence = indexEvidence(run);
  run.minorityOutages = findMinorityOutages(run);
  return run;
}

/** @param {{ from_ns: number, until_ns: number, nodes: number[] }} overlap */
const toGroupSpan = ({ from_ns, until_ns, nodes }) => ({ from: from_ns / 1e6, until: until_ns / 1e6, nodes });

/**
 * Returns functions that name clients and keys. Numbers are used if the scenario defines no names.
 * @param {ScenarioData} scenario
 */
function createNamers({ names = { clients: [], keys: [] } }) {
  /** @param {number} client */
  const clientName = (client) => names.clients[client] ?? `client ${client}`;
  /** @param {number} key */
  const keyName = (key) => names.keys[key] ?? `k${key}`;
  return { clientName, seat: keyName, hasKeyNames: names.keys.length > 0 };
}

/**
 * Maps each operation ID to the next operation of the same client.
 * @param {Operation[]} operations
 */
function nextOfClient(operations) {
  /** @type {Map<number, number>} */
  const last = new Map();
  /** @type {Map<number, Operation>} */
  const next = new Map();
  for (const operation of operations) {
    if (last.has(operation.client)) next.set(last.get(operation.client), operation);
    last.set(operation.client, operation.id);
  }
  return next;
}

/**
 * Packs a host and a message number into a numeric map key, which is cheaper than a string.
 * @param {number} host
 * @param {number} number
 */
export const messageKey = (host, number) => host * 67108864 + number;

/**
 * Returns all messages in the order in which they were sent, each with its delivery status.
 * @param {Events} events
 * @param {number} end
 */
export function buildMessages(events, end) {
  /** @type {Message[]} */
  const messages = [];
  /** @type {Map<number, Message>} */
  const byKey = new Map();
  /** @type {number[]} */
  const effects = [];
  /** @param {number} i */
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
      /** @type {Message} */
      const message = {
        id: `m${host}.${number}`,
        from: host,
        to: events.field(i, "to"),
        kind: events.field(i, "class"),
        type: events.field(i, "label") ?? events.field(i, "class"),
        sent: t,
        end: null,
        delivery: "open",
        reason: null,
        arrivals: [],
        delay: 0,
        held: false,
        copies: 1,
        isRoutine: false,
        cause: cause ?? null,
        event: i,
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

    /** @type {Message} */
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
      if (message.delivery === "open") {
        Object.assign(message, { delivery: "dropped", end: t, reason: events.field(i, "reason") });
      }
    } else if (name === "delay") {
      message.delay = events.field(i, "by_ns") / 1e6;
    } else if (name === "hold") {
      message.held = true;
    } else if (name === "duplicate") {
      message.copies = 2;
    }
  }

  for (const message of messages) {
    message.isRoutine = message.isRoutine && message.delivery === "delivered";
    message.end ??= Math.max(message.sent, Math.min(end, message.sent + 20));
    message.last = Math.max(message.end, ...message.arrivals);
  }
  return messages;
}

const MESSAGE_EVENTS = new Set(["deliver", "discard", "drop", "delay", "hold", "duplicate"]);

/**
 * Returns the roles, known leaders, downtimes and commits of every node over time.
 * @param {Run} run
 */
function buildNodeTimelines({ events, nodes, end }) {
  /** @type {RoleSpan[]} */
  const roles = [];
  /** @type {Belief[]} */
  const beliefs = [];
  /** @type {Downtime[]} */
  const downtimes = [];
  /** @type {Map<number, Commit[]>} */
  const commits = new Map();
  for (const node of nodes) commits.set(node, []);

  /** @type {Map<string, RoleSpan>} */
  const open = new Map(); // (node, scope) -> role span
  /** @type {Map<number, Belief>} */
  const believed = new Map();
  /** @type {Map<number, Downtime>} */
  const stopped = new Map();

  /**
   * @template Key
   * @param {Map<Key, Interval>} map
   * @param {Key} key
   * @param {number} t
   */
  const close = (map, key, t) => {
    const span = map.get(key);
    if (span) span.until = t;
    map.delete(key);
  };
  /**
   * @template Key
   * @template {Interval} Span
   * @param {Map<Key, Span>} map
   * @param {Key} key
   * @param {Span[]} list
   * @param {NoInfer<Span>} span
   */
  const begin = (map, key, list, span) => {
    close(map, key, span.from);
    map.set(key, span);
    list.push(span);
  };

  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    const t = events.t[i];
    const node = events.host[i];
    if (name === "role") {
      const scope = scopeOf(events, i);
      const role = events.field(i, "role");
      const term = events.field(i, "term");
      begin(open, `${node} ${scope}`, roles, {
        node,
        scope,
        role,
        label: events.field(i, "label"),
        term,
        from: t,
        until: end,
        event: i,
      });
      if (scope === "all") {
        const leader = role === "leader" ? node : null;
        if (role === "leader" || role === "candidate") {
          begin(believed, node, beliefs, { node, leader, term, from: t, until: end });
        }
      }
    } else if (name === "vote") {
      const term = events.field(i, "term");
      const leader = events.field(i, "candidate");
      const known = events.field(i, "committed") === 1;
      const last = believed.get(node);
      const now = known ? leader : null;
      if (!last || last.leader !== now || last.term !== term) {
        begin(believed, node, beliefs, { node, leader: now, term, from: t, until: end });
      }
    } else if (name === "commit") {
      commits.get(node)?.push({ t, index: events.field(i, "upto.index") });
    } else if (name === "crash") {
      for (const key of [...open.keys()]) if (key.startsWith(`${node} `)) close(open, key, t);
      close(believed, node, t);
      begin(stopped, node, downtimes, { node, kind: "down", from: t, until: end });
    } else if (name === "start" || name === "resume") {
      close(stopped, node, t);
    } else if (name === "pause") {
      begin(stopped, node, downtimes, { node, kind: "paused", from: t, until: end });
    }
  }

  const scopes = [...new Set(roles.map((span) => span.scope))].sort();
  // Systems with a term-based log are described in Raft's terms. For other systems, the leader that a node follows is
  // unknown.
  const isRaft = events.names.includes("append");
  const hasElections = isRaft || events.names.includes("vote");
  return { roles, beliefs: isRaft ? beliefs : [], downtimes, commits, scopes, isRaft, hasElections };
}

/**
 * Returns the spans in which a node was leader. `staleFrom` is the time from which the node had been deposed, because
 * another node had become leader for the same keys in a later term. It is infinite if that did not happen.
 * @param {RoleSpan[]} roles
 */
function findTenures(roles) {
  const tenures = roles.filter(({ role }) => role === "leader");
  return tenures.map((tenure) => {
    const successor = tenures.find(
      ({ scope, term, from, until }) =>
        scope === tenure.scope && term > tenure.term && from < tenure.until && until > tenure.from,
    );
    return { ...tenure, staleFrom: successor ? Math.max(successor.from, tenure.from) : Infinity };
  });
}

/**
 * Returns the time at which a violation occurred, or the end of the run if its certificate gives no time.
 * @param {Run} run
 * @param {Certificate} certificate
 */
export function certificateTime(run, { at_ns, operations = [] }) {
  if (at_ns !== undefined) return at_ns / 1e6;
  const ends = operations.map((id) => run.byId.get(id)?.end).filter((end) => end !== undefined);
  return ends.length ? ends.reduce((a, b) => Math.max(a, b)) : run.end;
}

/**
 * Returns the scope of role event `i`: `all`, or a shard number as a string.
 * @param {Events} events
 * @param {number} i
 */
export function scopeOf(events, i) {
  const shard = events.field(i, "scope.shard");
  return shard === null ? "all" : String(shard);
}

/**
 * Returns whether an active fault blocks its links at time `t`. A flapping partition does so only part of the time.
 * @param {Fault} fault
 * @param {number} t
 */
export const isBlockingAt = ({ flaps }, t) => Boolean(flaps.findLast(([at]) => at <= t)?.[1] ?? true);

/**
 * @param {PageData} page
 * @param {RunData} raw
 * @param {Events} events
 * @param {number} end
 */
function buildFaults(page, raw, events, end) {
  /** @type {(fault: FaultData, index: number) => Fault} */
  const asScheduled = (fault, index) => ({
    ...fault,
    index,
    from: fault.from_ns / 1e6,
    host: null,
    until: fault.until_ns === null ? end : Math.min(end, fault.until_ns / 1e6),
    flaps: fault.flaps.map(([t, isPartitioned]) => [t / 1e6, isPartitioned]),
  });
  const faults = page.faults.map(asScheduled);

  // A fault takes effect at the simulator's first tick at or after its scheduled time.
  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    if (name !== "fault_start" && name !== "fault_end") continue;

    const fault = faults[events.field(i, "fault")];
    if (!fault) continue;

    if (name === "fault_start") fault.from = events.t[i];
    else fault.until = events.t[i];
  }

  for (const { fault, host, links } of raw.resolved) if (faults[fault]) Object.assign(faults[fault], { host, links });
  return faults;
}

/**
 * Maps each operation ID to the certificates that cite the operation. Each certificate is given as `{ check, at }`,
 * where `at` is an index into the run's violations.
 * @param {Run} run
 */
function indexEvidence({ outcome }) {
  /** @type {Run["evidence"]} */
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
 * @param {{ links: DirectedLink[] }} fault
 * @param {number[]} nodes
 * @returns {number[][]}
 */
export function partitionSides(fault, nodes) {
  const blocked = new Set(fault.links.map(([from, to]) => `${from} ${to}`));
  /**
   * @param {number} a
   * @param {number} b
   */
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

/**
 * Returns the voters of each membership entry, with the time at which a node first recorded the entry.
 * @param {Run} run
 */
function findVoterSets({ events }) {
  /** @type {Map<string, VoterSet>} */
  const sets = new Map();
  for (let i = 0; i < events.count; i++) {
    if (events.name(i) !== "members") continue;
    const entry = `${events.field(i, "at.term")} ${events.field(i, "at.index")}`;
    const voters = decodeNodeSet(events.field(i, "voters"));
    if (!sets.has(entry)) sets.set(entry, { t: events.t[i], voters });
  }
  return [...sets.values()];
}

/**
 * Returns `{ votes, voters }` if `nodes` are certainly not a quorum at time `t`: how many of the latest voters they
 * include, and the number of those voters. Returns null if they may be a quorum, or if the system is not Raft.
 *
 * A membership change may never complete, so, as in the connected-majority check, any earlier voter set may be in effect.
 * @param {Run} run
 * @param {number[]} nodes
 * @param {number} t
 */
export function missingQuorum(run, nodes, t) {
  if (!run.isRaft) return null;
  const known = run.voterSets.filter((set) => set.t <= t).map(({ voters }) => voters);
  const counts = (known.length ? known : [run.nodes]).map((voters) => ({
    votes: voters.filter((node) => nodes.includes(node)).length,
    voters: voters.length,
  }));
  return counts.some(({ votes, voters }) => votes * 2 > voters) ? null : counts.at(-1);
}

/**
 * Returns one outage for each side of a partition that is not a quorum and has clients that can reach no other side. An
 * outage lists the side's nodes and the unacknowledged operations of those clients. It also counts how many operations
 * they sent during the partition, and how many of these were acknowledged before it ended.
 * @param {Run} run
 * @returns {MinorityOutage[]}
 */
function findMinorityOutages(run) {
  const { faults, nodes, operations, sites, siteOfClient } = run;
  // A flapping link is up for part of the time.
  return faults
    .filter((fault) => fault.links.length && !fault.flaps.length)
    .flatMap((fault) =>
      partitionSides(fault, nodes).flatMap((minority) => {
        const quorum = missingQuorum(run, minority, fault.from);
        /**
         * @param {number} host
         * @param {number} node
         */
        const isBlocked = (host, node) => fault.links.some(([from, to]) => from === host && to === node);
        const isolatedSites = sites.filter(
          ({ client_host: host }) =>
            host !== null && nodes.every((node) => isBlocked(host, node) !== minority.includes(node)),
        );
        if (!quorum || !isolatedSites.length) return [];

        const isolated = operations.filter(
          ({ client, start, end }) =>
            isolatedSites.includes(sites[siteOfClient.get(client)]) && start < fault.until && end > fault.from,
        );
        const sent = isolated.filter(({ start }) => start >= fault.from);
        const acknowledged = sent.filter(({ status, end }) => status === "ok" && end < fault.until);
        return [
          {
            fault,
            minority,
            ...quorum,
            sites: isolatedSites.map(({ name }) => name),
            operations: isolated.filter(({ status }) => status !== "ok"),
            sent: sent.length,
            acknowledged: acknowledged.length,
          },
        ];
      }),
    );
}
