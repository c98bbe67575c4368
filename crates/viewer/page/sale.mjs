// A sale as a story: who wants which seat, which messages sell it, what each is told, and what the servers' lists say in the end.
// All of it is derived from the recorded events.
import { tagOf } from "./decode.mjs";
import { sidesOf } from "./model.mjs";
import { list } from "./words.mjs";

/** A customer who has waited for longer than this, in simulated ms, is told to wait. */
const LONG = 300;
/** Messages that bring commands from one server to another. */
const COPIES = new Set(["append_entries", "replicate", "anti_entropy", "install_snapshot"]);
/** For how long a seat that the story is not about is shown after the last answer. */
const SHOWN = 1000;
/** For how long each system must have one leader again before the story is over. */
const CALM = 600;

/** What is looked up again and again of a run that is a sale; null of another. `clientOf` knows the client of a message. */
export function indexSale(run, clientOf) {
  const purchases = run.operations.filter(({ buyer }) => buyer).sort((a, b) => a.start - b.start);
  if (!purchases.length) return null;
  const [carried, lists, acknowledged] = handedOn(run);
  const messages = requestsOf(run, purchases, clientOf);
  const votes = new Map();
  for (const operation of purchases) {
    const copies = (carried.get(operation.tag) ?? []).filter(({ message }) => message.sent <= operation.end);
    const answers = run.messages.filter(({ cause }) => cause && copies.some(({ message }) => message === cause));
    for (const message of [...copies.map((copy) => copy.message), ...answers]) messages.set(message, operation);
    const own = lists.find(({ tag, node }) => tag === operation.tag && node === operation.by);
    const arrived = answers.filter(({ to, fate }) => to === operation.by && fate === "delivered").map(({ end }) => end);
    if (run.isRaft && own) votes.set(operation, [own.taken, ...arrived].sort((a, b) => a - b));
  }
  const twice = soldTwice(run, purchases, lists);
  for (const { settled } of twice) {
    const correction = settled && (carried.get(settled.keeps.tag) ?? []).find(({ node, t }) => node === settled.node && t === settled.t);
    if (correction) messages.set(correction.message, settled.keeps);
  }
  return { purchases, messages, votes, lists, twice, acknowledged };
}

/** By tag, the messages that brought a command to a node; what each node's list was told, in order; when commands were acknowledged. */
function handedOn(run) {
  const { events } = run;
  const byId = new Map(run.messages.map((message) => [message.id, message]));
  const [last, carried, taken, lists, acknowledged] = [new Map(), new Map(), new Map(), [], new Map()];
  const takes = (node, tag, t) => {
    taken.set(`${node} ${tag}`, t);
    const message = last.get(node);
    if (!message) return;
    if (!carried.has(tag)) carried.set(tag, []);
    carried.get(tag).push({ node, message, t });
  };
  for (let i = 0; i < events.count; i++) {
    const [name, node, t] = [events.name(i), events.host[i], events.t[i]];
    if (name === "deliver") {
      const message = byId.get(`m${events.field(i, "message.host")}.${events.field(i, "message.number")}`);
      if (COPIES.has(message?.kind)) last.set(node, message);
      // What comes from a customer is no copy: there a server decides.
      else if (message?.kind === "request") last.delete(node);
    } else if (name === "append") takes(node, tagOf(events, i, "command"), t);
    else if (name === "acknowledge") acknowledged.set(tagOf(events, i, "tag"), t);
    else if (name === "apply") {
      const tag = tagOf(events, i, "tag");
      if (!run.isRaft) takes(node, tag, t);
      lists.push({ node, t, tag, taken: taken.get(`${node} ${tag}`) ?? t, key: run.byTag.get(tag)?.key ?? null });
    }
  }
  return [carried, lists, acknowledged];
}

/** The questions of customers, also where servers pass them on, and the answers; each with its purchase. */
function requestsOf(run, purchases, clientOf) {
  const found = new Map();
  for (const message of run.messages) {
    if (!message.kind.startsWith("request")) continue;
    const client = clientOf.get(message);
    const operation = message.cause ? found.get(message.cause)
      : purchases.findLast((one) => one.client === client && one.start <= message.sent && message.sent <= one.end);
    if (operation) found.set(message, operation);
  }
  return found;
}

/** Whether a purchase has got its seat: a receipt. */
export const isSold = ({ status, result }) => status === "ok" && result === "swapped";

/** The seats for which there are two receipts; `settled`: when one server's list was overruled by the other's. */
function soldTwice(run, purchases, lists) {
  const keys = [...new Set(purchases.map(({ key }) => key))];
  return keys.flatMap((key) => {
    const operations = purchases.filter((one) => one.key === key && isSold(one)).sort((a, b) => a.end - b.end);
    if (operations.length < 2) return [];
    // The last one who asked was told whose the seat is.
    const asked = run.operations.findLast((one) => one.key === key && one.op === "get" && one.status === "ok");
    const keeps = operations.find(({ value }) => value === asked?.found);
    const loses = operations.find((one) => one !== keeps);
    const told = keeps && lists.find((entry) => entry.tag === keeps.tag && entry.node === loses.by && entry.t > loses.end);
    const settled = keeps ? { t: told?.t ?? asked.end, node: loses.by, keeps, loses } : null;
    return [{ key, operations, at: operations[1].end, settled }];
  }).sort((a, b) => a.at - b.at);
}

/** Whose a seat is by a node's list at an instant: the purchase, or null. */
function ownerAt(run, node, key, t) {
  const told = run.scene.sale.lists.filter((entry) => entry.node === node && entry.key === key && entry.t <= t);
  // In a log the first command gets the seat; a server without one writes down what it hears last.
  return run.byTag.get((run.isRaft ? told[0] : told.at(-1))?.tag) ?? null;
}

/**
 * The seat that the story is about: the one that is asked for, else the first that is sold twice, else the first that is wanted while
 * something is broken. From its first customer until each system has one leader again, other seats are left out. Null where nothing
 * is sold.
 */
function plotOf(runs, seat) {
  if (!runs.length || !runs.every(({ scene }) => scene.sale)) return null;
  const purchases = runs.flatMap(({ scene }) => scene.sale.purchases).sort((a, b) => a.start - b.start);
  const [twice] = runs.flatMap(({ scene }) => scene.sale.twice).sort((a, b) => a.at - b.at);
  const end = Math.max(...runs.map((run) => run.end));
  const faults = runs[0].faults.map(({ from, until }) => ({ from, until }));
  const amid = purchases.find(({ start }) => faults.some(({ from, until }) => from <= start && start < until));
  const key = seat ?? (twice ?? amid ?? purchases.at(-1)).key;
  const own = purchases.filter((one) => one.key === key);
  // One sale before it shows how it is when nothing is broken.
  const before = purchases.findLast((one) => one.key !== key && one.start < own[0].start);
  const mended = faults.map(({ until }) => until).filter((until) => until < end);
  const settled = runs.flatMap(({ scene }) => scene.sale.twice.filter((one) => one.key === key && one.settled).map((one) => one.settled.t));
  const told = Math.max(...own.map((one) => one.end), ...mended, ...settled);
  const leads = (run, t) => run.roles.some(({ role, from, until }) => role === "primary" && from <= t && t + CALM <= until);
  const changes = runs.flatMap((run) => run.roles.map(({ from }) => from)).filter((t) => t > told).sort((a, b) => a - b);
  const calm = [told, ...changes].find((t) => runs.every((run) => leads(run, t))) ?? told;
  const first = purchases.filter((one) => one.key === before?.key && one.start === purchases.find((other) => other.key === before.key).start);
  const scenes = [...first, ...own].map((one) => ({ from: one.start, until: one.end - one.start > LONG ? one.start : one.end }));
  return { key, own, from: own[0].start, until: Math.min(end, calm + CALM), scenes: [...scenes, ...settled.map((t) => ({ from: t, until: t }))] };
}

/**
 * The customers of a site who stand in the picture: all of them, or of a crowd those whom the story is about: who got the seat, then who
 * asked first.
 */
export function castOf({ scene }, { clients }, most) {
  if (!scene?.plot || clients.length <= most) return clients;
  const { own } = scene.plot;
  const place = (client) => {
    const purchases = own.filter((one) => one.client === client);
    return purchases.some(isSold) ? -1 : Math.min(Number.MAX_VALUE, ...purchases.map(({ start }) => start));
  };
  const places = new Map(clients.map((client) => [client, place(client)]));
  const chosen = new Set([...clients].sort((a, b) => places.get(a) - places.get(b)).slice(0, most));
  return clients.filter((client) => chosen.has(client));
}

/** What is said under a ring, in order: `{ t, key, caption, tone }`; `key` is the seat that it is about. */
function captionsOf(run, plot) {
  const { purchases, twice } = run.scene.sale;
  const quorum = Math.floor(run.nodes.length / 2) + 1;
  const standby = run.sites.find((site) => site.standby);
  const said = [{ t: 0, key: null, tone: "", caption: run.isRaft ? `A sale needs ${quorum} of ${run.nodes.length} servers.` : standby ? "One server sells. A standby has a copy." : "" }];
  const say = (t, caption, tone = "", key = null) => said.push({ t, caption, tone, key });
  for (const one of purchases) {
    const { who, seat, key, start, end } = one;
    // That it was sold twice is what matters from then on.
    if (twice.some((other) => other.key === key && other.at < start)) continue;
    const owner = purchases.find((other) => other.key === key && isSold(other) && other.end <= start);
    say(start, `${who} wants seat ${seat}${owner ? ", too" : ""}.`, "", key);
    const site = run.sites[run.siteOfClient.get(one.client)].name;
    const few = run.refused.find(({ fault, sites }) => sites.includes(site) && fault.from <= start && start < fault.until);
    const why = few ? `: ${few.votes} of ${few.voters.length} servers are too few` : "";
    if (end - start > LONG) say(start + LONG, `${owner ? `${owner.who} has seat ${seat}. ` : ""}${who} must wait${why}.`, "grey", key);
    if (isSold(one)) say(end, `${who} has a receipt for ${seat}.`, "good", key);
    else if (one.result === "mismatch") say(end, `${who} hears: sold already, to ${run.buyerOf(one.found)}.`, "", key);
    else say(end, `${owner ? `${owner.who} has seat ${seat}. ` : ""}${who} has no receipt.`, "grey", key);
  }
  for (const { key, operations, at, settled } of twice) {
    const [{ seat }] = operations;
    say(at, `Seat ${seat} is sold twice: to ${list(operations.map(({ who }) => who))}.`, "bad", key);
    if (settled) say(settled.t, `The list says ${settled.keeps.who}. ${settled.loses.who}'s receipt for ${seat} is worth nothing.`, "bad", key);
  }
  for (const fault of run.faults.filter(({ cut }) => cut)) {
    const isWhole = sidesOf(fault, run.nodes).length > 1;
    say(fault.from, !isWhole ? "One link is cut." : standby && !run.isRaft ? "The standby hears nothing any more." : "The cable is cut.");
  }
  for (const { node, what, from } of run.stops) say(from, `${run.name(node)} is ${what}.`);
  const leaders = run.roles.filter(({ role }) => role === "primary").slice(1);
  for (const { node, from } of leaders) {
    const other = run.overlaps.some((overlap) => overlap.nodes.includes(node) && overlap.from <= from && from < overlap.until);
    if (other) say(from, `${standby ? "The standby" : run.name(node)} takes over. Now two servers sell.`, "bad");
  }
  const [sold] = plot.own.map(({ id }) => run.byId.get(id)).filter((one) => one && isSold(one));
  if (sold && !twice.some(({ key }) => key === plot.key)) say(Math.max(sold.end, plot.until - CALM), `Seat ${sold.seat} is sold once: to ${sold.who}.`, "good", plot.key);
  return said.sort((a, b) => a.t - b.t);
}

/** Settles what the rings of some runs tell together; returns the plot, or null where nothing is sold. */
export function plotted(runs, seat) {
  const plot = plotOf(runs, seat);
  for (const run of runs) Object.assign(run.scene, { plot, said: plot && captionsOf(run, plot) });
  return plot;
}

/** The seat that is on sale at an instant: the next one that somebody will want. */
export function onSaleAt([{ scene: { sale } }], t) {
  return (sale.purchases.find(({ start }) => start > t) ?? sale.purchases.at(-1)).key;
}

/** Whether a client waits for no answer at an instant, and wants the seat that is on sale at no other one. */
export function isFree(runs, client, t) {
  const key = onSaleAt(runs, t);
  return !runs.some(({ scene }) => scene.sale.purchases.some((one) => one.client === client && (one.key === key || (one.start <= t && t < one.end))));
}

/** Whether something about a seat is part of the story at an instant. */
const isTold = (plot, key, t) => key === plot.key || t < plot.from || t > plot.until;

/** The purchases of the seat that is shown at an instant, as far as they have begun. */
function soughtAt({ sale, plot }, t) {
  const last = sale.purchases.findLast(({ start, key }) => start <= t && isTold(plot, key, start));
  const begun = sale.purchases.filter(({ key, start }) => key === last?.key && start <= t);
  return last?.key === plot.key || begun.some(({ end }) => t < end + SHOWN) ? begun : [];
}

/** Whether a message brings somebody a receipt, on its last way or before. */
export function isReceiptOf(sale, message) {
  const purchase = sale.messages.get(message);
  return purchase !== undefined && isSold(purchase) && message.sent >= sale.acknowledged.get(purchase.tag);
}

/** Whether a message is one of those that sell a seat of the story. */
export function sells({ sale, plot }, message) {
  const purchase = sale.messages.get(message);
  return purchase !== undefined && isTold(plot, purchase.key, purchase.start);
}

/** What the ring of a sale shows at an instant: the seat in question, what each customer holds, what each leader's list says. */
export function saleAt(run, t, leaders) {
  const { sale, said } = run.scene;
  const customers = soughtAt(run.scene, t);
  const [asked] = customers;
  const { caption, tone } = said.findLast((one) => one.t <= t && (one.key === null || one.key === asked?.key));
  if (!asked) return { caption, tone, tickets: [], notes: [], pair: null };
  const twice = sale.twice.find(({ key, at }) => key === asked.key && at <= t);
  const isSettled = twice?.settled && twice.settled.t <= t;
  // Who has the seat and asks again still has it.
  const latest = new Map(customers.map((one) => [one.client, one]));
  for (const one of customers) if (isSold(one) && one.end <= t) latest.set(one.client, one);
  const tickets = [...latest.values()].map((one) => ({ client: one.client, ...ticketOf(one, t, twice, isSettled) }));
  const notes = leaders.map((node) => ({ node, ...noteOf(run, node, asked, t) })).filter(({ text }) => text);
  const differ = new Set(notes.map(({ text }) => text)).size > 1;
  return { caption, tone, tickets, notes: notes.map((note) => ({ ...note, tone: differ ? "bad" : note.tone })), pair: isSettled ? null : twice ?? null };
}

function ticketOf(one, t, twice, isSettled) {
  const { seat, start, end, result } = one;
  if (t < end) return { text: `${seat}?`, tone: t - start > LONG ? "grey" : "", since: start };
  if (isSold(one)) {
    const isVoid = Boolean(isSettled) && one !== twice.settled.keeps;
    return { text: seat, tone: isVoid || (twice && !isSettled) ? "bad" : "good", since: isVoid ? twice.settled.t : end, isVoid };
  }
  // Without an answer nobody knows: the list may say so all the same.
  return { text: result === "mismatch" ? "taken" : "no reply", tone: "grey", since: end };
}

/** What stands beside a leader: how many servers have agreed to the sale that is under way, then whose the seat is. */
function noteOf(run, node, { key, seat }, t) {
  const { votes } = run.scene.sale;
  const open = [...votes].find(([one, [first]]) => one.key === key && one.by === node && isSold(one) && first <= t && t < one.end);
  if (open) {
    const quorum = Math.floor(run.nodes.length / 2) + 1;
    const have = Math.min(quorum, open[1].filter((at) => at <= t).length);
    return { text: `${have} of ${run.nodes.length}${have === quorum ? " \u2713" : ""}`, tone: have === quorum ? "good" : "" };
  }
  const owner = ownerAt(run, node, key, t);
  return { text: owner && `${seat}: ${owner.who}`, tone: "" };
}
