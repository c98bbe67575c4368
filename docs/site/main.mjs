// Writes the static site. `build` compiles the two executables, and starts this in the root of the checkout.
//
// Usage: node docs/site/main.mjs DIR WASM SCHISM [LESSON_OR_CASE...]
import fs from "node:fs";
import path from "node:path";
import { writeBook } from "./book.mjs";
import { loadEngine, renderWithCommand } from "./executables.mjs";
import { writeFrontPage } from "./front_page.mjs";
import { addHeader } from "./header.mjs";
import { compareEngines } from "./parity.mjs";
import { writePlayground } from "./playground.mjs";
import { recordLessons, recordOpeningRun } from "./record.mjs";

const [siteDir, wasm, schism, ...comparedNames] = process.argv.slice(2);
const playgroundDir = path.join(siteDir, "playground");

writePlayground(playgroundDir, wasm, schism);
const engine = await loadEngine(playgroundDir);
await recordOpeningRun(engine, playgroundDir);
const lessons = await recordLessons(engine, playgroundDir);

console.log("Comparing the engines");
const parity = await compareEngines(engine, schism, lessons, comparedNames);
fs.writeFileSync(path.join(playgroundDir, "recorded/parity.json"), JSON.stringify(parity));

// The policy of the slides allows only their inline stylesheet.
const slides = renderWithCommand(schism, ["present"]).replace("style-src ", "style-src 'self' ");
fs.writeFileSync(path.join(siteDir, "first-class.html"), addHeader(slides, ""));

writeBook(path.join(siteDir, "book"), lessons);
writeFrontPage(siteDir, lessons);

// The site distributes the program.
for (const licence of ["LICENSE-APACHE", "LICENSE-MIT"]) {
  fs.copyFileSync(licence, path.join(siteDir, licence));
}
// This stops a host from processing the files with Jekyll.
fs.writeFileSync(path.join(siteDir, ".nojekyll"), "");

console.log(`${parity.different.length} of ${parity.tested} runs differ between WebAssembly and the native engine`);
for (const label of parity.different) console.log(`  ${label}`);
console.log(`The site is in ${siteDir}. To view it: python3 -m http.server --directory ${siteDir}`);
