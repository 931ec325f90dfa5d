/** A whole document from its text and to its text, within a job. */

import { DEPTH_MAX, JsonKind, JsonText, TEXT_BYTES_MAX } from "../../../base/json/json-text.ts";
import { type TextPart, textParts } from "../../../base/json/text-parts.ts";
import type { Job, Outlet, Steps } from "../../jobs/job.ts";
import { StagedParts } from "../../jobs/staged-parts.ts";
import { optionalParts } from "../../records/long-keys.ts";
import { PAGE_BYTES } from "../trees/item-tree.ts";
import type { JsonDocument } from "./document.ts";
import { PartsBuilder } from "./parts-builder.ts";
import { readerInJob, type TextSink } from "./reader.ts";
import { JsonScanner, type ParsedJson } from "./scanner.ts";
import { JsonTree } from "./stored-form.ts";
import { TreeBuilder } from "./tree-builder.ts";
import { ownValue } from "./value-trees.ts";

const SCANNED_BYTES = 64 * 1024;
const BUILT_BYTES = 64 * 1024;
const BUILT_ITEMS = 1024;
/** Stands in a staged root until the value is whole. */
const UNFINISHED = new JsonTree(JsonKind.ARRAY);

export interface BuiltDocument {
  /** Makes it the value of the job's target, whatever that is now. REQUIRES: the command's unit is open. */
  save(expiry: number): void;
}

/** Throws a CommandError if the text is no JSON. */
export function* scanInSteps(
  job: Job,
  pieces: readonly Uint8Array[],
  depthMax: number,
  ignoresRest: boolean,
): Steps<ParsedJson> {
  const scanner = new JsonScanner(pieces, depthMax, (bytes) => {
    job.use(bytes);
    job.settleMemory();
  });
  scanner.ignoresRest = ignoresRest;
  while (!scanner.scan(SCANNED_BYTES)) yield;
  return scanner;
}

/** Builds the job's target. Throws a CommandError, before it writes, if the text is no JSON. */
export function* buildDocument(
  job: Job,
  document: JsonDocument,
  pieces: readonly Uint8Array[],
  depthMax = DEPTH_MAX,
  ignoresRest = false,
): Steps<BuiltDocument> {
  const { text } = yield* scanInSteps(job, pieces, depthMax, ignoresRest);
  return text.textBytes > TEXT_BYTES_MAX
    ? yield* stagePages(job, document, text)
    : smallDocument(job, document, text);
}

function smallDocument(job: Job, document: JsonDocument, text: JsonText): BuiltDocument {
  return {
    save(expiry) {
      job.selectTarget();
      document.replace(text);
      document.expiry = expiry;
      document.save();
    },
  };
}

/** Begins the pages of the target. Also returns the bytes of text and the items that one step may write. */
function* beginPages(
  job: Job,
): Steps<{ staged: StagedParts; byteCount: number; itemCount: number }> {
  const { records } = job.parts;
  const staged = new StagedParts(job);
  yield* staged.flush();
  const byteCount = Math.min(BUILT_BYTES, records.unitBytesMax / 8);
  // Each member may change a page of the names.
  const itemCount = optionalParts(
    BUILT_ITEMS,
    job.target!.length + PAGE_BYTES,
    records.unitBytesMax,
  );
  return { staged, byteCount, itemCount };
}

function* stagePages(job: Job, document: JsonDocument, text: JsonText): Steps<BuiltDocument> {
  const { staged, byteCount, itemCount } = yield* beginPages(job);
  let builder = new TreeBuilder(document.trees, text);
  let root: Buffer | undefined;
  while (!builder.isDone)
    yield () => {
      job.selectTarget();
      document.openStaged(job.stagedVersion, root);
      const next = builder.copy().build(byteCount, itemCount);
      root = document.saveStaged(next.tree);
      builder = next;
    };
  return { save: (expiry) => staged.publish(root!, expiry) };
}

/** As buildDocument(), for a text that need not fit in memory. A piece is valid until the next. An error may come after writes. */
export function* loadDocument(
  job: Job,
  document: JsonDocument,
  pieces: Iterable<Uint8Array>,
): Steps<BuiltDocument> {
  const parts = textParts(pieces, TEXT_BYTES_MAX);
  let part: TextPart | undefined = parts.next().value;
  if (part?.type === "value" && parts.next().done)
    return yield* buildDocument(job, document, [part.text]);
  const { staged, byteCount, itemCount } = yield* beginPages(job);
  let builder = new PartsBuilder(document);
  let root: Buffer | undefined;
  while (part !== undefined) {
    const batch: TextPart[] = [];
    for (
      let bytes = 0;
      part !== undefined && bytes < byteCount && batch.length < itemCount;
      part = parts.next().value
    ) {
      batch.push(part);
      bytes += bytesOfPart(part);
    }
    yield () => {
      job.selectTarget();
      document.openStaged(job.stagedVersion, root);
      const next = builder.copy();
      for (const each of batch) next.add(each);
      root = document.saveStaged(next.value instanceof JsonTree ? next.value : UNFINISHED);
      builder = next;
    };
  }
  if (builder.value instanceof JsonText) return smallDocument(job, document, builder.value);
  return { save: (expiry) => staged.publish(root!, expiry) };
}

const bytesOfPart = (part: TextPart): number =>
  ("text" in part ? part.text.length : 0) + ("name" in part ? (part.name?.length ?? 0) : 0);

/** Passes the text of the document at `key` to `sink`. */
export function* writeDocument(
  job: Job,
  document: JsonDocument,
  key: Buffer,
  sink: TextSink,
  outlet: Outlet,
): Steps {
  const reader = readerInJob(job, document, key);
  yield* reader.write(yield* reader.access(() => ownValue(document.value!)), sink, outlet);
}
