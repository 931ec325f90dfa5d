import { expect, test } from "bun:test";
import { DueList } from "../../../src/base/memory/due-list.ts";

test("DueList handles each item once, also if a handler adds items and drains", () => {
  const list = new DueList();
  const handled = [];
  const handle = (item) => {
    handled.push(item);
    if (item < 100) list.items.push(item * 10);
    if (item === 10) list.drain(handle);
  };
  list.items.push(1, 2);
  list.drain(handle);
  expect(handled.splice(0)).toEqual([1, 2]);
  list.drain(handle);
  expect(handled).toEqual([10, 100, 20]);
  expect(list.items).toEqual([200]);
});

test("DueList uses two arrays for any number of turns", () => {
  const list = new DueList();
  const arrays = new Set();
  for (let turn = 0; turn < 10; turn++) {
    arrays.add(list.items);
    list.items.push(turn);
    list.drain((item) => expect(item).toBe(turn));
  }
  expect(arrays.size).toBe(2);
});
