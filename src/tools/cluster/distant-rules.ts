/** Finds the rules of time series that a sharded cluster would stop. It needs only SCAN and TS.INFO, so any version answers it. */
import { SERIES_TYPE } from "../../base/record/data-types.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import { whyNoLink } from "../../migration/psync/series-obstacles.ts";
import { shownKey } from "../../rdb/obstacles.ts";
import { decodeBytes, itemsOf, mapOf } from "../client/reply-value.ts";
import { errorOf, type RespClient } from "../client/resp-client.ts";

const ANSWER_MS = 60_000;
const NAMED_MAX = 20;

export interface DistantRules {
  count: number;
  /** The first of them, as "source -> destination". */
  readonly named: string[];
  /** An error of the server that may have hidden further ones. */
  problem: string | undefined;
}

const bytesOf = (text: string): Buffer => Buffer.from(text, "latin1");

export async function findDistantRules(writer: RespClient, hash: SlotHash): Promise<DistantRules> {
  const found: DistantRules = { count: 0, named: [], problem: undefined };
  const ask = async (...words: string[]) => {
    const reply = await writer.request(words.map(bytesOf), ANSWER_MS);
    const error = errorOf(reply);
    if (error === undefined) return decodeBytes(reply);
    // A key may go during the scan, and an old version has no such type.
    if (!/does not exist|WRONGTYPE|unknown type/.test(error)) found.problem ??= error;
    return [];
  };
  const lookAt = async (key: string): Promise<void> => {
    const rules = mapOf(await ask("TS.INFO", key)).get("rules") ?? [];
    for (const [destination] of itemsOf<readonly [string]>(rules)) {
      const [from, to] = [bytesOf(key), bytesOf(destination)];
      if (whyNoLink(from, to, hash) !== undefined && ++found.count <= NAMED_MAX)
        found.named.push(`${shownKey(from)} -> ${shownKey(to)}`);
    }
  };
  let cursor = "0";
  do {
    const [next = "0", keys = []] = itemsOf(
      await ask("SCAN", cursor, "TYPE", SERIES_TYPE, "COUNT", "1000"),
    );
    await Promise.all(itemsOf<string>(keys).map(lookAt));
    cursor = `${next}`;
  } while (cursor !== "0");
  return found;
}
