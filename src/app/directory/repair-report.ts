/** Formats what a repair gives up, and the command line of a repair for other messages. */
import { databaseOfQualified, keyOfQualified, SYSTEM_DATABASE } from "../../base/slots/database.ts";
import { counted } from "../../base/text/figures.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import { quoteBytes } from "../../resp/reply-text.ts";
import { databasesBySpace, type GivenUp, type GivenUpKey } from "../../store/repair/given-up.ts";
import type { CutPlan } from "../../store/repair/plan-cut.ts";
import { listUnreadable, type UnreadableTable } from "../../store/repair/unreadable.ts";
import type { BlockPlan } from "./give-up-blocks.ts";

export const SHOWN_KEYS_MAX = 20;
const SHOWN_KEY_BYTES_MAX = 64;
/** This locale writes 2026-12-26 04:51:16. */
const TIME_FORMAT = new Intl.DateTimeFormat("sv-SE", {
  dateStyle: "short",
  timeStyle: "medium",
  timeZone: "UTC",
});

/** The command that says what a cut at `frame` gives up, ready for a shell. */
export function repairCommandLine(command: string, directory: string, frame: number): string {
  return `${command} repair ${shellWord(directory)} --cut-at ${frame}`;
}

function databaseName(database: number): string {
  return database === SYSTEM_DATABASE ? "server" : `db ${database}`;
}

function keyLine({ database, name }: GivenUpKey, isWhole: boolean): string {
  const shown = isWhole ? name : name.slice(0, SHOWN_KEY_BYTES_MAX);
  const rest = shown.length < name.length ? `… (${counted(name.length, "byte")})` : "";
  return `  ${databaseName(database).padEnd(7)}${quoteBytes(Buffer.from(shown, "latin1"))}${rest}\n`;
}

function* keyLines(keys: readonly GivenUpKey[], showsAll: boolean): Generator<string> {
  const shown = showsAll ? keys : keys.slice(0, SHOWN_KEYS_MAX);
  for (const key of shown) yield keyLine(key, showsAll);
  if (shown.length < keys.length)
    yield `  … and ${counted(keys.length - shown.length, "more key")}: --all lists them\n`;
}

export function* formatUnreadable(
  { path, database, slots, keys, createdMs }: UnreadableTable,
  command: string,
  showsAll: boolean,
): Generator<string> {
  const range = slots.join("-");
  const named = keys.length > 0 ? " These keys may be affected:" : "";
  yield `${path} has records that cannot be read: ${databaseName(database)}, slots ${range}.${named}\n`;
  yield* keyLines(keys, showsAll);
  const since = createdMs === undefined ? "the last write" : `${TIME_FORMAT.format(createdMs)} UTC`;
  yield `A sound replica has them, and so has a backup that is restorable up to ${since}: ${command} export <backup> keys.rdb --slots ${range}\n\n`;
}

/** Yields the lines about the keys that go with the damaged blocks. */
export function* formatBlockPlan(
  { directory, damaged, keys, losesLabels }: BlockPlan,
  command: string,
  showsAll: boolean,
): Generator<string> {
  for (const table of listUnreadable(directory, damaged))
    if (table.database !== SYSTEM_DATABASE)
      yield* formatUnreadable({ ...table, keys: [] }, command, showsAll);
  const databaseOf = databasesBySpace(directory);
  const named = keys.map((key) => ({
    database: databaseOf(databaseOfQualified(key)),
    name: keyOfQualified(key),
  }));
  yield `Keys that the repair deletes: ${keys.length.toLocaleString("en-US")}\n`;
  yield* keyLines(named, showsAll);
  for (const { path, names, holes } of damaged)
    if (names === undefined)
      yield `More keys may go, whose names were only in ${counted(holes.length, "block")} of ${path}.\n`;
  if (losesLabels) yield "The index of labels is built again from the time series.\n";
}

/** Yields lines. `showsAll`: every key, in full. */
export function* formatGivenUp(
  plan: CutPlan,
  givenUp: GivenUp,
  showsAll: boolean,
): Generator<string> {
  const { keys, lastIndex, unreadableCount, deletionCount } = givenUp;
  const first = plan.cut.fields.index;
  const frames = first === lastIndex ? `frame ${first}` : `frames ${first} to ${lastIndex}`;
  const [from, to] = [givenUp.fromMs, givenUp.toMs].map((ms) => TIME_FORMAT.format(ms));
  yield `Frame ${plan.poisonedIndex} of the log cannot be replayed: ${plan.problem}.\n`;
  yield `The cut gives up ${frames}: ${counted(givenUp.recordCount, "record")}, written from ${from} to ${to} UTC.\n`;
  yield "Clients may have been told that these writes succeeded.\n\n";
  yield `Keys that go back to their state before frame ${first}: ${keys.length.toLocaleString("en-US")}\n`;
  yield* keyLines(keys, showsAll);
  if (keys.some(({ database }) => database === SYSTEM_DATABASE))
    yield "The keys of the server hold functions and the result of SWAPDB.\n";
  if (unreadableCount > 0)
    yield `The keys of ${counted(unreadableCount, "record")} cannot be read, and are not listed.\n`;
  if (deletionCount > 0)
    yield `Deletions of whole databases or slots that are undone: ${deletionCount}. Their keys come back.\n`;
  if (plan.keptDeletions.length > 0)
    yield "A FLUSHDB or FLUSHALL after the cut has already removed tables. It stays in force: its databases will be empty.\n";
  if (givenUp.hasSlotMoves)
    yield "Steps of a move of slots are given up, too. Look at 'cluster moves' and 'cluster slots' after the start.\n";
}
