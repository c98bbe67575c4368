// The ring player at the top of the playground: ring diagrams, playback controls, and the action menu of nodes and
// links.
import { inflate } from "#viewer/decode.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { createOverview } from "#viewer/overview.mjs";
import { isMotionAllowed, Player } from "#viewer/playback.mjs";
import { adjacentStepTime, playbackStartTime, SLOW_MOTION_SPEED, stepTimes } from "#viewer/playback_speed.mjs";
import { placeholderRun, withRingIndexes } from "#viewer/ring_scene.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import { isClientAvailable, seatOnSaleAt } from "#viewer/seat_sale.mjs";
import { View } from "#viewer/view.mjs";
import { Headline } from "./headline.mjs";
import { findMoments } from "./story_moments.mjs";

/** @import { PageData } from "#viewer/types/data.d.ts" */
/** @import { ElementLookup, MenuAction, Point } from "#viewer/types/dom.d.ts" */
/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { RingTarget } from "#viewer/types/ring.d.ts" */
/** @import { RunResponse } from "./types/engine.d.ts" */
/** @import { PlaygroundElements, RingPlayer, RingPlayerOptions } from "./types/page.d.ts" */

export { isMotionAllowed };

const byId = /** @type {ElementLookup<PlaygroundElements>} */ ((id) => document.getElementById(id));

/**
 * Decodes the runs in a response of the engine.
 * @param {RunResponse} response
 */
export async function decodeRuns(response) {
  /** @type {PageData} */
  const page = JSON.parse(await inflate(response.viewer_data));
  return page.systems.map((raw, index) => withRingIndexes(buildRun(page, raw, index)));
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
 * Creates the ring player.
 *
 * `getActions(run, target, ms)` returns the actions on a node or link as `{ label, act }`. `onBuy(client, key, ms)` is
 * called when the user makes a customer request a seat. `onSeek(ms)` is called whenever playback or seeking stops.
 * @param {RingPlayerOptions} options
 */
export function createRingPlayer({ getActions, onBuy, onSeek }) {
  const play = byId("play");
  const slow = byId("slow");
  const time = byId("time");
  const now = byId("now");
  const all = byId("all-messages");

  const ringPlayer = /** @type {RingPlayer} */ ({
    view: new View(1),
    runs: [],
    overview: null,
    steps: null,
    moments: [],
  });
  ringPlayer.player = new Player(ringPlayer.view, { highlights: [], endTime: Infinity }, () => {
    play.textContent = ringPlayer.player.playing ? "Pause" : "Play";
    if (ringPlayer.player.playing) ringPlayer.headline.skip(ringPlayer.view.t);
    else onSeek(ringPlayer.view.t);
  });
  ringPlayer.headline = new Headline(() => ringPlayer.player.start());

  const updateClock = () => {
    time.value = String(Math.round(ringPlayer.view.t));
    now.textContent = `${(ringPlayer.view.t / 1000).toFixed(3)} s`;
    time.setAttribute("aria-valuetext", now.textContent);
  };
  /** @param {View} view */
  const follow = (view) =>
    view.onChange(() => {
      ringPlayer.overview?.invalidate();
      ringPlayer.headline.follow(view.t);
      updateClock();
    });
  /** @param {number} client */
  const buy = (client) => {
    const ms = Math.ceil(ringPlayer.view.t);
    ringPlayer.player.stop();
    onBuy(client, seatOnSaleAt(ringPlayer.runs, ms), ms);
  };
  /**
   * @param {Run} run
   * @param {RingTarget} target
   * @param {Point} position
   */
  const onSelect = (run, target, position) => {
    if (target.client !== undefined) return buy(target.client);
    const actions = getActions(run, target, Math.ceil(ringPlayer.view.t));
    if (actions.length) openMenu(ringPlayer, actions, targetName(run, target), position);
  };

  /** Makes an available customer request a seat, at the site whose name starts with `letter`. */
  ringPlayer.buyAt = (letter) => {
    const [run] = ringPlayer.runs;
    const site =
      run?.scene.featured && run.sites.find(({ name, clients }) => clients.length && name.startsWith(letter));
    if (site) {
      buy(
        site.clients.find((client) => isClientAvailable(ringPlayer.runs, client, ringPlayer.view.t)) ?? site.clients[0],
      );
    }
  };

  /**
   * Shows runs from time `t`, or from the start of playback if `t` is null. If `isAsking` is set and the prediction
   * question applies to these runs, asks the question first.
   */
  ringPlayer.show = (title, runs, { t = null, autoplay = false, isAsking = false, seat } = {}) => {
    closeMenu();
    ringPlayer.player.stop();

    const view = new View(Math.max(...runs.map(({ end }) => end)));
    const isPlaceholder = runs.some(({ note }) => note);
    Object.assign(ringPlayer, { runs, view, steps: null });
    ringPlayer.overview = createOverview(byId("opening"), {
      title,
      runs,
      view,
      seat,
      onSelect: isPlaceholder ? null : onSelect,
      heading: ringPlayer.headline.container,
    });
    const { highlights, endTime } = ringPlayer.overview;
    Object.assign(ringPlayer.player, { view, highlights, endTime });
    ringPlayer.moments = isPlaceholder ? [] : findMoments(runs, ringPlayer.overview);

    time.max = String(Math.ceil(view.end));
    view.set({
      t: t ?? (isPlaceholder ? 0 : playbackStartTime(highlights)),
      speed: selectedSpeed(),
      routine: isPressed(all),
    });
    ringPlayer.headline.show(runs, title, { endTime: Math.min(endTime, view.end), t: view.t, isAsking });
    follow(view);
    ringPlayer.overview.fit();
    updateClock();
    if (autoplay && !isPlaceholder && !ringPlayer.headline.isAsking) ringPlayer.player.start();
  };

  /** Shows the hosts of runs that have not finished yet. */
  ringPlayer.showPlaceholder = (title, sites, systems, end, note) =>
    ringPlayer.show(
      title,
      systems.map((system) => withRingIndexes(placeholderRun(system, sites, end, note))),
    );

  ringPlayer.step = (direction) => {
    ringPlayer.steps ??= stepTimes(ringPlayer.runs);
    ringPlayer.seek(adjacentStepTime(ringPlayer.steps, ringPlayer.view.t, direction));
  };

  ringPlayer.seek = (t) => {
    ringPlayer.player.stop();
    ringPlayer.headline.skip(t);
    ringPlayer.view.go(t);
    onSeek(t);
  };

  /** @param {HTMLElement} button */
  const isPressed = (button) => button.getAttribute("aria-pressed") === "true";
  const selectedSpeed = () => (isPressed(slow) ? SLOW_MOTION_SPEED : null);
  all.onclick = () => {
    all.setAttribute("aria-pressed", String(!isPressed(all)));
    ringPlayer.view.set({ routine: isPressed(all) });
  };
  play.onclick = () => ringPlayer.player.toggle();
  slow.onclick = () => {
    slow.setAttribute("aria-pressed", String(!selectedSpeed()));
    ringPlayer.view.set({ speed: selectedSpeed() });
    ringPlayer.player.start();
  };
  byId("previous").onclick = () => goToPreviousMoment(ringPlayer);
  byId("next").onclick = () => playToNextMoment(ringPlayer);
  byId("step-back").onclick = () => ringPlayer.step(-1);
  byId("step").onclick = () => ringPlayer.step(1);
  time.oninput = () => {
    // Read the slider first, because stopping playback resets it to the current time.
    const t = Number(time.value);
    ringPlayer.player.stop();
    ringPlayer.headline.skip(t);
    ringPlayer.view.go(t);
  };
  time.onchange = () => onSeek(ringPlayer.view.t);
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => ringPlayer.overview?.fit());
  document.addEventListener("keydown", (event) => handleKey(event, ringPlayer));
  return ringPlayer;
}

/**
 * Plays to the next moment. If playback is already on its way to a moment, it first skips to that one.
 * @param {RingPlayer} ringPlayer
 */
function playToNextMoment({ player, view, moments, seek }) {
  if (player.target !== null) seek(player.target);

  const next = moments.find((t) => t > view.t);
  if (next === undefined) return;

  if (isMotionAllowed()) player.playTo(next);
  else seek(next);
}

/** @param {RingPlayer} ringPlayer */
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
 * @param {RingPlayer} ringPlayer
 */
function handleKey(event, ringPlayer) {
  if (event.key === "Escape") closeMenu();
  if (!isPlayerKey(event)) return;

  if (/^[1-4]$/.test(event.key)) return ringPlayer.headline.choose(Number(event.key) - 1);
  if (/^[a-z]$/.test(event.key)) return ringPlayer.buyAt(event.key);
  const act = {
    " ": () => ringPlayer.player.toggle(),
    ArrowRight: () => ringPlayer.step(1),
    ArrowLeft: () => ringPlayer.step(-1),
    PageDown: () => playToNextMoment(ringPlayer),
    PageUp: () => goToPreviousMoment(ringPlayer),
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
 * @param {RingTarget} target
 */
const targetName = (run, { node, link }) => (link ? `the link ${link.map(run.name).join(" \u2013 ")}` : run.name(node));

/**
 * The playback state and the focus at the time the menu opened, which are restored when it closes.
 * @type {{ ringPlayer: RingPlayer, wasPlaying: boolean, focus: HTMLElement | null } | null}
 */
let menuState = null;

/**
 * @param {RingPlayer} ringPlayer
 * @param {MenuAction[]} actions
 * @param {string} title
 * @param {Point} position
 */
function openMenu(ringPlayer, actions, title, position) {
  closeMenu();
  const focus = /** @type {HTMLElement | null} */ (document.activeElement);
  menuState = { ringPlayer, wasPlaying: ringPlayer.player.playing, focus };
  ringPlayer.player.stop();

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
  const { ringPlayer, wasPlaying, focus } = menuState;
  menuState = null;
  byId("acts").hidden = true;
  focus?.focus?.({ preventScroll: true });
  if (wasPlaying) ringPlayer.player.start();
}

document.addEventListener("pointerdown", ({ target }) => {
  const isInMenu = target instanceof Element && target.closest("#acts");
  if (!isInMenu) closeMenu();
});
