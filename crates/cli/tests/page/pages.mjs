// Access to the pages that `crates/cli/tests/page/run` generates, and to their embedded data.
import fs from "node:fs";
import path from "node:path";
import zlib from "node:zlib";

/** The directory of the generated pages. */
export const pagesDir = path.resolve(import.meta.dirname, "../../../../target/schism/page");
/** The directory of the viewer's modules. */
export const viewerSourceDir = path.resolve(import.meta.dirname, "../../../viewer/page");

/** Returns the path of a generated page. */
export const pagePath = (name) => path.join(pagesDir, `${name}.html`);

/** Returns the data embedded in a generated page. */
export const readPageData = (name) => decodePageData(fs.readFileSync(pagePath(name), "utf8"));

/** Returns the data embedded in the HTML of a page. */
export function decodePageData(html) {
  const packed = /<script type="text\/plain" id="data">([^<]*)</.exec(html)[1];
  return JSON.parse(zlib.inflateSync(Buffer.from(packed, "base64")).toString());
}

/** Returns the JSON lines that the command printed when it generated a page. */
export function readJsonLines(name) {
  const text = fs.readFileSync(path.join(pagesDir, `${name}.jsonl`), "utf8");
  return text.trim().split("\n").map((line) => JSON.parse(line));
}
