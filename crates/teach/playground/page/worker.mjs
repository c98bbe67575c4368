// Runs the engine in a web worker, so that a long run does not block the page and can be cancelled.
import { callEngine } from "./wasm.mjs";

const compiled = fetch("schism-engine.wasm").then(async (response) => {
  if (!response.ok) throw new Error(`schism-engine.wasm: ${response.status} ${response.statusText}`);
  // Avoid `compileStreaming`, which fails if a server does not send the type `application/wasm`.
  return WebAssembly.compile(await response.arrayBuffer());
});
// If compilation fails, the next request reports the error. This handler prevents an unhandled rejection until then.
compiled.catch(() => {});

// Handle requests strictly in order, because responses carry no request ID.
let last = Promise.resolve();
self.onmessage = ({ data }) => {
  last = last.then(async () => {
    try {
      postMessage({ answer: await callEngine(await compiled, data, (progress) => postMessage({ progress })) });
    } catch (error) {
      postMessage({ error: String(error.message ?? error) });
    }
  });
};
