/** Exports of a part of the data: which keys the file has, and which replica sets of a backup are restored for it. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { planExport } from "../../../src/app/directory/export-plan.ts";
import { BaseUpload } from "../../../src/backup/repository/base-upload.ts";
import type { RestoreWish } from "../../../src/backup/restore/choose-point.ts";
import { SLOT_HASHES, slotOfName } from "../../../src/base/slots/slot.ts";
import { hasSlot } from "../../../src/base/slots/slot-ranges.ts";
import { KeySelection, type SelectionWish } from "../../../src/migration/export/key-selection.ts";
import { MadeUpLine, newRepository, START_MS } from "../../backup/archive-fixture.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { ExportScene, exportHere, run } from "./export-support.ts";

test("KeySelection.slotsBy has the slot of every key that matches", async () => {
  const pieces = [..."ab{{}}"].map((char) => [char, char]);
  const wildcards = [
    "* ",
    "* {",
    "* }",
    "* {b}",
    "? {",
    "? }",
    "[{}] }",
    "\\{ {",
    "\\} }",
    "\\a a",
  ];
  const piece = fc.constantFrom(...pieces, ...pieces, ...wildcards.map((pair) => pair.split(" ")));
  const pairs = fc.array(piece, { minLength: 1, maxLength: 7 });
  await fc.assert(
    fc.property(pairs, fc.constantFrom(...SLOT_HASHES), (parts, hash) => {
      const [match, key] = [0, 1].map((side) => parts.map((part) => part[side]).join(""));
      expect(hasSlot(new KeySelection({ match }).slotsBy(hash), slotOfName(key!, hash))).toBe(true);
    }),
    { numRuns: 5000, seed: 1 },
  );
});

describe("planExport", () => {
  const LOWER = { start: 0, end: 511 };
  const UPPER = { start: 512, end: 1023 };

  async function newScene() {
    const { repository } = await newRepository();
    const begin = async (set: string, owned: (typeof LOWER)[], nowMs = START_MS) => {
      const line = await MadeUpLine.begin(repository, { set, nowMs });
      const upload = await BaseUpload.begin(repository, line.ref);
      const slots = { index: 0, owned, moves: [] };
      await upload.commit({ ...(await line.send(upload, ["table"])), slots });
      return line;
    };
    await (await begin("aaaa1", [LOWER])).advance(5);
    await (await begin("aaaa2", [UPPER])).advance(10);
    const backup = { repository, history: await repository.history("h1") };
    const setsOf = async (
      selection: SelectionWish,
      wish: RestoreWish = { atMs: START_MS + 3000 },
    ) => {
      const { sets } = await planExport(backup, wish, new KeySelection(selection), () => undefined);
      return sets.map(({ point }) => `${point.set}@${point.index}`).join(" ");
    };
    return { begin, setsOf };
  }

  test("restores only the sets that can have the keys", async () => {
    const { setsOf } = await newScene();
    expect([slotOfName("b", "crc32"), slotOfName("d", "crc32")]).toEqual([1017, 716]);
    expect(await setsOf({ set: ["aaaa2", "aaaa2"] })).toBe("aaaa2@3");
    expect(await setsOf({ slots: [{ start: 7, end: 511 }] })).toBe("aaaa1@3");
    expect(await setsOf({ slots: [{ start: 511, end: 512 }] })).toBe("aaaa1@3 aaaa2@3");
    for (const match of ["cart:{b}*", "d"]) expect(await setsOf({ match })).toBe("aaaa2@3");
    expect(await setsOf({ match: "*{b}" })).toBe("aaaa1@3 aaaa2@3");
  });

  test("refuses a name that fits no set or two, and options that exclude each other", async () => {
    const { setsOf } = await newScene();
    await expect(setsOf({ set: ["bbbb"] })).rejects.toThrow(
      "no replica set: choose among aaaa1, aaaa2",
    );
    await expect(setsOf({ set: ["aaaa"] })).rejects.toThrow("more than one");
    await expect(setsOf({ set: ["aaaa1"], slots: [UPPER] })).rejects.toThrow("no key can fit");
  });

  test("takes a set at its own end after another has got its slots", async () => {
    const { begin, setsOf } = await newScene();
    await (await begin("aaaa2", [{ start: 0, end: 1023 }], START_MS + 20_000)).advance(2);
    expect(await setsOf({ set: ["aaaa1"] }, {})).toBe("aaaa1@5");
    expect(await setsOf({ slots: [LOWER] }, {})).toBe("aaaa2@2");
    await expect(setsOf({ set: ["aaaa1"] }, { atMs: START_MS + 21_000 })).rejects.toThrow(
      "has no slots at",
    );
  });
});

describe("dkv export of a server's directory and of its backup", () => {
  const scene = new ExportScene();
  const names = Array.from(
    { length: 1500 },
    (_, at) => `<${at % 3 === 0 ? "cart" : "user"}:${at}>`,
  );
  const LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

  beforeAll(async () => {
    const server = await scene.dkv("data", "--backup-to", scene.path("backup"));
    const setAll = (some: string[]) => ["MSET", ...some.flatMap((name) => [name, "v"])];
    await askAll(server.port, [
      ...[["FUNCTION", "LOAD", LIBRARY], setAll(names.slice(0, 1200))],
      ...[["SELECT", "3"], setAll(names.slice(1200))],
    ]);
    expect(await run(server.port, "SAVE")).toEqual(["OK"]);
    await server.kill();
  }, 120_000);
  afterAll(() => scene.stop());

  test.each(["data", "backup"])("--match and --slots choose in all databases: %s", async (from) => {
    const options = ["--match", "<cart:*", "--slots", "0-99, 700", "--slots", "900-1023"];
    const { output, errors } = await exportHere([scene.path(from), "-", ...options]);
    const expected = names.filter((name) => {
      const slot = slotOfName(name, "crc32");
      return name.startsWith("<cart") && (slot < 100 || slot === 700 || slot >= 900);
    });
    expect(names.filter((name) => output.includes(name))).toEqual(expected);
    expect(errors).toContain(`exported ${expected.length} keys and 0 libraries`);
  });

  test.each([
    ["data --set abcd", 1, "--set is for a cluster"],
    ["backup --set abcd", 1, "--set is for a cluster"],
    ["backup --set 1", 2, "four or more digits"],
    ["backup --slots 0-16383", 2, "from 0 to 1023"],
    ["backup --slots 9-1", 2, "from 0 to 1023"],
    ["backup --match a --functions-only", 2, "cannot be used with"],
  ])("%s is refused", async (line, status, message) => {
    const [from, ...options] = line.split(" ");
    expect(await exportHere([scene.path(from!), "-", ...options])).toMatchObject({
      status,
      errors: expect.stringContaining(message),
    });
  });
});
