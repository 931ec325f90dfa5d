import { expect, mock, test } from "bun:test";
import { forcedCollections } from "../../../src/base/memory/garbage-collector.ts";
import { allocatePassing, watchPassing } from "../../../src/base/memory/passing-buffer.ts";

const MIB = 1 << 20;

test("passing buffers are collected within a long turn, and not in short ones", async () => {
  const { youngCount } = forcedCollections;
  for (let count = 0; count < 40; count++) await Promise.resolve(allocatePassing(MIB));
  expect(forcedCollections.youngCount).toBe(youngCount);
  for (let count = 0; count < 40; count++) allocatePassing(MIB);
  expect(forcedCollections.youngCount).toBe(youngCount + 2);
});

test("the watcher looks after every 2 MiB of passing buffers", () => {
  const look = mock();
  watchPassing(look);
  for (let count = 0; count < 8; count++) allocatePassing(MIB);
  watchPassing(undefined);
  expect(look).toHaveBeenCalledTimes(4);
});
