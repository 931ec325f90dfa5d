import { expect, mock, test } from "bun:test";
import { replyFound } from "../../src/commands/strings/strings.ts";
import { ReplyWriter } from "../../src/resp/reply-writer.ts";

test("a long value is not copied while its reply has to wait for memory", () => {
  const length = 900_000;
  const strings = { isInline: false, length, copy: mock(() => Buffer.alloc(length)) };
  const reply = new ReplyWriter();
  reply.guard = {
    admit() {
      throw new Error("no memory yet");
    },
  };
  expect(() => replyFound({ store: { strings }, reply })).toThrow("no memory yet");
  expect(strings.copy).not.toHaveBeenCalled();
});
