// Helpers that go through the steps of a lesson's page.

/** The button that goes to the next step, or runs the lesson after the last. */
export const NEXT_BUTTON = "form.predict #next";
const MAX_INTRODUCTION_STEPS = 12;

/** Goes to the first question by repeating `advance`. */
export async function skipIntroduction(page, advance = () => page.click(NEXT_BUTTON)) {
  for (let step = 0; step < MAX_INTRODUCTION_STEPS; step++) {
    if (await page.locator(".step input").count()) return;
    await advance();
  }
  throw new Error("no question appears");
}

/** Answers the next questions. A string is a number to enter, and a pattern selects a choice. */
export async function answerQuestions(page, answers) {
  await skipIntroduction(page);
  for (const answer of answers) {
    if (typeof answer === "string") await page.getByRole("spinbutton").fill(answer);
    else await page.getByRole("radio", { name: answer }).check();
    await page.click(NEXT_BUTTON);
  }
}

/** Waits for the results, and returns their text. */
export const readResults = (page) => page.locator("#outcome").innerText({ timeout: 120_000 });
