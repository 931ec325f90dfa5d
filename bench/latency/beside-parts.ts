/** The parts that time a GET for as long as the server does other work. */

import { archivingKind, repositoryIn, takeBase } from "../backup/archiving-server.ts";
import { command, info, pipeline } from "../client.ts";
import { until } from "../cluster/groups.ts";
import { sizeBytes } from "../command.ts";
import type { ServerKind, ServerProcess } from "../harness.ts";
import { runLoad } from "../load/load-process.ts";
import { IS_INDEXING } from "../search.ts";
import { alternate, discard, type LatencyOptions, type LatencyRun, sample } from "./latency-run.ts";
import { SETTLE_MS_MAX, startFilled } from "./mixed-parts.ts";
import { encodeLine, fillUsers } from "./requests.ts";

export const GETS_PER_SECOND = 1000;
const WORK_SECONDS_MAX = 4 * 3600;
const MAXMEMORY_MIN = 256 << 20;
const INDEX = "users ON HASH PREFIX 1 user: SCHEMA name TEXT mail TEXT plan TAG".split(" ");

/** Prepares the server, and passes the work that is to be measured to `beside`. */
type Disturbance = <Result>(
  server: ServerProcess,
  options: LatencyOptions,
  beside: (work: () => Promise<unknown>) => Promise<Result>,
) => Promise<Result>;

/** Gives a backup new data to copy, and a lower maxmemory something to release. */
async function refill(server: ServerProcess, users: number): Promise<void> {
  await fillUsers(server.port, users);
  await server.settle(SETTLE_MS_MAX);
}

/** Writes keys that all expire at one moment, and returns shortly before it. */
async function fillExpiring(port: number, keys: number): Promise<void> {
  for (let leadMs = 300 + Math.ceil(keys / 200); ; leadMs *= 2) {
    const atMs = Date.now() + leadMs;
    await pipeline(port, keys, (key) => encodeLine(`SET brief:${key} value PXAT ${atMs}`));
    const restMs = atMs - Date.now() - 50;
    if (restMs > 0) return await Bun.sleep(restMs);
  }
}

/** How long brief work is repeated or watched, so that a p99 has enough requests. */
const watchMs = ({ seconds }: LatencyOptions) => Math.min(1, seconds) * 1000;

const DISTURBANCES: Record<string, Disturbance> = {
  keys: ({ port }, options, beside) =>
    beside(async () => {
      const endMs = performance.now() + watchMs(options);
      while (performance.now() < endMs) await command(port, "KEYS", "*:*77");
    }),
  backup: async (server, { users }, beside) => {
    await refill(server, users);
    return await beside(() => takeBase(server));
  },
  expiry: async ({ port }, { users }, beside) => {
    const expired = async () => Number((await info(port, "stats")).get("expired_keys"));
    await fillExpiring(port, users);
    const goal = (await expired()) + users;
    return await beside(() => until("the keys expire", async () => (await expired()) >= goal));
  },
  maxmemory: async (server, options, beside) => {
    await refill(server, options.users);
    const bytes = sizeBytes(options.maxmemory);
    return await beside(async () => {
      for (const limit of [Math.max(MAXMEMORY_MIN, Math.floor(bytes / 2)), bytes]) {
        await command(server.port, "CONFIG", "SET", "maxmemory", `${limit}`);
        await Bun.sleep(watchMs(options) / 2);
      }
    });
  },
  backfill: async ({ port }, _options, beside) => {
    const result = await beside(async () => {
      await command(port, "FT.CREATE", ...INDEX);
      while ((await command(port, "EVAL", IS_INDEXING, "0", "users")) === "1") await Bun.sleep(50);
    });
    await command(port, "FT.DROPINDEX", "users");
    return result;
  },
};

export const BESIDE_PARTS = Object.keys(DISTURBANCES);

function prepareGets({ generator, options }: LatencyRun, seed: number): Promise<void> {
  return generator.prepare({
    kind: "get",
    rate: GETS_PER_SECOND,
    seconds: WORK_SECONDS_MAX,
    users: options.users,
    connections: 4,
    seed,
  });
}

export async function besideParts(run: LatencyRun, parts: readonly string[]): Promise<void> {
  const { options, workspace } = run;
  const kinds = run.checkouts.map((kind) => ({
    ...archivingKind(kind, repositoryIn(workspace, `repository-${kind.name}`, false)),
    name: kind.name,
  }));
  const servers = await startFilled(run, kinds, "everysec");
  for (const { port } of servers) {
    await pipeline(port, options.users, (user) => encodeLine(`GET session:${user}`));
    // The first script loads Lua, which is no part of a backfill.
    await command(port, "EVAL", "return 1", "0");
  }
  for (const part of parts)
    await alternate(run, part, servers, async (server, round) => {
      await prepareGets(run, round);
      await Promise.all(servers.map((each) => each.settle(SETTLE_MS_MAX)));
      return await DISTURBANCES[part]!(server, options, (work) => sample(run, server, work));
    });
  await discard(run, servers);
}

export async function loadPart(run: LatencyRun): Promise<void> {
  const { loadKeys, loadRounds } = run.options;
  const load = ({ port, name }: ServerProcess) =>
    runLoad(
      {
        port,
        connections: 8,
        pipeline: 32,
        keyPrefix: "key:",
        valueBytes: 32,
        workload: { kind: "fill", keys: loadKeys, seed: 1 },
        checksStamps: false,
        waitReplicas: 0,
        seconds: undefined,
      },
      ({ operations }) => run.progress.show(`load, ${name}: ${operations} of ${loadKeys} keys`),
    );
  const measure = async (kind: ServerKind, round: number) => {
    const server = await run.workspace.start(kind, { fsync: "everysec", maxmemory: "0" });
    await prepareGets(run, round);
    try {
      return await sample(run, server, () => load(server));
    } finally {
      await discard(run, [server]);
    }
  };
  await alternate(run, "load", [...run.checkouts, ...run.peers], measure, loadRounds);
}
