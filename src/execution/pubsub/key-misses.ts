/** Finds the keys that a command is about to read in vain, for the event `keymiss`. */
import { KEY_BYTES_MAX } from "../../base/record/record.ts";
import type { Request } from "../../resp/request.ts";
import { keyPlaces } from "../table/command-keys.ts";
import type { CommandSpec } from "../table/command-table.ts";
import { hasKey, lastOption, type ObservedCommand } from "./command-outcome.ts";

function readsAllKeys({ name, reportsAllMisses }: CommandSpec, request: Request): boolean {
  if (name === "set") return lastOption(request, 3, ["get"]) > 0;
  if (name === "bitfield") return lastOption(request, 2, ["set", "incrby"]) < 0;
  return reportsAllMisses;
}

export function missedKeys({ store, request }: ObservedCommand, spec: CommandSpec): string[] {
  if (spec.hidesMisses) return [];
  return spec.keySpecs
    .filter(({ flags }) => flags.includes("RO") || readsAllKeys(spec, request))
    .flatMap((keySpec) => keyPlaces(keySpec, request, 0))
    .filter((at) => request.byteLength(at) <= KEY_BYTES_MAX)
    .map((at) => request.latin1(at))
    .filter((key) => !hasKey(store, key));
}
