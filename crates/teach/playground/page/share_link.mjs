// Converts a run configuration to and from a URL fragment, so that a link reproduces a run.
//
//   #run=split-brain&seed=7&systems=raft,dual-primary&sites=[...]&faults=[...]&t=8.45
//
// `sites` and `faults` are present only if they differ from those of the scenario. `purchases` and `writes` are present
// only if the user added some. If the scenario was loaded from a file, `toml` holds the compressed file. `t` is the
// playback position in seconds. A bare name such as `#split-brain` selects a scenario. `duration_ms` is present if the
// run was extended.
import { isLessonHash } from "./lesson_url.mjs";

/** @import { PlaygroundRunConfig } from "#json" */
/** @import { ShareLink } from "./types/page.d.ts" */

/** @param {Uint8Array<ArrayBuffer>} bytes */
const encodeBase64Url = (bytes) =>
  btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""))
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replace(/=+$/, "");
/** @param {string} text */
const decodeBase64Url = (text) =>
  Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (character) => character.charCodeAt(0));
/**
 * @param {Uint8Array<ArrayBuffer>} bytes
 * @param {CompressionStream | DecompressionStream} stream
 */
const pipeBytes = async (bytes, stream) =>
  new Uint8Array(await new Response(new Blob([bytes]).stream().pipeThrough(stream)).arrayBuffer());

/** @param {string} text */
const compress = async (text) =>
  encodeBase64Url(await pipeBytes(new TextEncoder().encode(text), new CompressionStream("deflate-raw")));
/** @param {string} text */
const decompress = async (text) =>
  new TextDecoder().decode(await pipeBytes(decodeBase64Url(text), new DecompressionStream("deflate-raw")));

/**
 * Returns the URL fragment for a configuration (as returned by `toEngineConfig`), its systems, and a time in ms.
 * @param {PlaygroundRunConfig} config
 * @param {string[]} systems
 * @param {number | null} [t]
 */
export async function encodeShareLink(
  { scenario, toml, seed, sites, faults, purchases, writes, duration_ms },
  systems,
  t = null,
) {
  const parts = toml ? [["toml", await compress(toml)]] : [["run", scenario]];
  parts.push(["seed", String(seed)], ["systems", systems.join()]);
  if (sites) parts.push(["sites", JSON.stringify(sites)]);
  if (faults) parts.push(["faults", JSON.stringify(faults)]);
  if (purchases) parts.push(["purchases", JSON.stringify(purchases)]);
  if (writes) parts.push(["writes", JSON.stringify(writes)]);
  if (duration_ms) parts.push(["duration_ms", String(duration_ms)]);
  if (t !== null) parts.push(["t", String(Math.round(t) / 1000)]);
  // Commas need no escaping in a fragment.
  return `#${parts.map(([name, value]) => `${name}=${encodeURIComponent(value).replaceAll("%2C", ",")}`).join("&")}`;
}

/**
 * Parses a URL fragment into `{ scenario | toml, seed, systems, sites, faults, purchases, writes, duration_ms, t }`.
 * Absent fields are undefined.
 *
 * @param {string} hash
 * @returns {Promise<ShareLink>}
 * @throws {Error} If the fragment is malformed. The message is suitable for display.
 */
export async function decodeShareLink(hash) {
  const text = hash.replace(/^#/, "");
  if (!text || isLessonHash(hash)) return {};
  if (!text.includes("=")) return { scenario: decodeParam("the scenario", text) };
  const params = new Map(
    text
      .split("&")
      .map((part) => part.split("="))
      .map(([name, ...value]) => [name, decodeParam(name, value.join("="))]),
  );
  const t = Number(params.get("t")) * 1000;
  return {
    scenario: params.get("run"),
    toml: params.has("toml")
      ? await decompress(params.get("toml")).catch(() => throwInvalidParam("toml", "invalid compressed data"))
      : undefined,
    seed: params.get("seed"),
    systems: params.get("systems")?.split(",").filter(Boolean),
    sites: parseListParam(params, "sites"),
    faults: parseListParam(params, "faults"),
    purchases: parseListParam(params, "purchases"),
    writes: parseListParam(params, "writes"),
    duration_ms: parseIntegerParam(params, "duration_ms"),
    t: params.get("t") && Number.isFinite(t) ? t : undefined,
  };
}

/**
 * @param {string} name
 * @param {string} text
 */
function decodeParam(name, text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return throwInvalidParam(name, "invalid percent-encoding");
  }
}

/**
 * @param {Map<string, string>} params
 * @param {string} name
 */
function parseIntegerParam(params, name) {
  if (!params.has(name)) return undefined;
  return /^[1-9]\d*$/.test(params.get(name))
    ? Number(params.get(name))
    : throwInvalidParam(name, "expected a positive integer");
}

/**
 * @param {Map<string, string>} params
 * @param {string} name
 */
function parseListParam(params, name) {
  if (!params.has(name)) return undefined;
  try {
    const list = JSON.parse(params.get(name));
    if (Array.isArray(list) && list.every((item) => item !== null && typeof item === "object")) return list;
  } catch {
    // Reported below.
  }
  return throwInvalidParam(name, "expected a JSON array of objects");
}

/**
 * @param {string} name
 * @param {string} reason
 * @returns {never}
 */
function throwInvalidParam(name, reason) {
  throw new Error(`cannot read \`${name}\` in this link (${reason}): check that the link was copied completely`);
}
