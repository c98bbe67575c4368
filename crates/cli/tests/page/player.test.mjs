// Browser tests of what all pages share: the player's buttons and keys, the theme, and the playground's invitation.
import assert from "node:assert/strict";
import fs from "node:fs";
import { test } from "node:test";
import { FONT_FAMILY } from "#viewer/svg_tree.mjs";
import { LIGHT_THEME } from "#viewer/theme.mjs";
import { openFile, servePlayground, setUpPlayground, testWithEngine, visit, waitUntil } from "./browser.mjs";
import { pagePath } from "./pages.mjs";

const fixture = setUpPlayground();
const PROJECTOR = /** @type {const} */ ({ viewport: { width: 1280, height: 720 }, reducedMotion: "reduce" });
const PHONE = { ...PROJECTOR, viewport: { width: 390, height: 664 }, hasTouch: true, isMobile: true };

const openPage = (name, options) => openFile(fixture.browser, pagePath(name), { ...PROJECTOR, ...options });
const waitUntilIdle = (page) => waitUntil(page, () => !("busy" in document.documentElement.dataset), null, 120_000);

async function openPlayground(options, engine = "native") {
  const visited = await fixture.visit(engine, { ...PROJECTOR, ...options });
  await waitUntilIdle(visited.page);
  return visited;
}

/** For each page: how to open it, and the element whose text identifies the current stop. */
const PAGES = {
  slides: { open: () => openPage("first-class"), stop: "#announcement", hasAxis: false },
  report: { open: () => openPage("split-brain"), stop: "#stop-text", hasAxis: true },
  "Raft view": { open: () => openPage("split-brain", { hash: "#view=raft&t=0" }), stop: "#raft-now", hasAxis: true },
  lesson: { open: () => openPlayground({ hash: "#lesson=raft-intro" }), stop: ".step-text", hasAxis: false },
  playground: { open: () => openPlayground(), stop: "#now", hasAxis: true },
};

for (const [name, { open, stop, hasAxis }] of Object.entries(PAGES)) {
  test(`${name}: the player has the common buttons, keys and font`, async (t) => {
    const { page, context, errors } = await open();
    t.after(() => context.close());
    const bar = page.locator(".player:visible");
    const press = async (key, selector = stop) => {
      await page.keyboard.press(key);
      return page.locator(selector).textContent();
    };

    const labels = await bar.locator("button").allTextContents();
    assert.deepEqual(labels.slice(0, 3), ["Back", "Next", "Play"]);
    assert.equal(await bar.getByRole("slider").count(), Number(hasAxis));
    assert.equal(await bar.getByRole("button", { name: /^(Previous|Next) event$/ }).count(), hasAxis ? 2 : 0);
    const font = await bar.evaluate((element) => getComputedStyle(element).fontFamily);
    assert.equal(font, FONT_FAMILY.replaceAll("'", '"'));

    const first = await press("ArrowRight");
    const second = await press("PageDown");
    assert.notEqual(second, first);
    assert.equal(await press("ArrowLeft"), first);
    assert.equal(await press("ArrowRight"), second);
    assert.equal(await press("PageUp"), first);

    if (hasAxis) {
      const time = ".player:visible output";
      const before = parseFloat(await page.locator(time).textContent());
      await press("Shift+ArrowRight");
      await press("Shift+ArrowRight");
      assert.ok(parseFloat(await page.locator(time).textContent()) > before);

      // Space must not press the button that was clicked last.
      await bar.getByRole("button", { name: "Next event" }).click();
      assert.equal(await press("Space", ".player:visible .play"), "Pause");
      assert.equal(await press("Space", ".player:visible .play"), "Play");
    } else {
      assert.equal(await press("Space"), second);
    }
    assert.deepEqual(errors, []);
  });
}

test("the stylesheet has the colours of the pictures", () => {
  const css = fs.readFileSync(new URL(import.meta.resolve("#viewer/theme.css")), "utf8");
  const colours = [...css.matchAll(/--(\w+): light-dark\((#\w+),/g)].map(([, name, light]) => [name, light]);
  assert.deepEqual(Object.fromEntries(colours), LIGHT_THEME);
});

test("a slide can be paused, resumed and played again", async (t) => {
  const { page, context } = await openPage("lesson-raft-election", {
    hash: "#slide=2",
    reducedMotion: "no-preference",
  });
  t.after(() => context.close());

  await page.getByRole("button", { name: "Play" }).click();
  await page.getByRole("button", { name: "Pause" }).click();
  const paused = await page.innerHTML("#frame");
  await page.waitForTimeout(100);
  assert.equal(await page.innerHTML("#frame"), paused);

  await page.getByRole("button", { name: "Play" }).click();
  await waitUntil(page, (frame) => document.getElementById("frame").innerHTML !== frame, paused);
});

test("the slides' bar disappears when a key is pressed, and is below the frame on a touch screen", async (t) => {
  const projector = await openPage("first-class");
  t.after(() => projector.context.close());
  const opacity = () => projector.page.locator(".player").evaluate((bar) => getComputedStyle(bar).opacity);
  await projector.page.click("#next");
  assert.equal(await opacity(), "1");
  await projector.page.keyboard.press("PageDown");
  assert.equal(await opacity(), "0");

  const { page, context } = await openPage("first-class", { hasTouch: true, isMobile: true });
  t.after(() => context.close());
  await page.tap("#next");
  assert.match(page.url(), /#slide=(2|1&answer)$/);
  const frame = await page.locator("#frame > svg").boundingBox();
  const bar = await page.locator(".player").boundingBox();
  assert.ok(Math.floor(frame.y + frame.height) <= bar.y);
});

/** Presses Tab until the focus is on a button, and then presses Enter. */
async function pressByKeyboard(button) {
  const { keyboard } = button.page();
  for (let press = 0; press < 100; press++) {
    if (await button.evaluate((element) => element === document.activeElement)) return keyboard.press("Enter");
    await keyboard.press("Tab");
  }
  assert.fail(`Tab does not reach ${button}`);
}

const INPUTS = {
  keyboard: { screen: PROJECTOR, press: pressByKeyboard, pause: (page) => page.keyboard.press("Shift+ArrowRight") },
  touch: { screen: PHONE, press: (button) => button.tap(), pause: (page) => page.tap("#play") },
};

for (const [input, { screen, press, pause }] of Object.entries(INPUTS)) {
  test(`the partition is healed, a node is crashed and a seat is bought by ${input} alone`, async (t) => {
    const { page, context, errors } = await openPlayground(screen);
    t.after(() => context.close());
    const button = (name) => page.getByRole("button", { name, exact: true });
    const fork = async (name) => {
      const count = await page.locator("#runs button").count();
      await press(button(name));
      await page.locator("#runs button").nth(count).waitFor({ state: "attached" });
      await waitUntilIdle(page);
      await pause(page);
    };

    const partition = page.getByRole("button", { name: /^Raft: .*partition/ });
    for (let moment = 0; moment < 3; moment++) await press(button("Next"));
    const healedAt = (await page.textContent("#now")).replace(".", "\\.");
    await fork(await partition.getAttribute("aria-label"));
    assert.match(await page.textContent("#faults"), new RegExp(`from 4\\.000 s to ${healedAt}`));
    await partition.waitFor({ state: "detached" });

    await press(button("Raft: node n2"));
    await fork("crash node");
    assert.match(await page.textContent("#faults"), /crash of n2/);

    await fork("Raft: Ben wants a seat");
    await waitUntil(page, () => location.hash.includes("purchases="));
    assert.deepEqual(errors, []);
  });
}

test("a partition that is healed at its start is removed", async (t) => {
  const { page, context, errors } = await openPlayground({ hash: "#run=seat-14c&seed=7&t=4" });
  t.after(() => context.close());

  await page.getByRole("button", { name: /^Raft: .*partition/ }).click();

  await page.locator("#runs button").nth(1).waitFor();
  assert.equal(await page.locator("#faults li").count(), 0);
  assert.deepEqual(errors, []);
});

for (const engine of ["native", "wasm"]) {
  testWithEngine(engine, "the first screen names schism, invites a click, and links to the class", async (each, t) => {
    const { page, context, errors } = await openPlayground({}, each);
    t.after(() => context.close());
    assert.match(await page.innerText("#site-header"), /^schism/);
    assert.deepEqual(await page.locator(".vote b").allTextContents(), ["A", "B", "C", "D"]);
    assert.match(await page.innerText(".invitation"), /^Click a server, link, partition or customer/);

    await page.getByRole("link", { name: "First class" }).click({ timeout: 120_000 });

    await page.locator("#frame > svg").waitFor();
    assert.deepEqual(errors, []);
  });
}

test("during a class, the link leads the teacher to the votes, and students do not have it", async (t) => {
  const server = await servePlayground("--class", "--address", "127.0.0.1");
  t.after(server.stop);

  const response = await fetch(`${server.address}first-class.html`, { redirect: "manual" });
  assert.equal(response.headers.get("location"), "/class");

  const { page, context } = await visit(fixture.browser, `${server.phones}/playground/`);
  t.after(() => context.close());
  assert.equal(await page.getByRole("link", { name: "First class" }).count(), 0);
});
