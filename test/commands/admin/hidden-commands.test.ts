/** COMMAND on a server with `rename-command`. */
import { expect, test } from "bun:test";
import { TOP_LEVEL_COMMANDS } from "../../../src/execution/table/command-table.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { askText, askValue, RawConnection } from "../../support/raw-connection.ts";

test("COMMAND and its subcommands leave out a command that is renamed", async () => {
  const dkv = await ManagedDkv.start(["--rename-command", "getdel", "secret"]);
  const client = await RawConnection.open(dkv.port);
  const ask = (...words: string[]) => askValue(client, "COMMAND", ...words);
  try {
    expect(await ask()).toHaveLength(TOP_LEVEL_COMMANDS.length - 1);
    expect(await ask("COUNT")).toBe(TOP_LEVEL_COMMANDS.length - 1);
    expect(await ask("INFO", "getdel", "secret")).toEqual([null, null]);
    expect(await ask("DOCS", "getdel", "secret")).toEqual([]);
    expect(await ask("LIST", "FILTERBY", "PATTERN", "getde*")).toEqual([]);
    expect(await askText(client, "COMMAND", "GETKEYS", "getdel", "k")).toContain("Invalid command");
  } finally {
    client.close();
    await dkv.dispose();
  }
}, 120_000);
