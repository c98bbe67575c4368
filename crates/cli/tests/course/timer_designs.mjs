// Leader election with a choice of designs for the election timer. Usage: node main.mjs DESIGN [OPTION...]
//
//   pre-vote        asks for pre-votes before it campaigns
//   other-names     uses message types from which no kind can be inferred
//   bug             restarts the timer for a leader of an earlier term
//   bug-at-first    does so only until its first timeout
//   bug-on-restart  does so only in a process that has found a saved term

import { Node } from "./node.mjs";

const node = new Node();
const [design, ...options] = process.argv.slice(2);
const [HEARTBEAT, VOTE] = options.includes("other-names") ? ["pulse", "ballot"] : ["heartbeat", "vote"];
const TICK_MS = 20;

const state = { role: "follower", term: 0, voted_for: null };
let votes = new Set();
let preVotes = null;
let hasTimedOut = false;

let generation = 0;
let deadline = Infinity;
let ticksLeft = Infinity;
let hasHeard = false;

function randomTimeout() {
  const { election_min_ms: min, election_max_ms: max } = node.timing;
  return min + node.random() * (max - min);
}

function every(interval, name, handler) {
  node.after(interval(), name, () => {
    every(interval, name, handler);
    handler();
  });
}

function checkDeadline() {
  if (node.now >= deadline) timeOut();
}

function checkFlag() {
  if (!hasHeard) return timeOut();
  hasHeard = false;
}

function waitForDeadline() {
  node.after(Math.max(0, deadline - node.now), "wake", () => {
    checkDeadline();
    if (state.role !== "leader") waitForDeadline();
  });
}

// `start` is called once, `restart` for each reason to restart the timer, and `onMessage` after any message of a node.
const timer = {
  "name-per-node": {
    restart: () => node.after(randomTimeout(), `patience-of-${node.id}`, timeOut),
  },
  "numbered-names": {
    restart() {
      const own = ++generation;
      node.after(randomTimeout(), `${own}`, () => own === generation && timeOut());
    },
  },
  "tick-and-deadline": {
    start: () => every(() => TICK_MS, "tick", checkDeadline),
    restart: () => (deadline = node.now + randomTimeout()),
  },
  "tick-and-counter": {
    start: () =>
      every(
        () => TICK_MS,
        "tick",
        () => --ticksLeft === 0 && timeOut(),
      ),
    restart: () => (ticksLeft = Math.ceil(randomTimeout() / TICK_MS)),
  },
  // A timeout takes up to two periods, so it can exceed the scenario's maximum.
  "period-and-flag": {
    start: () => every(randomTimeout, "period", checkFlag),
    restart: () => (hasHeard = state.role === "follower" && preVotes === null && state.term > 0),
  },
  // A stale message sets the election timer too, but does not move its deadline.
  remainder: {
    restart() {
      deadline = node.now + randomTimeout();
      waitForDeadline();
    },
    onMessage: () => state.role !== "leader" && waitForDeadline(),
  },
  // Any message restarts a second timer of the same length.
  "second-timer": {
    restart: () => node.after(randomTimeout(), "a", timeOut),
    onMessage: () => node.after(randomTimeout(), "election", () => node.log("no messages")),
  },
  // The timer only sends a message to the node itself.
  "message-to-self": {
    start: () => node.on("expired", timeOut),
    restart: () => node.after(randomTimeout(), "election", () => node.send(node.id, { type: "expired" })),
  },
}[design];

const isMajority = (nodes) => 2 * nodes.size > node.ids.length;

function setBallot(term, candidate) {
  state.term = term;
  state.voted_for = candidate;
  node.save("ballot", { term, voted_for: candidate });
  node.sync();
}

function timeOut() {
  if (state.role === "leader") return;
  hasTimedOut = true;
  if (!options.includes("pre-vote")) return campaign();

  state.role = "follower";
  preVotes = new Set([node.id]);
  timer.restart();
  node.broadcast({ type: "poll", term: state.term });
}

function campaign() {
  state.role = "candidate";
  preVotes = null;
  votes = new Set([node.id]);
  setBallot(state.term + 1, node.id);
  timer.restart();
  node.broadcast({ type: VOTE, term: state.term });
}

function sendHeartbeats() {
  if (state.role !== "leader") return;
  node.broadcast({ type: HEARTBEAT, term: state.term });
  node.after(node.timing.heartbeat_ms, "heartbeat", sendHeartbeats);
}

function hasBug() {
  if (options.includes("bug-at-first")) return !hasTimedOut;
  if (options.includes("bug-on-restart")) return node.disk.ballot !== undefined;
  return options.includes("bug");
}

/** Registers the handler for a message of another node, which is told whether the message has the current term. */
function onPeer(type, handler) {
  node.on(type, ({ src, body }) => {
    if (body.term > state.term) {
      const wasLeader = state.role === "leader";
      state.role = "follower";
      preVotes = null;
      setBallot(body.term, null);
      if (wasLeader) timer.restart();
    }
    handler(src, body.term === state.term, body);
    timer.onMessage?.();
  });
}

onPeer("poll", (src, isCurrent) => node.send(src, { type: "poll_reply", term: state.term, granted: isCurrent }));
onPeer("poll_reply", (src, isCurrent, { granted }) => {
  if (isCurrent && granted && preVotes && isMajority(preVotes.add(src))) campaign();
});

onPeer(VOTE, (src, isCurrent) => {
  const granted = isCurrent && (state.voted_for ?? src) === src;
  if (granted) {
    setBallot(state.term, src);
    preVotes = null;
    timer.restart();
  }
  node.send(src, { type: `${VOTE}_reply`, term: state.term, granted });
});
onPeer(`${VOTE}_reply`, (src, isCurrent, { granted }) => {
  if (!isCurrent || !granted || state.role !== "candidate" || !isMajority(votes.add(src))) return;
  state.role = "leader";
  sendHeartbeats();
});

onPeer(HEARTBEAT, (src, isCurrent) => {
  if (isCurrent) {
    state.role = "follower";
    preVotes = null;
  }
  if (isCurrent || (hasBug() && state.role !== "leader")) timer.restart();
  node.send(src, { type: `${HEARTBEAT}_reply`, term: state.term });
});
onPeer(`${HEARTBEAT}_reply`, () => {});

node.on("leader", (request) => {
  node.reply(request, state.role === "leader" ? { type: "leader_ok", term: state.term } : { type: "error", code: 11 });
});
node.reportRaft(() => state);
node.onInit(() => {
  Object.assign(state, node.disk.ballot);
  timer.start?.();
  timer.restart();
});
node.run();
