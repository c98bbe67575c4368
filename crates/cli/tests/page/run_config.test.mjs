// Tests of the playground's run configuration and its edits. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { raftActions } from "../../../teach/playground/page/raft_actions.mjs";
import {
  buildRunRequest,
  createConfig,
  faultsOf,
  faultTemplates,
  forkConfig,
  formatShortSeconds,
  seatToFeature,
  stoppingKinds,
  toEngineConfig,
  withFault,
  withHealedPartition,
  withoutFault,
  withPurchase,
  withSite,
} from "../../../teach/playground/page/run_config.mjs";
import { readJsonLines } from "./pages.mjs";
import { stub } from "./stub.mjs";

const kinds = readJsonLines("faults").filter(({ kind }) => kind === "fault_kind");
const stoppingKindNames = stoppingKinds(kinds);
const click =
  (on) =>
  (label, ...targets) =>
    faultTemplates(kinds, on)
      .find((template) => template.label === label)
      .fault(...targets);
const onLink = click("link");
const onNode = click("node");
const add = (config, fault) => withFault(config, fault, stoppingKindNames);

const east = ["n1", "n2", "n3"];
const partition = {
  at_ms: 6000,
  for_ms: 12000,
  fault: "partition",
  groups: [["east"], ["west"]],
  description: "a partition",
  is_partition: true,
  links: east.flatMap((node) => [
    [node, "n4"],
    [node, "n5"],
  ]),
  nodes: [],
};
const plan = {
  scenario: "split-brain",
  systems: ["raft"],
  sites: [
    { name: "east", nodes: 3, clients: 3 },
    { name: "west", nodes: 2, clients: 3 },
  ],
  faults: [partition],
};
const defaultConfig = () => createConfig(stub(plan), "7");

test("an unedited configuration requests the scenario by name", () => {
  assert.deepEqual(buildRunRequest(defaultConfig()), {
    request: "run",
    config: { seed: "7", scenario: "split-brain" },
    systems: ["raft"],
  });
});

test("a fault template targets the clicked item, and stopping faults come first", () => {
  assert.deepEqual(onLink("partition link", "n1", "west"), { fault: "partition", groups: [["n1"], ["west"]] });
  assert.deepEqual(onNode("crash node", "n3"), { fault: "crash", target: "n3" });
  assert.deepEqual(onNode("isolate from all hosts", "n3"), { fault: "isolate", target: "n3", from_clients: true });
  assert.equal(faultTemplates(kinds, "link")[0].label, "partition link");
  assert.equal(faultTemplates(kinds, "node")[0].label, "crash node");
  assert.deepEqual([...stoppingKindNames].sort(), ["corrupt_file", "crash", "pause", "power_loss", "stop", "wipe"]);
  assert.equal(
    kinds.flatMap((kind) => kind.clicks).length,
    faultTemplates(kinds, "link").length + faultTemplates(kinds, "node").length,
  );
});

test("faults are sorted by start time and sent without derived fields", () => {
  const crash = { at_ms: 1000, for_ms: 500, ...onNode("crash node", "n1") };
  const changed = add(defaultConfig(), crash);
  assert.deepEqual(toEngineConfig(changed).faults, [
    crash,
    { at_ms: 6000, for_ms: 12000, fault: "partition", groups: [["east"], ["west"]] },
  ]);
  assert.deepEqual(faultsOf(withoutFault(changed, 1)), [crash]);
  assert.equal(defaultConfig().faults, null, "an edit does not mutate its input");
});

test("overlapping faults with the same effect are rejected", () => {
  const stop = (kind, at_ms, for_ms) => (config) => add(config, { at_ms, for_ms, ...onNode(kind, "n2") });
  const crashed = stop("crash node", 5000, 3000)(defaultConfig());
  for (const [kind, at, length] of [
    ["crash node", 5000, 3000],
    ["cut power", 7999, 1],
    ["pause node", 4000, 1001],
    ["crash node", 1000, undefined],
  ]) {
    assert.throws(
      () => stop(kind, at, length)(crashed),
      /n2 is already stopped from 5 s to 8 s \(crash\)/,
      `${kind} at ${at}`,
    );
  }
  assert.equal(faultsOf(stop("crash node", 8000, 10)(crashed)).length, 3);
  assert.equal(faultsOf(stop("fill disk", 5000, 10)(crashed)).length, 3);
  assert.equal(faultsOf(add(crashed, { at_ms: 5000, for_ms: 10, ...onNode("crash node", "n3") })).length, 3);
  assert.throws(
    () => add(defaultConfig(), { at_ms: 7000, for_ms: 10, ...onLink("partition link", "east", "west") }),
    /the same fault is already active from 6 s to 18 s/,
  );
});

test("a node can be made to time out more than once", () => {
  const run = { nodes: [1, 2], operations: [], siteOfClient: new Map(), name: (node) => `n${node}` };
  const state = { node: 2, up: true, roles: new Map() };
  const timeOut = (config, until) =>
    raftActions(config, stub(run), stub({ until }), { state: stub(state) }, kinds)
      .find(({ label }) => label === "Time out n2")
      .edit(config);
  const config = [2000, 3000, 1000].reduce(timeOut, defaultConfig());
  assert.deepEqual(
    faultsOf(config)
      .filter(({ fault }) => fault === "election_timeout")
      .map(({ at_ms }) => at_ms),
    [1001, 2001, 3001],
  );
});

test("a fork remembers the request of its original", () => {
  const fork = forkConfig(defaultConfig(), 9000);
  const later = add(fork, { at_ms: 9000, for_ms: 10, ...onLink("partition link", "n1", "n2") });
  assert.deepEqual(later.fork.original.config, { seed: "7", scenario: "split-brain" });
  assert.equal(buildRunRequest(later).config.faults.length, 2);
});

test("healing ends the active partitions, and removes one that would start at that time", () => {
  const durations = (at_ms) => faultsOf(withHealedPartition(defaultConfig(), at_ms)).map(({ for_ms }) => for_ms);
  assert.deepEqual([5999, 6000, 7000, 18_000].map(durations), [[12_000], [], [1000], [12_000]]);
});

test("milliseconds are formatted as seconds", () => {
  assert.equal(formatShortSeconds(0), "0 s");
  assert.equal(formatShortSeconds(6000), "6 s");
  assert.equal(formatShortSeconds(6050), "6.05 s");
  assert.equal(formatShortSeconds(10), "0.01 s");
});

test("a purchase is featured unless it precedes the first fault", () => {
  const seatAfterPurchaseAt = (at_ms) => seatToFeature(withPurchase(defaultConfig(), { at_ms, client: 0, key: 3 }));
  assert.equal(seatAfterPurchaseAt(5999), undefined);
  assert.equal(seatAfterPurchaseAt(6000), 3);
});

test("another cluster size removes the added purchases", () => {
  const config = withPurchase(defaultConfig(), { at_ms: 9000, client: 5, key: 0 });
  const resized = withSite(config, 0, { clients: 1 });
  assert.equal(resized.purchases, null);
});
