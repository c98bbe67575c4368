// Browser tests of a class that votes on the first class's slides. Each test continues where the last one stopped.
import assert from "node:assert/strict";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { after, before, test } from "node:test";
import { accessibilityViolations, launchBrowser, servePlayground, visit } from "./browser.mjs";
import { findLayoutProblems } from "./slide_layout.mjs";

const PROJECTOR = { viewport: { width: 1280, height: 720 }, reducedMotion: "reduce" };
const PHONE = { viewport: { width: 390, height: 664 }, hasTouch: true };

const KEYS_TO_FIRST_QUESTION = Array(6).fill("PageDown");

const scratch = fs.mkdtempSync(path.join(os.tmpdir(), "schism-votes-"));
const serveClass = () => servePlayground("--class", "--address", "127.0.0.1", "--votes", path.join(scratch, "a.votes"));
let browser;
let server;
let projector;
let ana;
let ben;

before(async () => {
  browser = await launchBrowser();
  server = await serveClass();
  ({ page: projector } = await visit(browser, `${server.address}class`, PROJECTOR));
});
after(async () => {
  await browser?.close();
  await server?.stop();
  fs.rmSync(scratch, { recursive: true });
});

async function join(name) {
  const { page } = await visit(browser, server.phones, PHONE);
  await page.fill("#name", name);
  await page.click("#join button");
  await page.getByText("You have joined.").waitFor();
  return page;
}

async function vote(phone, letter) {
  await phone.getByRole("button", { name: new RegExp(`^${letter} `) }).click();
  await phone.getByText(`${letter} is saved.`).waitFor();
}

async function press(...keys) {
  for (const key of keys) await projector.keyboard.press(key);
}

/** Waits until the projector shows or announces `text`, and checks its layout. */
async function expectScreen(text) {
  await projector.getByText(text).waitFor();
  assert.deepEqual(await projector.evaluate(findLayoutProblems), []);
}

/** Returns the texts in the box of the first choice: its votes if they are shown, its letter and its text. */
const firstChoice = () => projector.locator('g:has(> g > text:text-is("A")) text').allTextContents();

test("after a rehearsal, the page opens with the QR code and counts those who join", async () => {
  for (const endRehearsal of [() => projector.reload(), () => press("q")]) {
    await press(...KEYS_TO_FIRST_QUESTION, "PageDown");
    await expectScreen("The answer to slide 6");
    await endRehearsal();
    await expectScreen("0 joined");
  }

  ana = await join("Ana");
  ben = await join("Ben");
  await expectScreen("2 joined");
  assert.deepEqual(await accessibilityViolations(projector), []);
});

test("the projector counts votes without their distribution, and a vote survives a reload", async () => {
  await press(...KEYS_TO_FIRST_QUESTION);
  await vote(ana, "B");
  await vote(ana, "C");
  await expectScreen("1 of 2 voted.");
  assert.deepEqual(await firstChoice(), ["A", "Yes, at once"]);

  await ana.reload();
  await ana.getByRole("button", { name: "C No", pressed: true }).waitFor();
  assert.deepEqual(await accessibilityViolations(ana), []);

  await press("q");
  await expectScreen("2 joined");
  await press("PageDown");
  await expectScreen("1 of 2 voted.");
});

test("the slides wait for a killed server, and all pages reconnect", async () => {
  await server.stop();
  await ben.getByText("This phone is offline.").waitFor();
  await press("PageDown", "PageDown");
  await projector.getByText("No connection to the server.").waitFor();

  server = await serveClass();
  await vote(ben, "A");
  await expectScreen("2 of 2 voted.");
});

test("the distribution precedes the answer, after which the question stays closed", async () => {
  await press("PageDown");
  await expectScreen("Voting is closed: 1 for A, 0 for B, 1 for C");
  assert.deepEqual(await firstChoice(), ["1", "A", "Yes, at once"]);
  await ana.getByText("Voting is closed. You chose C.").waitFor();

  await projector.emulateMedia({ reducedMotion: "no-preference" });
  await press("PageDown");
  await expectScreen("The answer to slide 6 is C");
  await ana.getByText("You were right.").waitFor();
  await ben.getByText("You chose A. The answer is C.").waitFor();

  await press("PageUp");
  await ben.getByText("Voting is closed.").waitFor();
});

test("phones follow the teacher to the game and back, and the teacher saves the votes", async () => {
  await press("g");
  await ana.getByText("Ana buys in the west").waitFor();
  await projector.getByRole("link", { name: "Slides" }).click();
  await expectScreen("continues at slide 6");
  await ana.getByText("You chose C.").waitFor();

  const [download] = await Promise.all([projector.waitForEvent("download"), press("v")]);
  assert.match(
    fs.readFileSync(await download.path(), "utf8"),
    /^name,.*\nAna,6,.*,No,true\nBen,6,.*,"Yes, at once",false\n$/,
  );
});

test("going back to a skipped slide opens its question instead of showing its answer", async () => {
  await projector.goto(`${server.address}class#slide=19`);
  await ana.getByText("split 2 + 2.").waitFor();

  await press("PageUp");

  await ana.getByText("split 1 + 3").waitFor();
  await vote(ana, "D");
});
