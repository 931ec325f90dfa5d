/** An offset that the runtime holds as a double makes each later reply several times as slow (docs/internals/execution.md#hot-files). */
import { jscDescribe } from "bun:jsc";
import { expect, test } from "bun:test";
import { ReplyWriter } from "../../src/resp/reply-writer.ts";

const doubleOf = (value: number) => Float64Array.of(value)[0]!;

test.each<[string, (reply: ReplyWriter) => void, string]>([
  ["bulk", (reply) => reply.bulk(Buffer.from("abc"), doubleOf(1), doubleOf(3)), "$2\r\nbc\r\n"],
  ["integer", (reply) => reply.integer(doubleOf(2 ** 31 - 1)), ":2147483647\r\n"],
  ["integer beyond 32 bits", (reply) => reply.integer(2 ** 32 + 5), ":4294967301\r\n"],
  ["simple", (reply) => reply.simple("é"), "+é\r\n"],
  ["bulkString", (reply) => reply.bulkString("é"), "$2\r\nÃ©\r\n"],
  [
    "long bulkString",
    (reply) => reply.bulkString("é".repeat(50)),
    `$100\r\n${"Ã©".repeat(50)}\r\n`,
  ],
])("ReplyWriter has an integer length after %s", (_, write, expected) => {
  const reply = new ReplyWriter();
  reply.length = doubleOf(0);
  expect(jscDescribe(reply.length)).toStartWith("Double");
  write(reply);
  expect(jscDescribe(reply.length)).toStartWith("Int32");
  expect(reply.buffer.toString("latin1", 0, reply.length)).toBe(expected);
});
