// Writes or checks the generated pictures. `draw` describes the arguments, and starts this in the root of the checkout.
import fs from "node:fs";
import path from "node:path";
import { drawFirstClass } from "./first_class.mjs";
import { drawLessons } from "./lessons.mjs";
import { drawResults } from "./results.mjs";
import { drawShrinking } from "./shrinking.mjs";

/** Each function returns a map from paths to contents. A group owns the directory of its name in docs/images. */
const GROUPS = new Map(
  Object.entries({
    "first-class": drawFirstClass,
    lessons: drawLessons,
    shrinking: drawShrinking,
    results: drawResults,
  }),
);
const EXIT_USAGE = 64;

/** Returns the files that are missing, have other contents than `expected`, or are left over in `dir`. */
function findStaleFiles(dir, expected) {
  const present = fs.existsSync(dir) ? fs.readdirSync(dir).map((name) => `${dir}/${name}`) : [];
  const isCurrent = (file) => fs.existsSync(file) && fs.readFileSync(file, "utf8") === expected.get(file);

  const files = new Set([...expected.keys(), ...present]);
  return [...files].filter((file) => !isCurrent(file));
}

const args = process.argv.slice(2);
const isCheck = args.includes("--check");
const named = args.filter((arg) => arg !== "--check");

const unknown = named.find((name) => !GROUPS.has(name));
if (unknown !== undefined) {
  console.error(`unknown argument \`${unknown}\`; expected --check or a group: ${[...GROUPS.keys()].join(", ")}`);
  process.exit(EXIT_USAGE);
}

for (const group of named.length > 0 ? named : GROUPS.keys()) {
  const expected = await GROUPS.get(group)();

  for (const file of findStaleFiles(`docs/images/${group}`, expected)) {
    if (isCheck) {
      console.error(`${file} is out of date; run benches/pictures/draw ${group}`);
      process.exitCode = 1;
    } else if (expected.has(file)) {
      fs.mkdirSync(path.dirname(file), { recursive: true });
      fs.writeFileSync(file, expected.get(file));
      console.log(`wrote ${file}`);
    } else {
      fs.rmSync(file);
      console.log(`removed ${file}`);
    }
  }
}
