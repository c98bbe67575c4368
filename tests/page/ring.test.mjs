// The rings of the first screen, without a browser: what stands where, what is shown when, how it plays; links and acts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { searchIn } from "../../crates/viewer/page/controls.mjs";
import { prepared } from "../../crates/viewer/page/main.mjs";
import { beatsOf, paceAt, prelude, seenAt, stepFrom, stepsOf, telling } from "../../crates/viewer/page/pace.mjs";
import { paintRing } from "../../crates/viewer/page/paint.mjs";
import { onRing, ringOf } from "../../crates/viewer/page/ring.mjs";
import { isFree, onSaleAt, plotted, sells } from "../../crates/viewer/page/sale.mjs";
import { blankRun, sceneAt, sentenceOf } from "../../crates/viewer/page/scene.mjs";
import { offersOn, onLeader } from "../../crates/classroom/src/lab/page/edits.mjs";
import { isLesson } from "../../crates/classroom/src/lab/page/asked.mjs";
import { fromLink, toLink } from "../../crates/classroom/src/lab/page/link.mjs";
import { faultsOf, forked, settingOf, told as asTold } from "../../crates/classroom/src/lab/page/setting.mjs";
import { endText, opText } from "../../crates/viewer/page/words.mjs";
import { dataOf, linesOf } from "./pages.mjs";

const page = dataOf("split-brain");
const [raft, dual] = page.systems.map((raw, index) => prepared(page, raw, index));
const sale = dataOf("seat-14c").systems.map((raw, index) => prepared(dataOf("seat-14c"), raw, index));
const plot = plotted(sale);
const chaos = prepared(dataOf("chaos"), dataOf("chaos").systems[0], 0);
const kinds = linesOf("faults").filter(({ kind }) => kind === "fault_kind");
const leading = (scene) => [...scene.states.values()].filter(({ leads }) => leads > 0).map(({ node, leads }) => [node, leads]);

test("everything of a ring is in the picture, and no node covers another, on a desk and on a phone", () => {
  for (const shape of [[3, 2], [5], [1, 1, 1, 1, 1], [2, 2, 1], [3, 3, 3], [1], [4, 0]]) {
    const run = blankRun("x", shape.map((nodes, index) => ({ name: `s${index}`, nodes, clients: 3 })), 1000, "");
    for (const [width, height] of [[600, 520], [180, 430], [900, 600], [290, 300]]) {
      const ring = ringOf(run, width, height);
      const places = [...ring.places.values()];
      const said = `${shape} in ${width} x ${height}`;
      for (const { x, y } of [...places, ...ring.clients.values()]) assert.ok(x >= 0 && x <= width && y >= 0 && y <= height, `${said}: ${x}, ${y}`);
      for (const [index, a] of places.entries()) {
        for (const b of places.slice(index + 1)) assert.ok(Math.hypot(a.x - b.x, a.y - b.y) > ring.unit * 1.5, `${said}: two nodes in one place`);
      }
    }
  }
});

test("what is under the pointer is the node or the link that is drawn there", () => {
  const ring = ringOf(raft, 600, 520);
  const [a, b] = [ring.places.get(1), ring.places.get(3)];
  assert.deepEqual(onRing(raft, ring, a.x + 3, a.y), { node: 1 });
  assert.deepEqual(onRing(raft, ring, a.x + (b.x - a.x) * 0.28 + 2, a.y + (b.y - a.y) * 0.28), { link: [1, 3] });
  assert.equal(onRing(raft, ring, 2, 2), null);
});

test("under the same cut a side of Raft goes grey, and two lead on the right", () => {
  const at = (run, t) => sceneAt(run, t, 500);
  assert.deepEqual([leading(at(raft, 5900)), leading(at(dual, 5900))], [[[1, 1]], [[1, 1]]]);
  assert.deepEqual([[...at(raft, 5999).grey], [...at(raft, 6000).grey], [...at(raft, 9000).grey]], [[], [1, 2, 3, 4, 5], [1, 2]]);
  assert.equal(at(raft, 7000).caption, "West and east must wait. 2 of 5 votes is no majority. East has no leader yet.");
  const { caption, tone } = at(raft, 9000);
  assert.deepEqual([caption, tone], ["West must wait. 2 of 5 votes is no majority. n1 is a stale leader.", "grey"]);
  // Until the standby takes over.
  assert.deepEqual([...at(dual, 7100).grey], [3, 4, 5]);
  for (const t of [7203, 12000, 17999]) assert.equal(at(dual, t).grey.size, 0, `${t}`);
  assert.deepEqual(leading(at(dual, 7203)), [[1, 1], [3, 1]]);
  assert.match(at(dual, 7203).caption, /^n1 and n3 both lead all of it/);
  assert.deepEqual([...at(raft, 26000).grey], []);
});

test("two receipts for one seat are two acknowledgements of one key, shown when both were given", () => {
  const [first] = dual.scene.conflicts;
  const [a, b] = first.operations;
  assert.deepEqual([a.key === b.key, a.status, b.status, first.at], [true, "ok", "ok", Math.max(a.end, b.end)]);
  assert.equal(sceneAt(dual, first.at - 1, 40).pair, null);
  assert.match(sceneAt(dual, first.at, 40).caption, new RegExp(`^Two receipts for one seat: k${a.key}\\s=\\s\\d+ and k${a.key}\\s=\\s\\d+\\.$`));
  assert.deepEqual(raft.scene.conflicts, []);
  assert.match(sceneAt(dual, dual.end, 40).caption, /^121 receipts are for writes that are gone\.$/);
  assert.equal(sentenceOf("A cut.", [raft, dual]), "A cut: Raft made one side wait and server and standby gave receipts that contradict each other.");
});

test("a message goes to the client that asked", () => {
  const replies = raft.messages.filter(({ kind, fate }) => kind === "request_reply" && fate === "delivered");
  const known = replies.filter((message) => raft.scene.clientOf.get(message) !== undefined);
  assert.ok(known.length > replies.length * 0.98, `${known.length} of ${replies.length}`);
  // Who is answered had an operation when the question was sent; an answer may come too late for it.
  const right = known.filter((message) => raft.operations.some(({ client, start, end }) => client === raft.scene.clientOf.get(message) && start <= message.cause.sent && message.cause.sent <= end));
  const acknowledged = raft.operations.filter(({ status }) => status === "ok");
  const told = acknowledged.filter(({ client, end }) => known.some((message) => message.end === end && raft.scene.clientOf.get(message) === client));
  assert.ok(told.length > acknowledged.length * 0.98, `${told.length} of ${acknowledged.length} receipts arrive by a message at their client`);
  assert.equal(right.length, known.length);
});

/** A canvas that writes down what is painted. */
function recorder() {
  const log = [];
  const canvas = new Proxy({}, {
    get: (_, name) => (name === "measureText" ? (text) => ({ width: text.length * 8 }) : (...given) => log.push([name, ...given])),
    set: (_, name, value) => log.push([name, value]) > 0,
  });
  return { canvas, log };
}

test("a picture is a function of the instant: neither what was painted before nor the way there changes it", () => {
  const inks = Object.fromEntries(["ink", "faint", "line", "well", "paper", "bad", "good", "accent", "family"].map((name) => [name, name]));
  for (const run of [raft, dual, chaos, ...sale]) {
    const ring = ringOf(run, 600, 520);
    const painted = (t) => {
      const { canvas, log } = recorder();
      paintRing(canvas, sceneAt(run, t, 200), ring, seenAt(0.2), inks);
      return JSON.stringify(log);
    };
    const times = run.scene.plot ? [4300, 5060, 5100, 6600, 7600, 8290, 8330, 9700, 15_200, plot.until] : [0, 2000, 5999, 6003, 7204, 7600, 8700, 18010, 20031, run.end];
    const forwards = times.map(painted);
    assert.deepEqual(times.toReversed().map(painted).toReversed(), forwards);
    assert.equal(new Set(forwards).size, forwards.length, "time changes the picture");
  }
});

test("on a phone, receipts of neighbours have room of their own", () => {
  const inks = { family: "f" };
  const ring = ringOf(dual, 180, 430);
  const { canvas, log } = recorder();
  for (let t = 0; t < dual.end; t += 50) paintRing(canvas, { ...sceneAt(dual, t, 400), pair: null, tickets: [] }, ring, seenAt(0.2), inks);
  const receipts = log.filter(([name, text]) => name === "fillText" && /^k\d/.test(text));
  const [a, b] = dual.sites[0].clients.map((client) => ring.clients.get(client));
  assert.ok(receipts.length > 100);
  for (const [, text, , , most] of receipts) assert.ok(most < Math.hypot(a.x - b.x, a.y - b.y), text);
});

test("the film slows where something happens, never jumps, and comes to the point", () => {
  const beats = beatsOf([raft, dual]);
  assert.equal(beats[0].at, 6000);
  const [conflict] = dual.scene.conflicts;
  for (const beat of [6000, 7202, conflict.at, 18000]) {
    assert.ok(beats.some(({ at }) => Math.abs(at - beat) < 1), `${beat}`);
    assert.ok(paceAt(beats, beat) <= 0.05);
  }
  let [t, wall, jump] = [prelude(beats), 0, 1];
  const seen = new Map();
  while (t < raft.end) {
    const pace = paceAt(beats, t);
    const after = t + pace * (1000 / 60);
    jump = Math.max(jump, paceAt(beats, after) / pace, pace / paceAt(beats, after));
    for (const { at } of beats) if (t < at && at <= after) seen.set(at, wall / 1000);
    [t, wall] = [after, wall + 1000 / 60];
  }
  assert.ok(jump < 1.7, `a frame changes the pace by ${jump}`);
  assert.ok(seen.get(7202) < 9 && wall < 60_000, `two lead after ${seen.get(7202)} s of a film of ${wall / 1000} s`);
  assert.ok(sceneAt(dual, telling([raft, dual], beats), 40).pair, "the still shows two receipts");
});

const told = (index, t) => sceneAt(sale[index], t, 100);
const ticketsOf = (index, t) => told(index, t).tickets.map(({ client, text, tone, isVoid }) => [sale[index].who(client), text, tone, Boolean(isVoid)]);

test("a sale has one crown before the cut, and the standby's is the second after it", () => {
  for (const t of [4300, 6400, 7400]) assert.deepEqual([leading(told(0, t)), leading(told(1, t))], [[[1, 1]], [[1, 1]]], `${t}`);
  assert.deepEqual([leading(told(0, 8500)), leading(told(1, 8500))], [[[1, 1]], [[1, 1], [4, 1]]]);
  assert.equal(told(1, 7530).caption, "The standby takes over. Now two servers sell.");
  assert.deepEqual([leading(told(0, plot.until)), leading(told(1, plot.until))], [[[1, 1]], [[1, 1]]], "the story ends in peace");
});

test("both of the naive pair's customers hold a receipt for one seat, and the list keeps one of them, by name", () => {
  assert.deepEqual(ticketsOf(1, 9700), [["Ana", "14C", "bad", false], ["Ben", "14C", "bad", false]]);
  assert.equal(told(1, 9700).caption, "Seat 14C is sold twice: to Ana and Ben.");
  assert.deepEqual(told(1, 9700).notes.map(({ node, text }) => [node, text]), [[1, "14C: Ana"], [4, "14C: Ben"]]);
  assert.equal(told(1, plot.until).caption, "The list says Ben. Ana's receipt for 14C is worth nothing.");
  assert.deepEqual(ticketsOf(1, plot.until), [["Ana", "14C", "bad", true], ["Ben", "14C", "good", false]]);
  assert.equal(told(0, 10_200).caption, "Ana has seat 14C. Ben must wait: 2 of 5 servers are too few.");
  assert.deepEqual(ticketsOf(0, plot.until), [["Ana", "14C", "good", false], ["Ben", "no reply", "grey", false]]);
  assert.equal(sentenceOf("", sale), "Raft sold no seat twice. Server and standby sold seat 14C twice, and 1 other seat too.");
});

test("a purchase that finds the seat sold is no receipt, in pictures and in tables", () => {
  assert.equal(told(0, 5950).caption, "Eva hears: sold already, to Finn.");
  assert.deepEqual(ticketsOf(0, 5950).at(-1), ["Eva", "taken", "grey", false]);
  const late = sale[0].operations.find(({ buyer }) => buyer === "Eva");
  assert.ok(searchIn(sale, "14b").length >= 4 && searchIn(sale, "eva").some(({ label }) => label.includes("seat 14B: Eva of Eva: sold already, to Finn")));
  assert.deepEqual([opText(late), endText(sale[0], late)], ["seat 14B: Eva", "sold already, to Finn"]);
  assert.deepEqual([opText(raft.operations[0]).includes("k"), raft.operations[0].who], [true, `client ${raft.operations[0].client}`]);
});

test("only what sells the seat of the story is shown: the request, its copies, their answers, the receipt", () => {
  const shown = (run) => run.messages.filter((message) => sells(run.scene, message) && message.sent >= 8200 && message.sent < 8600);
  const ways = (run) => shown(run).map(({ kind, from, to }) => `${kind} ${run.name(from)} ${run.name(to)}`);
  const copies = (kind) => ["n2", "n3"].flatMap((node) => [`${kind} n1 ${node}`, `${kind}_reply ${node} n1`]);
  for (const [run, kind] of [[sale[0], "append_entries"], [sale[1], "replicate"]]) {
    for (const way of copies(kind)) assert.ok(ways(run).includes(way), `${way} in ${ways(run)}`);
    assert.ok(ways(run).length <= 9 && ways(run).at(-1).endsWith("east.clients"), `${ways(run)}`);
  }
  const count = (t) => told(0, t).notes.map(({ text }) => text);
  const counts = new Set(Array.from({ length: 300 }, (_, ms) => count(8200 + ms).join()));
  assert.deepEqual([...counts].filter((text) => /^[13] of|Ana/.test(text)), ["1 of 5", "3 of 5 \u2713", "14C: Ana"]);
});

test("the film of a sale can be followed, and is short", () => {
  const beats = beatsOf(sale, plot);
  let [t, wall] = [prelude(beats), 0];
  const taken = new Map();
  for (; t < plot.until; t += paceAt(beats, t) * 10, wall += 10) {
    for (const run of sale) for (const message of run.messages) if (sells(run.scene, message) && message.sent <= t && t < message.end) taken.set(message, (taken.get(message) ?? 0) + 10);
  }
  assert.ok(wall < 45_000, `${wall} ms`);
  const [ana] = sale[0].operations.filter(({ buyer, seat }) => buyer === "Ana" && seat === "14C");
  for (const [message, ms] of taken) if (sale[0].scene.sale.messages.get(message) === ana) assert.ok(ms >= 350, `${message.kind} flies for ${ms} ms`);
});

test("who takes part buys the seat that is on sale, and is nobody who wants it anyway", () => {
  assert.deepEqual([8000, 8800, 10_000].map((t) => sale[0].seat(onSaleAt(sale, t))), ["14C", "14C", "14D"]);
  const free = (t) => [0, 1, 2, 3, 4, 5].filter((client) => isFree(sale, client, t)).map(sale[0].who);
  assert.deepEqual(free(10_000), ["Eva", "Ana", "Finn"], "Cem and Dua want 14D, and Ben waits");
  // The story is then about the seat that was bought by hand.
  const other = sale.map((run) => ({ ...run, scene: { ...run.scene } }));
  assert.equal(plotted(other, 3).own[0].seat, "14D");
});

test("a step goes to the next instant at which there is something to see", () => {
  const steps = stepsOf([raft, dual]);
  assert.equal(stepFrom(steps, 5999.5, 1), 6000);
  assert.ok(stepFrom(steps, 6000, 1) > 6000 && stepFrom(steps, 6000, -1) < 6000);
  assert.equal(stepFrom(steps, 1e9, 1), 1e9);
});

const plan = {
  scenario: "split-brain", title: "A cut", systems: ["raft", "dual-primary"],
  sites: [{ name: "east", nodes: 3, clients: 3 }, { name: "west", nodes: 2, clients: 3 }],
  faults: [{ at_ms: 6000, for_ms: 12000, fault: "partition", groups: [["east"], ["west"]], links: [1, 2, 3].flatMap((n) => [[`n${n}`, "n4"], [`n${n}`, "n5"]]), nodes: [] }],
};
const plain = () => settingOf(plan, "7");

test("a link is a run: every part of a setting comes back", async () => {
  const faults = [{ at_ms: 1, for_ms: 2, fault: "messages", note: "a&b=c#d %41 \u{1f512}" }, { at_ms: 3, fault: "kill", target: "@leader" }];
  const settings = [
    [asTold(plain()), ["raft", "dual-primary"], null],
    [asTold({ ...plain(), purchases: [{ at_ms: 10000, client: 1, key: 3 }] }), ["raft"], 10000],
    [asTold({ ...plain(), faults }), ["raft"], 8450],
    [asTold({ ...plain(), sites: [{ name: "a, b", nodes: 1, clients: 2 }], seed: "18446744073709551615" }), ["quorum", "lease"], 0],
    [asTold({ ...plain(), toml: `version = 1\nname = "x"\n${"# much\n".repeat(3000)}` }), ["raft"], 1.5],
  ];
  for (const [setting, systems, t] of settings) {
    const link = await toLink(setting, systems, t);
    assert.match(link, /^#[A-Za-z0-9=&%.,_~!*'()-]+$/, "nothing that a mail program breaks");
    assert.ok(link.length < 1500, `${link.length}`);
    const back = await fromLink(link);
    const { systems: named, t: at, ...rest } = back;
    assert.deepEqual(JSON.parse(JSON.stringify(rest)), JSON.parse(JSON.stringify(setting)));
    assert.deepEqual([named, at ?? null], [systems, t === null ? null : Math.round(t)]);
  }
});

test("a link of old, none and a lesson's are understood; one that was cut off says so", async () => {
  assert.deepEqual(await fromLink("#chaos"), { scenario: "chaos" });
  assert.deepEqual([await fromLink(""), await fromLink("#lesson=retry-storm"), isLesson("#lesson=x"), isLesson("#lessons"), isLesson("#lessened")], [{}, {}, true, true, false]);
  for (const broken of ["#run=x&faults=%5B%7B", "#run=x&faults=7", "#run=%E0%A4%A", "#toml=abc", "#run=x&sites=%5B1%5D"]) {
    await assert.rejects(() => fromLink(broken), /cannot be read .*cut off/, broken);
  }
});

test("what is whole can be broken, what is broken can be mended, and both only from that instant on", () => {
  const fork = (ms) => forked(plain(), ms);
  const words = (setting, what, ms) => offersOn(setting, raft, what, ms, kinds).map((offer) => offer.words);
  assert.equal(words(plain(), { node: 1 }, 5000)[0], "kill it");
  assert.deepEqual(words(plain(), { link: [1, 4] }, 5000).slice(0, 2), ["cut it", "cut west from east"]);
  assert.equal(words(plain(), { link: [1, 2] }, 5000).includes("cut west from west"), false);
  assert.deepEqual(words(plain(), { link: [1, 4] }, 8000), ["mend it: end the partition"]);
  const [heal] = offersOn(plain(), raft, { link: [4, 1] }, 8000, kinds);
  assert.deepEqual(faultsOf(heal.edit(fork(8000))).map(({ for_ms }) => for_ms), [2000]);
  assert.throws(() => heal.edit(fork(9000)), /cannot end anything before/);
  const [kill] = offersOn(plain(), raft, { node: 2 }, 8000, kinds);
  const killed = kill.edit(fork(8000));
  assert.deepEqual(faultsOf(killed)[1], { at_ms: 8000, fault: "kill", target: "n2" });
  const seen = { ...killed, faults: killed.faults.map((fault, index) => ({ ...fault, nodes: index === 1 ? ["n2"] : [], links: [] })) };
  assert.deepEqual(words(seen, { node: 2 }, 9000), ["start it again"]);
  const [start] = offersOn(seen, raft, { node: 2 }, 9000, kinds);
  assert.deepEqual(faultsOf(start.edit(forked(seen, 9000)))[1], { at_ms: 8000, for_ms: 1000, fault: "kill", target: "n2" });
  // A leader can be killed, and the one after it too.
  const twice = onLeader(9000, kinds).edit(onLeader(8000, kinds).edit(plain()));
  assert.deepEqual(faultsOf(twice).slice(1).map(({ target }) => target), ["@leader", "@leader"]);
});
