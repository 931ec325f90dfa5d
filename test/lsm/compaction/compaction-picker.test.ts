/** Runs test/golden/compaction-picker.txt; the words are explained there. Then what holds for levels of any kind. */
import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import * as fc from "fast-check";
import {
  type CompactionPick,
  type PickerInput,
  pick,
  pickOutdated,
  pickReclaimed,
  pickWhole,
  type Space,
} from "../../../src/lsm/compaction/compaction-picker.ts";
import { baseLevel, pendingBytes } from "../../../src/lsm/compaction/level-shape.ts";
import { LEVEL_COUNT, overlaps, type TableMeta } from "../../../src/lsm/manifest/version-edit.ts";
import { type GoldenCase, goldenTests } from "../../support/golden.ts";

const RECORD_BYTES = 100;
const UNITS: Readonly<Record<string, number>> = { K: 2 ** 10, M: 2 ** 20, G: 2 ** 30 };

function bytesOf(text: string): number {
  const unit = UNITS[text.at(-1)!];
  return unit === undefined ? Number(text) : Number(text.slice(0, -1)) * unit;
}

interface Layout {
  readonly levels: TableMeta[][];
  readonly hidden: Map<number, number>;
  readonly dead: Map<number, number>;
  readonly replaced: Map<number, number>;
}

const emptyMaps = () => ({
  hidden: new Map<number, number>(),
  dead: new Map<number, number>(),
  replaced: new Map<number, number>(),
});

/** `7 [100,200] 32M name=value…` → a table over these slots. */
function parseTable(text: string, layout: Layout, age: number): TableMeta {
  const match = /^(\d+) \[(\d+),(\d+)\] (\w+)((?: \S+=\S+)*)$/.exec(text);
  if (match === null) throw new Error(`not a table: ${text}`);
  const [, id, start, end, size, options] = match;
  const values = new Map(
    options!
      .trim()
      .split(" ")
      .filter((word) => word !== "")
      .map((word) => word.split("=") as [string, string]),
  );
  const bytes = bytesOf(size!);
  const recordCount = Math.max(1, Math.floor(bytes / RECORD_BYTES));
  const share = (name: string): number =>
    Math.floor((recordCount * Number(values.get(name) ?? 0)) / 100);
  const table: TableMeta = {
    id: Number(id),
    bytes,
    recordCount,
    tombstoneCount: share("tombstones%"),
    minPosition: Number(start) * 2 ** 32,
    maxPosition: Number(end) * 2 ** 32,
    minSequence: age * 100,
    maxSequence: age * 100 + 99,
    cleanSequence: 0,
    expiringCount: 0,
    expiryQuantiles: [],
  };
  layout.hidden.set(table.id, share("hidden%"));
  layout.dead.set(table.id, bytesOf(values.get("dead") ?? "0"));
  layout.replaced.set(table.id, bytesOf(values.get("replaced") ?? "0"));
  return table;
}

function parseInput(golden: GoldenCase): PickerInput {
  const levels: TableMeta[][] = Array.from({ length: LEVEL_COUNT }, () => []);
  const layout: Layout = { levels, ...emptyMaps() };
  let level = 0;
  golden.input.forEach((line, index) => {
    const match = /^L(\d):$/.exec(line);
    if (match !== null) level = Number(match[1]);
    else levels[level]!.push(parseTable(line.trim(), layout, golden.input.length - index));
  });
  const option = (name: string, fallback: number): number => {
    const text = golden.options.get(name);
    return text === undefined ? fallback : bytesOf(text);
  };
  return {
    levels,
    tuning: {
      level0Trigger: option("trigger", 4),
      level0DepthMax: option("depth-max", 12),
      levelBaseBytes: option("base", 1536 * 2 ** 20),
      levelMultiplier: option("multiplier", 10),
      targetTableBytes: option("table", 32 * 2 ** 20),
    },
    hiddenRecords: (table) => layout.hidden.get(table.id)!,
    areDeletionsResting: option("resting", 0) === 1,
    deadBytes: (table) => layout.dead.get(table.id)!,
    replacedBytes: (table) => layout.replaced.get(table.id)!,
    isBlocked: () => false,
    space: (golden.options.get("space") ?? "busy") as Space,
  };
}

function ids(tables: readonly TableMeta[]): string {
  return tables.map((table) => table.id).join(" ") || "nothing";
}

function describePick(picked: CompactionPick | undefined): string {
  if (picked === undefined) return "nothing to do";
  const { kind, reason, level, outputLevel, upper, lower, newer } = picked;
  const below = newer.length > 0 ? ` below ${ids(newer)}` : "";
  return `${kind} (${reason}) L${level} → L${outputLevel}: ${ids(upper)} with ${ids(lower)}${below}`;
}

goldenTests(join(import.meta.dir, "../../golden/compaction-picker.txt"), (golden) => {
  const input = parseInput(golden);
  switch (golden.command) {
    case "pick":
      return describePick(pick(input));
    case "pick-reclaimed":
      return describePick(pickReclaimed(input, { deadShare: 0.02, jobShareMax: 0.1 }));
    case "pick-outdated":
      return describePick(pickOutdated(input, ({ id }) => id % 2 === 1));
    case "pick-whole":
      return describePick(pickWhole(input));
    case "base-level":
      return `L${baseLevel(input.levels, input.tuning)}`;
    case "pending":
      return `${Math.round(pendingBytes(input.levels, input.tuning) / 2 ** 20)} MiB`;
    default:
      throw new Error(`unknown command ${golden.command}`);
  }
});

interface TableShape {
  readonly gap: number;
  readonly width: number;
  readonly bytes: number;
}

/** Tables one behind the other, as a level below level 0 has them. */
function levelOf(shapes: readonly TableShape[], firstId: number): TableMeta[] {
  const layout: Layout = { levels: [], ...emptyMaps() };
  let start = 0;
  return shapes.map(({ gap, width, bytes }, index) => {
    start += gap;
    const table = parseTable(`${firstId + index} [${start},${start + width}] ${bytes}`, layout, 1);
    start += width + 1;
    return table;
  });
}

/** Level 5 is above its aim whatever is in it. */
function inputOf(upper: readonly TableMeta[], lower: readonly TableMeta[]): PickerInput {
  const levels = Array.from({ length: LEVEL_COUNT }, (): readonly TableMeta[] => []);
  levels[5] = upper;
  levels[6] = lower;
  return {
    levels,
    tuning: {
      level0Trigger: 4,
      level0DepthMax: 12,
      levelBaseBytes: 1,
      levelMultiplier: 1e6,
      targetTableBytes: 1,
    },
    hiddenRecords: () => 0,
    deadBytes: () => 0,
    replacedBytes: () => 0,
    isBlocked: () => false,
    space: "busy",
    areDeletionsResting: false,
  };
}

const shapes = fc.array(
  fc.record({ gap: fc.nat(5), width: fc.nat(9), bytes: fc.integer({ min: 1, max: 1000 }) }),
  { minLength: 1, maxLength: 60 },
);

describe("pick by size", () => {
  test("takes the table that a comparison of each with each finds cheapest", async () => {
    await fc.assert(
      fc.property(shapes, shapes, (above, below) => {
        const upper = levelOf(above, 1);
        const lower = levelOf(below, 1001);
        const spannedBy = (table: TableMeta) => lower.filter((other) => overlaps(table, other));
        const prices = upper.map(
          (table) => spannedBy(table).reduce((sum, { bytes }) => sum + bytes, 0) / table.bytes,
        );
        const cheapest = upper[prices.indexOf(Math.min(...prices))]!;
        expect(pick(inputOf(upper, lower))).toMatchObject({
          reason: "size",
          upper: [cheapest],
          lower: spannedBy(cheapest),
        });
      }),
    );
  });

  test("looks at few tables of the level below for each of its own", () => {
    const count = 2000;
    const shape = { gap: 0, width: 0, bytes: 1000 };
    let looks = 0;
    const lower = levelOf(new Array(count).fill(shape), count + 1).map((table) => ({
      ...table,
      get maxPosition() {
        looks++;
        return table.maxPosition;
      },
    }));
    expect(pick(inputOf(levelOf(new Array(count).fill(shape), 1), lower))).toBeDefined();
    expect(looks / count).toBeLessThan(20);
  });
});
