// Derives the seat-sale narrative from the recorded events: which customer requests which seat, the messages involved,
// and the seats that are sold twice.
import { requestIdOf } from "#viewer/decode.mjs";

/** @import { AppliedCommand, FeaturedSale, Message, Operation, Run, Sale } from "#viewer/types/model.d.ts" */
/** @import { SceneIndex } from "#viewer/types/model.d.ts" */

/** Simulated time in ms after which a customer is shown as waiting. */
export const SALE_WAIT_THRESHOLD_MS = 300;
/** How long a seat stays visible after the last response about it, in ms. This does not apply to the featured seat. */
const SEAT_LINGER_MS = 1000;
/** Time in ms for which every system must have a stable leader before playback ends. */
export const STABLE_LEADER_MS = 600;

/**
 * Builds the sale index of a run, or returns null if the run has no purchases. `clientOf` maps messages to clients.
 * @param {Run} run
 * @param {Map<Message, number>} clientOf
 * @returns {Sale | null}
 */
export function indexSale(run, clientOf) {
  const purchases = run.operations.filter(({ buyer }) => buyer).sort((a, b) => a.start - b.start);
  if (!purchases.length) return null;

  const { applied, acknowledged } = findOutcomes(run);
  const messages = mapRequestsToPurchases(run, purchases, clientOf);
  const doubleSales = findDoubleSales(run, purchases, applied);
  const seats = [...new Set(purchases.map(({ key }) => key))];
  const customersBySeat = seats.map(
    (seat) => new Set(purchases.filter(({ key }) => key === seat).map(({ client }) => client)),
  );
  return { purchases, messages, customersBySeat, applied, doubleSales, acknowledged };
}

/**
 * Returns the commands that the nodes applied, in order, and the time at which each request was acknowledged.
 * @param {Run} run
 */
function findOutcomes({ events }) {
  /** @type {AppliedCommand[]} */
  const applied = [];
  /** @type {Map<string, number>} */
  const acknowledged = new Map();
  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    const t = events.t[i];
    if (name === "acknowledge") acknowledged.set(requestIdOf(events, i, "request_id"), t);
    if (name === "apply") applied.push({ node: events.host[i], t, requestId: requestIdOf(events, i, "request_id") });
  }
  return { applied, acknowledged };
}

/**
 * Maps client requests, forwarded requests and their responses to the purchase that they belong to.
 * @param {Run} run
 * @param {Operation[]} purchases
 * @param {Map<Message, number>} clientOf
 */
function mapRequestsToPurchases(run, purchases, clientOf) {
  /** @type {Map<Message, Operation>} */
  const found = new Map();
  for (const message of run.messages) {
    if (!message.kind.startsWith("request")) continue;
    const client = clientOf.get(message);
    const operation = message.cause
      ? found.get(message.cause)
      : purchases.findLast(
          (purchase) => purchase.client === client && purchase.start <= message.sent && message.sent <= purchase.end,
        );
    if (operation) found.set(message, operation);
  }
  return found;
}

/**
 * Returns whether a purchase succeeded, so that the customer holds a receipt.
 * @param {Operation} operation
 */
export const isSold = ({ status, result }) => status === "ok" && result === "swapped";

/**
 * Returns the seats that were sold more than once. `resolution` records when one sale overwrote the other.
 * @param {Run} run
 * @param {Operation[]} purchases
 * @param {AppliedCommand[]} applied
 */
function findDoubleSales(run, purchases, applied) {
  const keys = [...new Set(purchases.map(({ key }) => key))];
  return keys
    .flatMap((key) => {
      const operations = purchases
        .filter((purchase) => purchase.key === key && isSold(purchase))
        .sort((a, b) => a.end - b.end);
      if (operations.length < 2) return [];

      // The last successful read shows the final owner.
      const lastRead = run.operations.findLast(
        (purchase) => purchase.key === key && purchase.op === "get" && purchase.status === "ok",
      );
      const winner = operations.find(({ value }) => value === lastRead?.found);
      const loser = operations.find((purchase) => purchase !== winner);
      const overwrite =
        winner &&
        applied.find((entry) => entry.requestId === winner.requestId && entry.node === loser.by && entry.t > loser.end);
      const resolution = winner ? { t: overwrite?.t ?? lastRead.end, winner, loser } : null;
      return [{ key, operations, at: operations[1].end, resolution }];
    })
    .sort((a, b) => a.at - b.at);
}

/**
 * Returns the times at which a purchase of a seat is overwritten, or deleted from a log.
 * @param {Run} run
 * @param {number} key
 */
function resolutionTimes({ scene: { sale, logs } }, key) {
  const resolution = sale.doubleSales.find((doubleSale) => doubleSale.key === key)?.resolution;
  const deletions = logs.deletions.filter(({ operation }) => operation?.key === key);
  const events = resolution ? [resolution, ...deletions] : deletions;
  return [...new Set(events.map(({ t }) => t))];
}

/**
 * Chooses the seat to feature. In order of preference, this is `seat`, the first seat that was sold twice, the first
 * seat requested during a fault, or the last seat requested. Other seats are hidden from the first request for the
 * featured seat until every system has a stable leader again. Returns null if any run has no sale.
 * @param {Run[]} runs
 * @param {number} [seat]
 */
function chooseFeaturedSale(runs, seat) {
  if (!runs.length || !runs.every(({ scene }) => scene.sale)) return null;

  const purchases = runs.flatMap(({ scene }) => scene.sale.purchases).sort((a, b) => a.start - b.start);
  const [doubleSale] = runs.flatMap(({ scene }) => scene.sale.doubleSales).sort((a, b) => a.at - b.at);
  const end = Math.max(...runs.map((run) => run.end));
  const faults = runs[0].faults.map(({ from, until }) => ({ from, until }));
  const duringFault = purchases.find(({ start }) => faults.some(({ from, until }) => from <= start && start < until));
  const key = seat ?? (doubleSale ?? duringFault ?? purchases.at(-1)).key;
  const seatPurchases = purchases.filter((purchase) => purchase.key === key);

  // One earlier sale shows normal operation.
  const before = purchases.findLast((purchase) => purchase.key !== key && purchase.start < seatPurchases[0].start);
  // A fault that never ends lasts until the end of its own run, which may be shorter than the others.
  const faultEnds = faults.map(({ until }) => until).filter((until) => until < runs[0].end);
  const resolutions = runs.flatMap((run) => resolutionTimes(run, key));
  const lastEventAt = Math.max(...seatPurchases.map((purchase) => purchase.end), ...faultEnds, ...resolutions);

  /**
   * @param {Run} run
   * @param {number} t
   */
  const hasStableLeader = (run, t) => run.tenures.some(({ from, until }) => from <= t && t + STABLE_LEADER_MS <= until);
  const changes = runs
    .flatMap((run) => run.roles.map(({ from }) => from))
    .filter((t) => t > lastEventAt)
    .sort((a, b) => a - b);
  const stableAt = [lastEventAt, ...changes].find((t) => runs.every((run) => hasStableLeader(run, t))) ?? lastEventAt;

  const first = purchases.filter(
    (purchase) =>
      purchase.key === before?.key && purchase.start === purchases.find((other) => other.key === before.key).start,
  );
  const intervals = [...first, ...seatPurchases].map((purchase) => ({
    from: purchase.start,
    until: purchase.end - purchase.start > SALE_WAIT_THRESHOLD_MS ? purchase.start : purchase.end,
  }));
  return {
    key,
    purchases: seatPurchases,
    from: seatPurchases[0].start,
    until: Math.min(end, stableAt + STABLE_LEADER_MS),
    intervals: [...intervals, ...resolutions.map((t) => ({ from: t, until: t }))],
  };
}

/**
 * Chooses the featured sale for a set of runs, and stores it in each run's scene. Returns null if there is no sale.
 * @param {Run[]} runs
 * @param {number} [seat]
 */
export function assignFeaturedSale(runs, seat) {
  const featured = chooseFeaturedSale(runs, seat);
  for (const run of runs) run.scene.featured = featured;
  return featured;
}

/**
 * Returns the key of the seat that is on sale at time `t`. This is the next seat that a customer will request.
 * @param {Run[]} runs
 * @param {number} t
 */
export function seatOnSaleAt(runs, t) {
  const { sale } = runs[0].scene;
  return (sale.purchases.find(({ start }) => start > t) ?? sale.purchases.at(-1)).key;
}

/**
 * Returns whether a client is idle at time `t` and, in the whole run, never requests the seat on sale at that time.
 * @param {Run[]} runs
 * @param {number} client
 * @param {number} t
 */
export function isClientAvailable(runs, client, t) {
  const key = seatOnSaleAt(runs, t);
  return !runs.some(({ scene }) =>
    scene.sale.purchases.some(
      (purchase) => purchase.client === client && (purchase.key === key || (purchase.start <= t && t < purchase.end)),
    ),
  );
}

/**
 * Returns whether activity on seat `key` is shown at time `t`.
 * @param {FeaturedSale} featured
 * @param {number} key
 * @param {number} t
 */
const isSeatShown = (featured, key, t) => key === featured.key || t < featured.from || t > featured.until;

/**
 * Returns the purchases that have started by time `t` and are for the seat that is shown at that time.
 * @param {SceneIndex} index
 * @param {number} t
 */
export function shownPurchasesAt({ sale, featured }, t) {
  const last = sale.purchases.findLast(({ start, key }) => start <= t && isSeatShown(featured, key, start));
  const started = sale.purchases.filter(({ key, start }) => key === last?.key && start <= t);
  return last?.key === featured.key || started.some(({ end }) => t < end + SEAT_LINGER_MS) ? started : [];
}

/**
 * Returns whether a message carries a receipt towards a customer, on any hop.
 * @param {Sale} sale
 * @param {Message} message
 */
export function carriesReceipt(sale, message) {
  const purchase = sale.messages.get(message);
  return purchase !== undefined && isSold(purchase) && message.sent >= sale.acknowledged.get(purchase.requestId);
}

/**
 * Returns whether a request or response belongs to a purchase that is shown.
 * @param {SceneIndex} index
 * @param {Message} message
 */
export function isSaleMessage({ sale, featured }, message) {
  const purchase = sale.messages.get(message);
  return purchase !== undefined && isSeatShown(featured, purchase.key, purchase.start);
}
