// Browser tests of the report of a class's answers.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { accessibilityViolations, launchBrowser } from "./browser.mjs";
import { pagePath } from "./pages.mjs";

let browser;
before(async () => {
  browser = await launchBrowser();
});
after(() => browser?.close());

test("the class report meets WCAG AA in both themes and at both widths", async () => {
  for (const colorScheme of ["light", "dark"]) {
    for (const width of [1280, 390]) {
      const context = await browser.newContext({ colorScheme, viewport: { width, height: 844 } });
      const page = await context.newPage();
      const errors = [];
      page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
      await page.goto(`file://${pagePath("class")}`);

      assert.deepEqual(errors, []);
      assert.deepEqual(await accessibilityViolations(page), [], `${colorScheme}, ${width}`);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
      await context.close();
    }
  }
});

test("the class report shows the distribution of predictions", async () => {
  const context = await browser.newContext();
  const page = await context.newPage();
  await page.goto(`file://${pagePath("class")}`);
  const text = await page.locator("body").innerText();
  assert.match(text, /1 of 2 correct/);
  assert.match(text, /measured values range from 0\.0 to \d+\.\d %/);
  assert.equal(await page.locator("tbody tr").count(), 2);
  await context.close();
});
