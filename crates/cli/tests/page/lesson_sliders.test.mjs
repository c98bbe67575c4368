// Browser tests of the sliders that run a lesson again.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { parseChanges, withChanges } from "../../../teach/playground/page/lesson_url.mjs";
import { schismBinary, setUpPlayground, testWithEngine, waitUntil } from "./browser.mjs";
import {
  advanceTo,
  currentStep,
  moveSlider,
  RUN_TIMEOUT_MS,
  shownDigest,
  waitForResults,
  watchUntilSliders,
} from "./lesson_steps.mjs";

const fixture = setUpPlayground();

/** Two values of the first slider of retry-storm. The server recovers from the short stall by itself. */
const SHORT_STALL_S = 0.5;
const LONG_STALL_S = 3;

async function open(t, engine, fields = "", options = {}) {
  const hash = `#lesson=retry-storm${fields}`;
  const { page, context, errors } = await fixture.visit(engine, { hash, reducedMotion: "reduce", ...options });
  t.after(async () => {
    await context.close();
    assert.deepEqual(errors, []);
  });
  return page;
}

const firstSlider = (page) => page.locator(".sliders input").first();
const waitUntilIdle = (page) => page.locator(".running").waitFor({ state: "hidden", timeout: RUN_TIMEOUT_MS });

/** Releases the first slider at each value in one task, so that no run can finish in between. */
const releaseSliderAt = (page, values, { cancel = false } = {}) =>
  firstSlider(page).evaluate(
    (slider, [values, cancel]) => {
      for (const value of values) {
        slider.value = value;
        slider.dispatchEvent(new Event("input"));
        slider.dispatchEvent(new Event("change"));
      }
      if (cancel) document.querySelector(".running:not([hidden]) button").dispatchEvent(new MouseEvent("click"));
    },
    [values, cancel],
  );

/** Runs the command below the sliders, and returns its results. */
async function runShownCommand(page) {
  const words = (await page.textContent(".command code")).split(" ");
  const options = [...words.slice(words.indexOf("lesson")), "--format", "json"];
  const { stdout } = spawnSync(schismBinary, options, { encoding: "utf8" });
  return JSON.parse(stdout.trim().split("\n").at(-1));
}

test("the values of the sliders round-trip through the URL fragment", () => {
  const hash = withChanges("#lesson=retry-storm&set.old=1&student=ada", { stall_s: 0.5, retries: 0 });
  assert.equal(hash, "#lesson=retry-storm&student=ada&set.stall_s=0.5&set.retries=0");
  assert.deepEqual(parseChanges(`${hash}&set.invalid=x&seed=9`), { stall_s: 0.5, retries: 0 });
});

testWithEngine("wasm", "a slider replays the last slide with the run of the command below it", async (engine, t) => {
  const page = await open(t, engine, "", { reducedMotion: "no-preference" });
  await watchUntilSliders(page);
  const originalDigest = await shownDigest(page);
  await page.getByRole("button", { name: "Pause" }).click();

  await moveSlider(page, 0, SHORT_STALL_S);
  assert.equal(await page.textContent(".story #play"), "Pause");
  assert.match(page.url(), /#lesson=retry-storm&set\.stall_s=0\.5$/);
  const { digest, takeaway } = await runShownCommand(page);
  assert.equal(await shownDigest(page), digest);

  await advanceTo(page, "takeaway");
  const shownTakeaway = async () => (await page.locator(".step-text").innerText()).replaceAll(/\s+/g, " ");
  const changedTakeaway = takeaway.replaceAll(/\s+/g, " ");
  assert.ok((await shownTakeaway()).includes(changedTakeaway));

  await page.getByRole("button", { name: "Reset" }).click();
  assert.equal(await shownDigest(page), originalDigest);
  assert.ok(!(await shownTakeaway()).includes(changedTakeaway));
  assert.match(page.url(), /#lesson=retry-storm$/);
});

testWithEngine("native", "a link with values opens the last slide, unless it has a student ID", async (engine, t) => {
  const page = await open(t, engine, `&set.stall_s=${SHORT_STALL_S}`);
  await waitForResults(page);
  await waitUntilIdle(page);
  assert.equal(await currentStep(page), "comparison");
  assert.equal(await firstSlider(page).inputValue(), String(SHORT_STALL_S));
  const { digest } = await runShownCommand(page);
  await page.waitForSelector(`[data-digest="${digest}"]`);

  const studentPage = await open(t, engine, `&set.stall_s=${SHORT_STALL_S}&student=ada`);
  await advanceTo(studentPage, "question");
  assert.equal(await shownDigest(studentPage), "");
});

// Each engine has its own way to report progress and to stop.
for (const engine of ["wasm", "native"]) {
  test(`${engine}: a slider's run reports each variant that is done`, async (t) => {
    const page = await open(t, engine);
    await watchUntilSliders(page);
    await page.locator(".running [role=status]").evaluate((status) => {
      globalThis.reports = [];
      const record = (changes) => globalThis.reports.push(...changes.map(({ addedNodes }) => addedNodes[0].data));
      new MutationObserver(record).observe(status, { childList: true });
    });
    await moveSlider(page, 0, LONG_STALL_S);

    await page.getByRole("button", { name: "Details" }).click();
    const total = await page.locator("dialog section").count();
    const counts = Array.from({ length: total + 1 }, (_, done) => `${done} of ${total} runs done`);
    assert.deepEqual(await page.evaluate(() => globalThis.reports), ["Starting the simulation", ...counts]);
  });

  test(`${engine}: a run can be cancelled, and a newer value cancels an older one`, async (t) => {
    const page = await open(t, engine);
    await watchUntilSliders(page);
    const originalValue = await firstSlider(page).inputValue();
    const originalDigest = await shownDigest(page);

    await releaseSliderAt(page, [LONG_STALL_S], { cancel: true });
    const isRestored = (value) => document.querySelector(".sliders b").textContent === `${value} s`;
    await waitUntil(page, isRestored, originalValue);
    assert.equal(await shownDigest(page), originalDigest);

    await page.evaluate(() => {
      globalThis.addresses = [];
      navigation.addEventListener("currententrychange", () => globalThis.addresses.push(location.hash));
    });
    await releaseSliderAt(page, [LONG_STALL_S, SHORT_STALL_S]);
    await waitUntilIdle(page);
    assert.deepEqual(await page.evaluate(() => globalThis.addresses), ["#lesson=retry-storm&set.stall_s=0.5"]);
    assert.equal(await page.getByRole("alert").count(), 0);
  });
}

test("a refused value is explained, and the sliders return to the run that is shown", async (t) => {
  const page = await open(t, "native", "&set.stall_s=-1");
  assert.match(await page.getByRole("alert").innerText({ timeout: RUN_TIMEOUT_MS }), /`stall_s`/);
  assert.ok(await page.getByRole("button", { name: "Reset" }).isDisabled());
});
