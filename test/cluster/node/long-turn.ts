/**
 * A preload: a unit that selects the key `busy:<ms>` takes that long, in steps as indexing does, but without using a core.
 * The key `slow` takes a millisecond each time, and gives no sign of life.
 */
import { lookAtPassing } from "../../../src/base/memory/passing-buffer.ts";
import { Store } from "../../../src/store/store.ts";

const { select } = Store.prototype;
let hasRun = false;

Store.prototype.select = function (...words) {
  const [bytes, start] = words;
  if (Buffer.from(bytes.subarray(start, words[2])).toString() === "slow") Bun.sleepSync(1);
  const ms = /^busy:(\d+)/.exec(Buffer.from(bytes.subarray(start, start + 12)).toString())?.[1];
  if (ms !== undefined && !hasRun && this.replica === undefined) {
    hasRun = true;
    for (const endMs = performance.now() + Number(ms); performance.now() < endMs;) {
      Bun.sleepSync(5);
      lookAtPassing();
    }
  }
  return select.apply(this, words);
};
