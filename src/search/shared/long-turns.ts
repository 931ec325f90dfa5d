/** A document is indexed or tested within one turn, however long it is. Heartbeats and the memory guard have to continue meanwhile. */
import { lookAtPassing } from "../../base/memory/passing-buffer.ts";
import { countWork } from "../../base/progress.ts";

/** Rough costs in microseconds. A clock would cost as much as some of this work. */
export const Work = { WORD: 1, LOOKUP: 2, POSTING: 8 } as const;
const LOOK_MICROS = 4000;

let unwatchedMicros = 0;

export function noteWork(micros: number): void {
  countWork(1);
  unwatchedMicros += micros;
  if (unwatchedMicros < LOOK_MICROS) return;
  unwatchedMicros = 0;
  lookAtPassing();
}
