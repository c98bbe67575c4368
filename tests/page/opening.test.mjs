// The first screen in a browser: of the page of a run, and of the playground with either engine.
import assert from "node:assert/strict";
import { test } from "node:test";
import { open, playground, testWith, until, violations } from "./browser.mjs";
import { fileOf } from "./pages.mjs";

/** The screens for which the first one is made. */
const SCREENS = [{ width: 1280, height: 800 }, { width: 390, height: 844 }];
const SENTENCE = /^A 12-second partition between two data centres: Raft made one side wait and server and standby gave receipts that contradict each other\.$/;

const started = playground();

const VERDICT = "Raft sold no seat twice. Server and standby sold seat 14C twice, and 1 other seat too.";

const idle = (page) => until(page, () => !("busy" in document.documentElement.dataset), null, 120_000);

/** Opens the playground until its run is on the first screen; without motion unless it is asked for. */
async function start(engine, options = {}) {
  const visited = await started.visit(engine, { viewport: SCREENS[0], reducedMotion: "reduce", ...options });
  await idle(visited.page);
  await until(visited.page, () => document.querySelectorAll(".ring").length > 0 && !document.querySelector(".caption").textContent.startsWith("This is being run"));
  return visited;
}

const headline = (page) => page.locator(".headline h1").textContent();
const caption = (page, system) => page.locator(`.ring[data-system="${system}"] .caption`).textContent();
const drawn = (page) => page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
const nowOf = (page) => page.evaluate(() => Number(document.querySelector("#time").value));
const digests = (page) => page.locator("#verdicts li").evaluateAll((items) => items.map(({ dataset }) => dataset.digest));
async function seek(page, ms) {
  await page.locator("#time").fill(String(ms));
  await drawn(page);
}
/** Does something that makes the playground run, and waits for the run. */
async function runs(page, act) {
  const count = await page.locator("#runs button").count();
  await act();
  await until(page, (before) => document.querySelectorAll("#runs button").length > before, count, 120_000);
  await idle(page);
}
const settled = (page) => page.evaluate(() => new Promise((done) => setTimeout(done, 50)));

/** What both kinds of page must show: two rings and the slider, and nothing else. */
async function fitsTheScreen(page, viewport, below) {
  const boxes = await page.locator(".ground canvas").evaluateAll((all) => all.map((one) => one.getBoundingClientRect().toJSON()));
  const [left, right] = boxes;
  assert.equal(boxes.length, 2);
  assert.ok(left.top === right.top && left.right <= right.left, "side by side");
  assert.ok(left.height > viewport.height * 0.4, `rings ${left.height} pixels high`);
  const slider = await page.locator("#time").boundingBox();
  assert.ok(slider.y > left.bottom && slider.y + slider.height <= viewport.height, "the slider is on the first screen, below the rings");
  assert.ok((await page.locator(below).first().boundingBox()).y >= viewport.height, `${below} is below`);
  assert.ok((await page.evaluate(() => document.scrollingElement.scrollWidth)) <= viewport.width, "nothing sticks out");
}

/** What a newcomer sees. */
async function tellsOfTheCut(page) {
  assert.match(await page.locator(".headline").textContent(), SENTENCE);
  await seek(page, 5900);
  assert.deepEqual([await caption(page, "raft"), await caption(page, "dual-primary")], ["n1 leads.", "n1 leads."]);
  await seek(page, 7203);
  assert.match(await caption(page, "raft"), /^West and east must wait/);
  assert.match(await caption(page, "dual-primary"), /^n1 and n3 both lead all of it/);
  await seek(page, 8700);
  assert.match(await caption(page, "raft"), /^West must wait.* n1 is a stale leader/);
  assert.match(await caption(page, "dual-primary"), /^Two receipts for one seat: k\d/);
}

/** How much of a ring has a colour, in pixels; `colour` is a custom property. */
const painted = (page, system, colour) => page.evaluate(([name, wanted]) => {
  const canvas = document.querySelector(`.ring[data-system="${name}"] canvas`);
  const probe = Object.assign(document.createElement("canvas"), { width: 1, height: 1 }).getContext("2d");
  probe.fillStyle = getComputedStyle(document.body).getPropertyValue(wanted).trim();
  probe.fillRect(0, 0, 1, 1);
  const [r, g, b] = probe.getImageData(0, 0, 1, 1).data;
  const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
  let count = 0;
  for (let i = 0; i < data.length; i += 4) if (data[i] === r && data[i + 1] === g && data[i + 2] === b && data[i + 3] === 255) count += 1;
  return count;
}, [system, colour]);

for (const viewport of SCREENS) {
  for (const colorScheme of ["light", "dark"]) {
    test(`the page of a run opens with the story, ${viewport.width} wide, ${colorScheme}`, async () => {
      const { page, context, errors } = await open(started.browser, fileOf("split-brain"), { viewport, colorScheme, reducedMotion: "reduce" });
      await fitsTheScreen(page, viewport, ".top");
      await tellsOfTheCut(page);
      // In the picture as well as in its words: west loses its ground on the left, and gains a crown on the right.
      await seek(page, 5900);
      const before = [await painted(page, "raft", "--line"), await painted(page, "dual-primary", "--accent")];
      await seek(page, 7300);
      const [grey, crown] = [await painted(page, "raft", "--line"), await painted(page, "dual-primary", "--accent")];
      assert.ok(grey > before[0] + 1000 && crown > before[1] * 1.3, `${before} to ${[grey, crown]}`);
      assert.deepEqual(errors, []);
      await context.close();
    });
  }
}

test("the page plays by itself until the reader does something, and not where motion is not wanted", async () => {
  const { page, context } = await open(started.browser, fileOf("split-brain"), { viewport: SCREENS[0] });
  const first = await nowOf(page);
  await until(page, (t) => Number(document.querySelector("#time").value) > t + 100, first);
  await page.keyboard.press("ArrowRight");
  const stopped = await nowOf(page);
  await settled(page);
  assert.equal(await nowOf(page), stopped);
  await context.close();
  const still = await open(started.browser, fileOf("split-brain"), { viewport: SCREENS[0], reducedMotion: "reduce" });
  assert.match(await caption(still.page, "dual-primary"), /^Two receipts for one seat/);
  const at = await nowOf(still.page);
  await settled(still.page);
  assert.equal(await nowOf(still.page), at);
  await still.context.close();
});

test("a link into the page's panes leads to them", async () => {
  const { page, context } = await open(started.browser, fileOf("split-brain"), { hash: "#t=8.45&zoom=8-9" });
  assert.ok((await page.locator(".tour").boundingBox()).y < 200);
  await context.close();
});

for (const viewport of SCREENS) {
  testWith(viewport.width > 1000 ? "wasm" : "native", `the playground opens with the story, ${viewport.width} wide`, async (engine) => {
    const { page, context, errors } = await start(engine, { viewport });
    await fitsTheScreen(page, viewport, "#setting");
    const lessons = await page.getByRole("link", { name: "All lessons and cases" }).boundingBox();
    assert.ok(lessons.y >= 0 && lessons.y + lessons.height <= viewport.height, "lessons are in sight");
    // A question, and no word of the answer.
    assert.match(await headline(page), /^The cable is about to be cut\. Who will sell a seat twice\?$/);
    assert.deepEqual([await caption(page, "raft"), await caption(page, "dual-primary")], ["A sale needs 3 of 5 servers.", "One server sells. A standby has a copy."]);
    assert.doesNotMatch(await page.locator("#first").innerText(), /sold|nothing\./);
    await page.keyboard.press("2");
    assert.match(await page.locator(".vote").textContent(), /^You said: Server and standby\. Want a seat/);
    assert.equal(await headline(page), "East and west sell the same seats.");
    await seek(page, 9800);
    assert.equal(await headline(page), "The cable is cut.");
    assert.equal(await caption(page, "dual-primary"), "Seat 14C is sold twice: to Ana and Ben.");
    await seek(page, 18_000);
    assert.equal(await headline(page), VERDICT);
    assert.equal(await page.locator(".vote").textContent(), "You said: Server and standby. That was right. ");
    assert.equal(await caption(page, "dual-primary"), "The list says Ben. Ana's receipt for 14C is worth nothing.");
    assert.deepEqual(errors, []);
    await context.close();
  });
}

testWith("wasm", "the film plays after the vote, and rests when the story is told", async (engine) => {
  const { page, context, errors } = await start(engine, { reducedMotion: "no-preference" });
  const first = await nowOf(page);
  await settled(page);
  assert.equal(await nowOf(page), first, "it waits for the class");
  await page.locator(".vote button", { hasText: "Raft" }).click();
  await until(page, (t) => Number(document.querySelector("#time").value) > t, first);
  // Near its end, to be quick.
  await seek(page, 17_000);
  await page.click("#play");
  await until(page, () => document.querySelector("#play").textContent === "Play");
  assert.deepEqual([await headline(page), await page.locator(".vote").textContent()], [VERDICT, "You said: Raft. That was wrong. "]);
  assert.ok((await nowOf(page)) < 19_000);
  assert.deepEqual(errors, []);
  await context.close();
});

testWith("wasm", "heartbeats and the rest are there on demand", async (engine) => {
  const { page, context } = await start(engine);
  await seek(page, 8755);
  const few = await painted(page, "dual-primary", "--ink");
  await page.click("#all-messages");
  await drawn(page);
  assert.ok((await painted(page, "dual-primary", "--ink")) > few + 100, "what the standby sends, too");
  await context.close();
});

testWith("wasm", "a key buys the seat that is on sale: the run forks there, and the link has it", async (engine) => {
  const { page, context, errors } = await start(engine);
  await seek(page, 10_000);
  await runs(page, () => page.keyboard.press("e"));
  await runs(page, () => page.keyboard.press("w"));
  await page.locator("#play").filter({ hasText: "Pause" }).click();
  assert.match(await page.locator("#partings").textContent(), /raft: the same \d+ events until 10 s\. dual-primary: the same \d+ events until 10 s/);
  await seek(page, 11_500);
  assert.equal(await caption(page, "dual-primary"), "Seat 14D is sold twice: to Eva and Finn.");
  await page.click("#step");
  await until(page, () => location.hash.includes("purchases="));
  assert.deepEqual(errors, []);
  await context.close();
});

testWith("native", "it plays, slowly, step by step, and stops", async (engine) => {
  const { page, context } = await start(engine, { reducedMotion: "no-preference" });
  const first = await nowOf(page);
  // Without a vote, too.
  await page.click("#play");
  await until(page, (t) => Number(document.querySelector("#time").value) > t, first);
  await page.click("#slow");
  assert.equal(await page.locator("#slow").getAttribute("aria-pressed"), "true");
  await page.click("#step");
  const stopped = await nowOf(page);
  assert.equal(await page.locator("#play").textContent(), "Play");
  await settled(page);
  assert.equal(await nowOf(page), stopped);
  await page.click("#step");
  await page.click("#step");
  assert.ok((await nowOf(page)) > stopped);
  await context.close();
});

testWith("native", "a click on a node or a link while it plays forks there, and the fork goes on", async (engine) => {
  const { page, context, errors } = await start(engine, { reducedMotion: "no-preference" });
  const original = await digests(page);
  await page.getByRole("button", { name: "Raft: node n1" }).click();
  const at = await page.evaluate(() => Number(document.querySelector("#now").textContent.replace(" s", "")));
  await runs(page, () => page.locator("#acts").getByRole("button", { name: "kill it" }).click());
  // Its past is that of the original: to the bit, and until the kill.
  const past = await page.locator("#partings").textContent();
  for (const system of ["raft", "dual-primary"]) {
    const [, events, until_s] = new RegExp(`${system}: the same (\\d+) events until ([\\d.]+) s`).exec(past) ?? assert.fail(past);
    assert.ok(Number(events) > 100 && Math.abs(Number(until_s) - at) < 0.002, past);
  }
  assert.match(await headline(page), /^(A server is down|The cable is cut, and a server is down)\.$/);
  assert.match(await page.locator("#faults").textContent(), /kill of n1, from [\d.]+ s/);
  await until(page, (t) => Number(document.querySelector("#time").value) > t, Math.ceil(at * 1000));
  const killed = await digests(page);
  assert.notDeepEqual(killed, original);
  // A dead node can be started, a whole link cut, a cut one mended.
  await page.getByRole("button", { name: "Raft: node n1" }).click();
  await runs(page, () => page.locator("#acts").getByRole("button", { name: "start it again" }).click());
  await page.getByRole("button", { name: "Server and standby: link n1 \u2013 n2" }).click();
  await runs(page, () => page.locator("#acts").getByRole("button", { name: "cut it", exact: true }).click());
  await page.getByRole("button", { name: "Raft: link n1 \u2013 n2" }).click();
  await runs(page, () => page.locator("#acts").getByRole("button", { name: /^mend it/ }).click());
  const healed = await page.evaluate(() => location.hash);
  assert.match(decodeURIComponent(healed), /"fault":"kill","target":"n1".*"for_ms":\d+,"fault":"partition","groups":\[\["n1"\],\["n2"\]\]/);
  assert.deepEqual(errors, []);
  await context.close();
});

testWith("native", "the leader can be killed, Back undoes it, and a link is the run", async (engine) => {
  const { page, context, errors } = await start(engine);
  const original = await digests(page);
  await seek(page, 5000);
  await runs(page, () => page.click("#kill-leader"));
  await page.locator("#faults").getByText("kill of @leader, from 5.000 s").waitFor();
  // What the headline says is so in these runs: with the east's first server dead, nobody there can sell.
  await seek(page, 5500);
  assert.equal(await headline(page), "A server is down.");
  await seek(page, 21_000);
  const twice = await page.locator("#verdicts li").evaluateAll((items) => items.map(({ className }) => className === "violation"));
  assert.deepEqual((await headline(page)).match(/sold (no seat|nothing|seat|\d seats?)/g).map((said) => !/sold no/.test(said)), twice);
  const killed = await digests(page);
  assert.notDeepEqual(killed, original);
  // The link is written once the time stands still.
  await page.click("#step");
  await until(page, () => location.hash.includes("faults="));
  const link = await page.evaluate(() => location.hash);
  const other = await start(engine, { hash: link });
  assert.deepEqual(await digests(other.page), killed, "another browser runs the same");
  await other.context.close();
  await page.goBack();
  await until(page, () => !location.hash.includes("faults="));
  await idle(page);
  await until(page, (digest) => document.querySelector("#verdicts li").dataset.digest === digest, original[0]);
  await seek(page, 18_000);
  assert.equal(await headline(page), VERDICT);
  assert.deepEqual(errors, []);
  await context.close();
});

test("it can be used by keyboard alone", async () => {
  const { page, context } = await start("native");
  await page.getByRole("button", { name: "Raft: node n2" }).focus();
  await page.keyboard.press("Enter");
  assert.equal(await page.locator("#acts").isVisible(), true);
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "kill it");
  await page.keyboard.press("Escape");
  assert.equal(await page.locator("#acts").isVisible(), false);
  assert.match(await page.evaluate(() => document.activeElement.getAttribute("aria-label")), /Raft: node n2/, "the focus is back");
  const reached = new Set();
  await page.locator(".skip").focus();
  for (let press = 0; press < 70; press += 1) {
    await page.keyboard.press("Tab");
    reached.add(await page.evaluate(() => document.activeElement.id || document.activeElement.getAttribute("aria-label")));
  }
  for (const one of ["Raft: node n5", "Raft: link n1 \u2013 n4", "Server and standby: node n4", "Raft: Ana wants a seat", "play", "slow", "step", "time", "all-messages", "kill-leader"]) assert.ok(reached.has(one), one);
  await page.evaluate(() => document.activeElement.blur());
  const at = await nowOf(page);
  await page.keyboard.press("ArrowRight");
  assert.ok((await nowOf(page)) > at);
  await context.close();
});

test("a link that was cut off, and one to no scenario, say so on the first screen", async () => {
  for (const [hash, words] of [["#run=split-brain&faults=%5B%7B", /this link's `faults` cannot be read/], ["#split-brian", /There is no scenario `split-brian`/]]) {
    const { page, context } = await start("native", { hash });
    await until(page, () => document.querySelector("#told").textContent !== "");
    assert.match(await page.locator("#told").textContent(), words);
    await context.close();
  }
});

test("the first screen keeps to WCAG AA, with what a click offers, light and dark, wide and narrow", async () => {
  for (const viewport of SCREENS) {
    const { page, context } = await start("native", { viewport });
    await page.getByRole("button", { name: "Raft: node n2" }).click();
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      await drawn(page);
      assert.deepEqual(await violations(page, "#first"), [], `${colorScheme}, ${viewport.width}`);
    }
    await context.close();
  }
});
