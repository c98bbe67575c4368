// Tests of the cluster diagram's scenes and playback, and of share links and fault actions. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isShownOnDiagram } from "#viewer/cluster_messages.mjs";
import { sceneAt, summarizeRuns } from "#viewer/cluster_scene.mjs";
import { searchRuns } from "#viewer/controls.mjs";
import { formatOperation, formatResult } from "#viewer/format.mjs";
import { prepareRun } from "#viewer/main.mjs";
import {
  adjacentStepTime,
  findHighlights,
  playbackSpeedAt,
  playbackStartTime,
  stepTimes,
  stillFrameTime,
} from "#viewer/playback_speed.mjs";
import { assignFeaturedSale, isClientAvailable, isSaleMessage, seatOnSaleAt } from "#viewer/seat_sale.mjs";
import { buildTour } from "#viewer/tour.mjs";
import { availableActions, crashLeader } from "../../../teach/playground/page/fault_actions.mjs";
import { isLessonHash } from "../../../teach/playground/page/lesson_url.mjs";
import { createConfig, faultsOf, forkConfig, toEngineConfig } from "../../../teach/playground/page/run_config.mjs";
import { decodeShareLink, encodeShareLink } from "../../../teach/playground/page/share_link.mjs";
import { readJsonLines, readPageData } from "./pages.mjs";
import { stub } from "./stub.mjs";

const page = readPageData("split-brain");
const [raft, dual] = page.systems.map((raw, index) => prepareRun(page, raw, index));
const sale = readPageData("seat-14c").systems.map((raw, index) => prepareRun(readPageData("seat-14c"), raw, index));
const featured = assignFeaturedSale(sale);
const kinds = readJsonLines("faults").filter(({ kind }) => kind === "fault_kind");
const captionOf = (scene) => scene.caption.map(({ text }) => text).join(" ");
const leading = (scene) =>
  [...scene.states.values()]
    .filter(({ leaderFraction }) => leaderFraction > 0)
    .map(({ node, leaderFraction }) => [node, leaderFraction]);

test("the same partition makes Raft's minority unavailable and gives dual-primary two leaders", () => {
  const at = (run, t) => sceneAt(run, t, 500);
  assert.deepEqual(leading(at(raft, 5900)), [[1, 1]]);
  assert.deepEqual(leading(at(dual, 5900)), [[1, 1]]);
  assert.deepEqual([...at(raft, 5999).unavailable], []);
  assert.deepEqual([...at(raft, 6000).unavailable], [1, 2, 3, 4, 5]);
  assert.deepEqual([...at(raft, 9000).unavailable], [1, 2]);
  assert.equal(
    captionOf(at(raft, 7000)),
    "The leader, n1 (term 1), reaches only 2 of 5 voters. The majority has not elected a leader yet. West cannot write: 2 of 5 voters are not a quorum.",
  );
  assert.equal(
    captionOf(at(raft, 9000)),
    "n5 has won the election for term 2. n1 (term 1) still claims to be leader and has acknowledged nothing so far. West cannot write: 2 of 5 voters are not a quorum.",
  );
  // The standby's side is unavailable until the standby takes over.
  assert.deepEqual([...at(dual, 7100).unavailable], [3, 4, 5]);
  for (const t of [7203, 12000, 17999]) assert.equal(at(dual, t).unavailable.size, 0, `${t}`);
  assert.deepEqual(leading(at(dual, 7203)), [
    [1, 1],
    [3, 1],
  ]);
  // Two primaries are a split-brain only once each has acknowledged a write.
  assert.doesNotMatch(captionOf(at(dual, 7203)), /Split-brain/);
  assert.match(captionOf(at(dual, 7625)), /Split-brain: n1 and n3 both acknowledge writes as primary\.$/);
  assert.deepEqual([...at(raft, 26000).unavailable], []);
});

test("conflicting acknowledgements of one key are shown once both have been received", () => {
  const [first] = dual.scene.conflicts;
  const [a, b] = first.operations;
  assert.equal(a.key === b.key, true);
  assert.equal(a.status, "ok");
  assert.equal(b.status, "ok");
  assert.deepEqual(first.at, Math.max(a.end, b.end));
  assert.equal(sceneAt(dual, first.at - 1, 40).pair, null);
  assert.match(
    captionOf(sceneAt(dual, first.at, 40)),
    new RegExp(`^Conflicting acknowledgements: k${a.key}\\s=\\s\\d+ and k${a.key}\\s=\\s\\d+\\. `),
  );
  assert.deepEqual(raft.scene.conflicts, []);
  assert.match(captionOf(sceneAt(dual, dual.end, 40)), /^118 acknowledged writes were lost\. n1 is the primary\.$/);
  assert.equal(
    summarizeRuns("A cut.", [raft, dual]),
    "A cut: Raft made a minority wait and dual-primary acknowledged conflicting operations.",
  );
});

test("during a split-brain, no receipt looks ordinary, and a violation is always shown", () => {
  const [{ at, until }] = dual.scene.conflicts;
  for (let t = at; t < until; t += 100) {
    const tones = sceneAt(dual, t, 150).tickets.map(({ tone }) => tone);
    assert.ok(!tones.includes("good") && tones.includes("bad"), `${tones} at ${t} ms`);
  }
});

test("responses are attributed to the client that sent the request", () => {
  const replies = raft.messages.filter(({ kind, delivery }) => kind === "request_reply" && delivery === "delivered");
  const known = replies.filter((message) => raft.scene.clientOf.get(message) !== undefined);
  assert.ok(known.length > replies.length * 0.98, `${known.length} of ${replies.length}`);
  // The client had an operation in flight when the request was sent, although the response may arrive after it ended.
  const right = known.filter((message) =>
    raft.operations.some(
      ({ client, start, end }) =>
        client === raft.scene.clientOf.get(message) && start <= message.cause.sent && message.cause.sent <= end,
    ),
  );
  const acknowledged = raft.operations.filter(({ status }) => status === "ok");
  const delivered = acknowledged.filter(({ client, end }) =>
    known.some((message) => message.end === end && raft.scene.clientOf.get(message) === client),
  );
  assert.ok(
    delivered.length > acknowledged.length * 0.98,
    `${delivered.length} of ${acknowledged.length} acknowledgements have a matching response`,
  );
  assert.equal(right.length, known.length);
});

test("playback slows at highlights, changes speed smoothly and reaches the split-brain quickly", () => {
  const highlights = findHighlights([raft, dual]);
  assert.equal(highlights[0].at, 6000);
  const [conflict] = dual.scene.conflicts;
  const [splitBrain] = dual.splitBrains;
  assert.ok(playbackSpeedAt(highlights, conflict.at) <= 0.05);
  for (const time of [6000, splitBrain.from, 18000]) {
    assert.ok(
      highlights.some(({ at }) => Math.abs(at - time) < 1),
      `${time}`,
    );
    assert.ok(playbackSpeedAt(highlights, time) <= 0.05);
  }
  let t = playbackStartTime(highlights);
  let realMs = 0;
  let jump = 1;
  const seen = new Map();
  while (t < raft.end) {
    const speed = playbackSpeedAt(highlights, t);
    const after = t + speed * (1000 / 60);
    jump = Math.max(jump, playbackSpeedAt(highlights, after) / speed, speed / playbackSpeedAt(highlights, after));
    for (const { at } of highlights) if (t < at && at <= after) seen.set(at, realMs / 1000);
    t = after;
    realMs = realMs + 1000 / 60;
  }
  assert.ok(jump < 1.7, `a frame changes the speed by ${jump}`);
  assert.ok(
    seen.get(splitBrain.from) < 9,
    `split-brain appears after ${seen.get(splitBrain.from)} s of ${realMs / 1000} s`,
  );
  assert.ok(realMs < 60_000, `split-brain appears after ${seen.get(splitBrain.from)} s of ${realMs / 1000} s`);
  assert.ok(sceneAt(dual, stillFrameTime([raft, dual], highlights), 40).pair, "the still shows the conflict");
});

const saleScene = (index, t) => sceneAt(sale[index], t, 100);
const ticketsOf = (index, t) =>
  saleScene(index, t).tickets.map(({ client, text, tone, isVoid }) => [
    sale[index].clientName(client),
    text,
    tone,
    Boolean(isVoid),
  ]);

test("both systems have two leaders during the partition, and one before and after it", () => {
  for (const index of [0, 1]) {
    const counts = [3000, 7000, featured.until].map((t) => leading(saleScene(index, t)).length);
    assert.deepEqual(counts, [1, 2, 1]);
  }
});

test("dual-primary gives two customers a receipt for one seat, and the later write wins", () => {
  assert.equal(captionOf(saleScene(1, 7000)), "Ana has a receipt for 14C. n1 and n3 both act as primary.");
  assert.deepEqual(ticketsOf(1, 9700), [
    ["Ana", "14C ✓", "bad", false],
    ["Ben", "14C ✓", "bad", false],
  ]);
  assert.equal(captionOf(saleScene(1, 9700)), "Seat 14C is sold twice: to Ana and Ben.");
  assert.equal(
    captionOf(saleScene(1, featured.until)),
    "The later write wins: the servers keep Ben's purchase. Ana's receipt for 14C is invalid.",
  );
  assert.deepEqual(ticketsOf(1, featured.until), [
    ["Ana", "14C", "bad", true],
    ["Ben", "14C ✓", "good", false],
  ]);
});

test("Raft's old leader gives no receipt, and deletes its entry before playback ends", () => {
  assert.equal(
    captionOf(saleScene(0, 7000)),
    "Ana's purchase is on only 2 of 5 servers: no receipt. n1 and n5 both act as leader.",
  );
  assert.equal(
    captionOf(saleScene(0, featured.until)),
    "Seat 14C is sold once: to Ben. n1 and n2 have deleted Ana's purchase, which had no receipt.",
  );
  assert.deepEqual(ticketsOf(0, featured.until), [
    ["Ana", "no reply", "grey", false],
    ["Ben", "14C ✓", "good", false],
  ]);
});

test("the tours of a comparison and of a sale tell the same story", () => {
  const story = [
    "The partition",
    "Clients wait",
    "A takeover",
    "An election",
    "Two leaders",
    "Split-brain",
    "A lost write",
    "The outcome",
  ];
  for (const runs of [[raft, dual], sale]) {
    assert.deepEqual(
      buildTour(runs).map(({ title }) => title),
      story,
    );
  }
});

test("the tour of a run without faults or violations has only its outcome", () => {
  const quiet = readPageData("captions/raft-basics");
  const tour = buildTour([prepareRun(quiet, quiet.systems[0], 0)]);
  assert.deepEqual(
    tour.map(({ text }) => text),
    ["Raft passed every check."],
  );
});

test("the summary of a sale names the featured seat first, and counts those beyond three", () => {
  const doubleSales = ["A", "B", "C", "D", "E"].map((seat, key) => ({ key, operations: [{ seat }] }));
  const run = { ...sale[1], scene: { sale: { doubleSales }, featured: { key: 3 } } };
  assert.equal(summarizeRuns("", [run]), "Dual-primary sold seats D, A, B and 2 more twice.");
});

test("a node whose shards are in different terms has a range of terms", () => {
  const span = (scope, term) => ({ node: 1, role: "leader", scope, term, from: 0, until: dual.end });
  const run = {
    ...dual,
    scene: { ...dual.scene, roles: new Map(dual.scene.roles).set(1, [span("0", 2), span("1", 0)]) },
  };
  const { lowestTerm, term } = sceneAt(run, 1000, 500).states.get(1);
  assert.equal(lowestTerm, 0);
  assert.equal(term, 2);
});

test("a purchase of a sold seat yields no receipt in the diagram or the tables", () => {
  const data = readPageData("captions/sale-three-sites");
  const run = prepareRun(data, data.systems[0], 0);
  assignFeaturedSale([run]);
  const late = run.operations.find(({ result }) => result === "mismatch");
  const scene = sceneAt(run, late.end, 100);

  assert.equal(captionOf(scene), "Ben is told: already sold to Ana.");
  assert.equal(scene.tickets.at(-1).text, "taken");
  assert.ok(searchRuns([run], "14b").length >= 2);
  assert.ok(searchRuns([run], "ben").some(({ label }) => label.includes("Ben's purchase of 14B: already sold to Ana")));
  assert.equal(formatOperation(late), "seat 14B: Ben");
  assert.equal(formatResult(run, late), "already sold to Ana");
  assert.equal(formatOperation(raft.operations[0]).includes("k"), true);
  assert.equal(raft.operations[0].clientName, `client ${raft.operations[0].client}`);
});

test("only the featured purchase's request, replication and response messages are shown", () => {
  const shown = (run) =>
    run.messages.filter(
      (message) => isShownOnDiagram(run, message, ["copies"]) && message.sent >= 8500 && message.sent < 8600,
    );
  const routes = (run) => shown(run).map(({ kind, from, to }) => `${kind} ${run.name(from)} ${run.name(to)}`);
  for (const [run, kind, leader] of [
    [sale[0], "append_entries", "n5"],
    [sale[1], "replicate", "n3"],
  ]) {
    for (const route of [`${kind} ${leader} n4`, `${kind}_reply n4 ${leader}`])
      assert.ok(routes(run).includes(route), `${route} in ${routes(run)}`);
    assert.ok(routes(run).length <= 9, `${routes(run)}`);
    assert.ok(routes(run).at(-1).endsWith("east.clients"), `${routes(run)}`);
  }
});

test("a sale plays in under 45 seconds, and each message is visible long enough to follow", () => {
  const highlights = findHighlights(sale, featured);
  let t = playbackStartTime(highlights);
  let realMs = 0;
  const taken = new Map();
  for (; t < featured.until; t += playbackSpeedAt(highlights, t) * 10, realMs += 10) {
    for (const run of sale) {
      for (const message of run.messages) {
        if (isSaleMessage(run.scene, message) && message.sent <= t && t < message.end) {
          taken.set(message, (taken.get(message) ?? 0) + 10);
        }
      }
    }
  }
  assert.ok(realMs < 45_000, `${realMs} ms`);
  const [ana] = sale[0].operations.filter(({ buyer, seat }) => buyer === "Ana" && seat === "14C");
  for (const [message, ms] of taken) {
    if (sale[0].scene.sale.messages.get(message) === ana) {
      assert.ok(ms >= 350, `${message.kind} is in flight for ${ms} ms`);
    }
  }
});

test("a user's purchase targets the seat on sale and uses an available customer", () => {
  assert.deepEqual(
    [4000, 8000, 10_000].map((t) => sale[0].seat(seatOnSaleAt(sale, t))),
    ["14C", "14C", "14D"],
  );
  const free = (t) => [0, 1, 2, 3, 4, 5].filter((client) => isClientAvailable(sale, client, t)).map(sale[0].clientName);
  assert.deepEqual(free(9000), ["Cem", "Eva", "Finn", "Ben"], "Dua wants 14D, and Ana waits");
  // The seat that the user bought becomes the featured seat.
  const other = sale.map((run) => ({ ...run, scene: { ...run.scene } }));
  assert.equal(assignFeaturedSale(other, 3).purchases[0].seat, "14D");
});

test("a fault that never ends does not prolong the featured sale, even if the runs differ in length", () => {
  const [first, second] = sale.map((run) => ({ ...run, scene: { ...run.scene } }));
  first.faults = [...first.faults, { ...first.faults[0], until: first.end }];
  second.end = first.end + 8000;

  assert.equal(assignFeaturedSale([first, second]).until, featured.until);
});

test("a step seeks to the next visible change", () => {
  const steps = stepTimes([raft, dual]);
  assert.equal(adjacentStepTime(steps, 5999.5, 1), 6000);
  assert.ok(adjacentStepTime(steps, 6000, 1) > 6000);
  assert.ok(adjacentStepTime(steps, 6000, -1) < 6000);
  assert.equal(adjacentStepTime(steps, 1e9, 1), 1e9);
});

const plan = {
  scenario: "split-brain",
  title: "A cut",
  systems: ["raft", "dual-primary"],
  sites: [
    { name: "east", nodes: 3, clients: 3 },
    { name: "west", nodes: 2, clients: 3 },
  ],
  faults: [
    {
      at_ms: 6000,
      for_ms: 12000,
      fault: "partition",
      groups: [["east"], ["west"]],
      links: [1, 2, 3].flatMap((n) => [
        [`n${n}`, "n4"],
        [`n${n}`, "n5"],
      ]),
      nodes: [],
    },
  ],
};
const defaultConfig = () => createConfig(stub(plan), "7");

test("a configuration round-trips through a share link", async () => {
  const faults = [
    { at_ms: 1, for_ms: 2, fault: "messages", note: "a&b=c#d %41 \u{1f512}" },
    { at_ms: 3, fault: "crash", target: "@leader" },
  ];
  /** @type {Parameters<typeof encodeShareLink>[]} */
  const settings = [
    [toEngineConfig(defaultConfig()), ["raft", "dual-primary"], null],
    [toEngineConfig({ ...defaultConfig(), purchases: [{ at_ms: 10000, client: 1, key: 3 }] }), ["raft"], 10000],
    [toEngineConfig({ ...defaultConfig(), faults }), ["raft"], 8450],
    [
      toEngineConfig({
        ...defaultConfig(),
        sites: [{ name: "a, b", nodes: 1, clients: 2, witness: false }],
        seed: "18446744073709551615",
      }),
      ["quorum", "lease"],
      0,
    ],
    [
      toEngineConfig({ ...defaultConfig(), toml: `version = 1\nname = "x"\n${"# much\n".repeat(3000)}` }),
      ["raft"],
      1.5,
    ],
  ];
  for (const [config, systems, t] of settings) {
    const link = await encodeShareLink(config, systems, t);
    assert.match(link, /^#[A-Za-z0-9=&%.,_~!*'()-]+$/, "the link contains only characters that are safe in email");
    assert.ok(link.length < 1500, `${link.length}`);
    const back = await decodeShareLink(link);
    const { systems: named, t: at, ...rest } = back;
    assert.deepEqual(JSON.parse(JSON.stringify(rest)), JSON.parse(JSON.stringify(config)));
    assert.deepEqual(named, systems);
    assert.deepEqual(at ?? null, t === null ? null : Math.round(t));
  }
});

test("bare, empty and lesson links are accepted, and truncated links are rejected", async () => {
  assert.deepEqual(await decodeShareLink("#chaos"), { scenario: "chaos" });
  assert.deepEqual(await decodeShareLink(""), {});
  assert.deepEqual(await decodeShareLink("#lesson=retry-storm"), {});
  assert.equal(isLessonHash("#lesson=x"), true);
  assert.equal(isLessonHash("#lessons"), true);
  assert.equal(isLessonHash("#lessened"), false);
  for (const broken of [
    "#run=x&faults=%5B%7B",
    "#run=x&faults=7",
    "#run=%E0%A4%A",
    "#toml=abc",
    "#run=x&sites=%5B1%5D",
  ]) {
    await assert.rejects(() => decodeShareLink(broken), /cannot read .*copied completely/, broken);
  }
});

test("actions inject and end faults at the fork point", () => {
  const fork = (ms) => forkConfig(defaultConfig(), ms);
  const labels = (config, target, ms) =>
    availableActions(config, raft, target, ms, kinds).map((action) => action.label);
  assert.equal(labels(defaultConfig(), { node: 1 }, 5000)[0], "crash node");
  assert.deepEqual(labels(defaultConfig(), { link: [1, 4] }, 5000).slice(0, 2), [
    "partition link",
    "partition west from east",
  ]);
  assert.equal(labels(defaultConfig(), { link: [1, 2] }, 5000).includes("partition west from west"), false);
  assert.deepEqual(labels(defaultConfig(), { link: [1, 4] }, 8000), ["heal it: end the partition"]);
  const [heal] = availableActions(defaultConfig(), raft, { link: [4, 1] }, 8000, kinds);
  assert.deepEqual(
    faultsOf(heal.edit(fork(8000))).map(({ for_ms }) => for_ms),
    [2000],
  );
  const [crash] = availableActions(defaultConfig(), raft, { node: 2 }, 8000, kinds);
  const crashed = crash.edit(fork(8000));
  assert.deepEqual(faultsOf(crashed)[1], { at_ms: 8000, fault: "crash", target: "n2" });
  const seen = {
    ...crashed,
    faults: crashed.faults.map((fault, index) => ({ ...fault, nodes: index === 1 ? ["n2"] : [], links: [] })),
  };
  assert.deepEqual(labels(seen, { node: 2 }, 9000), ["restart it"]);
  const [start] = availableActions(seen, raft, { node: 2 }, 9000, kinds);
  assert.deepEqual(faultsOf(start.edit(forkConfig(seen, 9000)))[1], {
    at_ms: 8000,
    for_ms: 1000,
    fault: "crash",
    target: "n2",
  });
  // The leader can be crashed, and so can its successor.
  const crashedTwice = crashLeader(9000, kinds)(crashLeader(8000, kinds)(defaultConfig()));
  assert.deepEqual(
    faultsOf(crashedTwice)
      .slice(1)
      .map(({ target }) => target),
    ["@leader", "@leader"],
  );
});
