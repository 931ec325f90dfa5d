/**
 * SORT and SORT_RO (https://redis.io/docs/latest/commands/sort/): the elements of a list, set or sorted set, sorted by
 * themselves or by the values of other keys.
 */

import { CommandError } from "../../base/reply-errors.ts";
import { keySlotOf } from "../../base/slots/slot.ts";
import { Collation } from "../../base/text/collation.ts";
import { doubleAt } from "../../base/text/double.ts";
import { integerArgument, isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import { IN_SCRIPT } from "../../execution/scripts/script-run.ts";
import { noteSeveralSlots } from "../../execution/statistics/sharding-obstacles.ts";
import { commandNamed } from "../../execution/table/command-table.ts";
import { ListBuilder } from "../../store/jobs/builders.ts";
import { ELEMENT_BYTES } from "../../store/jobs/copy.ts";
import { type ElementSink, JobElement, Relay } from "../../store/jobs/element.ts";
import { ElementSorter, type TextOrder } from "../../store/jobs/element-sorter.ts";
import type { Job, Outlet, Steps } from "../../store/jobs/job.ts";
import type { Store } from "../../store/store.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { collectionKeysFit } from "../shared/collection-arguments.ts";
import {
  type IndexRange,
  type JobSource,
  openSource,
  readSource,
  type SourceElements,
  showElement,
  sourceAt,
} from "../shared/job-sources.ts";
import { jobSteps, keyAt, LongReply } from "../shared/long-replies.ts";
import { SortLookups, STAR } from "./sort-lookups.ts";

const NOT_NUMBERS = new CommandError("ERR One or more scores can't be converted into double");
/** Redis trusts the slot of a pattern that has no wildcard or escape up to the end of its tag, or none at all. */
const FIXED_SLOT = /^[^*?[\\{]*\{[^*?[\\}]+\}|^[^*?[\\]*$/;
const DENIED_BY_ACL = "option of SORT denied due to insufficient ACL permissions.";
const CONTENTS = [PageContent.LIST, PageContent.SET, PageContent.SORTED_SET];
const NO_BYTES = Buffer.alloc(0);
/** So many bytes of a text are compared as one number. */
const ORDER_BYTES = 6;
/** Each write of the server is compared with the prefixes. With more patterns the job guards all keys. */
const PREFIXES_MAX = 256;

interface Options {
  isDescending: boolean;
  isAlphabetic: boolean;
  offset: number;
  /** Negative: all. */
  count: number;
  /** The pattern that names the value to sort by; undefined: the element itself. */
  by: Buffer | undefined;
  readonly get: Buffer[];
  /** Index of the argument that names the key to store to; 0: none. */
  target: number;
  /** The key slot of the sorted key, once a pattern has needed it. */
  keySlot: number | undefined;
}

interface Sorting {
  readonly store: Store;
  readonly source: JobSource;
  readonly options: Options;
  readonly isInScript: boolean;
  /** The name of the locale for ALPHA. */
  readonly locale: string;
}

/** Takes the values of the result; undefined stands for one that GET has not found. */
type Output = (value: JobElement | undefined) => void;

/** Reads an option that has no value. Returns whether the argument at `index` is one. */
const readFlag = ({ request }: CommandContext, options: Options, index: number): boolean => {
  if (isWord(request, index, "asc")) options.isDescending = false;
  else if (isWord(request, index, "desc")) options.isDescending = true;
  else if (isWord(request, index, "alpha")) options.isAlphabetic = true;
  else return false;
  return true;
};

const readLimit = ({ request }: CommandContext, options: Options, index: number) => {
  options.offset = integerArgument(request, index + 1);
  options.count = integerArgument(request, index + 2);
  const isValid = !Number.isNaN(options.offset) && !Number.isNaN(options.count);
  return isValid ? index + 3 : "ERR value is not an integer or out of range";
};

const readsAllKeys = ({ client: { user }, request }: CommandContext, mayStore: boolean): boolean =>
  user.isUnrestricted || user.readsAllKeysIn(commandNamed(mayStore ? "sort" : "sort_ro")!, request);

/** Whether all keys that the pattern at `index` can name are in the slot of the sorted key. */
const staysInSlot = (
  { request, store }: CommandContext,
  options: Options,
  index: number,
): boolean => {
  const slotOf = (name: string) =>
    keySlotOf(Buffer.from(name, "latin1"), 0, name.length, store.slotHash);
  const pattern = request.latin1(index);
  if (pattern === "#") return true;
  options.keySlot ??= slotOf(request.latin1(1));
  return FIXED_SLOT.test(pattern) && slotOf(pattern) === options.keySlot;
};

/** Returns the error of a sharded cluster for the pattern at `index`, which a plain cluster counts instead. */
const refusalOfSlots = (
  context: CommandContext,
  options: Options,
  option: "BY" | "GET",
  index: number,
): string | undefined => {
  const { server, client } = context;
  if (server.cluster === undefined || staysInSlot(context, options, index)) return undefined;
  noteSeveralSlots(client);
  if (shardedCluster(server) === undefined) return undefined;
  return server.config.isRedis74
    ? `ERR ${option} option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.`
    : `ERR ${option} option of SORT denied in cluster mode.`;
};

/** Reads the option at `index`. Returns the index behind it, or the error. */
const readOption = (
  context: CommandContext,
  mayStore: boolean,
  options: Options,
  index: number,
): number | string => {
  const { request } = context;
  if (readFlag(context, options, index)) return index + 1;
  const values = request.count - index - 1;
  if (values >= 2 && isWord(request, index, "limit")) return readLimit(context, options, index);
  if (values === 0) return SYNTAX_ERROR;
  let refusal: string | undefined;
  const refusalOfPattern = (option: "BY" | "GET") =>
    refusalOfSlots(context, options, option, index + 1) ??
    (readsAllKeys(context, mayStore) ? undefined : `ERR ${option} ${DENIED_BY_ACL}`);
  if (mayStore && isWord(request, index, "store")) {
    options.target = index + 1;
  } else if (isWord(request, index, "by")) {
    options.by = Buffer.from(request.latin1(index + 1), "latin1");
    if (options.by.includes(STAR)) refusal = refusalOfPattern("BY");
  } else if (isWord(request, index, "get")) {
    refusal = refusalOfPattern("GET");
    options.get.push(Buffer.from(request.latin1(index + 1), "latin1"));
  } else return SYNTAX_ERROR;
  return refusal ?? index + 2;
};

/** Returns the options of the request, or the error. */
const optionsOf = (context: CommandContext, mayStore: boolean): Options | string => {
  const options: Options = {
    isDescending: false,
    isAlphabetic: false,
    offset: 0,
    count: -1,
    by: undefined,
    get: [],
    target: 0,
    keySlot: undefined,
  };
  for (let index = 2; index < context.request.count;) {
    const next = readOption(context, mayStore, options, index);
    if (typeof next === "string") return next;
    index = next;
  }
  return options;
};

/** Returns the number by which a text is sorted first. */
const orderOf = (bytes: Uint8Array, from: number, to: number, isAlphabetic: boolean): number => {
  if (isAlphabetic) {
    let order = 0;
    for (let at = from; at < from + ORDER_BYTES; at++)
      order = order * 256 + (at < to ? bytes[at]! : 0);
    return order;
  }
  const weight = doubleAt(bytes as Buffer, from, to);
  if (Number.isNaN(weight)) throw NOT_NUMBERS;
  return weight;
};

/** Returns undefined if bytes are compared. As in Redis, a stored result never depends on the locale. */
const textOrderOf = ({ options, locale }: Sorting): TextOrder | undefined => {
  const collation = options.isAlphabetic && options.target === 0 ? Collation.of(locale) : undefined;
  if (collation === undefined) return undefined;
  const textOf: TextOrder["textOf"] =
    options.by === undefined
      ? ({ valueBytes, valueFrom, valueTo }) => collation.textOf(valueBytes, valueFrom, valueTo)
      : ({ bytes, from, to }) => collation.textOf(bytes, from, to);
  return { textOf, compare: collation.compare };
};

/** Passes on a range of the sorted elements. In the sorter an element is the value, and the name is the text of BY … ALPHA. */
function* sorted(job: Job, sorting: Sorting, range: IndexRange, sink: ElementSink): Steps {
  const { store, source, options } = sorting;
  const { by, isAlphabetic, isDescending } = options;
  const textOrder = textOrderOf(sorting);
  const sorter = new ElementSorter(job, isDescending, textOrder);
  const orderAt = textOrder === undefined ? orderOf : () => 0;
  const entry = new JobElement();
  const addPlain = ({ bytes, from, to }: JobElement): void => {
    entry.order = orderAt(bytes, from, to, isAlphabetic);
    sorter.add(entry.setValue(bytes, from, to));
  };
  const addWeighed = ({ bytes, from, to }: JobElement, text: JobElement | undefined): void => {
    const missing = isAlphabetic ? -1 : 0;
    entry.order = text ? orderAt(text.bytes, text.from, text.to, isAlphabetic) : missing;
    if (isAlphabetic && text) entry.setName(text.bytes, text.from, text.to);
    else entry.setName(NO_BYTES, 0, 0);
    sorter.add(entry.setValue(bytes, from, to));
  };
  const lookups = by && new SortLookups(job, store, [by], sorter, addWeighed);
  yield* readSource(job, source, lookups ?? new Relay(sorter, addPlain));
  if (lookups) yield* lookups.flush();
  const element = new JobElement();
  let rank = 0;
  const pass = ({ valueBytes, valueFrom, valueTo }: JobElement): void => {
    if (rank++ >= range.from) sink.add(element.setName(valueBytes, valueFrom, valueTo));
  };
  yield* sorter.drain(new Relay(sink, pass), range.to);
}

/** Passes on the elements that LIMIT chooses, in the order that the options ask for. */
const chosen = (job: Job, sorting: Sorting, sink: ElementSink): Steps => {
  const { source, options } = sorting;
  const from = Math.min(source.count, Math.max(0, options.offset));
  const to = options.count < 0 ? source.count : Math.min(source.count, from + options.count);
  // BY with a pattern that names no key means: do not sort.
  if (options.by === undefined || options.by.includes(STAR))
    return sorted(job, sorting, { from, to }, sink);
  const isSet = source.content === PageContent.SET;
  if (isSet && (options.target !== 0 || sorting.isInScript)) {
    // A set has no order of its own, and what is stored, or a script sees, must not depend on chance.
    const alphabetic = { ...options, by: undefined, isAlphabetic: true };
    return sorted(job, { ...sorting, options: alphabetic }, { from, to }, sink);
  }
  if (isSet || !options.isDescending) return readSource(job, source, sink, { from, to });
  const element = new JobElement();
  const visit = (elements: SourceElements, index: number): void =>
    sink.add(showElement(elements, source.count - 1 - index, element));
  return job.each({ from, to, open: () => openSource(job, source), visit }, sink);
};

/** Passes on the values that GET names for each chosen element, or the elements themselves. */
function* values(job: Job, sorting: Sorting, outlet: Outlet, output: Output): Steps {
  const { store, source, options } = sorting;
  yield* job.reserve(source.size * ELEMENT_BYTES);
  if (options.get.length === 0) return yield* chosen(job, sorting, new Relay(outlet, output));
  const lookups = new SortLookups(job, store, options.get, outlet, (_, value) => output(value));
  yield* chosen(job, sorting, lookups);
  yield* lookups.flush();
}

function* replied(job: Job, sorting: Sorting, protocol: 2 | 3) {
  const long = new LongReply(job, protocol);
  yield* values(job, sorting, long, (value) => {
    if (value === undefined) long.writer.nullBulk();
    else long.writer.bulk(value.bytes, value.from, value.to);
    long.count++;
  });
  return long;
}

function* stored(job: Job, sorting: Sorting) {
  const list = new ListBuilder(job);
  const empty = new JobElement();
  yield* values(job, sorting, list, (value) => list.add(value ?? empty));
  return yield* list.finish();
}

function* run(context: CommandContext, options: Options): Steps {
  const { store, reply } = context;
  const { protocol } = reply;
  const source = sourceAt(context, 1, CONTENTS);
  const isInScript = context.client.transaction === IN_SCRIPT;
  const locale =
    options.isAlphabetic || isInScript ? context.server.config.get("locale-collate") : "";
  const sorting = { store, source, options, isInScript, locale };
  const patterns = [options.by ?? NO_BYTES, ...options.get].filter((each) => each.includes(STAR));
  const plan = {
    sources: [source.key],
    prefixes:
      patterns.length > PREFIXES_MAX
        ? [NO_BYTES]
        : patterns.map((pattern) => pattern.subarray(0, pattern.indexOf(STAR))),
    size: source.size * (1 + options.get.length),
  };
  if (options.target === 0) {
    const long = yield* jobSteps(context, {
      ...plan,
      steps: (job) => replied(job, sorting, protocol),
    });
    reply.array(long.count);
    long.appendTo(reply);
    return;
  }
  const target = keyAt(context, options.target);
  const list = yield* jobSteps(context, { ...plan, target, steps: (job) => stored(job, sorting) });
  list.save(0);
  reply.integer(list.count);
}

const sort = (mayStore: boolean): Handler =>
  function* (context) {
    if (!collectionKeysFit(context, 1, 2)) return;
    const options = optionsOf(context, mayStore);
    if (typeof options === "string") context.reply.error(options);
    else if (collectionKeysFit(context, options.target, options.target + 1))
      yield* run(context, options);
  };

export const SORT_HANDLERS: Handlers = { sort: sort(true), sort_ro: sort(false) };
