import { expect, spyOn, test } from "bun:test";
import * as fc from "fast-check";
import { Glob, matchesGlob } from "../../../src/base/text/glob.ts";
import { Topics } from "../../../src/execution/pubsub/topics.ts";

const text = (letters: string) => fc.string({ unit: fc.constantFrom(...letters), maxLength: 5 });

test("Topics.matching finds the patterns that a search through all of them finds", async () => {
  const changes = fc.array(fc.tuple(text("aab**?[]\\^-"), fc.boolean()), { minLength: 40 });
  const property = fc.property(changes, fc.array(text("aab*]\\")), (patterns, channels) => {
    const topics = new Topics<number>();
    const model = new Set(patterns.map(([pattern]) => pattern));
    for (const pattern of model) topics.add("pattern", pattern, 0);
    for (const [pattern, isRemoved] of patterns)
      if (isRemoved && model.delete(pattern)) topics.remove("pattern", pattern, 0);
    for (const channel of channels) {
      const found = topics.matching("channel", channel).map(({ name }) => name);
      expect(found.sort()).toEqual([...model].filter((each) => matchesGlob(each, channel)).sort());
    }
  });
  await fc.assert(property, { numRuns: 300 });
});

test("Topics.matching tries only patterns that begin and end as the channel does", () => {
  const topics = new Topics<number>();
  for (let n = 0; n < 5000; n++)
    for (const pattern of [`room:${n}:*`, `*:user:${n}`]) topics.add("pattern", pattern, 0);
  using matches = spyOn(Glob.prototype, "matches");
  expect(topics.matching("channel", "room:17:user:4711")).toHaveLength(2);
  expect(matches).toHaveBeenCalledTimes(2);
});

test("Topics keeps the listeners of a channel as a Set does", async () => {
  const changes = fc.array(fc.tuple(fc.nat(60), fc.boolean()), { minLength: 200 });
  const property = fc.property(changes, (steps) => {
    const topics = new Topics<number>();
    const model = new Set<number>();
    for (const [listener, isAdded] of steps) {
      topics[isAdded ? "add" : "remove"]("channel", "c", listener);
      model[isAdded ? "add" : "delete"](listener);
    }
    expect(topics.of("channel").get("c")?.listeners.toSorted() ?? []).toEqual([...model].sort());
  });
  await fc.assert(property);
});
