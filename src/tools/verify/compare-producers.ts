/** Compares the idempotent producers of two streams. Without an ID that the source remembers, a repeated XADD adds a second entry. */
import type { ByteBudget } from "../../base/memory/byte-budget.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { AUTO_NAME_BYTES } from "../../base/stream-producers.ts";
import { streamIdText } from "../../rdb/rdb-stream.ts";
import { readPayload } from "../../rdb/rdb-values.ts";
import { type RemoteValue, timeMsOf, ValueChanged } from "../remote/remote-value.ts";
import { holding } from "./compare-modules.ts";
import { DUMPED_BYTES_MAX } from "./compare-sketches.ts";
import { type Difference, differs, NOTHING, shown, tolerable } from "./difference.ts";

const SETTINGS = ["idmp-duration", "idmp-maxsize"];

type Sides = readonly [source: RemoteValue, target: RemoteValue];

/** The fields of XINFO STREAM. A server before Redis 8.6 has none on producers. */
export type StreamFields = ReadonlyMap<string, unknown>;

/** Yields the differences of the settings. Those of a stream without producers come from each server's configuration. */
export function* compareSettings(a: StreamFields, b: StreamFields): Generator<Difference> {
  const isUsed = [a, b].some((fields) => Number(fields.get("iids-added")) > 0);
  for (const name of SETTINGS) {
    if (!a.has(name) || !b.has(name) || a.get(name) === b.get(name)) continue;
    const difference = differs("producer", name, `${a.get(name)}`, `${b.get(name)}`);
    yield isUsed ? difference : tolerable(difference);
  }
}

/** Returns a text for each ID, and the time of its entry. Only DUMP shows them. */
async function namesOf(side: RemoteValue): Promise<Map<string, number>> {
  const payload = await side.read("DUMP");
  const value = payload === null ? undefined : readPayload(Buffer.from(`${payload}`, "latin1"));
  if (value?.type !== "stream") throw new ValueChanged();
  const names = new Map<string, number>();
  for (const part of value.elements) {
    if (part.kind !== "named") continue;
    const id = streamIdText(part.id);
    // IDMPAUTO has another hash in Redis than in dkv.
    const name =
      part.name.length === AUTO_NAME_BYTES ? "" : ` ${shown(part.name.toString("latin1"))}`;
    names.set(
      `ID${name} of producer ${shown(part.producer.toString("latin1"))} for entry ${id}`,
      Number.parseInt(id, 10),
    );
  }
  return names;
}

/** Returns the first ID that only one side remembers. The servers forget expired IDs at different moments, so those do not count. */
export async function compareProducers(
  sides: Sides,
  fields: readonly StreamFields[],
  budget: ByteBudget,
): Promise<Difference | undefined> {
  const tracking = fields.find((each) => Number(each.get("iids-tracked")) > 0);
  if (tracking === undefined) return undefined;
  const [a, b] = await Promise.all([sides[0].weigh(), sides[1].weigh()]);
  const unread = differs(
    "opaque",
    "size of a stream whose producers cannot be read",
    a.bytes,
    b.bytes,
  );
  const bytes = Math.max(a.bytes, b.bytes);
  if (bytes > DUMPED_BYTES_MAX) return unread;
  return holding(budget, bytes, async () => {
    const [ours, theirs] = await Promise.all([namesOf(sides[0]), namesOf(sides[1])]);
    const times = await Promise.all(
      sides.map(async (side) => timeMsOf((await side.ask(["TIME"]))[0])),
    );
    const expiredMs = Math.max(...times) - 1000 * Number(tracking.get("idmp-duration"));
    for (const [name, entryMs] of [...ours, ...theirs]) {
      if (entryMs <= expiredMs || ours.has(name) === theirs.has(name)) continue;
      return differs(
        "producer",
        name,
        ours.has(name) ? "present" : NOTHING,
        theirs.has(name) ? "present" : NOTHING,
      );
    }
    return undefined;
  }).catch((error) => {
    if (error instanceof CommandError) return unread;
    throw error;
  });
}
