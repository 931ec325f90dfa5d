/** `npm run check`, and the first part of `npm test`: types, format, lint, layers and unused code. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { installPackages, ROOT, say } from "./toolchain.mjs";

const TSC = "node_modules/typescript/bin/tsc";
const KNIP = "node_modules/knip/bin/knip-bun.js";
const CHECKS = [
  { name: "types", script: TSC, args: ["--noEmit", "-p", "."] },
  { name: "types of the console", script: TSC, args: ["-p", "src/console/page"] },
  { name: "lint", script: "node_modules/@biomejs/biome/bin/biome", args: ["check"] },
  { name: "layers", script: "scripts/bun.mjs", args: ["scripts/layers.ts"] },
  {
    name: "unused code (see knip.jsonc)",
    script: "scripts/bun.mjs",
    args: [KNIP, "--no-progress"],
  },
];

/** REQUIRES: installPackages({ dev: true }). Starts every check at once; `names`: those that failed. */
export async function runChecks() {
  const ends = CHECKS.map(({ script, args }) => {
    const words = [join(ROOT, script), ...args];
    return once(spawn(process.execPath, words, { cwd: ROOT, stdio: ["ignore", 2, 2] }), "close");
  });
  const results = await Promise.all(ends);
  const names = CHECKS.filter((_, at) => results[at][0] !== 0).map(({ name }) => name);
  for (const name of names) say(`dkv: check failed: ${name}`);
  return { passed: CHECKS.length - names.length, failed: names.length, names };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  installPackages({ dev: true });
  process.exitCode = (await runChecks()).failed === 0 ? 0 : 1;
}
