/** Builds the plans that forwarding.ts sends: for a single command, a WATCH, and a transaction. */

import { type CommandSpec, FLAG_FAST } from "../execution/table/command-table.ts";
import type { Transaction } from "../execution/transaction.ts";
import { elementsOf } from "../resp/reply-splitter.ts";
import { encodeRequest, encodeWords } from "../resp/request-encoder.ts";
import type { RoutedClient } from "./client-routing.ts";
import { type ForwardPlan, LostOwners } from "./forwarding.ts";
import type { RemoteWatch } from "./remote-watch.ts";
import type { ScriptTexts } from "./script-texts.ts";

type Finish = ForwardPlan["finish"];

const MULTI = encodeWords("MULTI");
const EXEC = encodeWords("EXEC");
const OK_REPLY = Buffer.from("+OK\r\n");
const NIL_2 = Buffer.from("*-1\r\n");
const NIL_3 = Buffer.from("_\r\n");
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
    lostOwners: spec.mayWrite || spec.has(FLAG_FAST) ? undefined : new LostOwners(),
    bytes: encodeRequest(client.request),
    requests: 1,
    whenRefused: undefined,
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

/** Commands that act on a node or a connection are not sent, since they would act on the wrong one. Each gets an error. */
export function transactionPlan(
  transaction: Transaction,
  slot: number,
  finish: Finish,
  texts: ScriptTexts,
): ForwardPlan {
  const queued = transaction.specs;
  const specs = queued.filter((spec) => !spec.actsOnNode);
  const requests = transaction.requests.filter((_, at) => !queued[at]!.actsOnNode);
  return {
    slot,
    kind: "transaction",
    watch: undefined,
    isWrite: specs.some((spec) => spec.mayWrite || spec.isPublishing),
    hasScript: specs.some((spec) => spec.isScript),
    lostOwners: specs.every((spec) => spec.has(FLAG_FAST)) ? undefined : new LostOwners(),
    bytes: [MULTI, ...requests.flatMap((request, at) => texts.encode(specs[at]!, request)), EXEC],
    requests: specs.length + 2,
    whenRefused: undefined,
    finish: specs.length === queued.length ? finish : (reply) => finish(withErrors(queued, reply)),
  };
}

/** Adds the errors of the commands that were not sent to the reply of EXEC, unless that is nil or an error. */
function withErrors(queued: readonly CommandSpec[], reply: Buffer): Buffer {
  if (reply[0] !== ASTERISK || reply.equals(NIL_2)) return reply;
  const replies = elementsOf(reply);
  let next = 0;
  const all = queued.map((spec) => (spec.actsOnNode ? notPossible(spec) : replies[next++]!));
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
