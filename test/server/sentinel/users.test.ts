/** The users of the cluster at the Sentinel port. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { WRONG_PASSWORD } from "../../../src/execution/access/authentication.ts";
import { NO_LEASE, UNCONFIRMED } from "../../../src/execution/access/users.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { askValue, encodeRequest, RawConnection } from "../../support/raw-connection.ts";
import { NAME, nodeAt, SentinelFixture } from "./sentinel-fixture.ts";

const [A, B] = [nodeAt("a", 7001), nodeAt("b", 7002)];
const ADDRESS = `SENTINEL get-master-addr-by-name ${NAME}`;
const FAILOVER = `SENTINEL FAILOVER ${NAME}`;
const USERS = new Map([
  ["shop", "on >cart ~shop:* +get"],
  ["operator", "on >tools +cluster|failover"],
  ["former", "off >gone +@all"],
]);

let fixture: SentinelFixture;
let failovers: number;

beforeEach(() => {
  fixture = new SentinelFixture(["--sentinel-password", "own", "--requirepass", "data"]);
  fixture.users.install(USERS);
  fixture.show(A, [B]);
  failovers = 0;
  fixture.failOver = () => {
    failovers++;
    return Promise.resolve(undefined);
  };
});
afterEach(() => {
  fixture.stop();
  expect(fixture.errors).toEqual([]);
});

function ask(...lines: string[]) {
  const commands = lines.map((line) => line.split(" "));
  return askAll(fixture.port, commands);
}

async function logIn(name: string, password: string): Promise<RawConnection> {
  const connection = await RawConnection.open(fixture.port);
  expect(await askValue(connection, "AUTH", name, password)).toBe("OK");
  return connection;
}

test.each(["AUTH shop cart", "HELLO 2 AUTH shop cart"])("%s finds the master", async (login) => {
  expect((await ask(login, ADDRESS))[1]).toEqual(["127.0.0.1", "7001"]);
});

test.each(["shop own", "shop data", "former gone", "unknown own", "default data", "data"])(
  "AUTH %s is refused",
  async (words) => {
    expect(await ask(`AUTH ${words}`, ADDRESS)).toEqual([
      `-${WRONG_PASSWORD}`,
      expect.stringMatching(/^-NOAUTH/),
    ]);
  },
);

test("SENTINEL FAILOVER needs the right to CLUSTER FAILOVER, or the port's own password", async () => {
  expect((await ask("AUTH shop cart", FAILOVER))[1]).toMatch(/^-NOPERM .*\+cluster\|failover$/);
  expect(failovers).toBe(0);
  expect(await ask("AUTH operator tools", FAILOVER)).toEqual(["OK", "OK"]);
  expect(await ask("AUTH shop cart", "AUTH own", FAILOVER)).toEqual(["OK", "OK", "OK"]);
  expect(failovers).toBe(2);
});

test("a password that the data port has given up begins no failover", async () => {
  fixture.config.renew({ "sentinel-password": "data" });
  expect(await ask("AUTH data", FAILOVER)).toEqual(["OK", "OK"]);
  fixture.users.install(new Map(USERS).set("default", "on >new +@all"));
  expect(await ask("AUTH data", ADDRESS, FAILOVER, "AUTH operator tools", FAILOVER)).toEqual([
    ...["OK", ["127.0.0.1", "7001"]],
    ...[expect.stringMatching(/^-NOPERM .* another sentinel-password/), "OK", "OK"],
  ]);
});

test("a node that cannot confirm its users trusts only the port's own password", async () => {
  const operator = await logIn("operator", "tools");
  fixture.users.lease = { ...NO_LEASE, isCurrent: false };
  expect(await askValue(operator, ...FAILOVER.split(" "))).toBe(`-${UNCONFIRMED}`);
  expect(await ask("AUTH shop cart", "AUTH own")).toEqual([`-${UNCONFIRMED}`, "OK"]);
  operator.close();
});

test.each<[string, (connection: RawConnection) => void]>([
  ["its next command", (connection) => connection.send(encodeRequest(["PING"]))],
  ["the next event", () => fixture.show(B, [A])],
  ["the next check", () => fixture.sentinel.checkUsers()],
])("the connection of a deleted user ends with %s, even if the name is back", async (_, act) => {
  const [shop, operator] = [await logIn("shop", "cart"), await logIn("operator", "tools")];
  await askValue(shop, "SUBSCRIBE", "+switch-master");
  fixture.users.install(new Map([...USERS].filter(([name]) => name !== "shop")));
  fixture.users.install(USERS);
  act(shop);
  expect(await shop.reply()).toBeUndefined();
  expect(await askValue(operator, "PING")).toBe("PONG");
  operator.close();
});
