// Generates presentations of traced requests, in the format of a lesson's slides.
import zlib from "node:zlib";

const US_PER_S = 1e6;
const PERIOD_S = 10;
const KINDS = ["server", "server", "forwarder", "queue", "pool"];
const NAMES = ["Server", "Load balancer", "Database", "Accept queue", "DNS", "Cache"];

/** Returns a function that draws an integer below its argument. */
function createRandom(seed) {
  let state = seed + 1;
  return (limit) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * limit);
  };
}

/** Returns the clients and up to nine other parts, in up to five columns of at most six. */
function generateParts(random) {
  const parts = [{ places: ["0"], kind: "clients", label: "Clients", column: 0, slots: null }];
  const columnCount = 1 + random(5);
  for (let column = 0; column < columnCount; column++) {
    const kind = KINDS[random(KINDS.length)];
    const name = NAMES[random(NAMES.length)];
    const slots = kind === "pool" || random(4) === 0 ? [1, 10, 28_000][random(3)] : null;

    const wanted = column === 0 ? Number(columnCount === 1) : [1, 1, 1, 2, 3, 6][random(6)];
    const count = Math.min(wanted, 10 - parts.length);
    for (let number = 1; number <= count; number++) {
      const label = count > 1 ? `${name} ${number}` : name;
      parts.push({ places: [String(parts.length)], kind, label, column, slots });
    }
  }
  return parts;
}

/** Returns a run whose requests visit one or two parts, and may be lost, retried and abandoned. */
function generateRun(random, parts, requestCount) {
  const types = new Map();
  const typeOf = (kind, label, from, to, { isRoundTrip = false, isRetry = false } = {}) => {
    const type = JSON.stringify({ kind, label, stage: "", from, to, is_round_trip: isRoundTrip, is_retry: isRetry });
    if (!types.has(type)) types.set(type, types.size);
    return types.get(type);
  };
  const anyPart = () => 1 + random(parts.length - 1);
  const routes = Array.from({ length: parts.length }, () => [...new Set([anyPart(), anyPart()])]);

  const run = { noun: "requests", parts, classes: ["", "fast", "slow"], held_slots: [], abandoned_work: [] };
  const hasClasses = random(2) === 0;
  const requests = Array.from({ length: requestCount }, (_, index) => {
    const start = Math.floor((index * PERIOD_S * US_PER_S) / requestCount);
    const requestClass = hasClasses ? 1 + random(2) : 0;
    const route = [0, ...routes[random(routes.length)]];
    const last = route.at(-1);

    const isRetry = random(4) === 0;
    const spans = isRetry ? [typeOf("lost", "SYN / SYN-ACK", 0, route[1], { isRoundTrip: true }), 300_000] : [];
    spans.push(typeOf("distance", "SYN / SYN-ACK", 0, route[1], { isRoundTrip: true, isRetry }), 2000);
    for (const [hop, part] of route.slice(1).entries()) {
      spans.push(typeOf("distance", "request", route[hop], part, { isRetry }), 1000);
      spans.push(typeOf("queueing", "waits for a worker", part, part, { isRetry }), random(3) * random(US_PER_S));
    }
    spans.push(typeOf("processing", "query", last, last, { isRetry }), random(100_000));
    spans.push(typeOf("distance", "response", last, 0, { isRetry }), 1000);

    const period = [start, start + 1 + random(US_PER_S), requestClass];
    if (parts[last].kind === "pool") run.held_slots.push([...period, typeOf("processing", "held", last, last)]);
    if (isRetry) run.abandoned_work.push([...period, typeOf("queueing", "waits for a worker", last, last)]);
    return [start, Number(random(5) > 0), requestClass, ...spans];
  });

  const faults = [
    { part: anyPart(), to: null, text: "stalled", from_us: 2 * US_PER_S, until_us: (3 + random(10)) * US_PER_S },
    { part: 0, to: routes[0][0], text: "loses packets", from_us: 4 * US_PER_S, until_us: PERIOD_S * US_PER_S },
  ];
  return { ...run, requests, faults, span_types: [...types.keys()].map((type) => JSON.parse(type)) };
}

/** Encodes a run as a lesson does. */
export const packRun = (run) => zlib.deflateSync(JSON.stringify(run)).toString("base64");

/**
 * Returns a presentation of two runs, with slides of each view and of one or both runs.
 * @returns {import("#json").LessonPresentation & { runs: { network: string }[] }}
 */
export function generatePresentation(seed, requestCount = 300) {
  const random = createRandom(seed * 7919);
  const parts = generateParts(random);
  const runs = ["First", "Second"].map((title) => {
    return { name: title, title, network: packRun(generateRun(random, parts, requestCount)) };
  });

  const firstRequests = (length) => Array.from({ length }, (_, index) => index);
  /** @type {{ view: import("#json").NetworkView, requests: number[] | null }[]} */
  const pictures = [
    { view: "flow", requests: null },
    { view: "waterfall", requests: firstRequests([1, 8, requestCount][random(3)]) },
    { view: "sequence", requests: firstRequests([1, 20][random(2)]) },
  ];
  const slides = pictures.flatMap(({ view, requests }) =>
    [[0], [0, 1]].map((shown) => {
      const result = random(2) === 0 ? { label: "requests served within their timeout", value: "99.9 %" } : null;
      return {
        heading: `A generated ${view}`,
        question: null,
        runs: shown,
        picture: { layers: null, focus: [], groups: {} },
        from_ns: 0,
        until_ns: PERIOD_S * 1e9,
        text: "",
        notes: "",
        notes_table: [],
        network: { view, panels: shown.map(() => ({ requests, result })) },
      };
    }),
  );
  return { title: `Seed ${seed}`, runs, slides, notices: [] };
}
