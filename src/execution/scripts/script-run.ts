/**
 * One run of a script within an open unit: it checks the commands that the script calls, and has the executor run them.
 *
 * A command runs as the script's client, and as if in a transaction, so it never blocks. Its reply is written behind the client's
 * other replies and taken away again. If it throws, the script is stopped and `thrown` has the reason.
 *
 * Hot: one object serves all short scripts.
 */

import { notePassing } from "../../base/memory/passing-buffer.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { slotOfKeySlot } from "../../base/slots/slot.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import { Request } from "../../resp/request.ts";
import { refuse } from "../access/denials.ts";
import type { User } from "../access/user.ts";
import { digestOfRequest } from "../arguments.ts";
import { Transaction } from "../clients/transaction.ts";
import { TAKES_LONG } from "../command-steps.ts";
import type { Executor } from "../executor.ts";
import type { RunningClient, ServerContext } from "../handler.ts";
import type { LuaEngine } from "../lua/lua-engine.ts";
import { Tick } from "../lua/lua-module.ts";
import type { Invocation, ScriptHost } from "../lua/script.ts";
import { PLAIN_SLOT } from "../router.ts";
import { noteKeys } from "../statistics/sharding-obstacles.ts";
import {
  type CommandSpec,
  commandNamed,
  commandOf,
  FLAG_ADMIN,
  FLAG_WRITE,
} from "../table/command-table.ts";
import { keySlotOfKeys, NO_SLOT, SEVERAL_SLOTS, slotOfKeys } from "../table/key-slots.ts";
import { CallAccount } from "./call-account.ts";
import {
  NOT_LOCAL,
  OTHER_SLOT,
  refusalOfCommand,
  refusalOfWrite,
  servesSlot,
  staysInSlot,
} from "./call-checks.ts";

const NOT_SERVED = new Refusal(
  "TRYAGAIN this node no longer serves the script's keys; nothing was written",
);
const MINUS = 0x2d;

/** Stands in `client.transaction` while a script's command runs. */
export const IN_SCRIPT = new Transaction();
IN_SCRIPT.specs.push(commandNamed("eval")!);

/** Slow work may keep the arguments of a request of this size, so they must not lie in the engine's memory. */
const BORROWED_BYTES_MAX = 16_384;

const bytesOfRequest = ({ starts, ends, count }: Request): number => {
  let bytes = 0;
  for (let i = 0; i < count; i++) bytes += ends[i]! - starts[i]!;
  return bytes;
};

/** Request.clone() would also copy all that lies between the arguments. */
const copyRequest = (request: Request): Request => {
  const copy = new Request();
  copy.reserve(request.count);
  copy.count = request.count;
  copy.bytes = Buffer.allocUnsafe(bytesOfRequest(request));
  for (let i = 0, at = 0; i < request.count; i++) {
    request.copyTo(i, copy.bytes, at);
    copy.starts[i] = at;
    at += request.byteLength(i);
    copy.ends[i] = at;
  }
  return copy;
};

/** Takes the reply from `start` on out of the writer, with its pieces. */
const takeReply = (reply: ReplyWriter, start: number): Buffer => {
  const parts: Buffer[] = [];
  let at = start;
  for (const piece of reply.pieces) {
    if (piece.at <= start) continue;
    parts.push(reply.buffer.subarray(at, piece.at), piece.bytes);
    at = piece.at;
  }
  const bytes = Buffer.concat([...parts, reply.buffer.subarray(at, reply.length)]);
  reply.truncate(start);
  notePassing(bytes.length);
  return bytes;
};

export interface RunParts {
  readonly server: ServerContext;
  readonly executor: Executor;
}

export class ScriptRun implements ScriptHost {
  readonly #server: ServerContext;
  readonly #executor: Executor;
  readonly account: CallAccount;
  #client!: RunningClient;
  /** The script keeps the rights that it began with. */
  #user!: User;
  #invocation!: Invocation;
  /** The database that the script has selected. */
  #database = 0;
  /** The slot of the last command with keys, in a cluster. */
  #keySlot = NO_SLOT;
  replyStart = 0;
  #replyEnd = 0;
  thrown: unknown = undefined;
  readonly #msMax: number;
  /** Whether the script has called a write. It then runs to its end on a full server. */
  #hasWritten = false;
  /** Set at the first tick, so that a short script never reads the clock. */
  #endMs = 0;
  /** The request of a command that continues at the next call. */
  #pausedRequest: Request | undefined = undefined;

  /** A run that takes longer than `msMax` is stopped with TAKES_LONG. */
  constructor({ server, executor }: RunParts, msMax: number) {
    this.#server = server;
    this.#executor = executor;
    this.#msMax = msMax;
    this.account = new CallAccount(server);
  }

  begin(client: RunningClient, invocation: Invocation): void {
    this.#client = client;
    this.#user = client.user;
    this.#invocation = invocation;
    this.#database = client.database;
    this.#keySlot = NO_SLOT;
    this.thrown = undefined;
    this.#endMs = 0;
    this.#hasWritten = false;
    this.account.clear();
    if (this.#server.clients.isMonitored)
      this.account.show(invocation.request, client.address, client.database);
  }

  call(given: Request, protocol: 2 | 3): Buffer | undefined {
    if (this.thrown !== undefined) return undefined;
    try {
      const request = this.#restoreName(given);
      const spec = request && commandOf(request);
      if (request === undefined || spec === undefined)
        return this.#refuse(undefined, "ERR Unknown Redis command called from script");
      // A command that is half done has passed the checks, and has to end.
      const refusal =
        this.#pausedRequest === undefined ? this.#refusalOf(spec, request) : undefined;
      if (refusal !== undefined) return this.#refuse(spec, refusal);
      const bytes = this.perform(spec, request, protocol);
      if (bytes === undefined) return undefined;
      this.#hasWritten ||= spec.has(FLAG_WRITE);
      this.account.count(spec);
      if (bytes[this.replyStart] === MINUS)
        this.account.countError(
          spec,
          "failed",
          bytes.toString("latin1", this.replyStart + 1, this.#replyEnd - 2),
        );
      if (this.#server.clients.isMonitored && !spec.has(FLAG_ADMIN))
        this.account.show(request, "lua", this.#database);
      return bytes;
    } catch (error) {
      this.thrown = error;
      return undefined;
    }
  }

  permits(given: Request): boolean | undefined {
    const request = this.#restoreName(given);
    const spec = request && commandOf(request);
    if (request === undefined || spec === undefined) return undefined;
    return this.#user.denialOf(spec, request) === undefined;
  }

  #refusalOf(spec: CommandSpec, request: Request): string | undefined {
    return (
      refusalOfCommand(spec, request.count, this.#server.config.isRedis74) ??
      this.#refusalOfRights(spec, request) ??
      refusalOfWrite(this.#client.context, this.#invocation, spec, this.#hasWritten) ??
      this.#refusalOfKeys(spec, request)
    );
  }

  #refusalOfRights(spec: CommandSpec, request: Request): string | undefined {
    const user = this.#user;
    const denial = user.isUnrestricted ? undefined : user.denialOf(spec, request);
    return denial && refuse(this.#client.context, { user, spec, request, place: "script" }, denial);
  }

  #restoreName(request: Request): Request | undefined {
    const { commandNames } = this.#server;
    return commandNames.areChanged ? commandNames.restore(request) : request;
  }

  log(level: number, text: string): void {
    this.account.log(level, this.#invocation.script.name, text);
  }

  tick(_canSuspend: boolean): number {
    if (this.thrown !== undefined) return Tick.STOP;
    const nowMs = this.#server.clock.monotonicMs();
    this.#endMs ||= nowMs + this.#msMax;
    if (nowMs < this.#endMs) return Tick.GO_ON;
    this.thrown = TAKES_LONG;
    return Tick.STOP;
  }

  /** Appends the result of the engine's last run. `isAlone`: the unit ends with it, and cannot be taken back any more. */
  answer(engine: LuaEngine, isAlone: boolean): void {
    const { reply, routing } = this.#client;
    const start = reply.length;
    engine.reply(reply, this.#invocation.script);
    if (reply.isErrorAt(start)) {
      const error = reply.lineAt(start);
      this.account.noteReplied(error);
      // The node that has forwarded the script would take the script's MOVED for a refusal, and run it again.
      if (routing?.isPeer === true && error.startsWith("MOVED ")) {
        reply.truncate(start);
        reply.error(`ERR ${error}`);
      }
    }
    this.account.settle(isAlone);
  }

  /**
   * Runs a command that has passed the checks. Returns bytes that have its reply at [replyStart, replyEnd), or undefined if it has
   * to be called again.
   */
  protected perform(spec: CommandSpec, request: Request, protocol: 2 | 3): Buffer | undefined {
    const client = this.#client;
    const { reply, transaction, database, request: ownRequest } = client;
    const { length: start, protocol: ownProtocol } = reply;
    const pieceCount = reply.pieces.length;
    client.request =
      this.#pausedRequest ??
      (bytesOfRequest(request) > BORROWED_BYTES_MAX ? copyRequest(request) : request);
    client.transaction = IN_SCRIPT;
    reply.protocol = protocol;
    if (this.#database !== database) this.#select(this.#database);
    this.#server.store.collections.release();
    try {
      client.work.beginScriptCall(this.#nameCall);
      this.#executor.call(client, this.#executor.handlers[spec.id]!, start);
      this.#database = client.database;
    } finally {
      client.work.endScriptCall();
      this.#pausedRequest = client.slices?.paused && client.request;
      client.request = ownRequest;
      client.transaction = transaction;
      reply.protocol = ownProtocol;
      client.database = database;
    }
    // After an interrupt the store's selection stays: it tells which key to load.
    if (this.#database !== database) this.#select(database);
    if (reply.pieces.length !== pieceCount) return this.#whole(takeReply(reply, start));
    this.replyStart = start;
    this.#replyEnd = reply.length;
    reply.length = start;
    return reply.buffer;
  }

  readonly #nameCall = (): string => {
    const { reply, request } = this.#client;
    return `${this.#database} ${reply.protocol} ${digestOfRequest(request)}`;
  };

  #select(database: number): void {
    this.#client.database = database;
    this.#server.store.database = database;
  }

  #whole(bytes: Buffer): Buffer {
    this.replyStart = 0;
    this.#replyEnd = bytes.length;
    return bytes;
  }

  #refuse(spec: CommandSpec | undefined, error: string): Buffer {
    this.account.countError(spec, "rejected", error);
    return this.#whole(Buffer.from(`-${error}\r\n`, "latin1"));
  }

  #refusalOfKeys(spec: CommandSpec, request: Request): string | undefined {
    const { cluster } = this.#server;
    if (cluster === undefined) return undefined;
    const { slotHash } = this.#server.store;
    if (cluster.topology.isPlain) noteKeys(this.#client, spec, request, slotHash);
    if (!spec.hasKeys) return undefined;
    const keySlot = cluster.topology.isPlain ? PLAIN_SLOT : keySlotOfKeys(spec, request, slotHash);
    if (keySlot === NO_SLOT || keySlot === this.#keySlot) return undefined;
    if (keySlot === SEVERAL_SLOTS) return NOT_LOCAL;
    const slot = slotOfKeySlot(keySlot, slotHash);
    if (!servesSlot(this.#client.context, cluster, slot)) {
      // A replica may stop hearing its writer while a long script runs. That is no error of the script.
      if (slot === this.#declaredSlot(cluster.topology.isPlain)) throw NOT_SERVED;
      return NOT_LOCAL;
    }
    if (this.#keySlot !== NO_SLOT && staysInSlot(this.#invocation)) return OTHER_SLOT;
    this.#keySlot = keySlot;
    return undefined;
  }

  #declaredSlot(isPlain: boolean): number {
    const { request, keyCount } = this.#invocation;
    if (keyCount === 0) return NO_SLOT;
    return isPlain
      ? PLAIN_SLOT
      : slotOfKeys(commandOf(request)!, request, this.#server.store.slotHash);
  }
}
