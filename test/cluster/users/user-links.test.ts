import { expect, test } from "bun:test";
import type { IncomingMessage, Link } from "../../../src/cluster/transport/transport.ts";
import { UserLinks } from "../../../src/cluster/users/user-links.ts";

const CHANNEL_USERS = 4;

/** Returns what becomes of one message. */
function deliver(channel: number, text: string): string[] {
  const events: string[] = [];
  const links = new UserLinks();
  const nothing = () => undefined;
  const handlers = links.around({
    ...{ onUp: nothing, onDown: nothing, onDrain: nothing },
    onMessage: () => events.push("passed on"),
  });
  links.start((_, message) => ({ ...message, isAnswer: true }));
  const link: Pick<Link, "peer" | "send" | "close"> = {
    peer: "other",
    send: (_, [head]) => events.push(`${head}`) > 0,
    close: () => events.push("closed"),
  };
  handlers.onMessage({ link, channel, parts: [Buffer.from(text)] } as unknown as IncomingMessage);
  return events;
}

test("UserLinks answers on the link of the question, and closes it at a malformed one", () => {
  const question = '{"isAnswer":false,"version":7,"askedMs":1.5}';
  expect(deliver(CHANNEL_USERS, question)).toEqual([question.replace("false", "true")]);
  for (const text of ["", "{", "null", question.replace("7", '"7"')])
    expect(deliver(CHANNEL_USERS, text)).toEqual(["closed"]);
});

test("UserLinks passes on forwarded commands", () => {
  expect(deliver(1, "unit")).toEqual(["passed on"]);
});
