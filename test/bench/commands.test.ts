import { expect, test } from "bun:test";
import { chooseData, labelOf, specsOf } from "../../bench/commands/catalog.ts";
import { EVERYDAY_ROWS, keepEveryday } from "../../bench/commands/everyday.ts";
import { DATA_SIZES } from "../../bench/commands/row.ts";
import { COMMANDS } from "../../src/execution/table/command-table.ts";

const WITHOUT_ROW = {
  "only nodes send it": ["ft._read", "ft._write", "ts._read"],
  "it needs a second server": ["migrate"],
  "it needs an LFU policy": ["object|freq"],
  "it deploys code": ["function|delete", "function|flush", "function|load", "function|restore"],
};

const ALL = chooseData(DATA_SIZES);

test("every data command has a row in bench/commands/rows", () => {
  const measured = new Set(ALL.flatMap(({ rows }) => rows.flatMap(specsOf)));
  const missing = COMMANDS.filter(
    (spec) =>
      !measured.has(spec) &&
      (spec.hasKeys || spec.aclCategories.some((name) => name === "read" || name === "write")),
  );
  expect(missing.map(({ name }) => name).sort()).toEqual(Object.values(WITHOUT_ROW).flat().sort());
});

test("each row has a name of its own", () => {
  const names = ALL.flatMap(({ rows, title }) => rows.map((row) => `${labelOf(row)}, ${title}`));
  expect(names).toEqual([...new Set(names)]);
});

test("--everyday finds each row that it names", () => {
  const found = keepEveryday(ALL).flatMap(({ name, size, rows }) =>
    rows.map((row) => `${name} ${size.name} ${labelOf(row)}`),
  );
  const named = Object.entries(EVERYDAY_ROWS).flatMap(([data, labels]) =>
    labels.map((label) => `${data} ${label}`),
  );
  expect(found.sort()).toEqual(named.sort());
});
