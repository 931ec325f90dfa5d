/** The store's own work on a key, and the end of a client, must not change what other clients see. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { UnitWork } from "../../src/store/units/interrupt.ts";
import { tryUnit } from "../store/slot-mover.ts";
import { until } from "../support/dkv-cluster.ts";
import {
  askValue,
  encodeRequest,
  nextValue,
  type RawConnection,
} from "../support/raw-connection.ts";
import { partsOf } from "../support/store-parts.ts";
import { RoutingFixture } from "./routing-fixture.ts";

let fixture: RoutingFixture;
let client: RawConnection;
const ask = (...words: string[]) => askValue(client, ...words);
const node = () => fixture.cluster.writer(0);

function selectHere(): void {
  node().store.select(Buffer.from(fixture.here), 0, fixture.here.length);
}

beforeAll(async () => {
  fixture = await RoutingFixture.of("memory", [1, 1]);
});
beforeEach(async () => {
  fixture.renew();
  client = await fixture.connect();
});
afterAll(() => fixture.cluster.stop());

describe("a WATCH holds", () => {
  async function expectExec(): Promise<void> {
    await ask("MULTI");
    await ask("PING");
    expect(await ask("EXEC")).toEqual(["PONG"]);
  }

  test("while the pages of a trimmed stream are freed", async () => {
    const { here } = fixture;
    const script = "for i=1,500 do redis.call('xadd',KEYS[1],'*','f',ARGV[1]) end";
    await ask("EVAL", script, "1", here, "v".repeat(1000));
    const commands = [
      ["XTRIM", here, "MAXLEN", "1"],
      ["WATCH", here],
      ["MEMORY", "USAGE", here],
    ];
    client.send(Buffer.concat(commands.map(encodeRequest)));
    expect([await nextValue(client), await nextValue(client)]).toEqual([499, "OK"]);
    expect(await nextValue(client)).toBeGreaterThan(100_000);
    await until("all is freed", async () => Number(await ask("MEMORY", "USAGE", here)) < 5000);
    await expectExec();
  });

  test.each(["exists", "does not exist"])(
    "while an abandoned large value is hidden, if the key %s",
    async (state) => {
      const { store } = node();
      if (state === "exists") await ask("SET", fixture.here, "value");
      await ask("WATCH", fixture.here);
      const work = new UnitWork();
      const put = () => {
        selectHere();
        store.strings.putPieces([Buffer.alloc(2 << 20)], 0);
      };
      expect(await tryUnit(store, work, put)).toBe(false);
      const { log } = partsOf(store);
      const { nextSequence } = log;
      work.abandon();
      await until("the key is written", async () => log.nextSequence > nextSequence);
      await expectExec();
    },
  );
});

test("a waiting client whose connection is being closed gets no element", async () => {
  const { blockedClients, clients } = node().server.context;
  (await fixture.connect()).send(encodeRequest(["BLPOP", fixture.here, "0"]));
  await until("the client waits", async () => blockedClients.count === 1);
  // As between the end of a connection and the report of its socket.
  [...clients.all()].find((each) => blockedClients.isWaiting(each))!.isClosing = true;
  await ask("RPUSH", fixture.here, "element");
  expect(await ask("LLEN", fixture.here)).toBe(1);
});
