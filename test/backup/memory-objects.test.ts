import { expect, test } from "bun:test";
import { ObjectStoreError } from "../../src/backup/objects/object-store.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { MemoryObjects } from "../support/memory-objects.ts";
import { failureOf, testObjectContract } from "./object-contract.ts";

const clock = new SystemClock();

testObjectContract(() => new MemoryObjects(clock));

test("a fault belongs to one store, and comes before or after the effect", async () => {
  const store = new MemoryObjects(clock);
  const other = new MemoryObjects(clock, store.objects);
  store.isAway = true;
  expect((await failureOf(store.put("unsent", Buffer.from("1")))).kind).toBe("away");
  store.isAway = false;
  store.after = () => Promise.reject(new ObjectStoreError("away", "the reply is lost"));
  await failureOf(store.put("sent", Buffer.from("2")));
  expect((await other.list("")).map(({ name }) => name)).toEqual(["sent"]);
});
