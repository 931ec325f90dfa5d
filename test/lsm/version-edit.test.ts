import { expect, test } from "bun:test";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import { decodeEdit } from "../../src/lsm/manifest/version-edit.ts";

test("decodeEdit takes only integers as counts of keys", () => {
  const decode = (count: unknown) =>
    decodeEdit(JSON.stringify({ added: [], removed: [], counts: Array(SLOT_COUNT).fill(count) }));
  expect(decode(1)).toHaveProperty("counts");
  for (const count of [0.5, "1", null, 2 ** 53]) expect(decode(count)).toContain("counts");
  expect(decodeEdit('{"added":[],"removed":[],"counts":null}')).toContain("counts");
});
