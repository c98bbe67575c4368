// The projector page of the classroom game, with the teacher's controls.

import { createElement, createSvgElement } from "#viewer/elements.mjs";
import { formatList } from "#viewer/format.mjs";
import { setUpCopyButton } from "./copy_link.mjs";
import { encodeShareLink } from "./share_link.mjs";

/** @import { ElementLookup } from "#viewer/types/dom.d.ts" */
/** @import { DoubleBooking, PlayerView, ResultRow, SeatResult, ServerStatus, TeacherView } from "./types.d.ts" */

const byId = /** @type {ElementLookup<{ cable: HTMLButtonElement, link: HTMLButtonElement }>} */ (
  (id) => document.getElementById(id)
);
const CROWN = "M2 20 0 5l7 6 5-10 5 10 7-6-2 15z";
/** The number of players whose names fit on the screen in large type. */
const MAX_LARGE_NAMES = 24;
/** The systems in the order of a seat's results. */
const SYSTEMS = ["dual-primary", "Raft"];

/** Explanation of Raft's behaviour, keyed by the most severe fault of the round. */
const RAFT_EXPLANATIONS = {
  none: "There were no faults, so both systems sold each seat once.",
  crashed: "A quorum of servers kept running, so the sale continued.",
  partitioned: "The partition left a quorum on one side. The other side waited, and no customer lost a seat.",
  no_majority: "For a while no quorum was connected. Sales stopped, but no customer lost a seat.",
};

/** The footnotes for a seat that Raft sold to a player who did not buy it under dual-primary, keyed by their marks. */
const NEW_OWNER_NOTES = {
  "*": "A different buyer: with Raft, requests take other routes and wait for elections, and this one reached the leader first.",
  "†": "A different buyer: Raft did not respond to those who bought the seat with dual-primary, so it stayed on sale.",
};

/** @type {TeacherView | null} */
let currentView = null;

/** @param {{ do: string, name?: string, player?: number }} action */
async function sendAction(action) {
  const response = await fetch("class/act", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(action),
  });
  /** @type {{ message?: string }} */
  const { message } = await response.json();
  byId("refused").textContent = message ?? "";
  byId("refused").hidden = !message;
}

async function pollForUpdates() {
  let version = "";
  while (true) {
    try {
      const response = await fetch(`class/news?${version}`);
      /** @type {{ name: string, view: TeacherView }} */
      const { name, view } = await response.json();
      if (name !== version) render(view);
      version = name;
      byId("offline").hidden = true;
    } catch {
      version = "";
      byId("offline").hidden = false;
      await new Promise((resolve) => setTimeout(resolve, 1000));
    }
  }
}

/** @param {TeacherView} view */
function render(view) {
  // A rejected action may be possible now, so hide its error.
  if (view.phase !== currentView?.phase || view.players.length !== currentView.players.length) {
    byId("refused").hidden = true;
  }
  currentView = view;

  const { phase, length_s: length } = view;
  const isSelling = phase === "selling";
  const isOver = ["closed", "replaying", "compared"].includes(phase);
  byId("headline").textContent = headline(view);
  byId("clock").textContent = isSelling ? `${view.left_s} s` : "";
  byId("invitation").hidden = phase !== "joining";
  byId("world").hidden = isOver;
  for (const side of [0, 1]) renderSide(view, side);
  byId("cable").classList.toggle("cut", view.is_partitioned);
  byId("cable").disabled = !isSelling;
  const cableAction = view.is_partitioned ? "Heal the partition" : "Partition the network";
  byId("cable-words").textContent = isSelling ? cableAction : "Network link";
  renderDoubleSales(view);
  renderResults(view);

  byId("begin").textContent = `Sell seats for ${length} seconds`;
  byId("begin").hidden = phase !== "joining";
  byId("clear").hidden = !isOver || phase === "replaying";
  byId("door").hidden = phase === "joining";
  byId("end").hidden = !isSelling;
  byId("raft").hidden = phase !== "closed";
  byId("keyboard").hidden = phase !== "joining";
  byId("keyboard").ariaPressed = String(view.players.some((player) => player.key));
  byId("bots").hidden = phase !== "joining";
  byId("bots").ariaPressed = String(view.players.some((player) => player.is_bot));
  for (const id of ["save", "open", "link"]) byId(id).hidden = !isOver;
  if (!isOver) byId("link").textContent = "Copy the link";

  document.body.classList.toggle("crowded", view.players.length > MAX_LARGE_NAMES);
  document.body.classList.toggle("over", isOver);
  document.documentElement.dataset.ready = "true";
}

/** @param {ResultRow[]} sheet */
const isAnySeatSold = (sheet) => sheet.some(({ runs }) => runs.some(({ receipts }) => receipts.length));

/** @param {TeacherView} view */
function headline({ phase, seat, holders, players, sheet }) {
  const isSold = isAnySeatSold(sheet);
  const { invalid, soldTwice } = totals(sheet, 0);
  return {
    joining: () => (players.length ? `Players: ${players.length}` : "Waiting for players"),
    selling: () => {
      if (!seat) return "The sale begins …";
      return holders.length ? `${seat}: sold to ${holders.join(" and to ")}` : `${seat} is on sale`;
    },
    closing: () => "The sale is over. Which purchases did the servers keep?",
    closed: () =>
      !isSold
        ? "No seat was sold"
        : invalid
          ? `${invalid} ${invalid === 1 ? "receipt is" : "receipts are"} invalid`
          : "Every receipt is valid",
    replaying: () => "Replaying the same sale with Raft …",
    compared: () =>
      isSold ? `Sold twice: ${soldTwice} against ${totals(sheet, 1).soldTwice}` : "No seat was sold with either system",
  }[phase]();
}

/**
 * @param {TeacherView} view
 * @param {number} side
 */
function renderSide({ servers, players, phase }, side) {
  const site = byId(`side-${side}`);
  /** @param {ServerStatus} status */
  const server = ({ name, is_up: isUp, leads: isLeader }) => {
    const crown = isLeader
      ? [createSvgElement("svg", { viewBox: "0 0 24 21" }, createSvgElement("path", { d: CROWN }))]
      : [];
    return createElement(
      "button",
      {
        className: isUp ? "" : "down",
        disabled: phase !== "selling",
        title: isUp ? "Crash this server" : "Restart this server",
        ariaLabel: `${name}${isLeader ? ", primary" : ""}${isUp ? ": crash it" : ", crashed: restart it"}`,
        onclick: () => sendAction({ do: "server", name }),
      },
      ...crown,
      isUp ? name : `${name} ✕`,
    );
  };
  updateList(
    site.querySelector(".servers"),
    servers.filter((item) => item.side === side),
    server,
  );

  /** @param {PlayerView} view */
  const person = ({ id, name, key, outcome: result }) => {
    const button = createElement("button", {
      title: `Remove ${name}`,
      onclick: () => confirm(`Remove ${name}?`) && sendAction({ do: "remove", player: id }),
    });
    if (key) button.append(createElement("kbd", { textContent: key.toUpperCase() }), " ");
    button.append(name);
    if (result) button.dataset.told = result;
    return createElement("li", {}, button);
  };
  updateList(
    site.querySelector(".people"),
    players.filter((item) => item.side === side),
    person,
  );
}

/**
 * Re-renders a list only if it changed, so that elements are not replaced under the pointer.
 * @template Item
 * @param {HTMLElement} list
 * @param {Item[]} items
 * @param {(item: Item) => HTMLElement} draw
 */
function updateList(list, items, draw) {
  const now = JSON.stringify([items, currentView.phase]);
  if (list.dataset.shows === now) return;
  list.dataset.shows = now;
  list.replaceChildren(...items.map(draw));
}

/**
 * Lists the seats that were sold more than once, most recent first.
 * @param {TeacherView} view
 */
function renderDoubleSales({ twice: doubleSales, phase }) {
  /** @param {DoubleBooking} booking */
  const describe = ({ seat, names }) =>
    `${seat} was sold ${names.length === 2 ? "twice" : `${names.length} times`}: ${formatList(names)} ${names.length === 2 ? "both" : "all"} hold a receipt`;
  const [latest, ...earlier] = phase === "selling" || phase === "closing" ? doubleSales.toReversed() : [];
  const lines = latest ? [describe(latest), ...earlier.map(({ seat, names }) => `${seat}: ${formatList(names)}`)] : [];
  byId("twice").hidden = !lines.length;
  updateList(byId("twice"), lines, (line) => createElement("p", { textContent: line }));
}

/**
 * Returns the totals of a run. `index` is its position in `SYSTEMS`.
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
 * Returns the key in `NEW_OWNER_NOTES` if Raft sold a seat to none of its buyers under dual-primary, or else null.
 * @param {ResultRow} row
 */
function newOwnerMark({ runs: [dualPrimary, raft] }) {
  const buyers = [...dualPrimary.receipts, dualPrimary.list].filter(Boolean);
  if (!raft?.list || !buyers.length || buyers.includes(raft.list)) return null;
  return buyers.every((name) => raft.waited.includes(name)) ? "†" : "*";
}

/** @param {TeacherView} view */
function renderResults({ sheet, max_severity: worstFault }) {
  const systems = SYSTEMS.slice(0, sheet[0]?.runs.length ?? 0);
  byId("sheet").hidden = !sheet.length;
  byId("why").hidden = systems.length < 2 || !isAnySeatSold(sheet);

  /**
   * @param {string} textContent
   * @param {Partial<HTMLTableCellElement>} [properties]
   */
  const heading = (textContent, properties = {}) => createElement("th", { scope: "col", textContent, ...properties });
  /** @param {...HTMLElement} cells */
  const row = (...cells) => createElement("tr", {}, ...cells);
  /** @param {string} textContent */
  const cell = (textContent) => createElement("td", { textContent });
  document
    .querySelector("thead")
    .replaceChildren(
      row(
        heading("Seat", { rowSpan: 2 }),
        ...systems.map((name) => heading(`With ${name}`, { scope: "colgroup", colSpan: 3 })),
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
    createElement("p", {
      className: "lead",
      textContent: `Raft sells a seat only when a quorum (three of the five servers) agrees. ${RAFT_EXPLANATIONS[worstFault]}`,
    }),
    ...notes.map((note) => createElement("p", { textContent: note.join(" ") })),
  );
}

/**
 * @param {SeatResult} result
 * @param {string | null} mark
 */
function renderResultCells(result, mark) {
  const { receipts, list: owner, waited } = result;
  const details = owner && !receipts.includes(owner) ? [createElement("small", { textContent: " no receipt" })] : [];
  return [
    createElement("td", { className: owner ? "good" : "" }, owner ?? "unsold", mark ?? "", ...details),
    createElement("td", { className: "bad", textContent: invalidReceipts(result).join(", ") }),
    createElement("td", { title: waited.join(", "), textContent: String(waited.length || "") }),
  ];
}

for (const id of ["begin", "end", "clear", "raft", "keyboard", "bots", "cable"]) {
  byId(id).onclick = () => sendAction({ do: id });
}

setUpCopyButton(byId("link"), async () => {
  const toml = await (await fetch("class/round.toml")).text();
  return encodeShareLink({ toml, seed: currentView.number }, ["dual-primary", "raft"]);
});

document.addEventListener("keydown", ({ key, repeat, ctrlKey, metaKey, altKey }) => {
  const player = currentView?.players.find((item) => item.key === key.toLowerCase());
  if (player && !repeat && !ctrlKey && !metaKey && !altKey) sendAction({ do: "buy", player: player.id });
});

pollForUpdates();
