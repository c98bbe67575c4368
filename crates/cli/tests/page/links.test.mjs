// Browser tests of copied links, which must open the same run on a student's device.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { schismBinary, servePlayground, setUpPlayground, visit, waitUntil } from "./browser.mjs";

const fixture = setUpPlayground();
const CLASS_OPTIONS = ["--class", "--address", "127.0.0.1"];

async function serve(t, ...options) {
  const server = await servePlayground(...options);
  t.after(server.stop);
  return server;
}

async function open(t, address) {
  const { page, context } = await visit(fixture.browser, address, {
    reducedMotion: "reduce",
    permissions: ["clipboard-read", "clipboard-write"],
  });
  t.after(() => context.close());
  return page;
}

async function copyLink(page) {
  await page.getByRole("button", { name: "Copy the link" }).click();
  await page.getByRole("button", { name: "Copied", exact: true }).waitFor();
  return page.evaluate(() => navigator.clipboard.readText());
}

async function stateOf(page) {
  await page.waitForSelector(".raft-sentence");
  return page.locator(".raft-sentence, .raft [data-node], .raft-logs, #raft-now, #verdicts code").allTextContents();
}

/** Forks and extends a run on `server`, and asserts that its link opens the same step at `siteUrl`. */
async function assertForkOpensAt(t, server, siteUrl) {
  const page = await open(t, `${server.address}#raft`);
  await page.getByRole("button", { name: "Raft view: node n1" }).click();
  await page.getByRole("button", { name: "Crash n1" }).click();
  await page.getByText(/^Forked/).waitFor();
  await page.keyboard.press("End");
  await page.click("#raft-step");
  await waitUntil(page, () => location.hash.includes("duration_ms=60000"));
  const link = await copyLink(page);
  assert.ok(link.startsWith(`${siteUrl}#`), link);
  assert.deepEqual(await stateOf(await open(t, link)), await stateOf(page));
}

test("with --site-url, links to a fork, a lesson and a sale open on the static site", async (t) => {
  const siteUrl = fixture.siteUrl();
  const playgroundUrl = fixture.addressOf("wasm");
  const server = await serve(t, "--site-url", siteUrl);
  await assertForkOpensAt(t, server, playgroundUrl);
  assert.equal(
    await copyLink(await open(t, `${server.address}#lesson=raft-intro&student=ada`)),
    `${playgroundUrl}#lesson=raft-intro`,
  );
  const game = await serve(t, "--site-url", siteUrl, ...CLASS_OPTIONS);
  const projector = await open(t, `${game.address}game`);
  await projector.click("#bots");
  await projector.getByText("Players: ").waitFor();
  await projector.click("#begin-dual-primary");
  await projector.getByText(": sold to").waitFor();
  await projector.click("#end");
  const link = await copyLink(projector);
  assert.ok(link.startsWith(`${playgroundUrl}#toml=`), link);
  await (await open(t, link)).locator("#verdicts .pass").first().waitFor();
  assert.equal(
    (await fetch(`${game.phones}/playground/`)).status,
    404,
    "the phones need no playground from the teacher",
  );
});

test("with only --class, links open at the phones' address, which has no teacher's controls and requires the code", async (t) => {
  const server = await serve(t, ...CLASS_OPTIONS);
  await assertForkOpensAt(t, server, `${server.phones}/playground/`);
  for (const path of ["/", "/ask", "/class", "/wrong/playground/", `${server.phones}/playground/class`]) {
    assert.equal((await fetch(new URL(path, server.phones))).status, 404, path);
  }
});

test("a page repeats a request that a busy server rejected", async (t) => {
  const page = await open(t, `${fixture.addressOf("native")}#lessons`);
  await page.route("**/ask", (route) => route.fulfill({ status: 503, json: { kind: "refused", message: "busy" } }), {
    times: 1,
  });
  await page.getByRole("link", { name: /^Raft 0/ }).click();
  await page.getByRole("button", { name: "Next" }).waitFor();
});

test("a link that only this computer can open says so, and a page without a clipboard shows its link", async (t) => {
  const page = await open(t, `${fixture.addressOf("native")}#lessons`);
  await page.getByRole("button", { name: "Copy the link" }).click();
  await page.getByText("Copied (this computer only)").waitFor();
  await page.evaluate(() => Reflect.deleteProperty(Navigator.prototype, "clipboard"));
  const shown = page.waitForEvent("dialog").then((dialog) => dialog.dismiss().then(() => dialog.defaultValue()));
  await page.getByRole("button", { name: /^Cop/ }).click();
  assert.equal(await shown, page.url());
});

test("an invalid site URL is rejected with an example", () => {
  for (const url of ["example.edu/schism", "file:///site/", "https://", "https://example.edu/#raft"]) {
    const { status, stderr } = spawnSync(schismBinary, ["playground", "--port", "0", "--site-url", url], {
      encoding: "utf8",
      timeout: 30_000,
    });
    assert.equal(status, 64, url);
    assert.match(stderr, /such as https:/);
  }
});
