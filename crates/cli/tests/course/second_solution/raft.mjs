// Steps 2 to 5: Raft with one periodic tick, pre-vote, check-quorum, leader stickiness, stop-and-wait replication,
// group commit, ReadIndex and snapshots. "Section" refers to the Raft paper, "dissertation" to Ongaro's.
//
// Every message between nodes carries the sender's term as `epoch`.
//
//   straw, straw_yes    pre-vote         ship, image        AppendEntries, InstallSnapshot
//   canvass, pledge     RequestVote      landed, bounced    their success and failure
//   outdated            the response to a request from an earlier term

import { Node } from "./node.mjs";
import { commandOf, REQUESTS, Store } from "./store.mjs";

const LOG_EVERYTHING = process.argv.includes("--log-everything"); // Steps 3 and 4: no ReadIndex and no snapshots.
const BATCH = 50; // Most entries in one message.
const COMPACT_AFTER = 120; // Applied entries between snapshots.
const TICKS_PER_HEARTBEAT = 5;

const node = new Node();

// Persistent state. `log` holds the entries after `image`, the latest snapshot.
let term = 0;
let vote = null;
let image = { index: 0, term: 0, state: {} };
const log = [];

// Volatile state. Entries are applied as soon as they commit, so `commit` is also lastApplied.
let role = "follower";
let leader = null;
let commit = 0;
let store = null;
let straws = null; // The nodes that granted a pre-vote, while this node asks for them.
let pledges = null; // The nodes that granted a vote, while this node is candidate.
let reign = null; // The leader's state. See `lead`.
let isDirty = false; // Whether anything was saved since the last sync.
let clock = 0;
let lastNow = 0;
let electionAt = 0;
let leaderHeardAt = 0;

const lastIndex = () => image.index + log.length;
const entryAt = (index) => log[index - image.index - 1];
const termAt = (index) => (index === image.index ? image.term : entryAt(index)?.term);
const isMajority = (count) => 2 * count > node.ids.length;

// ---- Disk. Writes are ordered so that every prefix of them leaves a valid state. ----

function save(key, value) {
  node.save(key, value);
  isDirty = true;
}

function flush() {
  if (isDirty) node.sync();
  isDirty = false;
}

/** Sends a message once everything that it may depend on is durable. */
function tell(dest, type, fields) {
  flush();
  node.send(dest, { type, epoch: term, ...fields });
}

function setBallot(newTerm, newVote) {
  term = newTerm;
  vote = newVote;
  save("ballot", { term, vote });
}

function append(entry) {
  log.push(entry);
  save(`e${lastIndex()}`, entry);
}

function truncateAfter(index) {
  for (; lastIndex() > index; log.pop()) save(`e${lastIndex()}`, null);
}

/** Replaces the entries that a snapshot covers with the snapshot (section 7). */
function compact(next) {
  const covered = log.splice(0, next.index - image.index);
  save("image", next);
  for (const at of covered.keys()) {
    save(`e${image.index + 1 + at}`, null);
  }
  image = next;
}

function recover() {
  ({ term, vote } = node.disk.ballot ?? { term, vote });
  image = node.disk.image ?? image;
  while (node.disk[`e${lastIndex() + 1}`]) log.push(node.disk[`e${lastIndex() + 1}`]);
  for (let index = image.index; node.disk[`e${index}`]; index--) save(`e${index}`, null);
  store = new Store(image.state);
  commit = image.index;
  isDirty = true; // A crash preserves writes that were never synced.
}

// ---- Time ----

/** Advances `clock`, which never runs backwards even if the node's clock does. */
function readClock() {
  clock += Math.max(0, node.now - lastNow);
  lastNow = node.now;
}

function postponeElection() {
  const { election_min_ms: min, election_max_ms: max } = node.timing;
  electionAt = clock + min + node.random() * (max - min);
}

function tick() {
  readClock();
  // Check-quorum: a leader that no longer hears from a majority steps down (dissertation, section 6.2).
  if (reign && !hasQuorum((peer) => clock - peer.heardAt < node.timing.election_max_ms)) follow(null);
  if (!reign && clock >= electionAt) poll();
  if (reign) {
    // Group commit: one sync per tick, in parallel with replication (dissertation, section 10.2.1).
    reign.peers.forEach(replicate);
    reign.stored = reign.syncing;
    reign.syncing = lastIndex();
    flush();
    advance();
  }
  node.after(node.timing.heartbeat_ms / TICKS_PER_HEARTBEAT, "tick", tick);
}

// ---- Elections (section 5.2) ----

const logTip = () => ({ tip: lastIndex(), tipEpoch: termAt(lastIndex()) });
const hasLiveLeader = () => reign !== null || (leader !== null && clock - leaderHeardAt < node.timing.election_min_ms);

/** Section 5.4.1. */
function isUpToDate({ tip, tipEpoch }) {
  const own = logTip();
  return tipEpoch > own.tipEpoch || (tipEpoch === own.tipEpoch && tip >= own.tip);
}

function follow(newLeader) {
  role = "follower";
  leader = newLeader;
  if (reign) {
    // Pending writes may still commit, so they get no response.
    for (const { request } of reign.reads) redirect(request);
    postponeElection();
  }
  straws = pledges = reign = null;
}

/** Pre-vote: asks whether an election could succeed, without changing the term (dissertation, section 9.6). */
function poll() {
  follow(null);
  postponeElection();
  straws = new Set();
  for (const id of node.peers) tell(id, "straw", logTip());
  onStrawYes(node.id);
}

function onStraw(src, body) {
  if (!hasLiveLeader() && isUpToDate(body)) tell(src, "straw_yes");
}

function onStrawYes(src) {
  if (!straws || !isMajority(straws.add(src).size)) return;
  role = "candidate";
  straws = null;
  pledges = new Set();
  setBallot(term + 1, node.id);
  postponeElection();
  for (const id of node.peers) tell(id, "canvass", logTip());
  onPledge(node.id);
}

function onCanvass(src, body) {
  if ((vote ?? src) !== src || !isUpToDate(body)) return;
  if (vote === null) setBallot(term, src);
  straws = null;
  postponeElection();
  tell(src, "pledge");
}

function onPledge(src) {
  if (pledges && isMajority(pledges.add(src).size)) lead();
}

function lead() {
  role = "leader";
  leader = node.id;
  pledges = null;
  const next = lastIndex() + 1;
  reign = {
    // `sent` and `acked` are serial numbers. `isBusy` means that a message is in flight.
    peers: node.peers.map((id) => ({ id, next, match: 0, sent: 0, acked: 0, sentAt: clock, heardAt: clock })),
    serial: 0, // Numbers the messages of this term.
    syncing: 0, // The last index of the latest sync.
    stored: 0, // The last index whose sync is known to be complete.
    waiting: new Map(), // By client, the request whose entry is in the log.
    reads: [], // Each with the serial number at its arrival.
  };
  append({ term, command: null }); // Section 8.
  reign.peers.forEach(replicate);
}

// ---- Replication, on the leader (section 5.3) ----

const hasQuorum = (test, self = true) => isMajority(reign.peers.filter(test).length + Number(self));

/** Stop-and-wait: sends when the previous message was answered, or after a heartbeat interval. */
function replicate(peer) {
  const hasNews = peer.next <= lastIndex() || reign.reads.some((read) => read.serial >= peer.sent);
  const isDue = clock - peer.sentAt >= node.timing.heartbeat_ms;
  if (!isDue && (peer.isBusy || !hasNews)) return;
  Object.assign(peer, { isBusy: true, sent: ++reign.serial, sentAt: clock });
  const header = { epoch: term, serial: peer.sent };
  const after = peer.next - 1;
  if (after < image.index) return node.send(peer.id, { type: "image", ...header, snapshot: image });
  const cargo = log.slice(after - image.index, after - image.index + BATCH);
  node.send(peer.id, { type: "ship", ...header, after, afterEpoch: termAt(after), cargo, settled: commit });
}

function onReceipt(src, { type, serial, upTo, after, clashEpoch, clashFrom }) {
  if (!reign) return;
  const peer = reign.peers.find(({ id }) => id === src);
  const oldNext = peer.next;
  peer.heardAt = clock;
  peer.acked = Math.max(peer.acked, serial);
  if (type === "landed") {
    peer.match = Math.max(peer.match, upTo);
    peer.next = Math.max(peer.next, upTo + 1);
  } else if (after === peer.next - 1) {
    // Skip the whole conflicting term, except for the entries of it that the leader has too.
    const shared = log.findLastIndex((entry) => entry.term === clashEpoch);
    peer.next = Math.max(peer.match + 1, Math.min(after, shared < 0 ? clashFrom : image.index + shared + 2));
  }
  if (serial === peer.sent || peer.next !== oldNext) peer.isBusy = false;
  advance();
  replicate(peer);
}

/** Commits entries and serves reads, as far as the acknowledgements allow. */
function advance() {
  // Only entries of the current term are committed by counting replicas (section 5.4.2).
  for (let index = lastIndex(); index > commit && termAt(index) === term; index--) {
    if (hasQuorum((peer) => peer.match >= index, reign.stored >= index)) commitTo(index);
  }
  // ReadIndex (dissertation, section 6.4). The store is at `commit`, which is at least the read index.
  if (termAt(commit) !== term) return;
  while (reign.reads.length && hasQuorum((peer) => peer.acked > reign.reads[0].serial)) {
    const { request } = reign.reads.shift();
    node.reply(request, store.read(request.body.key));
  }
}

function commitTo(index) {
  while (commit < index) {
    const { command } = entryAt(++commit);
    if (!command) continue;
    const result = store.execute(command);
    const request = reign?.waiting.get(command.client);
    if (request?.body.op !== command.op) continue;
    reign.waiting.delete(command.client);
    if (result) node.reply(request, result);
  }
  if (LOG_EVERYTHING || commit - image.index < COMPACT_AFTER) return;
  compact({ index: commit, term: termAt(commit), state: store.dump() });
}

// ---- Replication, on a follower ----

function hearLeader(src) {
  follow(src);
  leaderHeardAt = clock;
  postponeElection();
}

function onShip(src, { serial, after, afterEpoch, cargo, settled }) {
  hearLeader(src);
  // Entries in the snapshot are committed, so they match the leader's.
  if (after >= image.index && termAt(after) !== afterEpoch) {
    const clashEpoch = termAt(after) ?? null;
    const at = clashEpoch === null ? log.length : log.findIndex((entry) => entry.term === clashEpoch);
    return tell(src, "bounced", { serial, after, clashEpoch, clashFrom: image.index + at + 1 });
  }
  cargo.forEach((entry, at) => {
    const index = after + 1 + at;
    if (index <= image.index || termAt(index) === entry.term) return;
    truncateAfter(index - 1);
    append(entry);
  });
  const upTo = after + cargo.length;
  commitTo(Math.min(settled, upTo));
  tell(src, "landed", { serial, upTo });
}

/** Figure 13, with the snapshot in one message. */
function onImage(src, { serial, snapshot }) {
  hearLeader(src);
  if (snapshot.index > commit) {
    if (termAt(snapshot.index) !== snapshot.term) truncateAfter(snapshot.index - 1);
    compact(snapshot);
    store = new Store(snapshot.state);
    commit = snapshot.index;
  }
  tell(src, "landed", { serial, upTo: snapshot.index });
}

// ---- Clients (section 8) ----

const redirect = (request) => node.reply(request, { type: "error", code: 11, ...(leader && { leader }) });

function onRequest(request) {
  if (!reign) return redirect(request);
  const { type, op, msg_id } = request.body;
  if (type === "leader") return node.reply(request, { type: "leader_ok", term });
  if (type === "read" && !LOG_EVERYTHING) return reign.reads.push({ request, serial: reign.serial });
  const command = commandOf(request);
  if (store.hasSeen(command)) {
    const result = store.execute(command);
    return result && node.reply(request, result);
  }
  const pending = reign.waiting.get(request.src)?.body;
  if (!pending || op > pending.op) append({ term, command });
  else if (op < pending.op || msg_id < pending.msg_id) return;
  reign.waiting.set(request.src, request);
}

// ---- Dispatch ----

const PEER_REQUESTS = { straw: onStraw, canvass: onCanvass, ship: onShip, image: onImage };
const PEER_REPLIES = { straw_yes: onStrawYes, pledge: onPledge, landed: onReceipt, bounced: onReceipt, outdated() {} };

function onPeer({ src, body }) {
  readClock();
  // Stickiness: a node with a live leader neither votes nor adopts a candidate's term (dissertation, section 4.2.3).
  if (body.type === "canvass" && hasLiveLeader()) return;
  if (body.epoch > term) {
    setBallot(body.epoch, null); // Section 5.1.
    follow(null);
  }
  if (body.epoch === term) (PEER_REQUESTS[body.type] ?? PEER_REPLIES[body.type])(src, body);
  else if (body.type in PEER_REQUESTS) tell(src, "outdated");
}

const byPeer = (field) => Object.fromEntries((reign?.peers ?? []).map((peer) => [peer.id, peer[field]]));

for (const type of Object.keys({ ...PEER_REQUESTS, ...PEER_REPLIES })) node.on(type, onPeer);
for (const type of [...REQUESTS, "leader"]) node.on(type, onRequest);
node.reportRaft(() => ({
  role,
  term,
  voted_for: vote,
  log,
  commit_index: commit,
  snapshot_index: image.index,
  snapshot_term: image.term,
  next_index: byPeer("next"),
  match_index: byPeer("match"),
}));
node.onInit(() => {
  recover();
  lastNow = node.now;
  postponeElection();
  node.after((node.random() * node.timing.heartbeat_ms) / TICKS_PER_HEARTBEAT, "tick", tick);
});
node.run();
