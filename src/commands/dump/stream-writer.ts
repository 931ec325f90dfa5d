/**
 * Writes a stream in Redis's format, as steps of a job: entries, groups and pending entries, some at a time.
 *
 * Before Redis 8.8 the format has no pending entry without a consumer. In such a version, entries that XNACK has released get one
 * that is named RELEASED_CONSUMER. Their time of delivery is 0, so XCLAIM and XAUTOCLAIM take them at once.
 */
import { NO_PRODUCERS } from "../../base/stream-producers.ts";
import type { RdbDialect, RdbFeature } from "../../rdb/rdb-dialects.ts";
import { RdbType } from "../../rdb/rdb-reader.ts";
import type { RdbWriter } from "../../rdb/rdb-writer.ts";
import { inUnit, type Job, NO_OUTLET, type Outlet, type Steps } from "../../store/jobs/job.ts";
import type { Store } from "../../store/store.ts";
import { NODE_BYTES, NODE_ENTRIES, type StreamEntries } from "../../store/types/streams/entries.ts";
import {
  type ConsumerGroup,
  exactDeliveries,
  NEVER,
  type PendingEntry,
  type StreamConsumer,
} from "../../store/types/streams/groups.ts";
import { ID_BYTES, StreamId } from "../../store/types/streams/keys.ts";
import { type Ranks, StreamProducers } from "../../store/types/streams/producers.ts";
import type { Stream } from "../../store/types/streams/stream.ts";
import { ID_PARTS, NodeWriter } from "./stream-payload.ts";

const RELEASED_CONSUMER = "dkv-released";

export interface StreamWriterParts {
  readonly store: Store;
  readonly job: Job;
  readonly writer: RdbWriter;
  /** Takes the bytes of `writer`. */
  readonly outlet: Outlet;
  readonly dialect: RdbDialect;
}

/** Goes to the item after `name`, or to the first one. Returns its name. REQUIRES: there is such an item. */
function nextName(items: ConsumerGroup | StreamConsumer, name: Buffer | undefined): Buffer {
  const { tree } = items;
  if (name === undefined) tree.first();
  else if (items.find(name, 0, name.length)) tree.next();
  const { page, index } = tree;
  const next = Buffer.from(page.bytes.subarray(page.keyAt(index), page.valueAt(index)));
  items.find(next, 0, next.length);
  return next;
}

/** The size of the entry at the position, as NodeWriter counts it. */
function entryBytes(entries: StreamEntries): number {
  let bytes = ID_BYTES;
  for (let left = entries.openBody(); left > 0; left--) {
    entries.nextString();
    bytes += entries.to - entries.from + 1;
  }
  return bytes;
}

const isNodeFull = (count: number, bytes: number): boolean =>
  count >= NODE_ENTRIES || bytes >= NODE_BYTES;

/** Looks at each consumer. A reader of the oldest version takes the time at which a consumer was seen for both of its times. */
export function* featuresOfStream(store: Store, job: Job, key: Buffer): Steps<RdbFeature[]> {
  const features = new Set<RdbFeature>();
  const open = (): Stream => {
    job.select(key);
    return store.stream.open();
  };
  const groupCount = yield* inUnit(() => {
    const { root } = open();
    if (root.producersTop !== 0) features.add("producers");
    return root.groupCount;
  });
  let groupName: Buffer | undefined;
  const openGroup = (): ConsumerGroup => {
    const { group } = open();
    group.find(groupName!, 0, groupName!.length);
    return group;
  };
  for (let index = 0; index < groupCount; index++) {
    let [unownedCount, consumerCount] = yield* inUnit((): [number, number] => {
      const { group } = open();
      groupName = nextName(group, groupName);
      return [group.pendingCount, group.consumerCount];
    });
    let name: Buffer | undefined;
    const visit = ({ consumer }: ConsumerGroup): void => {
      name = nextName(consumer, name);
      unownedCount -= consumer.pendingCount;
      if (consumer.activeMs !== consumer.seenMs) features.add("active-times");
    };
    yield* job.each({ from: 0, to: consumerCount, open: openGroup, visit }, NO_OUTLET);
    if (unownedCount > 0) features.add("releases");
  }
  return [...features];
}

export class StreamWriter {
  readonly #parts: StreamWriterParts;
  readonly #node = new NodeWriter();
  /** Entries of the current stream so far. */
  entryCount = 0;

  constructor(parts: StreamWriterParts) {
    this.#parts = parts;
  }

  get type(): number {
    if (this.#has("releases")) return RdbType.STREAM_5;
    if (this.#has("producers")) return RdbType.STREAM_4;
    return this.#has("active-times") ? RdbType.STREAM_3 : RdbType.STREAM_2;
  }

  #has(feature: RdbFeature): boolean {
    return this.#parts.dialect.features.includes(feature);
  }

  /** Writes all that follows the type. Reads the `count` entries twice, since the number of nodes comes first. */
  *whole(key: Buffer, count: number): Steps {
    const { job, writer, outlet } = this.#parts;
    this.entryCount = 0;
    let nodes = 0;
    let nodeEntries = 0;
    let nodeBytes = 0;
    const visit = ({ entries }: Stream, rank: number): void => {
      entries.goTo(rank);
      const bytes = entryBytes(entries);
      if (nodeEntries++ === 0) nodes++;
      nodeBytes += bytes;
      if (isNodeFull(nodeEntries, nodeBytes)) nodeEntries = nodeBytes = 0;
    };
    yield* job.each({ from: 0, to: count, open: () => this.#open(key), visit }, outlet);
    writer.uint64(nodes);
    yield* this.afterNodeCount(key, count);
  }

  /** Writes all that follows the number of nodes, and returns that number. */
  *afterNodeCount(key: Buffer, count: number): Steps<number> {
    const { job, writer, outlet } = this.#parts;
    const node = this.#node;
    let nodeCount = 0;
    this.entryCount = 0;
    const visit = ({ entries }: Stream, rank: number): void => {
      entries.goTo(rank);
      node.add(entries);
      if (++this.entryCount < count && !isNodeFull(node.count, node.byteLength)) return;
      writer.text(node.firstId.bytes);
      writer.text(node.finish());
      nodeCount++;
    };
    yield* job.each({ from: 0, to: count, open: () => this.#open(key), visit }, outlet);
    let groupCount = 0;
    yield () => {
      const { root } = this.#open(key);
      writer.uint64(root.count);
      for (const id of [root.lastId, root.firstId, root.deletedIdMax]) this.#id(id);
      writer.uint64(root.entriesAdded);
      writer.uint64(root.groupCount);
      groupCount = root.groupCount;
    };
    let name: Buffer | undefined;
    for (let index = 0; index < groupCount; index++) name = yield* this.#group(key, name);
    if (this.#has("producers")) yield* this.#producers(key);
    return nodeCount;
  }

  *#producers(key: Buffer): Steps {
    const { store, job, writer, outlet } = this.#parts;
    const open = () => this.#open(key).producers;
    const visit = (producers: StreamProducers, rank: number): void => {
      const { name, id } = producers.at(rank);
      writer.text(name);
      this.#id(new StreamId(id));
    };
    let state = NO_PRODUCERS;
    let liveFrom!: Buffer;
    let newest!: Ranks;
    yield () => {
      const producers = open();
      state = producers.state ?? NO_PRODUCERS;
      liveFrom = StreamProducers.liveFrom(state, store.pipeline.time.timestampAt(store.nowMs));
      newest = producers.newestNames(liveFrom);
    };
    for (const number of [state.seconds, state.namesMax, newest.to - newest.from])
      writer.uint64(number);
    for (let rank = newest.from; rank < newest.to; rank++) {
      let names!: Ranks;
      yield () => {
        const producers = open();
        const { producer } = producers.at(rank);
        names = producers.namesOf(producer, liveFrom);
        writer.text(producer);
        writer.uint64(names.to - names.from);
      };
      yield* job.each({ ...names, open, visit }, outlet);
      if (outlet.isFull) yield* outlet.flush();
    }
    writer.uint64(state.added);
    writer.uint64(state.duplicates);
  }

  #open(key: Buffer): Stream {
    this.#parts.job.select(key);
    return this.#parts.store.stream.open();
  }

  #id({ view }: StreamId): void {
    for (const at of ID_PARTS) this.#parts.writer.uint64(view.getBigUint64(at));
  }

  /** Writes the group after the one that is named `before`, and returns its name. */
  *#group(key: Buffer, before: Buffer | undefined): Steps<Buffer> {
    const { writer, outlet } = this.#parts;
    let name!: Buffer;
    let pendingCount = 0;
    let consumerCount = 0;
    yield () => {
      const { group } = this.#open(key);
      name = nextName(group, before);
      ({ pendingCount, consumerCount } = group);
      writer.text(name);
      this.#id(group.lastId);
      writer.uint64(group.entriesRead);
      writer.uint64(pendingCount);
    };
    const open = (): ConsumerGroup => {
      const { group } = this.#open(key);
      group.find(name, 0, name.length);
      return group;
    };
    let releasedCount = 0;
    yield* this.#eachPending(open, undefined, pendingCount, (pending) => {
      writer.raw(pending.id.bytes);
      this.#time(pending.deliveredMs);
      writer.uint64(exactDeliveries(pending.deliveries));
      if (pending.isReleased) releasedCount++;
    });
    writer.uint64(consumerCount + (releasedCount > 0 && !this.#has("releases") ? 1 : 0));
    let consumer: Buffer | undefined;
    for (let index = 0; index < consumerCount; index++)
      consumer = yield* this.#consumer(open, consumer);
    yield* this.#released(open, releasedCount, pendingCount);
    if (outlet.isFull) yield* outlet.flush();
    return name;
  }

  /** Writes the consumer after the one that is named `before`, and returns its name. */
  *#consumer(open: () => ConsumerGroup, before: Buffer | undefined): Steps<Buffer> {
    const { writer, outlet } = this.#parts;
    let name!: Buffer;
    let pendingCount = 0;
    yield () => {
      const { consumer } = open();
      name = nextName(consumer, before);
      pendingCount = consumer.pendingCount;
      this.#consumerHead(name, consumer.seenMs, consumer.activeMs, pendingCount);
    };
    yield* this.#eachPending(open, name, pendingCount, ({ id }) => writer.raw(id.bytes));
    if (outlet.isFull) yield* outlet.flush();
    return name;
  }

  #time(timeMs: number): void {
    this.#parts.writer.time(this.#parts.store.pipeline.time.exported(timeMs));
  }

  #consumerHead(name: Buffer, seenMs: number, activeMs: number, pendingCount: number): void {
    const { writer } = this.#parts;
    writer.text(name);
    this.#time(seenMs);
    if (this.#has("active-times")) this.#time(activeMs);
    writer.uint64(pendingCount);
  }

  *#released(open: () => ConsumerGroup, releasedCount: number, pendingCount: number): Steps {
    if (this.#has("releases")) this.#parts.writer.uint64(releasedCount);
    if (releasedCount === 0) return;
    if (!this.#has("releases"))
      yield () => {
        const { consumer } = open();
        let name = Buffer.from(RELEASED_CONSUMER);
        for (let number = 2; consumer.find(name, 0, name.length); number++)
          name = Buffer.from(`${RELEASED_CONSUMER}-${number}`);
        this.#consumerHead(name, 0, NEVER, releasedCount);
      };
    yield* this.#eachPending(open, undefined, pendingCount, ({ id, isReleased }) => {
      if (isReleased) this.#parts.writer.raw(id.bytes);
    });
  }

  /** Visits the `count` pending entries of the consumer with this name, or of the whole group. */
  #eachPending(
    openGroup: () => ConsumerGroup,
    name: Buffer | undefined,
    count: number,
    write: (pending: PendingEntry) => void,
  ): Steps {
    const next = new StreamId();
    const open = (): ConsumerGroup => {
      const group = openGroup();
      if (name !== undefined) group.consumer.find(name, 0, name.length);
      return group;
    };
    const visit = ({ pending, consumer }: ConsumerGroup): void => {
      pending.seek(next, name === undefined ? undefined : consumer);
      write(pending);
      next.set(pending.id);
      next.step(1);
    };
    return this.#parts.job.each({ from: 0, to: count, open, visit }, this.#parts.outlet);
  }
}
