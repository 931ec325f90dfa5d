/** A writer is told that its open frames are lost. The store keeps them, so only the reply shows whether a command has run again. */
import { expect, test } from "bun:test";
import { LARGE_ARGUMENT_BYTES } from "../../../src/resp/request.ts";
import { until } from "../../cluster/transport/transport-support.ts";
import { holdCommits, PubsubFixture, runAt } from "../pubsub/pubsub-fixture.ts";

const lab = new PubsubFixture();

test.each([
  [1000, /^OK$/],
  [100_000, /^-TRYAGAIN /],
  [LARGE_ARGUMENT_BYTES + 1, /^-TRYAGAIN /],
])("a lost transaction with a value of %d bytes answers %s", async (bytes, expected) => {
  const { server, store } = lab.writer;
  const client = await lab.connect(lab.writer);
  await client.ask("MULTI", `SET ${lab.here} ${"x".repeat(bytes)}`);
  const commit = holdCommits(lab.writer);
  client.send("EXEC");
  const waiting = () => [...server.clientSessions].find(({ awaitsOutcome }) => awaitsOutcome);
  await until("the transaction", () => waiting() !== undefined);
  await server.suspend();
  waiting()!.endDoubt(0);
  commit();
  server.resume(store);
  expect(await client.reply()).toMatch(expected);
});

test("a transaction whose reply waits for nothing is not kept", async () => {
  const client = await lab.connect(lab.writer);
  await client.ask(`SET ${lab.here} first`);
  await client.ask("MULTI", `SETNX ${lab.here} ${"x".repeat(60_000)}`, "EXEC");
  expect([...lab.writer.server.clientSessions].filter(({ kept }) => kept).length).toBe(0);
});

test("kept transactions count as loose bytes until their commit, and none is added to a flood", async () => {
  const { account } = lab.writer.server.context;
  const transaction = ["MULTI", `SET ${lab.here} ${"x".repeat(60_000)}`, "EXEC"];
  const [first, second] = [await lab.connect(lab.writer), await lab.connect(lab.writer)];
  const commit = holdCommits(lab.writer);
  await runAt(lab.writer, first, ...transaction);
  const keptBytes = account.looseBytes;
  expect(keptBytes).toBeGreaterThan(60_000);
  const { poolBytes } = account;
  account.count(poolBytes);
  await runAt(lab.writer, second, ...transaction);
  account.count(-poolBytes);
  expect(account.looseBytes).toBe(keptBytes);
  commit();
  expect(account.looseBytes).toBe(0);
});
