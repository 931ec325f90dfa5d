/**
 * The slots of stock cluster clients: CRC-16 mod 16,384, whichever hash places the keys (slot.ts). They tell where such a
 * client sends a command, and which keys it takes for keys of one slot.
 */
import { keySlotCount, keySlotOf } from "./slot.ts";

export const CLIENT_SLOT_COUNT = keySlotCount("crc16");

export function clientSlotOf(key: Uint8Array): number {
  return keySlotOf(key, 0, key.length, "crc16");
}
