// The view state: visible time range, current time, selection and filters. Part of it is mirrored in the URL fragment.

/** @import { Message, Operation } from "#viewer/types/model.d.ts" */
/** @import { RaftPosition } from "#viewer/types/raft.d.ts" */
/** @import { TourStop } from "#viewer/types/tour.d.ts" */

/** Observable view state for runs that end at `end` ms. Listeners receive the names of the fields that changed. */
export class View {
  /** @param {number} end */
  constructor(end) {
    this.end = end;
    this.from = 0;
    this.until = end;
    this.t = 0;
    /** @type {number | null} The selected node, shared by all systems. */
    this.node = null;
    /** @type {number | null} The ID of the selected operation, shared by all systems. */
    this.operation = null;
    /** @type {number | null} The time under the pointer. */
    this.hover = null;
    /** @type {TourStop[]} */
    this.tour = [];
    /** @type {number | null} The index of the current tour stop. */
    this.stop = null;
    /** Whether heartbeats without effect are shown. */
    this.routine = false;
    /** @type {Set<string>} The hidden kinds of message. */
    this.kinds = new Set();
    /** @type {number | null} The key filter. */
    this.key = null;
    /** @type {number | null} The client filter. */
    this.client = null;
    this.playing = false;
    /** @type {number | null} Simulated time per unit of real time, or null for automatic speed. */
    this.speed = null;
    /** @type {((changed: (keyof View)[]) => void)[]} */
    this.listeners = [];
  }

  /** The current stop of the tour, or null once the time has moved away from it. */
  get shownStop() {
    const stop = this.tour[this.stop];
    return stop?.t === this.t ? stop : null;
  }

  /** @param {(changed: (keyof View)[]) => void} listener */
  onChange(listener) {
    this.listeners.push(listener);
  }

  /** @param {Partial<View>} changes */
  set(changes) {
    const names = /** @type {(keyof View)[]} */ (Object.keys(changes));
    const changed = names.filter((name) => this[name] !== changes[name]);
    Object.assign(this, changes);
    if (changed.length) for (const listener of this.listeners) listener(changed);
  }

  /**
   * Sets the visible range, clamped to the run and to a minimum width of 4 ms.
   * @param {number} from
   * @param {number} until
   * @param {Partial<View>} [changes]
   */
  show(from, until, changes = {}) {
    const width = Math.min(Math.max(until - from, 4), this.end);
    const start = Math.min(Math.max(from + (until - from - width) / 2, 0), this.end - width);
    this.set({ ...changes, from: start, until: start + width });
  }

  /**
   * Scales the visible range by `factor`, keeping the time `around` at the same position.
   * @param {number} factor
   * @param {number} [around]
   */
  zoom(factor, around = this.t) {
    const centre = Math.min(Math.max(around, this.from), this.until);
    const width = (this.until - this.from) * factor;
    const fraction = (centre - this.from) / (this.until - this.from);
    this.show(centre - width * fraction, centre + width * (1 - fraction));
  }

  /**
   * Shifts the visible range by a fraction of its width.
   * @param {number} fraction
   */
  pan(fraction) {
    const by = (this.until - this.from) * fraction;
    this.show(this.from + by, this.until + by);
  }

  /**
   * Seeks to time `t`, and recentres the visible range if `t` is outside it.
   * @param {number} t
   * @param {Partial<View>} [changes]
   */
  go(t, changes = {}) {
    const time = Math.min(Math.max(t, 0), this.end);
    const width = this.until - this.from;
    if (time >= this.from && time <= this.until) this.set({ ...changes, t: time });
    else this.show(time - width / 2, time + width / 2, { ...changes, t: time });
  }
}

/**
 * Encodes the view as a URL fragment, with times in seconds.
 * @param {View} view
 */
export function toHash(view) {
  /** @param {number} t */
  const inSeconds = (t) => String(Math.round(t * 1000) / 1e6);
  const parts = [`t=${inSeconds(view.t)}`];
  if (view.node !== null) parts.push(`node=n${view.node}`);
  if (view.operation !== null) parts.push(`op=${view.operation}`);
  if (view.from > 0 || view.until < view.end) parts.push(`zoom=${inSeconds(view.from)}-${inSeconds(view.until)}`);
  return `#${parts.join("&")}`;
}

/**
 * Parses a URL fragment into changes to a view. Invalid parameters are ignored.
 * @param {string} hash
 */
export function fromHash(hash) {
  /** @type {Record<string, string>} */
  const params = Object.fromEntries(
    hash
      .replace(/^#/, "")
      .split("&")
      .map((part) => part.split("=")),
  );
  /** @type {Partial<View>} */
  const changes = {};
  const time = Number(params.t) * 1000;
  if (params.t && Number.isFinite(time)) changes.t = time;
  const node = /^n?(\d+)$/.exec(params.node ?? "");
  if (node) changes.node = Number(node[1]);
  if (/^\d+$/.test(params.op ?? "")) changes.operation = Number(params.op);
  const zoom = /^([\d.]+)-([\d.]+)$/.exec(params.zoom ?? "");
  if (zoom && Number(zoom[1]) < Number(zoom[2])) {
    Object.assign(changes, { from: Number(zoom[1]) * 1000, until: Number(zoom[2]) * 1000 });
  }
  return changes;
}

/**
 * Returns whether an operation passes the view's filters.
 * @param {View} view
 * @param {Operation} operation
 */
export const isOperationVisible = (view, { key, client }) =>
  (view.key === null || key === view.key) && (view.client === null || client === view.client);

/**
 * Returns whether a message passes the view's filters.
 * @param {View} view
 * @param {Message} message
 */
export const isMessageVisible = (view, { type, isRoutine }) => (view.routine || !isRoutine) && !view.kinds.has(type);

/**
 * Encodes a position in the Raft view, `{ system, t, node, step }`, as the parameters of a URL fragment.
 * @param {RaftPosition} position
 */
export function toRaftLink({ system, t, node, step }) {
  return `view=raft&t=${Math.round(t * 1000) / 1e6}${node ? `&node=n${node}` : ""}&system=${encodeURIComponent(system)}&step=${step}`;
}

/**
 * Parses a position in the Raft view from a URL fragment. Returns null if the fragment does not open that view.
 * @param {string} hash
 * @returns {RaftPosition | null}
 */
export function fromRaftLink(hash) {
  const params = new URLSearchParams(hash.replace(/^#/, ""));
  if (params.get("view") !== "raft") return null;
  const { t, node } = fromHash(hash);
  return {
    system: params.get("system"),
    t,
    node,
    step: /^\d+$/.test(params.get("step")) ? Number(params.get("step")) : undefined,
  };
}
