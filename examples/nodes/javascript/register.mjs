// A key-value store on the first node, which writes all updates to disk. The other nodes redirect clients to it. The
// store is linearizable, but unavailable without the first node.
//
//   cargo run -- sweep split-brain --system "nodes:node examples/nodes/javascript/register.mjs" --seeds 5

import { Node, NodeError } from "./node.mjs";

const node = new Node();
const isFirst = () => node.id === node.ids[0];

function onPrimary(handler) {
  return (message) => {
    if (!isFirst()) {
      throw new NodeError(NodeError.TEMPORARILY_UNAVAILABLE, "not the first node", { leader: node.ids[0] });
    }
    handler(message, String(message.body.key), message.body);
  };
}

// Deduplicates requests by `op`, which is the same in every copy of a message.
function deduplicated(handler) {
  return onPrimary((message, key, body) => {
    const done = node.disk[`done/${message.src}`] ?? [-1, null];
    if (body.op < done[0]) return;
    if (body.op > done[0]) {
      done.splice(0, 2, body.op, handler(key, body));
      put(`done/${message.src}`, done);
      node.sync();
    }
    node.reply(message, done[1]);
  });
}

function put(key, value) {
  if (value === null) delete node.disk[key];
  else node.disk[key] = value;
  node.save(key, value);
}

node.onInit(() => node.role(isFirst() ? "primary" : "backup"));

node.on(
  "read",
  onPrimary((message, key) => node.reply(message, { type: "read_ok", value: node.disk[key] ?? null })),
);

node.on(
  "write",
  deduplicated((key, body) => {
    put(key, body.value);
    return { type: "write_ok" };
  }),
);

node.on(
  "cas",
  deduplicated((key, body) => {
    const found = node.disk[key] ?? null;
    if (found !== body.from) return new NodeError(NodeError.PRECONDITION_FAILED, `found ${found}`, { found }).body;
    put(key, body.to);
    return { type: "cas_ok" };
  }),
);

node.run();
