/** The two lists of the commands of `dkv cluster`. */
import { expect, test } from "bun:test";
import { helpText } from "../../../src/config/help.ts";
import { clusterCommand } from "../../../src/tools/cluster/cluster-command.ts";

const cluster = clusterCommand({ command: "dkv" } as never, () => undefined);

test("dkv --help lists every command of dkv cluster --help, under the same purpose", () => {
  const [overview] = /^ {2}cluster .*\n(?: {3}.*\n)*/m.exec(helpText("dkv"))!;
  const listed = [...overview.matchAll(/ (to .*): (.*)/g)].flatMap(([, purpose, names]) =>
    names!.split(", ").map((name) => `Commands ${purpose}: ${name}`),
  );
  const sections = cluster.helpInformation().matchAll(/^(Commands.*)\n((?: .*\n)+)/gm);
  const own = [...sections].flatMap(([, heading, lines]) =>
    lines!.match(/(?<=^ {2})[a-z]+/gm)!.map((name) => `${heading} ${name}`),
  );
  expect(own).toEqual([...listed, "Commands: help"]);
  expect(listed).toContain("Commands to repair it: recover");
});
