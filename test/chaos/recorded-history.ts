/**
 * All operations of a campaign, by key. Refused ones are kept apart: they have no place in any order. Three kinds are promised less, and
 * enter the same history in a weaker form:
 *
 *     a write that was sent again     each earlier copy is one more write, with an unknown outcome
 *     a read from a cache             begins when its client's last change of the key was answered
 *     a read that may be stale        begins with the campaign: it has to show what the key has been at some time
 */
import type { StringOperation } from "../sim/string-model.ts";
import { hasEffect } from "./findings.ts";
import type { OperationRecord } from "./operation-record.ts";

export interface KeyHistory {
  readonly operations: StringOperation[];
  readonly refused: OperationRecord[];
}

/** What the clients of one kind have done. */
export interface ClientCounts {
  /** Answered by a server. */
  reads: number;
  writes: number;
  failed: number;
  /** Copies of writes beyond the first. */
  resent: number;
  cached: number;
  /** Reads that were allowed to be stale. They are not among `reads`. */
  excused: number;
}

export class RecordedHistory {
  readonly keys = new Map<string, KeyHistory>();
  readonly counts = { ok: 0, refused: 0, unknown: 0 };
  /** Operations that got an error, refused or not. */
  readonly failed: OperationRecord[] = [];
  /** The first words of errors, with how often they came. */
  readonly errors = new Map<string, number>();
  /** By kind. */
  readonly clients = new Map<string, ClientCounts>();
  /** By client. */
  readonly kinds = new Map<number, string>();

  add(record: OperationRecord, mayBeStale = false): void {
    const { client, key, call, outcome, result, error, returnMicros } = record;
    const isExcused = mayBeStale && call.kind === "get";
    this.#count(record, isExcused);
    if (error !== undefined) {
      this.failed.push(record);
      const word = /^[A-Z]+(?= )/.exec(error)?.[0] ?? error.slice(0, 60);
      this.errors.set(word, (this.errors.get(word) ?? 0) + 1);
    }
    const history = this.keys.get(key) ?? { operations: [], refused: [] };
    this.keys.set(key, history);
    if (outcome === "refused") {
      history.refused.push(record);
      return;
    }
    const isOk = outcome === "ok";
    const ownMicros = record.isCached === true ? lastChangeBy(client, history) : record.callMicros;
    history.operations.push({
      ...{ client, call, callMicros: isExcused ? 0 : ownMicros },
      result: isOk ? result : undefined,
      returnMicros: isOk ? returnMicros : Number.POSITIVE_INFINITY,
    });
  }

  #count(record: OperationRecord, isExcused: boolean): void {
    const { kind, outcome, isCopy } = record;
    if (isCopy !== true) this.counts[outcome]++;
    if (kind === undefined) return;
    this.kinds.set(record.client, kind);
    const none = { reads: 0, writes: 0, failed: 0, resent: 0, cached: 0, excused: 0 };
    const counts = this.clients.get(kind) ?? none;
    this.clients.set(kind, counts);
    counts[columnOf(record, isExcused)]++;
  }
}

function columnOf(record: OperationRecord, isExcused: boolean): keyof ClientCounts {
  if (record.outcome !== "ok") return record.isCopy === true ? "resent" : "failed";
  if (record.call.kind !== "get") return "writes";
  if (isExcused) return "excused";
  return record.isCached === true ? "cached" : "reads";
}

/** Returns the moment just after the client's last change of the key was answered; 0 if it has made none. */
function lastChangeBy(client: number, { operations }: KeyHistory): number {
  const change = operations.findLast((each) => each.client === client && hasEffect(each));
  return change === undefined ? 0 : change.returnMicros + 1;
}
