// The guided tour of a report in a browser: every stop shows what it names, without scrolling by the user.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launchBrowser, launchFirefox, openFile, waitUntil } from "./browser.mjs";
import { findMissingReferences } from "./named_parts.mjs";
import { pagePath } from "./pages.mjs";

const PROJECTOR = { width: 1280, height: 720 };
/** The most words in the text and the captions of a stop. */
const MAX_WORDS = 40;

let browser;
before(async () => (browser = await launchBrowser()));
after(() => browser?.close());

const open = (name, viewport) => openFile(browser, pagePath(name), { viewport, reducedMotion: "reduce" });

/** Returns the problems of the current stop. Runs in the page, so it receives the function that it needs. */
function findStopProblems(findMissing, maxWords) {
  const text = document.getElementById("stop-text").textContent;
  const problems = findMissing(text);
  const words = text.split(" ");

  const from = document.querySelector(".tour").getBoundingClientRect().bottom;
  const until = document.querySelector("body > .player").getBoundingClientRect().top;
  for (const figure of document.querySelectorAll(".cluster:not([data-dimmed])")) {
    const caption = figure.querySelector(".caption").textContent;
    problems.push(...findMissing(caption, figure));
    words.push(...caption.split(" "));

    const { top, bottom } = figure.getBoundingClientRect();
    if (top < from || bottom > until) problems.push(`the diagram of "${caption}" is covered`);
    if (Number(figure.querySelector("svg > g").getAttribute("font-size")) < 16) problems.push("the labels are small");
  }

  if (words.length > maxWords) problems.push(`${words.length} words are too many`);
  return problems;
}

/** Goes to each stop in a page of Playwright or Puppeteer, and yields its title once it is drawn. */
async function* visitStops(page) {
  const titles = await page.evaluate(() => schism.view.tour.map(({ title }) => title));
  for (const [index, title] of titles.entries()) {
    await page.keyboard.press("PageDown");
    await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
    assert.equal(await page.evaluate(() => schism.view.stop), index);
    yield title;
  }
}

async function checkEveryStop(page) {
  for await (const title of visitStops(page)) {
    const problems = await page.evaluate(`(${findStopProblems})(${findMissingReferences}, ${MAX_WORDS})`);
    assert.deepEqual(problems, [], title);
  }
}

for (const name of ["split-brain", "seat-14c", "violation", "chaos"]) {
  test(`Chromium: every stop of ${name} shows what it names`, async () => {
    const { page, context, errors } = await open(name, PROJECTOR);
    await checkEveryStop(page);
    assert.deepEqual(errors, []);
    await context.close();
  });
}

test("Firefox: every stop of the README's report shows what it names", async (t) => {
  const firefox = await launchFirefox();
  t.after(() => firefox.close());

  const page = await firefox.newPage();
  await page.setViewport(PROJECTOR);
  await page.goto(`file://${pagePath("split-brain")}`);
  await waitUntil(page, () => document.documentElement.dataset.ready);
  await checkEveryStop(page);
});

test("only the stop about split-brain shows a conflict: two red receipts for one key, joined by a line", async () => {
  const { page, context } = await open("split-brain", PROJECTOR);
  for await (const title of visitStops(page)) {
    assert.equal((await page.locator("[data-conflict]").count()) > 0, title === "Split-brain", title);
    if (title !== "Split-brain") continue;

    const receipts = await page.locator("[data-ticket=bad]").allTextContents();
    assert.match(receipts.join(), /^(k\d)\s=\s\d+,\1\s=\s\d+$/);
  }
  await context.close();
});

test("the diagrams show everything again when the time leaves a stop", async () => {
  const { page, context } = await open("split-brain", PROJECTOR);
  await page.getByRole("button", { name: "Clients wait" }).click();
  await page.waitForSelector("[data-dimmed]");

  await page.locator("#time").fill("12000");
  await page.waitForSelector("[data-dimmed]", { state: "detached" });
  assert.match(await page.locator("#stop-text").textContent(), /^Guided tour/);
  await context.close();
});

test("on a phone, each stop shows its number, its text and the first diagram that it is about", async () => {
  const { page, context } = await open("split-brain", { width: 390, height: 844 });
  const boxOf = (selector) => page.locator(selector).first().boundingBox();
  for await (const title of visitStops(page)) {
    const tour = await boxOf(".tour");
    const diagram = await boxOf(".cluster:not([data-dimmed])");
    const player = await boxOf("body > .player");
    assert.ok(diagram.y >= tour.y + tour.height && diagram.y + diagram.height <= player.y, title);

    const current = await boxOf('#stops [aria-current="step"]');
    assert.ok(current.x >= 0 && current.x + current.width <= 390, title);
  }
  assert.ok((await page.evaluate(() => document.scrollingElement.scrollWidth)) <= 390);
  await context.close();
});
