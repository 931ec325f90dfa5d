/** What the log and the client learn of an unexpected error in a command (store/units/boundary.ts). */
import { latin1Of } from "../base/bytes/bytes.ts";
import { counted } from "../base/progress.ts";
import type { ErrorSource } from "../store/units/interrupt.ts";
import type { Client } from "./client.ts";
import type { CommandContext } from "./handler.ts";
import { placesOfKeys } from "./table/command-keys.ts";
import { type CommandSpec, commandOf, FLAG_PUBSUB } from "./table/command-table.ts";

export const INTERNAL_ERROR_OUTSIDE =
  "UNKNOWN internal error, the command may have had an effect: the server's log has the cause";

/** Names the running command and a key: the selected one if the request has it, or else its first. */
export function sourceOf({ request, store, client }: CommandContext): ErrorSource {
  const spec = commandOf(request)!;
  const { bytes, starts, ends } = request;
  const keyAt = (at: number): string => latin1Of(bytes, starts[at]!, ends[at]!);
  const places = placesOfKeys(spec, request).filter((at) => !request.isLarge(at));
  const selected = places.length > 1 ? store.selectedKey : undefined;
  const place =
    counted(places).find((at) => selected === undefined || keyAt(at) === selected) ?? places[0];
  const key = place === undefined ? undefined : keyAt(place);
  return { work: spec.name, database: client.database, key };
}

/** Whether taking the unit back undoes all that the client's command can do. CONFIG, CLIENT and SUBSCRIBE change more. */
export function isCoveredByUnit({ lastCommand, transaction }: Client): boolean {
  const specs = transaction === undefined ? [lastCommand!] : [lastCommand!, ...transaction.specs];
  return specs.every(isOfData);
}

function isOfData(spec: CommandSpec): boolean {
  return spec.effect !== "none" || (spec.hasKeys && !spec.has(FLAG_PUBSUB));
}
