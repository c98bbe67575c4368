// Finds the moments at which a presenter stops the run player. Does not touch the DOM.
import { SALE_WAIT_THRESHOLD_MS, shownPurchasesAt } from "#viewer/seat_sale.mjs";

/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { Overview } from "#viewer/types/cluster.d.ts" */

/** An event that another follows within this time, in ms, shares the moment of that one. */
const MIN_GAP_MS = 150;

/**
 * Returns the times of the moments in ascending order. The last is the end of the playback.
 * @param {Run[]} runs
 * @param {Pick<Overview, "highlights" | "endTime">} overview
 */
export function findMoments(runs, { highlights, endTime }) {
  const end = Math.min(endTime, Math.max(...runs.map((run) => run.end)));
  const events = runs[0].scene.featured ? runs.flatMap(saleEvents) : highlights.map(({ until }) => until);

  // A link holds whole milliseconds, and must open after the event.
  const times = events.map(Math.ceil).filter((t) => t < end);
  times.sort((a, b) => a - b);
  return [...times.filter((t, index) => (times[index + 1] ?? end) - t >= MIN_GAP_MS), end];
}

/**
 * Returns the times at which a fault starts or ends, a leader takes over, or a customer has a response or has to wait.
 * @param {Run} run
 */
function saleEvents({ faults, roles, scene }) {
  const takeovers = roles.filter(({ role }) => role === "leader").filter(({ from }) => from > faults[0]?.from);
  const purchases = scene.sale.purchases.filter((purchase) =>
    shownPurchasesAt(scene, purchase.start).includes(purchase),
  );
  const lateResponses = purchases.filter(
    ({ status, start, end }) => status === "ok" && end > start + SALE_WAIT_THRESHOLD_MS,
  );
  return [
    ...faults.flatMap(({ from, until }) => [from, until]),
    ...takeovers.map(({ from }) => from),
    ...purchases.map(({ start }) => start + SALE_WAIT_THRESHOLD_MS),
    ...lateResponses.map(({ end }) => end),
  ];
}
