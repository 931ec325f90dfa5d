/**
 * The routes that concern many keys: their sizes, their deletion, and their number in each database.
 *
 * A call continues a SCAN for a short time, and runs one command for each key that it finds. All commands are the user's, and
 * are forwarded like a client's. The page has the cursor, so the node keeps nothing between calls, and a closed page ends the work.
 */
import { z } from "zod";
import { commandNamed } from "../../execution/table/command-table.ts";
import { mayUse } from "../../http/access.ts";
import type { ConsoleReply } from "./answers.ts";
import { bytes, session } from "./base-routes.ts";
import { bodyOf, type ConsoleCall, ConsoleError, requireRight } from "./call.ts";
import { requestOf } from "./command-runner.ts";
import type { DatabaseCounts, DeletionAnswer, SizesAnswer, WalkAnswer } from "./keys-answers.ts";
import {
  ANSWER_BYTES,
  COUNT_MAX,
  commandAt,
  isAccessible,
  pageOf,
  progressOf,
  SLICE_MS,
  scanQuestion,
} from "./keys-scan.ts";

/** A call ends when this many keys have matched. */
const KEYS_MAX = 10_000;

const walkQuestion = scanQuestion
  .pick({ database: true, cursor: true, type: true })
  .extend({ pattern: bytes });
const sizesQuestion = walkQuestion.extend({ isForDeletion: z.boolean().optional() });

function hasRight({ context, user }: ConsoleCall, name: string): boolean {
  return mayUse(context, user, name);
}

/** Asks before a command is sent, since a refusal for each key would flood ACL LOG. */
function mayRun({ user }: ConsoleCall, name: string, key: string): boolean {
  if (user.isUnrestricted) return true;
  return user.denialOf(commandNamed(name)!, requestOf([...name.split("|"), key])) === undefined;
}

const isError = (reply: ConsoleReply): reply is { error: string } =>
  typeof reply === "object" && reply !== null && "error" in reply;

function throwFirstError(replies: readonly ConsoleReply[]): void {
  const failed = replies.find(isError);
  if (failed !== undefined) throw new ConsoleError(400, failed.error);
}

/** Calls `visit` with the allowed keys of each page. A ConsoleError ends the walk before that page, and is returned. */
async function walk(
  call: ConsoleCall,
  asked: z.infer<typeof walkQuestion>,
  isAllowed: (key: string) => boolean,
  visit: (keys: readonly string[]) => Promise<void>,
): Promise<WalkAnswer & { readonly error?: string }> {
  const { clock } = call.context;
  const scan = { ...asked, command: ["SCAN"] as const };
  const endMs = clock.monotonicMs() + SLICE_MS;
  let { cursor } = asked;
  let [found, hidden, byteCount] = [0, 0, 0];
  try {
    do {
      const [reply] = await call.run([commandAt(cursor, COUNT_MAX, scan)], {
        database: asked.database,
      });
      const [next, all] = pageOf(reply) as [string, string[]];
      const keys = all.filter(isAllowed);
      if (keys.length > 0) await visit(keys);
      cursor = next;
      found += all.length;
      hidden += all.length - keys.length;
      for (const key of all) byteCount += key.length;
    } while (
      cursor !== "0" &&
      found < KEYS_MAX &&
      byteCount < ANSWER_BYTES &&
      clock.monotonicMs() < endMs
    );
  } catch (error) {
    if (!(error instanceof ConsoleError)) throw error;
    const progress = cursor === "0" ? 0 : progressOf(call, scan, cursor);
    return { cursor, hidden, progress, error: error.message };
  }
  return { cursor, hidden, progress: progressOf(call, scan, cursor) };
}

/** With `isForDeletion` the keys are those that deleteKeys() would delete. */
export async function measureKeys(call: ConsoleCall): Promise<SizesAnswer> {
  const { isForDeletion, ...asked } = bodyOf(call, sizesQuestion);
  if (isForDeletion) requireRight(call, "del");
  const hasSizes = hasRight(call, "memory|usage");
  const keys: string[] = [];
  const sizes: (number | null)[] = [];
  const isAllowed = (key: string) =>
    isForDeletion ? mayRun(call, "del", key) : isAccessible(call, key);
  const { error, ...place } = await walk(call, asked, isAllowed, async (page) => {
    const measured = page.filter((key) => hasSizes && mayRun(call, "memory|usage", key));
    const commands = measured.map((key) => ["MEMORY", "USAGE", key]);
    const replies = await call.run(commands, { database: asked.database });
    throwFirstError(replies);
    let at = 0;
    for (const key of page) {
      const size = measured[at] === key ? (replies[at++] as number | null) : undefined;
      // The key has gone since the scan.
      if (size === null) continue;
      keys.push(key);
      sizes.push(size ?? null);
    }
  });
  if (error !== undefined) throw new ConsoleError(400, error);
  return { ...place, keys, sizes };
}

export async function deleteKeys(call: ConsoleCall): Promise<DeletionAnswer> {
  const asked = bodyOf(call, walkQuestion);
  requireRight(call, "del");
  let deleted = 0;
  let isExact = true;
  const isAllowed = (key: string) => mayRun(call, "del", key);
  const place = await walk(call, asked, isAllowed, async (keys) => {
    // One command a key: the keys may differ in their slot, and in the ACL selector that allows them.
    const commands = keys.map((key) => ["DEL", key]);
    const replies = await call.run(commands, { database: asked.database });
    deleted += replies.filter((reply) => reply === 1).length;
    isExact = !replies.filter(isError).some(({ error }) => error.startsWith("UNKNOWN "));
    throwFirstError(replies);
  });
  return { ...place, deleted, isExact };
}

/** Why not INFO keyspace: it has one node's estimate, and `+@read` does not allow it. */
export async function countKeys(call: ConsoleCall): Promise<DatabaseCounts> {
  if (!hasRight(call, "dbsize")) return [];
  const length = hasRight(call, "select") ? session(call).databases : 1;
  const commands = Array.from({ length }, (_, number) => [["SELECT", `${number}`], ["DBSIZE"]]);
  // A connection begins in database 0.
  const replies = ["OK", ...(await call.run(commands.flat().slice(1)))];
  return commands.map((_, number) => {
    const count = replies[2 * number + 1];
    return replies[2 * number] === "OK" && typeof count === "number" ? count : null;
  });
}
