/** The payloads that MIGRATE sends. */

import type { CommandContext } from "../../execution/handler.ts";
import { type Crc64, crc64 } from "../../rdb/crc64.ts";
import {
  oldestDialect,
  type RdbDialect,
  type RdbFeature,
  VALKEY_9,
} from "../../rdb/rdb-dialects.ts";
import { footerOf, RdbWriter } from "../../rdb/rdb-writer.ts";
import type { Job, Outlet, Steps } from "../../store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../store/jobs/jobs.ts";
import type { Store } from "../../store/store.ts";
import { jobSteps } from "../shared/long-replies.ts";
import { factsOf } from "./value-codecs.ts";
import { featuresOf, type ValueFacts, ValueWriter } from "./value-writer.ts";

const PIECE_BYTES = 128 * 1024;

export interface KeyPayload {
  readonly key: Buffer;
  readonly expiry: number;
  /** The argument of RESTORE, as of the current run of the unit. */
  readonly ttl: number;
  readonly features: readonly RdbFeature[];
  /** The payload in each version that has all of the value, in pieces. The target gets the next one if it refuses a version. */
  readonly forms: readonly (readonly Buffer[])[];
  /** Differs if the value does. */
  readonly digest: bigint;
}

/** Valkey has a version of its own for fields that expire. */
function dialectsOf(features: readonly RdbFeature[]): RdbDialect[] {
  const isForValkey = features.includes("field-expiries");
  return isForValkey ? [oldestDialect(features), VALKEY_9] : [oldestDialect(features)];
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
      const features = yield* featuresOf(store, job, facts);
      const forms: Buffer[][] = [];
      for (const dialect of dialectsOf(features))
        forms.push(yield* payloadIn(store, job, facts, dialect));
      let digest = 0n;
      for (const piece of forms[0]!) {
        digest = Bun.hash.xxHash64(piece, digest);
        yield;
      }
      payloads.push({ key, expiry: facts.expiry, features, forms, digest });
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
