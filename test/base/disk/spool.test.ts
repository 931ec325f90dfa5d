import { expect, spyOn, test } from "bun:test";
import { SPILL_BLOCK_BYTES } from "../../../src/base/disk/spill-file.ts";
import { ByteSpool } from "../../../src/base/disk/spool.ts";
import { SimRandom } from "../../sim/random.ts";
import { flipBit } from "../../support/disk-damage.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { memorySpill } from "../../support/memory-spill.ts";

const MIB = 1 << 20;
const NOISE = Buffer.from(new SimRandom(1).bytes(MIB));

test.each([1, 2, 3, 4])(
  "ByteSpool gives back its bytes in order, also from a small disk; seed %d",
  (seed) => {
    const random = new SimRandom(seed);
    const file = memorySpill(seed * MIB);
    const spool = new ByteSpool(file);
    let model = Buffer.alloc(0);
    const steps = [
      (bytes) => {
        model = Buffer.concat([model, bytes]);
        spool.push(bytes);
      },
      (bytes) => {
        model = Buffer.concat([bytes, model]);
        spool.unshift([bytes.subarray(0, 3), bytes.subarray(3)]);
      },
      (bytes) => {
        model = Buffer.concat([model, bytes.subarray(0, spool.write(bytes))]);
      },
      () => spool.spill() && spool.spill(),
    ];
    for (let step = 0; step < 300; step++) {
      random.pick(steps)(Buffer.from(NOISE.subarray(step, step + random.magnitude(1, 900_000))));
      expect(spool.length).toBe(model.length);
      expect(file.diskBytes).toBeLessThanOrEqual(seed * MIB);
      while (model.length > 0 && random.chance(0.7)) {
        const offset = random.below(model.length);
        expect(spool.peek(offset)[0]).toBe(model[offset]);
        const bytes = spool.shift(random.pick([100, 5000, Infinity, Infinity]));
        expect(bytes.equals(model.subarray(0, bytes.length))).toBe(true);
        model = model.subarray(bytes.length);
      }
    }
    spool.clear();
    file.tidy();
    expect([file.writtenBytes > MIB, file.usedBytes, file.diskBytes]).toEqual([true, 0, 0]);
  },
);

test("SpillFile has no name, shows no text, and never encrypts two blocks alike", () => {
  const disk = new MemoryFileSystem();
  const file = memorySpill(MIB, disk);
  const text = Buffer.from("AUTH sesame ".repeat(10));
  const stored = [1, 2].map(() => {
    const [block, bytes] = [file.take(), Buffer.alloc(text.length)];
    file.append(block, text);
    block.extent.file.read(bytes, block.index * SPILL_BLOCK_BYTES);
    file.give(block);
    return bytes.toString("latin1");
  });
  expect(stored.join()).not.toContain("sesame");
  expect(stored[0]).not.toBe(stored[1]);
  expect(disk.list("/spill")).toEqual([]);
});

test("SpillFile takes half of the disk that is free above twice min-free-disk", () => {
  const disk = new MemoryFileSystem();
  const file = memorySpill(Infinity, disk, MIB);
  spyOn(disk, "freeBytes").mockImplementation(() => 3 * MIB - file.diskBytes);
  expect(new ByteSpool(file).write(NOISE)).toBe(MIB / 2);
});

test("ByteSpool keeps its bytes in memory if a write fails", () => {
  const disk = new MemoryFileSystem();
  const file = memorySpill(Infinity, disk);
  const spool = new ByteSpool(file);
  spool.push(Buffer.from(NOISE));
  spyOn(disk, "freeBytes").mockImplementation((path) => (path === undefined ? 0 : 100 * MIB));
  expect([spool.spill(), file.hasRoom(), file.usedBytes]).toEqual([false, false, 0]);
  expect(spool.shift().equals(NOISE)).toBe(true);
});

test("SpillFile takes no more than max-spill", () => {
  expect(new ByteSpool(memorySpill(MIB / 4)).write(NOISE)).toBe(MIB / 4);
});

test.each([0, 999, 1000, 1999])("SpillFile returns no block whose byte %d has changed", (at) => {
  const file = memorySpill();
  const block = file.take()!;
  for (const start of [0, 1000]) file.append(block, NOISE.subarray(start, start + 1000));
  expect(file.read(block, at, 1)[0]).toBe(NOISE[at]!);
  flipBit(block.extent.file, at);
  expect(() => file.read(block, at, 1)).toThrow("other bytes than were written");
});

test("SpillFile gives its files names that no other program uses in the same directory", () => {
  const fileSystem = new MemoryFileSystem();
  const open = spyOn(fileSystem, "open");
  const file = memorySpill(MIB, fileSystem);
  for (const _ of [1, 2]) {
    file.give(file.take()!);
    file.tidy();
  }
  expect(new Set(open.mock.calls.map(([path]) => path)).size).toBe(2);
  expect(fileSystem.list("/spill")).toEqual([]);
});
