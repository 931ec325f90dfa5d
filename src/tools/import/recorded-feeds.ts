/** The sources that the target has recorded, and `import --end`, which has it forget those of imports. */
import type { Words } from "../../resp/request-encoder.ts";
import { listOf, mapOf } from "../client/reply-value.ts";
import type { ClientOptions, ServerAddress } from "../client/resp-client.ts";
import { SOURCE_PREFIX } from "./target.ts";
import { TargetSets } from "./target-sets.ts";

const ANSWER_MS = 30_000;

async function askWriter(sets: TargetSets, set: number, words: Words): Promise<Buffer> {
  const client = await sets.openWriter(set);
  return await client.request(words, ANSWER_MS).finally(() => client.close());
}

/** Returns the marks of each source, at the sets that have recorded it. Throws ToolError. */
export async function recordedFeeds(sets: TargetSets): Promise<Map<string, string[]>> {
  const feeds = new Map<string, string[]>();
  for (let set = 0; set < sets.setCount; set++)
    for (const [name, mark] of mapOf(listOf(await askWriter(sets, set, ["FEED", "LIST"]))))
      feeds.set(name, [...(feeds.get(name) ?? []), `${mark}`]);
  return feeds;
}

/** Returns the report. Throws ToolError. */
export async function endImports(
  addresses: readonly ServerAddress[],
  options: ClientOptions,
): Promise<string> {
  const sets = await TargetSets.find(addresses, options);
  const recorded = [...(await recordedFeeds(sets)).keys()];
  const names = recorded.filter((name) => name.startsWith(SOURCE_PREFIX));
  if (names.length === 0) return "The target waits for no import.\n";
  for (let set = 0; set < sets.setCount; set++)
    for (const name of names) listOf(await askWriter(sets, set, ["FEED", "CLOSE", name]));
  return `Ended ${names.join(", ")}. The keys stay as they are.\n`;
}
