/** A preload that measures silence (silence-probe.ts) in milliseconds of the thread's CPU time. */
import { openSync, readSync } from "node:fs";
import { probeSilence } from "./silence-probe.ts";

const NOTABLE_MS = 100;
const READ_EVERY_MS = 5;

if (Bun.isMainThread) {
  const file = openSync("/proc/thread-self/schedstat", "r");
  const text = Buffer.alloc(64);
  let readMs = 0;
  let cpuMs = 0;
  await probeSilence(() => {
    if (performance.now() - readMs >= READ_EVERY_MS) {
      readMs = performance.now();
      readSync(file, text, 0, text.length, 0);
      cpuMs = Number.parseInt(text.toString("latin1"), 10) / 1e6;
    }
    return cpuMs;
  }, NOTABLE_MS);
}
