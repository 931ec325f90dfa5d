/** A run of a script that can be repeated without Lua: it keeps the commands that have an effect, and the script's result. */
import { orderHash } from "../../base/order-hash.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import type { LuaEngine } from "../../scripting/lua-engine.ts";
import { type CommandSpec, FLAG_WRITE } from "../table/command-table.ts";
import { NO_SLOT } from "./call-checks.ts";
import { CallJournal } from "./call-journal.ts";
import type { KeyLocks } from "./key-locks.ts";
import { type RunParts, ScriptRun, takeReply } from "./script-run.ts";

export const DATA_CHANGED = new Refusal(
  "TRYAGAIN the data or its owner has changed while a long script ran; nothing was written",
);
/** For a script that stands before a long one in a transaction. It has been short once. */
const AT_ONCE_MS_MAX = 1000;

export interface RecordingParts extends RunParts {
  readonly locks: KeyLocks;
  /** The slots of the locked keys, in a cluster. */
  readonly slots: Set<number>;
}

export class RecordedRun extends ScriptRun {
  readonly #parts: RecordingParts;
  #journal: CallJournal;
  #result: Buffer = Buffer.alloc(0);

  constructor(parts: RecordingParts) {
    super(parts, AT_ONCE_MS_MAX);
    this.#parts = parts;
    this.#journal = new CallJournal(parts.server.largeBytes.capacity >> 1);
  }

  /** Keeps the result of the engine's last run. With `error` the script counts as never run. */
  keepResult(engine: LuaEngine, error?: string): void {
    const writer = new ReplyWriter();
    writer.protocol = this.client.reply.protocol;
    engine.reply(writer, this.invocation.script, error);
    this.#result = takeReply(writer, 0);
    if (error !== undefined) this.#journal = new CallJournal(0);
  }

  /** Runs the kept commands in the open unit. Throws DATA_CHANGED if one answers differently than it did. */
  replay(): void {
    const { database, seed } = this;
    try {
      this.#journal.replay((call) => {
        this.database = call.database;
        this.seed = call.seed;
        const bytes = this.execute(call.spec, call.request, call.protocol);
        if (this.#checksum(call.spec, bytes) !== call.checksum) throw DATA_CHANGED;
      });
    } finally {
      this.database = database;
      this.seed = seed;
    }
  }

  answer(): void {
    const { context } = this.client;
    const start = context.reply.length;
    context.reply.raw(this.#result);
    if (context.reply.isErrorAt(start)) this.account.noteReplied(context.reply.lineAt(start));
    // The script has read in earlier turns, which the tag of this batch does not cover.
    context.store.tagNewest();
    this.account.settle(false);
  }

  protected override perform(spec: CommandSpec, request: Request, protocol: 2 | 3): Buffer {
    const { database, seed, client, server } = this;
    this.#parts.locks.add(spec, request);
    if (this.slot !== NO_SLOT) this.#parts.slots.add(this.slot);
    const prepared = client.work.next;
    const bytes = this.execute(spec, request, protocol);
    // Locks do not hold back the frames that a replica gets, so its reads are checked instead.
    // Reads of a tracking client have to be in the last unit, to be remembered.
    const isChecked =
      (server.store.replica !== undefined || client.tracker !== undefined) &&
      spec.effect !== "none";
    // Results of slow work are found by their order, so a command that has taken one must take it again.
    if (spec.has(FLAG_WRITE) || spec.isPublishing || isChecked || client.work.next !== prepared)
      this.#journal.add({
        spec,
        protocol,
        database,
        seed,
        checksum: this.#checksum(spec, bytes),
        request,
      });
    return bytes;
  }

  #checksum(spec: CommandSpec, bytes: Buffer): number {
    return spec.hasKeys && !spec.isPublishing
      ? orderHash(bytes, this.replyStart, this.replyEnd, 0, 0) | 0
      : 0;
  }
}
