/**
 * MIGRATE (https://redis.io/docs/latest/commands/migrate/). Other clients continue while it waits for the target.
 *
 *     run: payloads of the keys ─► does the target have exactly these? ─ yes ─► delete them, reply
 *      ▲                                      │ no
 *      └── the unit waits: RESTORE there ◄────┘
 *
 * So a key is deleted only in a run that has seen the value and expiry which the target has confirmed. A key that was written
 * meanwhile is sent again, with REPLACE; one that was deleted is deleted there. The payloads are made by a job, whose later attempts
 * hold writers of the keys back for a moment: a busy key gets its turn. All this holds within EXEC and scripts, too.
 */
import { KEY_BYTES_MAX } from "../../base/record/record.ts";
import { CommandError } from "../../base/reply-errors.ts";
import {
  integerArgument,
  isWord,
  KEY_TOO_LONG,
  NOT_AN_INTEGER,
  SYNTAX_ERROR,
} from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { MigrateTarget } from "../../execution/other-servers.ts";
import { MIGRATE_OPTIONS } from "../../execution/table/command-keys.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { Postponed } from "../../store/units/interrupt.ts";
import { keyAt } from "../shared/long-replies.ts";
import { payloadsOf } from "./migrate-payloads.ts";
import { type MigrateCommand, Migration } from "./migration.ts";

const KEY_NOT_EMPTY =
  "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string";
const KEEPS_CHANGING =
  "ERR other clients keep changing a key, or this transaction writes the current time into it. All keys stay here, and the target may have earlier values: repeat the command by itself, with REPLACE";
const DEFAULT_TIMEOUT_MS = 1000;
/** The longest time that a timer can hold. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;
const SENDINGS_MAX = 6;
const FIRST_OPTION = 6;

interface MigrateOptions {
  copies: boolean;
  replaces: boolean;
  auth: string[];
  /** The keys are arguments [firstKey, endKey). */
  firstKey: number;
  endKey: number;
}

function optionsOf({ request }: CommandContext): MigrateOptions {
  const options: MigrateOptions = {
    copies: false,
    replaces: false,
    auth: [],
    firstKey: 3,
    endKey: 4,
  };
  for (let index = FIRST_OPTION; index < request.count; index++) {
    const authWords = MIGRATE_OPTIONS.get(request.latin1(index).toLowerCase());
    if (isWord(request, index, "copy")) options.copies = true;
    else if (isWord(request, index, "replace")) options.replaces = true;
    else if (authWords !== undefined && index + authWords < request.count) {
      const words = Array.from({ length: authWords }, () => request.latin1(++index));
      // As in Redis, a later AUTH keeps the user of AUTH2.
      options.auth = [...options.auth.slice(0, -1), ...words].slice(-2);
    } else if (!isWord(request, index, "keys")) throw new CommandError(SYNTAX_ERROR);
    else if (request.byteLength(3) > 0) throw new CommandError(KEY_NOT_EMPTY);
    else return { ...options, firstKey: index + 1, endKey: request.count };
  }
  return options;
}

function commandOf(context: CommandContext): MigrateCommand & { readonly copies: boolean } {
  const { request, store } = context;
  if (request.large.length > 0) throw new CommandError(KEY_TOO_LONG);
  const { copies, replaces, auth, firstKey, endKey } = optionsOf(context);
  const timeoutMs = integerArgument(request, 5);
  if (Number.isNaN(timeoutMs) || Number.isNaN(integerArgument(request, 4)))
    throw new CommandError(NOT_AN_INTEGER);
  const keys = new Map<string, Buffer>();
  for (let index = firstKey; index < endKey; index++) {
    if (request.byteLength(index) > KEY_BYTES_MAX) throw new CommandError(KEY_TOO_LONG);
    keys.set(request.latin1(index), keyAt(context, index));
  }
  const target: MigrateTarget = {
    host: request.latin1(1),
    port: Number.parseInt(request.latin1(2), 10),
    auth,
    database: request.latin1(4),
    timeoutMs: timeoutMs <= 0 ? DEFAULT_TIMEOUT_MS : Math.min(timeoutMs, TIMEOUT_MS_MAX),
  };
  return { target, keys: [...keys.values()], space: store.space, copies, replaces };
}

function* migrate(context: CommandContext): Steps {
  const { store, reply, client } = context;
  const command = commandOf(context);
  const migration = Migration.of(context, command);
  const payloads = yield* payloadsOf(context, command.keys);
  // A COPY by itself has taken effect when it read the keys. The other commands of a transaction see this run's values.
  const isCopied = command.copies && migration.hasSent && client.transaction === undefined;
  if (!isCopied && migration.isDue(payloads)) {
    if (migration.sendingCount === SENDINGS_MAX) throw new CommandError(KEEPS_CHANGING);
    throw new Postponed(migration.send(payloads));
  }
  for (const payload of command.copies ? [] : payloads) {
    if (!migration.hasDelivered(payload)) continue;
    store.select(payload.key, 0, payload.key.length);
    if (store.remove()) store.announce("del");
  }
  if (migration.error !== undefined) reply.error(migration.error);
  else if (payloads.length === 0 && !isCopied) reply.simple("NOKEY");
  else reply.ok();
}

export const MIGRATE_HANDLERS: Handlers = { migrate };
