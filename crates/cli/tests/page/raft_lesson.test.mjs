// Browser tests of the lessons on Raft, which have slides.
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeSlides } from "#slides/presentation.mjs";
import { accessibilityViolations, setUpPlayground, testWithEngine } from "./browser.mjs";
import { advanceTo, answerQuestions, waitForResults } from "./lesson_steps.mjs";
import { decodePageData } from "./pages.mjs";

const fixture = setUpPlayground();

/**
 * For each lesson: the engine, the correct answers, and a step that may appear only after the student has answered.
 * @type {Record<string, [string, (RegExp | string)[], RegExp]>}
 */
const LESSONS = {
  "split-brain": ["wasm", [/Two/, "0", "2", /2 in the east and 1 in the third/], /becomes the leader of term [2-9]/],
  "raft-intro": ["wasm", [/Yes/, /still has it/, /No/], /n2 becomes the leader of term 2/],
  "raft-election": ["wasm", [/Two/, /In term 3/, /\) n2/], /n4 becomes the leader of term 3/],
  "raft-replication": ["native", [/\) 2/, /Five/, /\) 2/], /n1 commits index 3/],
  "raft-log-repair": ["native", [/Five/, /Eight/, /Two/], /n7 deletes indexes 4 to 11/],
  "raft-figure-8": ["wasm", [/\) 1/, /Yes/, /Yes/, /No/], /n5 becomes the leader of term 5/],
};

/** Opens the Raft view, steps to the end of the run, and returns the text of each step on the way. */
async function stepToEnd(page) {
  // A slide may show only dual-primary.
  const button = page.getByRole("button", { name: "Raft view" });
  while (!(await button.isVisible())) await page.getByRole("button", { name: "Next" }).click();

  await button.click();
  return page.locator(".raft").evaluate((view) => {
    const next = view.querySelector("#raft-step");
    const texts = [];
    while (!next.disabled) {
      next.click();
      texts.push(
        `${view.querySelector(".raft-narration").textContent} ${view.querySelector(".violated")?.textContent ?? ""}`,
      );
    }
    return texts.join("\n");
  });
}

const PROJECTOR = /** @type {const} */ ({ viewport: { width: 1280, height: 720 }, reducedMotion: "reduce" });

for (const [name, [engine, answers, laterStep]] of Object.entries(LESSONS)) {
  test(`the runs of ${name} end with its introduction until it is answered`, async () => {
    const response = await fetch(`${fixture.addressOf("native")}ask`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ request: "lesson", lesson: name }),
    });
    const { presentation } = await response.json();
    const slides = await decodeSlides(presentation);
    // Each run ends with the last slide that shows it.
    const ends = new Map(slides.flatMap(({ panels, until }) => panels.map(({ run }) => [run, until])));

    assert.equal(ends.size, presentation.runs.length);
    for (const [run, until] of ends) {
      assert.ok(run.events.t.at(-1) <= until);
      assert.ok(run.operations.every(({ end, status }) => end <= until || status === "info"));
      assert.deepEqual(run.outcome, { system: run.system, violations: [] });
    }
    for (const { data } of presentation.runs) {
      assert.ok(decodePageData(data).faults.every(({ from_ns }) => from_ns <= presentation.slides.at(-1).until_ns));
    }
  });

  testWithEngine(engine, `${name} grades the predictions, and then shows the rest of its run`, async (engine) => {
    const { page, context, errors } = await fixture.visit(engine, { hash: `#lesson=${name}`, ...PROJECTOR });
    await answerQuestions(page, answers);

    await waitForResults(page);
    assert.match(await page.locator(".step-text").innerText(), /Answer: /);
    assert.deepEqual(await accessibilityViolations(page, ".story"), []);

    const steps = await stepToEnd(page);
    assert.match(steps, laterStep);
    assert.doesNotMatch(steps, /Violation/);

    await page.getByRole("button", { name: "Lesson" }).click();
    await advanceTo(page, "takeaway");
    assert.match(
      await page.locator(".step-text").innerText(),
      new RegExp(`${answers.length} of ${answers.length} correct`),
    );
    assert.deepEqual(errors, []);
    await context.close();
  });
}

test("the Raft view shows the run of the current slide", async () => {
  const { page, context } = await fixture.visit("native", { hash: "#lesson=raft-figure-8", ...PROJECTOR });
  const [, answers] = LESSONS["raft-figure-8"];
  await answerQuestions(page, answers);
  await waitForResults(page);

  const buggyRun = page.locator("figcaption", { hasText: "Another implementation" });
  while (!(await buggyRun.isVisible())) await page.getByRole("button", { name: "Next" }).click();
  assert.match(await stepToEnd(page), /Violation \(leader completeness\)/);
  await context.close();
});
