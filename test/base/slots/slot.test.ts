import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { slotInSpace, storedSlotOf } from "../../../src/base/slots/database.ts";
import { keySlotOf, slotOf } from "../../../src/base/slots/slot.ts";

/** Bit by bit, as XMODEM defines it. */
function plainCrc16(bytes: Uint8Array): number {
  let crc = 0;
  for (const byte of bytes) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++)
      crc = (crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1) & 0xffff;
  }
  return crc;
}

test("both hashes give their check values", () => {
  const key = Buffer.from("123456789");
  expect([keySlotOf(key, 0, 9, "crc32"), slotOf(key, 0, 9, "crc32")]).toEqual([294, 294]);
  expect([keySlotOf(key, 0, 9, "crc16"), slotOf(key, 0, 9, "crc16")]).toEqual([12_739, 796]);
});

test("the empty key, which has the store's own records, is in slot 0 by either hash", () => {
  expect([slotOf(Buffer.of(), 0, 0, "crc32"), slotOf(Buffer.of(), 0, 0, "crc16")]).toEqual([0, 0]);
});

test("keySlotOf hashes the tag or the key, and looks at no byte beside the key", async () => {
  const byte = fc.oneof(
    fc.constantFrom(...Buffer.from("{}")),
    fc.nat(255),
    fc.nat(255),
    fc.nat(255),
  );
  const bytes = fc.array(byte, { maxLength: 24 }).map((all) => Buffer.from(all));
  const property = fc.property(bytes, bytes, bytes, (before, key, after) => {
    const tag = /^[^{]*\{([^}]+)\}/.exec(key.toString("latin1"))?.[1];
    const hashed = tag === undefined ? key : Buffer.from(tag, "latin1");
    const place = [
      Buffer.concat([before, key, after]),
      before.length,
      before.length + key.length,
    ] as const;
    expect(keySlotOf(...place, "crc16")).toBe(plainCrc16(hashed) % 16_384);
    expect(keySlotOf(...place, "crc32")).toBe(Bun.hash.crc32(hashed) % 1024);
  });
  await fc.assert(property, { numRuns: 2000 });
});

test("storedSlotOf uses crc16 in space 0 only", () => {
  const key = Buffer.from("123456789");
  const slots = [0, 1].map((space) => storedSlotOf(space, key, 0, key.length, "crc16"));
  expect(slots).toEqual([796, slotInSpace(1, 294)]);
});
