/** COMMAND DOCS has the options that dkv takes. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { allArguments } from "../../../src/commands/admin/command-options.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { StaticCluster } from "../../support/static-cluster.ts";

let cluster: StaticCluster;
beforeAll(async () => {
  cluster = await StaticCluster.start({ sets: [1], mode: "plain" });
}, 60_000);
afterAll(() => cluster?.stop());

async function tokensOf(...names: string[]): Promise<string[]> {
  const replies = await askAll(cluster.members[0]!.port, [["COMMAND", "DOCS", ...names]]);
  return [...`${replies}`.matchAll(/,token,([^,]+)/g)].map(([, token]) => token!.toUpperCase());
}

test.each([
  ["set", "NX XX IFEQ IFNE IFDEQ IFDNE GET EX PX EXAT PXAT KEEPTTL"],
  ["xreadgroup", "GROUP COUNT BLOCK CLAIM NOACK STREAMS"],
  ["zunion", "WEIGHTS AGGREGATE SUM MIN MAX COUNT WITHSCORES"],
  ["cluster|failover", "FORCE TAKEOVER WITHOUT"],
  ["cluster|move", "TO DRYRUN"],
])("COMMAND DOCS %s has %s", async (name, tokens) => {
  expect((await tokensOf(name)).join(" ")).toBe(tokens);
});

test("a line of HELP becomes arguments", () => {
  expect(allArguments("cluster|recover", undefined)).toEqual([
    {
      name: "report_epoch",
      type: "oneof",
      arguments: [
        { name: "report", type: "pure-token", token: "REPORT" },
        { name: "epoch", type: "string", token: "FENCE" },
      ],
    },
  ]);
  expect(allArguments("cluster|rebalance", undefined)).toMatchObject([
    { type: "block", flags: ["optional", "multiple"] },
    { token: "DRYRUN", flags: ["optional"] },
  ]);
});

test("COMMAND DOCS of all commands has the options of subcommands and of search", async () => {
  expect(await tokensOf()).toEqual(expect.arrayContaining(["MAXAGE", "DISTANCE_METRIC", "REDUCE"]));
});
