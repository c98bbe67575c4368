// Runs the commands whose reports the pictures show.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import { pagePath, pagesDir, readPageData } from "../../crates/cli/tests/page/pages.mjs";

const COMMAND = process.env.SCHISM ? [process.env.SCHISM] : ["cargo", "run", "--locked", "--quiet", "--"];

/** Runs schism, and throws unless it exits with `exitCode`. */
export function runSchism(args, { exitCode = 0 } = {}) {
  const [program, ...programArgs] = [...COMMAND, ...args];
  const { error, status } = spawnSync(program, programArgs, { stdio: ["ignore", "ignore", "inherit"] });

  if (error) throw error;
  if (status !== exitCode) throw new Error(`\`schism ${args.join(" ")}\` exited with ${status} instead of ${exitCode}`);
}

/** Like `runSchism`, but adds the option that writes a page, and returns the data of that page. */
export function runForPage(args, { exitCode = 0, pageOption = "--html" } = {}) {
  fs.mkdirSync(pagesDir, { recursive: true });
  fs.rmSync(pagePath("picture"), { force: true });

  runSchism([...args, pageOption, pagePath("picture")], { exitCode });
  return readPageData("picture");
}
