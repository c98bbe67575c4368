// Browser tests of the HTML viewer, opened from disk.
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { after, before, test } from "node:test";
import { accessibilityViolations, launchBrowser, openFile, waitUntil } from "./browser.mjs";
import { pagePath, pagesDir, readJsonLines } from "./pages.mjs";

let browser;
before(async () => (browser = await launchBrowser()));
after(() => browser?.close());

const openSplitBrain = (options) => openFile(browser, pagePath("split-brain"), options);
const viewOf = (page) =>
  page.evaluate(() => {
    const { from, until, t, node, operation, stop, routine } = schism.view;
    return { from, until, t, node, operation, stop, routine };
  });
/** Waits for two animation frames, by which time pending changes are drawn. */
const waitForRedraw = (page) =>
  page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
const pixels = (page, pane) =>
  page.evaluate((index) => document.querySelectorAll(".stage")[index].querySelector("canvas").toDataURL(), pane);

test("the viewer opens from disk without errors or network requests", async () => {
  const { context, errors, requests } = await openSplitBrain();
  assert.deepEqual(errors, []);
  assert.deepEqual(
    requests.filter((url) => !url.startsWith("file:") && !url.startsWith("blob:") && !url.startsWith("data:")),
    [],
  );
  assert.equal(requests.length, 1);
  await context.close();
});

test("the verdicts match the command's output", async () => {
  const { page, context } = await openSplitBrain();
  const outcomes = readJsonLines("split-brain").filter(({ kind }) => kind === "outcome");
  for (const outcome of outcomes) {
    const card = page.locator(`.card[data-system="${outcome.system}"]`);
    assert.equal(await card.getAttribute("data-verdict"), outcome.verdict);
    assert.match(await card.locator(".badge").textContent(), new RegExp(`${outcome.verdict}, as expected`));
    assert.equal(await card.locator(".digest code").getAttribute("title"), outcome.digest);
    const witness = outcome.violations.find(({ check }) => check === "split_brain");
    if (witness) {
      assert.ok(
        (await card.locator("blockquote").textContent()).includes(witness.certificate.explanation.replace(/\.$/, "")),
      );
    }
  }
  assert.equal(outcomes.length, 2);
  assert.equal(await page.locator("#command").textContent(), "cargo run -- compare split-brain --seed 7 --sim turmoil");
  await context.close();
});

test("a note explains why Raft's minority was not served", async () => {
  const { page, context } = await openSplitBrain();
  const note = await page.locator('.pane[data-system="raft"] .refusal').textContent();
  assert.match(note, /2 of 5 voters, and a commit needs a quorum \(a majority\) of 3.*received no acknowledgement/);
  await context.close();
});

test("a comparison shows its outcome only on request or at the end", async () => {
  const reveals = [(page) => page.getByText("Show the outcome").click(), (page) => page.locator("#time").fill("14000")];
  for (const reveal of reveals) {
    const { page, context } = await openFile(browser, pagePath("seat-14c"), { reducedMotion: "reduce" });
    assert.doesNotMatch(await page.locator("#opening").innerText(), /twice/);
    assert.ok((await page.locator(".top").boundingBox()).y >= page.viewportSize().height);

    await reveal(page);
    assert.match(await page.locator(".headline").innerText(), /Dual-primary sold seat 14C twice/);
    await context.close();
  }
});

test("captions are announced only while playback is paused", async () => {
  const { page, context } = await openSplitBrain({ hash: "#t=1" });
  for (const politeness of ["off", "polite"]) {
    await page.click("#play");
    await waitForRedraw(page);
    assert.equal(await page.locator(`.caption[aria-live=${politeness}]`).count(), 2);
  }
  await context.close();
});

test("hovering shows a cursor in both panes and describes the item under the pointer", async () => {
  const { page, context } = await openSplitBrain({ hash: "#t=8.5&zoom=8.36-8.77" });
  const before = await pixels(page, 1);
  const box = await page.locator(".stage canvas").first().boundingBox();
  await page.mouse.move(box.x + box.width * 0.6, box.y + 150);
  await waitForRedraw(page);
  assert.notEqual(await pixels(page, 1), before);
  assert.match(await page.locator(".under").first().textContent(), /^8\.\d{3} s/);
  await context.close();
});

test("a click sets the time and updates the inspector", async () => {
  const { page, context } = await openSplitBrain({ hash: "#t=8&zoom=7-9" });
  const box = await page.locator(".stage canvas").first().boundingBox();
  await page.mouse.click(box.x + box.width * 0.7, box.y + 60);
  const { t } = await viewOf(page);
  assert.ok(t > 8200, `${t}`);
  assert.ok(t < 8600, `${t}`);
  await waitUntil(
    page,
    (text) => [...document.querySelectorAll(".panel h3")].every((title) => title.textContent === text),
    `State at ${(t / 1000).toFixed(3)} s`,
  );
  await context.close();
});

test("dragging pans, and Ctrl with the wheel zooms", async () => {
  const { page, context } = await openSplitBrain({ hash: "#t=8&zoom=7-9" });
  const box = await page.locator(".stage canvas").first().boundingBox();
  const x = box.x + box.width / 2;
  const y = box.y + 120;
  await page.mouse.move(x, y);
  await page.mouse.down();
  await page.mouse.move(x - 100, y, { steps: 4 });
  await page.mouse.up();
  const panned = await viewOf(page);
  assert.ok(panned.from > 7100);
  assert.ok(Math.abs(panned.until - panned.from - 2000) < 1);
  await page.keyboard.down("Control");
  await page.mouse.wheel(0, -200);
  await page.keyboard.up("Control");
  await waitUntil(page, (width) => schism.view.until - schism.view.from < width, 1900);
  await context.close();
});

test("the player steps, seeks and plays, and the inspector follows", async () => {
  const { page, context } = await openSplitBrain({ hash: "#t=8.45" });
  await page.locator("#step").click();
  const { t } = await viewOf(page);
  assert.ok(t > 8450);
  assert.ok(t < 8500);
  assert.match(await page.locator("#said").textContent(), /^8\.4\d\d s/);
  await page.locator("#time").fill("9000");
  assert.equal((await viewOf(page)).t, 9000);
  await waitUntil(page, () => document.querySelector(".panel h3").textContent === "State at 9.000 s");
  // In the second pane, split-brain leaves different values in the stores of n1 and n3.
  assert.ok((await page.locator('.pane[data-system="dual-primary"] tr.differ').count()) > 0);
  assert.equal(await page.locator('.pane[data-system="raft"] tr.differ').count(), 0);
  await page.locator("#play").click();
  await waitUntil(page, () => schism.view.t > 9005);
  await page.locator("#play").click();
  await context.close();
});

test("selecting an operation shows its waterfall", async () => {
  const { page, context } = await openSplitBrain({ hash: "#op=257" });
  await waitUntil(page, () => document.querySelectorAll(".life:not(:empty)").length === 2);
  const [raft, pair] = await page.locator(".life").allTextContents();
  assert.match(raft, /^#257 of client 3, cas k3 250->257, issued at 6\.74 s, took 1\.68 s and was served\./);
  assert.match(
    raft,
    /queued behind the client's previous operation.*request to n5.*waits for (replication|confirmation).*response from n5/,
  );
  assert.match(pair, /request to n3.*n3 processes the request.*response from n3/);
  await page.keyboard.press("Escape");
  await waitUntil(page, () => document.querySelectorAll(".life:not(:empty)").length === 0);
  await context.close();
});

test("the URL fragment and the view stay in sync", async () => {
  const { page, context } = await openSplitBrain({ hash: "#t=8.45&node=n4&op=341&zoom=8.2-8.9" });
  assert.deepEqual(await viewOf(page), {
    from: 8200,
    until: 8900,
    t: 8450,
    node: 4,
    operation: 341,
    stop: null,
    routine: false,
  });
  await page.keyboard.press("-");
  await waitUntil(page, () => !location.hash.includes("zoom=8.2-8.9"));
  assert.match(await page.evaluate(() => location.hash), /^#t=8.45&node=n4&op=341&zoom=/);
  await context.close();
});

test("every control has a keyboard shortcut", async () => {
  const { page, context } = await openSplitBrain();
  const initial = await viewOf(page);
  await page.keyboard.press("+");
  const zoomed = await viewOf(page);
  assert.ok(zoomed.until - zoomed.from < initial.until - initial.from);
  await page.keyboard.press("d");
  assert.ok((await viewOf(page)).from > zoomed.from);
  await page.keyboard.press("0");
  assert.equal((await viewOf(page)).until, initial.until);
  await page.keyboard.press("Shift+ArrowRight");
  assert.ok((await viewOf(page)).t > initial.t);
  await page.keyboard.press("h");
  assert.equal((await viewOf(page)).routine, true);
  await page.keyboard.press("?");
  assert.equal(await page.locator("#help").isVisible(), true);
  await page.keyboard.press("Escape");
  await page.keyboard.press("/");
  assert.equal(await page.evaluate(() => document.activeElement.id), "search");
  await page.keyboard.type("#341");
  await page.keyboard.press("Enter");
  assert.equal((await viewOf(page)).operation, 341);
  await context.close();
});

test("filters hide messages and report how many", async () => {
  const { page, context } = await openSplitBrain({ hash: "#t=5&zoom=4.8-5.2" });
  const counts = page.locator(".counts").first();
  assert.match(
    await counts.textContent(),
    /shown as arrows\. \d+ heartbeats and AppendEntries that had no effect are collapsed\./,
  );
  await page.locator(".menu summary").click();
  await page.locator('[data-kind="append_entries"]').uncheck();
  await waitForRedraw(page);
  assert.match(await counts.textContent(), /\d+ are hidden by the filters/);
  await page.locator("#all").click();
  await waitForRedraw(page);
  assert.match(await counts.textContent(), /shown as counts over time: zoom in for arrows/);
  await context.close();
});

test("the theme follows the system preference and can be toggled", async () => {
  const { page, context } = await openSplitBrain({ colorScheme: "dark" });
  const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const dark = await background();
  const darkPixels = await pixels(page, 0);
  await page.locator("#theme").click();
  await waitForRedraw(page);
  assert.equal(await background(), "rgb(255, 255, 255)");
  assert.notEqual(dark, await background());
  assert.notEqual(await pixels(page, 0), darkPixels);
  await context.close();
});

test("the viewer meets WCAG AA in both themes", async () => {
  for (const colorScheme of ["light", "dark"]) {
    const { page, context } = await openSplitBrain({ colorScheme, hash: "#t=8.682&node=n4" });
    await page.keyboard.press("3");
    await page.locator(".menu summary").click();
    for (const details of await page.locator("#tables > details > summary").all()) await details.click();
    assert.deepEqual(await accessibilityViolations(page), [], colorScheme);
    await context.close();
  }
});

test("the viewer fits a narrow screen and prints", async () => {
  const { page, context, errors } = await openSplitBrain({ viewport: { width: 420, height: 900 } });
  assert.ok((await page.evaluate(() => document.scrollingElement.scrollWidth)) <= 420);
  await page.emulateMedia({ media: "print" });
  assert.equal(await page.locator("footer.player").isVisible(), false);
  assert.equal(await page.locator(".cluster svg:visible").count(), 2);
  // The browser renders no frame between `beforeprint` and printing. The event handler must therefore draw the
  // timelines and open the tables synchronously.
  const inked = await page.evaluate(() => {
    dispatchEvent(new Event("beforeprint"));
    /** @type {HTMLCanvasElement} */
    const canvas = document.querySelector(".stage canvas");
    const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
    return {
      ink: data.filter((value, i) => i % 4 === 3 && value > 0).length,
      closed: document.querySelectorAll("#tables details:not([open])").length,
    };
  });
  assert.ok(inked.ink > 5000, `${inked.ink} pixels`);
  assert.equal(inked.closed, 0);
  await page.evaluate(() => dispatchEvent(new Event("afterprint")));
  assert.ok((await page.pdf()).length > 10000);
  assert.deepEqual(errors, []);
  await context.close();
});

/** Returns the visible range between the tour and the player, and the extent of a timeline, in viewport pixels. */
const visibleArea = (page, system) =>
  page.evaluate((name) => {
    const [tour, player, stage] = [".tour", "footer.player", `.pane[data-system="${name}"] .stage`].map((item) =>
      document.querySelector(item).getBoundingClientRect(),
    );
    return { from: Math.max(0, tour.bottom), until: player.top, top: stage.top, bottom: stage.bottom };
  }, system);

/** Starts recording all text drawn on canvases, with bounding boxes, in `globalThis.writing`. */
const recordCanvasText = (page) =>
  page.evaluate(() => {
    globalThis.writing = [];
    const { fillText } = CanvasRenderingContext2D.prototype;
    CanvasRenderingContext2D.prototype.fillText = function write(text, x, y) {
      const width = this.measureText(text).width;
      const left = { left: x, right: x - width, center: x - width / 2 }[this.textAlign] ?? x;
      globalThis.writing.push({
        text,
        pane: this.canvas.closest(".pane")?.getAttribute("data-system"),
        left,
        right: left + width,
        top: y - 9,
        bottom: y + 2,
      });
      fillText.call(this, text, x, y);
    };
  });

test("the timeline starts within one screen of the summary, and the legend is open if there is room", async () => {
  /** @type {[number, number, boolean][]} */
  const cases = [
    [1280, 800, false],
    [390, 844, false],
    [1600, 1300, true],
  ];
  for (const [width, height, open] of cases) {
    const { page, context } = await openSplitBrain({ viewport: { width, height } });
    await page.evaluate(() => document.querySelector(".top").scrollIntoView());
    assert.equal(
      await page.evaluate(() => document.querySelector(".legend").hasAttribute("open")),
      open,
      `${width} x ${height}`,
    );
    const { top, until: bottom } = await visibleArea(page, "raft");
    if (width > 640) assert.ok(bottom - top > 150, `${bottom - top} pixels of the timeline are visible`);
    // A closed legend is above the first timeline, not beside it.
    const legend = await page.locator(".legend").boundingBox();
    const pane = await page.locator(".pane").first().boundingBox();
    assert.ok(legend.y + legend.height <= pane.y);
    assert.ok(Math.abs(legend.x - pane.x) < 2);
    await context.close();
  }
});

test("a single run opens at its violation, and its log can be searched and filtered by node", async () => {
  const { page, context, errors } = await openFile(browser, pagePath("violation"));
  const first = readJsonLines("violation").at(-1).violations[0].certificate.at_ns;
  assert.equal((await viewOf(page)).t, first / 1e6);
  assert.match(await page.locator(".log-line[aria-current]").getAttribute("class"), /violation/);
  await page.locator("#log-query").fill("PUT k0");
  await page.locator("#log-node").selectOption("4");
  const lines = await page.locator(".log-line:not(.violation)").allTextContents();
  assert.ok(lines.length > 2, lines.join("\n"));
  assert.ok(
    lines.every((line) => /put k0.* n4/.test(line)),
    lines.join("\n"),
  );
  await page.locator(".log-line").first().click();
  assert.ok((await viewOf(page)).t < first / 1e6);
  assert.deepEqual(errors, []);
  assert.deepEqual(await accessibilityViolations(page), []);
  await context.close();
});

test("a failure of Raft opens with the rule, steps and logs that the terminal shows", async () => {
  const { page, context, errors } = await openFile(browser, pagePath("explained"));
  const withoutSpaces = (text) => text.replace(/\s/g, "").toLowerCase();
  const printed = withoutSpaces(fs.readFileSync(pagePath("explained").replace(/html$/, "txt"), "utf8"));

  for (const selector of [".broken-rule", ".steps td:last-child", ".logs tr"]) {
    const shown = page.locator(`#certificate ${selector}`);
    assert.ok((await shown.first().boundingBox()).y < page.viewportSize().height, selector);
    for (const text of await shown.allTextContents()) assert.ok(printed.includes(withoutSpaces(text)), text);
  }
  assert.deepEqual(errors, []);
  assert.deepEqual(await accessibilityViolations(page), []);
  await context.close();
});

test("a failing run opens with its certificate and the history of its key, and a passing run does not", async () => {
  const { page, context, errors } = await openFile(browser, pagePath("violation"));
  const certificates = readJsonLines("violation")
    .at(-1)
    .violations.map(({ certificate }) => certificate);
  const textsOf = (selector) => page.locator(`#certificate ${selector}`).allTextContents();
  for (const index of [0, certificates.length - 1]) {
    if (index) await page.locator("#certificate select").selectOption({ index });
    const { explanation, operations } = certificates[index];
    assert.deepEqual(await textsOf(".explanation"), [explanation]);
    assert.deepEqual((await textsOf(".cited button")).sort(), operations.map((id) => `#${id}`).sort());
    assert.ok(
      (await page.locator("#certificate :is(.evidence, .cited)").first().boundingBox()).y < page.viewportSize().height,
    );
  }
  while ((await textsOf(".gap")).length) await page.locator("#certificate .gap button").first().click();
  const onKey = await page.evaluate(
    (id) => schism.runs[0].operations.filter(({ key }) => key === schism.runs[0].byId.get(id).key).map(({ id }) => id),
    certificates.at(-1).operations[0],
  );
  assert.deepEqual(
    await textsOf("td button"),
    onKey.map((id) => `#${id}`),
  );
  await page.locator("#certificate td button").first().click();
  assert.deepEqual((await viewOf(page)).operation, onKey[0]);
  assert.deepEqual(errors, []);
  await context.close();
  const passing = await openFile(browser, pagePath("chaos"));
  assert.equal(await passing.page.locator("#certificate").isVisible(), false);
  await passing.context.close();
});

test("a search result is scrolled into view", async () => {
  for (const viewport of [
    { width: 1280, height: 800 },
    { width: 390, height: 844 },
  ]) {
    const { page, context } = await openSplitBrain({ viewport });
    for (const text of ["#341", "n5", "m4.17"]) {
      await page.locator("#search").fill(text);
      const [, system] =
        / ([\w-]+): /.exec(await page.locator("#results li").last().textContent()) ??
        assert.fail(`${text}: nothing found`);
      await page.locator("#results button").last().click();
      await waitForRedraw(page);
      const { from, until: bottom, top, bottom: end } = await visibleArea(page, system);
      assert.ok(top < bottom - 40, `${text}: the timeline spans ${top} to ${end}, visible range ${from} to ${bottom}`);
      assert.ok(end > from + 40, `${text}: the timeline spans ${top} to ${end}, visible range ${from} to ${bottom}`);
      assert.equal(await page.locator("#results").isVisible(), false, "the result list is closed");
      if (text !== "#341") continue;
      // The row of the operation's client must be visible too.
      const row = await page.evaluate((name) => {
        const run = schism.runs.find((item) => item.system === name);
        const clients = run.sites.flatMap((site) => site.clients);
        return clients.indexOf(run.byId.get(341).client);
      }, system);
      const rows = await page.evaluate(
        (name) => document.querySelector(`.pane[data-system="${name}"] canvas`).getBoundingClientRect().bottom,
        system,
      );
      const charts = 4 * 48;
      const y = rows - charts - 14 - (6 - row) * 15;
      assert.ok(y > from, `the client's row is at ${y}, visible range ${from} to ${bottom}`);
      assert.ok(y < bottom, `the client's row is at ${y}, visible range ${from} to ${bottom}`);
    }
    await context.close();
  }
});

test("the time axis has at least three labels at every zoom level", async () => {
  for (const width of [390, 1280]) {
    const { page, context } = await openSplitBrain({ viewport: { width, height: 800 } });
    await recordCanvasText(page);
    /** @type {[string, number][]} */
    const cases = [
      ["8.45-8.454", 3],
      ["8.4-8.51", 3],
      ["8.36-8.77", 3],
      ["3-4.05", 3],
      ["5-15", 3],
      ["0-26", 3],
    ];
    for (const [zoom, min] of cases) {
      // Simulate the race with the timer that rewrites the URL shortly after every view change.
      await page.evaluate((hash) => {
        const before = location.hash;
        globalThis.writing.length = 0;
        location.hash = hash;
        history.replaceState(null, "", before);
      }, `#t=8.45&zoom=${zoom}`);
      // A busy machine may render several frames before it fires `hashchange`.
      await waitUntil(page, (zoom) => `${schism.view.from / 1000}-${schism.view.until / 1000}` === zoom, zoom);
      await waitForRedraw(page);
      const times = await page.evaluate(() =>
        globalThis.writing.filter(({ text, pane }) => pane === "raft" && /^[\d.]+ s$/.test(text)).slice(-12),
      );
      const texts = [...new Set(times.map(({ text }) => text))];
      assert.ok(texts.length >= min, `${zoom} s at ${width}: ${texts}`);
    }
    await context.close();
  }
});

test("the conflict label does not overlap other text", async () => {
  for (const width of [390, 1280, 1600]) {
    const { page, context } = await openSplitBrain({ viewport: { width, height: 900 } });
    await recordCanvasText(page);
    await page.keyboard.press("3");
    await waitForRedraw(page);
    const all = (await page.evaluate(() => globalThis.writing)).filter(({ pane }) => pane === "dual-primary");
    const last = all.findLastIndex(({ text }) => text.includes("✗"));
    assert.match(all[last].text, /^put k0=300 {2}✗ {2}put k0=221$/);
    const callout = {
      left: all[last].left - 5,
      right: all[last].right + 5,
      top: all[last].top - 3,
      bottom: all[last].bottom + 3,
    };
    // The text drawn earlier in the same frame, starting from the fault label.
    const frame = all.slice(
      all.findLastIndex(({ text }, index) => index < last && text.includes("partition")),
      last,
    );
    const covered = frame.filter(
      ({ left, right, top, bottom }) =>
        left < callout.right && callout.left < right && top < callout.bottom && callout.top < bottom,
    );
    assert.deepEqual(covered, [], `${width}`);
    assert.ok(frame.length > 10);
    await context.close();
  }
});

test("the content security policy blocks injected scripts and network requests", async () => {
  const name = [
    '<img src=x onerror="globalThis.harmed = 1">',
    "<script>globalThis.harmed = 1</script>",
    '<script src="data:text/javascript,globalThis.harmed = 1"></script>',
  ].join("");
  const file = path.join(pagesDir, "hostile.html");
  // Simulate a missing escape by inserting the name as markup.
  const html = fs.readFileSync(pagePath("split-brain"), "utf8").replace(/<h1>[^<]*<\/h1>/, `<h1>${name}</h1>`);
  assert.ok(html.includes(name));
  fs.writeFileSync(file, html);
  const { page, context, errors } = await openFile(browser, file);
  await page.keyboard.press("3");
  await waitUntil(page, () => schism.view.stop === 2);
  const reached = await page.evaluate(() =>
    fetch("https://example.com/").then(
      () => true,
      () => false,
    ),
  );
  assert.equal(reached, false);
  assert.equal(await page.evaluate(() => globalThis.harmed), undefined);
  const refused = (pattern) =>
    errors.filter((error) => /Content Security Policy/.test(error) && pattern.test(error)).length;
  assert.ok(refused(/inline script/) >= 1, errors.join("\n"));
  assert.ok(refused(/inline event handler/) >= 1, errors.join("\n"));
  assert.ok(refused(/connect/i) >= 1, errors.join("\n"));
  await context.close();
});

test("the tour, search, theme, tables and printing do not violate the content security policy", async () => {
  const { page, context, errors } = await openSplitBrain();
  for (const key of ["1", "2", "3", "4", "5", "6", "t", "h", "?", "Escape"]) await page.keyboard.press(key);
  await page.locator("#search").fill("n4");
  await page.locator("#results button").first().click();
  for (const details of await page.locator("#tables > details > summary").all()) await details.click();
  await page.evaluate(() => dispatchEvent(new Event("beforeprint")));
  await waitForRedraw(page);
  assert.deepEqual(errors, []);
  // Colours set through the `style` property are applied.
  await context.close();
});

test("a one-minute chaos run opens and can be zoomed", async () => {
  const file = pagePath("chaos");
  assert.ok(fs.statSync(file).size < 10_000_000);
  const { page, context, errors, duration } = await openFile(browser, file);
  const frames = await page.evaluate(async () => {
    const times = [];
    for (let i = 0; i < 20; i++) {
      const startTime = performance.now();
      schism.view.zoom(i < 10 ? 0.8 : 1.25, 20000);
      await new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)));
      times.push(performance.now() - startTime);
    }
    return times.sort((a, b) => a - b);
  });
  console.log(
    `chaos: ${Math.round(fs.statSync(file).size / 1024)} KiB, open in ${Math.round(duration)} ms, two frames in ${Math.round(frames[10])} ms (median)`,
  );
  assert.match(await page.locator(".counts").textContent(), /^[\d,]+ messages in view/);
  assert.deepEqual(errors, []);
  await context.close();
});
