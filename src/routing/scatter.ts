/**
 * Splits a command whose keys lie in several slots of dkv, but in one slot for stock clients (their CRC-16 slots are equal).
 * The owner of each slot executes its part, and the replies become one reply:
 *
 *     MGET a b c   ─►  MGET a c  (slot 7)   *2 A C  ─┐
 *                      MGET b    (slot 9)   *1 B    ─┴─►  *3 A B C
 *
 * Only the slot hash crc32 has such keys. This is not atomic across slots. Once a part may have written, the reply is never an error on which clients retry.
 */

import { countWork } from "../base/progress.ts";
import { clientSlotOf } from "../base/slots/client-slot.ts";
import { slotOf } from "../base/slots/slot.ts";
import { integerArgument, isWord } from "../execution/arguments.ts";
import { keyIndexes } from "../execution/table/command-keys.ts";
import { type CommandSpec, FLAG_WRITE } from "../execution/table/command-table.ts";
import type { Gathering } from "../execution/table/own-flags.ts";
import { ReplySplitter } from "../resp/reply-splitter.ts";
import type { Request } from "../resp/request.ts";
import { encodeRequest } from "../resp/request-encoder.ts";
import type { RoutedClient } from "./client-routing.ts";
import type { ForwardPlan } from "./lane.ts";
import { PARTLY_WRITTEN } from "./write-in-doubt.ts";

type Gather = (parts: readonly Part[], replies: readonly Buffer[]) => Buffer;

const GATHERS: Readonly<Record<Gathering, Gather>> = {
  values: gatherValues,
  sum: gatherCounts,
  ok: () => Buffer.from("+OK\r\n"),
  one: () => Buffer.from(":1\r\n"),
};

const MINUS = 0x2d;
/** Each of up to 1,024 parts gets a copy of the options. */
const OPTION_WORDS_MAX = 8;

/** The keys of one slot. */
interface Part {
  readonly slot: number;
  /**
   * `keys`: indexes of the part's keys among all keys of the request. `args`: indexes of these keys and their values.
   */
  readonly keys: number[];
  readonly args: number[];
}

export interface Scatter {
  readonly slots: readonly number[];
  /** Makes one unit for each slot, in the order of `slots`. */
  units(finish: (reply: Buffer) => void): ForwardPlan[];
}

/** Splits the client's current request; undefined if that is not possible. */
export function scatter({ request }: RoutedClient, spec: CommandSpec): Scatter | undefined {
  if (spec.gathering === undefined) return undefined;
  const gather = GATHERS[spec.gathering];
  const keys = keyIndexes(spec, request);
  const { step = 1, keynum } = spec.keySpecs[0]!;
  const end = keys.at(-1)! + step;
  // MSET without its last value is not split: it gets its error from one node.
  if (end > request.count || keys.some((at) => request.isLarge(at))) return undefined;
  if (request.count - end > OPTION_WORDS_MAX) return undefined;
  // The parts get numbers of their own, which would hide a malformed one.
  if (keynum !== undefined && integerArgument(request, 1) !== keys.length) return undefined;
  const options = Array.from({ length: request.count - end }, (_, index) => end + index);
  // A condition of MSETEX holds for all keys or for none, which no part can tell.
  if (
    keynum !== undefined &&
    options.some((at) => isWord(request, at, "nx") || isWord(request, at, "xx"))
  )
    return undefined;
  const clientSlot = clientSlotOf(keyAt(request, keys[0]!));
  if (!keys.every((at) => clientSlotOf(keyAt(request, at)) === clientSlot)) return undefined;
  const bySlot = new Map<number, Part>();
  for (const [index, at] of keys.entries()) {
    countWork(1);
    const slot = slotOf(request.bytes, request.starts[at]!, request.ends[at]!, "crc32");
    const part = bySlot.get(slot) ?? { slot, keys: [], args: [] };
    bySlot.set(slot, part);
    part.keys.push(index);
    for (let arg = at; arg < at + step; arg++) part.args.push(arg);
  }
  const parts = [...bySlot.values()];
  const isWrite = spec.has(FLAG_WRITE);
  return {
    slots: parts.map((part) => part.slot),
    units(finish) {
      const replies: Buffer[] = [];
      let waiting = parts.length;
      return parts.map((part, index) => ({
        slot: part.slot,
        kind: "command",
        watch: undefined,
        isWrite,
        bytes: encodeRequest(request, [
          0,
          ...(keynum === undefined ? [] : [`${part.keys.length}`]),
          ...part.args,
          ...options,
        ]),
        requests: 1,
        whenRefused: undefined,
        finish(reply) {
          replies[index] = reply;
          if (--waiting === 0) finish(errorOf(replies, isWrite) ?? gather(parts, replies));
        },
      }));
    },
  };
}

function keyAt(request: Request, at: number): Uint8Array {
  return request.bytes.subarray(request.starts[at]!, request.ends[at]!);
}

/** The reply if a part has failed; undefined if none has. */
function errorOf(replies: readonly Buffer[], isWrite: boolean): Buffer | undefined {
  const errors = replies.filter((reply) => reply[0] === MINUS);
  const first = errors.find((error) => error.toString("latin1", 0, 9) === "-UNKNOWN ") ?? errors[0];
  if (first === undefined || !isWrite || errors.length === replies.length) return first;
  const text = first.toString("latin1", 1, first.length - 2);
  return Buffer.from(`${PARTLY_WRITTEN}${text}\r\n`, "latin1");
}

function gatherCounts(_parts: readonly Part[], replies: readonly Buffer[]): Buffer {
  const total = replies.reduce((sum, reply) => sum + Number(reply.toString("latin1", 1)), 0);
  return Buffer.from(`:${total}\r\n`);
}

/** Puts the values of all parts into one array, each at the place of its key. */
function gatherValues(parts: readonly Part[], replies: readonly Buffer[]): Buffer {
  const values: Buffer[] = [];
  for (const [index, part] of parts.entries()) {
    const reply = replies[index]!;
    let next = 0;
    const splitter = new ReplySplitter((value) => {
      values[part.keys[next++]!] = value;
    });
    splitter.push(reply.subarray(reply.indexOf("\n") + 1));
  }
  return Buffer.concat([Buffer.from(`*${values.length}\r\n`), ...values]);
}
