/** Runs the part of a JSON command that reads more than one short value. */
import { copyFewBytes } from "../../base/bytes/bytes.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { atOnce, type Job, type Steps } from "../../store/jobs/job.ts";
import type { JsonPath } from "../../store/types/json/path.ts";
import { readerInJob, type TextSink } from "../../store/types/json/reader.ts";
import { JsonSelection } from "../../store/types/json/selection.ts";
import { ownValue } from "../../store/types/json/value-trees.ts";
import { jobSteps, keyAt, LongReply } from "../shared/long-replies.ts";
import { jobSizeOf } from "./json-arguments.ts";

/** Returns the bytes of the open document that a path may read, counting repetitions. */
export const reachOf = ({ store }: CommandContext, path: JsonPath): number =>
  (store.json.find(path.route)?.textBytes ?? 0) * path.passes;

/**
 * Runs steps that read about `textBytes` of the open document, whose key is the argument `keyIndex`. The document is not open
 * afterwards. REQUIRES: it exists.
 */
export function readInJob<T>(
  context: CommandContext,
  keyIndex: number,
  textBytes: number,
  read: (selection: JsonSelection, job: Job) => Steps<T>,
): Steps<T> {
  const document = context.store.json;
  const root = ownValue(document.value!);
  const key = keyAt(context, keyIndex);
  const { isFeed } = context.client;
  const steps = (job: Job) =>
    read(new JsonSelection(readerInJob(job, document, key), root, isFeed), job);
  return jobSteps(context, { sources: [key], size: jobSizeOf(textBytes), steps }, keyIndex);
}

/** A reply that counts its memory within a step: indentation or many matches can make a short value very long. */
export class JsonReply extends LongReply {
  readonly #job: Job;

  constructor(job: Job, protocol: 2 | 3) {
    super(job, protocol);
    this.#job = job;
  }

  /** Called after writes. Throws a Refusal if the reply has outgrown the memory. */
  settle(): void {
    if (!this.isFull) return;
    atOnce(this.flush());
    this.#job.settleMemory();
  }

  /** Adds bytes as they are. */
  readonly sink: TextSink = (bytes, start, end) => {
    const { writer } = this;
    writer.ensure(end - start);
    copyFewBytes(bytes, start, end, writer.buffer, writer.length);
    writer.length += end - start;
    this.settle();
  };
}
