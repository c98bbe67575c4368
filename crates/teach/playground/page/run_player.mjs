// The first screen of the playground: the cluster diagrams, their player, and the menu of actions on nodes and links.

import { withSceneIndexes } from "#viewer/cluster_scene.mjs";
import { inflate } from "#viewer/decode.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatSeconds } from "#viewer/format.mjs";
import { createOverview } from "#viewer/overview.mjs";
import { isMotionAllowed, Playback } from "#viewer/playback.mjs";
import { adjacentStepTime, playbackStartTime, SLOW_MOTION_SPEED, stepTimes } from "#viewer/playback_speed.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import { isClientAvailable, seatOnSaleAt } from "#viewer/seat_sale.mjs";
import { View } from "#viewer/view.mjs";
import { canAsk, renderHeadline } from "./headline.mjs";
import { withHealedPartition, withPurchase } from "./run_config.mjs";
import { findMoments } from "./story_moments.mjs";

/** @import { PageData, RunResponse } from "#json" */
/** @import { Point } from "#viewer/types/dom.d.ts" */
/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { DiagramTarget } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { DisplayOptions, RunPlayerOptions } from "./types/page.d.ts" */

/** The distance in pixels between the menu and the edges of the window. */
const MENU_MARGIN = 8;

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

/** Plays runs side by side. Back and Next move between their moments. */
export class RunPlayer {
  view = new View(1);
  /** @type {Run[]} */
  runs = [];
  /** @type {number[]} */
  #moments = [];
  /** @type {Float64Array | null} The times of the events, once they are needed. */
  #eventTimes = null;
  #menu = document.getElementById("acts");

  /** @param {RunPlayerOptions} options */
  constructor(options) {
    this.options = options;
    this.playback = new Playback(document.getElementById("controls"), {
      back: () => this.#goBack(),
      next: () => this.#playToNextMoment(),
      step: (direction) => this.#step(direction),
    });
    this.playback.bar.slider.onchange = options.onSeek;

    const slow = document.getElementById("slow");
    slow.onclick = () => {
      this.view.set({ speed: this.view.speed ? null : SLOW_MOTION_SPEED });
      slow.ariaPressed = String(this.view.speed !== null);
      this.playback.start(this.playback.target);
    };
    const allMessages = document.getElementById("all-messages");
    allMessages.onclick = () => {
      this.view.set({ routine: !this.view.routine });
      allMessages.ariaPressed = String(this.view.routine);
    };
  }

  /** Whether the prediction question is waiting for an answer. */
  get isAsking() {
    return document.querySelector(".vote button") !== null;
  }

  /**
   * Shows runs from time `t`, or from the start of playback if `t` is null. If `isAsking` is set and the prediction
   * question applies to these runs, asks the question first.
   * @param {string} title
   * @param {Run[]} runs
   * @param {DisplayOptions} [options]
   */
  show(title, runs, { t = null, autoplay = false, isAsking = false, seat } = {}) {
    const view = new View(Math.max(...runs.map(({ end }) => end)));
    const isPlaceholder = runs.some(({ note }) => note);
    const heading = buildElement("div", {}, title);
    const overview = createOverview(document.getElementById("opening"), {
      title,
      runs,
      view,
      seat,
      heading,
      onSelect: isPlaceholder ? null : (run, target, position) => this.#select(run, target, position),
    });

    this.playback.load(view, overview);
    this.playback.bar.element.hidden = false;
    view.onChange((changed) => {
      overview.invalidate();
      // The menu's actions apply to the time at which it was opened.
      this.#menu.hidePopover();
      if (changed.includes("playing") && !view.playing) this.options.onSeek();
    });
    view.set({ t: t ?? playbackStartTime(overview.highlights), speed: this.view.speed, routine: this.view.routine });

    this.view = view;
    this.runs = runs;
    this.#moments = isPlaceholder ? [] : findMoments(runs, overview);
    this.#eventTimes = null;

    const onGuess = isAsking && canAsk(runs, view.t) ? () => this.playback.start() : null;
    const choiceKeys = renderHeadline(heading, { title, runs, view, endTime: overview.endTime, onGuess });
    this.playback.bar.keys = { ...this.#buyingKeys(), ...choiceKeys };
    overview.fit();
    if (autoplay && !onGuess) this.playback.start();
  }

  /** If playback is already on its way to a moment, it first skips to that one. */
  #playToNextMoment() {
    if (this.playback.target !== null) this.#seek(this.playback.target);

    const next = this.#moments.find((t) => t > this.view.t);
    if (next === undefined) return;

    if (isMotionAllowed()) this.playback.start(next);
    else this.#seek(next);
  }

  #goBack() {
    const stops = [playbackStartTime(this.playback.overview.highlights), ...this.#moments];
    this.#seek(stops.findLast((t) => t < this.view.t) ?? this.view.t);
  }

  /** @param {number} direction */
  #step(direction) {
    this.#eventTimes ??= stepTimes(this.runs);
    this.#seek(adjacentStepTime(this.#eventTimes, this.view.t, direction));
  }

  /** @param {number} t */
  #seek(t) {
    this.playback.seek(t);
    this.options.onSeek();
  }

  /** The initial of a site makes one of its customers request a seat. */
  #buyingKeys() {
    const [{ scene, sites }] = this.runs;
    /** @type {Record<string, () => void>} */
    const keys = {};
    for (const { name, clients } of sites) {
      if (!scene.featured || !clients.length) continue;
      const findCustomer = () => clients.find((client) => isClientAvailable(this.runs, client, this.view.t));
      keys[name[0]] ??= () => this.#buy(findCustomer() ?? clients[0]);
    }
    return keys;
  }

  /** @param {number} client */
  #buy(client) {
    const ms = Math.ceil(this.view.t);
    this.options.onEdit((config) => withPurchase(config, { at_ms: ms, client, key: seatOnSaleAt(this.runs, ms) }), ms);
  }

  /**
   * @param {Run} run
   * @param {DiagramTarget} target
   * @param {Point} position
   */
  #select(run, target, position) {
    const ms = Math.ceil(this.view.t);
    if (target.client !== undefined) return this.#buy(target.client);
    if (target.partition) return this.options.onEdit((config) => withHealedPartition(config, ms), ms);

    const actions = this.options.getActions(run, target, ms);
    if (!actions.length) return;

    const name = target.link ? `the link ${target.link.map(run.name).join(" \u2013 ")}` : run.name(target.node);
    const buttons = actions.map(({ label, edit }) => {
      const button = buildElement("button", { type: "button", popovertarget: this.#menu.id }, label);
      button.onclick = () => this.options.onEdit(edit, ms);
      return button;
    });
    this.playback.stop();
    openMenu(this.#menu, `${name}, from ${formatSeconds(ms)}`, buttons, position);
  }
}

/**
 * Opens a popover below `position`. The browser closes it on Escape or a click elsewhere, and restores the focus.
 * @param {HTMLElement} menu
 * @param {string} title
 * @param {HTMLElement[]} buttons
 * @param {Point} position
 */
function openMenu(menu, title, buttons, { x, y }) {
  const cancel = buildElement("button", { type: "button", class: "link", popovertarget: menu.id }, "Cancel");
  menu.replaceChildren(buildElement("p", {}, title), ...buttons, cancel);
  menu.showPopover();

  const left = Math.min(x - menu.offsetWidth / 2, innerWidth - menu.offsetWidth - MENU_MARGIN);
  const top = Math.min(y + MENU_MARGIN, innerHeight - menu.offsetHeight - MENU_MARGIN);
  menu.style.left = `${Math.max(MENU_MARGIN, left)}px`;
  menu.style.top = `${Math.max(MENU_MARGIN, top)}px`;
  buttons[0].focus();
}
