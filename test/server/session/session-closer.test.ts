import { expect, mock, spyOn, test } from "bun:test";
import * as socketEnd from "../../../src/base/net/socket-end.ts";
import { SessionCloser } from "../../../src/server/session/session-closer.ts";

test("SessionCloser.end drops the unread bytes of a socket that has just been resumed", () => {
  using drop = spyOn(socketEnd, "dropLastBytes").mockReturnValue();
  const end = mock(() => drop.mock.calls.flat());
  const session = { link: "open", hasEnded: false, descriptor: 7, reader: { isBehind: false } };
  new SessionCloser({ ...session, socket: { end } }).end("end");
  expect(end).toHaveReturnedWith([7]);
});
