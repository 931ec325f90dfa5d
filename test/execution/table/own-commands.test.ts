/** Commands of dkv's own, at the top level and within containers. */

import { expect, test } from "bun:test";
import { CommandSpec } from "../../../src/execution/table/command-table.ts";
import {
  ownHelp,
  withOwnCommands,
  withOwnDocs,
} from "../../../src/execution/table/own-commands.ts";
import type { AddedCommand } from "../../../src/execution/table/raw-command.ts";

const docs = (summary: string) => ({
  summary,
  since: "0.2.0",
  group: "server",
  complexity: "O(1)",
});
const info = (name: string) => ({ name, arity: -2, acl: "slow" });
const own = (name: string): AddedCommand => ({
  info: info(name),
  docs: docs(name),
  help: [`about ${name}`],
});

const OF_REDIS = [info("get"), { ...info("config"), subcommands: [info("config|get")] }];
const OWN = ["box|open", "box", "boxer", "config|own"].map(own);

test("withOwnCommands adds top-level commands, containers and subcommands", () => {
  const specs: CommandSpec[] = [];
  for (const raw of withOwnCommands(OF_REDIS, OWN)) new CommandSpec(raw, undefined, specs);
  expect(
    specs.map(({ name, container, isContainer }) => [name, container?.name, isContainer]),
  ).toEqual([
    ["get", undefined, false],
    ["config", undefined, true],
    ["config|get", "config", false],
    ["config|own", "config", false],
    ["box", undefined, true],
    ["box|open", "box", false],
    ["boxer", undefined, false],
  ]);
});

test("withOwnCommands refuses a name that is taken, and a subcommand without a container", () => {
  expect(() => withOwnCommands(OF_REDIS, [own("get")])).toThrow("name of another command");
  expect(() => withOwnCommands(OF_REDIS, [own("box|open")])).toThrow("has no container");
});

test("withOwnDocs describes own commands, and keeps what Redis says", () => {
  expect(withOwnDocs("boxer", {}, OWN)).toStrictEqual(docs("boxer"));
  expect(withOwnDocs("box", {}, OWN)).toStrictEqual({
    ...docs("box"),
    subcommands: { "box|open": docs("box|open") },
  });
  const config = { ...docs("config"), subcommands: { "config|get": docs("config|get") } };
  expect(withOwnDocs("config", config, OWN)).toStrictEqual({
    ...docs("config"),
    subcommands: { "config|get": docs("config|get"), "config|own": docs("config|own") },
  });
});

test("ownHelp has the lines of an own container first, then those of its subcommands", () => {
  expect(ownHelp("box", OWN)).toEqual(["about box", "about box|open"]);
  expect(ownHelp("config", OWN)).toEqual(["about config|own"]);
  expect(ownHelp("get", OWN)).toEqual([]);
});
