/** A change of the libraries that has left for other replica sets, and that this node then refuses. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { CommandError } from "../../src/base/reply-errors.ts";
import { until } from "../support/dkv-cluster.ts";
import { askText, askValue, type RawConnection } from "../support/raw-connection.ts";
import { RoutingFixture } from "./routing-fixture.ts";

const LIBRARY = "#!lua name=a\nredis.register_function('a', function() return 1 end)";

let fixture: RoutingFixture;
let client: RawConnection;
let payload: string;

beforeAll(async () => {
  fixture = await RoutingFixture.of("memory", [1, 1]);
  client = await fixture.named();
  await askValue(client, "FUNCTION", "LOAD", LIBRARY);
  payload = (await askValue(client, "FUNCTION", "DUMP")) as string;
});
afterAll(() => fixture.cluster.stop());

/** Sends a command, and calls `change` while the other set has not answered it. */
async function duringSpread(words: string[], change: () => void): Promise<string> {
  const { peers } = fixture.cluster.writer(0).server.context.scripts.functions;
  const { send } = peers!;
  peers!.send = (versions) => {
    change();
    return send.call(peers, versions);
  };
  const reply = await askText(client, ...words);
  peers!.send = send;
  return reply;
}

test.each([
  ["LOAD", () => ["REPLACE", LIBRARY.replace("return 1", "return 2")], ":2"],
  ["DELETE", () => ["a"], "-ERR Function not found"],
  ["RESTORE", () => [payload, "REPLACE"], ":1"],
  ["FLUSH", () => [], "-ERR Function not found"],
])("FUNCTION %s answers UNKNOWN, since all sets get the change", async (name, rest, called) => {
  const { authority } = fixture.cluster.writer(0);
  const reply = await duringSpread(["FUNCTION", name, ...rest()], () => {
    authority.admission = "not-writer";
  });
  expect(reply).toMatch(/^-UNKNOWN .*TRYAGAIN/);
  // This one has gone nowhere.
  expect(await askText(client, "FUNCTION", "FLUSH")).toStartWith("-TRYAGAIN ");
  authority.admission = "accept";
  await until(
    "the change is back",
    async () => (await askText(client, "FCALL", "a", "0")) === called,
  );
});

test("an error of the command's own second run is UNKNOWN, too", async () => {
  const { functions } = fixture.cluster.writer(0).server.context.scripts;
  const reply = await duringSpread(["FUNCTION", "LOAD", LIBRARY], () => {
    functions.write = () => {
      throw new CommandError("ERR no room for it");
    };
  });
  Reflect.deleteProperty(functions, "write");
  expect(reply).toMatch(/^-UNKNOWN .*no room for it/);
});
