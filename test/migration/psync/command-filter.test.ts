/** Commands of a stream that dkv knows, and leaves out all the same. */
import { expect, test } from "bun:test";
import { CommandBatch } from "../../../src/migration/psync/batch.ts";
import { CommandFilter } from "../../../src/migration/psync/command-filter.ts";
import { type ObstacleKind, Obstacles } from "../../../src/rdb/obstacles.ts";
import { encodeWords } from "../../../src/resp/request-encoder.ts";

test("CommandFilter leaves out the commands of search indexes only if modules are skipped", () => {
  const limits = { commands: ["ft.aliasupdate"], databases: 1, valueBytesMax: 1000 };
  const batch = CommandBatch.of(encodeWords("FT.ALIASUPDATE", "alias", "index"), 0);
  const partsWith = (...skipped: ObstacleKind[]) =>
    new CommandFilter(limits, new Obstacles(skipped)).partsOf(batch);
  expect(partsWith("arrays")).toEqual([batch]);
  expect(partsWith("modules")).toEqual([]);
});
