// Browser tests of the file that `lesson NAME --html FILE` writes.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { accessibilityViolations, openFile, schismBinary, setUpPlayground } from "./browser.mjs";
import { shownDigest, walkSteps, watchUntilSliders } from "./lesson_steps.mjs";

const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "schism-lesson-file-"));
const fixture = setUpPlayground();
after(() => fs.rmSync(scratch, { recursive: true }));

const PROJECTOR = /** @type {const} */ ({ viewport: { width: 1280, height: 720 }, reducedMotion: "reduce" });

const runLesson = (...options) =>
  execFileSync(schismBinary, ["lesson", ...options], { encoding: "utf8", stdio: "pipe" });

/** Writes a lesson to a file and opens it. The test fails if the page reports an error or uses the network. */
async function openLessonFile(t, name, ...options) {
  const file = path.join(scratch, `${name}.html`);
  runLesson(name, ...options, "--html", file);
  const { page, context, errors, requests } = await openFile(fixture.browser, file, PROJECTOR);
  t.after(async () => {
    await context.close();
    assert.deepEqual(errors, []);
    assert.deepEqual(
      requests.filter((url) => !url.startsWith("data:")),
      [`file://${file}`],
    );
  });
  return page;
}

/** Returns the kind, the text and the pictures of each step. */
async function readSteps(page) {
  const steps = [];
  for await (const kind of walkSteps(page)) {
    // Only the playground can link to other lessons.
    const text = await page.locator(".step-text > :not(.related), .counter, .sliders:visible label").allInnerTexts();
    const pictures = await page.locator(".stage svg[role=img]").evaluateAll((all) => all.map((svg) => svg.ariaLabel));
    assert.ok(pictures.length > 0, text.join());
    steps.push({ kind, text, pictures });
  }
  return steps;
}

for (const name of ["retry-storm", "raft-election"]) {
  test(`the file of ${name} has the same steps as the playground`, async (t) => {
    const { page, context } = await fixture.visit("native", { hash: `#lesson=${name}`, ...PROJECTOR });
    t.after(() => context.close());
    const filePage = await openLessonFile(t, name, "--seed", "7");

    assert.deepEqual(await readSteps(filePage), await readSteps(page));
    assert.equal(await shownDigest(filePage), await shownDigest(page));
    assert.deepEqual(await accessibilityViolations(filePage), []);
  });
}

test("the file shows the run of its options, and its sliders change only the command", async (t) => {
  const options = ["--seed", "3", "--set", "stall_s=3"];
  const page = await openLessonFile(t, "retry-storm", ...options);
  await watchUntilSliders(page);
  const revealed = runLesson("retry-storm", ...options, "--reveal", "--format", "json");
  const { digest } = JSON.parse(revealed.trim().split("\n").at(-1));
  assert.equal(await shownDigest(page), digest);

  const slider = page.locator(".sliders input").first();
  assert.equal(await slider.inputValue(), "3");
  await slider.fill("1");
  assert.match(await page.textContent(".command code"), /lesson retry-storm --seed 3 --reveal --set stall_s=1 --set /);
  assert.equal(await shownDigest(page), digest);
});
