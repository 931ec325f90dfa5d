import { expect, test } from "bun:test";
import { decodeBytes, decodeReply } from "../../../src/tools/client/reply-value.ts";

test("decodeBytes keeps each byte of the strings that decodeReply reads as UTF-8", () => {
  const reply = Buffer.from("*4\r\n*1\r\n$4\r\né\r\n\r\n$-1\r\n:-9007199254740991\r\n-ERR no\r\n");
  const rest = [null, Number.MIN_SAFE_INTEGER, expect.any(Error)];
  expect(decodeReply(reply)).toEqual([["é\r\n"], ...rest]);
  expect(decodeBytes(reply)).toEqual([["\xc3\xa9\r\n"], ...rest]);
});

test("decodeReply reads the next reply after a cut or malformed one", () => {
  for (const bad of ["$9\r\ncut", "*2\r\n?\r\n"]) {
    decodeReply(Buffer.from(bad));
    expect(decodeReply(Buffer.from("*1\r\n+OK\r\n"))).toEqual(["OK"]);
  }
});
