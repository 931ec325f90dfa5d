/**
 * The route `keys-scan`: continues a scan of keys or of elements until enough match, or for a short time. A search with few
 * matches so needs a few calls a second, and not one for each thousand keys.
 */
import { z } from "zod";
import { endSlotOf, firstSlotOf } from "../../base/slots/database.ts";
import { WHOLE } from "../../execution/cluster-context.ts";
import { commandNamed } from "../../execution/table/command-table.ts";
import type { ConsoleReply, CutString } from "./answers.ts";
import { bytes } from "./base-routes.ts";
import { bodyOf, type ConsoleCall, ConsoleError } from "./call.ts";
import { requestOf } from "./command-runner.ts";
import type { ScanAnswer, ScanBatch, ScanQuestion } from "./keys-answers.ts";

export const SLICE_MS = 150;
/** No command returns more, whatever COUNT asks for. */
export const COUNT_MAX = 1000;
export const ANSWER_BYTES = 512 * 1024;
/** The cursors of a collection, and those of one slot. */
const PLACES = 2 ** 32;

export const scanQuestion = z.object({
  database: z.int().min(0),
  command: z.union([
    z.tuple([z.literal("SCAN")]),
    z.tuple([z.enum(["HSCAN", "SSCAN", "ZSCAN"]), bytes]),
  ]),
  cursor: z.string().regex(/^\d{1,16}$/),
  pattern: bytes.optional(),
  type: bytes.optional(),
  count: z.int().min(1).max(COUNT_MAX),
  stringBytesMax: z.int().min(16),
});

type Scanned = Pick<ScanQuestion, "database" | "command" | "pattern" | "type">;

export function commandAt(cursor: string, count: number, { command, pattern, type }: Scanned) {
  return [
    ...command,
    cursor,
    ...(pattern === undefined ? [] : ["MATCH", pattern]),
    ...(type === undefined ? [] : ["TYPE", type]),
    ...["COUNT", `${count}`],
  ];
}

export function pageOf(reply: ConsoleReply | undefined): [string, (string | CutString)[]] {
  if (Array.isArray(reply)) return reply as [string, (string | CutString)[]];
  throw new ConsoleError(400, (reply as { error: string }).error);
}

/** Returns false if the user's key patterns exclude the key. SCAN itself shows the names of all keys. */
export function isAccessible({ user }: ConsoleCall, key: string): boolean {
  if (user.isUnrestricted) return true;
  return user.denialOf(commandNamed("type")!, requestOf(["TYPE", key]))?.reason !== "key";
}

export function progressOf({ context }: ConsoleCall, asked: Scanned, cursor: string): number {
  if (cursor === "0") return 1;
  if (asked.command[0] !== "SCAN") return Number(cursor) / PLACES;
  const space = context.store.databases.spaceOf(asked.database);
  const places = (endSlotOf(space) - firstSlotOf(space)) * PLACES;
  return Math.min(1, (Number(cursor) % WHOLE) / places);
}

export async function scanKeys(call: ConsoleCall): Promise<ScanAnswer> {
  const asked: ScanQuestion = bodyOf(call, scanQuestion);
  const { clock } = call.context;
  const [name] = asked.command;
  const isOfKeys = name === "SCAN";
  const stringsEach = name === "HSCAN" || name === "ZSCAN" ? 2 : 1;
  const options = {
    database: asked.database,
    stringBytesMax: isOfKeys ? undefined : asked.stringBytesMax,
  };
  let { cursor } = asked;
  const endMs = clock.monotonicMs() + SLICE_MS;
  const batches: ScanBatch[] = [];
  let [examined, found, hidden, byteCount] = [0, 0, 0, 0];
  do {
    // Ask for as many as are likely to hold the missing matches.
    const likely = Math.ceil(((asked.count - found) * (examined + 1)) / (found + 1));
    const count = Math.min(likely, COUNT_MAX);
    const command = commandAt(cursor, count, asked);
    const [next, all] = pageOf((await call.run([command], options))[0]);
    const strings = isOfKeys ? all.filter((key) => isAccessible(call, key as string)) : all;
    if (strings.length > 0) batches.push({ command, strings });
    cursor = next;
    examined += count;
    found += strings.length / stringsEach;
    hidden += all.length - strings.length;
    for (const each of all) byteCount += (typeof each === "string" ? each : each.cut).length;
  } while (
    cursor !== "0" &&
    found < asked.count &&
    byteCount < ANSWER_BYTES &&
    clock.monotonicMs() < endMs
  );
  return { batches, cursor, progress: progressOf(call, asked, cursor), hidden };
}
