// The presentation of the first class in a browser: layout, keys, announcements, notes, handout and export.
import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { describeStep, drawFrame } from "#slides/frame.mjs";
import { decodeSlides, stepsOf } from "#slides/presentation.mjs";
import { toMarkup } from "#viewer/svg_tree.mjs";
import { accessibilityViolations, launchBrowser, launchFirefox, openFile, waitUntil } from "./browser.mjs";
import { findMissingReferences } from "./named_parts.mjs";
import { LESSONS_WITH_SLIDES, NETWORK_LESSONS, pagePath, readPageData } from "./pages.mjs";
import { findLayoutProblems } from "./slide_layout.mjs";

const PROJECTORS = [
  { width: 1280, height: 720 },
  { width: 1920, height: 1080 },
];

/** Just under 18 px of 720. */
const MIN_NETWORK_FONT_SIZE = 0.0249;

const slides = await decodeSlides(readPageData("first-class"));

let browser;
before(async () => {
  browser = await launchBrowser();
});
after(() => browser.close());

const open = (options) =>
  openFile(browser, pagePath("first-class"), { viewport: PROJECTORS[0], reducedMotion: "reduce", ...options });
const fragmentOf = (page) => page.evaluate(() => location.hash);
const announcementOf = (page) => page.evaluate(() => document.querySelector("[role=status]").textContent);

/** Goes through all steps in a page of Playwright or Puppeteer. */
async function checkEveryStep(page, shownSlides) {
  for (const step of shownSlides.flatMap(stepsOf)) {
    assert.equal(await announcementOf(page), describeStep(step));
    const minFontSize = step.slide.network ? MIN_NETWORK_FONT_SIZE : undefined;
    assert.deepEqual(await page.evaluate(findLayoutProblems, minFontSize), [], await fragmentOf(page));
    // A question may name what has yet to happen, and only a cluster has the parts that a text can name.
    if (step.phase === "result" && step.slide.panels.some(({ run }) => run)) {
      const { heading, question, text } = step.slide;
      const missing = await page.evaluate(findMissingReferences, question ? text : `${heading}. ${text}`);
      assert.deepEqual(missing, [], await fragmentOf(page));
    }
    await page.keyboard.press("PageDown");
  }
}

test("Chromium: one key reaches every step, which is announced, fits on a projector and shows what it names", async () => {
  for (const viewport of PROJECTORS) {
    const { page, errors } = await open({ viewport });
    await checkEveryStep(page, slides);
    assert.deepEqual(errors, []);
  }
});

for (const lesson of [...LESSONS_WITH_SLIDES, ...NETWORK_LESSONS]) {
  test(`every step of the lesson ${lesson} is announced, fits on a projector and shows what it names`, async () => {
    const name = `lesson-${lesson}`;
    const { page, errors } = await openFile(browser, pagePath(name), {
      viewport: PROJECTORS[0],
      reducedMotion: "reduce",
    });
    await checkEveryStep(page, await decodeSlides(readPageData(name)));
    assert.deepEqual(errors, []);
  });
}

test("Firefox: one key reaches every step, which is announced, fits on a projector and shows what it names", async (t) => {
  const firefox = await launchFirefox();
  t.after(() => firefox.close());

  for (const viewport of PROJECTORS) {
    const page = await firefox.newPage();
    await page.setViewport(viewport);
    await page.goto(`file://${pagePath("first-class")}`);
    await waitUntil(page, () => document.documentElement.dataset.ready);
    await checkEveryStep(page, slides);
  }
});

test("a part that is missing, dimmed or outside the window is reported", async () => {
  const { page } = await open({ hash: "#slide=4" });
  const missing = (text) => page.evaluate(findMissingReferences, text);

  assert.deepEqual(await missing("n1 sends a heartbeat"), []);
  assert.deepEqual(await missing("n2 counts votes"), ["n2 is not shown", "votes is not shown"]);
  await page.evaluate(() => {
    document.querySelector("main").style.translate = "-50%";
  });
  assert.deepEqual(await missing("n1 and n3"), ["n1 is not shown"]);
});

test("the page is accessible and uses no network", async () => {
  const { page, requests } = await open({ hash: "#slide=7&answer" });

  assert.deepEqual(await accessibilityViolations(page), []);
  assert.deepEqual(
    requests.filter((url) => !/^(file|data):/.test(url)),
    [],
  );
});

test("keys work after a click on a button, and the step survives a reload", async () => {
  const { page } = await open({ hash: "#slide=7" });
  await page.getByRole("button", { name: "Next" }).click();

  for (const [key, fragment] of [
    ["Space", "#slide=8"],
    ["ArrowRight", "#slide=8&answer"],
    ["PageUp", "#slide=8"],
    ["ArrowLeft", "#slide=7&answer"],
  ]) {
    await page.keyboard.press(key);
    assert.equal(await fragmentOf(page), fragment, key);
  }

  await page.reload();
  await page.waitForSelector("html[data-ready=true]", { state: "attached" });
  assert.match(await announcementOf(page), /^The answer to slide 7 /);
});

test("a slide plays, stops by itself, and is announced once", async () => {
  const { page, errors } = await open({ hash: "#slide=7", reducedMotion: "no-preference" });
  await page.evaluate(() => {
    globalThis.announcements = 0;
    const observer = new MutationObserver((changes) => {
      globalThis.announcements += changes.length;
    });
    observer.observe(document.getElementById("announcement"), { childList: true });
  });

  await page.keyboard.press("PageDown");
  await waitUntil(page, () => location.hash === "#slide=7&answer");

  assert.equal(await page.evaluate(() => globalThis.announcements), 1);
  assert.deepEqual(errors, []);
});

test("the notes follow the slides in a window that also takes the keys", async () => {
  const { page } = await open();
  const [notes] = await Promise.all([page.waitForEvent("popup"), page.keyboard.press("n")]);

  await notes.keyboard.press("PageDown");

  assert.equal(await fragmentOf(page), "#slide=2");
  assert.ok((await notes.textContent("body")).includes(slides[1].notes));
});

test("the handout has one slide on each page, with or without answers", async () => {
  const { page } = await open();
  const countPages = async () => {
    const pdf = await page.pdf({ preferCSSPageSize: true });
    return pdf.toString("latin1").match(/\/Type \/Page\b/g).length;
  };

  assert.equal(await countPages(), slides.length);
  assert.ok((await page.textContent("#handout")).includes(slides[1].notes));

  // A headless browser has no print dialog.
  await page.evaluate(() => {
    window.print = () => {};
  });
  await page.getByRole("button", { name: "Print questions" }).click();
  assert.equal(await countPages(), slides.filter(({ question }) => question).length);
  assert.ok(!(await page.textContent("#handout")).includes(slides[1].notes));
});

test("a frame is saved as SVG", async () => {
  const { page } = await open({ hash: "#slide=7&answer" });
  const [download] = await Promise.all([page.waitForEvent("download"), page.keyboard.press("s")]);

  assert.equal(download.suggestedFilename(), "slide-7-result.svg");
  const saved = fs.readFileSync(await download.path(), "utf8");
  assert.equal(saved, toMarkup(drawFrame({ slide: slides[6], phase: "result" })));
});
