/** The loads of the stream benchmarks do the work that they count. */
import { expect, test } from "bun:test";
import { consume, dispatch, follow, GROUP, KEY } from "../../bench/streams/stream-load.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";
import { redisCommand, startServer } from "../support/server-process.ts";

test.skipIf(Bun.which("redis-server") === null)(
  "followers and consumers read and acknowledge every entry",
  async () => {
    const server = await startServer(redisCommand);
    try {
      const connection = await RawConnection.open(server.port);
      const load = { port: server.port, connections: 3, pipeline: 4, requests: 40 };
      await follow(load);
      await askValue(connection, "XGROUP", "CREATE", KEY, GROUP, "0");
      await consume(load);
      await dispatch(load);
      const groups = await askValue(connection, "XINFO", "GROUPS", KEY);
      expect(`${groups}`).toMatch(/,pending,0,.*,entries-read,80,lag,0$/);
      await expect(consume({ ...load, connections: 1 })).rejects.toThrow("run out of entries");
    } finally {
      await server.stop();
    }
  },
);
