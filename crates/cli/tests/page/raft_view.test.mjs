// Browser tests of the Raft view in a report that is opened from disk.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { accessibilityViolations, launchBrowser, openFile, waitUntil } from "./browser.mjs";
import { pagePath } from "./pages.mjs";

let browser;
before(async () => (browser = await launchBrowser()));
after(() => browser?.close());

const open = (name, hash, options) =>
  openFile(browser, pagePath(name), {
    hash,
    viewport: { width: 1280, height: 720 },
    reducedMotion: "reduce",
    ...options,
  });
const positionOf = (page) => page.evaluate(() => schism.raftView.position);
const sentenceOf = (page) => page.locator(".raft-sentence").textContent();

test("a button opens the view, the keys step through it, and the link restores the step", async () => {
  const { page, context, errors } = await open("raft-nine-nodes", "#t=0");
  await page.click("#open-raft");
  const start = await positionOf(page);
  await page.keyboard.press("ArrowRight");
  assert.match(await sentenceOf(page), /^n\d votes for n1 in term 1: /);
  await page.keyboard.press("ArrowLeft");
  assert.deepEqual(await positionOf(page), start);
  await page.keyboard.press("e");
  assert.match(await sentenceOf(page), /starts an election for term 2, voting for itself: it has won the pre-vote/);
  await page.keyboard.press("ArrowRight");
  const position = await positionOf(page);
  await waitUntil(page, (step) => location.hash.endsWith(`&step=${step}`), position.step);
  await page.reload();
  await page.waitForSelector(".raft-sentence");
  assert.deepEqual(await positionOf(page), position);
  await page.getByRole("button", { name: "raft-rs" }).click();
  const other = await positionOf(page);
  assert.ok(other.system === "raft-rs", JSON.stringify(other));
  assert.ok(other.t <= position.t, JSON.stringify(other));
  assert.ok(other.t > 3000, JSON.stringify(other));
  await page.keyboard.press("Escape");
  assert.deepEqual(
    await page.evaluate(() => [schism.raftView.isOpen, schism.view.t, location.hash.includes("view=raft")]),
    [false, other.t, false],
  );
  assert.deepEqual(errors, []);
  await context.close();
});

test("a message opens its fields, and state that was not reported is not shown", async () => {
  const { page, context } = await open("raft-nine-nodes", "#view=raft&t=0");
  await page.getByRole("button", { name: /^RequestVote from n1 to n4/ }).press("Enter");
  assert.match(
    await page.locator(".raft-panel").innerText(),
    /RequestVote n1 → n4, in flight\s+term\s+1\s+candidateId\s+n1/,
  );
  assert.equal(await page.evaluate(() => document.activeElement.getAttribute("data-key")), "link 1 4");
  assert.equal(await page.getByText("timer not reported").count(), 9);
  assert.match(
    await page.locator(".raft-key").textContent(),
    /Not reported: election timers, nextIndex and matchIndex/,
  );
  assert.match(await page.locator(".raft-note").textContent(), /pre-vote.*lease.*vote twice in one term/);
  await context.close();
});

test("the legend explains only what is shown, and a selection does not hide the active fault", async () => {
  const { page, context } = await open("raft-nine-nodes", "#view=raft&t=0");
  assert.doesNotMatch(await page.locator(".raft-legend").textContent(), /conflicts/);
  await page.evaluate(() => schism.raftView.open({ t: 5900 }));
  assert.match(await page.locator(".raft-legend").textContent(), /conflicts with n\d, the leader/);
  await page.click('[data-key="node 2"]');
  assert.match(await page.locator(".raft-panel").textContent(), /^Active fault: isolation of n1.*known leader/);
  await context.close();
});

for (const colorScheme of ["light", "dark"]) {
  test(`nine nodes fit on one screen and are accessible in the ${colorScheme} theme`, async () => {
    const { page, context } = await open("raft-nine-nodes", "#view=raft&t=4.5", { colorScheme });
    const boxes = await page
      .locator(".raft-node, .raft-logs, .raft-panel, .raft-controls")
      .evaluateAll((all) => all.map((element) => element.getBoundingClientRect().toJSON()));
    assert.ok(
      boxes.every(
        ({ left, top, right, bottom, height }) =>
          left >= 0 && top >= 0 && right <= 1280 && bottom <= 720 && height > 30,
      ),
    );
    assert.ok(
      boxes.every((a) =>
        boxes.every((b) => a === b || a.right <= b.left || b.right <= a.left || a.bottom <= b.top || b.bottom <= a.top),
      ),
    );
    assert.equal(await page.locator(".raft-cluster .cut").count(), 16);
    assert.deepEqual(await accessibilityViolations(page, "#raft"), []);
    await context.close();
  });
}
