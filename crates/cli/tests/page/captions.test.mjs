// Checks every caption at every state change of every shipped scenario, and the drawn logs. The oracle replays the raw
// events and shares no code with the viewer, apart from the decoder.
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { frameAt } from "#viewer/cluster_picture.mjs";
import { sceneAt, withSceneIndexes } from "#viewer/cluster_scene.mjs";
import { decodeEvents, decodeOperations } from "#viewer/decode.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import { assignFeaturedSale } from "#viewer/seat_sale.mjs";
import { buildTour } from "#viewer/tour.mjs";
import { checkDrawnLogs, LogOracle } from "./log_oracle.mjs";
import { readPageData } from "./pages.mjs";

/** @import { Claim, ClaimKind } from "#viewer/types/cluster.d.ts" */

const namesIn = (directory) =>
  fs
    .readdirSync(path.resolve(import.meta.dirname, directory))
    .filter((name) => name.endsWith(".toml"))
    .map((name) => name.replace(".toml", ""));
const SCENARIOS = [
  ...namesIn("../../../../sims"),
  ...namesIn("sale_faults").map((name) => `sale-${name}`),
  "sale-three-sites",
];

/** The state of a run according to its events. */
class Oracle {
  constructor(page, raw) {
    this.page = page;
    this.raw = raw;
    this.t = 0;
    this.next = 0;
    this.events = decodeEvents(raw.events);
    this.operations = decodeOperations(raw.operations);
    this.nodes = Array.from({ length: raw.nodes }, (_, index) => index + 1);
    this.isRaft = this.events.names.includes("append");
    this.isSafe = !raw.safety_checks.includes(true);
    /** The current role of each node in each scope, and every leader so far. */
    this.roles = [];
    this.elected = [];
    this.down = new Set();
    this.paused = new Set();
    this.faults = new Set();
    this.voterSets = [];
    this.logs = new LogOracle(this.events, this.nodes);
  }

  /** Returns the times at which the cluster or a sale changes, and the times just before them. */
  changeTimes() {
    const { events } = this;
    const kinds = ["role", "crash", "start", "pause", "resume", "fault_start", "fault_end", "members", "truncate"];
    if (this.page.scenario.sale) kinds.push("append", "commit", "apply");
    const changes = [
      ...events.t.filter((_, i) => kinds.includes(events.name(i))),
      ...this.page.faults.flatMap(({ flaps }) => flaps.map(([ns]) => ns / 1e6)),
    ];
    const operations = this.operations.flatMap(({ start, end }) =>
      this.page.scenario.sale ? [start, start + 301, end] : [end],
    );
    const end = events.t.at(-1);
    return Float64Array.from(new Set([...changes.flatMap((t) => [t - 0.01, t]), ...operations, end - 0.01]))
      .filter((t) => t >= 0 && t < end)
      .sort();
  }

  advanceTo(t) {
    for (this.t = t; this.events.t[this.next] <= t; this.next++) this.apply(this.next);
    const isDown = (index) => this.page.faults[index].flaps.findLast(([ns]) => ns / 1e6 <= t)?.[1] !== 0;
    const links = [...this.faults]
      .filter(isDown)
      .flatMap((index) => (this.raw.resolved.find(({ fault }) => fault === index) ?? this.page.faults[index]).links);
    this.blocked = new Set(links.map(String));
    this.leaders = this.roles.filter(({ role }) => role === "leader");
  }

  apply(i) {
    this.logs.apply(i);
    const name = this.events.name(i);
    const node = this.events.host[i];
    const t = this.events.t[i];
    const field = (key) => this.events.field(i, key);
    if (name === "role") {
      const role = {
        node,
        role: field("role"),
        shard: field("scope.shard"),
        term: field("term"),
        t,
        replacedAt: Infinity,
      };
      this.roles = [...this.roles.filter((old) => old.node !== node || old.shard !== role.shard), role];
      if (role.role !== "leader") return;
      this.elected.push(role);
      for (const rival of this.roles.filter(
        (other) => other.role === "leader" && other.shard === role.shard && other.term !== role.term,
      )) {
        const older = rival.term < role.term ? rival : role;
        older.replacedAt = Math.min(older.replacedAt, t);
      }
    } else if (name === "crash") {
      for (const role of this.roles.filter((old) => old.node === node)) role.hasCrashed = true;
      this.roles = this.roles.filter((old) => old.node !== node);
      this.down.add(node);
      this.paused.delete(node);
    } else if (name === "start") {
      this.down.delete(node);
    } else if (name === "pause") {
      this.paused.add(node);
    } else if (name === "resume") {
      this.paused.delete(node);
    } else if (name === "fault_start") {
      this.faults.add(field("fault"));
    } else if (name === "fault_end") {
      this.faults.delete(field("fault"));
    } else if (name === "members") {
      this.voterSets.push(this.nodes.filter((voter) => (field("voters") >> voter) & 1));
    }
  }

  isRunning = (node) => !this.down.has(node) && !this.paused.has(node);
  isLinked = (a, b) => !this.blocked.has(`${a},${b}`) && !this.blocked.has(`${b},${a}`);
  leads = (node) => this.leaders.some((leader) => leader.node === node);
  certificates = (check) =>
    this.raw.outcome.violations.filter((violation) => violation.check === check).map(({ certificate }) => certificate);
  voters = () => (this.voterSets.length ? this.voterSets : [this.nodes]);
  isQuorum = (nodes) =>
    this.voters().some((voters) => voters.filter((node) => nodes.includes(node)).length * 2 > voters.length);
  isSold = ({ result, end }) => result === "swapped" && end <= this.t;
  receiptsFor = (key) =>
    this.operations.filter((operation) => operation.key === key && this.isSold(operation)).map(({ id }) => id);
  isPending = ({ start, end }) => start <= this.t && this.t < end;

  /** Returns whether `node` shares its keys with another leader, and has acknowledged a write since its election. */
  hasWrittenAsRival(node) {
    const hasRival = (own) => this.leaders.some((other) => other.node !== node && other.shard === own.shard);
    const hasWritten = (own) =>
      this.operations.some(({ op, by, start, end }) => op !== "get" && by === node && end >= own.t && start <= this.t);
    return this.leaders.some((own) => own.node === node && hasRival(own) && hasWritten(own));
  }

  /** Returns the nodes that `node` can reach, directly or through others. */
  sideOf(node) {
    const side = new Set([node]);
    for (const member of side) for (const other of this.nodes) if (this.isLinked(member, other)) side.add(other);
    return [...side];
  }

  /** Returns whether the clients of a site can reach a side whose running nodes are a quorum. */
  reachesQuorum({ client_host: host }) {
    return this.nodes.some(
      (node) =>
        this.isRunning(node) && this.isLinked(host, node) && this.isQuorum(this.sideOf(node).filter(this.isRunning)),
    );
  }
}

const isSame = (a, b) => String(a.toSorted()) === String([...new Set(b)].sort());
const idsOf = (operations) => operations.map(({ id }) => id);
const nodesOf = (roles) => roles.map(({ node }) => node);
const currentLeaders = (oracle) => oracle.leaders.filter(({ replacedAt }) => replacedAt === Infinity);
const isOnlyLeader = (oracle, { node, term }) =>
  isSame([node], nodesOf(currentLeaders(oracle))) && currentLeaders(oracle).some((leader) => leader.term === term);
const peersOf = (oracle, node) =>
  oracle.nodes.filter((peer) => peer === node || (oracle.isRunning(peer) && oracle.isLinked(node, peer)));
const isServingLeader = (oracle, claim) =>
  isOnlyLeader(oracle, claim) && (!oracle.isRaft || oracle.isQuorum(peersOf(oracle, claim.node)));
const standbyOf = (oracle) => oracle.page.scenario.sites.find(({ standby }) => standby).nodes[0];

/**
 * For each kind of claim, whether it is true in the oracle's state.
 * @type {{ [Kind in ClaimKind]: (oracle: Oracle, claim: Claim<Kind>) => unknown }}
 */
const IS_TRUE = {
  conflict: (oracle, { operations }) =>
    operations.every(({ end }) => end <= oracle.t) &&
    oracle.certificates("split_brain").some((found) => isSame(found.operations, idsOf(operations))),
  lost_write: (oracle, { operations }) =>
    operations.every(({ end }) => end <= oracle.t) &&
    oracle.certificates("lost_write").some((found) => String(found.operations) === String(idsOf(operations))),
  lost_writes: (oracle, { count }) =>
    count === oracle.certificates("lost_write").filter(({ at_ns }) => at_ns / 1e6 <= oracle.t).length,
  violation: (oracle, { check, at }) => at <= oracle.t && oracle.certificates(check).length > 0,
  takeover: (oracle, { node }) => node === standbyOf(oracle) && oracle.leads(node),
  local_takeover: (oracle, claim) =>
    isOnlyLeader(oracle, claim) &&
    claim.standby === standbyOf(oracle) &&
    oracle.page.scenario.sites.some(
      ({ name, nodes }) => name === claim.site && nodes.indexOf(claim.node) > 0 && !nodes.includes(claim.standby),
    ),
  split_brain: (oracle, { nodes }) =>
    nodes.length > 1 &&
    oracle.certificates("split_brain").length > 0 &&
    nodes.every((node) => oracle.isRunning(node) && oracle.hasWrittenAsRival(node)),
  leader: isServingLeader,
  new_leader: (oracle, claim) => !oracle.isRaft && isServingLeader(oracle, claim) && oracle.elected.length > 1,
  elected: (oracle, claim) => oracle.isRaft && isServingLeader(oracle, claim) && oracle.elected.length > 1,
  leaders: (oracle, { nodes }) => isSame(nodes, nodesOf(currentLeaders(oracle))),
  leader_without_quorum: (oracle, claim) =>
    isOnlyLeader(oracle, claim) &&
    !oracle.isQuorum(peersOf(oracle, claim.node)) &&
    oracle
      .voters()
      .some(
        (voters) =>
          voters.length === claim.voters &&
          peersOf(oracle, claim.node).filter((peer) => voters.includes(peer)).length === claim.votes,
      ),
  leader_down: (oracle, { node, term }) =>
    oracle.down.has(node) &&
    oracle.elected.some((leader) => leader.node === node && leader.term === term && leader.hasCrashed),
  election: (oracle, { nodes, term }) =>
    nodes.every(
      (node) =>
        oracle.isRunning(node) &&
        oracle.roles.some((role) => role.node === node && role.role === "candidate" && role.term === term),
    ),
  no_leader: (oracle) => !oracle.leaders.length,
  leaderless_majority: (oracle, { nodes }) =>
    oracle.isQuorum(nodes) &&
    !nodes.some(oracle.leads) &&
    isSame(nodes, oracle.sideOf(nodes[0]).filter(oracle.isRunning)),
  stale_leaders: (oracle, { nodes, term, acknowledged }) => {
    const stale = oracle.leaders.filter(({ replacedAt }) => replacedAt < Infinity);
    const served = oracle.operations.filter(
      ({ status, by, start, end }) =>
        status === "ok" && end <= oracle.t && stale.some(({ node, replacedAt }) => node === by && start > replacedAt),
    );
    return (
      isSame(nodes, nodesOf(stale)) &&
      stale.some((leader) => leader.term === term) &&
      (acknowledged ?? served.length) === served.length
    );
  },
  stall: (oracle, { nodes }) =>
    oracle.isQuorum(nodes) &&
    nodes.every((a) => oracle.isRunning(a) && nodes.every((b) => oracle.isLinked(a, b))) &&
    oracle.certificates("connected_majority").length > 0,
  standby_isolated: (oracle, { node }) =>
    node === standbyOf(oracle) && oracle.leaders.every((leader) => oracle.blocked.has(`${leader.node},${node}`)),
  no_quorum: (oracle, { sites }) =>
    oracle.isRaft &&
    !oracle.page.scenario.sites.some((site) => sites.includes(site.name) && oracle.reachesQuorum(site)),
  down: (oracle, { nodes }) => nodes.every((node) => oracle.down.has(node)),
  paused: (oracle, { nodes }) => isSame(nodes, oracle.paused),
  partition: (oracle) => oracle.sideOf(1).length < oracle.nodes.length,
  links_down: (oracle, { count }) =>
    count * 2 === oracle.nodes.flatMap((a) => oracle.nodes.filter((b) => !oracle.isLinked(a, b))).length,
  client_links_down: (oracle) =>
    oracle.page.scenario.sites.some(({ client_host: host }) =>
      oracle.nodes.some((node) => !oracle.isLinked(host, node)),
    ),
  running: (oracle) => oracle.nodes.every(oracle.isRunning),
  wants: (oracle, { purchase }) => oracle.isPending(purchase),
  waits: (oracle, { purchase, quorum }) =>
    oracle.isPending(purchase) &&
    !(
      quorum &&
      oracle.reachesQuorum(oracle.page.scenario.sites.find(({ clients }) => clients.includes(purchase.client)))
    ),
  receipt: (oracle, { purchase }) => oracle.isSold(purchase),
  no_receipt: (oracle, { purchase }) =>
    purchase.end <= oracle.t &&
    !oracle.operations.some(
      (other) => other.client === purchase.client && other.key === purchase.key && oracle.isSold(other),
    ),
  taken: (oracle, { purchase }) => purchase.result === "mismatch" && purchase.end <= oracle.t,
  sold_once: (oracle, { purchase }) => isSame([purchase.id], oracle.receiptsFor(purchase.key)),
  oversold: (oracle, { purchases }) =>
    purchases.length > 1 && isSame(idsOf(purchases), oracle.receiptsFor(purchases[0].key)),
  minority_entry: (oracle, { purchase, votes, voters }) =>
    !oracle.isSold(purchase) && oracle.logs.holders(purchase).length === votes && votes * 2 <= voters,
  deleted_entry: (oracle, { purchase, nodes }) =>
    !oracle.isSold(purchase) &&
    !oracle.logs.holders(purchase).length &&
    nodes.every((node) =>
      oracle.logs.nodes.get(node).deleted.some(({ requestId }) => requestId === purchase.requestId),
    ),
  concurrent_leaders: (oracle, { nodes }) => nodes.length > 1 && isSame(nodes, nodesOf(oracle.leaders)),
  overwritten: (oracle, { winner, losers, isLaterWrite }) =>
    isLaterWrite === losers.every((loser) => oracle.logs.writeOrder(loser) < oracle.logs.writeOrder(winner)) &&
    losers.length > 0 &&
    isSame(idsOf([winner, ...losers]), oracle.receiptsFor(winner.key)) &&
    oracle.operations.findLast(({ op, key, status }) => op === "get" && key === winner.key && status === "ok").found ===
      winner.value,
};

/** @type {<Kind extends ClaimKind>(oracle: Oracle, claim: Claim<Kind>) => unknown} */
const isTrue = (oracle, claim) => IS_TRUE[claim.kind](oracle, claim);

/** Checks the rendered caption, and that it omits nothing essential. */
function checkText(oracle, caption, context) {
  const text = caption.map((sentence) => sentence.text).join(" ");
  assert.match(text, /^[A-Zn\d].*\.$/, context);
  assert.doesNotMatch(
    text,
    /undefined|null|NaN|Infinity|n\d, n\d.* both|and n\d (is|has|requests)\b|(^|\. )n\d (are|have|request)\b|\b1 \w+ \w+s were/,
    context,
  );
  for (const [, votes, voters] of text.matchAll(/(\d+) of (\d+) \w+ (?:is|are) not a quorum/g)) {
    assert.ok(votes * 2 <= voters, context);
  }
  if (/partitioned/.test(text)) assert.ok(isTrue(oracle, { kind: "partition" }), context);
  if (oracle.isSafe && oracle.isRaft) {
    assert.ok(
      caption.every(({ tone }) => tone !== "bad"),
      context,
    );
  }
  const hasLeaderCrashed = oracle.isRaft && !oracle.leaders.length && oracle.elected.at(-1)?.hasCrashed;
  if (hasLeaderCrashed && !/sold once/.test(text)) assert.match(text, /election|term \d/i, context);
}

/** Checks that no client of a site got a write acknowledged in an interval in which the caption denied it. */
function checkDeniedWrites(oracle, deniedSince, claims, context) {
  for (const [name, since] of deniedSince) {
    const { clients } = oracle.page.scenario.sites.find((site) => site.name === name);
    const isWritten = ({ op, client, status, start, end }) =>
      end === oracle.t && start >= since && op !== "get" && status === "ok" && clients.includes(client);
    assert.ok(!oracle.operations.some(isWritten), context);
  }
  const sites = claims.find(({ kind }) => kind === "no_quorum")?.sites ?? [];
  return new Map(sites.map((name) => [name, deniedSince.get(name) ?? oracle.t]));
}

/** Checks the claims that the tour makes about a run. */
function checkTour(oracle, tour, run) {
  for (const { title, t, panels } of tour) {
    const { claim } = panels[run.index];
    if (!claim) continue;

    oracle.advanceTo(Math.min(t, run.end - 0.01));
    assert.ok(isTrue(oracle, claim), `${claim.kind} is false for ${run.system} at the stop "${title}"`);
  }
}

/** Long logs are slow to compare, so outside a sale they are checked at only one in this many times. */
const LOG_CHECK_INTERVAL = 50;

const checkedKinds = new Set();

for (const name of SCENARIOS) {
  test(`the captions and drawn logs of ${name} are true`, () => {
    const page = readPageData(`captions/${name}`);
    const runs = page.systems.map((raw, index) => withSceneIndexes(buildRun(page, raw, index)));
    assignFeaturedSale(runs);
    const tour = buildTour(runs);
    for (const run of runs) {
      checkTour(new Oracle(page, page.systems[run.index]), tour, run);

      const oracle = new Oracle(page, page.systems[run.index]);
      let deniedSince = new Map();
      for (const [step, t] of oracle.changeTimes().entries()) {
        oracle.advanceTo(t);
        const { caption, claims } = sceneAt(run, t, 40);
        const context = `${run.system} at ${t} ms: ${caption.map(({ text }) => text).join(" ")}`;
        checkText(oracle, caption, context);
        if (run.scene.featured || step % LOG_CHECK_INTERVAL === 0) {
          checkDrawnLogs(oracle.logs, run, frameAt(run, t, { speed: 0 }).diagram, context);
        }
        for (const claim of claims) {
          assert.ok(isTrue(oracle, claim), `${claim.kind} is false for ${context}`);
          checkedKinds.add(claim.kind);
        }
        deniedSince = checkDeniedWrites(oracle, deniedSince, claims, context);
      }
      assert.deepEqual(
        sceneAt(run, run.end, 40).caption,
        sceneAt(run, run.end - 0.01, 40).caption,
        "the last frame shows the final state",
      );
    }
  });
}

test("the scenarios produce every kind of claim", () => {
  assert.deepEqual(
    Object.keys(IS_TRUE).filter((kind) => !checkedKinds.has(kind)),
    [],
  );
});
