// Clients for the two engines, with one interface: a local server, or WebAssembly in a web worker.

/** @import { ProgressListener } from "#lesson/types.d.ts" */
/** @import { Engine, Refusal } from "./types/engine.d.ts" */

/** The mean delay before a request is repeated, in ms. A class that opens one link at once overfills the server's queue. */
const RETRY_DELAY_MS = 2000;
const STATUS_BUSY = 503;
/** The server is compiling what the request needs. It has already waited, so the request is repeated at once. */
const STATUS_COMPILING = 202;

/**
 * Returns a response of the engine, or throws its message if the request was refused.
 * @template {{ kind?: string, message?: string }} Reply
 * @param {Reply} response
 */
export function throwIfRefused(response) {
  if (response.kind === "refused") throw new Error(response.message);
  return /** @type {Exclude<Reply, Refusal>} */ (response);
}

/**
 * Returns an engine that sends requests to the server that served the page.
 * @param {(isCompiling: boolean) => void} onCompiling Receives whether any request is waiting for the compiler.
 * @returns {Engine}
 */
export function createNativeEngine(onCompiling) {
  /** @type {Set<AbortController>} */
  const inFlight = new Set();
  /** @type {Set<AbortController>} */
  const awaitingCompiler = new Set();
  return {
    async request(request, onProgress) {
      const cancel = new AbortController();
      inFlight.add(cancel);
      try {
        const accept = onProgress ? "application/x-ndjson" : "application/json";
        const headers = { "content-type": "application/json", accept };
        const body = JSON.stringify(request);
        while (true) {
          const response = await fetch("ask", { method: "POST", headers, body, signal: cancel.signal });
          const reply = await readReply(response, onProgress);
          if (response.status === STATUS_COMPILING) {
            awaitingCompiler.add(cancel);
            onCompiling(true);
          } else if (response.status === STATUS_BUSY) {
            await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS * (0.5 + Math.random())));
          } else {
            return reply;
          }
        }
      } finally {
        inFlight.delete(cancel);
        awaitingCompiler.delete(cancel);
        onCompiling(awaitingCompiler.size > 0);
      }
    },
    stop() {
      for (const cancel of inFlight) cancel.abort();
    },
  };
}

/**
 * Reads a body in which lines of progress may precede the engine's response, and returns that response.
 * @param {Response} response
 * @param {ProgressListener} [onProgress]
 */
async function readReply(response, onProgress) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let unfinished = "";
  while (true) {
    const { done, value } = await reader.read();
    if (done) return JSON.parse(unfinished);

    const [first, ...others] = value.split("\n");
    const lines = [unfinished + first, ...others];
    // Only the response lacks a line break.
    unfinished = lines.pop();
    for (const line of lines) onProgress(JSON.parse(line));
  }
}

/**
 * Returns an engine that sends requests to a web worker, one at a time. After `stop`, the next request starts a new
 * worker.
 * @param {() => Worker} [start]
 * @returns {Engine}
 */
export function createWasmEngine(start = () => new Worker("worker.mjs", { type: "module" })) {
  /** @type {Worker | undefined} */
  let worker;
  /** @type {{ resolve(json: string): void, reject(error: Error): void, onProgress?: ProgressListener }[]} */
  let pending = [];
  /** @param {Error} error */
  const terminate = (error) => {
    worker?.terminate();
    worker = undefined;
    const aborted = pending;
    pending = [];
    for (const { reject } of aborted) {
      reject(error);
    }
  };
  const startWorker = () => {
    worker = start();
    // The worker responds in request order.
    worker.onmessage = ({ data }) => {
      if (data.progress) {
        pending[0].onProgress?.(data.progress);
        return;
      }
      const { resolve, reject } = pending.shift();
      if (data.error) reject(new Error(data.error));
      else resolve(data.answer);
    };
    worker.onerror = (event) => terminate(new Error(event.message || "cannot start the engine"));
  };
  return {
    async request(request, onProgress) {
      if (!worker) startWorker();
      const answer = await new Promise((resolve, reject) => {
        pending.push({ resolve, reject, onProgress });
        worker.postMessage(JSON.stringify(request));
      });
      return JSON.parse(answer);
    },
    stop: () => terminate(new DOMException("stopped", "AbortError")),
  };
}
