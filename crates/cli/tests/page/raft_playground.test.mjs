// Browser tests of the Raft view in the playground, and of its sentences on the systems that follow the Raft paper.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import path from "node:path";
import { test } from "node:test";
import { hasRaftState, RaftSteps } from "#viewer/raft_steps.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import {
  accessibilityViolations,
  openFile,
  schismBinary,
  setUpPlayground,
  testWithEngine,
  waitUntil,
} from "./browser.mjs";
import { decodePageData, pagePath, pagesDir, readPageData } from "./pages.mjs";
import { assertSentencesAgreeWithTrace } from "./raft_claims.mjs";

const fixture = setUpPlayground();
const viewport = { width: 1280, height: 720 };

const sentenceOf = (page) => page.locator(".raft-sentence").textContent();
/** Returns what the view shows of the current step. */
const screenOf = (page) => page.locator(".raft-sentence, .raft [data-node], .raft-logs, #raft-now").allTextContents();
const selectNode = (page, node) => page.getByRole("button", { name: `Raft view: node n${node}` }).click();
const digestOf = (page) => page.locator("#verdicts li").getAttribute("data-digest");

/** Steps forward until the sentence matches. */
async function stepUntil(page, pattern) {
  const isFound = await page.evaluate((source) => {
    /** @type {HTMLButtonElement} */
    const next = document.querySelector("#raft-step");
    const matches = () => new RegExp(source).test(document.querySelector(".raft-sentence").textContent);
    // At the end of an open-ended run, the button starts a longer run instead of being disabled.
    do next.click();
    while (!matches() && !next.disabled && !("busy" in document.documentElement.dataset));
    return matches();
  }, pattern.source);
  assert.ok(isFound, `no step matches ${pattern}`);
}

/** Performs an action, and asserts that the run changes while the current step does not. */
async function fork(page, label) {
  const screen = await screenOf(page);
  const digest = await digestOf(page);
  await page.getByRole("button", { name: label, exact: true }).click();
  await waitUntil(
    page,
    () =>
      document.querySelector(".raft-status").textContent.startsWith("Forked") &&
      !("busy" in document.documentElement.dataset),
  );
  await waitUntil(
    page,
    (old) =>
      document.querySelector("#verdicts li").getAttribute("data-digest") !== old &&
      !("busy" in document.documentElement.dataset),
    digest,
  );
  assert.deepEqual(await screenOf(page), screen);
}

testWithEngine(
  "native",
  "each action forks the run at the current step, and the result can be shared, undone and replayed",
  async (engine) => {
    const { page, context, errors } = await fixture.visit(engine, { viewport, reducedMotion: "reduce" });
    await page.getByRole("link", { name: "Explore Raft" }).click();
    await page.waitForSelector(".raft-sentence");
    await stepUntil(page, /^n1 becomes the leader of term 1/);
    await page.getByRole("button", { name: "AppendEntries from n1 to n3" }).click();
    await fork(page, "Drop this message");
    assert.equal(await page.locator(".raft [data-dropped]").count(), 1);
    assert.match(await page.locator(".raft-panel").textContent(), /AppendEntries n1 → n3, dropped/);
    await stepUntil(page, /^n1 commits index 1/);
    await fork(page, "Submit a write");
    await stepUntil(page, /^n1 appends index 2, which holds a client's command: put k0=/);
    await selectNode(page, 1);
    assert.deepEqual(await page.locator(".raft-panel button").allTextContents(), [
      "Crash n1",
      "Partition n1 from the others",
      "Write to n1",
    ]);
    await fork(page, "Crash n1");
    await stepUntil(page, /^n1 crashes/);
    await stepUntil(page, /^n\d appends index/);
    await selectNode(page, 2);
    await fork(page, "Time out n2");
    await stepUntil(page, /^n2 times out early and starts an election for term 2/);
    await stepUntil(page, /^n2 becomes the leader of term 2/);
    await selectNode(page, 1);
    const screen = await screenOf(page);
    const digestBeforeRestart = await digestOf(page);
    await fork(page, "Restart n1");
    assert.deepEqual(await accessibilityViolations(page, "#raft"), []);
    await stepUntil(page, /^n1 restarts with term 1/);

    const seconds = parseFloat(await page.locator("#raft-now").textContent());
    await waitUntil(page, (t) => location.hash.includes(`&t=${t}&`), seconds);
    const shared = await fixture.visit(engine, { hash: new URL(page.url()).hash, viewport });
    await shared.page.waitForSelector(".raft-sentence");
    assert.deepEqual(await screenOf(shared.page), await screenOf(page));
    assert.deepEqual(await digestOf(shared.page), await digestOf(page));
    await shared.page.getByRole("button", { name: "Playground" }).click();
    const [download] = await Promise.all([shared.page.waitForEvent("download"), shared.page.click("#save")]);
    await download.saveAs(path.join(pagesDir, download.suggestedFilename()));
    const args = (await shared.page.locator("#command").textContent()).split(" ").slice(1);
    const { stdout } = spawnSync(schismBinary, [...args, "--format", "json"], { cwd: pagesDir, encoding: "utf8" });
    assert.equal(JSON.parse(stdout.split("\n")[0]).digest, await digestOf(page));

    await page.goBack();
    await waitUntil(
      page,
      (digest) => document.querySelector("#verdicts li").getAttribute("data-digest") === digest,
      digestBeforeRestart,
    );
    await page.getByText(screen[0]).waitFor();
    assert.deepEqual(await screenOf(page), screen);
    assert.deepEqual(errors, []);
    assert.deepEqual(shared.errors, []);
    await Promise.all([context.close(), shared.context.close()]);
  },
);

testWithEngine("wasm", "the Raft view shows the run of the diagrams, and its actions work there", async (engine) => {
  const { page, context, errors } = await fixture.visit(engine, {
    hash: "#run=seat-14c&seed=7&systems=dual-primary,raft&t=1",
    viewport,
  });
  await page.getByRole("button", { name: "Raft view" }).click();
  await page.getByRole("button", { name: "raft", exact: true, pressed: true }).waitFor();
  assert.equal(await page.locator("#runs button").count(), 1);

  for (let press = 0; press < 7; press++) await page.keyboard.press("PageDown");
  assert.match(await sentenceOf(page), /^n5 commits index 4: it is known to be on 3 of 5 nodes/);
  for (let press = 0; press < 5; press++) await page.keyboard.press("PageUp");
  assert.match(await sentenceOf(page), /^n1 commits index 2/);

  assert.equal(await page.getByRole("button", { name: "Submit a write" }).count(), 0, "a sale has only purchases");
  await selectNode(page, 5);
  await page.getByRole("button", { name: "Time out n5" }).click();
  await page.getByText(/^Forked: n5 times out/).waitFor();
  await page.keyboard.press("e");
  assert.match(await sentenceOf(page), /^n5 times out early/);
  assert.deepEqual(errors, []);
  await context.close();
});

testWithEngine(
  "wasm",
  "Explore Raft starts before the first timeout, offers partitions, and continues past the scenario's end",
  async (engine) => {
    const { page, context, errors } = await fixture.visit(engine, { hash: "#raft", viewport, reducedMotion: "reduce" });
    await page.waitForSelector(".raft-sentence");
    assert.equal(await page.locator(".raft [data-role=follower]:has([data-timer])", { hasText: "term 0" }).count(), 5);
    await page.click("#raft-step");
    assert.match(await sentenceOf(page), /^n1 times out and starts an election for term 1/);
    await stepUntil(page, /^n1 commits index 2/);
    await selectNode(page, 1);
    await fork(page, "Partition n1 from the others");
    await selectNode(page, 2);
    await fork(page, "Move n2 to the other side");
    await stepUntil(page, /^n[345] becomes the leader/);
    const early = await screenOf(page);
    const position = await page.locator("#raft-time").inputValue();
    for (let endS = 30; endS <= 120; endS += 30) {
      await page.keyboard.press("End");
      await page.click("#raft-step");
      await waitUntil(
        page,
        (seconds) => parseFloat(document.querySelector("#raft-now").textContent) > seconds - 0.01,
        endS,
      );
    }
    assert.equal(await page.locator(".raft [data-partition]").count(), 1, "the partition lasts");
    assert.equal(await page.locator(".raft [data-role=leader]").count(), 2, "the partition lasts");
    await fork(page, "Submit a write");
    await stepUntil(page, /^n[345] appends .* a client's command/);
    await fork(page, "Heal the partition");
    await stepUntil(page, /^n1 steps down/);
    await page.locator("#raft-time").fill(position);
    assert.deepEqual(await screenOf(page), early);
    assert.deepEqual(errors, []);
    await context.close();
  },
);

testWithEngine(
  "native",
  "a write to a stale leader reaches two of five nodes, and is deleted later",
  async (engine) => {
    const { page, context, errors } = await fixture.visit(engine, { hash: "#raft", viewport, reducedMotion: "reduce" });
    const currentSeconds = async () => parseFloat(await page.locator("#raft-now").textContent());
    const termsOfLogs = () =>
      page
        .locator(".raft-logs tbody tr")
        .evaluateAll((rows) =>
          rows.map((row) => [...row.querySelectorAll(".entry")].map(({ textContent }) => textContent).join("")),
        );
    const actOn = async (node, label) => {
      await selectNode(page, node);
      await fork(page, label);
    };

    await page.getByText(/^raft-paper has no pre-vote/).waitFor();
    await stepUntil(page, /^n1 commits index 3/);
    await actOn(1, "Partition n1 from the others");
    await actOn(2, "Move n2 to the other side");
    await stepUntil(page, /^n3 becomes the leader of term 2/);

    const sentAt = await currentSeconds();
    await actOn(1, "Write to n1");
    await actOn(3, "Write to n3");
    await stepUntil(page, /^n3 commits index 5/);
    assert.ok((await currentSeconds()) < sentAt + 1, "the second write does not wait for the first");

    await page.keyboard.press("End");
    for (let press = 0; press < 10; press++) await page.keyboard.press("Shift+ArrowLeft");
    assert.deepEqual(await termsOfLogs(), ["1111", "1111", "11122", "11122", "11122"]);

    await fork(page, "Heal the partition");
    await stepUntil(page, /^n1 deletes index 4/);
    await page.keyboard.press("End");
    assert.deepEqual(await termsOfLogs(), Array(5).fill("11122"));
    assert.deepEqual(errors, []);
    await context.close();
  },
);

test("every system of the playground that has a Raft view supports the action Time out", async () => {
  const ask = async (request) =>
    (
      await fetch(`${fixture.addressOf("native")}ask`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(request),
      })
    ).json();
  const config = {
    scenario: "raft-basics",
    seed: 1,
    faults: [{ at_ms: 2000, fault: "election_timeout", target: "n3" }],
  };
  const supported = [];
  for (const system of (await ask({ request: "catalogue" })).systems) {
    const data = decodePageData((await ask({ request: "run", config, systems: [system] })).viewer_data);
    const run = buildRun(data, data.systems[0], 0);
    if (!hasRaftState(run)) continue;
    assert.match(
      new RaftSteps(run).steps.find(({ isForced }) => isForced)?.sentence ?? "",
      /^n3 times out early/,
      system,
    );
    supported.push(system);
  }
  assert.ok(supported.includes("raft"), String(supported));
  assert.ok(supported.includes("raft-paper"), String(supported));
});

test("the sentences tell the commit rule of figure 8 from its violation", () => {
  const data = readPageData("figure-8");
  const [correct, buggy] = data.systems.map((raw, index) => new RaftSteps(buildRun(data, raw, index)));
  const [correctClaims, buggyClaims] = [correct, buggy].map(assertSentencesAgreeWithTrace);
  assert.ok(correctClaims.has("withheldCommit"));
  assert.ok(!correct.steps.some(({ isWarning }) => isWarning));
  assert.ok(buggyClaims.has("oldTermCommit"));
  assert.ok(!buggyClaims.has("withheldCommit"));
});

test("the violations of figure 8 are the early commit, and then a leader that lacks the entry", async () => {
  const { page, context, errors } = await openFile(fixture.browser, pagePath("figure-8"), {
    hash: "#view=raft&system=raft-paper-figure-8",
    viewport,
  });
  await page.getByRole("button", { name: "Violation" }).click();
  assert.match(
    await page.locator("#raft").textContent(),
    /commits index \d+, which is .*, although it is from term \d+, not from n\d's current term \d+ \(section 5\.4\.2\)/,
  );
  assert.match(await page.locator(".raft-badge").textContent(), /Violation$/);
  assert.match(await page.locator(".raft-marks").textContent(), /✖/);
  await page.getByRole("button", { name: "Violation" }).click();
  assert.match(await page.locator(".raft-panel").textContent(), /Violation \(leader completeness\)/);
  assert.deepEqual(await page.locator("tr:has(td.committed-divergent) th").allTextContents(), ["n1", "n2", "n3"]);
  assert.deepEqual(await page.locator("td.raft-commit").allTextContents(), ["–", "0", "0", "0", "0"]);
  assert.deepEqual(await accessibilityViolations(page, "#raft"), []);
  assert.deepEqual(errors, []);
  await context.close();
});
