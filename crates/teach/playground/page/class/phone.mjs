// The student's page, which follows the teacher through the slides and the game. The server holds all state, so
// reloading loses nothing.
import { send, ViewSubscription } from "./connection.mjs";
import { renderBallot } from "./phone_ballot.mjs";
import { saleNotice } from "./phone_sale.mjs";
import { STORE_NAMES } from "./store_names.mjs";

/** @import { ElementLookup } from "#viewer/types/dom.d.ts" */
/** @import { CustomerView, PhoneView } from "#json" */
/** @import { Notice } from "./types.d.ts" */

/** During a sale, a new seat changes the view at least every 4 s. */
const SALE_POLL_TIMEOUT_MS = 5000;
/** The notices for a student without a question, and without a place in the game. */
const IDLE_NOTICES = {
  slides: { headline: "Look at the screen.", detail: "You have joined. Questions appear here." },
  game: {
    headline: "Sorry, all places in the game are taken.",
    detail: "Please play along with a neighbour. You can still vote on every question.",
  },
};

const byId = /** @type {ElementLookup<{ name: HTMLInputElement }>} */ ((id) => document.getElementById(id));
/** @param {string} path */
const urlFor = (path) => new URL(path, import.meta.url);

/** The last action. Each waits for the one before it, so that the last tap counts, and a double tap joins once. */
let lastAction = Promise.resolve();
/** @type {string | undefined} The question or the seat to which an error refers. */
let subject;

/**
 * @param {"join" | "vote" | "buy"} path
 * @param {object} action
 */
function act(path, action) {
  lastAction = lastAction.then(async () => {
    byId("refused").textContent = await send(urlFor(path), action);
    subscription.refresh();
  });
}

/** @param {PhoneView | null} view */
function render(view) {
  byId("offline").hidden = true;
  byId("join").hidden = Boolean(view);
  byId("student").hidden = !view;
  document.documentElement.dataset.ready = "true";
  if (!view) return;

  const { activity, name } = view;
  const ballot = view.activity === "slides" ? view.ballot : null;
  const customer = view.activity === "game" ? view.customer : null;
  subscription.pollTimeoutMs = customer?.plays && customer.phase === "selling" ? SALE_POLL_TIMEOUT_MS : null;

  const newSubject = ballot?.prompt ?? customer?.seat;
  if (newSubject !== subject) byId("refused").textContent = "";
  subject = newSubject;

  byId("who").textContent = name;
  byId("ballot").hidden = !ballot;
  byId("counter").hidden = Boolean(ballot);
  byId("receipts").hidden = !customer;

  if (ballot) renderBallot(ballot, (vote) => act("vote", vote));
  else if (customer) renderSale(customer);
  else showNotice(IDLE_NOTICES[activity]);
}

/** @param {CustomerView} customer */
function renderSale(customer) {
  const { name, side, store, seat, phase, outcome, receipts } = customer;
  byId("who").textContent = `${name} buys in the ${side}${store ? `, with ${STORE_NAMES[store]}` : ""}`;
  byId("receipts").replaceChildren(
    ...receipts.map(({ seat, is_good: isValid }) =>
      Object.assign(document.createElement("li"), { textContent: seat, className: isValid ? "" : "bad" }),
    ),
  );

  const canBuy = phase === "selling" && seat && !outcome;
  if (!canBuy) {
    showNotice(saleNotice(customer));
    return;
  }

  byId("news").hidden = true;
  byId("buy").hidden = false;
  byId("buy").textContent = `Buy ${seat}`;
  byId("buy").onclick = () => {
    showNotice(saleNotice({ ...customer, outcome: { how: "asking" } }));
    act("buy", { seat });
  };
}

/** @param {Notice} notice */
function showNotice({ tone = "", headline, detail = "" }) {
  byId("buy").hidden = true;
  byId("news").hidden = false;
  byId("news").dataset.how = tone;
  byId("headline").textContent = headline;
  byId("detail").textContent = detail;
}

const subscription = new ViewSubscription(urlFor("news"), {
  onView: render,
  onOffline() {
    byId("offline").hidden = false;
  },
});

byId("join").onsubmit = (event) => {
  event.preventDefault();
  act("join", { name: byId("name").value });
};

document.addEventListener("visibilitychange", () => {
  if (!document.hidden) subscription.refresh();
});
addEventListener("offline", () => subscription.refresh());
