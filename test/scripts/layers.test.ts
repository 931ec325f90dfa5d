/** The check of the layers finds each kind of breach. `npm run check` runs it on the real source. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { layoutProblems, readImports } from "../../scripts/layers.ts";

const LAYOUT = {
  mayImport: { base: "", "store/lua": "", store: "base" },
  folderOrder: { store: ["lua log", "types/hash types/list"] },
};
const SOUND = {
  "main.ts": ["store/store.ts"],
  "base/bytes.ts": [],
  "store/store.ts": ["base/bytes.ts"],
  "store/types/hash/hash.ts": ["store/log/log.ts", "store/tuning.ts"],
};
const crowd = Object.fromEntries(Array.from({ length: 24 }, (_, at) => [`base/${at}.ts`, []]));

test.each([
  [{}, undefined],
  [
    { "base/a.ts": ["store/store.ts"] },
    "base/a.ts imports store/store.ts, which is not below base",
  ],
  [{ "store/lua/a.ts": ["base/bytes.ts"] }, "which is not below store/lua"],
  [{ "store/store.ts": [] }, "store may import base, but does not"],
  [{ "new/a.ts": [] }, "new/a.ts is in no layer"],
  [{ "store/new/a.ts": [] }, "store/new/a.ts is in no row of store"],
  [{ "store/log/a.ts": ["store/types/hash/hash.ts"] }, "which is not below store/log"],
  [{ "store/log/a.ts": ["store/store.ts"] }, "which is not below store/log"],
  [
    { "base/a.ts": ["base/b.ts"], "base/b.ts": ["base/a.ts"] },
    "base/a.ts -> base/b.ts -> base/a.ts",
  ],
  [{ "store/types/list/a.ts": ["store/types/hash/hash.ts"] }, "not below store/types/list"],
  [crowd, "base has 25 files"],
])("layoutProblems judges the change %#", (change, problem) => {
  const problems = layoutProblems(new Map(Object.entries({ ...SOUND, ...change })), LAYOUT);
  expect(problems).toEqual(problem === undefined ? [] : [expect.stringContaining(problem)]);
});

test("readImports finds imports of values and of types, and dynamic ones", () => {
  const imports = readImports(join(import.meta.dirname, "../../src"));
  expect(imports.get("wal/log.ts")).toContain("wal/segment.ts");
  expect(imports.get("tools/environment.ts")).toContain("base/clock.ts");
  expect(imports.get("app/launch/launchers.ts")).toContain("app/backup/backup-command.ts");
});

test("readImports finds an import without names", () => {
  const source = mkdtempSync(join(tmpdir(), "dkv-layers-"));
  writeFileSync(join(source, "a.ts"), 'import "./b.ts";\n');
  const imports = readImports(source);
  rmSync(source, { recursive: true });
  expect(imports.get("a.ts")).toEqual(["b.ts"]);
});

test.each(["store", "store/lua"])(
  "layoutProblems refuses a table in which base imports %s",
  (layer) => {
    const layout = { ...LAYOUT, mayImport: { ...LAYOUT.mayImport, base: layer } };
    const imports = new Map(Object.entries({ ...SOUND, "base/a.ts": [`${layer}/b.ts`] }));
    expect(layoutProblems(imports, layout)).toEqual(["circle: base -> store -> base"]);
  },
);
