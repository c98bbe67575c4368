// A library for nodes that run in lockstep with schism. Copy it next to your program.
// For the protocol, see schism's docs/reference/node-protocol.md, or the README of a course's starter directory.
//
//   import { Node } from "./node.mjs";
//
//   const node = new Node();
//   node.on("echo", (message) => node.reply(message, { type: "echo_ok", echo: message.body.echo }));
//   node.run();
//
// A node must be idle between events. Do not let promises outlive a handler, and use only the node's own timers, clock
// and random numbers.

import { readSync, writeSync } from "node:fs";

/** An error that a handler throws to send an error response. The codes are Maelstrom's. */
export class NodeError extends Error {
  static NOT_SUPPORTED = 10;
  static TEMPORARILY_UNAVAILABLE = 11;
  static KEY_DOES_NOT_EXIST = 20;
  static PRECONDITION_FAILED = 22;
  static TXN_CONFLICT = 30;

  constructor(code, text = "", extra = {}) {
    super(text);
    this.body = { type: "error", code, text, ...extra };
  }
}

export class Node {
  id = null;
  /** The IDs of all nodes, and of all other nodes. */
  ids = [];
  peers = [];
  /** This node's clock, in milliseconds. It may be skewed. */
  now = 0;
  /** The saved data at startup. */
  disk = {};
  /** heartbeat_ms, election_min_ms and election_max_ms of the scenario. */
  timing = {};
  /** snapshot_entries and entries_per_message of the run. */
  settings = {};
  #handlers = new Map();
  #timers = new Map();
  #init = () => {};
  #out = [];
  #random = 0n;
  #raftState = null;
  #reported = {};
  #reportedLog = [];

  /** Registers the handler for a message type. */
  on = (type, handler) => this.#handlers.set(type, handler);

  /** Registers the startup handler, which runs once `id`, `peers`, `disk`, `timing` and `settings` are set. */
  onInit = (handler) => (this.#init = handler);

  /**
   * Registers a function that returns the node's Raft state as an object. It is called after every event.
   *
   * The keys are role, term and voted_for; log, commit_index, next_index and match_index once there is a log; and
   * snapshot_index and snapshot_term once it is compacted. `log` lists the entries from index
   * snapshot_index + 1, each [term, command] or an object with a `term`. Never modify an entry.
   */
  reportRaft = (getState) => (this.#raftState = getState);

  send(dest, body) {
    this.#out.push(JSON.stringify({ dest, body }));
  }

  broadcast(body) {
    for (const peer of this.peers) this.send(peer, body);
  }

  reply(message, body) {
    this.send(message.src, { ...body, in_reply_to: message.body.msg_id });
  }

  /** Sets a named timer, replacing any timer with the same name. */
  after(ms, timer, handler) {
    this.#timers.set(timer, handler);
    this.#out.push(JSON.stringify({ timer, after: ms }));
  }

  stop(timer) {
    if (this.#timers.delete(timer)) this.#out.push(JSON.stringify({ timer }));
  }

  /** Writes a key to disk, or removes it if `value` is null. The change is not durable until `sync` is called. */
  save(key, value) {
    this.#out.push(JSON.stringify({ save: key, value }));
  }

  /** Makes all previous saves durable. Messages that the handler sends afterwards wait for the sync to finish. */
  sync() {
    this.#out.push('{"sync":true}');
  }

  /** Reports the node's role, such as "leader" or "follower". The viewer shows it, and faults can target it. */
  role(role, term = 0) {
    this.#out.push(JSON.stringify({ role, term }));
  }

  log(...values) {
    this.#out.push(JSON.stringify({ log: values.map(String).join(" ") }));
  }

  /** Returns a random number in [0, 1), seeded by the current event (SplitMix64). */
  random() {
    this.#random = BigInt.asUintN(64, this.#random + 0x9e3779b97f4a7c15n);
    let z = this.#random;
    z = BigInt.asUintN(64, (z ^ (z >> 30n)) * 0xbf58476d1ce4e5b9n);
    z = BigInt.asUintN(64, (z ^ (z >> 27n)) * 0x94d049bb133111ebn);
    return Number((z ^ (z >> 31n)) >> 11n) / 2 ** 53;
  }

  run() {
    const chunk = Buffer.alloc(1 << 16);
    let rest = Buffer.alloc(0);
    for (;;) {
      const end = rest.indexOf(10);
      if (end < 0) {
        const length = readSync(0, chunk);
        if (length === 0) return;
        rest = Buffer.concat([rest, chunk.subarray(0, length)]);
        continue;
      }
      this.#handle(JSON.parse(rest.subarray(0, end).toString()));
      if (this.#raftState) this.#reportChanges(this.#raftState());
      rest = rest.subarray(end + 1);
      this.#out.push('{"done":true}\n');
      let out = Buffer.from(this.#out.join("\n"));
      this.#out = [];
      while (out.length) out = out.subarray(writeSync(1, out));
    }
  }

  #reportChanges({ log = [], ...state }) {
    const changes = {};
    for (const [key, value] of Object.entries(state)) {
      const text = JSON.stringify(value ?? null);
      if (text !== this.#reported[key]) changes[key] = value ?? null;
      this.#reported[key] = text;
    }
    const old = this.#reportedLog;
    const isExtended = !("snapshot_index" in changes) && old.every((entry, at) => entry === log[at]);
    if (!isExtended || log.length > old.length) {
      const kept = isExtended ? old.length : 0;
      Object.assign(changes, { log_from: (state.snapshot_index ?? 0) + kept + 1, log: log.slice(kept) });
      this.#reportedLog = [...log];
    }
    if (Object.keys(changes).length) this.#out.push(JSON.stringify({ raft: changes }));
  }

  #handle(event) {
    this.now = event.now_ms;
    this.#random = BigInt(event.random);
    if (event.event === "message") {
      this.#message(event);
    } else if (event.event === "timer") {
      const handler = this.#timers.get(event.timer);
      this.#timers.delete(event.timer);
      handler?.();
    } else if (event.event === "init") {
      ({ node_id: this.id, node_ids: this.ids } = event.body);
      this.peers = this.ids.filter((id) => id !== this.id);
      ({ disk: this.disk, timing: this.timing, settings: this.settings } = event);
      this.#init();
    }
  }

  #message(message) {
    const handler = this.#handlers.get(message.body.type);
    try {
      if (handler) {
        handler(message);
      } else if (message.body.in_reply_to === undefined) {
        throw new NodeError(NodeError.NOT_SUPPORTED, `unsupported message type: ${message.body.type}`);
      }
    } catch (error) {
      if (!(error instanceof NodeError)) throw error;
      this.reply(message, error.body);
    }
  }
}
