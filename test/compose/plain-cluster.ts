/** Uses docker-compose.plain.yml at its one address while the writer is killed, the next one stops, and all of it starts again. */
import { Redis } from "ioredis";
import { until } from "../support/dkv-cluster.ts";
import type { Project } from "./project.ts";

export const PLAIN_PORT = Number(process.env["PLAIN_PORT"] ?? 6379);
const SERVICES = ["node0", "node1", "node2"];
const INFO = ["bun", "src/main.ts", "cli", "INFO", "replication"];
const LOAD_MS = 3000;

/** Returns the writer's service as soon as it has both replicas. */
async function writerOf(project: Project): Promise<string> {
  let writer: string | undefined;
  await until("a writer has two replicas", async () => {
    for (const service of SERVICES) {
      const info = await project.inside(service, INFO);
      if (info.match(/state=online/g)?.length === 2) writer = service;
    }
    return writer !== undefined;
  });
  return writer!;
}

/** Writes pairs of keys before, during and after `action`. Returns those that were answered; throws if a write fails. */
async function writeDuring(
  redis: Redis,
  name: string,
  action: () => Promise<void>,
): Promise<string[]> {
  const answered: string[] = [];
  let isDone = false;
  const write = async () => {
    while (!isDone) {
      const keys = [`${name}:a:${answered.length}`, `${name}:b:${answered.length}`];
      await redis.mset(keys.flatMap((key) => [key, "written"]));
      answered.push(...keys);
    }
  };
  const act = async () => {
    await Bun.sleep(LOAD_MS);
    await action();
    await Bun.sleep(LOAD_MS);
    isDone = true;
  };
  await Promise.all([write(), act()]);
  return answered;
}

export async function checkPlainCluster(
  project: Project,
  expectThat: (isSo: boolean, what: string) => void,
): Promise<void> {
  const redis = new Redis({
    host: "127.0.0.1",
    port: PLAIN_PORT,
    db: 1,
    maxRetriesPerRequest: null,
  });
  // ioredis connects again by itself.
  redis.on("error", () => undefined);
  const keys: string[] = [];
  const expectKeys = async (when: string) =>
    expectThat(
      (await redis.exists(keys)) === keys.length,
      `database 1 has all ${keys.length} keys ${when}`,
    );
  try {
    for (const action of ["kill", "stop"] as const) {
      const writer = await writerOf(project);
      for (const key of await writeDuring(redis, action, () => project[action](writer)))
        keys.push(key);
      await expectKeys(`after a ${action} of the writer`);
      await project.start(writer);
      await project.healthy();
    }
    await project.remove(false);
    await project.up();
    await expectKeys("in new containers on the same volumes");
  } finally {
    redis.disconnect();
  }
}
