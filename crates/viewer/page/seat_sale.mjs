// Derives the seat-sale narrative from the recorded events: which customer requests which seat, the messages involved,
// the responses, and the owner that each server has stored.
import { missingQuorumAt } from "#viewer/captions.mjs";
import { requestIdOf } from "#viewer/decode.mjs";

/** @import { Site } from "#viewer/types/data.d.ts" */
/** @import { Message, Operation, Run } from "#viewer/types/model.d.ts" */
/** @import { AppliedCommand, Claim, DoubleSale, FeaturedSale } from "#viewer/types/ring.d.ts" */
/** @import { Sale, Scene, SceneIndex, Ticket, TonedText } from "#viewer/types/ring.d.ts" */

/** Simulated time in ms after which a customer is shown as waiting. */
const SALE_WAIT_THRESHOLD_MS = 300;
/** Message kinds that replicate commands between servers. */
const REPLICATION_KINDS = new Set(["append_entries", "replicate", "anti_entropy", "install_snapshot"]);
/** How long a seat stays visible after the last response about it, in ms. This does not apply to the featured seat. */
const SEAT_LINGER_MS = 1000;
/** Time in ms for which every system must have a stable leader before playback ends. */
const STABLE_LEADER_MS = 600;

/**
 * Builds the sale index of a run, or returns null if the run has no purchases. `clientOf` maps messages to clients.
 * @param {Run} run
 * @param {Map<Message, number>} clientOf
 * @returns {Sale | null}
 */
export function indexSale(run, clientOf) {
  const purchases = run.operations.filter(({ buyer }) => buyer).sort((a, b) => a.start - b.start);
  if (!purchases.length) return null;

  const { carried, applied, acknowledged } = traceReplication(run);
  const messages = mapRequestsToPurchases(run, purchases, clientOf);
  /** @type {Sale["votes"]} */
  const votes = new Map();
  for (const operation of purchases) {
    const copies = (carried.get(operation.requestId) ?? []).filter(({ message }) => message.sent <= operation.end);
    const replies = run.messages.filter(({ cause }) => cause && copies.some(({ message }) => message === cause));
    for (const message of [...copies.map((copy) => copy.message), ...replies]) messages.set(message, operation);

    const localApply = applied.find(
      ({ requestId, node }) => requestId === operation.requestId && node === operation.by,
    );
    const arrived = replies
      .filter(({ to, delivery }) => to === operation.by && delivery === "delivered")
      .map(({ end }) => end);
    if (run.isRaft && localApply) {
      votes.set(
        operation,
        [localApply.receivedAt, ...arrived].sort((a, b) => a - b),
      );
    }
  }

  const doubleSales = findDoubleSales(run, purchases, applied);
  for (const { resolution } of doubleSales) {
    const correction =
      resolution &&
      (carried.get(resolution.winner.requestId) ?? []).find(
        ({ node, t }) => node === resolution.node && t === resolution.t,
      );
    if (correction) messages.set(correction.message, resolution.winner);
  }
  return { purchases, messages, votes, applied, doubleSales, acknowledged };
}

/**
 * Traces how requests were replicated. Returns the messages that carried each request, the commands that each node
 * applied (in order), and the time at which each request was acknowledged.
 * @param {Run} run
 */
function traceReplication(run) {
  const { events } = run;
  const byId = new Map(run.messages.map((message) => [message.id, message]));
  /** @type {Map<number, Message>} */
  const last = new Map();
  /** @type {Map<string, { node: number, message: Message, t: number }[]>} */
  const carried = new Map();
  /** @type {Map<string, number>} */
  const receivedAt = new Map();
  /** @type {AppliedCommand[]} */
  const applied = [];
  /** @type {Map<string, number>} */
  const acknowledged = new Map();
  /**
   * @param {number} node
   * @param {string} requestId
   * @param {number} t
   */
  const recordReceipt = (node, requestId, t) => {
    receivedAt.set(`${node} ${requestId}`, t);
    const message = last.get(node);
    if (!message) return;
    if (!carried.has(requestId)) carried.set(requestId, []);
    carried.get(requestId).push({ node, message, t });
  };

  for (let i = 0; i < events.count; i++) {
    const name = events.name(i);
    const node = events.host[i];
    const t = events.t[i];
    if (name === "deliver") {
      const message = byId.get(`m${events.field(i, "message.host")}.${events.field(i, "message.number")}`);
      if (REPLICATION_KINDS.has(message?.kind)) last.set(node, message);
      // A client request is not replication: the receiving server decides itself.
      else if (message?.kind === "request") last.delete(node);
    } else if (name === "append") {
      recordReceipt(node, requestIdOf(events, i, "command"), t);
    } else if (name === "acknowledge") {
      acknowledged.set(requestIdOf(events, i, "request_id"), t);
    } else if (name === "apply") {
      const requestId = requestIdOf(events, i, "request_id");
      if (!run.isRaft) recordReceipt(node, requestId, t);
      applied.push({
        node,
        t,
        requestId,
        receivedAt: receivedAt.get(`${node} ${requestId}`) ?? t,
        key: run.byRequestId.get(requestId)?.key ?? null,
      });
    }
  }
  return { carried, applied, acknowledged };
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
      const resolution = winner ? { t: overwrite?.t ?? lastRead.end, node: loser.by, winner, loser } : null;
      return [{ key, operations, at: operations[1].end, resolution }];
    })
    .sort((a, b) => a.at - b.at);
}

/**
 * Returns the purchase that owns a seat in a node's store at time `t`, or null.
 * @param {Run} run
 * @param {number} node
 * @param {number} key
 * @param {number} t
 */
function ownerAt(run, node, key, t) {
  const writes = run.scene.sale.applied.filter((entry) => entry.node === node && entry.key === key && entry.t <= t);
  // In a system with a replicated log, the first purchase of a seat wins. In other systems, the last write received
  // wins.
  return run.byRequestId.get((run.isRaft ? writes[0] : writes.at(-1))?.requestId) ?? null;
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
  const faultEnds = faults.map(({ until }) => until).filter((until) => until < end);
  const resolutions = runs.flatMap(({ scene }) =>
    scene.sale.doubleSales
      .filter((purchase) => purchase.key === key && purchase.resolution)
      .map((purchase) => purchase.resolution.t),
  );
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
 * Chooses up to `max` of a site's clients to draw. Clients that bought the featured seat are preferred, followed by the
 * clients that requested that seat earliest.
 * @param {Run} run
 * @param {Site} site
 * @param {number} max
 */
export function visibleClients({ scene }, { clients }, max) {
  if (!scene?.featured || clients.length <= max) return clients;
  const { purchases: seatPurchases } = scene.featured;
  /** @param {number} client */
  const rank = (client) => {
    const purchases = seatPurchases.filter((purchase) => purchase.client === client);
    return purchases.some(isSold) ? -1 : Math.min(Number.MAX_VALUE, ...purchases.map(({ start }) => start));
  };
  const ranks = new Map(clients.map((client) => [client, rank(client)]));
  const chosen = new Set([...clients].sort((a, b) => ranks.get(a) - ranks.get(b)).slice(0, max));
  return clients.filter((client) => chosen.has(client));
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
function shownPurchasesAt({ sale, featured }, t) {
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
 * Returns whether a message belongs to a purchase that is shown.
 * @param {SceneIndex} index
 * @param {Message} message
 */
export function isSaleMessage({ sale, featured }, message) {
  const purchase = sale.messages.get(message);
  return purchase !== undefined && isSeatShown(featured, purchase.key, purchase.start);
}

/**
 * Returns the sale's part of a scene: its claims, each customer's ticket, and a note for each leader.
 * @param {Scene} scene
 * @returns {Partial<Scene>}
 */
export function saleSceneAt(scene) {
  const { run, t, states } = scene;
  const { sale } = run.scene;
  const customers = shownPurchasesAt(run.scene, t);
  const [firstPurchase] = customers;
  if (!firstPurchase) return {};

  const leaders = run.nodes.filter((node) => states.get(node).leaderFraction > 0);
  const doubleSale = sale.doubleSales.find(({ key, at }) => key === firstPurchase.key && at <= t);
  const isResolved = doubleSale?.resolution && doubleSale.resolution.t <= t;

  // A customer who owns the seat keeps the receipt when requesting it again.
  const latest = new Map(customers.map((purchase) => [purchase.client, purchase]));
  for (const purchase of customers) if (isSold(purchase) && purchase.end <= t) latest.set(purchase.client, purchase);
  const tickets = [...latest.values()].map((purchase) => ({
    client: purchase.client,
    ...ticketOf(purchase, t, doubleSale, isResolved),
  }));

  const notes = leaders
    .map((node) => ({ node, ...leaderNote(run, node, firstPurchase, t) }))
    .filter(({ text }) => text);
  // Only different owners are a conflict. A count of acknowledgements is not.
  const differ = new Set(leaders.map((node) => ownerAt(run, node, firstPurchase.key, t)).filter(Boolean)).size > 1;
  return {
    saleClaims: seatClaims(scene, customers, doubleSale),
    tickets,
    notes: notes.map((note) => ({ ...note, tone: differ ? "bad" : note.tone })),
    pair: isResolved ? null : (doubleSale ?? null),
  };
}

/**
 * Returns the claims about a seat, given its `purchases` so far: who holds a receipt, and what happened last.
 * @param {Scene} scene
 * @param {Operation[]} purchases
 * @param {DoubleSale | undefined} doubleSale
 * @returns {Claim[]}
 */
function seatClaims(scene, purchases, doubleSale) {
  const { run, t } = scene;
  const sold = purchases.filter((purchase) => isSold(purchase) && purchase.end <= t).sort((a, b) => a.end - b.end);
  const { winner, t: resolvedAt } = doubleSale?.resolution ?? {};
  if (resolvedAt <= t && sold.includes(winner)) {
    return [{ kind: "overwritten", winner, losers: sold.filter((purchase) => purchase !== winner) }];
  }
  if (doubleSale) return [{ kind: "oversold", purchases: sold }];

  const { key, until } = run.scene.featured;
  const isOver = purchases[0].key === key && t >= until - STABLE_LEADER_MS && purchases.every(({ end }) => end <= t);
  if (isOver && sold.length) return [{ kind: "sold_once", purchase: sold[0] }];

  /** @type {Claim[]} */
  const receipts = sold.map((purchase) => ({ kind: "receipt", purchase }));
  /** @param {Operation} operation */
  const lastChange = ({ start, end }) => [end, start + SALE_WAIT_THRESHOLD_MS, start].find((at) => at <= t);
  const purchase = purchases.reduce((a, b) => (lastChange(b) >= lastChange(a) ? b : a));
  if (t < purchase.end) {
    if (lastChange(purchase) === purchase.start) return [...receipts, { kind: "wants", purchase }];
    return [
      ...receipts,
      { kind: "waits", purchase, quorum: missingQuorumAt(scene, run.sites[run.siteOfClient.get(purchase.client)]) },
    ];
  }
  if (purchase.result === "mismatch") return [{ kind: "taken", purchase }];
  return sold[0]?.client === purchase.client ? receipts : [...receipts, { kind: "no_receipt", purchase }];
}

/**
 * @param {Operation} purchase
 * @param {number} t
 * @param {DoubleSale | undefined} doubleSale
 * @param {boolean} isResolved
 * @returns {Omit<Ticket, "client">}
 */
function ticketOf(purchase, t, doubleSale, isResolved) {
  const { seat, start, end, result } = purchase;
  if (t < end) return { text: `${seat}?`, tone: t - start > SALE_WAIT_THRESHOLD_MS ? "grey" : "", since: start };
  if (isSold(purchase)) {
    const isVoid = Boolean(isResolved) && purchase !== doubleSale.resolution.winner;
    return {
      text: seat,
      tone: isVoid || (doubleSale && !isResolved) ? "bad" : "good",
      since: isVoid ? doubleSale.resolution.t : end,
      isVoid,
    };
  }
  // Without a response the result is unknown: the purchase may still have been applied.
  return { text: result === "mismatch" ? "taken" : "no reply", tone: "grey", since: end };
}

/**
 * Returns the note shown beside a leader. While a sale is being replicated, the note shows the number of
 * acknowledgements. Otherwise, it shows the seat's owner.
 * @param {Run} run
 * @param {number} node
 * @param {Operation} operation
 * @param {number} t
 * @returns {TonedText}
 */
function leaderNote(run, node, { key, seat }, t) {
  const { votes } = run.scene.sale;
  const open = [...votes].find(
    ([purchase, [first]]) =>
      purchase.key === key && purchase.by === node && isSold(purchase) && first <= t && t < purchase.end,
  );
  if (open) {
    const quorum = Math.floor(run.nodes.length / 2) + 1;
    const acks = Math.min(quorum, open[1].filter((at) => at <= t).length);
    return {
      text: `${acks} of ${run.nodes.length}${acks === quorum ? " \u2713" : ""}`,
      tone: acks === quorum ? "good" : "",
    };
  }
  const owner = ownerAt(run, node, key, t);
  return { text: owner && `${seat}: ${owner.clientName}`, tone: "" };
}
