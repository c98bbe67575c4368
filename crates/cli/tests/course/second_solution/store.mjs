// The state machine: a map, and each client's latest operation with its result (dissertation, section 6.3).

export const REQUESTS = ["read", "write", "cas"];

/** Returns the command for a client's request. It is the same for every copy of the request. */
export const commandOf = ({ src, body: { msg_id, ...fields } }) => ({ client: src, ...fields });

export class Store {
  constructor({ values = [], sessions = [] } = {}) {
    this.values = new Map(values);
    this.sessions = new Map(sessions);
  }

  dump() {
    return { values: [...this.values], sessions: [...this.sessions] };
  }

  read(key) {
    return { type: "read_ok", value: this.values.get(key) ?? null };
  }

  /** Whether this operation, or a later one of the same client, has been executed. */
  hasSeen({ client, op }) {
    return this.sessions.has(client) && op <= this.sessions.get(client).op;
  }

  /** Executes a command at most once. Returns its result, or null if the client has moved on. */
  execute(command) {
    if (!this.hasSeen(command)) this.sessions.set(command.client, { op: command.op, result: this.#run(command) });
    const { op, result } = this.sessions.get(command.client);
    return op === command.op ? result : null;
  }

  #run({ type, key, value = null, from = null, to = null }) {
    if (type === "read") return this.read(key);
    const found = this.values.get(key) ?? null;
    if (type === "cas" && found !== from) return { type: "error", code: found === null ? 20 : 22 };
    const next = type === "cas" ? to : value;
    if (next === null) this.values.delete(key);
    else this.values.set(key, next);
    return { type: `${type}_ok` };
  }
}
