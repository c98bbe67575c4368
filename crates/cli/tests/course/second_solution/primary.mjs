// Step 1: the first node serves all requests, and the others redirect to it.

import { Node } from "./node.mjs";
import { commandOf, REQUESTS, Store } from "./store.mjs";

const node = new Node();
const store = new Store();

function serve(request) {
  const [leader] = node.ids;
  const result = node.id === leader ? store.execute(commandOf(request)) : { type: "error", code: 11, leader };
  if (result) node.reply(request, result);
}

node.onInit(() => node.role(node.id === node.ids[0] ? "primary" : "backup"));
for (const type of REQUESTS) node.on(type, serve);
node.run();
