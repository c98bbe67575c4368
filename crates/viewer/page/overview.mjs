// The overview at the top of a page: a headline, and a captioned ring diagram for each run. The diagrams show the state
// at the view's current time.
import { buildElement } from "#viewer/elements.mjs";
import { indexMessages } from "#viewer/messages.mjs";
import { animationTimingAt, findHighlights, playbackSpeedAt } from "#viewer/playback_speed.mjs";
import { hitTestRing, layoutRing, nodePairs } from "#viewer/ring_layout.mjs";
import { paintRing, readRingTheme } from "#viewer/ring_painter.mjs";
import { describeSaleRule, indexScene, sceneAt, summarizeRuns, systemTitle } from "#viewer/ring_scene.mjs";
import { assignFeaturedSale } from "#viewer/seat_sale.mjs";

/** @import { RingTheme } from "#viewer/ring_painter.mjs" */
/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { Overview, OverviewOptions, PlaybackHighlight } from "#viewer/types/ring.d.ts" */
/** @import { RingLayout, RingTarget, SelectOnRing } from "#viewer/types/ring.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/**
 * Builds the lookup tables that the ring diagram needs and attaches them to `run`. Returns `run`.
 * @param {Run} run
 */
export function withRingIndexes(run) {
  run.messageIndex ??= indexMessages(run.messages);
  run.scene ??= indexScene(run);
  return run;
}

/**
 * Renders the overview of `runs` into `container`.
 *
 * `view` supplies the time `t` and, for a fixed playback speed, `speed`. `onSelect(run, target, position)`, if given,
 * is called when the user selects a node, link or customer. `seat` is the key of the seat to feature. `heading` is the
 * headline element, which receives a summary of the runs if it is empty.
 * @param {HTMLElement} container
 * @param {OverviewOptions} options
 * @returns {Overview}
 */
export function createOverview(container, { title, runs, view, seat, onSelect = null, heading = buildElement("p") }) {
  const featured = assignFeaturedSale(runs, seat);
  const highlights = findHighlights(runs, featured);
  const rings = runs.map((run) => createRing(run, view, highlights, onSelect));

  heading.classList.add("headline");
  if (!heading.hasChildNodes()) heading.textContent = summarizeRuns(title, runs);
  container.replaceChildren(
    heading,
    buildElement(
      "div",
      { class: `rings n${Math.min(runs.length, 4)}` },
      rings.map(({ container: figure }) => figure),
    ),
  );

  let isScheduled = false;
  const paint = () => {
    isScheduled = false;
    for (const ring of rings) {
      ring.paint();
    }
  };
  const invalidate = () => {
    if (!isScheduled) requestAnimationFrame(paint);
    isScheduled = true;
  };
  const fit = () => {
    for (const ring of rings) {
      ring.fit();
    }
    paint();
  };

  // The room for a ring changes when the question above it is answered, or when its caption needs another line.
  const observer = new ResizeObserver(fit);
  for (const ground of container.querySelectorAll(".ground")) observer.observe(ground);
  return { highlights, endTime: featured?.until ?? Infinity, invalidate, fit };
}

/**
 * @param {Run} run
 * @param {View} view
 * @param {PlaybackHighlight[]} highlights
 * @param {SelectOnRing | null} onSelect
 */
function createRing(run, view, highlights, onSelect) {
  const canvas = buildElement("canvas", {
    role: "img",
    "aria-label": `${systemTitle(run)}: nodes on a ring, and the messages between them. The caption below describes the current state.`,
  });
  const caption = buildElement("p", { class: "caption" });
  const hotspots = buildElement("div", { class: "spots" });
  const figure = buildElement(
    "figure",
    { class: "ring", "data-system": run.system },
    buildElement("figcaption", {}, systemTitle(run), " ", buildElement("small", {}, describeSaleRule(run))),
    buildElement("div", { class: "ground" }, canvas, hotspots),
    caption,
  );

  const context = canvas.getContext("2d");
  /** @type {RingLayout | null} */
  let ring = null;
  /** @type {RingTheme | null} */
  let colours = null;
  const fit = () => {
    const box = canvas.parentElement;
    const width = Math.max(120, box.clientWidth);
    const height = Math.max(120, box.clientHeight);
    const ratio = devicePixelRatio || 1;
    Object.assign(canvas, { width: Math.round(width * ratio), height: Math.round(height * ratio) });
    context.setTransform(ratio, 0, 0, ratio, 0, 0);
    ring = layoutRing(run, width, height);
    colours = readRingTheme(figure);
    if (onSelect) placeHotspots(hotspots, run, ring, onSelect);
  };
  const paint = () => {
    if (!ring) return;
    const timing = { ...animationTimingAt(view.speed ?? playbackSpeedAt(highlights, view.t)), all: view.routine };
    const scene = sceneAt(run, view.t, timing.receiptMs);
    paintRing(context, scene, ring, timing, colours);
    const sentences = scene.caption.flatMap(({ text, tone }) => [
      " ",
      buildElement("span", { "data-tone": tone }, text),
    ]);
    if (caption.textContent !== scene.caption.map(({ text }) => text).join(" ")) {
      caption.replaceChildren(...sentences.slice(1));
    }
  };

  if (onSelect) {
    /** @param {MouseEvent} event */
    const targetAt = (event) => {
      const box = canvas.getBoundingClientRect();
      return hitTestRing(run, ring, event.clientX - box.left, event.clientY - box.top);
    };
    canvas.addEventListener("pointermove", (event) => (canvas.style.cursor = targetAt(event) ? "pointer" : ""));
    canvas.addEventListener("click", (event) => {
      const target = targetAt(event);
      if (target) onSelect(run, target, { x: event.clientX, y: event.clientY });
    });
  }
  return { container: figure, fit, paint };
}

/**
 * Places a button on every node, link and customer, for keyboard access.
 * @param {HTMLElement} hotspots
 * @param {Run} run
 * @param {RingLayout} ring
 * @param {SelectOnRing | null} onSelect
 */
function placeHotspots(hotspots, run, ring, onSelect) {
  const title = systemTitle(run);
  /**
   * @param {string} label
   * @param {RingTarget} target
   * @param {number} x
   * @param {number} y
   * @param {number} size
   */
  const hotspot = (label, target, x, y, size) => {
    const button = buildElement("button", { type: "button", "aria-label": `${title}: ${label}`, title: label });
    Object.assign(button.style, {
      left: `${x - size / 2}px`,
      top: `${y - size / 2}px`,
      width: `${size}px`,
      height: `${size}px`,
    });
    button.addEventListener("click", () => {
      const box = button.getBoundingClientRect();
      onSelect(run, target, { x: box.left + size / 2, y: box.bottom });
    });
    return button;
  };

  const nodes = run.nodes.map((node) => {
    const { x, y } = ring.positions.get(node);
    return hotspot(`node ${run.name(node)}`, { node }, x, y, ring.unit * 2.2);
  });
  const links = nodePairs(run).map((link) => {
    const [a, b] = link.map((end) => ring.positions.get(end));
    return hotspot(
      `link ${link.map(run.name).join(" \u2013 ")}`,
      { link },
      (a.x + b.x) / 2,
      (a.y + b.y) / 2,
      Math.min(24, ring.unit),
    );
  });
  const clients = run.scene.featured
    ? [...ring.clients].map(([client, { x, y }]) =>
        hotspot(`${run.clientName(client)} wants a seat`, { client }, x, y, ring.unit * 1.6),
      )
    : [];
  hotspots.replaceChildren(...nodes, ...links, ...clients);
}
