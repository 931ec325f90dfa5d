/** The bytes that a node sends for a command of its client. */
import { expect, test } from "bun:test";
import { QueuedRequests } from "../../src/execution/clients/queued-requests.ts";
import { commandOf } from "../../src/execution/table/command-table.ts";
import { transactionPlan } from "../../src/routing/forward-plans.ts";
import { encodeRequest } from "../support/raw-connection.ts";
import { argumentsOf, requestOf } from "../support/request-support.ts";

test("a long transaction of short and long commands is forwarded whole and in order", () => {
  const textOf = (at: number) => `${at}`.padEnd(at % 300 === 299 ? 9000 : 500);
  const commands = Array.from({ length: 700 }, (_, at) => ["APPEND", "key", textOf(at)]);
  const requests = new QueuedRequests();
  for (const words of commands) requests.add(requestOf(...words));
  const specs = commands.map(() => commandOf(requests.at(0)));
  const texts = { encode: (_, request) => [encodeRequest(argumentsOf(request))] };
  const { bytes } = transactionPlan({ specs, requests }, 0, () => undefined, texts, true);
  const expected = [["MULTI"], ...commands, ["EXEC"]].map(encodeRequest);
  expect(Buffer.concat(bytes).equals(Buffer.concat(expected))).toBe(true);
  expect([...requests.entries()]).toEqual([]);
});
