// The buttons and keys that the slides, the report, the Raft view, the lessons and the playground share. A page decides
// what a stop is: a slide, a stop of the tour, or a moment of a run. The page must include `player.css`.
import { buildElement } from "#viewer/elements.mjs";
import { formatSeconds } from "#viewer/format.mjs";

/** @import { PlayerOptions } from "#viewer/types/dom.d.ts" */

/**
 * The button that each key presses. A presenter's remote sends Page Up and Page Down.
 * @type {Record<string, string>}
 */
const BUTTON_OF_KEY = {
  ArrowLeft: "back",
  PageUp: "back",
  ArrowRight: "next",
  PageDown: "next",
  " ": "play",
  "Shift+ArrowLeft": "step-back",
  "Shift+ArrowRight": "step",
};

/** @type {WeakMap<Element, PlayerBar>} */
const bars = new WeakMap();

/** A control bar. It receives the page's keys while it is on the screen. */
export class PlayerBar {
  /**
   * Inserts the controls into `element`, before the page's own.
   * @param {HTMLElement} element
   * @param {PlayerOptions} options
   */
  constructor(element, { back, next, toggle, axis, keys = {}, idPrefix = "" }) {
    /**
     * @param {string} name
     * @param {string} label
     * @param {string} title
     * @param {() => void} onclick
     */
    const button = (name, label, title, onclick) =>
      buildElement("button", { type: "button", id: idPrefix + name, class: name, title, onclick }, label);

    this.element = element;
    this.keys = keys;
    this.back = button("back", "Back", "\u2190 or Page Up", back);
    this.next = button("next", "Next", "\u2192 or Page Down", next);
    this.play = button("play", "Play", "Play or pause", toggle);
    element.prepend(this.back, this.next, this.play);

    if (axis) {
      this.slider = buildElement("input", { type: "range", id: `${idPrefix}time`, "aria-label": "Simulated time" });
      this.slider.oninput = () => axis.seek(Number(this.slider.value));
      this.track = buildElement("div", { class: "track" }, this.slider);
      // A screen reader would otherwise announce every frame.
      this.time = buildElement("output", { id: `${idPrefix}now`, "aria-live": "off" });
      this.stepBack = button("step-back", "\u2039", "Previous event (Shift+\u2190)", () => axis.step(-1));
      this.stepBack.ariaLabel = "Previous event";
      this.step = button("step", "\u203a", "Next event (Shift+\u2192)", () => axis.step(1));
      this.step.ariaLabel = "Next event";
      this.play.after(buildElement("div", { class: "axis" }, this.track, this.stepBack, this.time, this.step));
    }

    element.classList.add("player");
    element.role = "group";
    element.ariaLabel = "Player";
    element.addEventListener("click", releaseFocus);
    bars.set(element, this);
    addEventListener("keydown", dispatchKey);
  }

  /** @param {boolean} isPlaying */
  showPlaying(isPlaying) {
    this.play.textContent = isPlaying ? "Pause" : "Play";
  }

  /**
   * Shows the time `t`, and puts the slider at `position`, which is between 0 and `end`.
   * @param {number} t
   * @param {number} position
   * @param {number} end
   */
  showTime(t, position, end) {
    this.slider.max = String(Math.ceil(end));
    this.slider.value = String(Math.round(position));
    this.slider.ariaValueText = formatSeconds(t);
    this.time.textContent = formatSeconds(t);
  }

  /**
   * Runs the command of a key. The key of a disabled button keeps its usual effect, such as scrolling.
   * @param {KeyboardEvent} event
   */
  handleKey(event) {
    if (event.ctrlKey || event.metaKey || event.altKey || isForFocusedElement(event)) return;

    const key = nameKey(event);
    /** @type {HTMLButtonElement | null} */
    const button = this.element.querySelector(`.${BUTTON_OF_KEY[key]}:enabled`);
    if (!this.keys[key] && !button) return;

    event.preventDefault();
    // Holding Next down would reveal the following answers.
    if (event.repeat && Object.hasOwn(BUTTON_OF_KEY, key) && !event.shiftKey) return;

    if (this.keys[key]) this.keys[key]();
    else button.click();
  }
}

/**
 * Passes a key to the bar on the screen. The Raft view hides the bar of the page that it covers.
 * @param {KeyboardEvent} event
 */
function dispatchKey(event) {
  const element = [...document.querySelectorAll(".player")].find(
    (bar) => bar.checkVisibility({ visibilityProperty: true }) && bar.getBoundingClientRect().top >= 0,
  );
  bars.get(element)?.handleKey(event);
}

/**
 * Returns a name such as `PageDown`, `Shift+ArrowLeft` or `a`. Letters are in lower case.
 * @param {KeyboardEvent} event
 */
function nameKey({ key, shiftKey }) {
  if (key.length === 1) return key.toLowerCase();
  return shiftKey ? `Shift+${key}` : key;
}

/**
 * Returns whether the element with the focus has its own use for a key.
 * @param {KeyboardEvent} event
 */
function isForFocusedElement({ key, target }) {
  const element = /** @type {Element} */ (target);
  if (element.closest("select, dialog[open]")) return true;
  // The remote must work while a question has the focus.
  if (element.matches("input:not([type=checkbox], .player *)")) return !key.startsWith("Page");
  if (key === " ") return element.matches("button, summary, [type=checkbox]");
  return key.startsWith("Arrow") && element.role === "region" && element.scrollWidth > element.clientWidth;
}

/**
 * Takes the focus from a button that the pointer has clicked, because Space would press that button again.
 * @param {MouseEvent} event
 */
function releaseFocus({ target, detail: clickCount }) {
  if (clickCount > 0 && target instanceof HTMLButtonElement) target.blur();
}
