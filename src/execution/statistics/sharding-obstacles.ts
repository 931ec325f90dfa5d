/**
 * Counts the commands that a plain cluster runs and a sharded one would refuse, so that an operator knows before a change.
 *
 *     noteCommand ──► the command runs; its handler and its scripts note more ──► countObstacle
 *
 * `Client.footprint` collects what a command uses, with all commands of its transaction and its scripts. A command may run several
 * times; noting a thing twice changes nothing, and only one run counts.
 *
 * Hot, but only in a plain cluster. The key of a command with one key is not hashed.
 */

import { countWork } from "../../base/progress.ts";
import { keyOfQualified } from "../../base/slots/database.ts";
import { keySlotOf, type SlotHash } from "../../base/slots/slot.ts";
import type { Request } from "../../resp/request.ts";
import type { Client } from "../client.ts";
import type { ServerContext } from "../handler.ts";
import { type CommandSpec, FLAG_MOVABLEKEYS, FLAG_PUBSUB } from "../table/command-table.ts";
import { keySlotOfKeys, NO_SLOT, SEVERAL_SLOTS } from "../table/key-slots.ts";

/** A footprint is a key slot, NO_SLOT, SEVERAL_SLOTS or this. */
const OTHER_DATABASE = -3;

export const noteOtherDatabase = (client: Client): void => {
  client.footprint = OTHER_DATABASE;
};

export const noteSeveralSlots = (client: Client): void => {
  if (client.footprint !== OTHER_DATABASE) client.footprint = SEVERAL_SLOTS;
};

const noteSlot = (client: Client, slot: number): void => {
  if (client.footprint === NO_SLOT) client.footprint = slot;
  else if (slot !== NO_SLOT && slot !== client.footprint) noteSeveralSlots(client);
};

export const noteKeys = (
  client: Client,
  spec: CommandSpec,
  request: Request,
  hash: SlotHash,
): void => {
  if (client.footprint < NO_SLOT || !spec.hasKeys || spec.has(FLAG_PUBSUB)) return;
  noteSlot(client, keySlotOfKeys(spec, request, hash));
};

const noteTransaction = (client: Client, hash: SlotHash): void => {
  const { transaction, watchedKeys } = client;
  // After a refused command the requests are gone, and none of them runs.
  if (transaction === undefined || transaction.isDirty) return;
  const { specs, requests } = transaction;
  for (const [at, request] of requests.entries()) noteKeys(client, specs[at]!, request, hash);
  if (watchedKeys.size === 0) return;
  for (const name of watchedKeys) {
    countWork(1);
    const key = Buffer.from(keyOfQualified(name), "latin1");
    noteSlot(client, keySlotOf(key, 0, key.length, hash));
  }
};

/** Called before each run of the client's current command. */
export const noteCommand = (
  { scripts, store }: ServerContext,
  client: Client,
  spec: CommandSpec,
): void => {
  // The calls of a long script are noted in its slices.
  if (scripts.longOf(client) !== undefined) return;
  const { request } = client;
  client.footprint = client.database === 0 ? NO_SLOT : OTHER_DATABASE;
  if (spec.isUnqueued) {
    if (spec.name === "exec") noteTransaction(client, store.slotHash);
    return;
  }
  const hasOneKey = spec.firstKey === spec.lastKey || request.count <= spec.firstKey + spec.keyStep;
  if (!hasOneKey || spec.has(FLAG_MOVABLEKEYS)) noteKeys(client, spec, request, store.slotHash);
};

/** Called when the command has been answered, and before it waits for elements. */
export const countObstacle = (
  { statistics, blockedClients }: ServerContext,
  client: Client,
  spec: CommandSpec,
): void => {
  if (client.footprint >= NO_SLOT || spec.effect === "none") return;
  // WATCH counts with its EXEC.
  if (spec.name === "watch") return;
  // A blocking command has counted when it began to wait.
  if (blockedClients.isWaiting(client)) return;
  if (client.footprint === SEVERAL_SLOTS) statistics.crossSlotCommands++;
  else statistics.otherDatabaseCommands++;
};
