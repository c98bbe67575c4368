// Tests of the lesson report and the class report: their data in Node, and both pages in a browser.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { binRequests, createRequestScale } from "#report/request_chart.mjs";
import { decodeRequests, formatMicros, latencyOf, timeByCategory } from "#viewer/waterfall.mjs";
import { accessibilityViolations, launchBrowser, openFile } from "./browser.mjs";
import { pagePath, readJsonLines, readPageData } from "./pages.mjs";

let browser;
before(async () => {
  browser = await launchBrowser();
});
after(() => browser?.close());

const report = readPageData("retry-storm");
const revealed = readJsonLines("retry-storm").find(({ kind }) => kind === "revealed");

test("the report contains the command's claims and every request", () => {
  assert.deepEqual(report.claims, revealed.claims);
  for (const { spans, name } of report.variants) {
    assert.ok(spans.rows.length >= 2700, `${name}: ${spans.rows.length}`);
  }
});

test("the spans of every request are contiguous and sum to its latency", () => {
  for (const { spans, name } of report.variants) {
    for (const request of decodeRequests(spans).filter(({ ended }) => ended !== null)) {
      assert.equal(
        timeByCategory(request).reduce((sum, [, duration]) => sum + duration, 0),
        latencyOf(request),
        `${name}, ${request.number}`,
      );
      let at = request.at;
      for (const span of request.spans) {
        assert.equal(span.from, at);
        at += span.duration;
      }
      assert.equal(at, request.ended);
    }
  }
});

test("the load histogram counts each request once", () => {
  const [{ spans }] = report.variants;
  const counts = binRequests(decodeRequests(spans), report.until_us, 40);
  assert.equal(
    counts.reduce((sum, { served, unserved }) => sum + served + unserved, 0),
    spans.rows.length,
  );
  // All requests are served before the stall, and none during the retry storm.
  assert.ok(counts[5].served > 60);
  assert.ok(counts[5].unserved === 0);
  assert.ok(counts[28].served === 0);
  assert.ok(counts[28].unserved > 60);
});

test("the chart handles 300,000 requests and counts unknown results as unserved", () => {
  /** @type {[number, number, number][]} */
  const rows = Array.from({ length: 300_000 }, (_, at) => [at, at + 50 + at, at % 2 ? 1 : -1]);
  const all = decodeRequests({ span_kinds: [], rows });
  const { low, high: height } = createRequestScale(all, 600_000, 640);
  assert.equal(low, 1);
  assert.equal(height, 6);
  assert.deepEqual(binRequests(all, 600_000, 1), [{ served: 150_000, unserved: 150_000 }]);
});

test("durations are formatted with readable units", () => {
  assert.deepEqual([0, 250, 5_000, 989_123, 4_000_000].map(formatMicros), ["0 ms", "0.25 ms", "5 ms", "989 ms", "4 s"]);
});

test("a request can be selected by mouse and by keyboard to show its waterfall", async () => {
  const { page, context, errors, requests } = await openFile(browser, pagePath("retry-storm"));
  const first = page.locator(".follow").first();
  const heading = () => first.locator(".life p").innerText();
  const before = await heading();
  assert.match(before, /Request \d+, issued at .* took .* was not served/);
  // Click well before the stall, near the lowest latency.
  const box = await first.locator("svg.requests").boundingBox();
  await first.locator("svg.requests").click({ position: { x: box.width * 0.2, y: 165 } });
  const after = await heading();
  assert.notEqual(after, before);
  assert.match(after, /and was served/);
  const spans = await first.locator(".spans li").allInnerTexts();
  for (const expected of ["connecting to server", "request to server", "server processing", "response from server"]) {
    assert.ok(
      spans.some((text) => text.includes(expected)),
      `${expected} in ${spans.join()}`,
    );
  }
  await first.getByRole("button", { name: "Later" }).focus();
  await page.keyboard.press("Enter");
  assert.notEqual(await heading(), after);
  await first.getByRole("button", { name: "Slowest" }).click();
  assert.equal(await heading(), before);
  assert.match(await first.locator(".sums").innerText(), /queueing/);
  assert.deepEqual(errors, []);
  assert.deepEqual(
    requests.filter((url) => !url.startsWith("file:") && !url.startsWith("data:")),
    [],
  );
  await context.close();
});

test("both reports meet WCAG AA in both themes and at both widths", async () => {
  for (const name of ["retry-storm", "class"]) {
    for (const colorScheme of ["light", "dark"]) {
      for (const width of [1280, 390]) {
        const context = await browser.newContext({ colorScheme, viewport: { width, height: 844 } });
        const page = await context.newPage();
        const errors = [];
        page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
        await page.goto(`file://${pagePath(name)}`);
        if (name !== "class") await page.waitForSelector("html[data-ready=true]");
        await page.evaluate(() => {
          for (const item of document.querySelectorAll("details")) item.open = true;
        });
        assert.deepEqual(errors, []);
        assert.deepEqual(await accessibilityViolations(page), [], `${name}, ${colorScheme}, ${width}`);
        const overflow = await page.evaluate(
          () => document.documentElement.scrollWidth - document.documentElement.clientWidth,
        );
        assert.equal(overflow, 0, `${name} does not overflow at ${width}`);
        await context.close();
      }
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
