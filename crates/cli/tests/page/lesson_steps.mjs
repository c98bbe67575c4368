// Helpers that go through the steps of a lesson's page.
import { waitUntil } from "./browser.mjs";

/** The button that goes to the next step, or runs the lesson after the last question. */
export const NEXT_BUTTON = ".story #next";
/** The time for which a lesson may run, in ms. */
export const RUN_TIMEOUT_MS = 120_000;
const MAX_STEPS = 40;

/** Returns the kind of the current step, such as `slide` or `question`. */
export const currentStep = (page) => page.getAttribute(".story", "data-step");

/** Returns the digest of the run that the last slide shows. */
export const shownDigest = (page) => page.getAttribute(".story", "data-digest");

/** Goes to the next step of the given kind by repeating `advance`, unless the current step is of that kind. */
export async function advanceTo(page, kind, advance = () => page.click(NEXT_BUTTON)) {
  for (let step = 0; step < MAX_STEPS; step++) {
    if ((await currentStep(page)) === kind) return;
    await advance();
  }
  throw new Error(`no step is of the kind ${kind}`);
}

/** Answers the next questions. A string is a number to enter, and a pattern selects a choice. */
export async function answerQuestions(page, answers) {
  await advanceTo(page, "question");
  for (const answer of answers) {
    if (typeof answer === "string") await page.getByRole("spinbutton").fill(answer);
    else await page.getByRole("radio", { name: answer }).check();
    await page.click(NEXT_BUTTON);
  }
}

/** Waits until the results have replaced the questions. */
export const waitForResults = (page) =>
  page.waitForSelector('.story:not([data-digest=""])', { timeout: RUN_TIMEOUT_MS });

/** Skips the questions, and goes to the last slide. */
export async function watchUntilSliders(page) {
  await advanceTo(page, "question");
  await page.getByRole("button", { name: "Skip the questions" }).click();
  await waitForResults(page);
  await advanceTo(page, "comparison");
}

/** Moves the slider at `index` to another `value`, and waits until the page shows the new run. */
export async function moveSlider(page, index, value) {
  const digest = await shownDigest(page);
  await page.locator(".sliders input").nth(index).fill(String(value));
  await waitUntil(page, (old) => !document.querySelector(`[data-digest="${old}"]`), digest, RUN_TIMEOUT_MS);
}

/** Yields the kind of each step up to the last one, once it is drawn. Answers every question with A or 50. */
export async function* walkSteps(page) {
  for (let step = 0; step < MAX_STEPS; step++) {
    await page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))));
    const kind = await currentStep(page);
    yield kind;
    if (kind === "takeaway") return;
    if (kind !== "question") {
      await page.click(NEXT_BUTTON);
      continue;
    }

    const runsLesson = (await page.textContent(NEXT_BUTTON)) === "Run";
    const isNumeric = (await page.getByRole("spinbutton").count()) > 0;
    await answerQuestions(page, [isNumeric ? "50" : /^A\)/]);
    if (runsLesson) await waitForResults(page);
  }
  throw new Error("the lesson does not end");
}
