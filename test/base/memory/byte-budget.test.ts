import { expect, test } from "bun:test";
import { ByteBudget } from "../../../src/base/memory/byte-budget.ts";

test("ByteBudget grants at once what fits and queues the rest in order", async () => {
  const budget = new ByteBudget(100);
  expect(budget.acquire(60)).toBeUndefined();
  const order: string[] = [];
  const second = budget.acquire(50)!.then(() => order.push("second"));
  const third = budget.acquire(10)!.then(() => order.push("third"));
  budget.release(60);
  await Promise.all([second, third]);
  expect(order).toEqual(["second", "third"]);
});

test("ByteBudget gives a holder larger than itself everything, alone", async () => {
  const budget = new ByteBudget(100);
  expect(budget.acquire(500)).toBeUndefined();
  const next = budget.acquire(1);
  expect(next).toBeInstanceOf(Promise);
  budget.release(500);
  await next;
});

test("ByteBudget refuses bytes that are not finite", () => {
  const budget = new ByteBudget(100);
  for (const bytes of [Number.NaN, Infinity, -Infinity]) {
    expect(() => budget.acquire(bytes)).toThrow("not finite");
  }
});
