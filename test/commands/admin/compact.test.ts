import { expect, test } from "bun:test";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { askText, askValue, RawConnection } from "../../support/raw-connection.ts";

test("COMPACT answers at once, flushes the log, and leaves only the keys that live; SCRUB verifies them", async () => {
  const dkv = await ManagedDkv.start([]);
  const client = await RawConnection.open(dkv.port);
  const ask = (...words: string[]) => askValue(client, ...words);
  const finished = async () => {
    while (`${await ask("INFO", "dkv")}`.includes("compact_in_progress:1")) await Bun.sleep(50);
    return await ask("INFO", "dkv");
  };
  try {
    expect(await finished()).toContain("compact_last_status:none");
    await ask("MSET", "a", "1", "b", "2", "c", "3");
    client.send(Buffer.from("COMPACT\r\nCOMPACT\r\n"));
    for (const reply of ["+OK\r\n", "-ERR compact in-progress\r\n"])
      expect(`${Buffer.from((await client.reply())!)}`).toBe(reply);
    await finished();
    await ask("DEL", "a", "b");
    await ask("COMPACT");
    expect(await finished()).toMatch(
      /level0_records:0\r.*level6_records:1\r.*compact_last_status:ok/s,
    );
    expect(await ask("MGET", "a", "c")).toEqual([null, "3"]);
    expect(await ask("SCRUB")).toBe("OK");
    while (`${await ask("INFO", "everything")}`.includes("scrub_requested:1")) await Bun.sleep(50);
    expect(await ask("INFO", "everything")).toMatch(
      /disk_repaired_files:0\r.*scrub_last_time:[1-9]/s,
    );
    await ask("ACL", "SETUSER", "default", "-@dangerous");
    expect(await askText(client, "COMPACT")).toContain("NOPERM");
  } finally {
    client.close();
    await dkv.dispose();
  }
}, 120_000);
