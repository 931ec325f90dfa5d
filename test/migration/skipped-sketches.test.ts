/** While `modules` is skipped, no sketch and no vector set stops an import. */
import { afterEach, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { COUNT_MIN_TYPE, DIGEST_TYPE, type SketchType } from "../../src/base/record/data-types.ts";
import { SKETCH_IDS } from "../../src/rdb/module-values.ts";
import { askLines } from "../model/sketch-model.ts";
import { encodeRequest } from "../support/raw-connection.ts";
import { runToolHere } from "../support/verify.ts";
import { keyOf, long, moduleItem, rdbOf } from "./load/rdb-bytes.ts";
import { imageOf, StartingNode } from "./load/starting-node.ts";

setDefaultTimeout(120_000);

const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  for (const step of cleanUps.splice(0)) await step();
});

const sketch = (key: string, type: SketchType, items: string) =>
  keyOf(7, key, long(SKETCH_IDS[type]), items.split(" ").map(moduleItem), 0);
const aofOf = (lines: string) =>
  Buffer.concat(lines.split(/;\s+/).map((line) => encodeRequest(line.split(" "))));

const HELD = sketch("held", COUNT_MIN_TYPE, "1 1 0 abcd");
const LARGE = sketch("large", DIGEST_TYPE, "20000.0 0.0 0.0 120010 0 0 0 0.0 0.0");
const MALFORMED = sketch("odd", COUNT_MIN_TYPE, "2 1 0 abcd");
const WRITES = aofOf(
  `TDIGEST.CREATE large COMPRESSION 20000; TDIGEST.ADD large 1; CMS.INCRBY gone a 1; TOPK.ADD gone a; CF.DEL gone a;
   VADD gone VALUES 2 1 a; CF.ADD held a; SELECT 9999; CF.ADD far a`,
);

async function runImport(port: number, bytes: Buffer, ...flags: string[]): Promise<string> {
  const root = mkdtempSync(`${tmpdir()}/dkv-skipped-`);
  cleanUps.push(() => rmSync(root, { recursive: true }));
  writeFileSync(`${root}/file`, bytes);
  const words = ["import", `${root}/file`, "-p", `${port}`, "--replace", ...flags];
  const { status, stdout, stderr } = await runToolHere(words);
  return `${status} ${stdout}${stderr}`;
}

test.each([
  ["a sketch beyond the limits", "dump.rdb", rdbOf("REDIS0012", LARGE, HELD)],
  ["a malformed sketch", "dump.rdb", rdbOf("REDIS0012", MALFORMED, HELD)],
  ["refused writes", "appendonly.aof", WRITES],
])("a first start and dkv import leave out %s", async (_, name, bytes) => {
  const node = new StartingNode(imageOf({ [name]: bytes }), ["--import-skip", "modules"]);
  cleanUps.push(() => node.stop());
  await node.start();
  expect(`${await askLines(node.port, "KEYS *", "FLUSHALL")}`).toBe("held,OK");
  expect(await runImport(node.port, bytes, "--skip", "modules")).toStartWith("0 ");
  expect(`${await askLines(node.port, "KEYS *")}`).toBe("held");
  expect(await runImport(node.port, bytes)).not.toStartWith("0 ");
});
