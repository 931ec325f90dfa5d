/** A preload: a unit that selects the key `busy:<ms>` takes that long, in steps as indexing does, but without using a core. */
import { lookAtPassing } from "../../../src/base/memory/passing-buffer.ts";
import { Store } from "../../../src/store/store.ts";

const { select } = Store.prototype;
let hasRun = false;

Store.prototype.select = function (...words) {
  const [bytes, start] = words;
  const ms = /^busy:(\d+)/.exec(Buffer.from(bytes.subarray(start, start + 12)).toString())?.[1];
  if (ms !== undefined && !hasRun && this.replica === undefined) {
    hasRun = true;
    for (const endMs = performance.now() + Number(ms); performance.now() < endMs; ) {
      Bun.sleepSync(5);
      lookAtPassing();
    }
  }
  return select.apply(this, words);
};
