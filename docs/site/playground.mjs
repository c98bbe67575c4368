// Writes the playground's directory: its page, which also shows the lessons, the modules, and the engine.
import { hash } from "node:crypto";
import fs from "node:fs";
import path from "node:path";
import { renderWithCommand } from "./executables.mjs";
import { renderHeader } from "./header.mjs";

const PAGE_DIR = "crates/teach/playground/page";
/** The directories of modules and stylesheets, with their places in the page's import map. */
const SOURCES = [
  { from: PAGE_DIR, to: "." },
  { from: "crates/tools/report/pages/viewer", to: "page" },
  { from: "crates/tools/report/pages/slides", to: "slides" },
];
/** The package that provides the engine's WASI imports. */
const SHIM_DIR = "node_modules/@bjorn3/browser_wasi_shim";

/** Replaces the directory `dir`. `wasm` and `schism` are the paths of the two executables. */
export function writePlayground(dir, wasm, schism) {
  fs.rmSync(dir, { recursive: true, force: true });

  for (const { from, to } of SOURCES) {
    // A class with phones needs the server.
    for (const name of fs.globSync("**/*.{css,mjs}", { cwd: from, exclude: ["class/**"] })) {
      copySource(path.join(from, name), path.join(dir, to, name));
    }
  }
  for (const name of ["dist", "package.json", "LICENSE-APACHE", "LICENSE-MIT"]) {
    fs.cpSync(path.join(SHIM_DIR, name), path.join(dir, "wasi", name), { recursive: true });
  }
  fs.copyFileSync(wasm, path.join(dir, "schism-engine.wasm"));
  fs.writeFileSync(path.join(dir, "index.html"), renderPage(schism));
}

/** Many web servers have no media type for `.mjs`, and browsers then refuse the modules. */
const renameModules = (text) => text.replaceAll('.mjs"', '.js"');

function copySource(from, to) {
  fs.mkdirSync(path.dirname(to), { recursive: true });
  fs.writeFileSync(to.replace(/\.mjs$/, ".js"), renameModules(fs.readFileSync(from, "utf8")));
}

/** Returns the page with its header and its content security policy, which allows inline scripts by their hashes. */
function renderPage(schism) {
  const page = renameModules(fs.readFileSync(path.join(PAGE_DIR, "index.html"), "utf8"));
  const inlineScripts = [...page.matchAll(/<script[^>]*>(.*?)<\/script>/gs)];
  const ownHashes = inlineScripts.map(([, script]) => `'sha256-${hash("sha256", script, "base64")}'`);

  // Reports in frames inherit the policy, so it must also allow what a report's own policy does.
  const report = renderWithCommand(schism, ["compare", "split-brain", "--seed", "7"]);
  const [, reportScripts, reportStyle] = /script-src 'strict-dynamic' ([^;]+); style-src ([^;]+);/.exec(report);

  return page
    .replaceAll("{{own-scripts}}", ownHashes.join(" "))
    .replaceAll("{{page-script}}", reportScripts)
    .replace("{{page-style}}", reportStyle)
    .replace("{{site-header}}", renderHeader("../"));
}
