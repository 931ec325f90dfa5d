/** `dkv check` reads series that were saved with damage, so their checksums are right. */
import { expect, test } from "bun:test";
import { DEFAULT_SHAPE, DuplicatePolicy } from "../../../src/base/record/series-shape.ts";
import { Bucket } from "../../../src/store/types/series/bucket.ts";
import type { Series } from "../../../src/store/types/series/series.ts";
import { openStore } from "../../support/store-parts.ts";
import { TracedFileSystem } from "../../support/traced-file-system.ts";
import { checkOf } from "../door-support.ts";
import { memoryStoreOptions } from "../memory-store.ts";

type Damage = (series: Series) => unknown;

/** The tree has three levels, and a leaf has three runs. */
const RUNS = 150;
const ROOT = "a malformed time series";
const RUN = "a malformed run";
const ORDER = "samples out of order";
const COUNTS = "counts that do not add up";

/** Offsets count from the start of an item's value. */
const inRun =
  (number: number, offset: number, byte: number): Damage =>
  ({ samples: { tree } }) => {
    tree.goTo(64 * number);
    tree.change().bytes[tree.page.valueAt(tree.index) + offset] = byte;
  };
const inNode =
  (offset: number, by: number): Damage =>
  ({ pages, samples }) => {
    const node = pages.change(samples.tree.top);
    node.bytes[node.valueAt(1) + offset]! += by;
  };

test.each<[string, Damage, string | undefined]>([
  ["no damage", () => undefined, undefined],
  ["pages that wait to be freed", (series) => series.remove(1000, 90_000), undefined],
  ["an emptied tree", (series) => series.remove(0, 1e9), undefined],
  ["a wrong count", ({ root }) => root.count++, COUNTS],
  ["a wrong size", ({ root }) => root.pageBytes++, "sizes do not add up"],
  ["no tail", ({ root }) => (root.tailCount = 0), ROOT],
  ["a tail out of order", ({ root }) => root.addToTail(5, 0), ROOT],
  ["more labels than texts", ({ root }) => root.bytes[114]!++, ROOT],
  ["an unknown policy", ({ root }) => (root.bytes[112] = 7), ROOT],
  ["a rule without a duration", ({ root }) => root.writeRule(0, new Bucket({ duration: 0 })), ROOT],
  ["a wrong weight", inRun(1, -1, 63), RUN],
  ["an unknown form", inRun(1, 0, 18), RUN],
  ["equal times", inRun(1, 1, 0), ORDER],
  ["a run that reaches into the next run", inRun(1, 1, 11), ORDER],
  ["a run that reaches into the next leaf", inRun(2, 1, 11), ORDER],
  ["a run that reaches into the tail", inRun(RUNS - 1, 1, 11), ORDER],
  ["a wrong link", inNode(0, -1), "links that do not match"],
  ["a wrong count in a node", inNode(10, 1), COUNTS],
  ["too high a key in a node", inNode(-3, 1), "no lookup finds"],
  ["too low a key in a node", inNode(-3, -9), "no lookup finds"],
])("the check judges a series with %s", async (_, damage, problem) => {
  const disk = new TracedFileSystem(new Map(), () => 0);
  const { store } = await openStore(memoryStoreOptions(disk));
  await store.runUnit(() => {
    const series = store.series.at("heat");
    const rules = [{ ...new Bucket({ duration: 1e6 }), destination: "sum" }];
    series.reshape({ ...DEFAULT_SHAPE, isCompressed: false, labels: [["room", "hall"]], rules });
    for (let at = 0; at <= 64 * RUNS; at++) series.add(10 * at, at, DuplicatePolicy.block);
    series.pages.createdCount = 0;
    damage(series);
    series.save();
  });
  await store.close();
  const [message] = checkOf(disk).damage.map((each) => each.message);
  expect(message).toEqual(problem && expect.stringContaining(problem));
});
