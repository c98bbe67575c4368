// Browser tests of the lessons, with the WebAssembly engine on a static site and with the native server.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import {
  buildLessonRequest,
  isLessonHash,
  parseCaseHash,
  parseLessonHash,
  sliderToValue,
  toCaseHash,
  toLessonHash,
  valueToSlider,
} from "../../../teach/playground/page/lesson_url.mjs";
import { accessibilityViolations, schismBinary, setUpPlayground, testWithEngine, waitUntil } from "./browser.mjs";
import { answerQuestions, NEXT_BUTTON, readResults, skipIntroduction } from "./lesson_steps.mjs";

const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "schism-lesson-"));
const fixture = setUpPlayground();
after(() => fs.rmSync(scratch, { recursive: true }));

const open = (engine, hash, options = {}) => fixture.visit(engine, { hash, ...options });
/** Valid answers to two lessons. */
const GUESSES = { "retry-storm": ["50", /^A\)/, /^A\)/], "latency-not-bandwidth": ["50", /^A\)/] };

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

testWithEngine(
  "wasm",
  "a student predicts, sees the results, and saves an answer that grading accepts",
  async (engine) => {
    const { page, context, errors, requests } = await open(engine, "#lesson=retry-storm&student=ada");
    assert.match(await page.locator("main").innerText(), /A service receives/);
    assert.ok((await page.locator(".many svg").count()) >= 6, "the evidence is drawn");
    // No results are shown, and nothing runs, until every question is answered.
    assert.equal(await page.locator("#outcome").isVisible(), false);
    assert.doesNotMatch(await page.locator("main").innerText(), /trigger, not the cause|metastable/);
    await skipIntroduction(page);
    await page.click(NEXT_BUTTON);
    assert.match(await page.locator("[role=alert]").innerText(), /this question first/);
    await answerQuestions(page, ["150"]);
    assert.match(await page.locator("[role=alert]").innerText(), /100/);

    // A reload keeps both unfinished answers and the results.
    await answerQuestions(page, ["0", /A retry budget/]);
    await page.reload();
    await page.getByText("Question 3").waitFor({ timeout: 60_000 });
    await answerQuestions(page, [/After random delays/]);
    const results = await readResults(page);
    assert.match(results, /^Results: 3 of 3 correct\s+Save ada-retry-storm.json\s+Your teacher does not have/);
    await page.reload();
    assert.equal(await readResults(page), results);

    const [, letters] = /--answer 0,(\w,\w)/.exec(results);
    await page.click("#claims summary");
    assert.match(await page.locator("#outcome").innerText(), /predicted 0\.0 %, measured 0\.0 %, you predicted 0\.0 %/);
    const [download] = await Promise.all([page.waitForEvent("download"), page.click("#handin")]);
    assert.equal(download.suggestedFilename(), "ada-retry-storm.json");
    const dir = fs.mkdtempSync(path.join(scratch, `${engine}-`));
    const saved = path.join(dir, download.suggestedFilename());
    await download.saveAs(saved);
    const graded = spawnSync(schismBinary, ["lesson", "grade", dir, "--format", "json"], { encoding: "utf8" });
    const [grade] = graded.stdout
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
    assert.equal(grade.state, "ok", graded.stdout + graded.stderr);
    assert.equal(grade.student, "ada", graded.stdout + graded.stderr);
    assert.equal(grade.score, 3, graded.stdout + graded.stderr);
    assert.equal(grade.max_score, 3, graded.stdout + graded.stderr);
    // The command writes an identical file for the same answer.
    const cliDir = fs.mkdtempSync(path.join(scratch, "own-"));
    spawnSync(schismBinary, ["lesson", "retry-storm", "--student", "ada", "--answer", `0,${letters}`, "--out", cliDir]);
    assert.equal(fs.readFileSync(path.join(cliDir, "ada-retry-storm.json"), "utf8"), fs.readFileSync(saved, "utf8"));
    assert.deepEqual(errors, []);
    const foreign = (url) =>
      !url.startsWith(fixture.addressOf(engine)) && !url.startsWith("blob:") && !url.startsWith("data:");
    assert.deepEqual(requests.filter(foreign), []);
    await context.close();
  },
);

testWithEngine("native", "a lesson can be completed by keyboard on a 390-pixel screen", async (engine) => {
  const { page, context, errors } = await open(engine, "#lesson=retry-storm", {
    viewport: { width: 390, height: 844 },
  });
  const focused = () =>
    page.evaluate(() => {
      const { tagName, type, name } = /** @type {HTMLInputElement} */ (document.activeElement);
      return [tagName, type, name].join(" ");
    });
  const tabTo = async (prefix) => {
    for (let press = 0; press < 60; press += 1) {
      await page.keyboard.press("Tab");
      if ((await focused()).startsWith(prefix)) return;
    }
    assert.fail(`the keyboard does not reach ${prefix}`);
  };
  await skipIntroduction(page, () => page.keyboard.press("ArrowRight"));
  await tabTo("INPUT range");
  await page.keyboard.press("Home");
  assert.equal(await page.getByRole("spinbutton").inputValue(), "0");
  assert.equal(await page.getByRole("slider").getAttribute("aria-valuetext"), "0 %");
  const chosen = () => page.evaluate(() => document.activeElement.closest("label").textContent);
  for (const [question, right] of [
    ["question-1", "A retry budget"],
    ["question-2", "After random delays"],
  ]) {
    await page.keyboard.press("PageDown");
    await tabTo(`INPUT radio ${question}`);
    for (let press = 0; press < 4 && !(await chosen()).includes(right); press += 1) {
      await page.keyboard.press("ArrowDown");
    }
    await page.keyboard.press("Space");
  }
  await page.keyboard.press("Enter");
  await readResults(page);
  assert.equal(await page.evaluate(() => document.activeElement.id), "outcome", "the results receive the focus");
  assert.match(await page.locator("#outcome").innerText(), /3 of 3 correct/);
  assert.equal(await page.locator("#handin").count(), 0, "there is no answer file without a student ID");
  const overflow = await page.evaluate(
    () => document.documentElement.scrollWidth - document.documentElement.clientWidth,
  );
  assert.equal(overflow, 0, "no horizontal overflow");
  assert.deepEqual(errors, []);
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
  assert.equal(await page.locator("#fix, .moral, .requests").count(), 0, "the solution is hidden");
  assert.equal(await page.locator("#cause button").count(), 0, "the cause cannot be chosen before requesting evidence");
  await after("finds-2", () => page.getByRole("button", { name: /line|before it is sent/ }).click());
  assert.match(await page.locator("#finds-2").textContent(), /^\d+(\.\d+)? m?s, in the queue for a pooled connection/);
  await after("finds-6", async () => {
    await page.getByRole("button", { name: /Trace individual requests/ }).focus();
    await page.keyboard.press("Enter");
  });
  assert.equal(await clock(), "10 of 30 minutes left.");
  await page.getByRole("button", { name: "Slowest" }).click();
  assert.match(await page.locator(".life").innerText(), /waits for a pooled connection/);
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
  const listed = spawnSync(schismBinary, ["lesson", "list", "--format", "json"], { encoding: "utf8" })
    .stdout.trim()
    .split("\n");
  const titles = listed
    .map((line) => JSON.parse(line))
    .filter(({ kind }) => kind === "lesson")
    .map(({ title }) => title);
  assert.deepEqual(await page.locator("ol.lessons a").allTextContents(), titles);
  const cases = listed
    .map((line) => JSON.parse(line))
    .filter(({ kind }) => kind === "case")
    .map(({ title }) => title);
  assert.ok(cases.length > 0);
  assert.deepEqual(await page.locator(".cases a").allTextContents(), cases);
  await page.locator("ol.lessons a").last().click();
  await page.locator("form.predict").waitFor({ timeout: 60_000 });
  assert.equal(await page.locator("main h2").textContent(), titles.at(-1));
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

test("a lesson about topology shows its diagrams before the questions", async () => {
  const { page, context, errors } = await open("native", "#lesson=five-data-centres", {
    viewport: { width: 390, height: 844 },
  });
  const diagrams = page.locator(".diagrams svg");
  await diagrams.nth(2).waitFor();
  const labels = await diagrams.evaluateAll((all) => all.map(({ ariaLabel }) => ariaLabel.match(/\d+ ms/g)));
  assert.deepEqual(
    labels.map((delays) => [...new Set(delays)]),
    [["15 ms"], ["15 ms", "45 ms"], ["15 ms", "45 ms", "75 ms", "115 ms"]],
  );
  assert.deepEqual(await accessibilityViolations(page, ".diagrams"), []);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
  assert.deepEqual(errors, []);
  await context.close();
});

test("radio buttons are aligned with their labels, and an approximate answer is reported as within tolerance", async () => {
  const { page, context } = await open("native", "#lesson=latency-not-bandwidth");
  await answerQuestions(page, ["4800"]);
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
  await answerQuestions(page, [/^A\)/]);
  await readResults(page);
  assert.match(
    await page.locator("#outcome").innerText(),
    /you answered 4800 ms, which is within tolerance\. The answer is/,
  );
  await context.close();
});

test("a student ID selects individual runs, and an ID that is not a valid file name is rejected", async () => {
  const { page, context } = await open("native", "#lesson=latency-not-bandwidth");
  const evidence = () => page.locator(".chart").first().innerText();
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

test("a lesson's runs can be stopped and restarted", async () => {
  const { page, context } = await open("wasm", "#lesson=retry-storm");
  await answerQuestions(page, GUESSES["retry-storm"]);
  await page.getByRole("button", { name: "Stop" }).click();
  await page.getByText("Stopped.").waitFor();
  await page.click(NEXT_BUTTON);
  await readResults(page);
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
  assert.equal(await page.locator("form.predict").count(), 0);
  assert.deepEqual(errors, []);
  await context.close();
});

test("lessons meet WCAG AA in both themes and at both widths, before and after answering", async () => {
  const check = async (page, where) => {
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      assert.deepEqual(await accessibilityViolations(page), [], `${where}, ${colorScheme}`);
    }
  };
  for (const width of [1280, 390]) {
    const options = { viewport: { width, height: 844 } };
    for (const lesson of ["retry-storm", "latency-not-bandwidth"]) {
      const { page, context } = await open("native", `#lesson=${lesson}&student=ada`, options);
      await skipIntroduction(page);
      await check(page, `${lesson} before, ${width}`);
      await answerQuestions(page, GUESSES[lesson]);
      await readResults(page);
      await page.evaluate(() => {
        for (const item of document.querySelectorAll("details")) item.open = true;
      });
      await check(page, `${lesson} after, ${width}`);
      const overflow = await page.evaluate(
        () => document.documentElement.scrollWidth > document.documentElement.clientWidth,
      );
      assert.ok(!overflow, `no horizontal overflow at ${width}`);
      await context.close();
    }
    const { page, context } = await open("native", "#lessons", options);
    await check(page, `list, ${width}`);
    await context.close();
  }
});
