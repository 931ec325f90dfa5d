/**
 * Reads values of any size from one document, as the steps of a job (jobs/job.ts) or at once. It holds one batch of children for
 * each level, and touches the store only in the functions that it yields.
 */
import { copyFewBytes } from "../../../base/bytes/bytes.ts";
import {
  allocateText,
  type ChildStep,
  COLON,
  COMMA,
  childOfText,
  childrenOfText,
  JsonKind,
  JsonText,
  QUOTE,
  TO_CLOSER,
} from "../../../base/json/json-text.ts";
import { type Job, NO_OUTLET, type Outlet, type Steps } from "../../jobs/job.ts";
import type { JsonTree, JsonValue } from "./stored-form.ts";
import { type ChildBatch, childBytes, type ValueTrees } from "./value-trees.ts";

/** Takes the next bytes[start, end) of a text. They are borrowed. */
export type TextSink = (bytes: Buffer, start: number, end: number) => void;

const ASCII = Buffer.from(Array.from({ length: 0x80 }, (_, byte) => byte));

export const writeByte = (sink: TextSink, byte: number): void => sink(ASCII, byte, byte + 1);

/** Returns a reader for a job that has `key` among its sources. */
export function readerInJob(
  job: Job,
  document: { readonly trees: ValueTrees; open(): void },
  key: Buffer,
): JsonReader {
  return new JsonReader(document.trees, job, () => {
    job.select(key);
    document.open();
  });
}

export class JsonReader {
  readonly #trees: ValueTrees;
  readonly #job: Job | undefined;
  readonly #open: (() => void) | undefined;

  /** Without `open`, the document has to stay open. */
  constructor(trees: ValueTrees, job?: Job, open?: () => void) {
    this.#trees = trees;
    this.#job = job;
    this.#open = open;
  }

  /** Counts memory that is about to be allocated, or was freed. Throws a Refusal if it is too much. */
  use(bytes: number): void {
    this.#job?.use(bytes);
    this.#job?.settleMemory();
  }

  /** Runs `read` in a step in which the document is open. */
  *access<T>(read: () => T): Steps<T> {
    let result: T;
    yield () => {
      this.#open?.();
      result = read();
    };
    return result!;
  }

  /** REQUIRES: the step is a result of stepWithin(). */
  *child(parent: JsonValue, step: ChildStep): Steps<JsonValue | undefined> {
    if (parent instanceof JsonText) return childOfText(parent, step);
    return yield* this.access(() => this.#trees.get(parent, step));
  }

  /**
   * Visits the children of a container, the elements [from, to) of an array, or the pieces of a string's tree. `visit` may return
   * steps. Stops, and returns true, when it or its steps return true.
   */
  *each(
    parent: JsonValue,
    visit: (value: JsonValue, step: ChildStep) => Steps<unknown> | boolean,
    from = 0,
    to = Infinity,
  ): Steps<boolean> {
    for (let next: number | undefined = from; next !== undefined && next < to;) {
      const batch: ChildBatch =
        parent instanceof JsonText
          ? { children: childrenOfText(parent), next: undefined }
          : yield* this.access(() => this.#trees.batch(parent, next!, to));
      for (const { step, value } of batch.children) {
        if (typeof step === "number" && (step < from || step >= to)) continue;
        const result = visit(value, step);
        if ((typeof result === "boolean" ? result : yield* result) === true) return true;
      }
      next = batch.next;
    }
    return false;
  }

  /** Passes the text of a value to `sink`, and flushes the outlet whenever it is full. */
  *write(value: JsonValue, sink: TextSink, outlet: Outlet = NO_OUTLET): Steps {
    if (outlet.isFull) yield* outlet.flush();
    if (value instanceof JsonText) {
      sink(value.bytes, value.start, value.end);
      return;
    }
    const isString = value.kind === JsonKind.STRING;
    let count = 0;
    writeByte(sink, value.kind);
    yield* this.each(value, (child, step) => {
      if (count++ > 0 && !isString) writeByte(sink, COMMA);
      if (typeof step !== "number") {
        writeByte(sink, QUOTE);
        sink(step.bytes, step.start, step.end);
        writeByte(sink, QUOTE);
        writeByte(sink, COLON);
      }
      if (!(child instanceof JsonText) || outlet.isFull) return this.write(child, sink, outlet);
      sink(child.bytes, child.start, child.end);
      return false;
    });
    writeByte(sink, isString ? QUOTE : value.kind + TO_CLOSER);
  }

  /** Returns the whole text of a value. The caller counts its memory. */
  *load(value: JsonValue): Steps<JsonText> {
    if (value instanceof JsonText) return value;
    const text = allocateText(value.textBytes);
    let at = text.start;
    yield* this.write(value, (bytes, start, end) => {
      copyFewBytes(bytes, start, end, text.bytes, at);
      at += end - start;
    });
    return text;
  }

  /** Returns the sum of childBytes() of the elements [from, to). Reads them, or the others if those are fewer. */
  *measure(array: JsonTree, from: number, to: number): Steps<number> {
    let bytes = 0;
    const add = (value: JsonValue, step: ChildStep): boolean => {
      bytes += childBytes(step, value);
      return false;
    };
    if (2 * (to - from) < array.count) {
      yield* this.each(array, add, from, to);
      return bytes;
    }
    yield* this.each(array, add, 0, from);
    yield* this.each(array, add, to, array.count);
    return array.textBytes - 1 - bytes;
  }
}
