// The projector page of the classroom game, with the teacher's controls.

import { ClusterView } from "#viewer/cluster_view.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatList } from "#viewer/format.mjs";
import { send, ViewSubscription } from "./connection.mjs";
import { setUpCopyButton } from "./copy_link.mjs";
import { SITE_NAMES, saleDiagram } from "./sale_diagram.mjs";
import { renderResults, resultsHeadline } from "./sale_results.mjs";
import { encodeShareLink } from "./share_link.mjs";
import { STORE_NAMES } from "./store_names.mjs";

/** @import { ElementLookup } from "#viewer/types/dom.d.ts" */
/** @import { DoubleBooking, PlayerView, TeacherView } from "#json" */

const byId = /** @type {ElementLookup<{ link: HTMLButtonElement }>} */ ((id) => document.getElementById(id));
/** The number of players whose names fit on the screen in large type. */
const MAX_LARGE_NAMES = 24;

/** @type {TeacherView | null} */
let currentView = null;

const cluster = new ClusterView({
  title: "The servers",
  targets: ["link", "partition"],
  onSelect: ({ node }) =>
    sendAction(node === undefined ? { do: "cable" } : { do: "server", name: currentView.servers[node].name }),
});

/** @param {{ do: string, name?: string, player?: number, store?: string }} action */
async function sendAction(action) {
  const message = await send("game/act", action);
  byId("refused").textContent = message;
  byId("refused").hidden = !message;
}

/** @param {TeacherView} view */
function render(view) {
  // A rejected action may be possible now, so hide its error.
  if (view.phase !== currentView?.phase || view.players.length !== currentView.players.length) {
    byId("refused").hidden = true;
  }
  currentView = view;

  const { phase, stores } = view;
  for (const element of document.querySelectorAll("[data-phases]")) {
    element.toggleAttribute("hidden", !element.getAttribute("data-phases").split(" ").includes(phase));
  }
  document.body.classList.toggle("crowded", view.players.length > MAX_LARGE_NAMES);
  document.body.classList.toggle("over", ["closed", "replaying", "compared"].includes(phase));

  byId("offline").hidden = true;
  byId("headline").textContent = headline(view);
  byId("clock").textContent = stores
    ? `${STORE_NAMES[stores[0]]}, ${view.left_s} s`
    : `A sale lasts ${view.length_s} s`;

  for (const side of SITE_NAMES.keys()) renderSide(view, side);
  if (stores) cluster.show(saleDiagram(view));
  renderDoubleSales(view);
  renderResults(view);
  renderControls(view);
  document.documentElement.dataset.ready = "true";
}

/** @param {TeacherView} view */
function renderControls({ stores, players, is_partitioned: isPartitioned }) {
  byId("cable").textContent = isPartitioned ? "Heal the partition" : "Partition the network";
  byId("keyboard").ariaPressed = String(players.some((player) => player.key));
  byId("bots").ariaPressed = String(players.some((player) => player.is_bot));

  if (stores) byId("replay").textContent = `Replay with ${STORE_NAMES[stores[1]]}`;
  else byId("link").textContent = "Copy the link";
}

/** @param {TeacherView} view */
function headline(view) {
  const { phase, seat, holders, players, spectators, stores } = view;
  switch (phase) {
    case "joining":
      if (!players.length) return "Waiting for players";
      return `Players: ${players.length}${spectators ? `, and ${spectators} watching` : ""}`;
    case "selling":
      if (!seat) return "The sale begins …";
      return holders.length ? `${seat}: sold to ${holders.join(" and to ")}` : `${seat} is on sale`;
    case "closing":
      return "The sale is over. Which purchases remain?";
    case "replaying":
      return `Replaying the same sale with ${STORE_NAMES[stores[1]]} …`;
    default:
      return resultsHeadline(view);
  }
}

/**
 * @param {TeacherView} view
 * @param {number} side
 */
function renderSide({ players }, side) {
  const site = byId(`side-${side}`);
  const waiting = players.filter((player) => player.side === side && player.outcome === "asking").length;
  site.querySelector(".waiting").textContent = waiting ? `${waiting} waiting` : "";

  /** @param {PlayerView} view */
  const person = ({ id, name, key, outcome: result }) => {
    const button = buildElement("button", {
      title: `Remove ${name}`,
      "data-told": result,
      onclick: () => confirm(`Remove ${name}?`) && sendAction({ do: "remove", player: id }),
    });
    if (key) button.append(buildElement("kbd", {}, key.toUpperCase()), " ");
    button.append(name);
    return buildElement("li", {}, button);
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
  updateList(byId("twice"), lines, (line) => buildElement("p", {}, line));
}

byId("servers").append(cluster.element);

for (const store of Object.keys(STORE_NAMES)) {
  byId(`begin-${store}`).onclick = () => sendAction({ do: "begin", store });
}
for (const id of ["end", "clear", "replay", "keyboard", "bots", "cable"]) {
  byId(id).onclick = () => sendAction({ do: id });
}

setUpCopyButton(byId("link"), async () => {
  const toml = await (await fetch("game/round.toml")).text();
  return encodeShareLink({ toml, seed: currentView.number }, ["dual-primary", "raft"]);
});

document.addEventListener("keydown", ({ key, repeat, ctrlKey, metaKey, altKey }) => {
  const player = currentView?.players.find((item) => item.key === key.toLowerCase());
  if (player && !repeat && !ctrlKey && !metaKey && !altKey) sendAction({ do: "buy", player: player.id });
});

// The phones follow the page that the teacher has looked at last.
document.addEventListener("visibilitychange", () => {
  if (!document.hidden) sendAction({ do: "show" });
});
await sendAction({ do: "show" });

new ViewSubscription("game/news", {
  onView: render,
  onOffline() {
    byId("offline").hidden = false;
  },
});
