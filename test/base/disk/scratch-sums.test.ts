import { expect, test } from "bun:test";
import { ExpiryCommands } from "../../../src/migration/export/expiry-commands.ts";
import { Spool } from "../../../src/migration/psync/spool.ts";
import { SimRandom } from "../../sim/random.ts";
import { flipBit, flipBitAt } from "../../support/disk-damage.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";

const NOISE = Buffer.from(new SimRandom(1).bytes(300_000));

test("the spool of an import returns its bytes up to a block that has changed", () => {
  const files = new MemoryFileSystem();
  const spool = new Spool(files, "/spool");
  for (let at = 0; at < NOISE.length; at += 50_000) spool.append(NOISE.subarray(at, at + 50_000));
  flipBitAt(files, "/spool0", 200_000);
  const into = Buffer.alloc(90_000);
  for (const at of [0, into.length]) {
    expect(spool.read(into)).toBe(into.length);
    expect(into.equals(NOISE.subarray(at, at + into.length))).toBe(true);
  }
  expect(() => spool.read(into)).toThrow("other bytes than were written");
});

test("an export fails if its file of expiries has changed", () => {
  const file = new MemoryFileSystem().open("/expiries", "create");
  const commands = new ExpiryCommands(file);
  commands.add(0, Buffer.from("key"), NOISE, 1);
  flipBit(file, 280_000);
  expect(() => [...commands.pieces()]).toThrow("other bytes than were written");
});
