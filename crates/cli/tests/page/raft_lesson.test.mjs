// Browser tests of the lessons on Raft, which embed the Raft view.
import assert from "node:assert/strict";
import { setUpPlayground, testWithEngine } from "./browser.mjs";

const fixture = setUpPlayground();

/**
 * For each lesson: the engine, the correct choices, and a step that may appear only after the student has answered.
 * @type {Record<string, [string, RegExp[], RegExp]>}
 */
const LESSONS = {
  "raft-intro": ["wasm", [/Yes/, /still has it/, /No/], /n2 becomes the leader of term 2/],
  "raft-election": ["wasm", [/Two/, /In term 3/, /\) n2/], /n4 becomes the leader of term 3/],
  "raft-replication": ["native", [/\) 2/, /Five/, /\) 2/], /n1 commits index 3/],
  "raft-log-repair": ["native", [/Five/, /Eight/, /Both/], /n7 deletes indexes 4 to 11/],
  "raft-figure-8": ["wasm", [/\) 1/, /Yes/, /Yes/, /No/], /n5 becomes the leader of term 5/],
};

/** For each lesson, the steps that its text describes. The last is the one at which it pauses. */
const DESCRIBED_STEPS = {
  "raft-intro": [
    /^The cluster starts/,
    /^The cluster starts/,
    /^n1 times out and/,
    /^n1 .* the leader/,
    /^n1 appends index 2/,
    /^n1 (commits|learns .* up to) index 2/,
    /^n1 crashes/,
  ],
  "raft-election": [/^n[25] times out/],
  "raft-replication": [/^n1 appends index 3/],
  "raft-log-repair": [/^n1 times out early and starts an election for term 8/],
  "raft-figure-8": [/^(n3 appends index 2|n2 receives .AppendEntries)/],
};

/** Waits for the Raft view in `container`, and returns its frame. */
async function raftFrame(container) {
  const frame = container.frameLocator(".replay iframe");
  await frame.locator("html[data-ready=true] .raft-sentence").waitFor();
  return frame;
}

/** Steps to the end of the run, and returns the text of each step on the way. */
function stepToEnd(frame) {
  return frame.locator(".raft").evaluate((view) => {
    const next = view.querySelector(".raft-forward");
    const texts = [];
    while (!next.disabled) {
      next.click();
      texts.push(
        `${view.querySelector(".raft-narration").textContent} ${view.querySelector(".violated")?.textContent ?? ""}`,
      );
    }
    return texts;
  });
}

for (const [name, [engine, choices, laterStep]] of Object.entries(LESSONS)) {
  testWithEngine(engine, `${name} pauses in the Raft view, grades the predictions and steps on`, async (engine) => {
    const { page, context, errors } = await fixture.visit(engine, {
      hash: `#lesson=${name}`,
      viewport: { width: 1280, height: 720 },
    });
    const paused = await raftFrame(page.locator("main"));
    for (const [at, hasText] of DESCRIBED_STEPS[name].entries()) {
      if (at) await page.getByRole("button", { name: "Continue" }).click();
      await paused.locator(".raft-sentence", { hasText }).waitFor();
    }
    if (name === "raft-log-repair") {
      const conflicts = await paused
        .locator(".raft-logs tbody tr")
        .evaluateAll((rows) => rows.map((row) => row.querySelectorAll(".divergent").length));
      assert.deepEqual(conflicts, [0, 0, 0, 1, 2, 2, 8], "the marked entries are those that the candidate lacks");
    }
    const pausedAt = await paused.locator(".raft-time").innerText();
    assert.deepEqual(await stepToEnd(paused), [], "the run ends at the questions");
    assert.ok(await paused.locator(".raft-back").isEnabled());
    for (const [at, choice] of choices.entries()) await page.locator("fieldset").nth(at).getByLabel(choice).check();
    await page.click("form.predict button[type=submit]");
    const outcome = page.locator("#outcome");
    await outcome.getByText(`${choices.length} of ${choices.length} correct`).waitFor({ timeout: 120_000 });
    const resumed = await raftFrame(outcome);
    assert.equal(await resumed.locator(".raft-time").innerText(), pausedAt);
    const steps = (await stepToEnd(resumed)).join("\n");
    assert.match(steps, laterStep);
    assert.doesNotMatch(steps, /Violation/);
    if (name === "raft-figure-8") {
      await outcome.getByLabel(/counting:/).check();
      const buggy = (await stepToEnd(await raftFrame(outcome))).join("\n");
      assert.match(buggy, /Violation \(leader completeness\)/);
    }
    assert.equal(
      await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth),
      0,
    );
    assert.deepEqual(errors, []);
    await context.close();
  });
}
