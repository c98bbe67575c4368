// Browser tests of the class game: the teacher's page, and phones that buy seats during a partition.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { after, before, test } from "node:test";
import { newOwnerMark } from "../../../teach/playground/page/class/sale_results.mjs";
import { accessibilityViolations, launchBrowser, schismBinary, servePlayground, visit, waitUntil } from "./browser.mjs";

const PHONES = 4;
const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "schism-class-"));
let browser;
let server;
let teacher;
const phones = [];

before(async () => {
  browser = await launchBrowser();
  server = await servePlayground("--class", "--address", "127.0.0.1");
  teacher = await visit(browser, `${server.address}game`, {
    viewport: { width: 1280, height: 720 },
    acceptDownloads: true,
  });
});
after(async () => {
  await browser?.close();
  server?.stop();
  fs.rmSync(scratch, { recursive: true });
});

const waitForButton = (button) => waitUntil(teacher.page, (id) => !document.getElementById(id).hidden, button, 60_000);
const receiptsOf = (phone) => phone.page.locator("#receipts li").allTextContents();

/** Runs in a phone's page and buys each seat on sale after a random delay. */
const buyRandomly = () =>
  setInterval(() => {
    const buy = document.getElementById("buy");
    if (!buy.hidden && Math.random() < 0.3) buy.click();
  }, 50);

test("one person can play with bots and the keyboard, and crash a server", async () => {
  const { page, errors } = teacher;
  await page.click("#bots");
  await page.click("#keyboard");
  await page.getByRole("button", { name: "A Ana" }).waitFor();
  await page.click("#begin-dual-primary");
  await page.getByText(/is on sale|: sold to/).waitFor();
  await page.keyboard.press("a");
  await page.locator(".people [data-told]", { has: page.locator("kbd", { hasText: "A" }) }).waitFor();
  await page.getByRole("button", { name: "node n1" }).click();
  await page.getByRole("img", { name: /n1, crashed.*n2, leader/i }).waitFor();
  await page.click("#end");
  await waitForButton("replay");
  for (const id of ["clear", "bots", "keyboard"]) await page.click(`#${id}`);
  await page.getByText("Waiting for players").waitFor();
  assert.deepEqual(errors, []);
});

test("phones join with unique names, and markup in a name is escaped", async () => {
  // On a busy machine, loading all pages at once takes longer than the timeout for one.
  while (phones.length < PHONES) {
    phones.push(await visit(browser, server.phones, { viewport: { width: 390, height: 664 }, hasTouch: true }));
  }
  assert.deepEqual(await accessibilityViolations(phones[0].page), []);

  await Promise.all(
    phones.map(async (phone, number) => {
      await phone.page.fill("#name", number ? "Eva" : "<b>Zoë</b>");
      await phone.page.click("#join button");
      await phone.page.waitForSelector("#counter");
      await phone.page.evaluate(buyRandomly);
    }),
  );
  await waitUntil(teacher.page, (count) => document.querySelectorAll(".people li").length === count, PHONES);
  const names = await teacher.page.locator(".people li").allTextContents();
  assert.equal(new Set(names).size, PHONES);
  assert.ok(names.includes("<b>Zoë</b>"));
  for (const side of [0, 1]) assert.equal(await teacher.page.locator(`#side-${side} .people li`).count(), PHONES / 2);
  assert.deepEqual(await accessibilityViolations(teacher.page), []);
});

test("a partition makes dual-primary sell a seat twice, and the Raft replay does not", async () => {
  const { page } = teacher;
  await page.click("#begin-dual-primary");
  await page.click("#cable");
  await waitUntil(
    page,
    () => /was sold twice: .* both hold a receipt/.test(document.getElementById("twice").textContent),
    null,
    60_000,
  );
  const [phone] = phones;
  const receipts = await receiptsOf(phone);
  await phone.page.reload();
  await phone.page.waitForSelector("#counter");
  assert.deepEqual(
    (await receiptsOf(phone)).slice(0, receipts.length),
    receipts,
    "a reloaded phone keeps its receipts",
  );
  await phone.page.evaluate(buyRandomly);
  // The rest of the round is simulated immediately.
  await page.click("#end");
  await waitForButton("replay");
  assert.equal(await page.locator("#link").textContent(), "Copy the link");
  const lost = await page.locator("td.bad:not(:empty)").allTextContents();
  assert.ok(lost.length, "each seat that was sold twice has one owner");
  // A player who lost a seat sees the invalid receipt.
  await Promise.any(phones.map((item) => item.page.waitForSelector("#receipts .bad")));
  await checkSavedRecording(page);
  await page.click("#replay");
  await page.getByText(/^Sold twice/).waitFor({ timeout: 60_000 });
  assert.match(await page.locator("#why").textContent(), /the later write wins.*the west had no majority/);
  assert.equal((await page.locator("td.good:nth-child(5)").count()) > 0, true, "Raft sells at least one seat");
  assert.deepEqual(
    await page.locator("td.bad:nth-child(6):not(:empty)").allTextContents(),
    [],
    "Raft loses no sold seat",
  );
  assert.equal(await page.locator("h1").textContent(), `Sold twice: dual-primary ${lost.length}, Raft 0`);
  await checkSharedLinks(page);
  await page.click("#clear");
  await waitForButton("begin-raft");
  for (const { errors } of [teacher, ...phones]) assert.deepEqual(errors, []);
});

test("under Raft, both sides have a leader, and phones in the west wait and say why", async () => {
  const { page, errors } = teacher;
  const sides = await Promise.all(phones.map((phone) => phone.page.textContent("#who")));
  const phoneIn = (side) => phones[sides.findIndex((text) => text.endsWith(side))].page;

  await page.click("#begin-raft");
  await page.getByRole("img", { name: /n1, leader, term 1; log: 14/i }).waitFor();
  await page.click("#cable");
  await page.getByRole("img", { name: /n1, leader.*n[345], leader/i }).waitFor();
  // The first request may precede the takeover. The replay needs one for a seat that the east also sells.
  for (let request = 0; request < 2; request++) {
    await phoneIn("west")
      .getByText(/^Waiting for .*You can reach 2 of the 5 servers/)
      .waitFor();
    await phoneIn("east")
      .getByText(/^(Yours|Already sold)/)
      .waitFor();
    await phoneIn("west").getByText("No response.").waitFor();
  }
  assert.deepEqual(await accessibilityViolations(page), []);

  await page.click("#end");
  await page.getByText("Every receipt is valid").waitFor();
  await page.getByRole("button", { name: "Replay with dual-primary" }).click();
  await page.getByText(/^Sold twice: Raft 0, dual-primary [1-9]/).waitFor();
  await phoneIn("west")
    .getByText(/^With dual-primary/)
    .waitFor();
  assert.deepEqual(errors, []);
});

test("a phone says that it is offline, whether its requests fail or hang, and recovers", async () => {
  const [{ page, context }] = phones;
  const expectOffline = async (isOffline) => {
    await page.getByText("This phone is offline.").waitFor({ state: isOffline ? "visible" : "hidden" });
    assert.equal(await page.locator("#counter").isVisible(), !isOffline);
  };
  for (const isOffline of [true, false]) {
    await context.setOffline(isOffline);
    await expectOffline(isOffline);
  }
  await page.route("**/news*", () => {});
  await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
  await expectOffline(true);
  await page.unroute("**/news*");
  await expectOffline(false);
});

test("the results of a full class fit on 1280 x 720, with totals and a note for each different buyer", async () => {
  const ana = "Anastasia-Marie";
  const ben = "Benedikt-Johann";
  const cem = "Cemal Muhammad 2";
  const others = Array.from({ length: 31 }, (_, number) => `Player ${number}`);
  const result = (list, receipts, waited = []) => ({ list, receipts, waited });
  const soldTwice = result(ben, [ana, ben]);
  const rows = [
    [soldTwice, result(cem, [cem], [ben])],
    [soldTwice, result(cem, [cem], [ana, ben])],
    [result(ana, [], [ana]), result(null, [], [ana])],
    [result(null, [ana]), result(ana, [ana])],
  ];
  const { view } = await (await fetch(`${server.address}game/news`)).json();
  for (const seats of [14, 29]) {
    const sheet = Array.from({ length: seats }, (_, seat) => ({
      seat: `${seat}A`,
      runs: rows[seat] ?? [soldTwice, result(ana, [ana], others)],
    }));
    const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
    const json = {
      version: "1",
      view: { ...view, stores: ["dual-primary", "raft"], phase: "compared", max_severity: "no_majority", sheet },
    };
    await page.route("**/news*", (route) => route.request().url().endsWith("?") && route.fulfill({ json }));
    await page.goto(`${server.address}game`);
    await page.getByText(`Sold twice: dual-primary ${seats - 2}, Raft 0`).waitFor();
    const texts = (selector) => page.locator(selector).allTextContents();
    assert.deepEqual(await texts("tfoot td"), [
      `${seats - 1} sold`,
      `${seats - 1}`,
      "1",
      `${seats - 1} sold`,
      "0",
      `${4 + 31 * (seats - 4)}`,
    ]);
    assert.deepEqual((await texts("tbody td:nth-child(5)")).slice(0, 5), [`${cem}*`, `${cem}†`, "unsold", ana, ana]);
    assert.match(await page.locator("#why").textContent(), /\* .*took other routes.*† .*did not respond/);
    const overflowing = await page
      .locator("html, #sheet, td")
      .evaluateAll((all) =>
        all
          .filter((item) => item.scrollWidth > item.clientWidth || item.scrollHeight > item.clientHeight)
          .map((item) => item.id || item.tagName),
      );
    assert.deepEqual(overflowing, seats === 14 ? [] : ["sheet"], "only the table of a long sale scrolls");
    assert.deepEqual(await accessibilityViolations(page), []);
    await page.close();
  }
});

/** Checks that the saved recording replays identically. */
async function checkSavedRecording(page) {
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#save")]);
  const file = path.join(scratch, download.suggestedFilename());
  await download.saveAs(file);
  const { stdout, stderr } = spawnSync(schismBinary, ["replay", file], { encoding: "utf8" });
  assert.match(stdout, /^identical: all events/m, stderr);
}

/** Checks that the runs open in the viewer, and that the copied link opens them in the playground. */
async function checkSharedLinks(page) {
  const [runs] = await Promise.all([page.waitForEvent("popup"), page.click("#open")]);
  await runs.waitForSelector("html[data-ready=true]");
  await runs.close();
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.click("#link");
  await page.getByText("Copied").waitFor();
  const opened = await visit(browser, await page.evaluate(() => navigator.clipboard.readText()));
  await waitUntil(opened.page, () => /A class buys/.test(document.body.textContent));
  assert.deepEqual(opened.errors, []);
  await opened.context.close();
}

test("a seat that the replay sells twice is not explained by other routes", () => {
  const sold = (owner, receipts) => ({ list: owner, receipts, waited: [] });
  const mark = (replay) => newOwnerMark({ seat: "14A", runs: [sold("Ana", ["Ana"]), replay] });

  assert.equal(mark(sold("Ben", ["Ana", "Ben"])), null);
  assert.equal(mark(sold("Ben", ["Ben"])), "*");
});
