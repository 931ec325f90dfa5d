/** Pipelines through a replica that change the state of their connection between commands. */
import { afterAll, beforeAll, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { NO_LEASE } from "../../src/execution/access/users.ts";
import { PeerSession } from "../../src/server/peers/peer-session.ts";
import { FrequentUses } from "../../src/store/records/key-uses.ts";
import { SimRandom } from "../sim/random.ts";
import { until } from "../support/dkv-cluster.ts";
import { encodeRequest, type RawConnection } from "../support/raw-connection.ts";
import { partsOf } from "../support/store-parts.ts";
import { ask, bulk, KINDS, type Kind, RoutingFixture, testTogether } from "./routing-fixture.ts";

const OK = "+OK\r\n";
const CHANGES = [
  "SELECT 1",
  "HELLO 3",
  "AUTH alice -",
  "CLIENT SETNAME other",
  "CLIENT NO-TOUCH ON",
  "CLIENT NO-EVICT ON",
  "CLIENT SETINFO LIB-NAME other",
  "CLIENT TRACKING ON",
  "READONLY",
  "RESET",
];

let fixture: RoutingFixture;
let client: RawConnection;
const member = (index: number) => fixture.cluster.nodesOf(0)[index]!;
const unitsByFrame = () => fixture.cluster.links.frames.splice(0).map(({ units }) => units);

function setUsersVersion(index: number, usersVersion: number): void {
  member(index).server.context.users.lease = { ...NO_LEASE, usersVersion };
}

function useCluster(kind: Kind): void {
  beforeAll(async () => {
    fixture = await RoutingFixture.plain(kind);
    for (const { server } of fixture.cluster.members)
      server.context.users.install(new Map([["alice", "on nopass ~n +@all"]]));
  });
  afterAll(() => fixture.cluster.stop());
  beforeEach(async () => {
    fixture.renew();
    fixture.cluster.elect(0, 0);
    client = await fixture.connect(0, 1);
    // A new client may have few commands in flight, until it has had short replies.
    await ask(client, "FLUSHALL", ...Array(60).fill("DEL n"));
    unitsByFrame();
  });
}

describe.each([...KINDS])("with links in %s", (kind) => {
  useCluster(kind);

  for (const change of CHANGES)
    testTogether(kind)(`${change} holds up no later command`, async () => {
      await ask(client, "CLIENT SETNAME first");
      const replies = await ask(client, "INCR n", change, "INCR n");
      expect(replies[1]).not.toStartWith("-");
      expect([replies[0], replies[2]]).toEqual([
        ":1\r\n",
        change === "SELECT 1" ? ":1\r\n" : ":2\r\n",
      ]);
      expect(unitsByFrame()).toEqual([2]);
    });

  testTogether(kind)(
    "the owner runs the next command before it may answer the one before",
    async () => {
      const { authority, store } = member(0);
      const { nextSequence } = partsOf(store).log;
      authority.isLeaseValid = false;
      const replies = ask(client, "EVAL_RO return(redis.call('get','n')) 0", "SELECT 1", "INCR n");
      await until("the write has run", async () => partsOf(store).log.nextSequence > nextSequence);
      await until("the read waits for a round", async () => authority.rounds.length > 0);
      authority.isLeaseValid = true;
      let isAnswered = false;
      void replies.then(() => {
        isAnswered = true;
      });
      await until("the replies have come", () => {
        for (const end of authority.rounds.splice(0)) end(true);
        return Promise.resolve(isAnswered);
      });
      expect(await replies).toEqual(["$-1\r\n", OK, ":1\r\n"]);
    },
  );

  test("a command that waits at the owner keeps its database and its protocol", async () => {
    const { clients } = member(0).server.context;
    clients.pause(fixture.cluster.clock, 60_000, false);
    const runs = spyOn(PeerSession.prototype, "run");
    const replies = ask(client, "INCR n", "GETDEL none", "SELECT 1", "HELLO 3", "INCR n");
    await until("the first command waits", async () =>
      runs.mock.contexts.some((peer) => (peer as PeerSession).session.isParked),
    );
    runs.mockRestore();
    clients.unpause();
    expect((await replies).toSpliced(2, 2)).toEqual([":1\r\n", "$-1\r\n", ":1\r\n"]);
  });

  test("a SELECT without a reply ends a run of commands", async () => {
    const requests = ["INCR n", "CLIENT REPLY SKIP", "SELECT 1", "INCR n"];
    client.send(Buffer.concat(requests.map((each) => encodeRequest(each.split(" ")))));
    for (const _ of [0, 1]) expect(`${await client.reply()}`).toBe(":1\r\n");
  });

  test("random pipelines get the replies that the writer gives", async () => {
    const random = new SimRandom(1);
    const writer = await fixture.connect(0, 0);
    const start = ["RESET", "FLUSHALL", "SETRANGE long 200000 x"];
    const script = "EVAL return(redis.call('incr',ARGV[1])) 0";
    const commands = ["INCR n", "INCR n", "GETDEL none", `${script} n`, `${script} other`];
    const rare = ["GETEX long", `APPEND n ${"0".repeat(140_000)}`, "DEL n", "WATCH n", "UNWATCH"];
    const changes = ["SELECT 0", "SELECT 1", "SELECT 2", "HELLO 2", "HELLO 3", "RESET"];
    changes.push("AUTH alice -", "AUTH default -", "CLIENT SETNAME a", "CLIENT NO-TOUCH ON");
    // HELLO names the connection and the node's role.
    const shown = (replies: string[]) => replies.map((each) => each.replace(/\$2\r\nid.*/s, ""));
    for (let round = 0; round < 6; round++) {
      const pick = () =>
        random.pick(random.chance(0.4) ? changes : random.chance(round / 50) ? rare : commands);
      const requests = [...start, ...Array.from({ length: 150 }, pick)];
      const replies = shown(await ask(client, ...requests));
      const isSame = Bun.deepEquals(replies, shown(await ask(writer, ...requests)));
      expect(isSame, `round ${round}`).toBe(true);
    }
  });

  testTogether(kind)(
    "no command overtakes one whose user the owner does not have yet",
    async () => {
      setUsersVersion(1, 1);
      const { counts } = member(1).server.context.cluster!.router;
      const replies = ask(client, "AUTH alice -", "INCR n", "AUTH default -", "INCR n");
      await until(
        "the owner refuses",
        async () => member(1).server.context.cluster!.router.counts.refusals > counts.refusals,
      );
      setUsersVersion(0, 1);
      expect(await replies).toEqual([OK, ":1\r\n", OK, ":2\r\n"]);
      for (const index of [0, 1]) setUsersVersion(index, 0);
    },
  );
});

describe("at the owner", () => {
  useCluster("sockets");

  test("each command has the name and the NO-TOUCH that its connection had", async () => {
    const writer = await fixture.connect();
    member(0).store.uses = new FrequentUses(1024);
    expect(await ask(writer, "CONFIG SET slowlog-log-slower-than 0")).toEqual([OK]);
    const read = "EVAL return(redis.call('get','n')) 0";
    await ask(client, "SET n 1");
    await ask(client, read, "CLIENT NO-TOUCH ON", read, "CLIENT SETNAME second", "DEL none");
    const [frequency, log] = await ask(writer, "OBJECT FREQ n", "SLOWLOG GET 3");
    expect(frequency).toBe(":6\r\n");
    expect(log!.split(bulk("second"))).toHaveLength(2);
  });
});
