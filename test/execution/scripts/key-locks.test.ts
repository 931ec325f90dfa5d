/** Which commands wait for a long script. */
import { expect, test } from "bun:test";
import { KeyLocks } from "../../../src/execution/scripts/key-locks.ts";
import { COMMANDS } from "../../../src/execution/table/command-table.ts";
import { requestOf } from "../../support/request-support.ts";

function call(text: string) {
  const words = text.split(" ");
  return [COMMANDS.find(({ name }) => name === words[0])!, requestOf(...words)] as const;
}

test.each([
  ["get list", false],
  ["sort list by weight:*", true],
  ["sort_ro list by weight:*", true],
  ["dbsize", true],
])("after a script's %s, a write of a key that it did not name waits: %p", (text, waits) => {
  const locks = new KeyLocks();
  locks.add(...call(text));
  expect(locks.holdsUp(...call("set weight:1 1"))).toBe(waits);
  expect(locks.holdsUp(...call("get weight:1"))).toBe(false);
  expect(locks.holdsUp(...call("del list"))).toBe(true);
});
