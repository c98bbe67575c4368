// Browser tests of the lessons, with the WebAssembly engine on a static site and with the native server.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { isCorrect } from "#lesson/answers.mjs";
import { sliderToValue, valueToSlider } from "#lesson/fields.mjs";
import { formatMicros } from "#viewer/waterfall.mjs";
import {
  buildLessonRequest,
  isLessonHash,
  parseCaseHash,
  parseLessonHash,
  toCaseHash,
  toLessonHash,
} from "../../../teach/playground/page/lesson_url.mjs";
import { accessibilityViolations, schismBinary, setUpPlayground, testWithEngine, waitUntil } from "./browser.mjs";
import { advanceTo, answerQuestions, NEXT_BUTTON, RUN_TIMEOUT_MS, waitForResults, walkSteps } from "./lesson_steps.mjs";

const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "schism-lesson-"));
const fixture = setUpPlayground();
after(() => fs.rmSync(scratch, { recursive: true }));

const open = (engine, hash, options = {}) => fixture.visit(engine, { hash, reducedMotion: "reduce", ...options });
const stepText = (page) => page.locator(".step-text").innerText();

/** The correct answers to retry-storm. */
const SOLUTION = ["0", /A retry budget/, /After random delays/];

/** Runs the `lesson` command, and returns its lines of JSON. */
function runCommand(...options) {
  const { stdout } = spawnSync(schismBinary, ["lesson", ...options, "--format", "json"], { encoding: "utf8" });
  return stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
}

test("lesson and case parameters round-trip through the URL fragment", () => {
  assert.ok(isLessonHash("#lessons"));
  assert.ok(isLessonHash("#lesson=retry-storm"));
  assert.ok(!isLessonHash("#lessonless"));
  assert.ok(!isLessonHash("#split-brain"));
  const params = { lesson: "retry-storm", student: "s.1-2" };
  assert.deepEqual(parseLessonHash(toLessonHash(params)), { ...params, seed: null });
  const progress = { case: "dns-is-slow", requested_evidence: [2, 6], seed: "9", cause: "c" };
  assert.ok(isLessonHash(toCaseHash(progress)));
  assert.ok(parseCaseHash("#lesson=dns-outage") === null);
  assert.deepEqual(parseCaseHash(toCaseHash(progress)), progress);
  assert.deepEqual(parseCaseHash("#case=dns-is-slow"), { case: "dns-is-slow", requested_evidence: [] });
  assert.deepEqual(buildLessonRequest(parseLessonHash("#lesson=dns-outage&seed=9"), "lesson"), {
    request: "lesson",
    lesson: "dns-outage",
    seed: "9",
  });
  assert.deepEqual(buildLessonRequest(parseLessonHash("#lesson=dns-outage&seed=9&student=ada"), "lesson"), {
    request: "lesson",
    lesson: "dns-outage",
    student: "ada",
  });
});

test("slider positions and values round-trip on linear and logarithmic scales", () => {
  assert.deepEqual(
    [0, 500, 1000].map((position) => sliderToValue("%", position)),
    [0, 50, 100],
  );
  for (const unit of ["%", "ms", ""]) {
    for (const position of [0, 130, 500, 999, 1000]) {
      assert.ok(Math.abs(valueToSlider(unit, sliderToValue(unit, position)) - position) <= 4, `${unit} ${position}`);
    }
  }
  assert.ok(sliderToValue("ms", 0) === 0.1);
  assert.ok(sliderToValue("ms", 1000) === 100_000);
});

test("durations are formatted with readable units", () => {
  assert.deepEqual([0, 250, 5_000, 989_123, 4_000_000].map(formatMicros), ["0 ms", "0.25 ms", "5 ms", "989 ms", "4 s"]);
});

testWithEngine("wasm", "a student must answer, and then saves a file that grading accepts", async (engine) => {
  const { page, context, errors, requests } = await open(engine, "#lesson=retry-storm&student=ada");
  await advanceTo(page, "question");
  assert.equal(await page.getByRole("button", { name: "Skip the questions" }).count(), 0);
  await page.click(NEXT_BUTTON);
  assert.match(await page.getByRole("alert").innerText(), /this question first/);
  await answerQuestions(page, ["150"]);
  assert.match(await page.getByRole("alert").innerText(), /100/);

  // A reload keeps both unfinished answers and the results.
  await answerQuestions(page, SOLUTION.slice(0, -1));
  await page.reload();
  await page.getByText(`Question ${SOLUTION.length}`).waitFor({ timeout: RUN_TIMEOUT_MS });
  await answerQuestions(page, SOLUTION.slice(-1));
  await waitForResults(page);
  const results = await stepText(page);
  assert.match(results, /^Results: 3 of 3 correct\s+Your teacher does not have/);
  await page.reload();
  await waitForResults(page);
  assert.equal(await stepText(page), results);

  await advanceTo(page, "takeaway");
  assert.equal(await page.getByRole("button", { name: "Start again" }).count(), 0);
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#handin")]);
  const saved = path.join(fs.mkdtempSync(path.join(scratch, `${engine}-`)), download.suggestedFilename());
  await download.saveAs(saved);
  const [{ file, state, student, score }] = runCommand("grade", path.dirname(saved));
  assert.deepEqual([path.basename(file), state, student, score], ["ada-retry-storm.json", "ok", "ada", 3]);

  // The command writes an identical file for the same answers.
  const submission = fs.readFileSync(saved, "utf8");
  const commandDir = fs.mkdtempSync(path.join(scratch, "command-"));
  runCommand("retry-storm", "--student", "ada", "--answer", JSON.parse(submission).answer.join(), "--out", commandDir);
  assert.equal(fs.readFileSync(path.join(commandDir, "ada-retry-storm.json"), "utf8"), submission);

  assert.deepEqual(errors, []);
  const { origin } = new URL(fixture.addressOf(engine));
  assert.deepEqual(
    requests.filter((url) => !url.startsWith(origin) && !url.startsWith("data:")),
    [],
  );
  await context.close();
});

testWithEngine("wasm", "without an ID, the page grades and explains as the command does", async (engine) => {
  const verdicts = new Set();
  for (const lesson of ["retry-storm", "raft-replication"]) {
    const { page, context } = await open(engine, `#lesson=${lesson}`);
    const shown = [];
    for await (const kind of walkSteps(page)) {
      if (kind === "answer") shown.push((await stepText(page)).replaceAll(/\s+/g, " "));
    }

    const [{ questions }] = runCommand(lesson, "--seed", "7");
    const answers = questions.map(({ choices }) => (choices.length ? "A" : "50"));
    const { grades, score } = runCommand(lesson, "--seed", "7", "--answer", answers.join()).at(-1);
    assert.equal(shown.length, grades.length);
    for (const [index, { is_correct, explanation }] of grades.entries()) {
      const verdict = is_correct ? "correct" : "incorrect";
      const text = shown.find((step) => step.startsWith(`Your answer to question ${index + 1} is ${verdict}`));
      assert.ok(text?.includes(explanation.replaceAll(/\s+/g, " ")), `${lesson}, question ${index + 1}: ${shown}`);
      verdicts.add(verdict);
    }
    assert.match(await stepText(page), new RegExp(`${score} of ${grades.length} correct`));
    await context.close();
  }
  assert.equal(verdicts.size, 2, "the answers should include a correct and an incorrect one");
});

test("a number is correct exactly within the range that the engine accepts", () => {
  const accepted = /** @type {const} */ ({ kind: "range", min: 1.5, max: 3 });
  const solution = { accepted, text: "", explanation: "", reasons: [] };
  assert.deepEqual(
    ["1.4", "1.5", "3", "3.1"].map((answer) => isCorrect(solution, answer)),
    [false, true, true, false],
  );
});

testWithEngine("native", "a reader can skip the questions, follow a link, and start again", async (engine) => {
  const { page, context, errors } = await open(engine, "#lesson=one-request");
  await advanceTo(page, "question");
  await page.getByRole("button", { name: "Skip the questions" }).click();
  await waitForResults(page);
  const kinds = new Set();
  for await (const kind of walkSteps(page)) kinds.add(kind);
  assert.deepEqual([...kinds], ["slide", "comparison", "takeaway"]);

  await page.locator(".related a").first().click();
  await page.waitForSelector('.story[data-position="0"]', { timeout: RUN_TIMEOUT_MS });
  assert.doesNotMatch(page.url(), /one-request/);
  await page.goBack();
  await page.getByRole("button", { name: "Start again" }).click({ timeout: RUN_TIMEOUT_MS });
  await advanceTo(page, "question");
  assert.deepEqual(errors, []);
  await context.close();
});

testWithEngine("native", "a lesson can be completed by keyboard on a 390-pixel screen", async (engine) => {
  const { page, context, errors } = await open(engine, "#lesson=retry-storm", {
    viewport: { width: 390, height: 664 },
  });
  await advanceTo(page, "question", () => page.keyboard.press("ArrowRight"));
  await page.keyboard.press("Tab");
  await page.keyboard.press("Home");
  assert.equal(await page.getByRole("spinbutton").inputValue(), "0");
  assert.equal(await page.getByRole("slider").getAttribute("aria-valuetext"), "0 %");

  const focusedChoice = () => page.evaluate(() => document.activeElement.closest("label").textContent);
  for (const solution of SOLUTION.slice(1)) {
    await page.keyboard.press("PageDown");
    await page.keyboard.press("Tab");
    for (let press = 0; press < 4 && !(await focusedChoice()).match(solution); press += 1) {
      await page.keyboard.press("ArrowDown");
    }
    await page.keyboard.press("Space");
  }
  await page.keyboard.press("Enter");
  await waitForResults(page);
  assert.equal(await page.evaluate(() => document.activeElement.ariaLabel), "Step", "the results receive the focus");

  await advanceTo(page, "takeaway", () => page.keyboard.press("ArrowRight"));
  assert.match(await stepText(page), /3 of 3 correct/);
  assert.equal(await page.locator("#handin").count(), 0, "there is no answer file without a student ID");
  assert.deepEqual(errors, []);
  await context.close();
});

test("a slide plays when the story reaches it, and not when the reader goes back", async () => {
  const { page, context } = await open("native", "#lesson=retry-storm", { reducedMotion: "no-preference" });
  const playLabel = () => page.textContent(".story #play");
  await page.click(NEXT_BUTTON);
  assert.equal(await playLabel(), "Pause");
  await page.click(".story #back");
  assert.equal(await playLabel(), "Play");
  await context.close();
});

testWithEngine("native", "a case can be solved step by step, and the URL preserves the progress", async (engine) => {
  const { page, context, errors } = await open(engine, "#case=service-is-slow", {
    viewport: { width: 390, height: 844 },
  });
  const clock = () => page.locator(".clock").textContent();
  const focused = () => page.evaluate(() => document.activeElement.id);
  const after = async (id, step) => {
    await step();
    await page.waitForFunction((id) => document.activeElement.id === id, id, { timeout: 60_000 });
  };
  assert.equal(await clock(), "30 of 30 minutes left.");
  assert.equal(await page.locator("#fix, .moral, .life").count(), 0, "the solution is hidden");
  assert.equal(await page.locator("#cause button").count(), 0, "the cause cannot be chosen before requesting evidence");
  await after("finds-2", () => page.getByRole("button", { name: /line|before it is sent/ }).click());
  assert.match(await page.locator("#finds-2").textContent(), /^\d+(\.\d+)? m?s, in the queue for a pooled connection/);
  await after("finds-6", async () => {
    await page.getByRole("button", { name: /Trace individual requests/ }).focus();
    await page.keyboard.press("Enter");
  });
  assert.equal(await clock(), "10 of 30 minutes left.");
  const traces = await page.locator(".life").allInnerTexts();
  assert.match(traces.join(), /The slowest failed request.*waits for a connection.*The median successful request/s);
  await after("finds-1", () => page.getByRole("button", { name: /long does the database/ }).click());
  assert.ok(
    await page.getByRole("button", { name: /write audit records/ }).isDisabled(),
    "an inquiry over the time budget is disabled",
  );
  await page.click("#cause button");
  assert.equal(await page.locator("#cause .note").textContent(), "Choose one first.");
  await page.getByLabel(/One kind of call has become slow/).check();
  await after("cause", () => page.click("#cause button"));
  assert.match(await page.locator("#cause").innerText(), /You chose [ABC]: correct/);
  await page.getByLabel(/Enlarge the pool/).check();
  await after("fix", () => page.click("#fix button"));
  assert.match(
    await page.locator("#fix").innerText(),
    /You chose [A-D]: incorrect\. The answer is [A-D]\..*Not good enough/s,
  );
  await page.goBack();
  await page.locator("form#fix").waitFor();
  const link = page.url();
  assert.match(link, /#case=service-is-slow&asked=2,6,1&cause=[ABC]$/);
  await page.reload();
  await page.locator("form#fix").waitFor({ timeout: 60_000 });
  await page.getByLabel(/separate connections/).check();
  await after("fix", () => page.click("#fix button"));
  assert.match(await page.locator("#fix").innerText(), /100\.0 %\. Good\./);
  assert.equal(await focused(), "fix");
  const overflow = await page.evaluate(
    () => document.documentElement.scrollWidth - document.documentElement.clientWidth,
  );
  assert.equal(overflow, 0, "no horizontal overflow");
  assert.deepEqual(errors, []);
  await context.close();
});

testWithEngine("native", "the lesson list links to every lesson and to the playground", async (engine) => {
  const { page, context, errors } = await open(engine, "#lessons");
  const listed = runCommand("list");
  const titles = listed.filter(({ kind }) => kind === "lesson").map(({ title }) => title);
  assert.deepEqual(await page.locator("ol.lessons a").allTextContents(), titles);
  const cases = listed.filter(({ kind }) => kind === "case").map(({ title }) => title);
  assert.ok(cases.length > 0);
  assert.deepEqual(await page.locator(".cases a").allTextContents(), cases);
  await page.locator("ol.lessons a").last().click();
  await page.locator(".story").waitFor({ timeout: 60_000 });
  assert.equal(await page.locator("main h1").textContent(), titles.at(-1));
  await page.getByRole("link", { name: "Playground" }).click();
  await waitUntil(
    page,
    () => document.querySelectorAll("#scenario option").length > 0 && document.documentElement.dataset.ready === "true",
  );
  await page.getByRole("link", { name: "Lessons" }).click();
  await page.locator("ol.lessons").waitFor();
  assert.deepEqual(errors, []);
  await context.close();
});

test("radio buttons are aligned with their labels", async () => {
  const { page, context } = await open("native", "#lesson=raft-election");
  await advanceTo(page, "question");
  const offsets = await page.locator(".choice").evaluateAll((all) =>
    all.map(({ firstChild: radio, lastChild: label }) => {
      const text = document.createRange();
      text.selectNodeContents(label);
      const button = radio.getBoundingClientRect();
      const firstLine = text.getClientRects()[0];
      return button.y + button.height / 2 - (firstLine.y + firstLine.height / 2);
    }),
  );
  assert.ok(offsets.length, `${offsets}`);
  assert.ok(
    offsets.every((offset) => Math.abs(offset) <= 2),
    `${offsets}`,
  );
  await context.close();
});

test("a student ID selects individual runs, and an ID that is not a valid file name is rejected", async () => {
  const { page, context } = await open("native", "#lesson=retry-storm");
  const evidence = async () => {
    await page.getByRole("button", { name: "Details" }).click();
    const tables = await page.getByRole("table").allInnerTexts();
    await page.keyboard.press("Escape");
    return tables.join();
  };
  const before = await evidence();
  await page.fill("#student", "s1234");
  await page.getByRole("button", { name: "Use this ID" }).click();
  await page.getByText("Answering as").waitFor();
  assert.notEqual(await evidence(), before);
  await page.fill("#student", "../x");
  await page.keyboard.press("Enter");
  await page.getByText(/expected 1 to 64/).waitFor();
  await context.close();
});

testWithEngine("wasm", "the run after the last question can be cancelled and repeated", async (engine) => {
  const { page, context } = await open(engine, "#lesson=retry-storm&seed=8");
  await answerQuestions(page, SOLUTION.slice(0, -1));
  await page.getByRole("radio").first().check();
  // Both clicks are in one task, so the run cannot finish between them.
  await page.locator(NEXT_BUTTON).evaluate((run) => {
    run.dispatchEvent(new MouseEvent("click"));
    document.querySelector(".running:not([hidden]) button").dispatchEvent(new MouseEvent("click"));
  });
  assert.equal(await page.locator(".run-status > :visible").count(), 0);

  await page.getByRole("button", { name: "Run", exact: true }).click();
  await waitForResults(page);
  await context.close();
});

test("a response for a previous page is ignored", async () => {
  const { page, context, errors } = await open("native", "#lesson=retry-storm");
  await page.evaluate(() => {
    location.hash = "#lesson=dns-outage";
    location.hash = "#lessons";
  });
  await page.locator("ol.lessons").waitFor();
  await page.waitForLoadState("networkidle");
  assert.equal(await page.locator(".story").count(), 0);
  assert.deepEqual(errors, []);
  await context.close();
});

test("each kind of step, the details and the list meet WCAG AA in both themes and at both widths", async () => {
  const check = async (page, where) => {
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      assert.deepEqual(await accessibilityViolations(page), [], `${where}, ${colorScheme}`);
    }
  };

  for (const width of [1280, 390]) {
    const options = { viewport: { width, height: 720 } };
    const { page, context } = await open("native", "#lesson=retry-storm&student=ada", options);
    const checked = new Set();
    for await (const kind of walkSteps(page)) {
      if (checked.has(kind)) continue;
      checked.add(kind);
      await check(page, `${kind}, ${width}`);
      if (kind !== "question" && kind !== "takeaway") continue;

      await page.getByRole("button", { name: "Details" }).click();
      await page.locator("dialog details").evaluateAll((all) => all.map((item) => item.setAttribute("open", "")));
      await check(page, `details of the ${kind}, ${width}`);
      await page.getByRole("button", { name: "Close" }).click();
    }

    await page.getByRole("link", { name: "Lessons" }).click();
    await page.locator("ol.lessons").waitFor();
    await check(page, `list, ${width}`);
    await context.close();
  }
});
