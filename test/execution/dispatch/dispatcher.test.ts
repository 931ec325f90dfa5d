/** What the dispatcher asks the store before a command runs, with a store of which a test says what it answers. */

import { describe, expect, test } from "bun:test";
import type { Clock } from "../../../src/base/clock.ts";
import { CorruptionError } from "../../../src/base/errors.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { SYSTEM_USER } from "../../../src/execution/access/user.ts";
import { ReplyMode } from "../../../src/execution/client.ts";
import { Transaction } from "../../../src/execution/clients/transaction.ts";
import { Dispatcher } from "../../../src/execution/dispatch/dispatcher.ts";
import { Executor } from "../../../src/execution/executor.ts";
import type { ServerContext } from "../../../src/execution/handler.ts";
import type { NodeAuthority } from "../../../src/execution/node-authority.ts";
import { Statistics } from "../../../src/execution/statistics/statistics.ts";
import { COMMANDS, lookup } from "../../../src/execution/table/command-table.ts";
import { ReplyWriter } from "../../../src/resp/reply-writer.ts";
import type { Request } from "../../../src/resp/request.ts";
import type { Session } from "../../../src/server/session/session.ts";
import type { SlotBrake } from "../../../src/store/slots/slot-data.ts";
import { Boundary } from "../../../src/store/units/boundary.ts";
import { UnitWork } from "../../../src/store/units/interrupt.ts";
import type { Housekeeping } from "../../../src/store/upkeep/housekeeping.ts";
import { requestOf } from "../../support/request-support.ts";

const REFUSAL = "MISCONF the disk is full";

class Fixture {
  readonly suspects = new Set<string>();
  readonly housekeeping: Pick<
    Housekeeping,
    "refusal" | "changeRefusal" | "deletionRefusal" | "throttled"
  > & { health: Pick<Housekeeping["health"], "suspect"> } = {
    health: { suspect: (path) => this.suspects.add(path) },
    refusal: undefined,
    changeRefusal: undefined,
    deletionRefusal: undefined,
    throttled: undefined,
  };
  readonly brakes: SlotBrake[] = [];
  readonly ran: string[] = [];
  readonly latencyEvents: string[] = [];
  readonly logged: string[] = [];
  /** What handlers throw from now on. */
  failure: Error | undefined = undefined;
  readonly #session: Session;
  readonly #dispatcher: Dispatcher;

  /** A node of a cluster has an `authority`. */
  constructor(authority?: NodeAuthority) {
    const statistics = new Statistics(0);
    const handler = (name: string) => () => {
      this.ran.push(name);
      if (this.failure !== undefined) throw this.failure;
    };
    const handlers = Object.fromEntries(COMMANDS.map(({ name }) => [name, handler(name)]));
    const clock = { monotonicMicros: () => 0 } as unknown as Clock;
    const server = {
      clock,
      store: {
        housekeeping: this.housekeeping,
        indexes: { hasNotes: false },
        feeds: { sources: { isReadOnly: false } },
        slots: { brakes: this.brakes },
        hold: {},
        beginUnit() {},
        endUnit() {},
        abortUnit() {},
        isInterrupt: () => false,
        boundary: new Boundary(),
      },
      statistics,
      config: new Map([["cluster-slot-hash", "crc32"]]),
      account: new MemoryAccount(8192),
      users: { restore() {} },
      commandNames: { areChanged: false },
      clients: { pausedUntilMs: 0, monitors: new Set() },
      latency: {
        thresholdMs: 0,
        time: (event: string, wait: Promise<void>) => {
          this.latencyEvents.push(event);
          return wait;
        },
      },
      watchedKeys: { removeAll() {} },
      keyObserver: { isOn: false },
      scripts: { long: undefined, longOf: () => undefined },
      broker: { takeBack() {} },
      logger: { error: (_: object, message: string) => this.logged.push(message) },
    } as unknown as ServerContext;
    this.#dispatcher = new Dispatcher({
      server,
      executor: new Executor(clock, handlers),
      authority,
    });
    this.#session = {
      reply: new ReplyWriter(),
      user: SYSTEM_USER,
      context: { server, store: server.store },
      work: new UnitWork(),
      replyMode: new ReplyMode(),
    } as unknown as Session;
  }

  /** EXEC of these commands: what it waits for, undefined for nothing; and its reply, unless a handler wrote it. */
  exec(...names: string[]): { wait: Promise<void> | undefined; reply: string } {
    const transaction = new Transaction();
    for (const name of names) {
      const bytes = Buffer.from(name);
      transaction.specs.push(lookup(bytes, 0, bytes.length)!);
    }
    this.#session.transaction = transaction;
    return this.run("EXEC");
  }

  /** As exec(), with the arguments of the commands. */
  execLines(...lines: string[]): { wait: Promise<void> | undefined; reply: string } {
    this.#session.transaction = new Transaction();
    for (const line of lines) this.run(...line.split(" "));
    return this.run("EXEC");
  }

  run(...words: string[]): { wait: Promise<void> | undefined; reply: string } {
    const session = this.#session as { request: Request; reply: ReplyWriter };
    session.request = requestOf(...words);
    Object.assign(this.#session.context, { request: session.request, client: session });
    const start = session.reply.length;
    const wait = this.#dispatcher.execute(this.#session);
    const reply = session.reply.length === start ? "" : session.reply.lineAt(start);
    session.reply.truncate(start);
    return { wait, reply };
  }

  get isInTransaction(): boolean {
    return this.#session.transaction !== undefined;
  }
}

describe("EXEC", () => {
  test("waits as a write does while writers are slowed, when it has a write to run", () => {
    const fixture = new Fixture();
    const throttled = Promise.resolve();
    fixture.housekeeping.throttled = throttled;
    expect(fixture.exec("get", "set").wait).toBe(throttled);
    expect(fixture.isInTransaction).toBe(true);
    expect(fixture.ran).toEqual([]);
    fixture.exec("get", "get");
    expect(fixture.ran).toEqual(["exec"]);
  });

  test("is refused with its transaction when the disk has become full since its writes were queued", () => {
    const fixture = new Fixture();
    fixture.housekeeping.refusal = REFUSAL;
    expect(fixture.exec("get", "set").reply).toBe(
      `EXECABORT Transaction discarded because of: ${REFUSAL}`,
    );
    expect(fixture.isInTransaction).toBe(false);
    fixture.exec("get");
    expect(fixture.ran).toEqual(["exec"]);
  });
});

test("reads wait for nothing and are not refused while writes are", () => {
  const fixture = new Fixture();
  const throttled = Promise.resolve();
  fixture.housekeeping.throttled = throttled;
  expect(fixture.run("SET", "k", "v").wait).toBe(throttled);
  expect(fixture.run("GET", "k").wait).toBeUndefined();
  fixture.housekeeping.refusal = REFUSAL;
  expect(fixture.run("SET", "k", "v").reply).toBe(REFUSAL);
  expect(fixture.run("GET", "k").wait).toBeUndefined();
  expect(fixture.ran).toEqual(["get", "get"]);
});

test("the wait of a slowed write is an event of LATENCY", () => {
  const fixture = new Fixture();
  fixture.run("SET", "k", "v");
  fixture.housekeeping.throttled = Promise.resolve();
  fixture.run("GET", "k");
  fixture.run("SET", "k", "v");
  expect(fixture.latencyEvents).toEqual(["write-throttle"]);
});

test("only commands that may write the slots of a move wait for its brake", () => {
  const authority = { admit: () => undefined, admitRead: () => undefined };
  const fixture = new Fixture(authority as unknown as NodeAuthority);
  const slot = slotOfName("a", "crc32");
  const released = Promise.resolve();
  const brake = { slots: [{ start: slot, end: slot }], released, holdsScripts: false };
  fixture.brakes.push(brake);
  const waits = (line: string) => fixture.run(...line.split(" ")).wait === released;
  const lines = ["SET {a}1 v", "SET b a", "GET a", "EVAL x 1 a", "EVAL x 1 b", "EVAL_RO x 1 a"];
  expect(lines.filter(waits)).toEqual(["SET {a}1 v", "EVAL x 1 a"]);
  brake.holdsScripts = true;
  expect(lines.filter(waits)).toEqual(["SET {a}1 v", "EVAL x 1 a", "EVAL x 1 b"]);
  expect(fixture.execLines("GET a", "SET b v").wait).toBeUndefined();
  expect(fixture.execLines("GET a", "SET a v").wait).toBe(released);
  expect(fixture.run("DISCARD").wait).toBeUndefined();
});

test("deletions are taken on a full disk, alone and in a transaction, while there is room for their records", () => {
  const fixture = new Fixture();
  fixture.housekeeping.refusal = REFUSAL;
  fixture.run("DEL", "k");
  fixture.run("FLUSHALL");
  fixture.exec("del", "get");
  expect(fixture.ran).toEqual(["del", "flushall", "exec"]);
  expect(fixture.exec("del", "set").reply).toContain(REFUSAL);
  fixture.housekeeping.deletionRefusal = "MISCONF no room for a record";
  expect(fixture.run("DEL", "k").reply).toBe("MISCONF no room for a record");
});

test("a command that needs damaged data gets an error that names it, and the log has it once", () => {
  const fixture = new Fixture();
  fixture.failure = new CorruptionError("block checksum mismatch", { path: "7.table", offset: 9 });
  for (let i = 0; i < 2; i++)
    expect(fixture.run("GET", "k").reply).toContain(
      "block checksum mismatch (7.table at offset 9)",
    );
  expect([...fixture.suspects]).toEqual(["7.table"]);
  expect(fixture.logged.length).toBe(1);
});

test("a disk without room for tables takes deletions, and no other write", () => {
  const fixture = new Fixture();
  fixture.housekeeping.refusal = REFUSAL;
  fixture.run("RPOP", "k");
  fixture.housekeeping.changeRefusal = REFUSAL;
  expect(fixture.run("RPOP", "k").reply).toBe(REFUSAL);
  fixture.run("DEL", "k");
  expect(fixture.ran).toEqual(["rpop", "del"]);
});
