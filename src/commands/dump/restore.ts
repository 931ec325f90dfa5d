/** RESTORE: a value from the bytes that DUMP of Redis, Valkey or dkv has made. */

import { assert } from "../../base/assert.ts";
import { EXPIRY_MAX } from "../../base/record/record.ts";
import { CommandError } from "../../base/reply-errors.ts";
import {
  integerArgument,
  isWord,
  NOT_AN_INTEGER,
  PX,
  PXAT,
  SYNTAX_ERROR,
  timeArgument,
} from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { admitWork } from "../../execution/working-memory.ts";
import { CHECKSUM_BYTES, FOOTER_BYTES, isFooterRight, RdbType } from "../../rdb/rdb-reader.ts";
import { readPayload } from "../../rdb/rdb-values.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import { SYNC_BYTES_MAX } from "../../store/types/strings/values.ts";
import { reselect, selectCollection } from "../shared/collection-arguments.ts";
import { jobSteps, keyAt } from "../shared/long-replies.ts";
import { refuseDistantRule, slotHashOfLinks } from "../shared/series-links.ts";
import { lengthMax, tooLong } from "../shared/string-length.ts";
import { view } from "./collection-payloads.ts";
import { admitterOf } from "./collection-restore.ts";
import { checksumOf } from "./dump.ts";
import { BEING_SENT, isBeingSent } from "./migration.ts";
import { type BuiltValue, inputOf } from "./value-codecs.ts";

const BUSY_KEY = "BUSYKEY Target key name already exists.";
const INVALID_TTL = "ERR Invalid TTL value, must be >= 0";
const INVALID_IDLETIME = "ERR Invalid IDLETIME value, must be >= 0";
const INVALID_FREQ = "ERR Invalid FREQ value, must be >= 0 and <= 255";
const NOT_INTACT = "ERR DUMP payload version or checksum are wrong";
const FREQ_MAX = 255;
/** The work for a byte of a time series, in elements: it may stand for hundreds of samples. */
const SERIES_BYTE_WORK = 16;

interface RestoreOptions {
  readonly replaces: boolean;
  readonly isAbsolute: boolean;
}

/** The error that the value of IDLETIME or FREQ is. */
const useError = (value: number, word: string): string | undefined => {
  if (Number.isNaN(value)) return NOT_AN_INTEGER;
  if (word === "freq") return value < 0 || value > FREQ_MAX ? INVALID_FREQ : undefined;
  return value < 0 ? INVALID_IDLETIME : undefined;
};

/** The options of RESTORE; a text: the error that they are. What they say of the key's last use has no effect. */
const restoreOptions = ({ request }: CommandContext): RestoreOptions | string => {
  const options = { replaces: false, isAbsolute: false };
  let use: string | undefined;
  for (let index = 4; index < request.count; index++) {
    if (isWord(request, index, "replace")) options.replaces = true;
    else if (isWord(request, index, "absttl")) options.isAbsolute = true;
    else {
      const word = ["idletime", "freq"].find((each) => isWord(request, index, each));
      const isOther = use !== undefined && use !== word;
      if (word === undefined || isOther || index + 1 === request.count) return SYNTAX_ERROR;
      use = word;
      const error = useError(integerArgument(request, ++index), word);
      if (error !== undefined) return error;
    }
  }
  return options;
};

/** Whether the payload ends as it has to. */
function* isIntact(context: CommandContext, payload: Buffer): Steps<boolean> {
  if (payload.length < FOOTER_BYTES) return false;
  const covered = payload.subarray(0, -CHECKSUM_BYTES);
  return isFooterRight(payload.subarray(-FOOTER_BYTES), yield* checksumOf(context, [covered]));
}

const checkLength = (context: CommandContext, bytes: number): void => {
  if (bytes > lengthMax(context)) throw new CommandError(tooLong(context, bytes));
};

/** Before a string of the payload is decompressed. */
const admitText = (context: CommandContext, bytes: number): void => {
  checkLength(context, bytes);
  if (bytes > SYNC_BYTES_MAX) admitWork(context, bytes);
};

const restoreString = (context: CommandContext, payload: Buffer): BuiltValue => {
  const value = readPayload(payload, (bytes) => admitText(context, bytes));
  assert(value.type === "string", "the payload of a string holds a string");
  return { save: (expiry) => context.store.strings.put(value.text, 0, value.text.length, expiry) };
};

function* restoreElements(context: CommandContext, borrowed: Buffer): Steps<BuiltValue> {
  const { store, request } = context;
  const { expiryMs } = store;
  // A request without large arguments is only borrowed.
  const payload = request.large.length > 0 ? borrowed : Buffer.from(borrowed);
  function* steps(job: Job): Steps<BuiltValue> {
    const admit = admitterOf(job, (bytes) => checkLength(context, bytes));
    const value = readPayload(payload, admit);
    assert(value.type !== "string", "only the payload of a string holds a string");
    const source = { byteLength: payload.length, readAgain: () => readPayload(payload, admit) };
    return yield* inputOf(value).restore({ store, job, expiryMs }, value, source);
  }
  const isSeries = payload[0] === RdbType.MODULE && readPayload(payload).type === "time series";
  // A compressed payload may have more elements than bytes.
  const size = payload.length * (isSeries ? SERIES_BYTE_WORK : 1);
  return yield* jobSteps(context, { sources: [], target: keyAt(context, 1), size, steps });
}

function* restore(context: CommandContext): Steps {
  if (!selectCollection(context, 1)) return;
  const { store, request, reply } = context;
  const options = restoreOptions(context);
  if (typeof options === "string") {
    reply.error(options);
    return;
  }
  if (!options.replaces && store.findAny()) {
    reply.error(BUSY_KEY);
    return;
  }
  const ttl = integerArgument(request, 2);
  if (Number.isNaN(ttl) || ttl < 0) {
    reply.error(ttl < 0 ? INVALID_TTL : NOT_AN_INTEGER);
    return;
  }
  const payload = view(request.bytes, request.starts[3]!, request.ends[3]!);
  if (!(yield* isIntact(context, payload))) {
    reply.error(NOT_INTACT);
    return;
  }
  const time = timeArgument(context, 2, options.isAbsolute ? PXAT : PX);
  const expiry = ttl === 0 ? 0 : Math.min(time, EXPIRY_MAX);
  const isString = payload[0] === RdbType.STRING;
  const value = isString
    ? restoreString(context, payload)
    : yield* restoreElements(context, payload);
  reselect(context, 1);
  // That MIGRATE would then delete the key.
  if (isBeingSent(context)) throw BEING_SENT;
  // It may have expired on its way here.
  if (expiry !== 0 && expiry <= store.expiryMs) store.remove();
  else value.save(expiry);
  // An import has asked its operator before it sends such a rule.
  if (payload[0] === RdbType.MODULE && slotHashOfLinks(context) && !context.client.isFeed)
    refuseDistantRule(context, 1);
  reply.ok();
}

export const RESTORE_HANDLERS: Handlers = { restore, "restore-asking": restore };
