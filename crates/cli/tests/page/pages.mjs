// Access to the pages that `crates/cli/tests/page/run` generates, and to their embedded data.
import fs from "node:fs";
import path from "node:path";
import zlib from "node:zlib";

/** The directory of the generated pages. */
export const pagesDir = path.resolve(import.meta.dirname, "../../../../target/schism/page");

export const LESSONS_WITH_SLIDES = [
  "split-brain",
  "raft-intro",
  "raft-election",
  "raft-replication",
  "raft-log-repair",
  "raft-figure-8",
];

const lessonsDir = path.resolve(import.meta.dirname, "../../../teach/lessons/lessons");

/** The lessons whose slides show traced requests. */
export const NETWORK_LESSONS = fs
  .readdirSync(lessonsDir)
  .filter((file) => /^\[+lesson\.network/m.test(fs.readFileSync(path.join(lessonsDir, file), "utf8")))
  .map((file) => path.basename(file, ".toml"));

/** Returns the path of a generated page. */
export const pagePath = (name) => path.join(pagesDir, `${name}.html`);

/** Returns the data embedded in a generated page. */
export function readPageData(name) {
  const html = fs.readFileSync(pagePath(name), "utf8");
  return decodePageData(/<script type="text\/plain" id="data">([^<]*)</.exec(html)[1]);
}

/** Decodes the data of a page, or of a response of the playground's engine. */
export function decodePageData(packed) {
  return JSON.parse(zlib.inflateSync(Buffer.from(packed, "base64")).toString());
}

/** Returns the JSON lines that the command printed when it generated a page. */
export function readJsonLines(name) {
  const text = fs.readFileSync(path.join(pagesDir, `${name}.jsonl`), "utf8");
  return text
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
}
