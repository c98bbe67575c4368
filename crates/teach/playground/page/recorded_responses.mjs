// Answers requests from the files that the build of the static site has recorded, so that a lesson does not wait for
// the engine to load. Runs are deterministic, so the engine would give the same responses.

/** @import { Engine, EngineRequest } from "./types/engine.d.ts" */

/**
 * Returns the path of the recorded response, relative to the playground's page. Returns null if there is none, because
 * the request is of another kind or has a seed, a student ID or parameters.
 * @param {EngineRequest} request
 */
export function recordedPath(request) {
  if (request.request === "lessons") return "recorded/lessons.json";
  if (request.request !== "lesson" && request.request !== "results") return null;

  const { request: kind, lesson, ...options } = request;
  if (Object.values(options).some(isSpecified)) return null;
  return `recorded/${kind}-${encodeURIComponent(lesson)}.json`;
}

/** @param {unknown} option */
function isSpecified(option) {
  if (option === undefined || option === null) return false;
  return typeof option !== "object" || Object.keys(option).length > 0;
}

/**
 * Returns an engine that uses a recorded response if there is one, and `engine` otherwise.
 * @param {Engine} engine
 * @returns {Engine}
 */
export function withRecordedResponses(engine) {
  let downloads = new AbortController();
  let isLoading = false;

  // This follows the first response, with which the engine's much larger download would otherwise compete.
  const loadInBackground = () => {
    if (isLoading) return;
    isLoading = true;
    // If the engine cannot start, the first request that needs it reports the error.
    engine.request({ request: "lessons" }).catch(() => {});
  };

  return {
    async request(request, onProgress) {
      const path = recordedPath(request);
      if (!path) return engine.request(request, onProgress);

      const file = await fetch(path, { signal: downloads.signal });
      // The engine explains that the lesson is unknown.
      if (!file.ok) return engine.request(request, onProgress);

      const response = await file.json();
      loadInBackground();
      return response;
    },
    stop() {
      downloads.abort();
      downloads = new AbortController();
      engine.stop();
    },
  };
}
