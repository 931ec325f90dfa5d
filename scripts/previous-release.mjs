/** The last release, from which the campaigns upgrade. It comes from git's history, unless DKV_TEST_PREVIOUS names a checkout. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "./toolchain.mjs";

/** Of 0.14.0. */
const COMMIT = "c6a4c86f";

function runIn(folder, steps, problem) {
  if (spawnSync("sh", ["-c", steps, folder], { cwd: ROOT, stdio: "inherit" }).status !== 0)
    throw new Error(`${problem} commit ${COMMIT}; see the messages above`);
}

/** Returns the folder with its files, which the tests then find in DKV_TEST_PREVIOUS. */
export function previousCheckout() {
  process.env.DKV_TEST_PREVIOUS ??= join(ROOT, "dist", COMMIT);
  const folder = process.env.DKV_TEST_PREVIOUS;
  if (existsSync(join(folder, "package.json"))) return folder;
  mkdirSync(folder, { recursive: true });
  runIn(folder, `git archive ${COMMIT} | tar -x -C "$0"`, "cannot unpack");
  return folder;
}

/** Returns its program, after building it if it is missing. Its package has the same path, with `.deb`. */
export function previousProgram() {
  const folder = previousCheckout();
  const program = join(folder, "dist", "dkv");
  if (!existsSync(program)) runIn(folder, 'cd "$0" && npm run build', "cannot build");
  return program;
}
