/**
 * A preload that gives a node the faults that the file `<dir>.faults` names, for as long as it names them:
 *
 *     reads-hang, syncs-hang   these calls of the disk do not return
 *     load-hangs               the same for syncs, once a snapshot is being loaded
 *     deaf                     all messages of replication are lost
 *     one-append               all appends after the first are lost
 *     ahead=<minutes>          the wall clock is ahead
 *     no-merges                at the start: no compaction runs
 *     buggy                    at the start: ECHO can make a command throw (failing-store.ts), and that is not fatal
 */
import { existsSync, readFileSync } from "node:fs";

const LOOK_MS = 50;
const PATH = `${process.argv[process.argv.indexOf("--dir") + 1]}.faults`;

let faults: string[] = [];
let aheadMs = 0;
let isLoading = false;
let appendCount = 0;

function look(): void {
  faults = existsSync(PATH) ? readFileSync(PATH, "utf8").split(" ") : [];
  aheadMs = 60_000 * Number(faults.find((it) => it.startsWith("ahead="))?.split("=")[1] ?? 0);
}

look();
setInterval(look, LOOK_MS).unref();

// dkv reads the variable when its modules are loaded.
if (faults.includes("buggy")) {
  process.env["DKV_INVARIANTS"] = "0";
  await import("../support/failing-store.ts");
}
const { SystemClock } = await import("../../src/base/clock.ts");
const { DiskFileSystem } = await import("../../src/base/disk/file-system.ts");
const { SetMember } = await import("../../src/cluster/member/set-member.ts");
const { DEFAULT_TUNING } = await import("../../src/lsm/tuning.ts");
const { Loading } = await import("../../src/execution/loading.ts");

if (faults.includes("no-merges")) Object.assign(DEFAULT_TUNING, { isMerging: false });

function hang(prototype: object, name: string, isHanging: () => boolean): void {
  const original = Reflect.get(prototype, name);
  Reflect.set(prototype, name, async function (this: unknown, ...given: unknown[]) {
    while (isHanging()) await Bun.sleep(LOOK_MS);
    return await original.apply(this, given);
  });
}

const sample = new DiskFileSystem().open(process.execPath, "read");
sample.close();
hang(Object.getPrototypeOf(sample), "readAsync", () => faults.includes("reads-hang"));
hang(
  Object.getPrototypeOf(sample),
  "syncAsync",
  () => faults.includes("syncs-hang") || (isLoading && faults.includes("load-hangs")),
);

const { advanceTo } = Loading.prototype;
Loading.prototype.advanceTo = function (...given) {
  isLoading = true;
  advanceTo.apply(this, given);
};

SystemClock.prototype.wallMs = () => Date.now() + aheadMs;

const { receive } = SetMember.prototype;
SetMember.prototype.receive = function (from, message, payload) {
  const isLaterAppend = message.type === "append" && appendCount++ > 0;
  if (faults.includes("deaf") || (isLaterAppend && faults.includes("one-append"))) return;
  receive.call(this, from, message, payload);
};
