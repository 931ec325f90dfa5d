/** Routing finds every key that a handler writes, whatever options a request repeats and whatever its keys are named. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { placesOfKeys } from "../../src/execution/table/command-keys.ts";
import {
  COMMANDS,
  commandNamed,
  FLAG_MOVABLEKEYS,
} from "../../src/execution/table/command-table.ts";
import { askText, type RawConnection } from "../support/raw-connection.ts";
import { slotOfKey } from "../support/static-cluster.ts";
import { ask, RoutingFixture } from "./routing-fixture.ts";

/** For each command whose options name keys: its beginning, and the words of its options. */
const WITH_OPTIONS: [string, string[]][] = [
  ["georadius {t}geo 13 38 10 km", ["store", "storedist", "asc", "count", "1"]],
  ["georadiusbymember {t}geo p 10 km", ["store", "storedist", "asc", "count", "1"]],
  ["sort {t}list", ["store", "by", "get", "limit", "asc", "1"]],
];

let fixture: RoutingFixture;
let client: RawConnection;

beforeAll(async () => {
  fixture = await RoutingFixture.of("memory", [1, 1]);
  fixture.renew();
  client = await fixture.named();
});
afterAll(() => fixture.cluster.stop());

function sequences(words: readonly string[], length: number): string[][] {
  if (length === 0) return [[]];
  return [
    [],
    ...words.flatMap((word) => sequences(words, length - 1).map((rest) => [word, ...rest])),
  ];
}

test("no other command has options that name a key to write", () => {
  const found = COMMANDS.filter(
    (spec) =>
      spec.has(FLAG_MOVABLEKEYS) &&
      spec.keySpecs.some(({ begin, flags }) => begin === undefined && !flags.includes("RO")),
  );
  // migrate.test.ts compares its keys with those that Redis finds.
  expect(found.map(({ name }) => name).filter((name) => name !== "migrate")).toEqual(
    WITH_OPTIONS.map(([head]) => head.split(" ")[0]!),
  );
});

test.each(WITH_OPTIONS)(
  "placesOfKeys names the key that %s … writes, and no other",
  async (head, words) => {
    const { server, store } = fixture.cluster.ownerOf("{t}");
    const { router } = server.context.cluster!;
    const owner = await fixture.named(fixture.cluster.ownerOfSlot(slotOfKey("{t}")));
    await ask(owner, "GEOADD {t}geo 13 38 p", "RPUSH {t}list 1 2 3");
    const { route } = router;
    // Keys that are named as options have other slots.
    router.route = () => undefined;
    const written = new Set<string>();
    let stores = 0;
    try {
      for (const options of sequences(words, 4)) {
        const request = [...head.split(" "), ...options];
        written.clear();
        store.hooks.watcher = (bytes, start, end) =>
          void written.add(Buffer.from(bytes.subarray(start, end)).toString());
        const [reply] = await ask(owner, request.join(" "));
        if (reply!.startsWith("-")) continue;
        const places = placesOfKeys(commandNamed(request[0]!)!, {
          count: request.length,
          latin1: (at) => request[at]!,
        });
        expect({ request, keys: places.slice(1).map((at) => request[at]) }).toEqual({
          request,
          keys: [...written],
        });
        stores += written.size;
      }
    } finally {
      store.hooks.watcher = undefined;
      router.route = route;
    }
    expect(stores).toBeGreaterThan(20);
  },
  120_000,
);

test("a repeated STORE with a key of another set is refused", async () => {
  const { here, there } = fixture;
  await ask(client, `GEOADD ${here} 13 38 p`);
  const [reply] = await ask(client, `GEORADIUS ${here} 13 38 1 km STORE {${here}}a STORE ${there}`);
  expect(reply).toStartWith("-CROSSSLOT");
});

test("a key that is too long does not make a command use its other keys at the wrong node", async () => {
  const { there } = fixture;
  const long = "k".repeat(1_100_000);
  const replies: string[] = [];
  for (const { name, arity, firstKey, lastKey, keyStep } of COMMANDS) {
    if (firstKey === 0 || lastKey === firstKey || name.includes("subscribe")) continue;
    const words = [
      name,
      ...new Array(
        Math.max(Math.abs(arity), firstKey + 2 * keyStep + (lastKey === -2 ? 1 : 0)) - 1,
      ).fill("1"),
    ];
    if (name === "bitop") words[1] = "or";
    if (name.endsWith("lmove")) words[3] = words[4] = "left";
    words[firstKey] = there;
    words[firstKey + keyStep] = long;
    const reply = await askText(client, ...words);
    if (!reply.startsWith("-")) replies.push(`${name} ${reply}`);
  }
  expect(replies).toEqual([]);
}, 120_000);
