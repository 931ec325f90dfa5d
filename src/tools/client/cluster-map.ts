/** Asks a node for the map of its cluster, in either mode. */

import {
  type LayoutReport,
  layoutOfReport,
  type ReportedLayout,
} from "../../base/reports/layout-report.ts";
import type { SlotHash } from "../../base/slots/slot.ts";
import type { Words } from "../../resp/request-encoder.ts";
import { textOf } from "./reply-value.ts";
import { errorOf } from "./resp-client.ts";

export type MapName = "INFO" | "NODES" | "SHARDS" | "SLOTS";

/** Returns the reply to CLUSTER `name`. A plain cluster refuses that and has CLUSTER SHOW. */
export async function askMap(
  ask: (words: Words) => Promise<Buffer>,
  name: MapName,
): Promise<Buffer> {
  const reply = await ask(["CLUSTER", name]);
  if (errorOf(reply)?.includes("cluster support disabled") !== true) return reply;
  const shown = await ask(["CLUSTER", "SHOW", name]);
  return errorOf(shown) === undefined ? shown : reply;
}

/** Returns the zones and machines of the cluster, or the error that the node replies. */
export async function askLayout(
  ask: (words: Words) => Promise<Buffer>,
): Promise<ReportedLayout | string> {
  const reply = await ask(["CLUSTER", "SHOW", "PLACES"]);
  return errorOf(reply) ?? layoutOfReport(JSON.parse(textOf(reply)) as LayoutReport);
}

/** Servers that are not dkv tell no hash. */
export async function askSlotHash(ask: (words: Words) => Promise<Buffer>): Promise<SlotHash> {
  return (await ask(["INFO", "dkv"])).includes("\nslot_hash:crc16\r") ? "crc16" : "crc32";
}
