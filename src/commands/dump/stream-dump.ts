/** DUMP of a stream, as a job. stream-payload.ts has the format. */
import type { CommandContext } from "../../execution/handler.ts";
import { RdbType } from "../../rdb/rdb-reader.ts";
import { RdbWriter } from "../../rdb/rdb-writer.ts";
import { ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import type { Job } from "../../store/jobs/job.ts";
import { NODE_BYTES, NODE_ENTRIES, type StreamEntries } from "../../store/streams/entries.ts";
import type { ConsumerGroup } from "../../store/streams/groups.ts";
import { LEAST_ID, type StreamId } from "../../store/streams/keys.ts";
import type { Stream } from "../../store/streams/stream.ts";
import { keyAt, LongReply, runJob } from "../shared/long-replies.ts";
import { replyPayload, sealPayload } from "./collection-payloads.ts";
import { ID_PARTS, LENGTH_64, NodeWriter } from "./stream-payload.ts";

class StreamWriter extends RdbWriter {
  readonly #node = new NodeWriter();
  readonly #timeBytes = Buffer.alloc(8);
  nodeCount = 0;

  uint64(value: number | bigint): void {
    if (value >= 0 && value < 2 ** 32) {
      this.length(Number(value));
      return;
    }
    const bytes = Buffer.alloc(9, LENGTH_64);
    bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)), 1);
    this.raw(bytes);
  }

  id({ view }: StreamId): void {
    for (const at of ID_PARTS) this.uint64(view.getBigUint64(at));
  }

  #time(ms: number): void {
    this.#timeBytes.writeBigInt64LE(BigInt(ms));
    this.raw(this.#timeBytes);
  }

  /** Adds the entry at the position to the current node. Returns true if that has completed the node, which is written then. */
  entry(entries: StreamEntries, isLast: boolean): boolean {
    const node = this.#node;
    node.add(entries);
    if (!isLast && node.byteLength < NODE_BYTES && node.count < NODE_ENTRIES) return false;
    this.text(node.firstId.bytes);
    this.text(node.finish());
    this.nodeCount++;
    return true;
  }

  /** Writes all that follows the nodes. */
  state({ root, group }: Stream): void {
    this.uint64(root.count);
    for (const id of [root.lastId, root.firstId, root.deletedIdMax]) this.id(id);
    this.uint64(root.entriesAdded);
    this.uint64(root.groupCount);
    group.each(() => this.group(group));
  }

  group(group: ConsumerGroup): void {
    const { pending, consumer } = group;
    this.text(group.name.bytes.subarray(0, group.name.length));
    this.id(group.lastId);
    this.uint64(group.entriesRead);
    this.uint64(group.pendingCount);
    for (let isThere = pending.seek(LEAST_ID); isThere; isThere = pending.next()) {
      this.raw(pending.id.bytes);
      this.#time(pending.deliveredMs);
      this.uint64(pending.deliveries);
    }
    this.uint64(group.consumerCount);
    consumer.each(() => {
      this.text(consumer.name.bytes.subarray(0, consumer.name.length));
      this.#time(consumer.seenMs);
      this.uint64(consumer.pendingCount);
      for (
        let isThere = pending.seek(LEAST_ID, consumer);
        isThere;
        isThere = pending.next(consumer)
      )
        this.raw(pending.id.bytes);
    });
  }
}

/** Replies the payload of the selected stream, the key at argument 1. */
export function dumpStream(context: CommandContext): void {
  const stream = context.store.stream.open();
  const { count } = stream.entries;
  const key = keyAt(context, 1);
  function* steps(job: Job) {
    const body = new LongReply(job, 2);
    body.expectedCount = count;
    const writer = new StreamWriter(RdbType.STREAM_2, job.parts.budget.forcedMax);
    // The type goes into the header, with the number of nodes.
    writer.take();
    const open = (): Stream => {
      job.select(key);
      return stream.open();
    };
    const visit = ({ entries }: Stream, rank: number): void => {
      entries.goTo(rank);
      const isComplete = writer.entry(entries, body.count + 1 === count);
      body.count++;
      if (isComplete) body.writer.raw(writer.take());
    };
    yield* job.each({ from: 0, to: count, open, visit }, body);
    yield () => {
      // An interrupted run of this step has left bytes.
      writer.take();
      writer.state(open());
    };
    body.writer.raw(writer.take());
    if (body.isFull) yield* body.flush();
    writer.byte(RdbType.STREAM_2);
    writer.length(writer.nodeCount);
    return yield* sealPayload(writer.take(), body);
  }
  const size = Math.max(count, Math.ceil(stream.byteLength / ELEMENT_BYTES));
  replyPayload(context.reply, runJob(context, { sources: [key], size, steps }));
}
