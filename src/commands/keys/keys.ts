/**
 * Commands for keys of any type: DEL, UNLINK, EXISTS, TOUCH, TYPE, RENAME, RENAMENX, COPY, MOVE.
 *
 * Hot: del and countKeys.
 */

import { RecordType } from "../../base/record/record.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { isTemporaryKey } from "../../base/temporary-keys.ts";
import { isSameKey, isWord, keysFit, SYNTAX_ERROR, selectKey } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import { copyPlan } from "../../store/jobs/copy.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { valueTypeOf } from "../../store/keyspace/value-types.ts";
import { PageContent } from "../../store/types/collections/page.ts";
import { SYNC_BYTES_MAX } from "../../store/types/strings/values.ts";
import { jobSteps, keyAt } from "../shared/long-replies.ts";
import { findAnyForRead } from "../shared/lookups.ts";
import { rulesAt } from "../shared/series-links.ts";
import { databaseArgument, refuseInCluster, requireDatabase } from "./database-argument.ts";

const NO_SUCH_KEY = "ERR no such key";
const SAME_KEY = "ERR source and destination objects are the same";

const del = (context: CommandContext): void => {
  const { store, request, reply } = context;
  if (!keysFit(context, 1, request.count, 1)) return;
  let removed = 0;
  for (let index = 1; index < request.count; index++) {
    store.select(request.bytes, request.starts[index]!, request.ends[index]!);
    if (store.remove()) removed++;
  }
  reply.integer(removed);
};

/** EXISTS and TOUCH. A key that the request names twice counts twice. */
const countKeys = (context: CommandContext, isUse: boolean): void => {
  context.store.uses?.begin(isUse);
  const { store, request, reply } = context;
  if (!keysFit(context, 1, request.count, 1)) return;
  let found = 0;
  for (let index = 1; index < request.count; index++) {
    store.select(request.bytes, request.starts[index]!, request.ends[index]!);
    if (findAnyForRead(context)) found++;
  }
  reply.integer(found);
};

const type = (context: CommandContext): void => {
  context.store.uses?.begin(false);
  if (!selectKey(context, 1)) return;
  const { store, reply } = context;
  reply.simple(findAnyForRead(context) ? valueTypeOf(store.collectionContent).name : "none");
};

/** Whether the found string has to be copied by a job. The strings of one unit are all in memory at once. */
const isTooLongToBuffer = ({ store }: CommandContext): boolean => {
  const { length } = store.strings;
  return length > store.valueBytesMax || (length > SYNC_BYTES_MAX && store.jobs.mustStage());
};

/**
 * Copies the value and the expiry from the key at argument 1 to the one at argument `target` in `database`. No key is selected afterwards.
 * REQUIRES: the key at argument 1 exists.
 */
function* copyKey(context: CommandContext, target: number, database: number): Steps {
  const { store } = context;
  const { found, strings, database: own } = store;
  selectKey(context, 1);
  store.findAny();
  const { type, expiry } = found;
  const targetSpace = store.databases.spaceOf(database);
  try {
    if (type === RecordType.PACKED) {
      store.copyPacked(keyAt(context, target), targetSpace);
    } else if (type === RecordType.PAGED || isTooLongToBuffer(context)) {
      const plan = copyPlan(found, keyAt(context, 1), keyAt(context, target));
      (yield* jobSteps(context, { ...plan, targetSpace })).save(expiry);
    } else {
      const pieces = strings.pieces();
      store.database = database;
      selectKey(context, target);
      strings.putPieces(pieces, expiry);
    }
  } finally {
    // A refusal must leave the command's database selected, too.
    store.database = own;
  }
}

const existsIn = ({ store, request }: CommandContext, index: number, database: number): boolean =>
  store.inDatabase(database, () => {
    store.select(request.bytes, request.starts[index]!, request.ends[index]!);
    return store.findAny();
  });

function* renameKey(context: CommandContext, isRefusedIfTaken: boolean): Steps {
  const { store, request, reply } = context;
  if (!keysFit(context, 1, 3, 1)) return;
  store.select(request.bytes, request.starts[1]!, request.ends[1]!);
  if (!store.findAny()) {
    reply.error(NO_SUCH_KEY);
    return;
  }
  const isSeries = store.collectionContent === PageContent.SERIES;
  if (isSameKey(context, 1, 2)) {
    if (isRefusedIfTaken) reply.integer(0);
    else reply.ok();
    return;
  }
  if (isRefusedIfTaken) {
    store.select(request.bytes, request.starts[2]!, request.ends[2]!);
    if (store.findAny()) {
      reply.integer(0);
      return;
    }
  }
  yield* copyKey(context, 2, store.database);
  if (isSeries) rulesAt(context, 1).passTo(request.latin1(2));
  store.select(request.bytes, request.starts[1]!, request.ends[1]!);
  store.remove();
  if (isRefusedIfTaken) reply.integer(1);
  else reply.ok();
}

/** Reads the options of COPY. `replaces` says whether REPLACE is among them. */
const copyOptions = (context: CommandContext): { database: number; replaces: boolean } => {
  const { store, request } = context;
  let replaces = false;
  let { database } = store;
  for (let index = 3; index < request.count; index++) {
    if (isWord(request, index, "replace")) {
      replaces = true;
    } else if (isWord(request, index, "db") && index + 1 < request.count) {
      database = databaseArgument(context, ++index);
      requireDatabase(context, database);
    } else {
      throw new CommandError(SYNTAX_ERROR);
    }
  }
  if (database !== 0) refuseInCluster(context, "Copying to another database");
  return { database, replaces };
};

function* copy(context: CommandContext): Steps {
  const { store, request, reply } = context;
  if (!keysFit(context, 1, 3, 1)) return;
  const { database, replaces } = copyOptions(context);
  if (database === store.database && isSameKey(context, 1, 2)) throw new CommandError(SAME_KEY);
  store.select(request.bytes, request.starts[1]!, request.ends[1]!);
  const exists = findAnyForRead(context);
  const isSeries = exists && store.collectionContent === PageContent.SERIES;
  if (!exists || (!replaces && existsIn(context, 2, database))) {
    reply.integer(0);
    return;
  }
  yield* copyKey(context, 2, database);
  // An import builds a large series under another name, and publishes it with its links by COPY.
  if (isSeries && !(context.client.isFeed && isTemporaryKey(keyAt(context, 1))))
    store.inDatabase(database, () => rulesAt(context, 2).change({ source: undefined, rules: [] }));
  reply.integer(1);
}

function* move(context: CommandContext): Steps {
  const { store, reply } = context;
  refuseInCluster(context, "MOVE");
  const database = databaseArgument(context, 2);
  requireDatabase(context, database);
  if (database === store.database) throw new CommandError(SAME_KEY);
  if (!selectKey(context, 1)) return;
  if (!store.findAny() || existsIn(context, 1, database)) {
    reply.integer(0);
    return;
  }
  yield* copyKey(context, 1, database);
  selectKey(context, 1);
  store.remove();
  reply.integer(1);
}

export const KEY_HANDLERS: Handlers = {
  del,
  unlink: del,
  exists: (context) => countKeys(context, false),
  touch: (context) => countKeys(context, true),
  type,
  rename: (context) => renameKey(context, false),
  renamenx: (context) => renameKey(context, true),
  copy,
  move,
};
