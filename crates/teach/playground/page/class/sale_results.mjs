// The results of a sale and of its replay, on the projector.
import { buildElement } from "#viewer/elements.mjs";
import { STORE_NAMES } from "./store_names.mjs";

/** @import { ResultRow, SeatResult, Store, TeacherView } from "#json" */

/** @param {string} id */
const byId = (id) => document.getElementById(id);

/** Explanation of Raft's behaviour, keyed by the most severe fault of the round. */
const RAFT_EXPLANATIONS = {
  none: "There were no faults.",
  crashed: "A majority kept running.",
  partitioned: "During the partition, the west had no majority, and could not sell.",
  no_majority: "For a while, no majority was connected, and nobody could buy.",
};

/** The footnotes for a seat that the replay sold to a player who did not buy it in the live sale, keyed by their marks. */
const NEW_OWNER_NOTES = {
  "*": "A different buyer: in the replay, requests took other routes or reached another leader.",
  "†": "A different buyer: the replay did not respond to those who had bought the seat.",
};

/**
 * @param {Store} store
 * @param {TeacherView["max_severity"]} worstFault
 */
function explainStore(store, worstFault) {
  if (store === "raft")
    return `Raft sells only when 3 of the 5 servers store the sale. ${RAFT_EXPLANATIONS[worstFault]}`;
  return "Dual-primary sells without waiting for the other city. If both sell a seat, the later write wins.";
}

/** @param {TeacherView} view */
export function resultsHeadline({ phase, sheet, stores }) {
  if (!isAnySeatSold(sheet)) return "No seat was sold";
  if (phase === "compared") {
    const counts = stores.map((store, index) => `${STORE_NAMES[store]} ${totals(sheet, index).soldTwice}`);
    return `Sold twice: ${counts.join(", ")}`;
  }

  const { invalid } = totals(sheet, 0);
  if (!invalid) return "Every receipt is valid";
  return `${invalid} ${invalid === 1 ? "receipt is" : "receipts are"} invalid`;
}

/** @param {ResultRow[]} sheet */
const isAnySeatSold = (sheet) => sheet.some(({ runs }) => runs.some(({ receipts }) => receipts.length));

/**
 * Returns the totals of a run. `index` is 0 for the live sale, and 1 for its replay.
 * @param {ResultRow[]} sheet
 * @param {number} index
 */
function totals(sheet, index) {
  /** @param {(result: SeatResult) => number | boolean} count */
  const sum = (count) => sheet.reduce((total, { runs }) => total + Number(count(runs[index])), 0);
  return {
    sold: sum(({ list: owner }) => owner !== null),
    soldTwice: sum(({ receipts }) => receipts.length > 1),
    invalid: sum((result) => invalidReceipts(result).length),
    unanswered: sum(({ waited }) => waited.length),
  };
}

/** @param {SeatResult} result */
const invalidReceipts = ({ receipts, list: owner }) => receipts.filter((name) => name !== owner);

/**
 * Returns the key in `NEW_OWNER_NOTES` if the replay sold a seat to none of its live buyers, or else null.
 * @param {ResultRow} row
 */
export function newOwnerMark({ runs: [live, replay] }) {
  const buyers = [...live.receipts, live.list].filter(Boolean);
  if (!replay?.list || !buyers.length) return null;

  // If a live buyer has a receipt but not the seat, the replay has sold it twice.
  const replayBuyers = [...replay.receipts, replay.list];
  if (buyers.some((name) => replayBuyers.includes(name))) return null;
  return buyers.every((name) => replay.waited.includes(name)) ? "†" : "*";
}

/** @param {TeacherView} view */
export function renderResults({ sheet, stores, max_severity: worstFault }) {
  const systems = sheet.length ? stores.slice(0, sheet[0].runs.length) : [];
  byId("sheet").hidden = !sheet.length;
  byId("why").hidden = !sheet.length;

  /**
   * @param {string} text
   * @param {Record<string, string | number>} [attributes]
   */
  const heading = (text, attributes = {}) => buildElement("th", { scope: "col", ...attributes }, text);
  /** @param {...HTMLElement} cells */
  const row = (...cells) => buildElement("tr", {}, cells);
  /** @param {string} text */
  const cell = (text) => buildElement("td", {}, text);
  document
    .querySelector("thead")
    .replaceChildren(
      row(
        heading("Seat", { rowspan: 2 }),
        ...systems.map((store) => heading(`With ${STORE_NAMES[store]}`, { scope: "colgroup", colspan: 3 })),
      ),
      row(...systems.flatMap(() => ["Owner", "Invalid receipts", "No response"].map((title) => heading(title)))),
    );
  document
    .querySelector("tbody")
    .replaceChildren(
      ...sheet.map((item) =>
        row(
          heading(item.seat, { scope: "row" }),
          ...item.runs.flatMap((result, index) => renderResultCells(result, index > 0 ? newOwnerMark(item) : null)),
        ),
      ),
    );
  document.querySelector("tfoot").replaceChildren(
    row(
      heading("Total", { scope: "row" }),
      ...systems.flatMap((_, index) => {
        const { sold, invalid, unanswered } = totals(sheet, index);
        return [`${sold} sold`, String(invalid), String(unanswered)].map(cell);
      }),
    ),
  );

  const notes = Object.entries(NEW_OWNER_NOTES).filter(([mark]) => sheet.some((item) => newOwnerMark(item) === mark));
  byId("why").replaceChildren(
    ...systems.map((store) => buildElement("p", { class: "lead" }, explainStore(store, worstFault))),
    ...notes.map((note) => buildElement("p", {}, note.join(" "))),
  );
}

/**
 * @param {SeatResult} result
 * @param {string | null} mark
 */
function renderResultCells(result, mark) {
  const { receipts, list: owner, waited } = result;
  const details = owner && !receipts.includes(owner) ? [buildElement("small", {}, " no receipt")] : [];
  return [
    buildElement("td", { class: owner ? "good" : "" }, owner ?? "unsold", mark ?? "", details),
    buildElement("td", { class: "bad" }, invalidReceipts(result).join(", ")),
    buildElement("td", { title: waited.join(", ") }, String(waited.length || "")),
  ];
}
