/** The payloads that MIGRATE sends. */

import type { CommandContext } from "../../execution/handler.ts";
import { type Crc64, crc64 } from "../../rdb/crc64.ts";
import {
  type RdbDialect,
  REDIS_70,
  REDIS_72,
  REDIS_74,
  REDIS_86,
  VALKEY_9,
} from "../../rdb/rdb-dialects.ts";
import { footerOf, RdbWriter } from "../../rdb/rdb-writer.ts";
import type { Job, Outlet, Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import type { Store } from "../../store/store.ts";
import { jobSteps } from "../shared/long-replies.ts";
import { dialectOf } from "./collection-payloads.ts";
import { factsOf } from "./value-codecs.ts";
import { type ValueFacts, ValueWriter } from "./value-writer.ts";

const PIECE_BYTES = 128 * 1024;

export interface KeyPayload {
  readonly key: Buffer;
  readonly expiry: number;
  /** The argument of RESTORE, as of the current run of the unit. */
  readonly ttl: number;
  readonly hasFieldExpiries: boolean;
  /** The payload in each version that has all of the value, in pieces. The target gets the next one if it refuses a version. */
  readonly forms: readonly (readonly Buffer[])[];
  /** Differs if the value does. */
  readonly digest: bigint;
}

/** The expiries of fields are never left out, whatever `redis-compatibility` says. */
function dialectsOf(context: CommandContext, facts: ValueFacts): RdbDialect[] {
  if (facts.fieldExpiry !== 0) return [REDIS_74, VALKEY_9];
  if (facts.hasProducers) return [REDIS_86, REDIS_72, REDIS_70];
  return [...new Set([dialectOf(context, facts), REDIS_70])];
}

function* payloadIn(store: Store, job: Job, facts: ValueFacts, dialect: RdbDialect) {
  const writer = new RdbWriter(undefined, job.parts.account.holderBytesMax);
  const pieces: Buffer[] = [];
  let crc: Crc64 | undefined;
  const outlet: Outlet = {
    get isFull() {
      return writer.byteLength >= PIECE_BYTES;
    },
    *flush() {
      const piece = Buffer.from(writer.take());
      job.use(piece.length);
      pieces.push(piece);
      crc = crc64(piece, crc);
      yield;
    },
  };
  const values = new ValueWriter({ store, job, writer, outlet, dialect });
  writer.byte(values.typeOf(facts));
  yield* values.write(facts);
  yield* outlet.flush();
  return [...pieces, footerOf(crc!, dialect.version)];
}

/** Returns the payloads of the keys that exist. A later run of the unit gets the same ones again, unless a key was written. */
export function* payloadsOf(context: CommandContext, keys: readonly Buffer[]): Steps<KeyPayload[]> {
  const { store } = context;
  function* steps(job: Job): Steps<Omit<KeyPayload, "ttl">[]> {
    const payloads = [];
    for (const key of keys) {
      let facts: ValueFacts | undefined;
      yield () => {
        job.select(key);
        facts = factsOf(store, key);
      };
      if (facts === undefined) continue;
      const { expiry, fieldExpiry } = facts;
      const forms: Buffer[][] = [];
      for (const dialect of dialectsOf(context, facts))
        forms.push(yield* payloadIn(store, job, facts, dialect));
      let digest = 0n;
      for (const piece of forms[0]!) {
        digest = Bun.hash.xxHash64(piece, digest);
        yield;
      }
      payloads.push({ key, expiry, hasFieldExpiries: fieldExpiry !== 0, forms, digest });
    }
    return payloads;
  }
  if (keys.length === 0) return [];
  const payloads = yield* jobSteps(context, { sources: keys, size: LONG_ELEMENTS, steps });
  return payloads.map((payload) => ({
    ...payload,
    ttl:
      payload.expiry === 0
        ? 0
        : Math.max(1, store.pipeline.time.toDuration(payload.expiry - store.nowMs)),
  }));
}
