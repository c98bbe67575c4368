// Checks from bounding boxes that the static site and the class game are readable on a phone and on a projector.
// Screenshots are saved beside the test pages for review.
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { encodeShareLink } from "../../../teach/playground/page/share_link.mjs";
import { servePlayground, setUpPlayground, testWithEngine, visit, waitUntil } from "./browser.mjs";
import { RUN_TIMEOUT_MS, walkSteps } from "./lesson_steps.mjs";
import { pagesDir } from "./pages.mjs";

const fixture = setUpPlayground();
const SCREENS = {
  phone: { viewport: { width: 390, height: 664 }, hasTouch: true, isMobile: true, reducedMotion: "reduce" },
  projector: { viewport: { width: 1280, height: 720 }, reducedMotion: "reduce" },
};
/** The overlap in pixels that rounding can cause. */
const TOLERANCE = 1;

const saveScreenshot = (page, name) =>
  page.screenshot({ path: path.join(pagesDir, "screenshots", `${name}-${page.viewportSize().width}.png`) });

function overlaps(a, b) {
  const overlap = (start, size) => Math.min(a[start] + a[size], b[start] + b[size]) - Math.max(a[start], b[start]);
  return overlap("x", "width") > TOLERANCE && overlap("y", "height") > TOLERANCE;
}

const overlappingPairs = (boxes) =>
  boxes.flatMap((a, at) =>
    boxes
      .slice(at + 1)
      .filter((b) => overlaps(a, b))
      .map((b) => `${a.text} / ${b.text}`),
  );
const isWithin = ({ x, y, width, height }, area) =>
  Math.min(x, y, area.width - x - width, area.height - y - height) >= -TOLERANCE;

/** Asserts that each locator matches something, and that all matches are on the screen without overlapping. */
async function assertShareScreen(page, ...locators) {
  const boxes = [];
  for (const locator of locators) {
    const matches = await locator.all();
    assert.ok(matches.length, `nothing matches ${locator}`);
    boxes.push(
      ...(await Promise.all(matches.map(async (match) => ({ ...(await match.boundingBox()), text: String(match) })))),
    );
  }
  assert.deepEqual(
    boxes.filter((box) => !isWithin(box, page.viewportSize())),
    [],
    "off the screen",
  );
  assert.deepEqual(overlappingPairs(boxes), []);
}

/** Seeks to each time, and asserts that the diagrams' labels are whole and clear of each other and of the nodes. */
async function assertDiagramsAreReadable(page, times) {
  for (const ms of times) {
    await page.locator("#time").fill(String(ms));
    await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
    const clusters = await page.locator(".cluster .ground").evaluateAll((all) =>
      all.map((ground) => ({
        area: { width: ground.clientWidth, height: ground.clientHeight },
        labels: [...ground.querySelectorAll("text")].map((label) => {
          const { x, y, width, height } = label.getBBox();
          // The box includes the space between lines.
          return { text: label.textContent, x, y: y + height * 0.1, width, height: height * 0.8 };
        }),
        nodes: [...ground.querySelectorAll('[title^="node "]')].map((node) => ({
          text: node.title,
          x: node.offsetLeft,
          y: node.offsetTop,
          width: node.offsetWidth,
          height: node.offsetHeight,
        })),
      })),
    );
    assert.deepEqual(
      clusters.map(({ labels, nodes }) => [labels.length > 10, nodes.length]),
      [
        [true, 5],
        [true, 5],
      ],
    );
    for (const { area, labels, nodes } of clusters) {
      const outsideNodes = labels.filter(({ text }) => !/^(n\d+|term \d+|primary|standby|crashed)$/.test(text));
      const defects = [
        ...overlappingPairs(labels),
        ...overlappingPairs([...outsideNodes, ...nodes]),
        ...labels.filter((label) => !isWithin(label, area)),
      ];
      assert.deepEqual({ ms, defects }, { ms, defects: [] });
    }
  }
}

/** Runs in the page of a lesson, and describes what a reader cannot see without scrolling. */
function findStepDefects(tolerance) {
  const { step, position } = /** @type {HTMLElement} */ (document.querySelector(".story")).dataset;
  const defects = [];

  for (const selector of ["html", ".step-text", ".stage"]) {
    const { scrollHeight, clientHeight } = document.querySelector(selector);
    const hiddenHeight = scrollHeight - clientHeight;
    if (hiddenHeight > tolerance) defects.push(`${hiddenHeight} px of ${selector} are hidden`);
  }
  if (document.documentElement.scrollWidth > document.documentElement.clientWidth) defects.push("the page is too wide");

  const hasPicture = document.querySelector(".stage svg")?.checkVisibility();
  const isAboutText = step === "answer" || step === "takeaway";
  if (!hasPicture && !isAboutText) defects.push("it has no picture");

  return defects.map((defect) => `step ${Number(position) + 1} (${step}): ${defect}`);
}

async function open(t, engine, screen, hash) {
  const { page, context } = await fixture.visit(engine, { ...SCREENS[screen], hash });
  t.after(() => context.close());
  return page;
}

for (const screen of Object.keys(SCREENS)) {
  testWithEngine("wasm", `the first screen and a fork are readable on a ${screen}`, async (engine, t) => {
    const page = await open(t, engine, screen);
    await page.waitForSelector("#crash-leader:enabled");
    const parts = page.locator("#site-header, .headline, .cluster > *, .player > :visible");
    await saveScreenshot(page, "first-screen");
    await assertShareScreen(page, parts);
    for (const ms of [4000, 4500, 7000, 8800, 12_000, 13_480, 18_000, 2500]) {
      await assertDiagramsAreReadable(page, [ms]);
      await assertShareScreen(page, parts);
    }
    assert.match(await page.textContent(".invitation"), screen === "phone" ? /^Tap a server/ : /^Click a server/);
    await page.click("#crash-leader");
    await page.getByRole("button", { name: "Pause" }).waitFor();
    await assertDiagramsAreReadable(page, [5000, 6000, 9600, 18_000, 3900]);
    assert.match(
      await page.locator('[data-system="dual-primary"] .caption').textContent(),
      /^n2 has taken over: .* before the standby, n3/,
    );
    await saveScreenshot(page, "fork");
    await assertShareScreen(page, parts);
  });

  testWithEngine(
    "wasm",
    `Explore Raft shows the logs, the nodes and their actions on a ${screen}`,
    async (engine, t) => {
      const page = await open(t, engine, screen, "#raft");
      await page.click("#raft-step");
      await page.getByRole("button", { name: "Raft view: node n3" }).click();
      await saveScreenshot(page, "explore");
      await assertShareScreen(
        page,
        page.locator(".raft-sentence, .raft-logs, .raft-cluster button, .raft-controls"),
        page.locator(".raft-panel button"),
      );
    },
  );

  testWithEngine("wasm", `every step of every lesson fits on a ${screen}`, async (engine, t) => {
    const page = await open(t, engine, screen, "#lessons");
    const hashes = await page.locator("ol.lessons a").evaluateAll((links) => links.map((link) => link.hash));
    assert.ok(hashes.length > 0);

    const defects = [];
    for (const hash of hashes) {
      const name = hash.replace("#lesson=", "");
      await page.goto(fixture.addressOf(engine) + hash);
      await page.waitForSelector('.story[data-position="0"]', { timeout: RUN_TIMEOUT_MS });

      for await (const kind of walkSteps(page)) {
        if (kind === "comparison") await saveScreenshot(page, `lesson-${name}`);
        const found = await page.evaluate(findStepDefects, TOLERANCE);
        defects.push(...found.map((defect) => `${name}, ${defect}`));
      }
    }
    assert.deepEqual(defects, []);
  });
}

test("the game's buttons and results stay on the projector with 100 players", async (t) => {
  const server = await servePlayground("--class", "--address", "127.0.0.1");
  t.after(server.stop);
  const { page } = await visit(fixture.browser, `${server.address}game`, SCREENS.projector);
  await page.click("#bots");
  await page.click("#keyboard");
  const pressed = page.locator("#keyboard[aria-pressed=true]");
  const backgroundOf = (button) => button.evaluate((element) => getComputedStyle(element).backgroundColor);
  const backgrounds = [await backgroundOf(pressed), await backgroundOf(page.locator("#bots"))];
  for (let count = await page.locator(".people li").count(); count < 100; count++) {
    const name = ["Anastasia-Marie", "Ben", "Chiara", "Muhammad"][count % 4];
    await fetch(`${server.phones}/join`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ name }),
    });
  }
  const assertFits = async (name, ...selectors) => {
    await saveScreenshot(page, name);
    await assertShareScreen(
      page,
      ...["h1", "footer > :visible", ...selectors].map((selector) => page.locator(selector)),
    );
  };
  await page.getByText("Players: 100").waitFor();
  await assertFits("game-joining", "#qr", ".people");
  assert.equal(backgrounds[0], backgrounds[1], "a pressed button keeps its colour under the pointer");
  await page.click("#begin-dual-primary");
  await page.click("#cable");
  await waitUntil(page, () => /was sold twice/.test(document.getElementById("twice").textContent), null, 60_000);
  await assertFits("game-selling", "#twice", "#servers", ".people");
  await page.click("#end");
  await page.click("#replay");
  await page.getByText(/^Sold twice/).waitFor();
  await assertFits("game-results", "tfoot", "#why");
});

testWithEngine("wasm", "the sale of a class with long names is readable on a phone", async (engine, t) => {
  const names = Array.from({ length: 12 }, (_, number) => `Anastasia-Marie ${number}`);
  const toml = fs
    .readFileSync(new URL("../../../../sims/seat-14c.toml", import.meta.url), "utf8")
    .replaceAll("clients = 3", "clients = 6")
    .replace("client = 5", "client = 11")
    .replace(/clients = \[.*/, `clients = ${JSON.stringify(names)}`);
  const page = await open(t, engine, "phone", await encodeShareLink({ toml, seed: 7 }, ["dual-primary", "raft"]));
  await page.waitForSelector("#crash-leader:enabled");
  await assertDiagramsAreReadable(page, [18_000, 9600]);
  assert.match(await page.locator(".caption").first().textContent(), /Anastasia-Marie/);
  await saveScreenshot(page, "long-names");
});
