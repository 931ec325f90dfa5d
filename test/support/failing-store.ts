/**
 * Preloaded into a server, so that a test can make its store throw. The test steers it by ECHO; any other ECHO ends that:
 *
 *     ECHO fail:N:before, ECHO fail:N:after   the N-th call of Records in a unit throws, before or after it has done its work
 *     ECHO poison:KEY                         every lookup of the key's parts throws, until ECHO cure
 *     ECHO core                               the next insert into the memtable throws
 *     ECHO parser                             the next call of the parser throws
 *     ECHO handler:NAME, ECHO dispatcher      the next command NAME throws in its handler; the next command after its unit
 */
import { COMMAND_HANDLERS } from "../../src/commands/all.ts";
import type { CommandContext } from "../../src/execution/handler.ts";
import { Statistics } from "../../src/execution/statistics/statistics.ts";
import { Memtable } from "../../src/lsm/memtable/memtable.ts";
import { RequestParser } from "../../src/resp/request-parser.ts";
import { OpenFrame } from "../../src/store/records/open-frame.ts";
import { OpenUnit } from "../../src/store/records/open-unit.ts";
import { Records } from "../../src/store/records/records.ts";
import { SlotDeletions } from "../../src/store/records/slot-deletions.ts";

const CALLS = [
  ...["select", "selectPart", "find", "append", "removeExpired"],
  ...["layPatch", "appendPage", "changePage"],
];
let order: string[] = [];
let callsLeft = 0;
let poisoned: string | undefined;
let isInUnit = false;
let memtable: Memtable | undefined;

type Around<T> = (call: () => unknown, self: T, args: unknown[]) => unknown;

function wrap<T extends object>(object: T, name: string, around: Around<T>): void {
  const original = Reflect.get(object, name) as (...args: unknown[]) => unknown;
  Reflect.set(object, name, function (this: T, ...args: unknown[]) {
    return around(() => original.apply(this, args), this, args);
  });
}

function fail(): never {
  order = [];
  throw new TypeError("an error that the test has ordered");
}

function failIfDue(call: () => unknown): unknown {
  if (order[0] !== "fail" || !isInUnit || --callsLeft !== 0) return call();
  if (order[2] === "after") call();
  return fail();
}

for (const name of ["begin", "end", "abort"])
  wrap(OpenUnit.prototype, name, (call) => {
    isInUnit = name === "begin";
    return call();
  });

for (const name of CALLS)
  wrap(Records.prototype, name, (call, records) => {
    const { subKeyStart, subKeyEnd } = records.query;
    const isPart = name === "find" && poisoned !== undefined && subKeyEnd > subKeyStart;
    if (isPart && `${records.copySelectedKey()}` === poisoned) fail();
    return failIfDue(call);
  });
wrap(SlotDeletions.prototype, "append", failIfDue);
wrap(OpenFrame.prototype, "changeWord", failIfDue);

wrap(Memtable.prototype, "insert", (call, self) => {
  memtable = self;
  return order[0] === "core" ? fail() : call();
});

wrap(RequestParser.prototype, "next", (call) => (order[0] === "parser" ? fail() : call()));

wrap(Statistics.prototype, "endCall", (call) => {
  if (order[0] === "dispatcher" && callsLeft++ > 0) fail();
  return call();
});

for (const name of Object.keys(COMMAND_HANDLERS))
  wrap(COMMAND_HANDLERS, name, (call, _, [context]) => {
    const steps = call();
    if (order[0] === "handler" && order[1] === name) fail();
    if (name !== "echo") return steps;
    order = (context as CommandContext).request.latin1(1).split(":");
    callsLeft = Number(order[1] ?? 0);
    if (order[0] === "poison" || order[0] === "cure") poisoned = order[1];
    // A command would not look up the pages that the last ones have used.
    if (order[0] === "poison" && memtable !== undefined) memtable.partsStamp++;
    return undefined;
  });
