// Records the responses that the playground and the lessons show before the engine has loaded.
import fs from "node:fs";
import path from "node:path";
import { recordedPath } from "../../crates/teach/playground/page/recorded_responses.mjs";
import { encodeShareLink } from "../../crates/teach/playground/page/share_link.mjs";

/** The default seed of the playground and of the lessons. */
export const SEED = "7";

function writeJson(file, value) {
  fs.mkdirSync(path.dirname(file), { recursive: true });
  fs.writeFileSync(file, JSON.stringify(value));
}

/** Records the run of the playground's first screen, which is the first scenario of the catalogue. */
export async function recordOpeningRun(engine, playgroundDir) {
  const { scenarios } = await engine({ request: "catalogue" });
  const { scenario, systems, title } = scenarios[0];
  const config = { seed: SEED, scenario };

  const answer = await engine({ request: "run", config, systems });
  const link = await encodeShareLink(config, systems);
  writeJson(path.join(playgroundDir, "recorded/opening.json"), { title, link, answer });
}

/** Records the list of lessons and the default run of each. Returns the name, title and digest of each lesson. */
export async function recordLessons(engine, playgroundDir) {
  const record = async (request) => {
    const response = await engine(request);
    writeJson(path.join(playgroundDir, recordedPath(request)), response);
    return response;
  };

  const { lessons } = await record({ request: "lessons" });
  const recorded = [];
  for (const { name, title } of lessons) {
    console.log(`Recording ${name}`);
    await record({ request: "lesson", lesson: name });
    const { digest } = await record({ request: "results", lesson: name });
    recorded.push({ name, title, digest });
  }
  return recorded;
}
