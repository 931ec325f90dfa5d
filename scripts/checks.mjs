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

/** Of a failed check's output, so much is repeated after the tests. */
const REPEATED_CHARACTERS = 6000;

async function runCheck({ name, script, args }) {
  const options = { cwd: ROOT, stdio: ["ignore", "pipe", "pipe"] };
  const child = spawn(process.execPath, [join(ROOT, script), ...args], options);
  let tail = "";
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (text) => {
      process.stderr.write(text);
      tail = (tail + text).slice(-REPEATED_CHARACTERS);
    });
  const [code, signal] = await once(child, "close");
  if (code === 0) return [];
  say(`dkv: check failed: ${name}`);
  return [`${tail}\ncheck failed: ${name}, with ${signal ?? `status ${code}`}`];
}

/** REQUIRES: installPackages({ dev: true }). Starts every check at once; `lines`: the end of each failed one's output. */
export async function runChecks() {
  const lines = (await Promise.all(CHECKS.map(runCheck))).flat();
  return { passed: CHECKS.length - lines.length, failed: lines.length, lines };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  installPackages({ dev: true });
  process.exitCode = (await runChecks()).failed === 0 ? 0 : 1;
}
