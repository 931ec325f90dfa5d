/** `slot <key>`: where a key lies. */
import { keySlotOf, SLOT_COUNT, slotOfKeySlot } from "../../base/slots/slot.ts";
import { askMap, askSlotHash } from "./cluster-map.ts";
import type { FollowingClient } from "./following-client.ts";
import { decodeReply, itemsOf, type ReplyValue } from "./reply-value.ts";
import { formatAddress } from "./resp-client.ts";

/** Stock clients are shown so many slots of their own for each of dkv's. */
export const CLIENT_SLOTS_PER_SLOT = 16;

interface OwnedBy {
  readonly writer: string;
  readonly replicas: readonly string[];
}

function addressText(node: ReplyValue | undefined): string {
  const [host, port] = itemsOf(node);
  return formatAddress({ host: `${host}`, port: Number(port) });
}

function ownerOf(slot: number, slots: ReplyValue): OwnedBy | undefined {
  const at = slot * CLIENT_SLOTS_PER_SLOT;
  for (const entry of itemsOf(slots)) {
    const [start, end, writer, ...replicas] = entry as readonly ReplyValue[];
    if (at < Number(start) || at > Number(end)) continue;
    return { writer: addressText(writer), replicas: replicas.map(addressText) };
  }
  return undefined;
}

export async function slotReport(client: FollowingClient, key: Uint8Array): Promise<string> {
  const hash = await askSlotHash((words) => client.lookUp(words));
  const keySlot = keySlotOf(key, 0, key.length, hash);
  const slot = slotOfKeySlot(keySlot, hash);
  const reply = decodeReply(await askMap((words) => client.lookUp(words), "SLOTS"));
  const where = `slot ${slot} of ${SLOT_COUNT}${hash === "crc16" ? ` (${keySlot} for clients)` : ""}`;
  if (reply instanceof Error) return where;
  const owner = ownerOf(slot, reply);
  if (owner === undefined) return `${where}: no primary serves it now`;
  const copies = owner.replicas.length === 0 ? "none" : owner.replicas.join(", ");
  return `${where}: primary ${owner.writer}, replicas ${copies}`;
}
