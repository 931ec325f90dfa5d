import { expect, test } from "bun:test";
import { rangesWhere, rangeText } from "../../../src/base/slots/slot-ranges.ts";

test("rangesWhere ends its ranges at each gap and at the last slot", () => {
  expect(rangesWhere((slot) => slot !== 1 && slot !== 3).map(rangeText)).toEqual([
    "0",
    "2",
    "4-1023",
  ]);
});
