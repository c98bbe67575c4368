// Runs the engine as WebAssembly, with a new instance per request so that runs share no state. `wasi/` is the npm
// package @bjorn3/browser_wasi_shim, which the build of the static site copies there.
import { ConsoleStdout, File, OpenFile, WASI } from "./wasi/dist/index.js";

/** @import { ProgressListener } from "#lesson/types.d.ts" */

/** Recognizes the lines that precede the response, so that the response is not parsed here. */
const PROGRESS_LINE = /^\{"schema":\d+,"kind":"progress"/;

/**
 * Runs the compiled engine on a JSON request and returns its JSON response.
 *
 * @param {WebAssembly.Module} module
 * @param {string} request
 * @param {ProgressListener} [onProgress]
 * @throws {Error} If the engine traps or exits with a non-zero status.
 */
export async function callEngine(module, request, onProgress) {
  const input = new OpenFile(new File(new TextEncoder().encode(request)));
  /** @type {string | undefined} */
  let response;
  const output = ConsoleStdout.lineBuffered((line) => {
    if (PROGRESS_LINE.test(line)) onProgress?.(JSON.parse(line));
    else response = line;
  });
  /** @type {string[]} */
  const stderrLines = [];
  const errors = ConsoleStdout.lineBuffered((line) => stderrLines.push(line));
  const wasi = new WASI([], [], [input, output, errors], { debug: false });
  const instance = await WebAssembly.instantiate(module, { wasi_snapshot_preview1: wasi.wasiImport });
  try {
    const code = wasi.start(/** @type {Parameters<WASI["start"]>[0]} */ (instance));
    if (code !== 0) throw new Error(`the engine exited with status ${code}`);
  } catch (error) {
    // Include stderr, which usually explains the failure.
    throw new Error([error.message, ...stderrLines].join("\n"));
  }
  return response;
}
