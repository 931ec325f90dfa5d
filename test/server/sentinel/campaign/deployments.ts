/** The two subjects of the campaign: three nodes of dkv, and Redis with two replicas and three sentinels. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { askAll, DkvCluster, IMPATIENT, until } from "../../../support/dkv-cluster.ts";
import type { ReplyValue } from "../../../support/raw-connection.ts";
import { redisCommand, type ServerProcess, startServer } from "../../../support/server-process.ts";

export const NAME = "mymaster";
export const PASSWORD = "of-the-sentinels";

export interface Deployment {
  readonly ports: readonly number[];
  readonly sentinelPorts: readonly number[];
  /** Ends the server at `port` with SIGKILL. */
  kill(port: number): Promise<void>;
  stop(): Promise<void>;
}

export async function startDkv(): Promise<Deployment> {
  const cluster = await DkvCluster.start({
    sets: 1,
    nodesPerSet: 3,
    writeQuorum: 2,
    hasSentinel: true,
    flags: [...IMPATIENT, "--cluster-mode", "plain", "--sentinel-password", PASSWORD],
  });
  const { nodes } = cluster;
  return {
    ports: nodes.map(({ port }) => port),
    sentinelPorts: nodes.map(({ sentinelPort }) => sentinelPort),
    kill: (port) => nodes.find((node) => node.port === port)!.kill(),
    stop: () => cluster.stop(),
  };
}

function startRedisNode(master: ServerProcess | undefined): Promise<ServerProcess> {
  return startServer((port, directory) => [
    ...redisCommand(port, directory),
    ...["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"],
    ...(master === undefined ? [] : ["--replicaof", "127.0.0.1", `${master.port}`]),
  ]);
}

function startRedisSentinel(master: ServerProcess): Promise<ServerProcess> {
  const lines = [
    `requirepass ${PASSWORD}`,
    `sentinel monitor ${NAME} 127.0.0.1 ${master.port} 2`,
    `sentinel down-after-milliseconds ${NAME} 2000`,
    `sentinel failover-timeout ${NAME} 10000`,
  ];
  return startServer((port, directory) => {
    const file = join(directory, "sentinel.conf");
    writeFileSync(file, `${lines.join("\n")}\n`);
    return ["redis-server", file, "--sentinel", "--port", `${port}`, "--dir", directory];
  });
}

export async function startRedis(): Promise<Deployment> {
  const nodes: ServerProcess[] = [];
  const sentinels: ServerProcess[] = [];
  const stop = async (): Promise<void> => {
    await Promise.all([...sentinels, ...nodes].map((server) => server.stop()));
  };
  try {
    while (nodes.length < 3) nodes.push(await startRedisNode(nodes[0]));
    while (sentinels.length < 3) sentinels.push(await startRedisSentinel(nodes[0]!));
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    ports: nodes.map(({ port }) => port),
    sentinelPorts: sentinels.map(({ port }) => port),
    kill: (port) => nodes.find((node) => node.port === port)!.stop(),
    stop,
  };
}

/** Undefined: the sentinel does not answer. */
export async function askSentinel(
  port: number,
  subcommand: string,
): Promise<ReplyValue | undefined> {
  const [, reply] = await askAll(port, [
    ["AUTH", PASSWORD],
    ["SENTINEL", subcommand, NAME],
  ]);
  return reply;
}

/** Waits until all sentinels that answer name one master other than `former`, and returns its port. */
export async function agreedMaster({ sentinelPorts }: Deployment, former = 0): Promise<number> {
  let master = former;
  await until("the sentinels name one master", async () => {
    await Bun.sleep(200);
    const replies = await Promise.all(
      sentinelPorts.map((port) => askSentinel(port, "get-master-addr-by-name")),
    );
    const ports = new Set(replies.flatMap((reply) => (reply === undefined ? [] : [`${reply}`])));
    master = Number([...ports][0]?.split(",")[1]);
    return ports.size === 1 && master > 0 && master !== former;
  });
  return master;
}

/** Waits until the other two servers follow the master, and each sentinel knows them and the other sentinels. */
export async function untilWhole(deployment: Deployment): Promise<void> {
  const { ports, sentinelPorts } = deployment;
  let master = 0;
  const follows = async (port: number): Promise<boolean> => {
    const [role] = await askAll(port, [["ROLE"]]);
    return port === master || `${role}`.startsWith(`slave,127.0.0.1,${master},connected`);
  };
  const hasTwo = async (port: number, subcommand: string, field: string): Promise<boolean> => {
    const list = await askSentinel(port, subcommand);
    return Array.isArray(list) && list.filter((each) => `${each},`.includes(field)).length === 2;
  };
  await until("all servers and sentinels know each other", async () => {
    master = await agreedMaster(deployment);
    const checks = sentinelPorts.flatMap((port) => [
      hasTwo(port, "replicas", "master-link-status,ok,"),
      hasTwo(port, "sentinels", "flags,sentinel,"),
    ]);
    return (await Promise.all([...checks, ...ports.map(follows)])).every(Boolean);
  });
}
