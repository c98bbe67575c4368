// Tests of the ring diagram's layout, scenes and playback, and of share links and fault actions. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { searchRuns } from "#viewer/controls.mjs";
import { formatOperation, formatResult } from "#viewer/format.mjs";
import { prepareRun } from "#viewer/main.mjs";
import {
  adjacentStepTime,
  animationTimingAt,
  findHighlights,
  playbackSpeedAt,
  playbackStartTime,
  stepTimes,
  stillFrameTime,
} from "#viewer/playback_speed.mjs";
import { hitTestRing, layoutRing, partitionSegments } from "#viewer/ring_layout.mjs";
import { paintRing } from "#viewer/ring_painter.mjs";
import { placeholderRun, sceneAt, summarizeRuns } from "#viewer/ring_scene.mjs";
import { assignFeaturedSale, isClientAvailable, isSaleMessage, seatOnSaleAt } from "#viewer/seat_sale.mjs";
import { availableActions, crashLeaderAction } from "../../../playground/page/fault_actions.mjs";
import { isLessonHash } from "../../../playground/page/lesson_url.mjs";
import { layoutNetwork } from "../../../playground/page/network_diagram.mjs";
import { createConfig, faultsOf, forkConfig, toEngineConfig } from "../../../playground/page/run_config.mjs";
import { decodeShareLink, encodeShareLink } from "../../../playground/page/share_link.mjs";
import { readJsonLines, readPageData } from "./pages.mjs";
import { stub } from "./stub.mjs";

const page = readPageData("split-brain");
const [raft, dual] = page.systems.map((raw, index) => prepareRun(page, raw, index));
const sale = readPageData("seat-14c").systems.map((raw, index) => prepareRun(readPageData("seat-14c"), raw, index));
const featured = assignFeaturedSale(sale);
const chaos = prepareRun(readPageData("chaos"), readPageData("chaos").systems[0], 0);
const kinds = readJsonLines("faults").filter(({ kind }) => kind === "fault_kind");
const captionOf = (scene) => scene.caption.map(({ text }) => text).join(" ");
const leading = (scene) =>
  [...scene.states.values()]
    .filter(({ leaderFraction }) => leaderFraction > 0)
    .map(({ node, leaderFraction }) => [node, leaderFraction]);

test("all nodes and clients fit the canvas without overlap, at desktop and phone sizes", () => {
  for (const shape of [[3, 2], [5], [1, 1, 1, 1, 1], [2, 2, 1], [3, 3, 3], [1], [4, 0]]) {
    const run = placeholderRun(
      "x",
      shape.map((nodes, index) => ({ name: `s${index}`, nodes, clients: 3 })),
      1000,
      "",
    );
    for (const [width, height] of [
      [600, 520],
      [180, 430],
      [900, 600],
      [290, 300],
    ]) {
      const ring = layoutRing(run, width, height);
      const positions = [...ring.positions.values()];
      const text = `${shape} in ${width} x ${height}`;
      for (const { x, y } of [...positions, ...ring.clients.values()]) {
        assert.ok(x >= 0, `${text}: ${x}, ${y}`);
        assert.ok(x <= width, `${text}: ${x}, ${y}`);
        assert.ok(y >= 0, `${text}: ${x}, ${y}`);
        assert.ok(y <= height, `${text}: ${x}, ${y}`);
      }
      for (const [index, a] of positions.entries()) {
        for (const b of positions.slice(index + 1)) {
          assert.ok(Math.hypot(a.x - b.x, a.y - b.y) > ring.unit * 1.5, `${text}: two nodes overlap`);
        }
      }
      const others = ring.tall ? [] : [...ring.clients.values(), ...ring.sites.map(({ label }) => label)];
      for (const a of positions) {
        for (const b of others) {
          assert.ok(Math.hypot(a.x - b.x, a.y - b.y) > ring.unit * 1.3, `${text}: a client or name covers a node`);
        }
      }
    }
  }
});

test("a partition line never crosses a node", () => {
  for (let count = 2; count <= 9; count++) {
    const run = placeholderRun("x", [{ name: "a", nodes: count, clients: 1 }], 1000, "");
    const ring = layoutRing(run, 600, 440);
    // Each bit of `split` gives the side of one node.
    for (let split = 1; split < 2 ** count - 1; split++) {
      const segments = partitionSegments(
        ring,
        [0, 1].map((side) => run.nodes.filter((node) => ((split >> (node - 1)) & 1) === side)),
      );
      const points = segments.flatMap(([a, b]) =>
        Array.from({ length: 41 }, (_, i) => ({ x: a.x + ((b.x - a.x) * i) / 40, y: a.y + ((b.y - a.y) * i) / 40 })),
      );
      assert.ok(points.length, `${count} nodes, split ${split}`);
      assert.ok(
        [...ring.positions.values()].every((node) =>
          points.every(({ x, y }) => Math.hypot(x - node.x, y - node.y) > ring.unit),
        ),
        `${count} nodes, split ${split}`,
      );
    }
  }
});

test("the ring and the fault editor show each site on the same side, with the west on the left", () => {
  for (const names of [
    ["east", "west"],
    ["west", "east"],
    ["a", "b"],
    ["east", "west", "north"],
    ["a", "b", "c", "d", "e"],
  ]) {
    const sites = names.map((name, index) => ({ name, nodes: 1, clients: 1, names: [`n${index + 1}`] }));
    const { positions } = layoutRing(placeholderRun("x", sites, 1000, ""), 600, 440);
    const editor = layoutNetwork(sites);
    const order = (points, axis) =>
      points.flatMap((a) => points.map((b) => Math.sign(Math.round(a[axis] - b[axis])) || 0));
    for (const axis of ["x", "y"]) {
      assert.deepEqual(order([...editor.positions.values()], axis), order([...positions.values()], axis), `${names}`);
    }
    if (names.includes("west")) {
      assert.ok(positions.get(names.indexOf("west") + 1).x < positions.get(names.indexOf("east") + 1).x);
    }
  }
});

test("hit testing finds the node or link under the pointer", () => {
  const ring = layoutRing(raft, 600, 520);
  const a = ring.positions.get(1);
  const b = ring.positions.get(3);
  assert.deepEqual(hitTestRing(raft, ring, a.x + 3, a.y), { node: 1 });
  assert.deepEqual(hitTestRing(raft, ring, a.x + (b.x - a.x) * 0.28 + 2, a.y + (b.y - a.y) * 0.28), { link: [1, 3] });
  assert.equal(hitTestRing(raft, ring, 2, 2), null);
});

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
    "n5 has won the election for term 2. n1 (term 1) is a stale leader and acknowledges nothing. West cannot write: 2 of 5 voters are not a quorum.",
  );
  // The standby's side is unavailable until the standby takes over.
  assert.deepEqual([...at(dual, 7100).unavailable], [3, 4, 5]);
  for (const t of [7203, 12000, 17999]) assert.equal(at(dual, t).unavailable.size, 0, `${t}`);
  assert.deepEqual(leading(at(dual, 7203)), [
    [1, 1],
    [3, 1],
  ]);
  assert.match(captionOf(at(dual, 7203)), /Split-brain: n1 and n3 are both primary\.$/);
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
  assert.match(captionOf(sceneAt(dual, dual.end, 40)), /^121 acknowledged writes were lost\. n1 is the primary\.$/);
  assert.equal(
    summarizeRuns("A cut.", [raft, dual]),
    "A cut: Raft made a minority wait and dual-primary acknowledged conflicting operations.",
  );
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

/** Returns a fake canvas context that logs every call and assignment. */
function recordingContext() {
  const log = [];
  const canvas = new Proxy(/** @type {CanvasRenderingContext2D} */ ({}), {
    get: (_, name) =>
      name === "measureText" ? (text) => ({ width: text.length * 8 }) : (...args) => log.push([name, ...args]),
    set: (_, name, value) => log.push([name, value]) > 0,
  });
  return { canvas, log };
}

test("a frame depends only on the time, not on earlier frames", () => {
  const colours = Object.fromEntries(
    ["ink", "faint", "line", "well", "paper", "bad", "good", "accent", "family"].map((name) => [name, name]),
  );
  for (const run of [raft, dual, chaos, ...sale]) {
    const ring = layoutRing(run, 600, 520);
    const painted = (t) => {
      const { canvas, log } = recordingContext();
      paintRing(canvas, sceneAt(run, t, 200), ring, animationTimingAt(0.2), stub(colours));
      return JSON.stringify(log);
    };
    const times = run.scene.featured
      ? [4300, 5060, 5100, 6600, 7600, 8290, 8330, 8900, 9700, 15_200]
      : [0, 2000, 5999, 6003, 7204, 7600, 8700, 18010, 20031, run.end];
    const forwards = times.map(painted);
    assert.deepEqual(times.toReversed().map(painted).toReversed(), forwards);
    assert.equal(new Set(forwards).size, forwards.length, "frames at different times differ");
  }
});

/** Paints a frame at the highest playback speed and returns the calls, each with the fill colour at that time. */
function paintedCalls(run, ring, t) {
  const { canvas, log } = recordingContext();
  paintRing(canvas, sceneAt(run, t, 400), ring, animationTimingAt(1.2), stub({ good: "good", family: "f" }));
  let colour = null;
  const calls = [];
  for (const [name, ...args] of log) {
    if (name === "fillStyle") colour = args[0];
    calls.push({ name, args, colour });
  }
  return calls;
}

test("labels stay inside the canvas, and messages are too few to merge into lines", () => {
  for (const run of [raft, dual, chaos, ...sale]) {
    const ring = layoutRing(run, 420, 400);
    for (let t = 0; t < run.end; t += 250) {
      const calls = paintedCalls(run, ring, t);
      for (const {
        args: [text, x, y],
      } of calls.filter(({ name }) => name === "fillText")) {
        assert.ok(x >= text.length * 4, `${text} at ${t} ms`);
        assert.ok(x <= ring.width - text.length * 4, `${text} at ${t} ms`);
        assert.ok(y > 0, `${text} at ${t} ms`);
        assert.ok(y < ring.height, `${text} at ${t} ms`);
      }
      const dots = calls.filter(({ name, args }) => name === "arc" && args[2] === ring.unit * 0.13).length;
      assert.ok(dots < 60, `${dots} messages at ${t} ms`);
    }
  }
});

test("nothing is green while no client is served", () => {
  const hasGreen = (t) => paintedCalls(raft, layoutRing(raft, 600, 520), t).some(({ colour }) => colour === "good");
  assert.ok(!raft.operations.some(({ status, end }) => status === "ok" && end > 6100 && end < 7800));
  for (let t = 6500; t < 7500; t += 20) assert.ok(!hasGreen(t), `${t}`);
  assert.ok(hasGreen(5000));
});

test("the standby is labelled under dual-primary only", () => {
  assert.deepEqual(
    sale.map((run) => sceneAt(run, 4300, 40).notes.map(({ node, text }) => [node, text])),
    [
      [],
      [
        [1, "primary"],
        [4, "standby"],
      ],
    ],
  );
});

test("receipts of adjacent clients do not overlap on a phone", () => {
  const colours = { family: "f" };
  const ring = layoutRing(dual, 180, 430);
  const { canvas, log } = recordingContext();
  for (let t = 0; t < dual.end; t += 50) {
    paintRing(
      canvas,
      { ...sceneAt(dual, t, 400), pair: null, tickets: [] },
      ring,
      animationTimingAt(0.2),
      stub(colours),
    );
  }
  const receipts = log.filter(([name, text]) => name === "fillText" && /^k\d/.test(text));
  const [a, b] = dual.sites[0].clients.map((client) => ring.clients.get(client));
  assert.ok(receipts.length > 100);
  for (const [, text, , , max] of receipts) assert.ok(max < Math.hypot(a.x - b.x, a.y - b.y), text);
});

test("playback slows at highlights, changes speed smoothly and reaches the split-brain quickly", () => {
  const highlights = findHighlights([raft, dual]);
  assert.equal(highlights[0].at, 6000);
  const [conflict] = dual.scene.conflicts;
  for (const time of [6000, 7202, conflict.at, 18000]) {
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
  assert.ok(seen.get(7202) < 9, `split-brain appears after ${seen.get(7202)} s of ${realMs / 1000} s`);
  assert.ok(realMs < 60_000, `split-brain appears after ${seen.get(7202)} s of ${realMs / 1000} s`);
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

test("dual-primary has one leader before the partition and two during it", () => {
  for (const t of [4300, 6400, 7400]) {
    assert.deepEqual(leading(saleScene(0, t)), [[1, 1]], `${t}`);
    assert.deepEqual(leading(saleScene(1, t)), [[1, 1]], `${t}`);
  }
  assert.deepEqual(leading(saleScene(0, 8500)), [[1, 1]]);
  assert.deepEqual(leading(saleScene(1, 8500)), [
    [1, 1],
    [4, 1],
  ]);
  assert.equal(captionOf(saleScene(1, 7530)), "The standby has taken over. Split-brain: n1 and n4 are both primary.");
  assert.deepEqual(leading(saleScene(0, featured.until)), [[1, 1]], "each system ends with one leader");
  assert.deepEqual(leading(saleScene(1, featured.until)), [[1, 1]], "each system ends with one leader");
});

test("dual-primary gives two customers a receipt for one seat and keeps only one purchase", () => {
  assert.deepEqual(ticketsOf(1, 9700), [
    ["Ana", "14C", "bad", false],
    ["Ben", "14C", "bad", false],
  ]);
  assert.equal(captionOf(saleScene(1, 9700)), "Seat 14C is sold twice: to Ana and Ben.");
  assert.deepEqual(
    saleScene(1, 9700).notes.map(({ node, text }) => [node, text]),
    [
      [1, "14C: Ana"],
      [4, "14C: Ben"],
    ],
  );
  assert.equal(
    captionOf(saleScene(1, featured.until)),
    "The servers keep Ben's purchase. Ana's receipt for 14C is invalid.",
  );
  assert.deepEqual(ticketsOf(1, featured.until), [
    ["Ana", "14C", "bad", true],
    ["Ben", "14C", "good", false],
  ]);
  assert.equal(
    captionOf(saleScene(0, 10_200)),
    "Ana has a receipt for 14C. Ben must wait: 2 of 5 servers are not a quorum.",
  );
  assert.deepEqual(ticketsOf(0, featured.until), [
    ["Ana", "14C", "good", false],
    ["Ben", "no reply", "grey", false],
  ]);
  assert.equal(summarizeRuns("", sale), "Raft sold no seat twice. Dual-primary sold seats 14C and 14D twice.");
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

test("a purchase of a sold seat yields no receipt in the ring or the tables", () => {
  assert.equal(captionOf(saleScene(0, 5950)), "Eva is told: already sold to Finn.");
  assert.deepEqual(ticketsOf(0, 5950).at(-1), ["Eva", "taken", "grey", false]);
  const late = sale[0].operations.find(({ buyer }) => buyer === "Eva");
  assert.ok(searchRuns(sale, "14b").length >= 4);
  assert.ok(searchRuns(sale, "eva").some(({ label }) => label.includes("seat 14B: Eva of Eva: already sold to Finn")));
  assert.equal(formatOperation(late), "seat 14B: Eva");
  assert.equal(formatResult(sale[0], late), "already sold to Finn");
  assert.equal(formatOperation(raft.operations[0]).includes("k"), true);
  assert.equal(raft.operations[0].clientName, `client ${raft.operations[0].client}`);
});

test("only the featured purchase's request, replication and response messages are shown", () => {
  const shown = (run) =>
    run.messages.filter((message) => isSaleMessage(run.scene, message) && message.sent >= 8200 && message.sent < 8600);
  const routes = (run) => shown(run).map(({ kind, from, to }) => `${kind} ${run.name(from)} ${run.name(to)}`);
  const copies = (kind) => ["n2", "n3"].flatMap((node) => [`${kind} n1 ${node}`, `${kind}_reply ${node} n1`]);
  for (const [run, kind] of [
    [sale[0], "append_entries"],
    [sale[1], "replicate"],
  ]) {
    for (const route of copies(kind)) assert.ok(routes(run).includes(route), `${route} in ${routes(run)}`);
    assert.ok(routes(run).length <= 9, `${routes(run)}`);
    assert.ok(routes(run).at(-1).endsWith("east.clients"), `${routes(run)}`);
  }
  const count = (t) => saleScene(0, t).notes.map(({ text }) => text);
  const counts = new Set(Array.from({ length: 300 }, (_, ms) => count(8200 + ms).join()));
  assert.deepEqual(
    [...counts].filter((text) => /^[13] of|Ana/.test(text)),
    ["1 of 5", "3 of 5 \u2713", "14C: Ana"],
  );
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
    [8000, 8800, 10_000].map((t) => sale[0].seat(seatOnSaleAt(sale, t))),
    ["14C", "14C", "14D"],
  );
  const free = (t) => [0, 1, 2, 3, 4, 5].filter((client) => isClientAvailable(sale, client, t)).map(sale[0].clientName);
  assert.deepEqual(free(10_000), ["Eva", "Ana", "Finn"], "Cem and Dua want 14D, and Ben waits");
  // The seat that the user bought becomes the featured seat.
  const other = sale.map((run) => ({ ...run, scene: { ...run.scene } }));
  assert.equal(assignFeaturedSale(other, 3).purchases[0].seat, "14D");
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
        sites: [{ name: "a, b", nodes: 1, clients: 2 }],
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

test("actions inject and end faults only from the fork point onwards", () => {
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
  assert.throws(() => heal.edit(fork(9000)), /cannot end a fault before the fork/);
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
  const crashedTwice = crashLeaderAction(9000, kinds).edit(crashLeaderAction(8000, kinds).edit(defaultConfig()));
  assert.deepEqual(
    faultsOf(crashedTwice)
      .slice(1)
      .map(({ target }) => target),
    ["@leader", "@leader"],
  );
});
