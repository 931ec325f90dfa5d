/** The owner of a forwarded command names its client, as the client's own node would. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { askValue, nextValue, type RawConnection } from "../support/raw-connection.ts";
import { ask, RoutingFixture } from "./routing-fixture.ts";

const addressOf = async (client: RawConnection) =>
  / addr=(\S+)/.exec(`${await askValue(client, "CLIENT", "INFO")}`)![1]!;

describe.each(["sharded", "plain"] as const)("in a %s cluster", (mode) => {
  let fixture: RoutingFixture;
  const owner = () => fixture.cluster.writer(0);
  const connect = () => fixture.connect(0, 1);
  const script = () => `EVAL return(1) 1 ${fixture.here}`;
  const logged = () =>
    owner()
      .server.context.slowLog.entries.filter(({ args }) => `${args[0]}` === "EVAL")
      .map(({ address, clientName }) => `${address} ${clientName}`)
      .reverse();

  beforeAll(async () => {
    fixture = await (mode === "plain"
      ? RoutingFixture.plain("sockets")
      : RoutingFixture.of("sockets"));
    owner().config.set([["slowlog-log-slower-than", "0"]]);
  });
  afterAll(() => fixture.cluster.stop());
  beforeEach(() => {
    fixture.renew();
    fixture.redirect("forward");
    owner().server.context.slowLog.reset();
  });

  test("the slow log has the address, and the name that the client had at each command", async () => {
    const [first, second] = [await connect(), await connect()];
    const [one, two] = [await addressOf(first), await addressOf(second)];
    await ask(first, "CLIENT SETNAME billing", script(), "CLIENT SETNAME mail", script());
    await ask(second, script());
    await ask(first, `CLIENT SETNAME ${"n".repeat(1024)}`, "MULTI", script(), "EXEC");
    const names = [`${one} billing`, `${one} mail`, `${two} `, `${one} ${"n".repeat(1024)}`];
    expect(logged()).toEqual(names);
  });

  test("MONITOR has the address", async () => {
    const [client, monitor] = [await connect(), await fixture.connect()];
    const address = await addressOf(client);
    await ask(monitor, "MONITOR");
    await ask(client, `GET ${fixture.here}`);
    let line = "";
    while (!line.includes('"GET"')) line = `${await nextValue(monitor)}`;
    expect(line).toContain(`[0 ${address}]`);
  });
});
