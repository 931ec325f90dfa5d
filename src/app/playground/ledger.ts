/**
 * Notes the reply to each write of the demo's load, and counts the writes that the cluster still has by reading every key back.
 *
 * A load writes each key once, with a value of its own. So a value that an earlier load left in the key does not count as found.
 */

import type { DemoCount } from "../../console/api/demo-state.ts";
import type { ReplyValue } from "../../tools/client/reply-value.ts";

const READS_PER_BATCH = 200;
const LOST_KEYS_SHOWN = 5;
const NO_REPLY = "the connection ended before the reply";

export type DemoWriteOutcome = "answered" | "unknown" | "refused";

export interface DemoLink {
  /** Returns the replies in order; fewer of them if the connection has ended. Never repeats a command. */
  ask(commands: readonly (readonly string[])[]): Promise<ReplyValue[]>;
  close(): void;
}

export function demoKey(index: number): string {
  return `dkv-demo:${index}`;
}

export class Ledger {
  readonly #loadId: string;
  readonly #indexes: Record<DemoWriteOutcome, number[]> = {
    answered: [],
    unknown: [],
    refused: [],
  };

  constructor(loadId: string) {
    this.#loadId = loadId;
  }

  sizeOf(outcome: DemoWriteOutcome): number {
    return this.#indexes[outcome].length;
  }

  writeOf(index: number): string[] {
    return ["SET", demoKey(index), this.#valueOf(index)];
  }

  /** `reply` is undefined if none came. */
  note(index: number, reply: ReplyValue | undefined): DemoWriteOutcome {
    const isRefused = reply instanceof Error && !reply.message.startsWith("UNKNOWN");
    const outcome = reply === "OK" ? "answered" : isRefused ? "refused" : "unknown";
    this.#indexes[outcome].push(index);
    return outcome;
  }

  /** Reads the keys of the writes that have been noted so far. */
  async count(link: DemoLink): Promise<Omit<DemoCount, "atMs">> {
    const answered = [...this.#indexes.answered];
    const unknown = [...this.#indexes.unknown];
    const { found, missing, errors } = await this.#read(link, answered);
    return {
      answered: answered.length,
      found,
      lost: missing.length,
      lostKeys: missing.slice(0, LOST_KEYS_SHOWN).map(demoKey),
      unread: errors.length,
      readError: errors[0],
      unknown: unknown.length,
      unknownFound: (await this.#read(link, unknown)).found,
    };
  }

  #valueOf(index: number): string {
    return `write ${index} of load ${this.#loadId}`;
  }

  async #read(link: DemoLink, indexes: readonly number[]) {
    let found = 0;
    const missing: number[] = [];
    const errors: string[] = [];
    for (let start = 0; start < indexes.length; start += READS_PER_BATCH) {
      const batch = indexes.slice(start, start + READS_PER_BATCH);
      // One failed read can take seconds, so the count ends with the first batch that has one.
      const reads = batch.map((index) => ["GET", demoKey(index)]);
      const replies = errors.length > 0 ? [] : await link.ask(reads);
      for (const [at, index] of batch.entries()) {
        const reply = replies[at];
        if (reply === this.#valueOf(index)) found++;
        else if (reply === undefined) errors.push(NO_REPLY);
        else if (isFailure(reply)) errors.push(reply.message);
        else missing.push(index);
      }
    }
    return { found, missing, errors };
  }
}

/** WRONGTYPE is no failure: it shows that the value is gone. */
function isFailure(reply: ReplyValue): reply is Error {
  return reply instanceof Error && !reply.message.startsWith("WRONGTYPE");
}
