/** All rows of the benchmark commands, their names, and the choice among them. */
import { type CommandSpec, commandNamed } from "../../src/execution/table/command-table.ts";
import {
  type CommandRow,
  commandsIn,
  DATA_SIZES,
  type DataSet,
  type DataSets,
  type DataSize,
} from "./row.ts";
import { COLLECTION_SETS } from "./rows/collections.ts";
import { KEY_SETS } from "./rows/keys.ts";
import { MODULE_SETS } from "./rows/modules.ts";
import { SERVER_SETS } from "./rows/server.ts";
import { STREAM_SETS } from "./rows/streams.ts";
import { STRING_SETS } from "./rows/strings.ts";

export const DATA_SETS: DataSets = {
  ...STRING_SETS,
  ...COLLECTION_SETS,
  ...STREAM_SETS,
  ...MODULE_SETS,
  ...KEY_SETS,
  ...SERVER_SETS,
};

/** As in a full run, a pass takes a small key once, and a middle key several times. */
export const SMOKE_SIZES = DATA_SIZES.map((size) => ({
  ...size,
  keys: 2,
  elements: Math.min(size.elements, 200),
  requestsMax: size.name === "small" ? 2 : 4,
}));

export interface SizedData extends DataSet {
  readonly name: string;
  readonly size: DataSize;
}

/** Returns the commands that a row measures, each once. */
export function specsOf({ template }: CommandRow): CommandSpec[] {
  const specs = commandsIn(template).map(
    ([first, second]) => commandNamed(`${first}|${second}`) ?? commandNamed(first!)!,
  );
  return [...new Set(specs)];
}

export function labelOf(row: CommandRow): string {
  const names = specsOf(row).map(({ name }) => name.replace("|", " ").toUpperCase());
  return `${names.join("+")} ${row.variant ?? ""}`.trimEnd();
}

/** Returns the words of `--only` that choose a row. */
export function selectorsOf(data: SizedData, row: CommandRow): string[] {
  const commands = specsOf(row).map((spec) => (spec.container ?? spec).name);
  return [`${data.name}:`, ...commands.flatMap((name) => [name, `${data.name}:${name}`])];
}

/** Returns the data sets that have chosen rows, with only those rows. Without `only`, all rows are chosen. */
export function chooseData(sizes: readonly DataSize[], only?: readonly string[]): SizedData[] {
  return Object.entries(DATA_SETS).flatMap(([name, make]) =>
    sizes.flatMap((size) => {
      const made = make(size);
      if (made === undefined) return [];
      const data = { ...made, name, size };
      const rows = data.rows.filter((row) =>
        selectorsOf(data, row).some((word) => only?.includes(word) ?? true),
      );
      return rows.length === 0 ? [] : [{ ...data, rows }];
    }),
  );
}
