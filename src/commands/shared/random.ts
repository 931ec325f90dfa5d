/** Random numbers for commands. A command that runs again after a wait gets the same numbers. */

import { countWork } from "../../base/progress.ts";
import type { CommandContext } from "../../execution/handler.ts";

const MAP_ENTRY_BYTES = 64;

/** Returns a generator of numbers in [0, 1). Each client has a sequence of its own. */
export function randomNumbers({ server, client }: CommandContext): () => number {
  const { work } = client;
  work.randomSeed ||=
    Math.imul(
      Number.parseInt(server.runId.slice(0, 8), 16) ^ (server.statistics.commands + 1),
      0x9e3779b1,
    ) ^ client.id;
  return () => {
    countWork(1);
    const state = (work.randomSeed + Math.imul(work.draw(), 0x6d2b79f5)) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}

/** Returns `count` different numbers below `limit`, in random order. REQUIRES: count <= limit. */
export function distinctBelow(context: CommandContext, limit: number, count: number): Uint32Array {
  const random = randomNumbers(context);
  const allBytes = limit * Uint32Array.BYTES_PER_ELEMENT;
  const isSparse = count * MAP_ENTRY_BYTES < allBytes;
  context.reply.expect(isSparse ? count * MAP_ENTRY_BYTES : allBytes);
  // These are the first `count` steps of a shuffle. The map holds the numbers that have been moved beyond the array.
  const numbers = new Uint32Array(isSparse ? count : limit).map((_, index) => index);
  const moved = new Map<number, number>();
  for (let index = 0; index < count; index++) {
    const at = index + Math.floor(random() * (limit - index));
    const replaced = numbers[index]!;
    numbers[index] = numbers[at] ?? moved.get(at) ?? at;
    if (at < numbers.length) numbers[at] = replaced;
    else moved.set(at, replaced);
  }
  return numbers.subarray(0, count);
}
