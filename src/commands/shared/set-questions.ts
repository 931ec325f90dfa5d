/**
 * Queries over a sharded cluster: the client's node asks the writers of all replica sets.
 *
 * Each set names the slots that it has served during the whole query. Unless these are all slots, each exactly once, the client's node
 * asks again. So a move neither hides a key nor shows it twice.
 */

import { sleep } from "../../base/clock.ts";
import { SCARCE_BYTES_MAX } from "../../base/memory/memory-account.ts";
import { CommandError, OUT_OF_MEMORY, Refusal, WritersRead } from "../../base/reply-errors.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { hasNone, hasSlot, rangesWhere, type SlotRange } from "../../base/slots/slot-ranges.ts";
import { SYSTEM_USER } from "../../execution/access/user.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { READ_ONLY } from "../../execution/router.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import { ABANDONED, isNested, TIMED_OUT } from "./query-run.ts";

export interface SlotAnswer {
  readonly slots: readonly SlotRange[];
}

const RETRY_MS = 20;
const RETRIES_MS_MAX = 10_000;
/** A node answers these when another one has become the writer. */
const OF_FORMER_WRITER = [SUSPENDED.reply, READ_ONLY];
const NOT_NESTED = new CommandError(
  "ERR this search command needs other nodes: send it outside of MULTI and scripts",
);

/** Returns true if this node answers by itself. Throws if it cannot, and cannot ask others either. */
export function isAnsweredHere(context: CommandContext, notNested = NOT_NESTED): boolean {
  const { server, store, client } = context;
  const cluster = shardedCluster(server);
  const isOnlySet = cluster === undefined || cluster.topology.value.sets.length === 1;
  // A feed has one replica set. Its definitions reach the others afterwards (routing/version-spread.ts).
  if (store.replica === undefined && (isOnlySet || client.isFeed)) return true;
  if (cluster !== undefined && !isNested(context)) return false;
  // A replica learns only now that a script needs an index.
  const canForward = isOnlySet && server.cluster?.router.canForward(client) === true;
  throw canForward ? new WritersRead(notNested.reply) : notNested;
}

export function encodeMessage(message: unknown): Buffer {
  return Buffer.from(JSON.stringify(message ?? null), "latin1");
}

export function decodeMessage<Message>(bytes: Buffer): Message {
  return JSON.parse(bytes.toString("latin1")) ?? undefined;
}

/** Waits a moment. Resolves to false after `endMs`, or if the client has gone. */
async function mayAskAgain(
  { server: { clock }, client }: CommandContext,
  endMs: number,
): Promise<boolean> {
  await sleep(clock, RETRY_MS);
  return clock.monotonicMs() <= endMs && !client.isClosed;
}

/** Resolves to the answers of all sets, or of the first `count`. Rejects with the error of any. */
export async function askWriters(
  context: CommandContext,
  words: readonly (string | Buffer)[],
  count?: number,
): Promise<Buffer[]> {
  const { server, client } = context;
  const endMs = server.clock.monotonicMs() + RETRIES_MS_MAX;
  for (;;)
    try {
      return await server.cluster!.keys.askSets(client, words, count);
    } catch (error) {
      const isPassing = error instanceof Refusal && OF_FORMER_WRITER.includes(error.reply);
      if (!isPassing || !(await mayAskAgain(context, endMs))) throw error;
    }
}

function coverAllSlotsOnce(answers: readonly SlotAnswer[]): boolean {
  const ranges = answers
    .flatMap(({ slots }) => slots)
    .sort((one, other) => one.start - other.start);
  return (
    ranges.at(-1)?.end === SLOT_COUNT - 1 &&
    ranges.every(({ start }, at) => start === (ranges[at - 1]?.end ?? -1) + 1)
  );
}

interface Coverage {
  readonly timeoutMs?: number;
  /** Thrown when the time is over. */
  readonly error: Error;
  /** Called after answers that do not cover the slots. Rejects if asking again is of no use. */
  readonly onGap?: () => Promise<void>;
}

/** Asks again until the answers cover each slot exactly once. */
export async function askUntilCovered<Answer extends SlotAnswer>(
  context: CommandContext,
  ask: () => Promise<Answer[]>,
  { timeoutMs = RETRIES_MS_MAX, error, onGap }: Coverage,
): Promise<Answer[]> {
  const endMs = context.server.clock.monotonicMs() + Math.min(timeoutMs, RETRIES_MS_MAX);
  do {
    const answers = await ask();
    if (coverAllSlotsOnce(answers)) return answers;
    await onGap?.();
  } while (await mayAskAgain(context, endMs));
  throw error;
}

/** Rows must not wait for memory, since they are in it already. If there is none, the query drops them, waits, and asks again. */
export async function askWithinMemory<Answer>(
  context: CommandContext,
  ask: () => Promise<Answer[]>,
  bytesOf: (answer: Answer) => number,
  timeoutMs: number,
): Promise<Answer[]> {
  const {
    store: { account },
    client,
    server: { clock },
  } = context;
  const endMs = clock.monotonicMs() + timeoutMs;
  for (let heldBytes = 0; ;) {
    const answers = await ask();
    const lackedBytes = answers.reduce((sum, answer) => sum + bytesOf(answer), -heldBytes);
    if (lackedBytes <= SCARCE_BYTES_MAX) return answers;
    if (!account.couldFit(client.work, lackedBytes)) throw OUT_OF_MEMORY;
    if (account.tryForce(client.work, lackedBytes)) return answers;
    answers.length = 0;
    if (!client.isClosed) await account.take(client.work, lackedBytes);
    if (client.isClosed) throw ABANDONED;
    if (clock.monotonicMs() > endMs) throw new Refusal(TIMED_OUT.reply);
    heldBytes += lackedBytes;
  }
}

const FOR_NODES = new CommandError("ERR only the nodes of a sharded cluster send this command");

/** A plain cluster forwards any command of a client, and a sharded one those of transactions. Neither may pass for a node's. */
export function requireNode(context: CommandContext): void {
  const { server, store, client } = context;
  const isOfNode = client.routing?.isPeer === true && client.user === SYSTEM_USER;
  if (!isOfNode || shardedCluster(server) === undefined || isNested(context)) throw FOR_NODES;
  if (store.replica !== undefined) throw SUSPENDED;
}

export function servedSlots({ server }: CommandContext): SlotRange[] {
  const cluster = server.cluster!;
  const owned = cluster.topology.value.runs.filter(({ set }) => set.writer?.id === cluster.id);
  for (const { start, end } of owned)
    for (let slot = start; slot <= end; slot++)
      if (cluster.isHeld(slot))
        return rangesWhere((each) => hasSlot(owned, each) && !cluster.isHeld(each));
  return owned.map(({ start, end }) => ({ start, end }));
}

export function hasLostSlots({ store }: CommandContext, slots: readonly SlotRange[]): boolean {
  return store.slots.moves.all.some(
    (move) => move.kind !== "frozen" && !hasNone(slots, move.slots),
  );
}
