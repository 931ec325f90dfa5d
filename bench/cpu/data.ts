/** The data of the benchmark cpu, and the way to move it from dkv's log to its tables. */

import { randomBytes } from "node:crypto";
import { encodeCommand, info, pipeline } from "../client.ts";
import type { ServerProcess } from "../harness.ts";
import { addMembers, addSmall, digits } from "./collection-data.ts";

export const STRING_VALUE = "v".repeat(64);
export const HOT_MEMBERS = 1000;
export const BALLAST_VALUE_BYTES = 1000;
const SMALL_ELEMENTS = 16;
const NOISE_BYTES = 16 * 2 ** 20;
const FILLER_KEYS = 500;
const FILLER = Buffer.alloc(16 * 1024, "filler");
/** More than the share of `maxmemory` that dkv gives to the segments of its log. */
const LOG_SHARE = 0.2;

export interface DataSizes {
  /** Strings of each kind. */
  readonly keys: number;
  /** Small collections of each type. */
  readonly collections: number;
  /** Elements of a large collection. */
  readonly members: number;
  readonly ballastBytes: number;
}

export type Loader = (port: number, sizes: DataSizes) => Promise<void>;

export const ballastKeys = (sizes: DataSizes) =>
  Math.ceil(sizes.ballastBytes / BALLAST_VALUE_BYTES);

function setAll(
  port: number,
  prefix: string,
  count: number,
  value: (i: number) => string | Buffer,
) {
  return pipeline(port, count, (i) => encodeCommand(["SET", `${prefix}:${digits(i)}`, value(i)]));
}

export function strings(prefix: string, value: string): Loader {
  return (port, { keys }) => setAll(port, prefix, keys, () => value);
}

export function small(type: string): Loader {
  return (port, { collections }) => addSmall(port, type, collections, SMALL_ELEMENTS);
}

export const smallStreams: Loader = (port, { collections }) =>
  pipeline(port, collections * SMALL_ELEMENTS, (i) => {
    const key = `stream:${digits(Math.floor(i / SMALL_ELEMENTS))}`;
    return encodeCommand(["XADD", key, "*", "field", `v:${digits(i)}`]);
  });

export function hot(type: string): Loader {
  return (port) => addMembers(port, type, "hot", 0, HOT_MEMBERS);
}

export function large(type: string, name = "large"): Loader {
  return (port, { members }) => addMembers(port, type, name, 0, members);
}

/** Strings that do not compress. */
export const ballast: Loader = (port, sizes) => {
  const noise = randomBytes(NOISE_BYTES + BALLAST_VALUE_BYTES);
  return setAll(port, "ballast", ballastKeys(sizes), (i) => {
    const start = (i * BALLAST_VALUE_BYTES) % NOISE_BYTES;
    return noise.subarray(start, start + BALLAST_VALUE_BYTES);
  });
};

/** Overwrites a few keys until all that was written before has left the log. Does nothing to a peer, which has no tables. */
export async function pushToTables(server: ServerProcess): Promise<void> {
  const budget = (await info(server.port)).get("memory_budget");
  if (budget === undefined) return;
  const end = (await server.logBytes()) + Number(budget) * LOG_SHARE;
  while ((await server.logBytes()) < end)
    await setAll(server.port, "filler", FILLER_KEYS, () => FILLER);
}
