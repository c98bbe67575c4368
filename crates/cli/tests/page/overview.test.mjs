// Browser tests of the overview in the HTML viewer and in the playground.
import assert from "node:assert/strict";
import { test } from "node:test";
import { accessibilityViolations, openFile, setUpPlayground, testWithEngine, waitUntil } from "./browser.mjs";
import { pagePath } from "./pages.mjs";

/** The viewport sizes that the overview is designed for. */
const SCREENS = [
  { width: 1280, height: 800 },
  { width: 390, height: 844 },
];
const SENTENCE =
  /^A 12-second partition between two data centres: Raft made a minority wait and dual-primary acknowledged conflicting operations\.$/;

const fixture = setUpPlayground();

const VERDICT = "Raft sold no seat twice. Dual-primary sold seat 14C twice.";

const waitUntilIdle = (page) => waitUntil(page, () => !("busy" in document.documentElement.dataset), null, 120_000);

/** Opens the playground and waits until the initial run is shown. Motion is reduced unless `options` overrides it. */
async function start(engine, options = {}) {
  const visited = await fixture.visit(engine, { viewport: SCREENS[0], reducedMotion: "reduce", ...options });
  await waitUntilIdle(visited.page);
  await waitUntil(
    visited.page,
    () =>
      document.querySelectorAll(".cluster").length > 0 &&
      !document.querySelector(".caption").textContent.startsWith("Running the simulation"),
  );
  return visited;
}

const headline = (page) => page.locator(".headline h1").textContent();
const caption = (page, system) => page.locator(`.cluster[data-system="${system}"] .caption`).textContent();
const waitForRedraw = (page) =>
  page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
const currentTime = (page) =>
  page.evaluate(() => Number(/** @type {HTMLInputElement} */ (document.querySelector("#time")).value));
const digests = (page) =>
  page.locator("#verdicts li").evaluateAll((items) => items.map(({ dataset }) => dataset.digest));
async function seek(page, ms) {
  await page.locator("#time").fill(String(ms));
  await waitForRedraw(page);
}
/** Performs an action that starts a run, and waits for the run to finish. */
async function triggerRun(page, act) {
  const count = await page.locator("#runs button").count();
  await act();
  await waitUntil(page, (before) => document.querySelectorAll("#runs button").length > before, count, 120_000);
  await waitUntilIdle(page);
}
const waitBriefly = (page) => page.evaluate(() => new Promise((done) => setTimeout(done, 50)));

/** Asserts that the first screen contains the two diagrams and the slider, and that `below` is off screen. */
async function assertFitsScreen(page, viewport, below) {
  const boxes = await page
    .locator(".cluster svg")
    .evaluateAll((all) => all.map((item) => item.getBoundingClientRect().toJSON()));
  const [first, second] = boxes;
  assert.equal(boxes.length, 2);
  const isStacked = viewport.width < viewport.height;
  assert.ok(
    isStacked ? first.bottom <= second.top : first.top === second.top && first.right <= second.left,
    "stacked on a phone, and otherwise side by side",
  );
  assert.ok(first.height > viewport.height * (isStacked ? 0.2 : 0.4), `clusters ${first.height} pixels high`);
  const slider = await page.locator("#time").boundingBox();
  assert.ok(slider.y > second.bottom, "the slider is on the first screen, below the diagrams");
  assert.ok(slider.y + slider.height <= viewport.height, "the slider is on the first screen, below the diagrams");
  assert.ok((await page.locator(below).first().boundingBox()).y >= viewport.height, `${below} is below the fold`);
  assert.ok(
    (await page.evaluate(() => document.scrollingElement.scrollWidth)) <= viewport.width,
    "no horizontal overflow",
  );
}

/** Asserts the headline and the captions before and during the partition. */
async function assertPartitionCaptions(page) {
  await page.getByText("Show the outcome").click();
  assert.match(await page.locator(".headline").textContent(), SENTENCE);
  await seek(page, 5900);
  assert.equal(await caption(page, "raft"), "n1 is the leader (term 1).");
  assert.equal(await caption(page, "dual-primary"), "n1 is the primary.");
  await seek(page, 7203);
  assert.match(await caption(page, "raft"), /^The leader, n1 \(term 1\), reaches only 2 of 5 voters/);
  assert.match(await caption(page, "dual-primary"), /^n3 is the new primary\. n1 still claims to be primary/);
  await seek(page, 7700);
  assert.match(await caption(page, "dual-primary"), /^Conflicting acknowledgements: k\d/);
  await seek(page, 8700);
  assert.match(await caption(page, "raft"), /n1 \(term 1\) still claims to be leader.* West cannot write/);
  assert.match(await caption(page, "dual-primary"), /Split-brain: n1 and n3 both acknowledge writes as primary/);
}

/** Counts the shapes of a diagram that match a selector. */
const countShapes = (page, system, selector) =>
  page.locator(`.cluster[data-system="${system}"] svg ${selector}`).count();

for (const viewport of SCREENS) {
  for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
    test(`the viewer opens with the overview, ${viewport.width} wide, ${colorScheme}`, async () => {
      const { page, context, errors } = await openFile(fixture.browser, pagePath("split-brain"), {
        viewport,
        colorScheme,
        reducedMotion: "reduce",
      });
      await assertFitsScreen(page, viewport, ".top");
      await assertPartitionCaptions(page);
      // The picture changes too: the west is grey under Raft, and dual-primary has a second leader.
      assert.equal(await countShapes(page, "raft", '[fill="var(--line)"]'), 1);
      assert.equal(await countShapes(page, "dual-primary", "[data-role=leader]"), 2);
      await seek(page, 5900);
      assert.equal(await countShapes(page, "raft", '[fill="var(--line)"]'), 0);
      assert.equal(await countShapes(page, "dual-primary", "[data-role=leader]"), 1);
      assert.deepEqual(errors, []);
      await context.close();
    });
  }
}

test("the viewer plays automatically until user input, unless motion is reduced", async () => {
  const { page, context } = await openFile(fixture.browser, pagePath("split-brain"), { viewport: SCREENS[0] });
  const first = await currentTime(page);
  await waitUntil(
    page,
    (t) => Number(/** @type {HTMLInputElement} */ (document.querySelector("#time")).value) > t + 100,
    first,
  );
  await page.keyboard.press("ArrowRight");
  const stopped = await currentTime(page);
  await waitBriefly(page);
  assert.equal(await currentTime(page), stopped);
  await context.close();
  const still = await openFile(fixture.browser, pagePath("split-brain"), {
    viewport: SCREENS[0],
    reducedMotion: "reduce",
  });
  assert.equal(await caption(still.page, "dual-primary"), "n1 is the primary.");
  const at = await currentTime(still.page);
  await waitBriefly(still.page);
  assert.equal(await currentTime(still.page), at);
  await still.context.close();
});

test("a link to a time range scrolls to the timelines", async () => {
  const { page, context } = await openFile(fixture.browser, pagePath("split-brain"), { hash: "#t=8.45&zoom=8-9" });
  assert.ok((await page.locator(".tour").boundingBox()).y < 200);
  await context.close();
});

for (const viewport of SCREENS) {
  testWithEngine(
    viewport.width > 1000 ? "wasm" : "native",
    `the playground opens with the overview, ${viewport.width} wide`,
    async (engine) => {
      const { page, context, errors } = await start(engine, { viewport });
      await assertFitsScreen(page, viewport, "#setting");
      const lessons = await page.getByRole("link", { name: "Lessons" }).boundingBox();
      assert.ok(lessons.y >= 0, "the lessons link is visible");
      assert.ok(lessons.y + lessons.height <= viewport.height, "the lessons link is visible");
      // The question is shown without revealing the answer.
      assert.match(
        await headline(page),
        /^The network is about to be partitioned\. Which system will sell a seat twice\?$/,
      );
      assert.equal(await caption(page, "raft"), "n1 is the leader (term 1).");
      assert.equal(await caption(page, "dual-primary"), "n1 is the primary.");
      assert.doesNotMatch(await page.locator("#first").innerText(), /sold|nothing\./);
      await page.keyboard.press("b");
      assert.match(await page.locator(".vote").textContent(), /^You predicted: Dual-primary\.$/);
      await seek(page, 9800);
      assert.equal(await headline(page), "Which system will sell a seat twice?");
      assert.equal(await caption(page, "dual-primary"), "Seat 14C is sold twice: to Ana and Ben.");
      await seek(page, 13_480);
      assert.equal(await headline(page), VERDICT);
      assert.equal(await page.locator(".vote").textContent(), "You predicted: Dual-primary. That was correct.");
      assert.equal(
        await caption(page, "dual-primary"),
        "The later write wins: the servers keep Ben's purchase. Ana's receipt for 14C is invalid.",
      );
      assert.deepEqual(errors, []);
      await context.close();
    },
  );
}

testWithEngine("native", "a fork keeps the faults of fault patterns", async (engine) => {
  // Dual-primary has failed by 14 s, which ends its run.
  for (const [seconds, dualPrimaryUntil] of [
    [4, "4 s"],
    [14, "they end"],
  ]) {
    const { page, context, errors } = await start(engine, { hash: `#run=service&seed=4&t=${seconds}` });
    assert.ok((await page.locator("#faults li").count()) > 2, "the list includes the faults of patterns");
    await triggerRun(page, () => page.click("#crash-leader"));
    const expected = `^raft: both runs have the same \\d+ events until ${seconds} s\\. dual-primary: .* until ${dualPrimaryUntil}\\.`;
    assert.match(await page.locator("#partings").textContent(), new RegExp(expected));
    assert.deepEqual(errors, []);
    await context.close();
  }
});

testWithEngine("wasm", "playback starts after the prediction and stops at the end of the sale", async (engine) => {
  const { page, context, errors } = await start(engine, { reducedMotion: "no-preference" });
  const first = await currentTime(page);
  await waitBriefly(page);
  assert.equal(await currentTime(page), first, "playback waits for the prediction");
  await page.locator(".vote button", { hasText: "Raft" }).click();
  await waitUntil(
    page,
    (t) => Number(/** @type {HTMLInputElement} */ (document.querySelector("#time")).value) > t,
    first,
  );
  // Seek near the end to keep the test fast.
  await seek(page, 13_200);
  await page.click("#play");
  await waitUntil(page, () => document.querySelector("#play").textContent === "Play");
  assert.deepEqual(await headline(page), VERDICT);
  assert.equal(await page.locator(".vote").textContent(), "You predicted: Raft. That was incorrect.");
  assert.ok((await currentTime(page)) < 14_000);
  assert.deepEqual(errors, []);
  await context.close();
});

testWithEngine(
  "native",
  "Page Down and Page Up move through the story, whichever button has the focus",
  async (engine) => {
    const { page, context } = await start(engine);
    const startTime = await currentTime(page);
    const story = [
      /Cem has a receipt for 14A/,
      /West cannot sell/,
      /Ana's purchase is on only 2 of 5 servers.*Ana has a receipt/,
      /n1 and n3 both act as primary/,
      /n1 and n5 both act as leader/,
      /Ben has a receipt.*Seat 14C is sold twice/,
      /Who has seat 14C\?/,
      /n1 and n2 have deleted Ana's purchase.*The later write wins/,
      /Raft sold no seat twice/,
    ];
    await page.focus("#copy-link");
    for (const moment of story) {
      assert.doesNotMatch(await page.locator("#opening").textContent(), moment);
      await page.keyboard.press("PageDown");
      await waitForRedraw(page);
      assert.match(await page.locator("#opening").textContent(), moment);
    }
    assert.equal(await page.evaluate(() => scrollY), 0);

    for (const _ of story) await page.keyboard.press("PageUp");
    assert.equal(await currentTime(page), startTime);
    await page.keyboard.press("ArrowRight");
    assert.ok((await currentTime(page)) > startTime);
    await context.close();
  },
);

testWithEngine("native", "Next plays to a moment and stops, and a second click skips ahead", async (engine) => {
  const { page, context } = await start(engine, { reducedMotion: "no-preference" });
  await page.dblclick("#next");
  await waitUntil(page, () => document.querySelector("#play").textContent === "Play");
  assert.equal(await currentTime(page), 4000);
  await page.click("#back");
  assert.equal(await currentTime(page), 2300);
  await context.close();
});

testWithEngine("native", "keys have their usual effect in form fields and further down the page", async (engine) => {
  const { page, context } = await start(engine);
  const startTime = await currentTime(page);
  await page.locator("#seed").evaluate((field) => field.focus({ preventScroll: true }));
  await page.keyboard.press("ArrowRight");
  assert.equal(await currentTime(page), startTime);

  await page.locator("#skip").press("Enter");
  await page.focus("#clear");
  const top = await page.evaluate(() => scrollY);
  await page.keyboard.press("PageDown");
  await waitUntil(page, (before) => scrollY > before, top);
  assert.equal(await currentTime(page), startTime);
  await context.close();
});

testWithEngine("wasm", "routine messages are shown on demand", async (engine) => {
  const { page, context } = await start(engine);
  await seek(page, 3020);
  const few = await countShapes(page, "dual-primary", "[data-message]");
  await page.click("#all-messages");
  await waitForRedraw(page);
  assert.ok((await countShapes(page, "dual-primary", "[data-message]")) > few, "heartbeats are drawn too");
  await context.close();
});

testWithEngine("wasm", "a key press buys the seat on sale, forks the run and updates the URL", async (engine) => {
  const { page, context, errors } = await start(engine);
  await seek(page, 10_000);
  await triggerRun(page, () => page.keyboard.press("e"));
  await triggerRun(page, () => page.keyboard.press("w"));
  await page.locator("#play").filter({ hasText: "Pause" }).click();
  assert.match(
    await page.locator("#partings").textContent(),
    /raft: both runs have the same \d+ events until 10 s\. dual-primary: both runs have the same \d+ events until 10 s/,
  );
  await seek(page, 11_500);
  assert.equal(await caption(page, "dual-primary"), "Seat 14D is sold twice: to Cem and Finn.");
  await page.click("#step");
  await waitUntil(page, () => location.hash.includes("purchases="));
  assert.deepEqual(errors, []);
  await context.close();
});

testWithEngine("native", "playback supports play, slow motion and stepping", async (engine) => {
  const { page, context } = await start(engine, { reducedMotion: "no-preference" });
  const first = await currentTime(page);
  // Playback also works without a prediction.
  await page.click("#play");
  await waitUntil(
    page,
    (t) => Number(/** @type {HTMLInputElement} */ (document.querySelector("#time")).value) > t,
    first,
  );
  await page.click("#slow");
  assert.equal(await page.locator("#slow").getAttribute("aria-pressed"), "true");
  await page.click("#step");
  const stopped = await currentTime(page);
  assert.equal(await page.locator("#play").textContent(), "Play");
  await waitBriefly(page);
  assert.equal(await currentTime(page), stopped);
  await page.click("#step");
  await page.click("#step");
  assert.ok((await currentTime(page)) > stopped);
  await context.close();
});

testWithEngine("native", "an action on a node or link forks the run, and playback continues", async (engine) => {
  const { page, context, errors } = await start(engine, { reducedMotion: "no-preference" });
  const original = await digests(page);
  await page.getByRole("button", { name: "Raft: node n1" }).click();
  const at = await page.evaluate(() => Number(document.querySelector("#now").textContent.replace(" s", "")));
  await triggerRun(page, () => page.locator("#acts").getByRole("button", { name: "crash node" }).click());
  // The fork is identical to the original until the crash.
  const past = await page.locator("#partings").textContent();
  for (const system of ["raft", "dual-primary"]) {
    const [, events, until_s] =
      new RegExp(`${system}: both runs have the same (\\d+) events until ([\\d.]+) s`).exec(past) ?? assert.fail(past);
    assert.ok(Number(events) > 100, past);
    assert.ok(Math.abs(Number(until_s) - at) < 0.002, past);
  }
  assert.match(await caption(page, "raft"), /n1.* has crashed/);
  assert.match(await page.locator("#faults").textContent(), /crash of n1, from [\d.]+ s/);
  await waitUntil(
    page,
    (t) => Number(/** @type {HTMLInputElement} */ (document.querySelector("#time")).value) > t,
    Math.ceil(at * 1000),
  );
  const crashed = await digests(page);
  assert.notDeepEqual(crashed, original);
  // A crashed node can be restarted, and a link can be partitioned and healed.
  await page.getByRole("button", { name: "Raft: node n1" }).click();
  await triggerRun(page, () => page.locator("#acts").getByRole("button", { name: "restart it" }).click());
  await page.getByRole("button", { name: "Dual-primary: link n1 \u2013 n2" }).click();
  await triggerRun(page, () =>
    page.locator("#acts").getByRole("button", { name: "partition link", exact: true }).click(),
  );
  await page.getByRole("button", { name: "Raft: link n1 \u2013 n2" }).click();
  await triggerRun(page, () =>
    page
      .locator("#acts")
      .getByRole("button", { name: /^heal it/ })
      .click(),
  );
  const healed = await page.evaluate(() => location.hash);
  assert.match(
    decodeURIComponent(healed),
    /"fault":"crash","target":"n1".*"for_ms":\d+,"fault":"partition","groups":\[\["n1"\],\["n2"\]\]/,
  );
  assert.deepEqual(errors, []);
  await context.close();
});

testWithEngine(
  "native",
  "the leader can be crashed, Back undoes the crash, and the link reproduces the run",
  async (engine) => {
    const { page, context, errors } = await start(engine);
    const original = await digests(page);
    await seek(page, 3000);
    await triggerRun(page, () => page.click("#crash-leader"));
    await page.locator("#faults").getByText("crash of @leader, from 3.000 s").waitFor();
    await seek(page, 3500);
    assert.match(await caption(page, "raft"), /The leader, n1 \(term 1\), has crashed\..*election/i);
    await seek(page, 18_000);
    const violated = await page
      .locator("#verdicts li")
      .evaluateAll((items) => items.map(({ className }) => className === "violation"));
    assert.deepEqual(
      (await headline(page)).match(/sold (no seat|nothing|seat|\d seats?)/g).map((text) => !/sold no/.test(text)),
      violated,
    );
    const crashed = await digests(page);
    assert.notDeepEqual(crashed, original);
    // The URL is updated when playback stops.
    await page.click("#step");
    await waitUntil(page, () => location.hash.includes("faults="));
    const link = await page.evaluate(() => location.hash);
    const other = await start(engine, { hash: link });
    assert.deepEqual(await digests(other.page), crashed, "the link reproduces the digests in another context");
    await other.context.close();
    await page.goBack();
    await waitUntil(page, () => !location.hash.includes("faults="));
    await waitUntilIdle(page);
    await waitUntil(
      page,
      (digest) => document.querySelector("#verdicts li").getAttribute("data-digest") === digest,
      original[0],
    );
    await seek(page, 18_000);
    assert.equal(await headline(page), VERDICT);
    assert.deepEqual(errors, []);
    await context.close();
  },
);

test("the run player can be used by keyboard alone", async () => {
  const { page, context } = await start("native");
  await page.getByRole("button", { name: "Raft: node n2" }).focus();
  await page.keyboard.press("Enter");
  assert.equal(await page.locator("#acts").isVisible(), true);
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "crash node");
  await page.keyboard.press("Escape");
  assert.equal(await page.locator("#acts").isVisible(), false);
  assert.match(
    await page.evaluate(() => document.activeElement.getAttribute("aria-label")),
    /Raft: node n2/,
    "the focus is restored",
  );
  const reached = new Set();
  await page.locator(".skip").focus();
  for (let press = 0; press < 70; press += 1) {
    await page.keyboard.press("Tab");
    reached.add(
      await page.evaluate(() => document.activeElement.id || document.activeElement.getAttribute("aria-label")),
    );
  }
  for (const item of [
    "Raft: node n5",
    "Raft: link n1 \u2013 n4",
    "Dual-primary: node n4",
    "Raft: Ana wants a seat",
    "play",
    "slow",
    "back",
    "next",
    "step-back",
    "step",
    "time",
    "all-messages",
    "crash-leader",
  ]) {
    assert.ok(reached.has(item), item);
  }
  await page.focus("#explore-raft");
  const at = await currentTime(page);
  await page.keyboard.press("Shift+ArrowRight");
  assert.ok((await currentTime(page)) > at);
  await context.close();
});

test("a truncated link or an unknown scenario shows an error on the first screen", async () => {
  /** @type {[string, RegExp][]} */
  const cases = [
    ["#run=split-brain&faults=%5B%7B", /cannot read `faults` in this link/],
    ["#split-brian", /There is no scenario `split-brian`/],
  ];
  for (const [hash, pattern] of cases) {
    const { page, context } = await start("native", { hash });
    await waitUntil(page, () => document.querySelector("#told").textContent !== "");
    assert.match(await page.locator("#told").textContent(), pattern);
    await context.close();
  }
});

test("the run player and its action menu meet WCAG AA in both themes and at both widths", async () => {
  for (const viewport of SCREENS) {
    const { page, context } = await start("native", { viewport });
    await page.getByRole("button", { name: "Raft: node n2" }).click();
    for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
      await page.emulateMedia({ colorScheme });
      await waitForRedraw(page);
      assert.deepEqual(await accessibilityViolations(page, "#first"), [], `${colorScheme}, ${viewport.width}`);
    }
    await context.close();
  }
});
