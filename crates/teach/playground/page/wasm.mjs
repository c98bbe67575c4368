// Runs the engine as WebAssembly, with a new instance per request so that runs share no state. `wasi/` is the npm
// package @bjorn3/browser_wasi_shim, which the build of the static site copies there.
import { ConsoleStdout, File, OpenFile, WASI } from "./wasi/dist/index.js";

/**
 * Runs the compiled engine on a JSON request and returns its JSON response.
 *
 * @param {WebAssembly.Module} module
 * @param {string} request
 * @throws {Error} If the engine traps or exits with a non-zero status.
 */
export async function callEngine(module, request) {
  const input = new OpenFile(new File(new TextEncoder().encode(request)));
  const output = new File([]);
  /** @type {string[]} */
  const stderrLines = [];
  const errors = ConsoleStdout.lineBuffered((line) => stderrLines.push(line));
  const wasi = new WASI([], [], [input, new OpenFile(output), errors], { debug: false });
  const instance = await WebAssembly.instantiate(module, { wasi_snapshot_preview1: wasi.wasiImport });
  try {
    const code = wasi.start(/** @type {Parameters<WASI["start"]>[0]} */ (instance));
    if (code !== 0) throw new Error(`the engine exited with status ${code}`);
  } catch (error) {
    // Include stderr, which usually explains the failure.
    throw new Error([error.message, ...stderrLines].join("\n"));
  }
  return new TextDecoder().decode(output.data);
}
