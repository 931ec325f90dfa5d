import { expect, test } from "bun:test";
import { FORMATS, formatOfVersion } from "../../../src/base/record/formats.ts";
import { DKV_VERSION } from "../../../src/commands/shared/version.ts";
import { FORMAT_MAX } from "../../../src/wal/frame.ts";

const LATER = [...FORMATS, { format: 90, since: "7.10.0", brings: "made-up records" }];

test("the version that a node announces tells other nodes the latest format that it reads", () => {
  expect(formatOfVersion(DKV_VERSION)).toBe(FORMAT_MAX);
  expect(FORMATS.map(({ format }) => format)).toEqual(FORMATS.map((_, at) => at + 1));
});

test.each([
  ["0.1.0", 1],
  ["0.1.12", 1],
  ["0.2.0", 2],
  ["0.2.1", 2],
  ["7.9.30", FORMAT_MAX],
  ["7.10.0-rc.1", 90],
  ["7.10.0", 90],
  ["10", 90],
  ["0.0.1", 1],
  ["nightly", 1],
])("formatOfVersion takes %s for format %d", (version, format) => {
  expect(formatOfVersion(version, LATER)).toBe(format);
});
