/** All data of a server as plain values, in an order that does not depend on the server. Texts have one character per byte. */

import { askValue, type RawConnection } from "../../support/raw-connection.ts";

export interface KeyContents {
  readonly db: number;
  readonly key: string;
  readonly type: string;
  readonly expiresAtMs?: number;
  readonly value: unknown;
}

export interface Contents {
  readonly libraries: readonly string[];
  readonly keys: readonly KeyContents[];
}

type Ask = <T = string[]>(...words: string[]) => Promise<T>;

const DATABASES = 16;

const pairsOf = <T>(flat: readonly T[]): [T, T][] =>
  flat.flatMap((name, index) => (index % 2 === 0 ? [[name, flat[index + 1]!] as [T, T]] : []));

// biome-ignore lint/suspicious/noExplicitAny: nested replies.
const fieldsOf = (flat: unknown): Record<string, any> => Object.fromEntries(pairsOf(flat as []));

const byText = (one: string, other: string): number => (one < other ? -1 : 1);

export const scoreOf = (text: string): number => Number(text.replace("inf", "Infinity")) + 0;

/** A field is [name, value], or [name, value, expiresAtMs]. */
async function hashOf(ask: Ask, key: string): Promise<unknown> {
  const pairs = pairsOf(await ask("HGETALL", key)).sort(([one], [other]) => byText(one, other));
  const names = pairs.map(([name]) => name);
  // Redis 7.0 answers with an error, of which no character is a time.
  const times = await ask<number[]>("HPEXPIRETIME", key, "FIELDS", `${names.length}`, ...names);
  return pairs.map((pair, index) =>
    Array.isArray(times) && times[index]! > 0 ? [...pair, times[index]] : pair,
  );
}

/** A pending entry is [id, consumer, deliveredAtMs, deliveries]. */
async function streamOf(ask: Ask, key: string): Promise<unknown> {
  const info = fieldsOf(await ask("XINFO", "STREAM", key, "FULL", "COUNT", "0"));
  return {
    lastId: info["last-generated-id"],
    maxDeletedId: info["max-deleted-entry-id"],
    entriesAdded: info["entries-added"],
    entries: info["entries"],
    groups: (info["groups"] as unknown[]).map(fieldsOf).map((group) => ({
      name: group["name"],
      lastId: group["last-delivered-id"],
      pending: group["pending"],
      consumers: (group["consumers"] as unknown[]).map((each) => fieldsOf(each)["name"]),
    })),
  };
}

const VALUES: Readonly<Record<string, (ask: Ask, key: string) => Promise<unknown>>> = {
  string: (ask, key) => ask("GET", key),
  list: (ask, key) => ask("LRANGE", key, "0", "-1"),
  set: async (ask, key) => (await ask("SMEMBERS", key)).sort(byText),
  hash: hashOf,
  zset: async (ask, key) =>
    pairsOf(await ask("ZRANGE", key, "0", "-1", "WITHSCORES")).map(([member, score]) => [
      member,
      scoreOf(score),
    ]),
  stream: streamOf,
};

export const byPlace = (one: KeyContents, other: KeyContents): number =>
  one.db - other.db || byText(one.key, other.key);

/** Leaves the connection in database 0. */
export async function contentsOf(connection: RawConnection): Promise<Contents> {
  const ask = ((...words) => askValue(connection, ...words)) as Ask;
  const keys: KeyContents[] = [];
  for (let db = DATABASES - 1; db >= 0; db--) {
    await ask("SELECT", `${db}`);
    for (const key of await ask("KEYS", "*")) {
      const type = await ask<string>("TYPE", key);
      const expiresAtMs = await ask<number>("PEXPIRETIME", key);
      const value = (await VALUES[type]?.(ask, key)) ?? null;
      keys.push({ db, key, type, ...(expiresAtMs > 0 && { expiresAtMs }), value });
    }
  }
  const listed = await ask<unknown[]>("FUNCTION", "LIST", "WITHCODE");
  const libraries = listed.map((each) => fieldsOf(each)["library_code"] as string);
  return { libraries: libraries.sort(byText), keys: keys.sort(byPlace) };
}
