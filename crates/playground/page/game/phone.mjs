// The player's page of the classroom game: polls for updates and sends purchases. The server holds all state, so reloading
// loses nothing.

/** @import { ElementLookup } from "#viewer/types/dom.d.ts" */
/** @import { PhoneView, Receipt } from "./types.d.ts" */

const byId = /** @type {ElementLookup<{ buy: HTMLButtonElement, name: HTMLInputElement }>} */ (
  (id) => document.getElementById(id)
);
/** @param {string} path */
const urlFor = (path) => `/${location.pathname.split("/")[1]}/${path}`;
/**
 * @param {string} name
 * @param {string} textContent
 * @param {string} [className]
 */
const createTextElement = (name, textContent, className = "") =>
  Object.assign(document.createElement(name), { textContent, className });
/** @param {number} ms */
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

/**
 * @param {string} path
 * @param {{ seat: string } | { name: string }} body
 * @returns {Promise<{ message?: string }>}
 */
async function send(path, body) {
  const response = await fetch(urlFor(path), {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  return response.json();
}

/**
 * The time within which a poll is answered if the phone is online, in milliseconds. The server answers a refresh at
 * once, a poll during a sale when the next seat goes on sale (4 s), and any other poll after at most 25 s.
 */
const POLL_TIMEOUT_MS = { refresh: 3000, selling: 5000, idle: 30_000 };

let pollController = new AbortController();

/** Long-polls the server and renders each update. */
async function pollForUpdates() {
  let version = "";
  let isSelling = false;
  while (true) {
    pollController = new AbortController();
    // If packets are dropped silently, a request hangs instead of failing. A late poll is followed by a refresh, and a
    // late refresh means that the phone is offline.
    const timer = setTimeout(
      () => {
        if (!version) byId("offline").hidden = false;
        pollController.abort();
      },
      POLL_TIMEOUT_MS[!version ? "refresh" : isSelling ? "selling" : "idle"],
    );

    try {
      const response = await fetch(urlFor(`news?${version}`), { signal: pollController.signal });
      if (!response.ok) throw new Error(String(response.status));

      /** @type {{ name: string, view: PhoneView | null }} */
      const { name, view } = await response.json();
      version = name;
      isSelling = view?.phase === "selling";
      byId("offline").hidden = true;
      render(view);
    } catch (error) {
      // An abort requests a full refresh, for example after joining. Any other error is retried after a second.
      version = "";
      if (error.name !== "AbortError") {
        byId("offline").hidden = false;
        await sleep(1000);
      }
    }
    clearTimeout(timer);
  }
}

/** @param {PhoneView | null} view */
function render(view) {
  byId("join").hidden = Boolean(view);
  byId("counter").hidden = !view;
  document.documentElement.dataset.ready = "true";
  if (!view) return;

  byId("who").replaceChildren(createTextElement("b", view.name), ` buys in the ${view.side}`);
  const canBuy = view.phase === "selling" && view.plays && view.seat && !view.outcome;
  byId("buy").hidden = !canBuy;
  byId("news").hidden = canBuy;
  if (canBuy) {
    byId("buy").textContent = `Buy ${view.seat}`;
    byId("buy").value = view.seat;
  } else {
    const [kind, large, small = ""] = statusMessage(view);
    byId("news").dataset.how = kind;
    byId("news").replaceChildren(
      createTextElement("div", large),
      ...(small ? [createTextElement("small", small)] : []),
    );
  }
  byId("receipts").replaceChildren(
    ...view.receipts.map(({ seat, is_good }) => createTextElement("li", seat, is_good ? "" : "bad")),
  );
}

/**
 * Returns the status to display, as `[kind, headline, detail]`.
 * @param {PhoneView} view
 */
function statusMessage({ phase, plays: isPlaying, seat, outcome: result, receipts, raft }) {
  if (phase === "joining") return ["", "You have joined.", "Look at the screen: the sale begins soon."];
  if (!isPlaying) return ["", "You will play in the next sale.", "Look at the screen."];
  if (phase === "selling") {
    switch (result?.how) {
      case "asking":
        return ["", "Waiting …", seat];
      case "yours":
        return ["yours", `Yours: ${seat}`];
      case "sold":
        return ["", result.to ? `Already sold to ${result.to}` : "Already sold", seat];
      case "unknown":
        return ["unknown", "No response.", `Your purchase of ${seat} may or may not have succeeded.`];
      default:
        return ["", "The sale begins …"];
    }
  }
  if (phase === "closing") return ["", "The sale is over.", "Which receipts are valid?"];

  const lost = receipts.filter((receipt) => !receipt.is_good);
  const raftNote =
    raft && `With Raft: ${raft.length ? `${raft.join(", ")}, confirmed` : "no seat, and no invalid receipt"}.`;
  if (lost.length) {
    /** @param {Receipt} receipt */
    const owner = ({ seat: lostSeat, list: storedOwner }) =>
      `${lostSeat} ${storedOwner ? `belongs to ${storedOwner}` : "is unsold"}`;
    const subject = lost.length === 1 ? "your receipt is" : "your receipts are";
    return [
      "bad",
      `${lost.map((receipt) => receipt.seat).join(", ")}: ${subject} invalid`,
      raftNote || `According to the servers, ${lost.map(owner).join(", ")}.`,
    ];
  }
  return ["", receipts.length ? "Your receipts are valid." : "You have no seat.", raftNote || ""];
}

byId("buy").onclick = () => {
  const { value } = byId("buy");
  byId("buy").hidden = true;
  byId("news").hidden = false;
  byId("news").dataset.how = "";
  byId("news").replaceChildren(createTextElement("div", "Waiting …"), createTextElement("small", value));
  // If the purchase is rejected or fails, refresh so that the button reappears.
  send("buy", { seat: value }).then(
    ({ message }) => message && pollController.abort(),
    () => pollController.abort(),
  );
};

byId("join").onsubmit = async (event) => {
  event.preventDefault();
  const { message } = await send("join", { name: byId("name").value }).catch(() => ({
    message: "No response from the server. Check that you are on the right network.",
  }));
  byId("refused").textContent = message ?? "";
  if (!message) pollController.abort();
};

// Refresh immediately when the page becomes visible again, or the phone loses its network.
document.addEventListener("visibilitychange", () => document.hidden || pollController.abort());
addEventListener("offline", () => pollController.abort());

pollForUpdates();
