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
  await page.keyboard.press("Shift+ArrowRight");
  assert.match(await sentenceOf(page), /^n\d votes for n1 in term 1: /);
  await page.keyboard.press("Shift+ArrowLeft");
  assert.deepEqual(await positionOf(page), start);
  await page.keyboard.press("e");
  assert.match(await sentenceOf(page), /starts an election for term 2, voting for itself: it has won the pre-vote/);
  await page.keyboard.press("Shift+ArrowRight");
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
  const message = page.getByRole("button", { name: "RequestVote from n1 to n4" });
  await message.press("Enter");
  assert.match(
    await page.locator(".raft-panel").innerText(),
    /RequestVote n1 → n4, in flight\s+term\s+1\s+candidateId\s+n1/,
  );
  assert.ok(await message.evaluate((button) => button.matches("[aria-current]:focus")));
  assert.match(await page.locator(".raft-key").textContent(), /Not reported: nextIndex and matchIndex/);
  assert.match(await page.locator(".raft-note").textContent(), /a term may have two leaders\. This is safe: /);
  await context.close();
});

test("the view shows the sites, customers and nodes of the overview, in the same arrangement", async () => {
  const { page, context } = await open("seat-14c", "#t=5.79");
  /** Returns the names of the parts of a picture: those on the left and then those on the right, from the top. */
  const arrangementOf = (picture) =>
    page.locator(`${picture} svg`).evaluate((svg) => {
      const { left, width } = svg.getBoundingClientRect();
      const parts = [...svg.querySelectorAll("[data-node], [data-client]")].map((part) => {
        const { x, y } = part.getBoundingClientRect();
        return { name: part.dataset.node ?? part.dataset.client, isRight: Number(x > left + width / 2), y };
      });
      return parts.sort((a, b) => a.isRight - b.isRight || a.y - b.y).map(({ name }) => name);
    });
  const overview = await arrangementOf('.cluster[data-system="raft"]');
  assert.deepEqual(overview, ["Ana", "n1", "n2", "Ben", "n3", "n4", "n5"]);

  await page.click("#open-raft");
  assert.deepEqual(await arrangementOf(".raft-cluster"), overview);
  assert.match(await sentenceOf(page), /^n5 starts an election for term 2/);
  assert.match(await page.locator('.raft [data-node="n5"]').textContent(), /term 2.*voted n5/);
  // This system does not report its timers.
  assert.equal(await page.locator(".raft [data-timer]").count(), 4);
  await context.close();
});

test("on a phone, a tap selects a node, and the picture, the logs and the details are in the window", async () => {
  const phone = { viewport: { width: 390, height: 664 }, hasTouch: true };
  const { page, context } = await open("seat-14c", "#view=raft&t=5.79", phone);
  await page.getByRole("button", { name: "Raft view: node n5" }).tap();
  assert.match(await page.locator(".raft-box").textContent(), /^n5.*candidate/);

  const controls = await page.locator(".raft-controls").boundingBox();
  for (const part of [".raft-cluster", ".raft-logs", ".raft-box"]) {
    const { y, height } = await page.locator(part).boundingBox();
    assert.ok(y >= 0 && y + height <= controls.y, part);
  }
  await context.close();
});

test("the legend explains only what is shown, and a selection does not hide the active fault", async () => {
  const { page, context } = await open("raft-nine-nodes", "#view=raft&t=0");
  assert.doesNotMatch(await page.locator(".raft-legend").textContent(), /conflicts/);
  await page.evaluate(() => schism.raftView.open({ t: 5900 }));
  assert.match(await page.locator(".raft-legend").textContent(), /conflicts with n\d, the leader/);
  await page.getByRole("button", { name: "Raft view: node n2" }).click();
  assert.match(await page.locator(".raft-panel").textContent(), /^Active fault: isolation of n1.*known leader/);
  await context.close();
});

for (const colorScheme of ["light", "dark"]) {
  test(`nine nodes fit on one screen and are accessible in the ${colorScheme} theme`, async () => {
    const { page, context } = await open("raft-nine-nodes", "#view=raft&t=4.5", { colorScheme });
    const boxes = await page
      .locator(".raft-cluster [title^=node], .raft-logs, .raft-panel, .raft-controls")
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
    assert.equal(await page.locator(".raft [data-partition]").count(), 1);
    assert.deepEqual(await accessibilityViolations(page, "#raft"), []);
    await context.close();
  });
}
