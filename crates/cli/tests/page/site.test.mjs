// Tests of the static site as a whole, which is served on loopback below a path.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { after, before, test } from "node:test";
import { parseHTML } from "linkedom";
import {
  accessibilityViolations,
  launchBrowser,
  schismBinary,
  servePlayground,
  serveSite,
  staticSiteDir,
  waitUntil,
} from "./browser.mjs";
import { moveSlider, shownDigest, watchUntilSliders } from "./lesson_steps.mjs";

const SCREENS = {
  projector: { viewport: { width: 1280, height: 720 } },
  phone: { viewport: { width: 390, height: 664 }, hasTouch: true, isMobile: true },
};
const PLAYGROUND = "playground/index.html";
/** One page of each kind, with an element that shows that it has loaded. */
const PAGES = {
  "index.html": ".lessons",
  "first-class.html": "#frame > svg",
  [PLAYGROUND]: ".cluster svg",
  [`${PLAYGROUND}#lessons`]: ".lessons",
  [`${PLAYGROUND}#lesson=retry-storm`]: ".stage svg",
  "book/index.html": "main h1",
  "book/lessons/retry-storm.html": ".open-lesson",
};

const readSiteFile = (name) => fs.readFileSync(path.join(staticSiteDir, name), "utf8");
const readResults = (lesson) => JSON.parse(readSiteFile(`playground/recorded/results-${lesson}.json`));
const { lessons } = JSON.parse(readSiteFile("playground/recorded/lessons.json"));

let browser;
let site;
before(async () => {
  browser = await launchBrowser();
  site = await serveSite();
});
after(async () => {
  await browser?.close();
  site?.stop();
});

/**
 * Opens a tab. The test `t` fails if it logs an error, which includes a violation of its content security policy, if a
 * request fails, or if one leaves `baseUrl`.
 */
async function openTab(t, screen = "projector", baseUrl = site.siteUrl) {
  const context = await browser.newContext({ ...SCREENS[screen], reducedMotion: "reduce" });
  const problems = [];
  context.on("console", (message) => message.type() === "error" && problems.push(message.text()));
  context.on("weberror", (error) => problems.push(String(error.error())));
  context.on("response", (response) => response.status() >= 400 && problems.push(`failed: ${response.url()}`));
  context.on("request", (request) => {
    const url = request.url();
    if (!url.startsWith(baseUrl) && !/^(blob|data):/.test(url)) problems.push(`outside the site: ${url}`);
  });

  t.after(async () => {
    await context.close();
    assert.deepEqual(problems, []);
  });
  return context.newPage();
}

/** Leaves each request for the engine unanswered. `isRequested` resolves at the first one. */
async function withholdEngine(page) {
  const { promise, resolve } = Promise.withResolvers();
  await page.context().route("**/*.wasm", resolve);
  return { isRequested: promise };
}

/** Returns the label, target and position of each link in the header. */
const describeHeader = (page) =>
  page.locator("#site-header a").evaluateAll((links) =>
    links.map((link) => {
      const { x, y, width, height } = link.getBoundingClientRect();
      const isUncovered = link.contains(document.elementFromPoint(x + width / 2, y + height / 2));
      return { label: link.textContent, href: link.href, box: [x, y, width, height].map(Math.round), isUncovered };
    }),
  );

for (const screen of Object.keys(SCREENS)) {
  test(`every kind of page has the same header and fits the width of a ${screen}`, async (t) => {
    const page = await openTab(t, screen);
    const headers = [];

    for (const [name, content] of Object.entries(PAGES)) {
      // A change of only the fragment would not load a page.
      await page.goto("about:blank");
      await page.goto(site.siteUrl + name);
      await page.locator(content).first().waitFor();

      headers.push(await describeHeader(page));
      assert.deepEqual(headers.at(-1), headers[0], name);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), page.viewportSize().width, name);
    }
    assert.deepEqual(
      headers[0].filter(({ isUncovered }) => isUncovered).map(({ href }) => href.slice(site.siteUrl.length)),
      ["index.html", "first-class.html", PLAYGROUND, `${PLAYGROUND}#raft`, `${PLAYGROUND}#lessons`, "book/index.html"],
    );
  });

  test(`the front page leads to the first class, which advances without the engine on a ${screen}`, async (t) => {
    const page = await openTab(t, screen);
    await withholdEngine(page);
    await page.goto(`${site.siteUrl}index.html`);
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      assert.deepEqual(await accessibilityViolations(page), [], colorScheme);
    }

    await page.getByRole("link", { name: "Start the first class" }).click();
    await waitUntil(page, () => location.hash === "#slide=1");
    const titleSlide = await page.textContent("#frame");
    await (screen === "phone" ? page.tap("#next") : page.keyboard.press("ArrowRight"));

    await waitUntil(page, () => location.hash === "#slide=2");
    assert.notEqual(await page.textContent("#frame"), titleSlide);
  });

  test(`the playground shows its run before the engine has loaded, and then forks it on a ${screen}`, async (t) => {
    const page = await openTab(t, screen);
    const engine = await withholdEngine(page);
    await page.goto(site.siteUrl + PLAYGROUND);
    await page.getByText("n1 is the leader (term 1).").waitFor();
    assert.equal(await page.isEnabled("#crash-leader"), false);

    await (await engine.isRequested).continue();
    await page.click("#crash-leader", { timeout: 120_000 });

    await page.locator("#runs button", { hasText: "forked at" }).waitFor({ timeout: 120_000 });
    assert.match(await page.textContent("#faults"), /crash of @leader/);
    assert.match(await page.textContent("#parity"), /\d s on WebAssembly/);
  });

  test(`a slider runs its lesson again as WebAssembly on a ${screen}`, async (t) => {
    const page = await openTab(t, screen);
    await page.goto(`${site.siteUrl}book/lessons/retry-storm.html`);
    await page.getByRole("link", { name: "Open this lesson" }).click();
    await watchUntilSliders(page);
    const original = await page.textContent(".stage");

    const [slider] = readResults("retry-storm").sliders;
    await moveSlider(page, 0, slider.min);

    assert.ok(page.url().endsWith(`&set.${slider.parameter}=${slider.min}`), page.url());
    assert.notEqual(await page.textContent(".stage"), original);
  });
}

test("the front page lists the lessons of the command, with the frames that the book has", () => {
  const listing = execFileSync(schismBinary, ["lesson", "list", "--format", "json"], { encoding: "utf8" });
  const entries = listing.split("\n").filter(Boolean);
  const names = entries.map((line) => JSON.parse(line)).flatMap(({ kind, name }) => (kind === "lesson" ? [name] : []));
  const { document } = parseHTML(readSiteFile("index.html"));

  const cards = [...document.querySelectorAll(".lessons a")].map((card) => ({
    href: card.getAttribute("href"),
    hasFrame: card.querySelector("img") !== null,
  }));

  const expected = names.map((name) => ({
    href: `${PLAYGROUND}#lesson=${name}`,
    hasFrame: fs.existsSync(path.join(staticSiteDir, `book/images/lessons/${name}.svg`)),
  }));
  assert.deepEqual(cards, expected);
});

for (const { name } of lessons) {
  test(`${name} shows its default run while the engine is still loading`, { timeout: 120_000 }, async (t) => {
    const page = await openTab(t);
    const engine = await withholdEngine(page);
    await page.goto(`${site.siteUrl}${PLAYGROUND}#lesson=${name}`);
    await page.locator(".stage svg").first().waitFor();
    await engine.isRequested;

    await watchUntilSliders(page);

    assert.equal(await shownDigest(page), readResults(name).digest);
    await page.locator(".stage svg").first().waitFor();
  });
}

test("the book's search works, and no chapter requests anything from another host", async (t) => {
  const page = await openTab(t);
  await page.goto(`${site.siteUrl}book/index.html?search=metastable`);
  await page.locator("#mdbook-searchresults a").first().waitFor();

  // This page contains all chapters.
  await page.addInitScript(() => (window.print = () => {}));
  await page.goto(`${site.siteUrl}book/print.html`, { waitUntil: "networkidle" });
});

test("every link, picture, stylesheet and script within the site exists", () => {
  const documents = new Map();
  for (const name of fs.globSync("**/*.html", { cwd: staticSiteDir })) {
    documents.set(name, parseHTML(readSiteFile(name)).document);
  }
  const lessonFragments = lessons.map(({ name }) => `lesson=${name}`);
  const playgroundFragments = ["raft", "lessons", ...lessonFragments];

  const exists = (url) => {
    if (!url.href.startsWith(site.siteUrl)) return false;
    const name = decodeURIComponent(url.pathname.slice(new URL(site.siteUrl).pathname.length));
    if (!fs.statSync(path.join(staticSiteDir, name), { throwIfNoEntry: false })?.isFile()) return false;

    const fragment = decodeURIComponent(url.hash.slice(1));
    if (!fragment || (name === PLAYGROUND && playgroundFragments.includes(fragment))) return true;
    return Boolean(documents.get(name)?.getElementById(fragment));
  };

  const broken = [];
  for (const [name, document] of documents) {
    for (const element of document.querySelectorAll("[href], [src]")) {
      const reference = element.getAttribute("href") ?? element.getAttribute("src");
      const isExternalLink = element.localName === "a" && /^https?:/.test(reference);
      if (isExternalLink || reference.startsWith("data:")) continue;
      if (!exists(new URL(reference, site.siteUrl + name))) broken.push(`${name}: ${reference}`);
    }
  }
  assert.ok(documents.size > lessons.length, "the book is included");
  assert.deepEqual(broken, []);
});

test("the playground's server has the same header, without the pages that it lacks", async (t) => {
  const server = await servePlayground();
  t.after(server.stop);
  const page = await openTab(t, "projector", server.address);
  const destinations = {
    "First class": "#frame > svg",
    Lessons: ".lessons",
    Playground: ".cluster svg",
    "Explore Raft": ".raft-sentence",
  };
  await page.goto(server.address);
  const header = await describeHeader(page);
  assert.deepEqual(
    header.map(({ label }) => label),
    ["schism", "First class", "Playground", "Explore Raft", "Lessons"],
  );

  for (const [name, content] of Object.entries(destinations)) {
    assert.deepEqual(await describeHeader(page), header);
    await page.locator("#site-header").getByRole("link", { name }).click({ timeout: 120_000 });
    await page.locator(content).first().waitFor({ timeout: 120_000 });
  }
});

test("the build refuses a directory with other files than its own", () => {
  using temporary = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "schism-site-"));
  const dir = path.join(temporary.path, "site");
  // Without npm on the PATH, a build that accepts its directory stops before it writes anything.
  for (const name of ["bash", "dirname", "ls"]) {
    const program = execFileSync("sh", ["-c", `command -v ${name}`], { encoding: "utf8" }).trim();
    fs.symlinkSync(program, path.join(temporary.path, name));
  }
  const script = path.join(import.meta.dirname, "../../../../docs/site/build");
  const build = (output) => spawnSync(script, [output], { env: { PATH: temporary.path }, encoding: "utf8" }).stderr;

  assert.match(build(dir), /cannot find npm/);
  assert.match(build(staticSiteDir), /cannot find npm/);
  fs.mkdirSync(path.join(dir, "playground"), { recursive: true });
  assert.match(build(dir), /is not an earlier build of the site/);
});
