/** The sub-key of a part is on disk. Versions are sequences, which pass 2^32 on a server that has run for some hours. */
import { expect, test } from "bun:test";
import { KeyParts } from "../../../src/store/records/key-parts.ts";
import type { Records } from "../../../src/store/records/records.ts";

test.each([
  [1, 2, "000000000001 00000002"],
  [2 ** 31, 2 ** 31, "000080000000 80000000"],
  [2 ** 32 + 1, 0, "000100000001 00000000"],
  [2 ** 48 - 1, 2 ** 32 - 1, "ffffffffffff ffffffff"],
])("KeyParts selects version %d and number %d as %s", (version, number, hex) => {
  let selected = "";
  const records: Pick<Records, "selectPart" | "find"> = {
    selectPart: (bytes, start, end) => {
      selected = Buffer.from(bytes.subarray(start, end)).toString("hex");
    },
    find: () => false,
  };
  expect(new KeyParts(records as Records).find(version, number)).toBeUndefined();
  expect(selected).toBe(hex.replace(" ", ""));
});
