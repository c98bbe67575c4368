// Indexes the traffic during a slide by time, so that the work for a frame does not grow with the length of the run.
import { cachedBySlide, excerptsOf, isInProgress, messagesOf, stepTimesOf, touches } from "#slides/network_run.mjs";

/** @import { NetworkPart } from "#json" */
/** @import { Excerpt, Link, Marker, Message, Period, Span, Traffic, Tray, TrayKind } from "#slides/network.d.ts" */
/** @import { Slide } from "#slides/types.d.ts" */
/** @typedef {{ ends: [number, number], uses: number[], messages: Message[] }} LinkRecord */

const BUCKET_COUNT = 64;
/** @type {TrayKind[]} */
const TRAY_KINDS = ["waiting", "slots", "working"];
/** A message is drawn for at least this fraction of its slide. A real one can take less time than a frame. */
const MIN_FLIGHT_FRACTION = 0.08;
/** The number of messages that are drawn at a time on the busiest link, in both directions together. */
const MAX_FLIGHTS = 11;

/**
 * Returns the traffic of each panel of a slide.
 * @type {(slide: Slide) => Traffic[]}
 */
export const trafficOf = cachedBySlide((slide) => {
  const excerpts = excerptsOf(slide);
  const spans = excerpts.map(({ requests, resources }) =>
    [...requests.flatMap((request) => request.spans), ...resources].filter((span) => touches(span, slide)),
  );
  const trays = buildTrays(slide, spans);

  // All links have the same sampling rate, so that more dots always mean more traffic.
  const records = excerpts.map((excerpt) => recordLinks(slide, excerpt));
  const peaks = records.flat().map(({ messages }) => peakCount(messages.filter(isDelivered), slide));
  const stride = Math.ceil(Math.max(1, ...peaks) / MAX_FLIGHTS);

  return excerpts.map((excerpt, panel) => ({
    excerpt,
    trays: trays[panel],
    links: buildLinks(slide, excerpt.parts, records[panel], stride),
    outcomes: { served: endTimes(slide, excerpt, "served"), failed: endTimes(slide, excerpt, "failed") },
    destination: findDestination(excerpt),
    markers: findMarkers(spans[panel]),
  }));
});

/**
 * Returns how many of the sorted `times` are at most `t`.
 * @param {number[]} times
 * @param {number} t
 */
export function countUntil(times, t) {
  let low = 0;
  let high = times.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (times[middle] <= t) low = middle + 1;
    else high = middle;
  }
  return low;
}

/**
 * @param {Span} span
 * @returns {Marker}
 */
export function markerOf({ requestClass, role, type }) {
  if (role === "slot" && type.kind === "idle") return { requestClass, state: "idle" };
  if (role !== "request" && role !== "slot") return { requestClass, state: role };
  return { requestClass, state: type.is_retry ? "retry" : "first" };
}

/** @param {Message} message */
export const isDelivered = ({ span }) => span.type.kind !== "lost";

/** @param {number[]} times */
const sorted = (times) => times.toSorted((a, b) => a - b);

/**
 * Returns a function that finds the items that are in progress at a time of `period`, in their given order.
 * @template {Period} Item
 * @param {Item[]} items
 * @param {Period} period
 * @returns {(t: number) => Item[]}
 */
function indexByTime(items, period) {
  /** @param {number} t */
  const bucketOf = (t) => {
    const bucket = Math.floor((BUCKET_COUNT * (t - period.from)) / (period.until - period.from));
    return Math.max(0, Math.min(BUCKET_COUNT - 1, bucket));
  };

  const buckets = Array.from({ length: BUCKET_COUNT }, () => /** @type {Item[]} */ ([]));
  for (const item of items) {
    const last = bucketOf(item.until);
    for (let bucket = bucketOf(item.from); bucket <= last; bucket++) buckets[bucket].push(item);
  }
  return (t) => buckets[bucketOf(t)].filter((item) => isInProgress(item, t));
}

/**
 * Returns the largest number of items that are in progress at one time of `period`.
 * @param {Period[]} items
 * @param {Period} period
 */
function peakCount(items, period) {
  const lasting = items.filter((item) => item.from < item.until && touches(item, period));
  const starts = Float64Array.from(lasting, ({ from }) => from).sort();
  const ends = Float64Array.from(lasting, ({ until }) => until).sort();

  let peak = 0;
  let ended = 0;
  for (const [index, start] of starts.entries()) {
    while (ends[ended] <= start) ended += 1;
    peak = Math.max(peak, index + 1 - ended);
  }
  return peak;
}

/**
 * Returns the tray that shows a span at a part. Unless the model reports the slots that it holds, those of a queue are
 * used by all of its requests, and those of other parts by the requests that they work on.
 * @param {Span} span
 * @param {NetworkPart} part
 * @param {boolean} reportsSlots
 * @returns {TrayKind}
 */
function trayKindOf({ role, type }, part, reportsSlots) {
  if (role === "slot") return "slots";
  if (role === "foreign") return "waiting";

  const isWork = type.kind === "processing" || type.kind === "transfer";
  if (part.slots !== null && !reportsSlots && (isWork || part.kind === "queue")) return "slots";
  return isWork ? "working" : "waiting";
}

/**
 * Orders a tray from its front. Abandoned and foreign work was there before the requests that wait behind it.
 * @param {Span} a
 * @param {Span} b
 */
const compareInTray = (a, b) => Number(a.role === "request") - Number(b.role === "request") || a.from - b.from;

/**
 * Returns the trays of each part of each panel.
 * @param {Slide} slide
 * @param {Span[][]} spansOfPanels
 * @returns {Tray[][][]}
 */
function buildTrays(slide, spansOfPanels) {
  /** @type {Map<string, number>} */
  const peaks = new Map();
  /** @type {(part: NetworkPart, kind: TrayKind) => string} */
  const keyOf = (part, kind) => `${part.column} ${part.kind} ${kind}`;

  const contents = slide.panels.map(({ traces }, panel) => {
    const stationary = spansOfPanels[panel].filter(({ type }) => type.from === type.to);
    const spansByPart = Map.groupBy(stationary, ({ type }) => type.from);
    return traces.parts.map((part, index) => {
      const reportsSlots = traces.resources.some(({ role, type }) => role === "slot" && type.from === index);
      const spansByKind = Map.groupBy(spansByPart.get(index) ?? [], (span) => trayKindOf(span, part, reportsSlots));
      for (const [kind, spans] of spansByKind) {
        const key = keyOf(part, kind);
        peaks.set(key, Math.max(peaks.get(key) ?? 0, peakCount(spans, slide)));
      }
      return { part, spansByKind };
    });
  });

  return contents.map((parts) =>
    parts.map(({ part, spansByKind }) => {
      const trays = TRAY_KINDS.map((kind) => {
        const limit = kind === "slots" ? part.slots : null;
        const spans = (spansByKind.get(kind) ?? []).toSorted(compareInTray);
        return { kind, limit, scale: limit ?? peaks.get(keyOf(part, kind)) ?? 0, spansAt: indexByTime(spans, slide) };
      });
      return trays.filter(({ scale }) => scale > 0);
    }),
  );
}

/**
 * Returns the links that the run uses or that have a fault, with their messages during the slide.
 * @param {Slide} slide
 * @param {Excerpt} excerpt
 */
function recordLinks(slide, { requests, faults, routes }) {
  /** @type {Map<string, LinkRecord>} */
  const records = new Map();
  /** @type {(first: number, second: number) => LinkRecord} */
  const recordOf = (first, second) => {
    const key = first < second ? `${first} ${second}` : `${second} ${first}`;
    if (!records.has(key)) records.set(key, { ends: [first, second], uses: [], messages: [] });
    return records.get(key);
  };
  for (const { from, to } of routes) recordOf(from, to);
  for (const { part, to } of faults) {
    if (to !== null && to !== part) recordOf(part, to);
  }

  const minFlight = stepTimesOf(slide) ? 0 : MIN_FLIGHT_FRACTION * (slide.until - slide.from);
  for (const { spans } of requests) {
    const used = new Set();
    for (const message of spans.filter((span) => touches(span, slide)).flatMap(messagesOf)) {
      const record = recordOf(message.sender, message.receiver);
      record.messages.push({ ...message, until: Math.max(message.until, message.from + minFlight) });

      if (message.from >= slide.from && message.sender === record.ends[0] && !used.has(record)) {
        record.uses.push(message.from);
        used.add(record);
      }
    }
  }
  return [...records.values()];
}

/**
 * @param {Slide} slide
 * @param {NetworkPart[]} parts
 * @param {LinkRecord[]} records
 * @param {number} stride
 */
function buildLinks(slide, parts, records, stride) {
  /** @type {Link[]} */
  const links = records.map(({ ends, uses, messages }) => {
    const sent = messages.filter(({ sender, from }) => sender === ends[0] && slide.from <= from);
    const flights = sampleMessages(messages, stride);
    return {
      ends,
      uses: sorted(uses),
      sent: sorted(sent.map(({ from }) => from)),
      alternatives: /** @type {Link[]} */ ([]),
      flightsAt: indexByTime(flights, slide),
      mostFlights: peakCount(flights.filter(isDelivered), slide),
    };
  });

  const groups = Map.groupBy(
    links,
    ({ ends: [first, second] }) => `${first} ${parts[second].column} ${parts[second].kind}`,
  );
  const choices = [...groups.values()].filter((group) => group.length > 1);
  // A share is drawn at the end of its link, so it would be ambiguous where several of them end.
  const targets = Map.groupBy(choices.flat(), ({ ends }) => ends[1]);
  for (const group of choices) {
    if (group.some(({ ends }) => targets.get(ends[1]).length > 1)) continue;
    for (const link of group) link.alternatives = group;
  }
  return links;
}

/**
 * Returns one in `stride` messages. Each sort of message is sampled by itself, so that a rare one is not missed.
 * @param {Message[]} messages
 * @param {number} stride
 */
function sampleMessages(messages, stride) {
  const sorts = Map.groupBy(messages, (message) => {
    const { requestClass, state } = markerOf(message.span);
    return `${message.sender} ${requestClass.style} ${state} ${isDelivered(message)}`;
  });
  return [...sorts.values()].flatMap((sort) => {
    const sample = sort.toSorted((a, b) => a.from - b.from).filter((_, index) => index % stride === 0);
    return sample.map((message, number) => ({ ...message, number }));
  });
}

/**
 * @param {Slide} slide
 * @param {Excerpt} excerpt
 * @param {"served" | "failed"} outcome
 */
function endTimes(slide, { requests }, outcome) {
  const ended = requests.filter((request) => request.outcome === outcome).map(({ until }) => until);
  return sorted(ended.filter((t) => slide.from < t && t <= slide.until));
}

/** @param {Excerpt} excerpt */
function findDestination({ requests, parts }) {
  const served = requests.filter(({ outcome, spans }) => outcome === "served" && spans.length > 0);
  const lastTypes = served.map(({ spans }) => spans.at(-1).type);
  const ends = new Set(lastTypes.map((type) => (type.is_round_trip ? type.from : type.to)));
  const candidates = ends.size > 0 ? [...ends] : [...parts.keys()].filter((part) => parts[part].kind === "clients");
  return candidates.length === 1 ? candidates[0] : null;
}

/** @param {Span[]} spans */
function findMarkers(spans) {
  /** @type {Traffic["markers"]} */
  const markers = new Map();
  /** @type {(text: string, marker: Marker, since: number) => void} */
  const note = (text, marker, since) => {
    if (since < (markers.get(text)?.since ?? Infinity)) markers.set(text, { marker, since });
  };

  for (const span of spans) {
    const marker = markerOf(span);
    const isNamedByModel = marker.state === "foreign" || marker.state === "idle";
    if (marker.state !== "first") note(isNamedByModel ? span.type.label : marker.state, marker, span.from);
    if (marker.requestClass.name && !isNamedByModel)
      note(marker.requestClass.name, { ...marker, state: "first" }, span.from);
  }
  return markers;
}
