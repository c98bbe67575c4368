// Runs the two builds of schism: the WebAssembly engine and the native command.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { pathToFileURL } from "node:url";

/** Returns a function that sends a request to the engine in `playgroundDir`, and throws if the engine refuses it. */
export async function loadEngine(playgroundDir) {
  // Unlike the source of this module, its copy has the WASI shim beside it.
  const { callEngine } = await import(pathToFileURL(path.join(playgroundDir, "wasm.js")).href);
  const module = await WebAssembly.compile(fs.readFileSync(path.join(playgroundDir, "schism-engine.wasm")));

  return async (request) => {
    const json = JSON.stringify(request);
    const response = JSON.parse(await callEngine(module, json));
    if (response.kind === "refused") throw new Error(`the engine refused ${json}: ${response.message}`);
    return response;
  };
}

/** Returns the page that the command `schism` writes with `args` and `--html`. */
export function renderWithCommand(schism, args) {
  using scratch = fs.mkdtempDisposableSync(path.join(os.tmpdir(), "schism-site-"));
  const file = path.join(scratch.path, "page.html");
  execFileSync(schism, [...args, "--html", file], { stdio: ["ignore", "ignore", "inherit"] });
  return fs.readFileSync(file, "utf8");
}
