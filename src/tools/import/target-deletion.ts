/** Deletes some keys of one replica set, as when one shard of the source was flushed or is copied again. */
import type { Feed } from "../../migration/psync/feed.ts";
import { Wakeup } from "../../migration/psync/wakeup.ts";
import { bulkOf, elementsOf } from "../../resp/reply-splitter.ts";
import { encodeCommand, type Words } from "../../resp/request-encoder.ts";
import { errorOf, type RespClient } from "../client/resp-client.ts";
import { ToolError } from "../tool-error.ts";
import type { TargetSets } from "./target-sets.ts";

export interface KeyDeletion {
  readonly sets: TargetSets;
  readonly set: number;
  readonly feed: Feed;
  isChosen(key: Buffer): boolean;
}

const PAGE_KEYS = 500;
const ANSWER_MS = 30_000;
const RETRY_MS = 500;
const ATTEMPTS_MAX = 240;

class ScanFailure extends Error {}

async function* scan({ sets, set, feed }: KeyDeletion): AsyncGenerator<Buffer[]> {
  let client: RespClient | undefined;
  const ask = async (words: Words) => {
    const reply = await client!.request(words, ANSWER_MS);
    if (errorOf(reply) !== undefined) throw new ToolError(errorOf(reply)!);
    return reply;
  };
  try {
    client = await sets.openWriter(set);
    // Only a feed sees the keys whose time has passed.
    await ask(feed.openingWords);
    for (let cursor = "0", isFirst = true; isFirst || cursor !== "0"; isFirst = false) {
      const [next, keys] = elementsOf(await ask(["SCAN", cursor, "COUNT", `${PAGE_KEYS}`]));
      cursor = bulkOf(next!).toString();
      yield elementsOf(keys!).map(bulkOf);
    }
  } catch (cause) {
    throw new ScanFailure((cause as Error).message, { cause });
  } finally {
    client?.close();
  }
}

/** Works in database 0. A scan that fails begins again, at the writer of that time. */
export async function deleteKeys(deletion: KeyDeletion): Promise<void> {
  const { sets, set, feed, isChosen } = deletion;
  for (let attempt = 1; ; attempt++) {
    try {
      for await (const page of scan(deletion)) {
        const keys = page.filter((key) => sets.setOf(key, 0, key.length) === set && isChosen(key));
        if (keys.length > 0) await feed.applyRepeatable(encodeCommand(["UNLINK", ...keys]), 0);
        feed.throwIfEnded();
      }
      return;
    } catch (error) {
      if (!(error instanceof ScanFailure) || attempt === ATTEMPTS_MAX) throw error;
      await new Wakeup().waitAtMost(sets.options.clock, RETRY_MS);
      await sets.map.refresh();
      feed.throwIfEnded();
    }
  }
}
