/** Builds the plans that forwarding.ts sends: for a single command, a WATCH, and a transaction. */

import { DATABASE_COUNT_MAX } from "../base/slots/database.ts";
import { integerArgument } from "../execution/arguments.ts";
import type { Transaction } from "../execution/clients/transaction.ts";
import { type CommandSpec, FLAG_FAST } from "../execution/table/command-table.ts";
import { elementsOf } from "../resp/reply-splitter.ts";
import { encodeRequest, encodeWords } from "../resp/request-encoder.ts";
import type { RoutedClient } from "./client-routing.ts";
import { lostOwnersOf } from "./forwarding.ts";
import { NO_RECEIVERS } from "./gateway/gateway-route.ts";
import type { ForwardPlan } from "./lane.ts";
import { LostOwners } from "./lost-owners.ts";
import type { RemoteWatch } from "./remote-watch.ts";
import type { ScriptTexts } from "./script-texts.ts";

type Finish = ForwardPlan["finish"];

const MULTI = encodeWords("MULTI");
const EXEC = encodeWords("EXEC");
const OK_REPLY = Buffer.from("+OK\r\n");
const NIL_2 = Buffer.from("*-1\r\n");
const NIL_3 = Buffer.from("_\r\n");
/** Begins the error that takes the place of a reply that is too large (peer-forwarding.ts). */
const TOO_LARGE = Buffer.from("-ERR the command has run");
const JOINED_BYTES_MAX = 8 * 1024;
const JOINED_PARTS = 256;
const MINUS = 0x2d;
const ASTERISK = 0x2a;

export function nilOf(protocol: 2 | 3): Buffer {
  return protocol === 3 ? NIL_3 : NIL_2;
}

export function commandPlan(
  client: RoutedClient,
  spec: CommandSpec,
  slot: number,
  finish: Finish,
): ForwardPlan {
  return {
    slot,
    kind: "command",
    watch: undefined,
    isWrite: spec.mayWrite,
    hasScript: spec.isScript,
    actsBeyondUnit: spec.actsBeyondUnit,
    lostOwners: lostOwnersOf(spec),
    describe: () => spec.name,
    bytes: encodeRequest(client.request),
    requests: 1,
    whenRefused: undefined,
    whenUnknown: spec.isPublishing ? NO_RECEIVERS : undefined,
    finish,
  };
}

/**
 * A refused WATCH answers OK and breaks the watch: it has watched nothing, so the next EXEC answers nil. `onNothing` is
 * called if each WATCH of this watch was answered with an error.
 */
export function watchPlan(
  client: RoutedClient,
  spec: CommandSpec,
  watch: RemoteWatch,
  finish: Finish,
  onNothing: () => void,
): ForwardPlan {
  watch.count++;
  return {
    ...commandPlan(client, spec, watch.slot, finish),
    kind: "watch",
    watch,
    whenRefused: () => {
      watch.isBroken = true;
      return OK_REPLY;
    },
    finish(reply) {
      if (reply[0] === MINUS && --watch.count === 0) onNothing();
      finish(reply);
    },
  };
}

/**
 * Commands that would act on the wrong connection are not sent, and each gets an error. In a sharded cluster the same holds for
 * commands that act on a node. In a plain one the writer is the node that clients mean. Empties the transaction's queue.
 */
export function transactionPlan(
  transaction: Transaction,
  slot: number,
  finish: Finish,
  texts: ScriptTexts,
  isPlain: boolean,
): ForwardPlan {
  const queued = transaction.specs;
  const stays = queued.map((spec) => (isPlain ? spec.actsOnConnection : spec.actsOnNode));
  const specs = queued.filter((_, at) => !stays[at]);
  const encoded = transaction.requests
    .drain()
    .flatMap(([at, request]) => (stays[at] ? [] : texts.encode(queued[at]!, request)));
  return {
    slot,
    kind: "transaction",
    watch: undefined,
    isWrite: specs.some((spec) => spec.mayWrite || spec.isPublishing),
    hasScript: specs.some((spec) => spec.isScript),
    actsBeyondUnit: specs.some((spec) => spec.actsBeyondUnit),
    lostOwners: specs.every((spec) => spec.has(FLAG_FAST)) ? undefined : new LostOwners(),
    describe: () => `exec of ${[...new Set(specs)].map(({ name }) => name).join(", ")}`,
    bytes: [MULTI, ...joined(encoded), EXEC],
    requests: specs.length + 2,
    whenRefused: undefined,
    finish:
      specs.length === queued.length ? finish : (reply) => finish(withErrors(queued, stays, reply)),
  };
}

/** Joins short parts: an object for each command would double the memory of a long transaction. */
function* joined(parts: Iterable<Buffer>): Generator<Buffer> {
  const short: Buffer[] = [];
  for (const part of parts) {
    if (part.length > JOINED_BYTES_MAX) yield* [...short.splice(0), part];
    else if (short.push(part) === JOINED_PARTS) yield Buffer.concat(short.splice(0));
  }
  yield* short;
}

/** Returns true if the reply of EXEC is neither nil nor an error. */
function hasRun(reply: Buffer): boolean {
  return reply[0] === ASTERISK && !reply.equals(NIL_2);
}

/** Returns the SELECTs of a transaction: the place and the database of each. */
export function selectionsOf({ specs, requests }: Transaction): [number, number][] {
  return specs.flatMap((spec, at): [number, number][] =>
    spec.name === "select" ? [[at, integerArgument(requests.at(at), 1)]] : [],
  );
}

/**
 * Returns the database of the last SELECT that has succeeded, by the reply of EXEC; undefined if none has. If that reply was too
 * large to forward, the number of `databases` decides.
 */
export function selectedBy(
  selections: readonly [number, number][],
  reply: Buffer,
  databases: number,
): number | undefined {
  const count = Math.min(databases, DATABASE_COUNT_MAX);
  if (reply.subarray(0, TOO_LARGE.length).equals(TOO_LARGE))
    return selections.findLast(([, database]) => database >= 0 && database < count)?.[1];
  const replies = hasRun(reply) ? elementsOf(reply) : [];
  return selections.findLast(([at]) => replies[at]?.equals(OK_REPLY))?.[1];
}

/** Adds the errors of the commands that were not sent to the reply of EXEC. */
function withErrors(
  queued: readonly CommandSpec[],
  stays: readonly boolean[],
  reply: Buffer,
): Buffer {
  if (!hasRun(reply)) return reply;
  const replies = elementsOf(reply);
  let next = 0;
  const all = queued.map((spec, at) => (stays[at] ? notPossible(spec) : replies[next++]!));
  return Buffer.concat([Buffer.from(`*${all.length}\r\n`), ...all]);
}

function notPossible({ name }: CommandSpec): Buffer {
  const words = name.replace("|", " ").toUpperCase();
  return Buffer.from(
    `-ERR ${words} is not possible in a transaction on another node: send it outside of MULTI\r\n`,
  );
}

/**
 * A transaction that relies on a watch. If it is refused, it is not sent again: the client gets nil. `unwatch` is called if
 * the watch may still exist at its owner.
 */
export function watchedPlan(
  plan: ForwardPlan,
  watch: RemoteWatch,
  protocol: 2 | 3,
  unwatch: () => void,
): ForwardPlan {
  return {
    ...plan,
    watch,
    whenRefused: () => {
      unwatch();
      return nilOf(protocol);
    },
    finish(reply) {
      // The transaction may have been too large to be sent. Then the owner still has the watch.
      if (reply[0] === MINUS) unwatch();
      plan.finish(reply);
    },
  };
}
