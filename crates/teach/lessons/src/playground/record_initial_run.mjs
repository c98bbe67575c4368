// Records the playground's initial run: the first scenario of the catalogue, with the default seed.
import fs from "node:fs";
import { pathToFileURL } from "node:url";
import { encodeShareLink } from "../../../playground/page/share_link.mjs";

const SEED = "7";

const [wasm] = process.argv.slice(2);
// Import the copy in the built site, which has the WASI shim next to it.
const { callEngine } = await import(new URL("wasm.mjs", pathToFileURL(wasm)).href);
const module = await WebAssembly.compile(fs.readFileSync(wasm));
const sendRequest = async (request) => JSON.parse(await callEngine(module, JSON.stringify(request)));

const {
  scenarios: [{ scenario, systems, title }],
} = await sendRequest({ request: "catalogue" });
const config = { seed: SEED, scenario };
const response = await sendRequest({ request: "run", config, systems });
if (response.kind !== "ran") throw new Error(response.message);
process.stdout.write(JSON.stringify({ title, link: await encodeShareLink(config, systems), answer: response }));
