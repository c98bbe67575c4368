// The texts of the game on a phone. Does not touch the DOM.
import { STORE_NAMES } from "./store_names.mjs";

/** @import { CustomerView, Receipt, ReplayView } from "#json" */
/** @import { Notice } from "./types.d.ts" */

/**
 * Returns what a player reads while there is nothing to buy.
 * @param {CustomerView} customer
 * @returns {Notice}
 */
export function saleNotice(customer) {
  const { phase, plays: isPlaying } = customer;
  if (phase === "joining")
    return { headline: "You are in the game.", detail: "Look at the screen: the sale begins soon." };
  if (!isPlaying) return { headline: "You will play in the next sale.", detail: "Look at the screen." };
  if (phase === "selling") return purchaseNotice(customer);
  if (phase === "closing") return { headline: "The sale is over.", detail: "Which receipts are valid?" };
  return resultNotice(customer);
}

/**
 * @param {CustomerView} customer
 * @returns {Notice}
 */
function purchaseNotice({ seat, outcome, minority }) {
  const reason =
    minority === null
      ? ""
      : `You can reach ${minority} of the 5 servers. Raft sells a seat only when 3 store the sale.`;

  switch (outcome?.how) {
    case "asking":
      return { tone: reason ? "unknown" : "", headline: `Waiting for ${seat} …`, detail: reason };
    case "yours":
      return { tone: "yours", headline: `Yours: ${seat}` };
    case "sold":
      return { headline: outcome.to ? `Already sold to ${outcome.to}` : "Already sold", detail: seat };
    case "unknown":
      return {
        tone: "unknown",
        headline: "No response.",
        detail: reason || `Your purchase of ${seat} may or may not have succeeded.`,
      };
    default:
      return { headline: "The sale begins …" };
  }
}

/**
 * @param {CustomerView} customer
 * @returns {Notice}
 */
function resultNotice({ receipts, replay }) {
  const comparison = replay ? describeReplay(replay) : "";
  const lost = receipts.filter((receipt) => !receipt.is_good);
  if (!lost.length)
    return { headline: receipts.length ? "Your receipts are valid." : "You have no receipt.", detail: comparison };

  const subject = lost.length === 1 ? "your receipt is" : "your receipts are";
  return {
    tone: "bad",
    headline: `${lost.map(({ seat }) => seat).join(", ")}: ${subject} invalid`,
    detail: comparison || `The later write wins: ${lost.map(describeOwner).join(", ")}.`,
  };
}

/** @param {Receipt} receipt */
const describeOwner = ({ seat, list: owner }) => (owner ? `${seat} belongs to ${owner}` : `${seat} is unsold`);

/** @param {ReplayView} replay */
function describeReplay({ store, receipts }) {
  const seats = receipts.map(({ seat, is_good: isValid }) => `${seat} (${isValid ? "valid" : "invalid"})`);
  return `With ${STORE_NAMES[store]}: ${seats.join(", ") || "no receipt"}.`;
}
