/** docs/production.md has plain commands that parse, for each procedure. The campaign (main.ts) runs them. */
import { describe, expect, test } from "bun:test";
import type { Command } from "commander";
import { runBackup } from "../../src/app/backup/backup-command.ts";
import { toolEnvironment } from "../../src/app/tool-environment.ts";
import { splitArguments } from "../../src/config/quoting.ts";
import { chooseProcedure } from "../../src/tools/apply/apply-command.ts";
import { PROCEDURES } from "../../src/tools/apply/procedures.ts";
import { clusterCommand } from "../../src/tools/cluster/cluster-command.ts";
import { ROTATIONS } from "../../src/tools/rotate/rotate-command.ts";
import { CASES } from "./cases.ts";
import { PAGE, SECTIONS } from "./page.ts";
import { PARTS } from "./parts.ts";

const LINES = [...SECTIONS.values()].flat().map(({ line }) => line);
const CLUSTER_LINES = LINES.filter((line) => /^(sudo )?dkv cluster /.test(line));

/** Returns the subcommand with its options and arguments, and runs nothing. Throws if the line does not parse. */
function parse(line: string): Command {
  const [name, ...words] = splitArguments(line.replace(/^.*?dkv cluster /, ""))!;
  const environment = toolEnvironment({ command: "dkv", variables: {}, random: Math.random });
  const cluster = clusterCommand(environment, () => undefined);
  const command = cluster.commands.find((each) => each.name() === name)!;
  // The folder is read before the action, and is not there.
  const isFolder = (at: number) => words[at] === "--folder";
  if (words.some((_, at) => isFolder(at))) expect(command.helpInformation()).toContain("--folder");
  const others = words.filter((_, at) => !isFolder(at) && !isFolder(at - 1));
  return command
    .exitOverride()
    .action(() => undefined)
    .parse(others, { from: "user" });
}

describe("docs/production.md", () => {
  test("has single commands, without variables, loops, pipes or sed", () => {
    expect(PAGE.match(/^(```(?!sh$).+| {4}.*)$/gm)).toBeNull();
    expect(LINES.filter((line) => !/^(dkv|sudo dkv|ssh -t db1 sudo) /.test(line))).toEqual([]);
    expect(LINES.filter((line) => /[$`|&;<>(){}\\]|\b(sed|rm|sh|bash)\b/.test(line))).toEqual([]);
  });

  test.each(CLUSTER_LINES)("has a command that parses: %s", (line) => {
    expect(() => parse(line)).not.toThrow();
  });

  test("gives backup verify only options that it has", async () => {
    const options = LINES.find((line) => line.includes("dkv backup verify"))!.match(/--[\w-]+/g)!;
    let help = "";
    const stdout = { write: (text: string) => (help += text) };
    await runBackup(["verify", "--help"], { command: "dkv", stdout } as never);
    expect(options.filter((option) => !help.includes(`  ${option} `))).toEqual([]);
  });

  test("has each procedure of apply, and each rotation with its end", () => {
    const named = CLUSTER_LINES.map(parse).flatMap((command) => {
      if (command.name() === "apply") return chooseProcedure(command.opts()).name;
      if (command.name() !== "rotate") return [];
      return `${command.args[0]}${command.opts()["finish"] ? " --finish" : ""}`;
    });
    // The pause of the secret is only for some gateways, and is on their page.
    const rotations = ROTATIONS.flatMap(({ name, pause }) =>
      pause === undefined || name === "secret" ? name : [name, `${name} --finish`],
    );
    expect(new Set(named)).toEqual(new Set([...PROCEDURES.map(({ name }) => name), ...rotations]));
  });

  test("has a case in a part of the campaign for each section", () => {
    const inParts = Object.values(PARTS).flatMap((trials) =>
      trials.filter((trial) => typeof trial === "string"),
    );
    const headings = [...SECTIONS.keys()].sort();
    expect([Object.keys(CASES).sort(), inParts.sort()]).toEqual([headings, headings]);
  });
});
