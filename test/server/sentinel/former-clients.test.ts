/** The closing of idle connections, in the cases that need a writer which holds a command. cluster.test.ts has the others. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { FormerClients } from "../../../src/server/sentinel/former-clients.ts";
import { until } from "../../support/dkv-cluster.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { StaticCluster } from "../../support/static-cluster.ts";

let cluster: StaticCluster;
beforeAll(async () => {
  cluster = await StaticCluster.start({ sets: [2], mode: "plain" });
});
afterAll(() => cluster.stop());

test("FormerClients closes nothing without a successor, and no connection with a forwarded command", async () => {
  const [writer, former] = cluster.members;
  const connections: RawConnection[] = [];
  while (connections.length < 3) connections.push(await RawConnection.open(former!.port));
  for (const connection of connections) await askValue(connection, "PING");
  const sessions = [...former!.server.clientSessions];
  writer!.server.context.clients.pause(cluster.clock, 60_000, false);
  connections[1]!.send(Buffer.from("SET a 1\r\n"));
  connections[2]!.send(Buffer.from("CLIENT REPLY OFF\r\nSET b 1\r\n"));
  await until("both are forwarded", async () =>
    sessions.slice(1).every(({ routing }) => routing?.lanes.size === 1),
  );
  const clock = new SimulatedClock(0);
  const clients = new FormerClients(clock);
  clients.add(sessions);
  const closingAfterSeconds = (isSucceeded: boolean): boolean[] => {
    clients.check(isSucceeded);
    clock.advance(6000);
    clients.check(isSucceeded);
    return sessions.map(({ isClosing }) => isClosing);
  };
  expect(closingAfterSeconds(false)).toEqual([false, false, false]);
  expect(closingAfterSeconds(true)).toEqual([true, false, false]);
  writer!.server.context.clients.unpause();
  for (const connection of connections) connection.close();
});
