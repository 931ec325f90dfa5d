/**
 * `npm run build [-- options of bun build]`: makes dist/dkv, the server and its tools in one file that runs without Node,
 * Bun and node_modules. `npm run build -- --target=bun-linux-arm64` builds for another platform, where its Bun can be had.
 * Without `--outfile` it also makes the Debian package, dist/dkv.deb.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { findBun, installPackages, ROOT, say } from "./toolchain.mjs";

const OUTPUT = join("dist", "dkv");

/** A server must not change with files that happen to lie in the folder from which it is started. */
const CLOSED = ["--no-compile-autoload-dotenv", "--no-compile-autoload-bunfig"];

/** With bytecode a start takes a third of the time. Top-level await needs the module format. */
const BYTECODE = ["--bytecode", "--format=esm"];

/** Each Worker is a program of its own, which is started by its path below `src` (src/base/process/own-program.ts). */
const WORKERS = ["src/lsm/worker/storage-worker.ts", "src/backup/archiver/backup-worker.ts"];
const PROGRAM = [...BYTECODE, "--root=src", "src/main.ts"];

/** With this option the file is the compiled program of test/support/dkv-program.ts. */
const FOR_TESTS = "--for-tests";
const TEST_PROGRAM = ["--aot", "--root=.", "test/support/compiled-main.ts"];

/** Bundles the console's page into a folder that ends with this process. Returns the file (src/console/page-files.ts). */
function bundleConsole() {
  const folder = mkdtempSync(join(tmpdir(), "dkv-build-"));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true }));
  const { status, stdout } = spawnSync(findBun(), ["src/console/bundler.ts"], {
    cwd: ROOT,
    stdio: ["ignore", "pipe", 2],
    maxBuffer: Number.POSITIVE_INFINITY,
  });
  if (status !== 0) process.exit(status ?? 1);
  const file = join(folder, "console.json");
  writeFileSync(file, stdout);
  return file;
}

installPackages({ dev: false });
const options = process.argv.slice(2).filter((option) => option !== FOR_TESTS);
const program = process.argv.includes(FOR_TESTS) ? TEST_PROGRAM : PROGRAM;
const given = options.findLast((option) => option.startsWith("--outfile="));
const output = given?.slice("--outfile=".length) ?? OUTPUT;
const args = ["build", "--compile", ...CLOSED, ...program, `--outfile=${output}`, ...options];
const { status } = spawnSync(findBun(), [...args, `--asset=${bundleConsole()}`, ...WORKERS], {
  cwd: ROOT,
  stdio: ["ignore", 2, 2],
});
if (status === 0) {
  const megabytes = Math.round(statSync(resolve(ROOT, output)).size / 1e6);
  say(`dkv: ${output} is ready, ${megabytes} MB; try ${output} --help`);
}
process.exitCode = status ?? 1;
if (status === 0 && given === undefined) {
  const words = ["scripts/debian-package.ts", output];
  process.exitCode =
    spawnSync(findBun(), words, { cwd: ROOT, stdio: ["ignore", 2, 2] }).status ?? 1;
}
