/**
 * The runtime collects garbage once a second, however little there is, and each collection stops the event loop for milliseconds.
 * It reads the variable against that only at its start. The built program has no launcher, so it sets the variable and starts again.
 */
import { FFIType, ptr } from "bun:ffi";
import { existsSync, readdirSync, readFileSync, readlinkSync, realpathSync } from "node:fs";
import { loadFunctions } from "../c-library.ts";
import { mapMemory } from "../ring/io-uring.ts";

const VARIABLE = "BUN_GC_TIMER_DISABLE";
const DESCRIPTORS = "/proc/self/fd";
const RUNTIME_FILES = /^(anon_inode:|\/proc\/|\/dev\/urandom$)/;
const F_SETFD = 2;

/** The process keeps its id, name, arguments and inherited descriptors. If that fails, it runs with the timer. REQUIRES: it has done nothing yet. */
export function stopCollectorTimer(): void {
  if (!Bun.isStandaloneExecutable || process.env[VARIABLE] !== undefined) return;
  // A parent's channel would not be found again.
  if (process.send !== undefined || !existsSync(DESCRIPTORS)) return;
  const { i32, pointer } = FFIType;
  const { execv, fcntl, setenv } = loadFunctions({
    execv: { args: [pointer, pointer], returns: i32 },
    fcntl: { args: [i32, i32, i32], returns: i32 },
    setenv: { args: [pointer, pointer, i32], returns: i32 },
  });
  if (setenv(cString(VARIABLE), cString("1"), 1) !== 0) return;
  // process.execve() would close them, also that of `dkv <(make-config)`.
  for (const descriptor of inheritedDescriptors()) fcntl(descriptor, F_SETFD, 0);
  const words = readFileSync("/proc/self/cmdline");
  const starts = [...words.keys()].filter((at) => at === 0 || words[at - 1] === 0);
  const fixed = Buffer.from(mapMemory(words.length)).fill(words);
  const addresses = [...starts.map((at) => BigInt(ptr(fixed) + at)), 0n];
  execv(cString(calledPath()), BigUint64Array.from(addresses));
}

const cString = (text: string): Buffer => Buffer.from(`${text}\0`);

function inheritedDescriptors(): number[] {
  const isInherited = (path: string) => existsSync(path) && !RUNTIME_FILES.test(readlinkSync(path));
  return readdirSync(DESCRIPTORS)
    .filter((name) => isInherited(`${DESCRIPTORS}/${name}`))
    .map(Number);
}

/** A link, such as `redis-server`, gives the process its name. */
function calledPath(): string {
  const path = Bun.which(process.argv0);
  return path !== null && realpathSync(path) === process.execPath ? path : process.execPath;
}
