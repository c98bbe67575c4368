// The overview at the top of a page: a headline, and a captioned cluster diagram for each run. The diagrams show the
// state at the view's current time. At a stop of the tour, that stop chooses their parts and their captions.

import { renderClaim } from "#viewer/captions.mjs";
import { frameAt } from "#viewer/cluster_picture.mjs";
import { describeSaleRule, summarizeRuns, systemTitle } from "#viewer/cluster_scene.mjs";
import { ClusterView } from "#viewer/cluster_view.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { findHighlights, playbackSpeedAt } from "#viewer/playback_speed.mjs";
import { assignFeaturedSale } from "#viewer/seat_sale.mjs";

/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { Overview, OverviewOptions, PlaybackHighlight, SelectOnDiagram } from "#viewer/types/cluster.d.ts" */
/** @import { TonedText } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/** While playback is paused, the messages of this much simulated time, in ms, stay as arrows. */
const STILL_ARROWS_MS = 300;

/**
 * Renders the overview of `runs` into `container`.
 *
 * `view` supplies the time `t` and, for a fixed playback speed, `speed`. `onSelect(run, target, position)`, if given,
 * is called when the user selects a node, link or customer. `seat` is the key of the seat to feature. `heading` is the
 * headline element, which is filled if it is empty.
 * @param {HTMLElement} container
 * @param {OverviewOptions} options
 * @returns {Overview}
 */
export function createOverview(container, { title, runs, view, seat, onSelect = null, heading = buildElement("p") }) {
  const featured = assignFeaturedSale(runs, seat);
  const endTime = featured?.until ?? Infinity;
  const highlights = findHighlights(runs, featured);
  const clusters = runs.map((run) => createFigure(run, view, highlights, onSelect));

  heading.classList.add("headline");
  if (!heading.hasChildNodes()) fillHeadline(heading, { title, runs, view }, endTime);
  const figures = clusters.map(({ figure }) => figure);
  container.replaceChildren(heading, buildElement("div", { class: `clusters n${Math.min(runs.length, 4)}` }, figures));

  let isScheduled = false;
  const paint = () => {
    isScheduled = false;
    for (const cluster of clusters) cluster.paint();
  };
  const invalidate = () => {
    if (!isScheduled) requestAnimationFrame(paint);
    isScheduled = true;
  };
  return { highlights, endTime, invalidate, fit: paint };
}

/**
 * Shows the outcome of a single run. For a comparison, the reader should be able to predict it, so it replaces the
 * title only at the end of the playback, or on request.
 * @param {HTMLElement} heading
 * @param {OverviewOptions} options
 * @param {number} endTime
 */
function fillHeadline(heading, { title, runs, view }, endTime) {
  const showOutcome = () => heading.replaceChildren(summarizeRuns(title, runs));
  if (runs.length === 1) {
    showOutcome();
    return;
  }

  const button = buildElement("button", { type: "button", onclick: showOutcome }, "Show the outcome");
  heading.setAttribute("aria-live", "polite");
  heading.append(`${title} `, button);
  view.onChange(() => {
    if (button.isConnected && view.t >= Math.min(endTime, view.end)) showOutcome();
  });
}

/**
 * @param {Run} run
 * @param {View} view
 * @param {PlaybackHighlight[]} highlights
 * @param {SelectOnDiagram | null} onSelect
 */
function createFigure(run, view, highlights, onSelect) {
  const title = systemTitle(run);
  const cluster = new ClusterView({
    title,
    onSelect: onSelect && ((target, position) => onSelect(run, target, position)),
    targets: ["link", "partition"],
    labelClient: run.scene.featured && (({ name }) => `${name} wants a seat`),
  });
  const caption = buildElement("p", { class: "caption", role: "group", "aria-label": title, "aria-atomic": "true" });
  const figure = buildElement(
    "figure",
    { class: "cluster", "data-system": run.system },
    buildElement("figcaption", {}, title, " ", buildElement("small", {}, describeSaleRule(run))),
    cluster.element,
    caption,
  );

  const paint = () => {
    const panel = view.shownStop?.panels[run.index];
    const frame = frameAt(run, view.t, {
      speed: view.playing ? (view.speed ?? playbackSpeedAt(highlights, view.t)) : 0,
      since: view.playing ? undefined : view.t - STILL_ARROWS_MS,
      showsAllMessages: view.routine,
      showsIdleCustomers: onSelect !== null,
      ...panel,
    });
    const isAside = Boolean(panel) && !panel.claim;
    figure.toggleAttribute("data-dimmed", isAside);
    if (panel) frame.caption = isAside ? [] : [renderClaim(panel.claim, run)];

    // During playback, captions change faster than they can be spoken.
    updateCaption(caption, frame.caption, view.playing ? "off" : "polite");
    cluster.show(frame.diagram);
  };
  return { figure, paint };
}

/**
 * Rewrites a caption only if its text or politeness changes, because a screen reader announces every rewrite.
 * @param {HTMLElement} caption
 * @param {TonedText[]} sentences
 * @param {"off" | "polite"} politeness
 */
function updateCaption(caption, sentences, politeness) {
  const hasSameText = caption.textContent === sentences.map(({ text }) => text).join(" ");
  if (hasSameText && caption.getAttribute("aria-live") === politeness) return;

  const parts = sentences.flatMap(({ text, tone }) => [" ", buildElement("span", { "data-tone": tone }, text)]);
  caption.setAttribute("aria-live", politeness);
  caption.replaceChildren(...parts.slice(1));
}
