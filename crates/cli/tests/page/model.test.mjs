// Tests of the model that the viewer derives from a run. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { SITE_CHARTS } from "#viewer/charts.mjs";
import { searchRuns } from "#viewer/controls.mjs";
import { decodeDeltas, decodeTable, lowerBound, requestIdOf } from "#viewer/decode.mjs";
import { formatEvent, formatList } from "#viewer/format.mjs";
import { nodesBehind } from "#viewer/inspector.mjs";
import { prepareRun } from "#viewer/main.mjs";
import { messagesInView } from "#viewer/messages.mjs";
import { StateReplay, writeEffectOf } from "#viewer/node_state.mjs";
import { buildMessages, partitionSides } from "#viewer/run_model.mjs";
import { axisLabels, axisTicks, createTimeScale, layoutTimeline } from "#viewer/timeline_layout.mjs";
import { fromHash, isMessageVisible, toHash, View } from "#viewer/view.mjs";
import { readJsonLines, readPageData } from "./pages.mjs";
import { stub } from "./stub.mjs";

const pages = Object.fromEntries(["split-brain", "chaos"].map((name) => [name, readPageData(name)]));
const runsOf = (name) => pages[name].systems.map((raw, index) => prepareRun(pages[name], raw, index));
const [raft, dual] = runsOf("split-brain");
const [chaos] = runsOf("chaos");

test("delta decoding skips nulls", () => {
  assert.deepEqual(decodeDeltas([5, null, -2, 0]), [5, null, 3, 3]);
  const table = decodeTable({
    rows: 3,
    columns: { s: { texts: [1, null, 0], dictionary: ["a", "b"] }, h: { hashes: [0, 1, -1] } },
  });
  assert.deepEqual(
    [0, 1, 2].map((row) => [table.get("s", row), table.get("h", row), table.get("none", row)]),
    [
      ["b", 0, null],
      [null, 1, null],
      ["a", 0, null],
    ],
  );
  assert.equal(lowerBound([1, 3, 3, 7], 3), 1);
});

test("the page contains every message and operation that the command counted", () => {
  for (const [run, outcome] of [
    [raft, readJsonLines("split-brain")[0]],
    [dual, readJsonLines("split-brain")[1]],
    [chaos, readJsonLines("chaos")[0]],
  ]) {
    assert.equal(run.outcome.digest, outcome.digest);
    assert.equal(run.messages.length, outcome.counters.messages_sent);
    assert.equal(run.events.tables.drop?.rows ?? 0, outcome.counters.messages_dropped);
    const tally = (status) => run.operations.filter((operation) => operation.status === status).length;
    assert.equal(tally("ok") + tally("fail") + tally("info"), run.operations.length);
    assert.ok(tally("ok") >= outcome.acked);
    assert.ok(tally("info") >= outcome.unknown);
    const duplicated = run.messages.filter((message) => message.arrivals.length > 1).length;
    assert.ok(duplicated >= outcome.counters.messages_duplicated);
  }
});

test("every message in view is shown, collapsed or filtered", () => {
  const view = new View(chaos.end);
  view.show(5000, 25000);
  const { starts } = chaos.messageIndex;
  const all = chaos.messages.filter((message) => message.sent <= view.until && message.last >= view.from).length;
  const count = () => {
    const { shown, routine, filtered } = messagesInView(chaos, view);
    return [shown.length, routine, filtered];
  };
  const [shown, routine] = count();
  assert.equal(shown + routine, all);
  assert.ok(routine > 0);
  assert.ok(starts.length === chaos.messages.length);
  view.set({ kinds: new Set(["request"]) });
  const [fewer, same, filtered] = count();
  assert.ok(filtered > 0);
  assert.ok(same === routine);
  assert.ok(fewer + filtered === shown);
  view.set({ routine: true });
  assert.equal(count()[1], 0);
});

test("the filters hide a message by the label under which they list it", () => {
  const view = new View(chaos.end);
  const message = { ...chaos.messages[0], kind: "other", type: "gossip", isRoutine: false };

  view.set({ kinds: new Set(["gossip"]) });

  assert.equal(isMessageVisible(view, message), false);
});

test("only delivered heartbeats without effect are collapsed", () => {
  /** @type {[name: string, host: number, message: number | null, fields: Record<string, unknown>][]} */
  const rows = [
    ["send", 1, 1, { class: "append_entries", to: 2 }],
    ["deliver", 2, 1, {}],
    ["send", 2, 2, { class: "append_entries_reply", to: 1, cause: 1 }],
    ["deliver", 1, 2, {}],
    ["send", 1, 3, { class: "append_entries", to: 2 }],
    ["deliver", 2, 3, {}],
    ["append", 2, null, {}],
    ["send", 2, 4, { class: "append_entries_reply", to: 1, cause: 3 }],
    ["deliver", 1, 4, {}],
    ["send", 1, 5, { class: "append_entries", to: 2 }],
    ["drop", 1, 5, { reason: "cut" }],
  ];
  const sender = (number) => (number % 2 ? 1 : 2);
  const events = {
    count: rows.length,
    t: rows.map((_, i) => i),
    host: rows.map(([, host]) => host),
    name: (i) => rows[i][0],
    field: (i, name) => {
      const [, , number, more] = rows[i];
      if (name === "message.host") return number === null ? null : sender(number);
      if (name === "message.number") return number;
      if (name === "cause.host") return more.cause === undefined ? null : sender(more.cause);
      return name === "cause.number" ? (more.cause ?? null) : (more[name] ?? null);
    },
  };
  assert.deepEqual(
    buildMessages(stub(events), 100).map(({ isRoutine, delivery }) => [isRoutine, delivery]),
    [
      [true, "delivered"],
      [true, "delivered"],
      [false, "delivered"],
      [false, "delivered"],
      [false, "dropped"],
    ],
  );
});

test("leader overlaps match the command's output", () => {
  const total = dual.overlaps.reduce((sum, { from, until }) => sum + until - from, 0);
  const [, outcome] = readJsonLines("split-brain");
  assert.ok(Math.abs(total / 1000 - outcome.leader_overlap_s) < 0.01);
  const nodesOf = (/** @type {{ nodes: number[] }[]} */ spans) => spans.map(({ nodes }) => nodes);
  assert.deepEqual([raft.overlaps, raft.splitBrains].map(nodesOf), [[[1, 5]], []]);
  assert.deepEqual([dual.overlaps, dual.splitBrains].map(nodesOf), [[[1, 3]], [[1, 3]]]);
  assert.ok(dual.splitBrains[0].from > dual.overlaps[0].from, "two leaders alone are no split-brain");
});

test("a partition splits the nodes into sides and identifies the minority's clients", () => {
  /** @type {[number, number][]} */
  const links = [
    [1, 3],
    [3, 1],
    [2, 3],
  ];
  assert.deepEqual(partitionSides({ links }, [1, 2, 3]), [[1, 2], [3]]);
  const [outage] = raft.minorityOutages;
  assert.deepEqual(outage.minority, [1, 2]);
  assert.deepEqual(outage.sites, ["west"]);
  assert.equal(outage.acknowledged, 0);
  assert.ok(outage.operations.every((operation) => operation.status !== "ok" && operation.client < 3));
  assert.deepEqual(dual.minorityOutages, []);
});

test("the reconstructed stores agree with the results of reads", () => {
  for (const run of [raft, dual, chaos]) {
    const { events } = run;
    const keys = [...new Set(run.operations.map(({ key }) => key))];
    let right = 0;
    let wrong = 0;
    const replay = new StateReplay(run);
    // Recent values of each key at each node. A read takes effect at some point between its start and its end.
    const past = new Map();
    for (let i = 0; i < events.count; i++) {
      const node = events.host[i];
      const state = replay.at(Infinity, i).get(node);
      const name = events.name(i);
      if (name === "apply" || name === "snapshot_installed" || name === "restored") {
        const after = replay.at(Infinity, i + 1).get(node).store;
        for (const key of keys) {
          const value = after.get(key) ?? null;
          const held = past.get(`${node} ${key}`) ?? [{ t: 0, value: null }];
          if (held.at(-1)?.value !== value) past.set(`${node} ${key}`, [...held.slice(-6), { t: events.t[i], value }]);
        }
      }
      if (name !== "acknowledge" || !state) continue;
      const operation = run.byRequestId.get(
        `p${events.field(i, "request_id.session")}#${events.field(i, "request_id.sequence")}`,
      );
      if (operation?.op !== "get" || operation.status !== "ok" || operation.attempts > 1 || operation.by !== node) {
        continue;
      }
      const held = past.get(`${node} ${operation.key}`) ?? [];
      const during = held.filter((_, at) => (held[at + 1]?.t ?? Infinity) >= operation.start).map(({ value }) => value);
      (during.length ? during : [null]).includes(operation.found) ? right++ : wrong++;
    }
    assert.ok(right > 400, `${run.system}: ${right} reads`);
    assert.equal(wrong, 0, run.system);
  }
});

test("a log entry keeps its command, and each apply event refers to the entry that holds it", () => {
  for (const run of [raft, chaos]) {
    const { events } = run;
    const carried = new Map(); // log position -> request ID
    const position = (i, field) =>
      ["index", "term", "leader"].map((part) => events.field(i, `${field}.${part}`)).join(" ");
    let withCommand = 0;
    let effects = 0;
    for (let i = 0; i < events.count; i++) {
      const name = events.name(i);
      if (name === "append" || name === "apply_entry") {
        const at = position(i, "at");
        const requestId = requestIdOf(events, i, "command");
        assert.equal(carried.get(at) ?? requestId, requestId, `event ${i}`);
        carried.set(at, requestId);
        if (requestId) withCommand++;
      }
      if (name === "apply") {
        effects++;
        assert.equal(carried.get(position(i, "entry")), requestIdOf(events, i, "request_id"), `event ${i}`);
      }
    }
    assert.ok(withCommand >= effects, `${run.system}: ${withCommand} entries, ${effects} effects`);
    assert.ok(effects > 500, `${run.system}: ${withCommand} entries, ${effects} effects`);
  }
  assert.ok(!dual.replay.commands.hasCommands);
  assert.ok(dual.events.names.includes("apply"));
});

test("seeking backwards reproduces the earlier state", () => {
  const replay = new StateReplay(raft);
  const at = (t) =>
    JSON.stringify(
      [...replay.at(t).values()].map(({ log, committed, applied, store, roles }) => [
        log.length,
        committed,
        applied,
        [...store],
        [...roles],
      ]),
    );
  const early = at(7000);
  at(20000);
  assert.equal(at(7000), early);
  const states = [...replay.at(25000).values()];
  assert.ok(states.every(({ store, up }) => up && store.size > 0));
  assert.equal(writeEffectOf({ op: "cas", key: 1, value: 2, expected: 3 }, 4), undefined);
});

test("a node is behind only for the keys whose value differs from the newest", () => {
  const replay = new StateReplay(raft);
  let same = 0;
  let different = 0;
  for (let t = 8000; t < 9000; t += 10) {
    const states = [...replay.at(t).values()];
    const newest = states.reduce((a, b) => (b.applied > a.applied ? b : a));
    for (const [key, value] of newest.store) {
      const differing = states.filter(({ store }) => store.get(key) !== value).map(({ node }) => node);
      assert.deepEqual(nodesBehind(states, key), differing);
      differing.length < states.filter(({ applied }) => applied < newest.applied).length ? same++ : different++;
    }
  }
  assert.ok(same, "nodes that lag have the newest value of some keys, but not of all");
  assert.ok(different, "nodes that lag have the newest value of some keys, but not of all");
});

test("every event template is formatted with all placeholders filled in", () => {
  const templates = new Set();
  for (const run of [raft, dual, chaos]) {
    for (let i = 0; i < run.events.count; i++) {
      if (i % 97 && templates.has(run.events.template(i))) continue;
      templates.add(run.events.template(i));
      assert.doesNotMatch(formatEvent(run, i), /undefined|null|NaN|[{}]/);
    }
  }
  assert.ok(templates.size > 30, `${templates.size} templates`);
  const first = (run, name) => {
    for (let i = 0; i < run.events.count; i++) if (run.events.name(i) === name) return formatEvent(run, i);
    return null;
  };
  assert.match(first(dual, "apply"), /^n\d applies #\d+ (put|cas|delete) k\d+/);
  assert.match(first(raft, "vote"), /^n\d votes for n\d in term 1$/);
  assert.match(first(raft, "fault_start"), /^world starts fault 0 \(.+\)$/);
  assert.equal(formatList(["a", "b", "c"]), "a, b and c");
});

test("the view round-trips through the URL fragment", () => {
  const view = new View(26000);
  view.show(7200, 9500, { t: 8450, node: 4, operation: 341 });
  const hash = toHash(view);
  assert.equal(hash, "#t=8.45&node=n4&op=341&zoom=7.2-9.5");
  assert.deepEqual(fromHash(hash), { t: 8450, node: 4, operation: 341, from: 7200, until: 9500 });
  assert.deepEqual(fromHash("#t=x&node=&zoom=9-7&op=a"), {});
});

test("the view is clamped to the run", () => {
  const view = new View(1000);
  view.show(-500, 100);
  assert.equal(view.from, 0);
  assert.equal(view.until, 600);
  view.zoom(10);
  assert.equal(view.from, 0);
  assert.equal(view.until, 1000);
  view.zoom(0.0001, 500);
  assert.ok(view.until - view.from >= 4);
  view.go(2000);
  assert.equal(view.t, 1000);
});

test("the time scale is invertible, and ticks are round numbers", () => {
  const view = new View(26000);
  const rows = layoutTimeline(dual, { width: 700, shards: 2, charts: SITE_CHARTS });
  const scale = createTimeScale(view, rows);
  assert.ok(Math.abs(scale.t(scale.x(8450)) - 8450) < 1e-6);
  assert.deepEqual(axisTicks(scale, 70).ticks.slice(0, 3), [0, 5000, 10000]);
  // Clients occupy the outermost rows, so that the nodes of the two sites are next to each other.
  assert.deepEqual(
    rows.hosts.map(({ host }) => host),
    [6, 1, 2, 3, 4, 5, 7],
  );
});

test("the axis has three distinct, non-overlapping labels for any duration and width", () => {
  for (const width of [290, 390, 600, 1200]) {
    for (let end = 4; end < 100_000; end = Math.ceil(end * 1.1)) {
      const rows = layoutTimeline(dual, { width, shards: 1, charts: SITE_CHARTS });
      const labels = axisLabels(createTimeScale(new View(end), rows), (text) => text.length * 6.2).filter(
        ({ text }) => text,
      );
      assert.ok(labels.length >= 3, `${end} ms in ${width} pixels: ${labels.map(({ text }) => text)}`);
      assert.equal(new Set(labels.map(({ text }) => text)).size, labels.length, `${end} ms: duplicate labels`);
      for (const [i, { middle, text }] of labels.slice(1).entries()) {
        assert.ok(middle - labels[i].middle >= text.length * 6.2, `${end} ms: ${text} overlaps another label`);
      }
    }
  }
});

test("search finds operations, keys, nodes, messages and events", () => {
  const found = (text) => searchRuns([raft, dual], text);
  assert.ok(found("#341").some(({ run, operation }) => run === dual && operation.id === 341));
  assert.ok(found("k0").every(({ operation }) => operation.key === 0));
  assert.ok(found("n3").some(({ label }) => label.includes("becomes leader")));
  assert.equal(
    found("vote").length,
    [raft, dual].reduce(
      (sum, run) =>
        sum + run.messages.filter(({ kind }) => kind.startsWith("vote")).length + (run.events.tables.vote?.rows ?? 0),
      0,
    ),
  );
  assert.ok(found("dropped").length > 1000);
  assert.deepEqual(found("  "), []);
});
