// Helpers that launch Debian's Chromium without background networking, and that start the playground's two servers.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import { createRequire } from "node:module";
import os from "node:os";
import path from "node:path";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";
import puppeteer from "puppeteer-core";

/** @typedef {import("playwright-core").BrowserContextOptions & { hash?: string }} VisitOptions */

const root = path.resolve(import.meta.dirname, "../../../..");
/** The directory of the static site. */
export const staticSiteDir = path.resolve(root, process.env.SITE_DIR ?? "target/site");
const builtBinary = path.resolve(root, process.env.CARGO_TARGET_DIR ?? "target", "debug/schism");
/** The path of the `schism` executable. */
export const schismBinary = process.env.SCHISM ?? builtBinary;

const CONTENT_TYPES = {
  ".html": "text/html",
  ".css": "text/css",
  ".js": "text/javascript",
  ".json": "application/json",
  ".svg": "image/svg+xml",
};

const SITE_PATH = "/course/schism/";

/**
 * Serves the static site as the plainest server would: below a path, without an index for a directory, and without
 * content types for `.wasm` and `.mjs`. `address` is that of the playground.
 */
export async function serveSite() {
  const files = http.createServer((request, response) => {
    const { pathname } = new URL(request.url, "http://localhost");
    const file = path.join(staticSiteDir, pathname.slice(SITE_PATH.length));
    const isFile = fs.statSync(file, { throwIfNoEntry: false })?.isFile();
    if (!pathname.startsWith(SITE_PATH) || !isFile) return response.writeHead(404).end();
    response.writeHead(200, { "content-type": CONTENT_TYPES[path.extname(file)] ?? "application/octet-stream" });
    return fs.createReadStream(file).pipe(response);
  });
  files.listen(0, "127.0.0.1");
  await once(files, "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (files.address());
  const siteUrl = `http://127.0.0.1:${port}${SITE_PATH}`;
  return { siteUrl, address: `${siteUrl}playground/index.html`, stop: () => files.close() };
}

/** Starts `cargo run -- playground`. With `--class`, `phones` is the URL for students. */
export async function servePlayground(...options) {
  // A class writes its votes to the working directory.
  const cwd = fs.mkdtempSync(path.join(os.tmpdir(), "schism-playground-"));
  const server = spawn(schismBinary, ["playground", "--port", "0", "--format", "json", ...options], {
    cwd,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(server, "exit").then(() => fs.rmSync(cwd, { recursive: true }));
  const stop = () => {
    server.kill("SIGKILL");
    return exited;
  };

  const { address, phones } = await new Promise((resolve) =>
    server.stdout.once("data", (line) => resolve(JSON.parse(line))),
  );
  return { address: `${address}/`, phones, stop };
}

/** Starts a browser and both playground servers for the duration of a test file. */
export function setUpPlayground() {
  const servers = {};
  const addressOf = (engine) => servers[engine].address;
  const fixture = {
    addressOf,
    siteUrl: () => servers.wasm.siteUrl,
    /** @type {(engine: string, options?: VisitOptions) => ReturnType<typeof visit>} */
    visit: (engine, { hash = "", ...options } = {}) => visit(fixture.browser, addressOf(engine) + hash, options),
  };
  before(async () => {
    fixture.browser = await launchBrowser();
    servers.wasm = await serveSite();
    servers.native = await servePlayground();
  });
  after(async () => {
    await fixture.browser?.close();
    for (const server of Object.values(servers)) server.stop();
  });
  return fixture;
}

/**
 * Registers a playground test for one engine, or for both if ENGINES is `all`. One engine is usually enough, because
 * the page sends the same requests to both and the build checks that their responses match.
 */
export function testWithEngine(engine, name, body) {
  for (const each of process.env.ENGINES === "all" ? ["wasm", "native"] : [engine]) {
    test(`${each}: ${name}`, (t) => body(each, t));
  }
}

/** Launches headless Chromium. */
export function launchBrowser() {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: [
      "--headless",
      "--no-sandbox",
      "--disable-gpu",
      "--disable-quic",
      "--no-first-run",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      "--font-render-hinting=none",
    ],
  });
}

/** Launches headless Firefox, with reduced motion. Playwright supports only its own build of it. */
export function launchFirefox() {
  return puppeteer.launch({
    browser: "firefox",
    executablePath: process.env.FIREFOX ?? "/usr/bin/firefox-esr",
    extraPrefsFirefox: { "ui.prefersReducedMotion": 1 },
  });
}

/** Opens a URL in a new context and waits until the page is ready. Also returns its errors and network requests. */
export async function visit(browser, address, options = {}) {
  const context = await browser.newContext({
    viewport: { width: 1600, height: 1000 },
    colorScheme: "light",
    ...options,
  });
  const page = await context.newPage();
  const errors = [];
  const requests = [];
  page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("request", (request) => requests.push(request.url()));
  await page.goto(address);
  await page.waitForSelector("html[data-ready=true]", { state: "attached" });
  return { page, context, errors, requests };
}

const axe = fs.readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/**
 * Returns the WCAG A and AA violations in a page, together with the offending elements. If `context` is given, axe
 * checks only that part of the page.
 */
export async function accessibilityViolations(page, context) {
  await page.evaluate(axe);
  // Collecting the passing checks too would take much longer.
  const options = { runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa"], resultTypes: ["violations"] };
  const found = await page.evaluate(
    ([context, options]) => globalThis.axe.run(context ?? document, options),
    [context, options],
  );
  return found.violations.map(({ id, nodes }) => [
    id,
    ...nodes.map(({ html, failureSummary }) => `${html} ${failureSummary}`),
  ]);
}

/**
 * Polls `predicate` in the page until it is true, even if the page navigates. Playwright's `waitForFunction` cannot
 * be used, because it evaluates a string and the content security policy forbids that.
 */
export async function waitUntil(page, predicate, argument, timeout = 30_000) {
  const deadline = performance.now() + timeout;
  const ignoreNavigation = (error) => {
    if (!/Execution context was destroyed/.test(error.message)) throw error;
  };
  while (!(await page.evaluate(predicate, argument).catch(ignoreNavigation))) {
    if (performance.now() > deadline) throw new Error(`timed out after ${timeout} ms waiting for ${predicate}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

/**
 * Opens a page from disk like `visit`, and waits until it is drawn. Also returns the elapsed `duration` in ms.
 * @param {import("playwright-core").Browser} browser
 * @param {string} file
 * @param {VisitOptions} [options]
 */
export async function openFile(browser, file, { hash = "", ...options } = {}) {
  const startTime = performance.now();
  const visited = await visit(browser, `file://${file}${hash}`, options);
  await visited.page.evaluate(
    () => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))),
  );
  return { ...visited, duration: performance.now() - startTime };
}
