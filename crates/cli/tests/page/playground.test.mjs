// Browser tests of the playground, with the WebAssembly engine on a static site and with the native server.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import http from "node:http";
import os from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import {
  accessibilityViolations,
  schismBinary,
  setUpPlayground,
  staticSiteDir,
  testWithEngine,
  waitUntil,
} from "./browser.mjs";

const root = path.resolve(import.meta.dirname, "../../../..");
const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "schism-lab-"));

const fixture = setUpPlayground();
after(() => fs.rmSync(scratch, { recursive: true }));

const open = (engine, options) => fixture.visit(engine, { hash: "#split-brain", ...options });

/** Waits until no run is in progress. */
const waitUntilIdle = (page) => waitUntil(page, () => !("busy" in document.documentElement.dataset), null, 120_000);

async function run(page) {
  // Wait for the initial run to finish.
  await waitUntilIdle(page);
  const runs = await page.locator("#runs button").count();
  await page.click("#run");
  await waitUntil(page, (count) => document.querySelectorAll("#runs button").length > count, runs, 120_000);
  await page.frameLocator("#page").locator("html[data-ready=true]").waitFor({ timeout: 60_000 });
}

/** Chooses an action from the menu of a part of the picture at the time `ms`, and waits for the fork. */
async function fork(page, ms, part, action) {
  await waitUntilIdle(page);
  const runs = await page.locator("#runs button").count();
  await page.locator("#time").fill(String(ms));
  await page.getByRole("button", { name: `Raft: ${part}`, exact: true }).click();
  await page.locator("#acts").getByRole("button", { name: action, exact: true }).click();
  await waitUntil(page, (count) => document.querySelectorAll("#runs button").length > count, runs, 120_000);
  await waitUntilIdle(page);
}

const digests = (page) =>
  page
    .locator("#verdicts li")
    .evaluateAll((items) => Object.fromEntries(items.map(({ dataset }) => [dataset.system, dataset.digest])));

testWithEngine("wasm", "a run configured by clicking and then saved replays on the command line", async (engine) => {
  const { page, context, errors, requests } = await open(engine);
  await fork(page, 8500, "node n2", "crash node");
  await fork(page, 9000, "link n4 – n5", "partition link");
  assert.equal(await page.locator("#faults li").count(), 3);
  // The engine supplies the description of the new fault.
  await page.getByText("crash of n2, from 8.500 s").waitFor();
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#save")]);
  const file = path.join(scratch, `${engine}.toml`);
  await download.saveAs(file);
  const command = await page.locator("#command").textContent();
  const args = command
    .split(" ")
    .slice(1)
    .map((word) => (word === download.suggestedFilename() ? file : word));
  const { stdout } = spawnSync(schismBinary, [...args, "--format", "json"], { encoding: "utf8", maxBuffer: 1 << 28 });
  const outcomes = stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line))
    .filter(({ kind }) => kind === "outcome");
  const expected = Object.fromEntries(outcomes.map(({ system, digest }) => [system, digest]));
  assert.deepEqual(Object.keys(expected), ["raft", "dual-primary"]);
  assert.deepEqual(await digests(page), expected);
  for (const { system, verdict } of outcomes) {
    assert.equal(await page.locator(`#verdicts li[data-system="${system}"]`).getAttribute("class"), verdict);
  }
  assert.deepEqual(errors, []);
  const isLocal = (url) =>
    url.startsWith(new URL(".", fixture.addressOf(engine)).href) || url.startsWith("blob:") || url.startsWith("data:");
  assert.deepEqual(
    requests.filter((url) => !isLocal(url)),
    [],
  );
  await context.close();
});

testWithEngine("native", "a fork is identical to the original run up to the fork point", async (engine) => {
  const { page, context } = await open(engine);
  await fork(page, 9000, "node n1", "crash node");
  const partings = await page.locator("#partings").textContent();
  for (const system of ["raft", "dual-primary"]) {
    assert.match(partings, new RegExp(`${system}: both runs have the same \\d+ events until 9 s`));
  }
  // The original run remains available.
  const forked = await digests(page);
  await page.locator("#runs button").first().click();
  assert.notDeepEqual(await digests(page), forked);

  // An edit of the form can change the run before the fork point.
  await page.locator("#runs button").last().click();
  await page.getByRole("button", { name: /^Remove: .*partition/ }).click();
  await run(page);
  assert.doesNotMatch(await page.locator("#runs button").last().textContent(), /forked/);
  await context.close();
});

testWithEngine("native", "an edited run shows its own title and verdict", async (engine) => {
  const { page, context, errors } = await open(engine);
  assert.match(await page.locator("#title").textContent(), /12-second partition/);
  await run(page);
  for (const item of await page.locator("#verdicts li").allTextContents()) {
    assert.match(item, /(passed|operation)\. [\d,]+ operations? acknowledged/);
  }
  await fork(page, 7000, "node n2", "crash node");
  await page.getByText(/^split-brain with other faults\. 2[\d.]+ simulated/).waitFor();
  assert.equal(await page.locator("#description").isVisible(), false);
  await run(page);
  const shown = page.frames().find((item) => item !== page.mainFrame());
  const text = await shown.locator("body").innerText();
  assert.match(text, /violation/);
  assert.doesNotMatch(text, /as expected|12-second partition|was expected to be safe/);
  assert.deepEqual(errors, []);
  await context.close();
});

testWithEngine("native", "markup in a title is escaped, and inline scripts are blocked", async (engine) => {
  const { page, context, errors } = await open(engine);
  const name = "<img src=x onerror='parent.harmed = harmed = 1'><script>parent.harmed = 1</script>";
  const file = path.join(scratch, `hostile-${engine}.toml`);
  const text = fs.readFileSync(path.join(root, "sims/split-brain.toml"), "utf8");
  fs.writeFileSync(file, text.replace(/^title = .*$/m, `title = ${JSON.stringify(name)}`));
  await page.setInputFiles("#open", file);
  await waitUntil(page, (title) => document.querySelector("#title").textContent.startsWith(title), name);
  await run(page);
  const frame = page.frames().find((item) => item !== page.mainFrame());
  assert.equal(await frame.locator("h1").textContent(), name);
  assert.deepEqual(errors, []);
  // Simulate a missing escape, in the playground and in the embedded viewer.
  for (const where of [page.mainFrame(), frame]) {
    await where.evaluate((markup) => {
      document.body.insertAdjacentHTML("beforeend", markup);
      document.body.append(
        Object.assign(document.createElement("script"), { textContent: "parent.harmed = harmed = 1" }),
      );
    }, name);
  }
  await new Promise((resolve) => setTimeout(resolve, 100));
  for (const where of [page.mainFrame(), frame]) assert.equal(await where.evaluate(() => globalThis.harmed), undefined);
  assert.ok(errors.filter((error) => /Content Security Policy/.test(error)).length >= 4, errors.join("\n"));
  await context.close();
});

test("an invalid configuration shows an error before and after Run is pressed", async () => {
  const { page, context } = await open("wasm");
  await page.locator("#nodes-0").fill("12");
  await page.locator("#nodes-0").blur();
  await page
    .locator("#refused")
    .getByText(/15 nodes exceed the playground's limit of 9/)
    .waitFor();
  await page.fill("#seed", "seven");
  await page.locator("#seed").blur();
  await page.click("#run");
  await page.locator("#refused:not([hidden])").waitFor();
  await page.fill("#seed", "7");
  await page.locator("#seed").blur();
  const broken = path.join(scratch, "broken.toml");
  fs.writeFileSync(broken, 'version = 1\nnam = "x"\n');
  await page.setInputFiles("#open", broken);
  await page
    .locator("#refused")
    .getByText(/unknown field `nam`/)
    .waitFor();
  await context.close();
});

test("a saved scenario can be reopened", async () => {
  const { page, context } = await open("native");
  await fork(page, 6500, "node n3", "crash node");
  const first = await digests(page);
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#save")]);
  const file = path.join(scratch, "again.toml");
  await download.saveAs(file);
  await page.click("#clear");
  await page.setInputFiles("#open", file);
  await page.getByText(/crash of n3/).waitFor();
  await run(page);
  assert.deepEqual(await digests(page), first);
  await context.close();
});

test("a run can be stopped and another started", async () => {
  const { page, context } = await open("wasm", { hash: "#chaos" });
  assert.equal(await page.locator("#scenario").inputValue(), "chaos");
  await page.click("#run");
  await page.click("#stop");
  await page.locator("#refused").getByText("Stopped.").waitFor();
  await page.selectOption("#scenario", "concurrent-cas");
  await run(page);
  await context.close();
});

test("the playground meets WCAG AA in both themes and at both widths", async () => {
  for (const width of [1600, 420]) {
    const { page, context } = await open("native", { viewport: { width, height: 900 } });
    await run(page);
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      assert.deepEqual(await accessibilityViolations(page, { exclude: [["#page"]] }), [], `${colorScheme}, ${width}`);
      const overflows = await page.evaluate(
        () => document.documentElement.scrollWidth > document.documentElement.clientWidth,
      );
      assert.ok(!overflows, `no horizontal overflow at ${width}`);
    }
    await context.close();
  }
});

test("the compressed engine is smaller than 4 MB", () => {
  const { status, stdout } = spawnSync("gzip", ["-9c", path.join(staticSiteDir, "playground/schism-engine.wasm")], {
    maxBuffer: 1 << 26,
  });
  assert.equal(status, 0, "the engine exists");
  // 4 MB takes about four seconds to download at 8 Mbit/s. The engine includes every lesson and its protocol stacks,
  // but the first screen does not wait for it.
  assert.ok(stdout.length < 4_000_000, `${stdout.length} bytes`);
});

test("the static site includes the licences", () => {
  for (const name of ["LICENSE-APACHE", "LICENSE-MIT"]) {
    assert.equal(
      fs.readFileSync(path.join(staticSiteDir, name), "utf8"),
      fs.readFileSync(path.join(root, name), "utf8"),
    );
    assert.ok(fs.existsSync(path.join(staticSiteDir, "playground/wasi", name)), `the WASI shim's ${name}`);
  }
});

test("the two engines agree, and the page says so", async () => {
  const report = JSON.parse(fs.readFileSync(path.join(staticSiteDir, "playground/recorded/parity.json"), "utf8"));
  assert.ok(report.tested >= 32);
  assert.deepEqual(report.different, []);
  const { page, context } = await open("wasm");
  await run(page);
  const text = await page.locator("#parity").textContent();
  assert.match(text, /have the same digests/);
  await context.close();
});

test("the server accepts only valid local requests and sheds excess load", async () => {
  const post = (headers, body) =>
    new Promise((resolve) => {
      const { port } = new URL(fixture.addressOf("native"));
      const request = http.request({ port, host: "127.0.0.1", path: "/ask", method: "POST", headers }, (response) => {
        let text = "";
        response.on("data", (part) => (text += part));
        response.on("end", () => resolve({ status: response.statusCode, ...JSON.parse(text) }));
      });
      request.end(body);
    });
  const json = { "content-type": "application/json" };
  assert.equal((await post({ ...json, host: "attacker.example" }, "{}")).status, 403);
  assert.equal((await post({}, '{"request":"catalogue"}')).status, 415);
  assert.equal((await post(json, '{"request":"catalogue"}')).kind, "catalogue");
  assert.match((await post(json, "no JSON")).message, /invalid request/);
  // With more concurrent requests than the limit, some are rejected and the server keeps running.
  const body = JSON.stringify({ request: "run", config: { scenario: "split-brain", seed: 1 }, systems: ["raft"] });
  const responses = await Promise.all(Array.from({ length: 60 }, () => post(json, body)));
  const statuses = responses.map(({ status }) => status);
  assert.ok(statuses.includes(200), String(statuses));
  assert.ok(statuses.includes(503), String(statuses));
  assert.match(responses.find(({ status }) => status === 503).message, /try again/);
  assert.equal((await post(json, body)).kind, "ran");
});

test("the skip link is first in tab order, and the player follows the header", async () => {
  const { page, context } = await open("native");
  const headerLinks = await page.locator("#site-header a").allTextContents();
  const reached = [];
  for (let press = 0; press < headerLinks.length + 2; press += 1) {
    await page.keyboard.press("Tab");
    reached.push(await page.evaluate(() => document.activeElement.textContent));
  }
  assert.deepEqual(reached, ["Skip to the configuration", ...headerLinks, "Back"]);
  await context.close();
});
