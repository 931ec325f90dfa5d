/** Commands in a row travel to their owner as one run, which both ends may split. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, mock, spyOn, test } from "bun:test";
import * as pages from "../../../src/base/memory/memory-pages.ts";
import * as codec from "../../../src/cluster/transport/forward-codec.ts";
import * as pieces from "../../../src/cluster/transport/forward-pieces.ts";
import { TransportForwarder } from "../../../src/cluster/transport/forwarder.ts";
import { REFUSED } from "../../../src/routing/forward-unit.ts";
import { Outbox } from "../../../src/server/outbox.ts";
import { PeerForwarding } from "../../../src/server/peers/peer-forwarding.ts";
import { PeerSession } from "../../../src/server/peers/peer-session.ts";
import { ask, bulk, RoutingFixture } from "../../routing/routing-fixture.ts";
import { SimRandom } from "../../sim/random.ts";
import { encodeRequest, type RawConnection } from "../../support/raw-connection.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

let fixture: RoutingFixture;
let client: RawConnection;

beforeAll(async () => {
  fixture = await RoutingFixture.plain("sockets");
});
afterAll(() => fixture.cluster.stop());
beforeEach(async () => {
  fixture.renew();
  for (const { config } of fixture.cluster.members)
    config.set([["cluster-write-in-doubt", "error"]]);
  client = await fixture.connect(0, 1);
  // A new client may have few commands in flight, until it has had short replies.
  await ask(client, "FLUSHALL", ...Array(60).fill("GET n"));
});
afterEach(() => mock.restore());

test("pipelines through a replica get the replies that the writer gives, and leave no count behind", async () => {
  const whole = spyOn(PeerSession.prototype, "onRunReplies");
  const split = spyOn(PeerSession.prototype, "splitRun");
  const shared = spyOn(Outbox.prototype, "shareWith");
  const random = new SimRandom(1);
  const writer = await fixture.connect(0, 0);
  const start = ["SELECT 0", "FLUSHALL", "SETRANGE mid 9000 x", "SETRANGE long 200000 x"];
  const usual = ["INCR n", "INCR n", "GET n", "RPUSH l element", "LPOP l"];
  const rare = [
    ...["INCR mid", "GET mid", "GET long", "PING", "LRANGE l 0 1", "SELECT 0", "SELECT 1"],
    ...["WATCH n", "UNWATCH", `APPEND s ${"x".repeat(3000)}`],
  ];
  for (let round = 0; round < 10; round++) {
    const pick = () => random.pick(random.chance(round / 30) ? rare : usual);
    const requests = [...start, ...Array.from({ length: 200 }, pick)];
    const replies = await ask(client, ...requests);
    expect(Bun.deepEquals(replies, await ask(writer, ...requests)), `round ${round}`).toBe(true);
  }
  expect(Math.min(whole.mock.calls.length, split.mock.calls.length)).toBeGreaterThan(10);
  expect(shared).toHaveBeenLastCalledWith(0);
  expect(shared.mock.contexts.at(-1).joinedCount).toBe(0);
});

test("a silent command keeps its place between runs", async () => {
  const requests = ["INCR n", "CLIENT REPLY SKIP", "INCR n", "INCR n", "INCR n"];
  client.send(Buffer.concat(requests.map((each) => encodeRequest(each.split(" ")))));
  for (const count of [1, 3, 4]) expect(`${await client.reply()}`).toBe(`:${count}\r\n`);
});

test("a run with an error or a long reply is split", async () => {
  await ask(client, "SETRANGE long 17000 x");
  const split = spyOn(PeerSession.prototype, "splitRun");
  await ask(client, "INCR n", "INCR long");
  expect(split).toHaveBeenCalledTimes(1);
  await ask(client, "INCR n", "GET long");
  expect(split).toHaveBeenCalledTimes(2);
});

test("a lost run repeats no write, and only the reads after its last write", async () => {
  spyOn(PeerSession.prototype, "onRunReplies").mockImplementationOnce(function (this: PeerSession) {
    this.close();
  });
  expect(await ask(client, "GET n", "INCR n", "GET n")).toEqual([
    expect.stringMatching(/^-TRYAGAIN/),
    expect.stringMatching(/^-UNKNOWN/),
    bulk("1"),
  ]);
});

test("a refused read is not repeated after a later run with a write", async () => {
  spyOn(PeerForwarding.prototype, "forward").mockImplementationOnce((_, [read, run]) => {
    const replies = Buffer.from("$-1\r\n:1\r\n");
    read!.settle(REFUSED);
    run!.answer!(replies, 0, replies.length);
  });
  expect((await ask(client, "GET n", "PING", "GET n", "INCR n"))[0]).toStartWith("-TRYAGAIN");
});

test("clients share the bytes of replies in flight", () => {
  const inFlightBeside = (others: number): number => {
    const outbox = new Outbox(undefined, undefined, { freeBytes: 1 << 30 });
    outbox.fill(outbox.reply.openHole(), Buffer.alloc(1 << 20));
    outbox.shareWith(others);
    while (!outbox.isFull(false)) outbox.reply.openHole();
    return outbox.reply.openHoles;
  };
  expect([0, 3, 1000].map(inFlightBeside)).toEqual([8, 2, 1]);
});

/** Sends the run "ab" with a timeout of a second, to an owner that has greeted with `greeting`. */
function sendRun(greeting: number) {
  const clock = new SimulatedClock(0);
  const link = { peer: "owner", isUp: true, canSend: true, sentCount: 0, send: () => true };
  const outcomes: Record<string, number> = {};
  const forwarder = new TransportForwarder<string>({
    ...{ clock, timeoutMs: 1000, pendingMax: 10, transport: { flush: () => undefined } },
    write: () => undefined,
    mayDefer: () => true,
    runs: { lengthOf: ({ length }) => (length > 1 ? length : 0), split: (run) => [...run] },
    pieces: { account: {}, isLong: () => false, hasClientLeft: () => false },
    settle: (request, kind) => Object.assign(outcomes, { [request]: kind }),
  });
  const receive = (channel: number, message: number, index: number, kind = codec.KIND_REPLIED) => {
    const batch = new codec.ForwardBatch();
    batch.begin(message, index, kind);
    batch.appendNumber(0);
    batch.end();
    forwarder.onMessage({ link, channel, parts: [batch.take()] });
  };
  forwarder.onUp(link);
  receive(codec.CHANNEL_REPLIES, pieces.GREETING_MESSAGE, greeting);
  forwarder.forward("owner", ["ab"]);
  return { clock, outcomes, receive, isAwaited: () => forwarder.isAwaited(link) };
}

test("an older owner gets no run", () => {
  expect(sendRun(0).outcomes).toEqual({ ab: codec.KIND_NOT_RUN });
});

test("the timeout of a run begins again, even if a reply has overtaken the owner's notice", () => {
  const { clock, outcomes, receive, isAwaited } = sendRun(codec.GREETS_WITH_RUNS);
  clock.advance(600);
  receive(codec.CHANNEL_REPLIES, 1, 1);
  receive(pieces.CHANNEL_PIECES, 1, 0, pieces.PIECE_WAITS);
  clock.advance(600);
  expect(outcomes).toEqual({ a: codec.KIND_REPLIED });
  expect(isAwaited()).toBe(true);
  receive(codec.CHANNEL_REPLIES, 1, 2);
  expect(outcomes).toEqual({ a: codec.KIND_REPLIED, b: codec.KIND_REPLIED });
  expect(isAwaited()).toBe(false);
});

test("a long MSET gives up its pages as it is forwarded", async () => {
  const pairs = Array.from({ length: 3000 }, (_, at) => `k${at} ${`${at}`.repeat(300)}`);
  const { releasePages } = pages;
  const starts = [];
  spyOn(pages, "releasePages").mockImplementation((bytes) => {
    starts.push(Buffer.from(bytes.subarray(0, 4)).toString());
    releasePages(bytes);
  });
  const replies = await ask(client, `MSET ${pairs.join(" ")}`, "GET k999");
  expect(replies).toEqual(["+OK\r\n", bulk("999".repeat(300))]);
  expect(starts).toContain("MSET");
});
