// Decodes runs with traced requests, and selects what a slide shows of them. Does not touch the DOM.
import { inflate } from "#viewer/decode.mjs";

/** @import { NetworkRunData } from "#json" */
/** @import { Excerpt, Fault, Message, NetworkRun, Period, Request, RequestClass, Span } from "#slides/network.d.ts" */
/** @import { Slide } from "#slides/types.d.ts" */

const US_PER_MS = 1000;
/** @type {Record<number, Request["outcome"]>} */
const OUTCOMES = { 1: "served", 0: "failed", [-1]: "unfinished" };

/**
 * Decodes the runs of one lesson.
 * @param {string[]} packed
 * @returns {Promise<NetworkRun[]>}
 */
export async function decodeNetworkRuns(packed) {
  /** @type {NetworkRunData[]} */
  const runs = await Promise.all(packed.map(async (data) => JSON.parse(await inflate(data))));

  const used = new Set(runs.flatMap(({ requests, classes }) => requests.map((row) => classes[row[2]])));
  const names = [...used].sort();
  return runs.map((run) => {
    const classes = run.classes.map((name) => ({ name, style: Math.max(0, names.indexOf(name)) }));
    return buildRun(run, classes);
  });
}

/**
 * @param {NetworkRunData} data
 * @param {RequestClass[]} classes
 * @returns {NetworkRun}
 */
function buildRun(data, classes) {
  /** @type {(role: Span["role"], row: number[]) => Span} */
  const buildSpan = (role, [fromUs, untilUs, classIndex, typeIndex]) => ({
    from: fromUs / US_PER_MS,
    until: untilUs / US_PER_MS,
    type: data.span_types[typeIndex],
    role,
    requestClass: classes[classIndex],
  });

  const requests = data.requests.map(([startUs, outcome, classIndex, ...columns]) => {
    const spans = [];
    let timeUs = startUs;
    for (let column = 0; column < columns.length; column += 2) {
      const endUs = timeUs + columns[column + 1];
      spans.push(buildSpan("request", [timeUs, endUs, classIndex, columns[column]]));
      timeUs = endUs;
    }
    if (OUTCOMES[outcome] === "failed") markErrors(spans);

    const period = { from: startUs / US_PER_MS, until: timeUs / US_PER_MS };
    return { ...period, outcome: OUTCOMES[outcome], requestClass: classes[classIndex], spans };
  });

  const faults = data.faults.map(({ from_us, until_us, ...fault }) => ({
    ...fault,
    from: from_us / US_PER_MS,
    until: until_us / US_PER_MS,
  }));
  /** @param {number[]} row */
  const roleOfHeld = ([, , , typeIndex]) => {
    const { kind, slots } = data.parts[data.span_types[typeIndex].from];
    return slots === null && (kind === "server" || kind === "forwarder") ? "foreign" : "slot";
  };
  const resources = [
    ...data.held_slots.map((row) => buildSpan(roleOfHeld(row), row)),
    ...data.abandoned_work.map((row) => buildSpan("abandoned", row)),
  ];
  const routes = data.span_types.filter(({ from, to }) => from !== to);
  return { noun: data.noun, parts: data.parts, routes, faults, requests, resources };
}

/**
 * Marks the messages at the end of a failed request that bring its error back to the client.
 * @param {Span[]} spans
 */
function markErrors(spans) {
  const passed = new Set();
  for (const span of spans.toReversed()) {
    const { kind, from, to, is_round_trip: isRoundTrip } = span.type;
    // The client may note the error.
    if (from === to && span.from === span.until) continue;

    const isOnWayBack = passed.size > 0 ? !passed.has(from) : to === spans[0].type.from;
    if (kind !== "distance" || isRoundTrip || !isOnWayBack) return;

    span.role = "error";
    passed.add(to);
  }
}

/**
 * Returns a function that calls `compute` only once for each slide.
 * @template Result
 * @param {(slide: Slide) => Result} compute
 * @returns {(slide: Slide) => Result}
 */
export function cachedBySlide(compute) {
  const results = new WeakMap();
  return (slide) => {
    if (!results.has(slide)) results.set(slide, compute(slide));
    return results.get(slide);
  };
}

/**
 * Returns what each panel of a slide shows.
 * @type {(slide: Slide) => Excerpt[]}
 */
export const excerptsOf = cachedBySlide((slide) =>
  slide.panels.map(({ traces }, panel) => {
    const selected = slide.network.panels[panel].requests?.map((index) => traces.requests[index]);
    const { focus } = slide.picture;
    return {
      ...traces,
      requests: selected ?? traces.requests.filter(({ from, until }) => from < slide.until && slide.from <= until),
      resources: traces.resources.filter((span) => touches(span, slide)),
      faults: traces.faults.filter((fault) => fault.from < slide.until && slide.from < fault.until),
      isDimmed: traces.parts.map(({ places }) => focus.length > 0 && !places.some((place) => focus.includes(place))),
    };
  }),
);

/**
 * Returns whether a picture at time `t` shows a span. It shows the moment just before `t`, because all spans end when
 * their run does.
 * @param {Period} span
 * @param {number} t
 */
export const isInProgress = ({ from, until }, t) => from < t && t <= until;

/**
 * Returns whether a span is in progress at any time of a period.
 * @param {Period} span
 * @param {Period} period
 */
export const touches = (span, period) => span.from < period.until && period.from <= span.until;

/**
 * Returns the faults at time `t`. Those that end with the slide stay in its last frame.
 * @param {Excerpt} excerpt
 * @param {Period} slide
 * @param {number} t
 * @returns {Fault[]}
 */
export const faultsAt = ({ faults }, slide, t) =>
  faults.filter(({ from, until }) => from <= t && (t < until || slide.until <= until));

/**
 * Returns the fraction of a period that has passed at time `t`, from 0 to 1.
 * @param {Period} period
 * @param {number} t
 */
export function progressOf({ from, until }, t) {
  if (t >= until) return 1;
  return t <= from ? 0 : (t - from) / (until - from);
}

/**
 * Returns the messages of a span: none if it stays at one part, and two for a round trip that is not lost.
 * @param {Span} span
 * @returns {Message[]}
 */
export function messagesOf(span) {
  const { from, until, type } = span;
  if (type.from === type.to) return [];

  const message = { span, from, until, sender: type.from, receiver: type.to, label: type.label };
  if (!type.is_round_trip) return [message];

  const [label, answer = ""] = type.label.split(" / ");
  if (type.kind === "lost") return [{ ...message, label }];

  const middle = (from + until) / 2;
  return [
    { ...message, until: middle, label },
    { ...message, from: middle, sender: type.to, receiver: type.from, label: answer },
  ];
}

/** With more events than this, a slide plays at a constant speed. */
const MAX_STEPS = 40;

/**
 * Returns the sorted times at which something happens during a slide, or null if they are too many to follow.
 * @type {(slide: Slide) => number[] | null}
 */
export const stepTimesOf = cachedBySlide((slide) => {
  const times = new Set();
  for (const span of excerptsOf(slide).flatMap(({ requests }) => requests.flatMap(({ spans }) => spans))) {
    for (const { from, until } of [span, ...messagesOf(span)]) {
      if (slide.from < from && from < slide.until) times.add(from);
      if (slide.from < until && until < slide.until) times.add(until);
    }
    if (times.size > MAX_STEPS) return null;
  }
  return [...times].sort((a, b) => a - b);
});
