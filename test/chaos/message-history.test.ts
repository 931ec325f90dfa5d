import { expect, test } from "bun:test";
import { MessageHistory } from "./message-history.ts";

test.each([
  ["accepts a gap in doubt", false, [1, 3], 0],
  ["finds a gap at other times", true, [1, 3], 1],
  ["finds a message that comes twice", false, [1, 1], 1],
  ["finds a message that comes late", false, [2, 1, 3], 1],
])("MessageHistory %s", (_, isTrusted, numbers, faults) => {
  const history = new MessageHistory();
  if (isTrusted) history.trust();
  for (const number of numbers) history.add("s", "p", number);
  expect(history.faults).toHaveLength(faults);
});
