/** Finds the fields or members that a client will look up in a collection next, so that their pages are loaded together. */
import type { Client } from "../client.ts";
import { type CommandSpec, lookup } from "../table/command-table.ts";

/** The first argument that is a name, and the distance to the next one. */
export function placesOfNames(
  spec: CommandSpec | undefined,
  count: number,
): [first: number, step: number] {
  if (spec?.hasFieldValuePairs) return [2, 2];
  // The last argument is a member, however many options there are.
  if (spec?.hasScoreMemberPairs) return [3 - (count % 2), 2];
  return [2, 1];
}

/** Yields names from the current command or transaction, and from the next commands. Some may be no names. Borrows them. */
export function* upcomingNames(client: Client, key: Buffer): Generator<Uint8Array> {
  const requests = client.transaction?.requests ?? [client.request, ...client.upcoming];
  for (const [, request] of requests.entries()) {
    const { bytes, starts, ends, count } = request;
    if (count < 3 || starts[0]! < 0 || starts[1]! < 0) continue;
    if (bytes.compare(key, 0, key.length, starts[1], ends[1]) !== 0) continue;
    const [first, step] = placesOfNames(lookup(bytes, starts[0]!, ends[0]!), count);
    for (let at = first; at < count; at += step)
      if (starts[at]! >= 0) yield bytes.subarray(starts[at], ends[at]);
  }
}
