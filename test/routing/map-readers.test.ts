/** The list of clients that have read the map of slots. */
import { expect, test } from "bun:test";
import { askValue } from "../support/raw-connection.ts";
import { RoutingFixture } from "./routing-fixture.ts";

test("MapReaders keeps only the beginning of long names, and still knows their clients", async () => {
  const fixture = await RoutingFixture.of("memory", [1, 1]);
  try {
    const long = "x".repeat(500_000);
    const client = await fixture.connect();
    await askValue(client, "CLIENT", "SETINFO", "LIB-NAME", long.slice(0, 200));
    await askValue(await fixture.named(1), "SET", fixture.cluster.keyOf(1), "v");
    expect(await askValue(client, "DBSIZE")).toBe(1);
    await askValue(client, "CLUSTER", "SLOTS");
    expect(await askValue(client, "DBSIZE")).toBe(0);
    await askValue(client, "CLUSTER", "CLIENTS", long, long);
    const readers = (await askValue(client, "CLUSTER", "CLIENTS")) as string[][];
    expect(readers.flat().map(({ length }) => length)).toEqual([9, 128, 128, 128]);
  } finally {
    await fixture.cluster.stop();
  }
});
