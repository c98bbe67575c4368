// The state of a seat sale at a given time: the customers' tickets, and the claims that the caption makes about them.
import { missingQuorumAt } from "#viewer/captions.mjs";
import { countCopies } from "#viewer/cluster_logs.mjs";
import { isSold, SALE_WAIT_THRESHOLD_MS, STABLE_LEADER_MS, shownPurchasesAt } from "#viewer/seat_sale.mjs";

/** @import { DoubleSale, Operation } from "#viewer/types/model.d.ts" */
/** @import { Claim, Scene, Ticket } from "#viewer/types/cluster.d.ts" */

/**
 * Returns the sale's part of a scene: the seat, the claims and each customer's ticket.
 * @param {Scene} scene
 * @returns {Partial<Scene>}
 */
export function saleSceneAt(scene) {
  const { run, t } = scene;
  const { sale } = run.scene;
  const customers = shownPurchasesAt(run.scene, t);
  const [firstPurchase] = customers;
  if (!firstPurchase) return {};

  const doubleSale = sale.doubleSales.find(({ key, at }) => key === firstPurchase.key && at <= t);
  const isResolved = doubleSale?.resolution && doubleSale.resolution.t <= t;

  // A customer who owns the seat keeps the receipt when requesting it again.
  const latest = new Map(customers.map((purchase) => [purchase.client, purchase]));
  for (const purchase of customers) if (isSold(purchase) && purchase.end <= t) latest.set(purchase.client, purchase);
  const tickets = [...latest.values()].map((purchase) => ({
    client: purchase.client,
    ...ticketOf(purchase, t, doubleSale, isResolved),
  }));

  const claims = seatClaims(scene, customers, doubleSale);
  const entryClaim = run.isRaft && customers.map((purchase) => logEntryClaim(scene, purchase)).find(Boolean);
  return {
    seat: firstPurchase.key,
    saleClaims: entryClaim ? [...claims.filter((claim) => !isExplainedBy(claim, entryClaim)), entryClaim] : claims,
    tickets,
    pair: isResolved ? null : (doubleSale ?? null),
  };
}

/**
 * Returns a claim if a purchase without a receipt remains on a minority of the nodes, or has been deleted from all.
 * @param {Scene} scene
 * @param {Operation} purchase
 * @returns {Claim<"minority_entry" | "deleted_entry"> | null}
 */
function logEntryClaim({ run, t, logs }, purchase) {
  const isAnswered = purchase.status === "ok" && purchase.end <= t;
  if (isAnswered || t < purchase.start + SALE_WAIT_THRESHOLD_MS) return null;

  /** @param {number} node */
  const entryOn = (node) => logs.get(node).find(({ operation }) => operation === purchase);
  const nodes = run.nodes.filter(entryOn);
  if (!nodes.length) return null;

  const stored = nodes.map(entryOn).filter(({ state }) => state !== "deleted");
  if (!stored.length) return { kind: "deleted_entry", purchase, nodes };

  const { voters, quorum } = countCopies(run, stored[0], t);
  return stored.length < quorum ? { kind: "minority_entry", purchase, votes: stored.length, voters } : null;
}

/**
 * Returns whether the claim about a log entry makes another claim redundant.
 * @param {Claim} claim
 * @param {{ purchase: Operation }} entryClaim
 */
const isExplainedBy = (claim, { purchase }) =>
  (claim.kind === "waits" || claim.kind === "no_receipt") && claim.purchase === purchase;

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
    /** @param {Operation} purchase */
    const writtenAt = (purchase) => run.scene.sale.applied.find(({ requestId }) => requestId === purchase.requestId)?.t;
    const losers = sold.filter((purchase) => purchase !== winner);
    const isLaterWrite = losers.every((loser) => writtenAt(loser) < writtenAt(winner));
    return [{ kind: "overwritten", winner, losers, isLaterWrite }];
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
      text: isVoid ? seat : `${seat} ✓`,
      tone: isVoid || (doubleSale && !isResolved) ? "bad" : "good",
      since: isVoid ? doubleSale.resolution.t : end,
      isVoid,
    };
  }
  // Without a response the result is unknown: the purchase may still have been applied.
  return { text: result === "mismatch" ? "taken" : "no reply", tone: "grey", since: end };
}
