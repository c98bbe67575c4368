// The run player at the top of the playground: cluster diagrams, playback controls, and the action menu of nodes and
// links.

import { placeholderRun, withSceneIndexes } from "#viewer/cluster_scene.mjs";
import { inflate } from "#viewer/decode.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { createOverview } from "#viewer/overview.mjs";
import { isMotionAllowed, Player } from "#viewer/playback.mjs";
import { adjacentStepTime, playbackStartTime, SLOW_MOTION_SPEED, stepTimes } from "#viewer/playback_speed.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import { isClientAvailable, seatOnSaleAt } from "#viewer/seat_sale.mjs";
import { View } from "#viewer/view.mjs";
import { Headline } from "./headline.mjs";
import { findMoments } from "./story_moments.mjs";

/** @import { PageData, RunResponse } from "#json" */
/** @import { ElementLookup, MenuAction, Point } from "#viewer/types/dom.d.ts" */
/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { DiagramTarget } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { PlaygroundElements, RunPlayer, RunPlayerOptions } from "./types/page.d.ts" */

export { isMotionAllowed };

const byId = /** @type {ElementLookup<PlaygroundElements>} */ ((id) => document.getElementById(id));

/**
 * Decodes the runs in a response of the engine.
 * @param {RunResponse} response
 */
export async function decodeRuns(response) {
  /** @type {PageData} */
  const page = JSON.parse(await inflate(response.viewer_data));
  return page.systems.map((raw, index) => withSceneIndexes(buildRun(page, raw, index)));
}

/**
 * Returns the number of leading events that two runs share, and the time in ms of the first difference.
 * @param {Run} first
 * @param {Run} second
 */
export function commonEventPrefix({ events: a }, { events: b }) {
  /** @param {number} i */
  const same = (i) =>
    a.t[i] === b.t[i] &&
    a.host[i] === b.host[i] &&
    a.template(i) === b.template(i) &&
    Object.keys(a.tables[a.name(i)].columns).every(
      (field) => HASH_FIELDS.has(field) || a.field(i, field) === b.field(i, field),
    );
  const min = Math.min(a.count, b.count);
  let i = 0;
  while (i < min && same(i)) i += 1;
  return { events: i, until: Math.min(a.t[i] ?? Infinity, b.t[i] ?? Infinity) };
}

/** Event fields that hold hashes. Each run renumbers its hashes, so these fields cannot be compared between runs. */
const HASH_FIELDS = new Set(["payload", "outcome", "state"]);

/**
 * Creates the run player.
 *
 * `getActions(run, target, ms)` returns the actions on a node or link as `{ label, act }`. `onBuy(client, key, ms)` is
 * called when the user makes a customer request a seat. `onSeek(ms)` is called whenever playback or seeking stops.
 * @param {RunPlayerOptions} options
 */
export function createRunPlayer({ getActions, onBuy, onSeek }) {
  const play = byId("play");
  const slow = byId("slow");
  const time = byId("time");
  const now = byId("now");
  const all = byId("all-messages");

  const runPlayer = /** @type {RunPlayer} */ ({
    view: new View(1),
    runs: [],
    overview: null,
    steps: null,
    moments: [],
  });
  runPlayer.player = new Player(runPlayer.view, { highlights: [], endTime: Infinity }, () => {
    play.textContent = runPlayer.player.playing ? "Pause" : "Play";
    if (runPlayer.player.playing) runPlayer.headline.skip(runPlayer.view.t);
    else onSeek(runPlayer.view.t);
  });
  runPlayer.headline = new Headline(() => runPlayer.player.start());

  const updateClock = () => {
    time.value = String(Math.round(runPlayer.view.t));
    now.textContent = `${(runPlayer.view.t / 1000).toFixed(3)} s`;
    time.setAttribute("aria-valuetext", now.textContent);
  };
  /** @param {View} view */
  const follow = (view) =>
    view.onChange(() => {
      runPlayer.overview?.invalidate();
      runPlayer.headline.follow(view.t);
      updateClock();
    });
  /** @param {number} client */
  const buy = (client) => {
    const ms = Math.ceil(runPlayer.view.t);
    runPlayer.player.stop();
    onBuy(client, seatOnSaleAt(runPlayer.runs, ms), ms);
  };
  /**
   * @param {Run} run
   * @param {DiagramTarget} target
   * @param {Point} position
   */
  const onSelect = (run, target, position) => {
    if (target.client !== undefined) return buy(target.client);
    const actions = getActions(run, target, Math.ceil(runPlayer.view.t));
    if (actions.length) openMenu(runPlayer, actions, targetName(run, target), position);
  };

  /** Makes an available customer request a seat, at the site whose name starts with `letter`. */
  runPlayer.buyAt = (letter) => {
    const [run] = runPlayer.runs;
    const site =
      run?.scene.featured && run.sites.find(({ name, clients }) => clients.length && name.startsWith(letter));
    if (site) {
      buy(
        site.clients.find((client) => isClientAvailable(runPlayer.runs, client, runPlayer.view.t)) ?? site.clients[0],
      );
    }
  };

  /**
   * Shows runs from time `t`, or from the start of playback if `t` is null. If `isAsking` is set and the prediction
   * question applies to these runs, asks the question first.
   */
  runPlayer.show = (title, runs, { t = null, autoplay = false, isAsking = false, seat } = {}) => {
    closeMenu();
    runPlayer.player.stop();

    const view = new View(Math.max(...runs.map(({ end }) => end)));
    const isPlaceholder = runs.some(({ note }) => note);
    Object.assign(runPlayer, { runs, view, steps: null });
    runPlayer.overview = createOverview(byId("opening"), {
      title,
      runs,
      view,
      seat,
      onSelect: isPlaceholder ? null : onSelect,
      heading: runPlayer.headline.container,
    });
    const { highlights, endTime } = runPlayer.overview;
    Object.assign(runPlayer.player, { view, highlights, endTime });
    runPlayer.moments = isPlaceholder ? [] : findMoments(runs, runPlayer.overview);

    time.max = String(Math.ceil(view.end));
    view.set({
      t: t ?? (isPlaceholder ? 0 : playbackStartTime(highlights)),
      speed: selectedSpeed(),
      routine: isPressed(all),
    });
    runPlayer.headline.show(runs, title, { endTime: Math.min(endTime, view.end), t: view.t, isAsking });
    follow(view);
    runPlayer.overview.fit();
    updateClock();
    if (autoplay && !isPlaceholder && !runPlayer.headline.isAsking) runPlayer.player.start();
  };

  /** Shows the hosts of runs that have not finished yet. */
  runPlayer.showPlaceholder = (title, sites, systems, end, note) =>
    runPlayer.show(
      title,
      systems.map((system) => withSceneIndexes(placeholderRun(system, sites, end, note))),
    );

  runPlayer.step = (direction) => {
    runPlayer.steps ??= stepTimes(runPlayer.runs);
    runPlayer.seek(adjacentStepTime(runPlayer.steps, runPlayer.view.t, direction));
  };

  runPlayer.seek = (t) => {
    runPlayer.player.stop();
    runPlayer.headline.skip(t);
    runPlayer.view.go(t);
    onSeek(t);
  };

  /** @param {HTMLElement} button */
  const isPressed = (button) => button.getAttribute("aria-pressed") === "true";
  const selectedSpeed = () => (isPressed(slow) ? SLOW_MOTION_SPEED : null);
  all.onclick = () => {
    all.setAttribute("aria-pressed", String(!isPressed(all)));
    runPlayer.view.set({ routine: isPressed(all) });
  };
  play.onclick = () => runPlayer.player.toggle();
  slow.onclick = () => {
    slow.setAttribute("aria-pressed", String(!selectedSpeed()));
    runPlayer.view.set({ speed: selectedSpeed() });
    runPlayer.player.start();
  };
  byId("previous").onclick = () => goToPreviousMoment(runPlayer);
  byId("next").onclick = () => playToNextMoment(runPlayer);
  byId("step-back").onclick = () => runPlayer.step(-1);
  byId("step").onclick = () => runPlayer.step(1);
  time.oninput = () => {
    // Read the slider first, because stopping playback resets it to the current time.
    const t = Number(time.value);
    runPlayer.player.stop();
    runPlayer.headline.skip(t);
    runPlayer.view.go(t);
  };
  time.onchange = () => onSeek(runPlayer.view.t);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => runPlayer.overview?.fit());
  document.addEventListener("keydown", (event) => handleKey(event, runPlayer));
  return runPlayer;
}

/**
 * Plays to the next moment. If playback is already on its way to a moment, it first skips to that one.
 * @param {RunPlayer} runPlayer
 */
function playToNextMoment({ player, view, moments, seek }) {
  if (player.target !== null) seek(player.target);

  const next = moments.find((t) => t > view.t);
  if (next === undefined) return;

  if (isMotionAllowed()) player.playTo(next);
  else seek(next);
}

/** @param {RunPlayer} runPlayer */
function goToPreviousMoment({ player, view, moments, seek }) {
  const previous = moments.findLast((t) => t < view.t) ?? playbackStartTime(player.highlights);
  if (previous < view.t) seek(previous);
}

/**
 * Returns whether a key is meant for the player: it fills most of the window, and no form field has the focus.
 * @param {KeyboardEvent} event
 */
function isPlayerKey({ key, target, ctrlKey, metaKey, altKey }) {
  if (ctrlKey || metaKey || altKey) return false;

  const focused = /** @type {Element} */ (target);
  const isInField = focused.matches("input:not(#time), select");
  const pressesButton = key === " " && focused.matches("button, summary");
  const isInView = byId("first").getBoundingClientRect().bottom > innerHeight / 2;
  return isInView && !isInField && !pressesButton;
}

/**
 * @param {KeyboardEvent} event
 * @param {RunPlayer} runPlayer
 */
function handleKey(event, runPlayer) {
  if (event.key === "Escape") closeMenu();
  if (!isPlayerKey(event)) return;

  if (/^[1-4]$/.test(event.key)) return runPlayer.headline.choose(Number(event.key) - 1);
  if (/^[a-z]$/.test(event.key)) return runPlayer.buyAt(event.key);
  const act = {
    " ": () => runPlayer.player.toggle(),
    ArrowRight: () => runPlayer.step(1),
    ArrowLeft: () => runPlayer.step(-1),
    PageDown: () => playToNextMoment(runPlayer),
    PageUp: () => goToPreviousMoment(runPlayer),
  }[event.key];
  if (!act) return;

  event.preventDefault();
  closeMenu();
  // Page Up from further down can leave the player partly hidden.
  scrollTo({ top: 0 });
  act();
}

/**
 * @param {Run} run
 * @param {DiagramTarget} target
 */
const targetName = (run, { node, link }) => (link ? `the link ${link.map(run.name).join(" \u2013 ")}` : run.name(node));

/**
 * The playback state and the focus at the time the menu opened, which are restored when it closes.
 * @type {{ runPlayer: RunPlayer, wasPlaying: boolean, focus: HTMLElement | null } | null}
 */
let menuState = null;

/**
 * @param {RunPlayer} runPlayer
 * @param {MenuAction[]} actions
 * @param {string} title
 * @param {Point} position
 */
function openMenu(runPlayer, actions, title, position) {
  closeMenu();
  const focus = /** @type {HTMLElement | null} */ (document.activeElement);
  menuState = { runPlayer, wasPlaying: runPlayer.player.playing, focus };
  runPlayer.player.stop();

  const menu = byId("acts");
  const buttons = actions.map(({ label, act }) =>
    buildElement(
      "button",
      {
        type: "button",
        onclick: () => {
          menuState = null;
          menu.hidden = true;
          act();
        },
      },
      label,
    ),
  );
  menu.replaceChildren(
    buildElement("p", {}, `${title}, from ${byId("now").textContent}`),
    ...buttons,
    buildElement("button", { type: "button", class: "link", onclick: closeMenu }, "Cancel"),
  );
  menu.hidden = false;

  const width = menu.offsetWidth;
  const height = menu.offsetHeight;
  const left = Math.min(Math.max(8, position.x - width / 2), innerWidth - width - 8);
  const top = Math.min(Math.max(8, position.y + 8), innerHeight - height - 8);
  Object.assign(menu.style, { left: `${left}px`, top: `${top}px` });
  menu.querySelector("button").focus();
}

function closeMenu() {
  if (!menuState) return;
  const { runPlayer, wasPlaying, focus } = menuState;
  menuState = null;
  byId("acts").hidden = true;
  focus?.focus?.({ preventScroll: true });
  if (wasPlaying) runPlayer.player.start();
}

document.addEventListener("pointerdown", ({ target }) => {
  const isInMenu = target instanceof Element && target.closest("#acts");
  if (!isInMenu) closeMenu();
});
