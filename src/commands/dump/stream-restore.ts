/** Builds a stream of any size from Redis's format (rdb/rdb-stream.ts), within a job. */

import { CommandError } from "../../base/reply-errors.ts";
import { ensure } from "../../rdb/byte-reader.ts";
import { bytesOfStrings, type StreamPart } from "../../rdb/rdb-stream.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { StagedParts } from "../../store/jobs/staged-parts.ts";
import type { Store } from "../../store/store.ts";
import type { EntryStrings } from "../../store/types/streams/entries.ts";
import { deliveriesOf, entriesUpTo } from "../../store/types/streams/groups.ts";
import { ID_BYTES, StreamId } from "../../store/types/streams/keys.ts";
import type { Stream } from "../../store/types/streams/stream.ts";

const STEP_BYTES = 32 * 1024;
/** Added to the bytes of each part, so that a step has at most 256. */
const PART_BYTES = 128;
/** Items of the tree of producers that may hold one name. */
const NAME_COPIES = 4;
/** Compression and shared fields let a short payload stand for terabytes. */
const EXPANSION_MAX = 10_000;
const TOO_DENSE = new CommandError(
  `ERR the stream is more than ${EXPANSION_MAX} times as large as its payload: add its entries with XADD`,
);

type PartOf<Kind> = StreamPart & { readonly kind: Kind };

/** A part with the group and the consumer that came last before it, or that it is. */
interface Change {
  readonly part: StreamPart;
  readonly group: PartOf<"group"> | undefined;
  readonly consumer: PartOf<"consumer"> | undefined;
}

interface Batch {
  readonly changes: Change[];
  bytes: number;
}

function joined(strings: readonly Buffer[]): EntryStrings {
  const starts = [0];
  for (const { length } of strings) starts.push(starts.at(-1)! + length);
  return { bytes: Buffer.concat(strings), starts, ends: starts.slice(1), count: strings.length };
}

function bytesOf({ part, group, consumer }: Change): number {
  if (part.kind === "passed") return part.bytes;
  if (part.kind === "named") return NAME_COPIES * (part.producer.length + part.name.length);
  if (part.kind !== "entry") return (group?.name.length ?? 0) + (consumer?.name.length ?? 0);
  return ID_BYTES + bytesOfStrings(part.strings);
}

/** Divides the parts into batches for one step each. The job holds the memory that the reader notes. */
function* batchesOf(job: Job, parts: Iterable<StreamPart>): Generator<Batch> {
  let batch: Batch = { changes: [], bytes: 0 };
  let group: Change["group"];
  let consumer: Change["consumer"];
  for (const part of parts) {
    if (part.kind === "noted") job.use(part.bytes);
    if (part.kind === "group") group = part;
    if (part.kind === "consumer") consumer = part;
    const change = { part, group, consumer };
    batch.changes.push(change);
    batch.bytes += PART_BYTES + bytesOf(change);
    if (batch.bytes < STEP_BYTES) continue;
    yield batch;
    batch = { changes: [], bytes: 0 };
  }
  yield batch;
}

/** May be called again after an interrupt. */
function apply(stream: Stream, change: Change, time: Store["pipeline"]["time"]): void {
  const { part } = change;
  if (part.kind === "entry") stream.entries.add(new StreamId(part.id), joined(part.strings), 0);
  else if (part.kind === "state") {
    stream.root.lastId.set(new StreamId(part.lastId));
    stream.root.deletedIdMax.set(new StreamId(part.deletedIdMax));
    stream.root.entriesAdded = part.entriesAdded;
  } else if (part.kind === "named" || part.kind === "producers") applyToProducers(stream, part);
  else if (part.kind !== "noted" && part.kind !== "passed") applyToGroup(stream, change, time);
}

function applyToProducers({ producers }: Stream, part: PartOf<"named" | "producers">): void {
  if (part.kind === "named") producers.insert(part, part.isNewest);
  else producers.putState(part.state);
}

function applyToGroup(
  { group, root }: Stream,
  change: Change,
  time: Store["pipeline"]["time"],
): void {
  const { part } = change;
  const { name } = change.group!;
  group.find(name, 0, name.length);
  if (part.kind === "group") {
    const lastId = new StreamId(part.lastId);
    group.create(lastId, part.entriesRead ?? entriesUpTo(root, lastId));
    return;
  }
  if (part.kind === "released") group.release(new StreamId(part.id), deliveriesOf(part.deliveries));
  else {
    const consumer = change.consumer!;
    group.enter(consumer.name, 0, consumer.name.length, time.imported(consumer.seenMs));
    group.consumer.activeMs = time.imported(consumer.activeMs);
  }
  if (part.kind === "pending")
    group.assign(
      new StreamId(part.id),
      time.imported(part.deliveredMs),
      deliveriesOf(part.deliveries),
    );
  group.save();
}

/** Reads the stream of a payload without writing. A fault after the first page would end the whole transaction. */
export function* checkStream(job: Job, parts: Iterable<StreamPart>, payloadBytes: number): Steps {
  let bytes = 0;
  for (const batch of batchesOf(job, parts)) {
    for (const { part } of batch.changes)
      if (part.kind === "state") ensure(part.count === part.statedCount);
    bytes += batch.bytes;
    if (bytes > EXPANSION_MAX * payloadBytes) throw TOO_DENSE;
    yield;
  }
}

/** After each step it uses no part that it has read. */
export function* buildStream(
  job: Job,
  { stream, pipeline }: Store,
  parts: Iterable<StreamPart>,
): Steps<{ save(expiry: number): void }> {
  const staged = new StagedParts(job);
  yield* staged.flush();
  let root: Buffer | undefined;
  for (const { changes } of batchesOf(job, parts))
    yield () => {
      job.selectTarget();
      stream.openStaged(job.stagedVersion, root);
      for (const change of changes) apply(stream, change, pipeline.time);
      root = stream.saveStaged();
    };
  return { save: (expiry) => staged.publish(root!, expiry) };
}
