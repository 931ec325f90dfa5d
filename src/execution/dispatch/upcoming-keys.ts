/**
 * Finds the keys that a client will need next. When a command has to wait for the disk, its other keys and those of the next
 * commands are loaded with it. So a pipeline of cold reads waits once, not once for each command.
 */
import type { Request } from "../../resp/request.ts";
import { LOOKUPS_MAX, type LookAhead } from "../../store/look-ahead.ts";
import type { Store } from "../../store/store.ts";
import type { Client } from "../client.ts";
import type { QueuedRequests } from "../clients/queued-requests.ts";
import { keyIndexes } from "../table/command-keys.ts";
import { type CommandSpec, lookup } from "../table/command-table.ts";
import { placesOfNames, upcomingNames } from "./upcoming-names.ts";

/** Most keys of the waiting command or transaction. The number doubles with each further wait, up to OWN_KEYS_MAX. */
const OWN_KEYS = 4096;
const OWN_KEYS_MAX = 65_536;
/** Most keys of the commands that follow. */
const NEXT_KEYS_MAX = 256;

/** Resolves the COLD_READ of the client's command. */
export function loadUpcoming(store: Store, client: Client): Promise<void> {
  const { request, transaction } = client;
  const spec = client.lastCommand!;
  const guess = (ahead: LookAhead): void => {
    // A single key or name is being loaded already.
    if (request.count > (spec.looksUpNames ? 3 : 2)) lookAt(request, spec, ahead);
    for (const next of client.upcoming) if (!ahead.isFull) lookAt(next, spec, ahead);
  };
  const isShort = transaction === undefined && request.count <= LOOKUPS_MAX;
  return (
    (isShort ? store.waits.resolvePoints(spec.looksUpNames, guess) : undefined) ??
    store.waits.resolveCold(
      (missed) => upcomingKeys(client, missed),
      (missed) => upcomingNames(client, missed),
    )
  );
}

/** Passes the keys and names of a request to `ahead`. `waiting` is the command that has missed a block. */
function lookAt(request: Request, waiting: CommandSpec, ahead: LookAhead): void {
  const { bytes, starts, ends, count } = request;
  if (count < 2 || count > LOOKUPS_MAX || request.large.length > 0) return;
  const spec = lookup(bytes, starts[0]!, ends[0]!);
  if (spec === undefined || !spec.acceptsArity(count)) return;
  if (spec.overwritesKeys && spec !== waiting) return;
  for (const key of keyIndexes(spec, request)) {
    if (!ahead.key(bytes, starts[key]!, ends[key]!) || !spec.looksUpNames) continue;
    const [first, step] = placesOfNames(spec, count);
    for (let at = first; at < count; at += step) ahead.name(bytes, starts[at]!, ends[at]!);
  }
}

/** Returns `missed`, the key that the command waits for, and the keys behind it. Those before it have been read. */
function upcomingKeys(client: Client, missed: Buffer): Buffer[] {
  const { request, transaction, work } = client;
  const ownMax = Math.min(OWN_KEYS_MAX, OWN_KEYS * 2 ** work.coldWaits);
  const own = transaction === undefined ? [request] : transaction.requests;
  const from = placeOf(own, missed);
  const keys: Buffer[] = [];
  for (const [index, each] of own.entries()) {
    if (keys.length >= ownMax) break;
    if (index >= from.request)
      addKeys(each, keys, ownMax, index === from.request ? from.argument : 0);
  }
  if (transaction !== undefined) return keys;
  const keysMax = keys.length + NEXT_KEYS_MAX;
  for (const next of client.upcoming) addKeys(next, keys, keysMax, 0);
  return keys;
}

interface Place {
  readonly request: number;
  readonly argument: number;
}

/** Finds the first argument that equals `key`. */
function placeOf(requests: readonly Request[] | QueuedRequests, key: Buffer): Place {
  for (const [index, { bytes, starts, ends, count }] of requests.entries()) {
    for (let at = 1; at < count; at++) {
      const [start, end] = [starts[at]!, ends[at]!];
      if (start < 0 || end - start !== key.length) continue;
      if (bytes.compare(key, 0, key.length, start, end) === 0)
        return { request: index, argument: at };
    }
  }
  return { request: 0, argument: 0 };
}

function addKeys(request: Request, keys: Buffer[], keysMax: number, from: number): void {
  if (request.count < 2 || request.starts[0]! < 0) return;
  const spec = lookup(request.bytes, request.starts[0]!, request.ends[0]!);
  if (spec === undefined || !spec.acceptsArity(request.count)) return;
  for (const at of keyIndexes(spec, request)) {
    if (keys.length >= keysMax) return;
    if (at < from || request.starts[at]! < 0) continue;
    keys.push(Buffer.from(request.bytes.subarray(request.starts[at]!, request.ends[at]!)));
  }
}
