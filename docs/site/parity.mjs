// Checks that the WebAssembly engine produces the same digests as the native command.
import { spawnSync } from "node:child_process";
import { SEED } from "./record.mjs";

const SYSTEMS = ["raft", "dual-primary"];

/**
 * Compares every scenario under two systems, the recorded `lessons`, and the case studies. If there are `names`, omits
 * the other lessons and cases. Returns the number of runs, and the labels of those that differ.
 */
export async function compareEngines(engine, schism, lessons, names) {
  const isWanted = ({ name }) => names.length === 0 || names.includes(name);
  const { scenarios } = await engine({ request: "catalogue" });
  const { cases } = await engine({ request: "lessons" });

  const runs = [];
  for (const { scenario } of scenarios) runs.push(...(await runScenario(engine, schism, scenario)));
  for (const lesson of lessons.filter(isWanted)) runs.push(runLesson(schism, lesson));
  for (const { name } of cases.filter(isWanted)) runs.push(await runCase(engine, schism, name));

  const different = runs.filter(({ wasm, native }) => wasm !== native);
  return { tested: runs.length, different: different.map(({ label }) => label) };
}

async function runScenario(engine, schism, scenario) {
  const { outcomes } = await engine({ request: "run", config: { scenario, seed: SEED }, systems: SYSTEMS });
  const digests = nativeDigests(schism, ["compare", scenario, "--sim", "fast", "--systems", SYSTEMS.join()], "outcome");
  return SYSTEMS.map((system, index) => ({
    label: `${scenario} under ${system}`,
    wasm: outcomes[index].digest,
    native: digests[index],
  }));
}

function runLesson(schism, { name, digest }) {
  const [native] = nativeDigests(schism, ["lesson", name, "--reveal"], "revealed");
  return { label: `the lesson ${name}`, wasm: digest, native };
}

async function runCase(engine, schism, name) {
  const steps = { requested_evidence: [1], cause: "a", fix: "a" };
  const { outcome } = await engine({ request: "case", case: name, seed: SEED, ...steps });
  const [native] = nativeDigests(schism, ["lesson", name, "--ask", "1", "--cause", "a", "--fix", "a"], "fix");
  return { label: `the case ${name}`, wasm: outcome.digest, native };
}

/** Returns the digests in the command's JSON lines of one `kind`. The exit code only reports the verdict. */
function nativeDigests(schism, args, kind) {
  const options = ["--seed", SEED, "--format", "json"];
  const { error, stdout, stderr } = spawnSync(schism, [...args, ...options], { encoding: "utf8", maxBuffer: Infinity });
  if (error) throw error;

  const lines = stdout.split("\n").filter(Boolean);
  const matching = lines.map((line) => JSON.parse(line)).filter((line) => line.kind === kind && line.digest);
  if (matching.length === 0) throw new Error(`\`schism ${args.join(" ")}\` printed no digest:\n${stdout}${stderr}`);
  return matching.map(({ digest }) => digest);
}
