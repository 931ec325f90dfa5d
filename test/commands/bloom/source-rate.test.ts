/** A feed creates the filters that its source has created. */
import { expect, test } from "bun:test";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askAll } from "../../support/dkv-cluster.ts";

test("only a feed from Redis 8 lowers an error rate above 0.25", async () => {
  const node = await new StartingNode(imageOf({})).start();
  const dumpAfter = async (...lines: string[]) => {
    const commands = ["DEL k", ...lines, "BF.ADD k a", "DUMP k"].map((line) => line.split(" "));
    return (await askAll(node.port, commands)).at(-1);
  };
  try {
    for (const command of ["BF.RESERVE k % 100", "BF.INSERT k ERROR % ITEMS a"]) {
      const at = (rate: number) => command.replace("%", `${rate}`);
      const fed = (release: string, rate: number) =>
        dumpAfter("FEED OPEN s", `FEED RELEASE s ${release}`, at(rate));
      expect(await fed("7.4.0", 0.5)).toEqual(await dumpAfter(at(0.5)));
      expect(await fed("8.0.0", 0.5)).toEqual(await dumpAfter(at(0.25)));
      expect(await fed("8.0.0", 0.1)).toEqual(await dumpAfter(at(0.1)));
      expect(await dumpAfter(at(0.5))).not.toEqual(await dumpAfter(at(0.25)));
    }
  } finally {
    await node.stop();
  }
}, 60_000);
