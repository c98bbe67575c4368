// Debian's Chromium, as the tests and the screenshot start it: nothing in the background, nothing on the network. And the
// two servers of the playground.
import { spawn } from "node:child_process";
import fs from "node:fs";
import http from "node:http";
import { createRequire } from "node:module";
import path from "node:path";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";

const root = path.resolve(import.meta.dirname, "../..");
/** The static folder of the playground, and the command. */
export const built = path.join(root, "target/playground");
export const schism = path.resolve(root, process.env.CARGO_TARGET_DIR ?? "target", "debug/schism-classroom");

const TYPES = { ".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".mjs": "text/javascript", ".json": "application/json" };

/** A server of files that knows nothing of WebAssembly: the poorest host that a school has. */
async function serveFiles() {
  const files = http.createServer((request, response) => {
    const file = path.join(built, request.url === "/" ? "index.html" : path.normalize(request.url));
    if (!fs.existsSync(file)) return response.writeHead(404).end();
    response.writeHead(200, { "content-type": TYPES[path.extname(file)] ?? "application/octet-stream" });
    return fs.createReadStream(file).pipe(response);
  });
  await new Promise((listening) => files.listen(0, "127.0.0.1", listening));
  return { address: `http://127.0.0.1:${files.address().port}/`, stop: () => files.close() };
}

/** The server of `cargo classroom lab`; with a class, `phones` is where those go. */
export async function serveLab(...options) {
  const lab = spawn(schism, ["lab", "--port", "0", "--format", "json", ...options], { stdio: ["ignore", "pipe", "inherit"] });
  const { address, phones } = await new Promise((told) => lab.stdout.once("data", (line) => told(JSON.parse(line))));
  return { address: `${address}/`, phones, stop: () => lab.kill() };
}

/** A browser and both servers of the playground, for as long as the tests of a file run. */
export function playground() {
  const servers = {};
  const addressOf = (engine) => servers[engine].address;
  const started = {
    addressOf,
    visit: (engine, { hash = "", ...options } = {}) => visit(started.browser, addressOf(engine) + hash, options),
  };
  before(async () => {
    started.browser = await launch();
    servers.wasm = await serveFiles();
    servers.native = await serveLab();
  });
  after(async () => {
    await started.browser?.close();
    for (const server of Object.values(servers)) server.stop();
  });
  return started;
}

/**
 * A test of the playground with one of its engines, or with both if ENGINES is `all`: the page asks them the same questions,
 * and whether their answers are the same is checked when the engine is built.
 */
export function testWith(engine, name, body) {
  for (const one of process.env.ENGINES === "all" ? ["wasm", "native"] : [engine]) test(`${one}: ${name}`, () => body(one));
}

export function launch() {
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: [
      "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
      "--disable-component-update", "--disable-sync", "--font-render-hinting=none",
    ],
  });
}

/** Opens an address in a context of its own, until the page says it is ready; with what it logged and asked for. */
export async function visit(browser, address, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1600, height: 1000 }, colorScheme: "light", ...options });
  const page = await context.newPage();
  const [errors, requests] = [[], []];
  page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("request", (request) => requests.push(request.url()));
  await page.goto(address);
  await page.waitForSelector("html[data-ready=true]");
  return { page, context, errors, requests };
}

const axe = fs.readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** What breaks WCAG's levels A and AA in a page, or in the part of it that axe's `context` names: the rules, with the elements. */
export async function violations(page, context) {
  await page.evaluate(axe);
  // To list what passes, too, takes much longer.
  const options = { runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa"], resultTypes: ["violations"] };
  const found = await page.evaluate(([context, options]) => globalThis.axe.run(context ?? document, options), [context, options]);
  return found.violations.map(({ id, nodes }) => [id, ...nodes.map(({ html, failureSummary }) => `${html} ${failureSummary}`)]);
}

/**
 * Waits until a function says so in the page, also in the one that a link is just leading to. Playwright's own `waitForFunction`
 * evaluates text, which the policy forbids.
 */
export async function until(page, says, argument, timeout = 30_000) {
  const ends = performance.now() + timeout;
  const left = (error) => {
    if (!/Execution context was destroyed/.test(error.message)) throw error;
  };
  while (!(await page.evaluate(says, argument).catch(left))) {
    if (performance.now() > ends) throw new Error(`not within ${timeout} ms: ${says}`);
    await new Promise((later) => setTimeout(later, 20));
  }
}

/** Opens a page from disk and waits until its pictures are drawn; as `visit`, with the milliseconds it took. */
export async function open(browser, file, { hash = "", ...options } = {}) {
  const began = performance.now();
  const visited = await visit(browser, `file://${file}${hash}`, options);
  await visited.page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))));
  return { ...visited, took: performance.now() - began };
}
