/** A whole scrub, which has to leave the block cache alone; then the steady load, in rounds with and without the scrub. */

import { command, info } from "../client.ts";
import { until } from "../cluster/groups.ts";
import { alternate, discard, type LatencyRun } from "./latency-run.ts";
import { startFilled, steadyRound } from "./mixed-parts.ts";

/** The rate at which the default period of a week verifies 2.5 TB. */
const SCRUB_BYTES_PER_SECOND = 4 * 1024 * 1024;
const CACHE_FIELDS = ["block_cache_hits", "block_cache_misses", "block_cache_evictions"];

export async function scrubPart(run: LatencyRun): Promise<void> {
  const servers = await startFilled(run, run.checkouts.slice(0, 1), "everysec");
  const server = servers[0]!;
  const field = async (name: string) => Number((await info(server.port, "everything")).get(name));
  const finish = async (name: string, flag: string) => {
    await command(server.port, name);
    await until(`${name} ends`, async () => (await field(flag)) === 0);
  };
  const cacheCounts = async () => `${await Promise.all(CACHE_FIELDS.map(field))}`;
  await finish("COMPACT", "compact_in_progress");
  const before = await cacheCounts();
  await finish("SCRUB", "scrub_requested");
  const after = await cacheCounts();
  if (after !== before)
    run.failures.push(`the scrub took ${CACHE_FIELDS} from ${before} to ${after}`);
  const period = Math.ceil((await field("disk_tables_bytes")) / SCRUB_BYTES_PER_SECOND);
  const settings = [
    { name: "off", seconds: 0 },
    { name: "on", seconds: period },
  ];
  await alternate(run, "scrub", settings, async ({ seconds }, round) => {
    await command(server.port, "CONFIG", "SET", "engine-scrub-seconds", `${seconds}`);
    return await steadyRound(run, server, round);
  });
  await discard(run, servers);
}
