// Whether the engine in WebAssembly makes the runs that the command makes: every scenario, two systems, one seed; and
// every lesson and case, or those whose names follow the command and the engine.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import { pathToFileURL } from "node:url";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";

const SEED = 7;
const SYSTEMS = ["raft", "dual-primary"];

const [command, wasm, ...names] = isMainThread ? process.argv.slice(2) : workerData.argv;
// The copy in the built site, which has the WASI shim next to it.
const { answer } = await import(new URL("wasm.mjs", pathToFileURL(wasm)));
const module = isMainThread ? await WebAssembly.compile(fs.readFileSync(wasm)) : workerData.module;
const ask = async (question) => JSON.parse(await answer(module, JSON.stringify(question)));

function said(args, kind) {
  const { error, stdout } = spawnSync(command, [...args, "--seed", String(SEED), "--format", "json"], { encoding: "utf8", maxBuffer: 1 << 28 });
  if (error) throw error;
  return stdout.trim().split("\n").map((line) => JSON.parse(line)).filter((line) => line.kind === kind);
}

/** What both engines make of a run, or of those of a lesson or a case: `[what, digest here, digest of the command]` each. */
const both = {
  async scenario(name) {
    const { outcomes } = await ask({ ask: "run", setting: { scenario: name, seed: SEED }, systems: SYSTEMS });
    const compared = said(["compare", name, "--sim", "fast", "--systems", SYSTEMS.join()], "outcome");
    return compared.map(({ system, digest }, index) => [`${name} under ${system}`, outcomes[index].digest, digest]);
  },
  async lesson(name) {
    // What is answered changes no run.
    const { questions } = await ask({ ask: "lesson", lesson: name, seed: SEED });
    const given = questions.map(({ choices }) => (choices.length ? "a" : "50"));
    const { digest } = await ask({ ask: "answer", lesson: name, seed: SEED, answer: given });
    return [[`the lesson ${name}`, digest, said(["lesson", name, "--reveal"], "revealed")[0].digest]];
  },
  async case(name) {
    const decided = { asked: [1], cause: "a", cure: "a" };
    const { outcome } = await ask({ ask: "case", case: name, seed: SEED, ...decided });
    const [{ digest }] = said(["lesson", name, "--ask", "1", "--cause", decided.cause, "--cure", decided.cure], "cure");
    return [[`the case ${name}`, outcome.digest, digest]];
  },
};

/** All jobs, as `[kind, name]`. */
async function jobs() {
  const isWanted = ({ name }) => names.length === 0 || names.includes(name);
  const { scenarios } = await ask({ ask: "catalogue" });
  const { lessons, cases } = await ask({ ask: "lessons" });
  return [
    ...scenarios.map(({ scenario }) => ["scenario", scenario]),
    ...lessons.filter(isWanted).map(({ name }) => ["lesson", name]),
    ...cases.filter(isWanted).map(({ name }) => ["case", name]),
  ];
}

/** Does all jobs, one on each processor at a time, and returns what came of them in their order. */
async function done(jobs) {
  const results = [];
  let next = 0;
  const work = () => new Promise((resolve, reject) => {
    const worker = new Worker(new URL(import.meta.url), { workerData: { argv: process.argv.slice(2), module } });
    const give = () => worker.postMessage(next < jobs.length ? { at: next, job: jobs[next++] } : null);
    worker.on("message", ({ at, pairs }) => {
      results[at] = pairs;
      give();
    });
    worker.on("error", reject).on("exit", resolve);
    give();
  });
  await Promise.all(Array.from({ length: os.availableParallelism() }, work));
  return results.flat();
}

if (isMainThread) {
  const pairs = await done(await jobs());
  if (pairs.length === 0) throw new Error("nothing was compared");
  const different = pairs.filter(([, here, there]) => here !== there).map(([what]) => what);
  console.log(JSON.stringify({ tested: pairs.length, different }));
} else {
  parentPort.on("message", async (given) => {
    if (given === null) return parentPort.close();
    const [kind, name] = given.job;
    parentPort.postMessage({ at: given.at, pairs: await both[kind](name) });
  });
}
