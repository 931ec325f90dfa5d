/** Clients of a replica in a plain cluster that close their connection, or are idle, while commands of theirs are under way. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { until } from "../support/dkv-cluster.ts";
import { askValue, encodeRequest, type RawConnection } from "../support/raw-connection.ts";
import { RoutingFixture } from "./routing-fixture.ts";

let fixture: RoutingFixture;
let owner: RawConnection;
const writer = () => fixture.cluster.writer(0);
const replica = () => fixture.cluster.nodesOf(0)[1]!;
const atWriter = (command: string) => askValue(owner, ...command.split(" "));

beforeAll(async () => {
  fixture = await RoutingFixture.plain("sockets");
});
afterAll(() => fixture.cluster.stop());
beforeEach(async () => {
  fixture.renew();
  owner = await fixture.connect();
  await atWriter("FLUSHALL");
});

async function send(commands: readonly string[], port = replica().port): Promise<Socket> {
  const socket = connect({ host: "127.0.0.1", port, allowHalfOpen: true });
  await once(socket, "connect");
  const bytes = Buffer.concat(commands.map((each) => encodeRequest(each.split(" "))));
  await new Promise((done) => socket.on("error", () => undefined).write(bytes, done));
  return socket;
}

const repliesOf = async (socket: Socket) =>
  Buffer.concat(await Array.fromAsync<Buffer>(socket)).toString("latin1");
const sessions = (member = replica()) => [...member.server.clientSessions];
const untilGone = () => until("the client has gone", async () => sessions().length === 0);
const untilSo = (what: string, isSo: () => boolean) => until(what, async () => isSo());
const waitingAtWriter = () => writer().server.context.blockedClients.count;

test.each(["BLPOP empty 0", "XREAD BLOCK 0 STREAMS empty $"])(
  "a client that leaves %s gets the replies before it, and nothing more runs",
  async (wait) => {
    for (const isEarly of [true, false]) {
      await atWriter("DEL before");
      const socket = await send(["INCR before", wait, "INCR after"]);
      if (!isEarly) await untilSo("the wait", () => waitingAtWriter() === 1);
      expect(await repliesOf(socket.end())).toBe(":1\r\n");
      await untilGone();
      await untilSo("the stand-in has gone", () => waitingAtWriter() === 0);
      expect(await atWriter("GET after")).toBeNull();
    }
  },
);

test("a blocking command that need not wait ends nothing", async () => {
  const socket = await send(["RPUSH full a", "BLPOP full 0", "WAIT 0 0", "INCR after"]);
  expect(await repliesOf(socket.end())).toMatch(/\$1\r\na\r\n:\d\r\n:1\r\n$/);
});

test("a close after many commands ends a wait at a replica, and the job stays", async () => {
  const socket = await send(["BLPOP jobs 0", ...Array(400).fill(`SET after ${"x".repeat(1000)}`)]);
  await untilSo("the wait", () => waitingAtWriter() === 1);
  socket.destroy();
  await untilGone();
  await atWriter("RPUSH jobs job");
  await untilSo("the stand-in has gone", () => waitingAtWriter() === 0);
  expect([await atWriter("LLEN jobs"), await atWriter("GET after")]).toEqual([1, null]);
});

test("all commands that a replica has read run after a reset, also those that the writer has refused once", async () => {
  const { links } = fixture.cluster;
  links.modes.set(writer().id, "refuse");
  const socket = await send(Array(200).fill("INCR count"));
  await untilSo("a refusal", () => links.frames.length > 0);
  socket.resetAndDestroy();
  await untilSo("the reset", () => sessions().every(({ hasLeft }) => hasLeft));
  links.modes.clear();
  await untilGone();
  expect(await atWriter("GET count")).toBe("200");
});

test("a blocking pop that no writer has taken ends with its client", async () => {
  const { links } = fixture.cluster;
  links.modes.set(writer().id, "refuse");
  expect(await repliesOf((await send(["BLPOP jobs 0", "PING"])).end())).toBe("");
});

test("a blocking pop that is held until the writer accepts writes takes no job for a client that has left", async () => {
  await atWriter("RPUSH jobs job");
  writer().authority.admission = "paused";
  const socket = await send(["BLPOP jobs 0"], writer().port);
  const held = () => sessions(writer()).find(({ heldSinceMs }) => heldSinceMs > 0);
  await untilSo("the hold", () => held() !== undefined);
  const session = held()!;
  const replies = repliesOf(socket.end());
  await untilSo("the close", () => session.hasEnded);
  writer().authority.admission = "accept";
  expect([await replies, await atWriter("LLEN jobs")]).toEqual(["", 1]);
});

test("timeout does not end a client whose forwarded command is under way", async () => {
  replica().config.set([["timeout", "1"]]);
  writer().authority.admission = "paused";
  writer().config.set([["cluster-quorum-timeout", "20000"]]);
  const socket = await send(["INCR count"]);
  await untilSo("the forward", () => fixture.cluster.links.frames.length > 0);
  // This client connects later, so it is idle for a shorter time.
  expect(await repliesOf(await send([]))).toBe("");
  expect(sessions().filter(({ isClosing }) => !isClosing)).toHaveLength(1);
  writer().authority.admission = "accept";
  expect(await repliesOf(socket.end())).toBe(":1\r\n");
  replica().config.set([["timeout", "0"]]);
});
