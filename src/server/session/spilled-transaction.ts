/** The first commands of an open transaction, as RESP on the disk. EXEC reserves their memory again, and parses them. */
import { SPILL_BLOCK_BYTES } from "../../base/disk/spill-file.ts";
import { ByteSpool } from "../../base/disk/spool.ts";
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { WorkGroup } from "../../base/scheduler.ts";
import type { SpilledCommands } from "../../execution/clients/transaction.ts";
import { commandOf } from "../../execution/table/command-table.ts";
import { Request } from "../../resp/request.ts";
import { requestPieces } from "../../resp/request-encoder.ts";
import { ParseStatus, RequestParser } from "../../resp/request-parser.ts";
import type { Session } from "./session.ts";

/** The requests have passed the limits before. */
const NO_LIMITS = { bulkBytesMax: Infinity, requestBytesMax: Infinity };

export class SpilledTransaction implements SpilledCommands {
  readonly #session: Session;
  readonly spool: ByteSpool;
  count = 0;

  constructor(session: Session) {
    this.#session = session;
    this.spool = new ByteSpool(session.host.spiller.file);
  }

  /** Moves the commands here that are in memory. */
  *spill(): Generator<void> {
    const { transaction, work, memory } = this.#session;
    const unreservedBytes = Math.max(0, transaction!.bytes - work.queuedBytes);
    // The pieces are copied at once, since drain() frees a request when the next one begins.
    const block = Buffer.allocUnsafeSlow(SPILL_BLOCK_BYTES);
    let bytes = 0;
    const write = (): void => {
      this.spool.push(Buffer.from(block.subarray(0, bytes)));
      while (this.spool.spill());
      bytes = 0;
    };
    transaction!.spilled = this;
    this.count += transaction!.specs.length;
    for (const [, request] of transaction!.takeQueue().drain()) {
      for (const part of requestPieces(request))
        for (let at = 0; at < part.length;) {
          const step = part.subarray(at, at + SPILL_BLOCK_BYTES - bytes);
          block.set(step, bytes);
          at += step.length;
          bytes += step.length;
          if (bytes === SPILL_BLOCK_BYTES) yield write();
        }
    }
    write();
    freeBuffer(block);
    work.spilledBytes += unreservedBytes + memory.endQueue();
  }

  async load(): Promise<void> {
    const session = this.#session;
    const { work, host } = session;
    await host.account.take(work, work.spilledBytes);
    work.queuedBytes += work.spilledBytes;
    try {
      for (const _ of this.#parse())
        if (host.scheduler.shouldYield()) await host.scheduler.nextTurn(WorkGroup.LONG);
    } catch (error) {
      session.transaction?.fail();
      session.fail(error);
    }
    this.drop();
  }

  *#parse(): Generator<void> {
    const { host, memory } = this.#session;
    const transaction = this.#session.transaction!;
    const later = transaction.takeQueue();
    const parser = new RequestParser(NO_LIMITS, host.account.slabs);
    const request = new Request();
    while (this.spool.length > 0) {
      parser.feed(this.spool.shift());
      while (parser.next(request) === ParseStatus.COMPLETE) {
        transaction.add(commandOf(request)!, request);
        memory.keepLarge(request.large, 0);
      }
      yield;
    }
    for (const [, each] of later.drain()) yield transaction.add(commandOf(each)!, each);
    transaction.spilled = undefined;
  }

  drop(): void {
    this.spool.clear();
    this.#session.work.spilledBytes = 0;
    this.#session.memory.spilledTransaction = undefined;
  }
}
