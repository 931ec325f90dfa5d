/** What an import has to know of its target before it writes: its limits, its commands, and whether it has keys. */

import { isTooOld, tooOldText } from "../../base/oldest-peer.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import { countText } from "../../base/text/figures.ts";
import { kindOfCommand } from "../../migration/psync/command-filter.ts";
import {
  decodeReply,
  infoFields,
  listOf,
  mapOf,
  type ReplyValue,
  textOf,
} from "../client/reply-value.ts";
import type { RespClient } from "../client/resp-client.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { ImportRequest } from "./import-request.ts";
import { TargetSets } from "./target-sets.ts";

export interface TargetFacts {
  readonly databases: number;
  /** The smallest limit among the writers. */
  readonly valueBytesMax: number;
  readonly keyCount: number;
  readonly slotHash: SlotHash;
  /** The same if the target is sharded; otherwise undefined. */
  readonly linkHash: SlotHash | undefined;
  /** In lower case; a subcommand as `config|get`. */
  readonly commands: ReadonlySet<string>;
  /** The names of the libraries that the import must not replace. */
  readonly keptLibraries: ReadonlySet<string>;
}

const ANSWER_MS = 30_000;

/** Writes nothing. Throws ToolError. */
export async function askTarget(request: ImportRequest): Promise<TargetFacts> {
  const { addresses, connection, keepsExisting = false } = request;
  const sets = await TargetSets.find(addresses, connection);
  const infos: ReadonlyMap<string, string>[] = [];
  let commands: readonly ReplyValue[] = [];
  let libraries: readonly ReplyValue[] = [];
  for (let set = 0; set < sets.setCount; set++) {
    const writer = await sets.openWriter(set);
    const ask = (...words: string[]) => writer.request(words, ANSWER_MS);
    try {
      infos.push(infoFields(textOf(await ask("INFO", "server", "keyspace", "dkv"))));
      if (set === 0) commands = listOf(await ask("COMMAND", "LIST"));
      if (set === 0 && keepsExisting) libraries = listOf(await ask("FUNCTION", "LIST"));
    } finally {
      writer.close();
    }
  }
  const old = infos.map((fields) => fields.get("dkv_version") ?? "").find(isTooOld);
  if (old !== undefined)
    throw new ToolError(`the target runs ${tooOldText(old)}`, {
      hint: "Upgrade the target first, or use the dkv import of its own version.",
    });
  const databaseLines = infos.flatMap((fields) =>
    [...fields].filter(([name]) => /^db\d+$/.test(name)),
  );
  return {
    databases: sets.databaseCount,
    valueBytesMax: Math.min(
      ...infos.map((fields) => Number(fields.get("value_bytes_max") ?? Infinity)),
    ),
    keyCount: databaseLines.reduce((sum, [, text]) => sum + Number(/keys=(\d+)/.exec(text)![1]), 0),
    slotHash: infos[0]!.get("slot_hash") as SlotHash,
    linkHash: sets.linkHash,
    commands: new Set(commands.map(String)),
    keptLibraries: new Set(libraries.map((each) => String(mapOf(each).get("library_name")))),
  };
}

/** Throws ToolError. A dry run notes the problem, and continues. */
export function stopImport(request: ImportRequest, problem: string, hint: string): void {
  if (!request.isDryRun) throw new ToolError(problem, { hint, exitCode: EXIT_FAILED });
  request.counts.stoppers.push(`${problem}. ${hint}`);
}

/** Stops the import if the target has keys, unless it may replace them. */
export function refuseKeys(request: ImportRequest, { keyCount }: TargetFacts): void {
  if (keyCount === 0 || request.isReplacing) return;
  const problem = `the target is not empty (keys: ${countText(keyCount)})`;
  const hint =
    "Empty it with FLUSHALL; or add --replace, which replaces keys of the same name. For a file, --keep-existing keeps them.";
  stopImport(request, problem, hint);
}

/**
 * Reports the commands that a live source has run, and that the target lacks. One that writes is an obstacle to following; the
 * others concern only the programs that send them.
 */
export async function checkCommandStats(
  source: RespClient,
  facts: TargetFacts,
  { obstacles, counts, isFollowing }: ImportRequest,
): Promise<void> {
  const stats = decodeReply(await source.request(["INFO", "commandstats"], ANSWER_MS));
  if (typeof stats !== "string") {
    counts.notes.add("The source refuses INFO commandstats, so its commands were not checked.");
    return;
  }
  const used = [...stats.matchAll(/^cmdstat_([^:]+):calls=[1-9]/gm)].map(([, name]) =>
    name!.toLowerCase().replace(/^_ft\./, "ft."),
  );
  const others: string[] = [];
  for (const name of used.filter((each) => !facts.commands.has(each))) {
    const info = decodeReply(await source.request(["COMMAND", "INFO", name], ANSWER_MS));
    const flags = (info as readonly (readonly ReplyValue[] | null)[])[0]?.[2];
    const has = (flag: string) => Array.isArray(flags) && flags.includes(flag);
    const shown = name.replace("|", " ").toUpperCase();
    if (isFollowing && (has("write") || flags === undefined)) {
      const reason = `the source has run ${shown}, which dkv does not have`;
      obstacles.meet({ kind: kindOfCommand(name), reason });
    } else if (!has("admin")) others.push(shown);
  }
  if (others.length > 0)
    counts.notes.add(`Clients of the source use commands that dkv lacks: ${others.join(", ")}.`);
}
