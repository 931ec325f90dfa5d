import { expect, test } from "bun:test";
import { runPrepared } from "../../bench/scripts/prepared-load.ts";
import { encodeLoad } from "../../bench/scripts/scripts.ts";
import { SCRIPT_WORKLOADS } from "../../bench/scripts/workloads.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";

test("the benchmark of scripts counts its requests, and fails if a script does no work", async () => {
  const server = await ManagedDkv.start();
  try {
    const connection = await RawConnection.open(server.port);
    const run = async (name: string) => {
      const text = SCRIPT_WORKLOADS[name]!.source as string;
      await askValue(connection, "SCRIPT", "LOAD", text);
      return runPrepared(
        server.port,
        encodeLoad(name, text, { connections: 2, seconds: 1e-6 }),
        16,
      );
    };
    for (const name of ["token-bucket", "sliding-window", "lock", "unlock"])
      expect((await run(name)).operations).toBe(32);
    await expect(run("unlock")).rejects.toThrow("a script has failed");
  } finally {
    await server.dispose();
  }
});
