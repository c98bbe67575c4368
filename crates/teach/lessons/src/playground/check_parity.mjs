// Checks that the WebAssembly engine produces the same digests as the native command. Runs every scenario with two
// systems and one seed, and every lesson and case study. If names are given, runs only those.
//
// Usage: node check_parity.mjs COMMAND WASM [NAME...]
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import { pathToFileURL } from "node:url";
import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";

const SEED = 7;
const SYSTEMS = ["raft", "dual-primary"];

const [command, wasm, ...names] = isMainThread ? process.argv.slice(2) : workerData.argv;
// Import the copy in the built site, which has the WASI shim next to it.
const { callEngine } = await import(new URL("wasm.mjs", pathToFileURL(wasm)).href);
const module = isMainThread ? await WebAssembly.compile(fs.readFileSync(wasm)) : workerData.module;
const sendRequest = async (request) => JSON.parse(await callEngine(module, JSON.stringify(request)));

function runCommand(args, kind) {
  const { error, stdout } = spawnSync(command, [...args, "--seed", String(SEED), "--format", "json"], {
    encoding: "utf8",
    maxBuffer: 1 << 28,
  });
  if (error) throw error;
  return stdout
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line))
    .filter((line) => line.kind === kind);
}

/** Functions that run a job on both engines. Each returns `[label, WebAssembly digest, native digest]` triples. */
const comparisons = {
  async scenario(name) {
    const { outcomes } = await sendRequest({
      request: "run",
      config: { scenario: name, seed: SEED },
      systems: SYSTEMS,
    });
    const compared = runCommand(["compare", name, "--sim", "fast", "--systems", SYSTEMS.join()], "outcome");
    return compared.map(({ system, digest }, index) => [`${name} under ${system}`, outcomes[index].digest, digest]);
  },
  async lesson(name) {
    // The answers do not affect the runs.
    const { questions } = await sendRequest({ request: "lesson", lesson: name, seed: SEED });
    const answers = questions.map(({ choices }) => (choices.length ? "a" : "50"));
    const { digest } = await sendRequest({ request: "answer", lesson: name, seed: SEED, answer: answers });
    return [[`the lesson ${name}`, digest, runCommand(["lesson", name, "--reveal"], "revealed")[0].digest]];
  },
  async case(name) {
    const choices = { requested_evidence: [1], cause: "a", fix: "a" };
    const { outcome } = await sendRequest({ request: "case", case: name, seed: SEED, ...choices });
    const [{ digest }] = runCommand(
      ["lesson", name, "--ask", "1", "--cause", choices.cause, "--fix", choices.fix],
      "fix",
    );
    return [[`the case ${name}`, outcome.digest, digest]];
  },
};

/** Returns all jobs, as `[kind, name]`. */
async function listJobs() {
  const isWanted = ({ name }) => names.length === 0 || names.includes(name);
  const { scenarios } = await sendRequest({ request: "catalogue" });
  const { lessons, cases } = await sendRequest({ request: "lessons" });
  return [
    ...scenarios.map(({ scenario }) => ["scenario", scenario]),
    ...lessons.filter(isWanted).map(({ name }) => ["lesson", name]),
    ...cases.filter(isWanted).map(({ name }) => ["case", name]),
  ];
}

/** Runs the jobs on one worker thread per processor and returns the results in job order. */
async function runJobs(jobs) {
  const results = [];
  let next = 0;
  const work = () =>
    new Promise((resolve, reject) => {
      const worker = new Worker(new URL(import.meta.url), { workerData: { argv: process.argv.slice(2), module } });
      const sendNextJob = () => worker.postMessage(next < jobs.length ? { at: next, job: jobs[next++] } : null);
      worker.on("message", ({ at, pairs }) => {
        results[at] = pairs;
        sendNextJob();
      });
      worker.on("error", reject).on("exit", resolve);
      sendNextJob();
    });
  await Promise.all(Array.from({ length: os.availableParallelism() }, work));
  return results.flat();
}

if (isMainThread) {
  const pairs = await runJobs(await listJobs());
  if (pairs.length === 0) throw new Error("nothing was compared");
  const different = pairs.filter(([, wasmDigest, nativeDigest]) => wasmDigest !== nativeDigest).map(([label]) => label);
  console.log(JSON.stringify({ tested: pairs.length, different }));
} else {
  parentPort.on("message", async (message) => {
    if (message === null) return parentPort.close();
    const [kind, name] = message.job;
    parentPort.postMessage({ at: message.at, pairs: await comparisons[kind](name) });
  });
}
