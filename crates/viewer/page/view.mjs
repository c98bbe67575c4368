// The view state: visible time range, current time, selection and filters. Part of it is mirrored in the URL fragment.

/** Observable view state for runs that end at `end` ms. Listeners receive the names of the fields that changed. */
export class View {
  constructor(end) {
    this.end = end;
    this.from = 0;
    this.until = end;
    this.t = 0;
    this.node = null; // selected node number, shared by all systems
    this.operation = null; // selected operation ID, shared by all systems
    this.hover = null; // time under the pointer
    this.stop = null; // index of the current tour stop
    this.routine = false; // whether heartbeats without effect are shown
    this.kinds = new Set(); // hidden message kinds
    this.key = null; // key filter
    this.client = null; // client filter
    this.playing = false;
    this.speed = null; // simulated time per unit of real time, or null for automatic speed
    this.listeners = [];
  }

  onChange(listener) {
    this.listeners.push(listener);
  }

  set(changes) {
    const changed = Object.keys(changes).filter((name) => this[name] !== changes[name]);
    Object.assign(this, changes);
    if (changed.length) for (const listener of this.listeners) listener(changed);
  }

  /** Sets the visible range, clamped to the run and to a minimum width of 4 ms. */
  show(from, until, changes = {}) {
    const width = Math.min(Math.max(until - from, 4), this.end);
    const start = Math.min(Math.max(from + (until - from - width) / 2, 0), this.end - width);
    this.set({ ...changes, from: start, until: start + width });
  }

  /** Scales the visible range by `factor`, keeping the time `around` at the same position. */
  zoom(factor, around = this.t) {
    const centre = Math.min(Math.max(around, this.from), this.until);
    const width = (this.until - this.from) * factor;
    const fraction = (centre - this.from) / (this.until - this.from);
    this.show(centre - width * fraction, centre + width * (1 - fraction));
  }

  /** Shifts the visible range by a fraction of its width. */
  pan(fraction) {
    const by = (this.until - this.from) * fraction;
    this.show(this.from + by, this.until + by);
  }

  /** Seeks to time `t`, and recentres the visible range if `t` is outside it. */
  go(t, changes = {}) {
    const time = Math.min(Math.max(t, 0), this.end);
    const width = this.until - this.from;
    if (time >= this.from && time <= this.until) this.set({ ...changes, t: time });
    else this.show(time - width / 2, time + width / 2, { ...changes, t: time });
  }
}

/** Encodes the view as a URL fragment, with times in seconds. */
export function toHash(view) {
  const inSeconds = (t) => String(Math.round(t * 1000) / 1e6);
  const parts = [`t=${inSeconds(view.t)}`];
  if (view.node !== null) parts.push(`node=n${view.node}`);
  if (view.operation !== null) parts.push(`op=${view.operation}`);
  if (view.from > 0 || view.until < view.end) parts.push(`zoom=${inSeconds(view.from)}-${inSeconds(view.until)}`);
  return `#${parts.join("&")}`;
}

/** Parses a URL fragment into changes to a view. Invalid parameters are ignored. */
export function fromHash(hash) {
  const params = Object.fromEntries(
    hash
      .replace(/^#/, "")
      .split("&")
      .map((part) => part.split("=")),
  );
  const changes = {};
  const time = Number(params.t) * 1000;
  if (params.t && Number.isFinite(time)) changes.t = time;
  const node = /^n?(\d+)$/.exec(params.node ?? "");
  if (node) changes.node = Number(node[1]);
  if (/^\d+$/.test(params.op ?? "")) changes.operation = Number(params.op);
  const zoom = /^([\d.]+)-([\d.]+)$/.exec(params.zoom ?? "");
  if (zoom && Number(zoom[1]) < Number(zoom[2]))
    Object.assign(changes, { from: Number(zoom[1]) * 1000, until: Number(zoom[2]) * 1000 });
  return changes;
}

/** Returns whether an operation passes the view's filters. */
export const isOperationVisible = (view, { key, client }) =>
  (view.key === null || key === view.key) && (view.client === null || client === view.client);

/** Returns whether a message passes the view's filters. */
export const isMessageVisible = (view, { kind, isRoutine }) => (view.routine || !isRoutine) && !view.kinds.has(kind);

/** Encodes a position in the Raft view, `{ system, t, node, step }`, as the parameters of a URL fragment. */
export function toRaftLink({ system, t, node, step }) {
  return `view=raft&t=${Math.round(t * 1000) / 1e6}${node ? `&node=n${node}` : ""}&system=${encodeURIComponent(system)}&step=${step}`;
}

/** Parses a position in the Raft view from a URL fragment. Returns null if the fragment does not open that view. */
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
