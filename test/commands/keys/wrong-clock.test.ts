/** Commands after the clock was a year ahead. The test moves the system's time and the log's by hand. */
import { expect, spyOn, test } from "bun:test";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { StaticCluster } from "../../support/static-cluster.ts";

const YEAR_MS = 365 * 86_400_000;

test("times to live keep their length, IDs are the system's, and an expired key stays so", async () => {
  const cluster = await StaticCluster.start({ sets: [1], mode: "plain" });
  const client = await RawConnection.open(cluster.writer(0).port);
  const ask = async (line: string) => `${await askValue(client, ...line.split(" "))}`;
  try {
    const [startMs, sinceMs] = [Date.now(), Math.ceil(cluster.clock.monotonicMs())];
    await ask("SET old 1 EX 1000");
    using wall = spyOn(cluster.clock, "wallMs").mockReturnValue(startMs + YEAR_MS);
    using monotonic = spyOn(cluster.clock, "monotonicMs");
    const moveTo = (ms: number) => {
      wall.mockReturnValue(startMs + ms);
      monotonic.mockReturnValue(sinceMs + ms);
    };
    await ask("HSET hash field 1");
    moveTo(0);
    const script = [
      ["EXISTS old", 0],
      ["SET lock 1 EX 5", "OK"],
      ["PTTL lock", 5000],
      ["PEXPIRETIME lock", startMs + 5000],
      [`SET token 1 PXAT ${startMs + 1_000_000}`, "OK"],
      ["TTL token", 1000],
      ["HEXPIRE hash 7 FIELDS 1 field", 1],
      ["HPTTL hash FIELDS 1 field", 7000],
      ["XADD events * a 1", `${startMs}-0`],
      ["XGROUP CREATE events g 0", "OK"],
      ["XREADGROUP GROUP g c STREAMS events >", `events,${startMs}-0,a,1`],
      ["TS.ADD load * 1", startMs],
      ["TS.INCRBY count 1", startMs],
    ] as const;
    for (const [line, reply] of script) expect([line, await ask(line)]).toEqual([line, `${reply}`]);
    moveTo(4990);
    expect(await ask("PTTL lock")).toBe("10");
    const id = `${startMs}-0`;
    expect(await ask("XPENDING events g - + 1")).toBe(`${id},c,4990,1`);
    expect(await ask("XINFO CONSUMERS events g")).toContain("idle,4990");
    expect(await ask("XINFO STREAM events FULL")).toContain(`seen-time,${startMs}`);
    expect(await ask("XREADGROUP GROUP g c CLAIM 4990 STREAMS events >")).toEndWith("4990,1");
    for (const option of ["IDLE 990", `TIME ${startMs + 4000}`]) {
      await ask(`XCLAIM events g c 0 ${id} ${option} JUSTID`);
      expect(await ask("XPENDING events g - + 1")).toBe(`${id},c,990,2`);
    }
    moveTo(5010);
    expect(await ask("EXISTS lock")).toBe("0");
  } finally {
    client.close();
    await cluster.stop();
  }
});
