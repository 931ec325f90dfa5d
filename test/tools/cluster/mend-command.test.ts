/** The options of `cluster mend`. */
import { expect, test } from "bun:test";
import { Command } from "commander";
import { addMendCommand } from "../../../src/tools/cluster/mend-command.ts";
import type { ToolEnvironment } from "../../../src/tools/environment.ts";

function mendCommand(): Command {
  const cluster = new Command("cluster");
  addMendCommand(cluster, { command: "dkv" } as ToolEnvironment, () => undefined);
  return cluster.commands[0]!.action(() => undefined);
}

test.each([
  [[], undefined],
  [["--keep-primaries"], true],
  [["--keep-writers"], true],
])("cluster mend with %j keeps the primaries: %p", (words, keepPrimaries) => {
  expect(mendCommand().parse(words, { from: "user" }).opts()["keepPrimaries"]).toBe(keepPrimaries);
});

test("the help of cluster mend shows only --keep-primaries", () => {
  expect(
    mendCommand()
      .helpInformation()
      .match(/--keep-\w+/g),
  ).toEqual(["--keep-primaries"]);
});
