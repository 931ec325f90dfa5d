/** The parts with the mixed load: on warm servers, after a restart, and after a failover. */

import { command } from "../client.ts";
import { DkvGroup, type Group, RedisGroup, until } from "../cluster/groups.ts";
import type { FsyncPolicy, ServerKind, ServerProcess } from "../harness.ts";
import { alternate, discard, type LatencyRun, sample } from "./latency-run.ts";
import { fillUsers } from "./requests.ts";

export const SETTLE_MS_MAX = 10_000;
/** A replica that has started warms up for so long at most. */
const WARM_UP_MS_MAX = 30_000;
/** Time for the timers that became due during a pause. */
const RESUME_MS = 100;

function prepare({ generator, options }: LatencyRun, seconds: number, seed: number) {
  const { rate, users, connections } = options;
  return generator.prepare({ kind: "mixed", rate, users, connections, seconds, seed });
}

async function warm(run: LatencyRun, server: ServerProcess): Promise<void> {
  await prepare(run, run.options.warmSeconds, -1);
  await run.generator.run(server.port);
}

export async function steadyRound(run: LatencyRun, server: ServerProcess, round: number) {
  if (round === 0) await warm(run, server);
  await prepare(run, run.options.seconds, round);
  return await sample(run, server);
}

export function startFilled(
  { workspace, options, progress }: LatencyRun,
  kinds: readonly ServerKind[],
  fsync: FsyncPolicy,
): Promise<ServerProcess[]> {
  progress.show(`filling ${kinds.map(({ name }) => name).join(", ")}`, true);
  return Promise.all(
    kinds.map(async (kind) => {
      const server = await workspace.start(kind, { fsync, maxmemory: options.maxmemory });
      await fillUsers(server.port, options.users);
      await server.settle(SETTLE_MS_MAX);
      return server;
    }),
  );
}

/** A server is paused outside its rounds, so its deferred work falls into its own next round. */
async function steady(run: LatencyRun, part: string, servers: readonly ServerProcess[]) {
  const signal = (name: string, chosen: readonly ServerProcess[]) => {
    for (const server of chosen) if (server.isRunning) process.kill(server.pid, name);
  };
  await alternate(run, part, servers, async (server, round) => {
    signal("SIGSTOP", servers);
    signal("SIGCONT", [server]);
    await Bun.sleep(RESUME_MS);
    return await steadyRound(run, server, round);
  });
  signal("SIGCONT", servers);
}

async function restart(run: LatencyRun, servers: readonly ServerProcess[]): Promise<void> {
  await Promise.all(servers.map((server) => server.stop()));
  await alternate(run, "restart", servers, async (server, round) => {
    await prepare(run, run.options.coldSeconds, run.options.rounds + round);
    await server.launch();
    return await sample(run, server).finally(() => server.stop());
  });
}

export async function standaloneParts(
  run: LatencyRun,
  fsync: FsyncPolicy,
  parts: readonly string[],
): Promise<void> {
  const servers = await startFilled(run, [...run.checkouts, ...run.peers], fsync);
  if (parts.includes(fsync)) await steady(run, fsync, servers);
  if (parts.includes("restart")) await restart(run, servers);
  await discard(run, servers);
}

/** Every other directive has its default, as `appendfsync always` does. */
export function startPlainSet(run: LatencyRun, kind: ServerKind, maxmemory: string) {
  const settings = { fsync: "always", maxmemory, kind } as const;
  return DkvGroup.start(run.workspace, settings, ["--cluster-mode", "plain"]);
}

/** Returns the primary as soon as it has acknowledged a write. */
export async function servingPrimary(group: Group): Promise<ServerProcess> {
  let primary: ServerProcess | undefined;
  const isServing = async () => {
    primary = await group.writer();
    return (await command(primary.port, "SET", "serving", "yes")) === "OK";
  };
  await until("a primary serves", () => isServing().catch(() => false));
  return primary!;
}

async function failoverRound(run: LatencyRun, group: Group, round: number) {
  for (const node of group.processes) if (!node.isRunning) await node.launch();
  await group.untilComplete();
  await warm(run, await group.writer());
  await Promise.all(group.processes.map((node) => node.settle(WARM_UP_MS_MAX)));
  const { coldSeconds, rounds } = run.options;
  await prepare(run, coldSeconds, rounds + round);
  await (await group.writer()).kill();
  const primary = await servingPrimary(group);
  const first = await sample(run, primary);
  await warm(run, primary);
  await prepare(run, coldSeconds, 2 * rounds + round);
  return { ...first, later: await sample(run, primary) };
}

/** Sets idle outside their rounds: a pause would cause a failover. */
export async function setParts(run: LatencyRun, parts: readonly string[]): Promise<void> {
  const { maxmemory, peer, users } = run.options;
  run.progress.show("starting the replica sets", true);
  const programs = parts.includes("set") ? [...new Set(peer.split(","))] : [];
  const started = await Promise.all([
    ...run.checkouts.map((kind) => startPlainSet(run, kind, maxmemory)),
    ...programs.map((each) =>
      RedisGroup.start(run.workspace, each, { fsync: "always", maxmemory }),
    ),
  ]);
  const groups: Group[] = started.filter((group) => group !== undefined);
  for (const group of groups) {
    run.progress.show(`filling the set of ${group.name}`, true);
    const fill = async () => fillUsers((await servingPrimary(group)).port, users);
    // A failover ends the fill. That fails the run, but the rounds are still worth measuring.
    await fill().catch(({ message }) => {
      run.failures.push(`filling the set of ${group.name}: ${message}`);
      return fill();
    });
  }
  const nodes = groups.flatMap(({ processes }) => processes);
  await Promise.all(nodes.map((node) => node.settle(SETTLE_MS_MAX)));
  if (parts.includes("set"))
    await alternate(run, "set", groups, async (group, round) =>
      steadyRound(run, await group.writer(), round),
    );
  if (parts.includes("failover"))
    await alternate(run, "failover", groups.slice(0, run.checkouts.length), (group, round) =>
      failoverRound(run, group, round),
    );
  await discard(run, nodes);
  for (const group of groups) await group.stop();
}
