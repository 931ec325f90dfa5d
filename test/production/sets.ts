/** The trials of several replica sets on the same three machines. */
import assert from "node:assert/strict";
import { totalmem } from "node:os";
import { SLOT_COUNT } from "../../src/base/slots/slot.ts";
import type { Lab } from "./lab.ts";
import { HOSTS } from "./machines.ts";
import { SECTIONS } from "./page.ts";

const SPREAD_MS_MAX = 120_000;
const POLL_MS = 3000;
const CLIENT_SLOTS_PER_SLOT = 16;

const apply = (lab: Lab, options: string) =>
  lab.run(`dkv cluster apply ${options} --package dist/dkv.deb --yes`);
const isLevel = (counts: readonly number[]) => Math.max(...counts) - Math.min(...counts) <= 1;

/** Reads the sets from CLUSTER NODES. The first host is the primary's. */
async function setsOf(lab: Lab): Promise<{ hosts: string[]; slots: number }[]> {
  const lines = (await lab.cli("CLUSTER NODES")).split("\n").map((line) => line.split(" "));
  const nodes = lines.filter((words) => !words[2]!.includes("fail"));
  return nodes
    .filter((words) => words[2]!.includes("master"))
    .map((primary) => {
      const own = [primary, ...nodes.filter((words) => words[3] === primary[0])];
      const spans = primary.slice(8).map((span) => span.split("-").map(Number));
      const slots = spans.reduce((sum, [start, end]) => sum + end! - start! + 1, 0);
      return {
        hosts: own.map((words) => words[1]!.split(":")[0]!),
        slots: slots / CLIENT_SLOTS_PER_SLOT,
      };
    });
}

/** Waits until each set has a copy on every machine and its share of the slots, and the primaries are spread. */
export async function expectEven(lab: Lab, count: number, limitMs = SPREAD_MS_MAX): Promise<void> {
  const names = HOSTS.map(lab.nameOf);
  for (const startMs = Date.now(); ; await Bun.sleep(POLL_MS)) {
    const sets = await setsOf(lab);
    const isWhole = sets.every(
      ({ hosts, slots }) =>
        `${hosts.toSorted()}` === `${names.toSorted()}` && slots === SLOT_COUNT / count,
    );
    const primaries = names.map((name) => sets.filter(({ hosts }) => hosts[0] === name).length);
    const waitedMs = Date.now() - startMs;
    console.log(`sets after ${waitedMs} ms: ${JSON.stringify(sets)}`);
    if (sets.length === count && isWhole && isLevel(primaries)) return;
    assert(waitedMs < limitMs, "the sets are not even");
  }
}

export async function expectSharedMemory(lab: Lab, count: number): Promise<void> {
  let bytes = 0;
  for (let at = 0; at < count; at++)
    bytes += Number(
      /^maxmemory:(\d+)/m.exec(await lab.cli(`-h db1 -p ${6379 + at} INFO memory`))![1],
    );
  assert(bytes <= 0.6 * totalmem(), `the nodes of db1 may take ${bytes} bytes`);
}

export async function setUpSets(lab: Lab): Promise<void> {
  const [init, first] = SECTIONS.get("Set up")!;
  await lab.machines.boot(HOSTS);
  await lab.follow(init, (line) => `${line} --sets 2${lab.operator.hasTls ? " --tls" : ""}`);
  await lab.follow(first);
  await lab.startLoad();
  await expectEven(lab, 2);
}

export async function loseHostOfSets(lab: Lab): Promise<void> {
  await lab.kill(["db2"]);
  await lab.load.expectProgress();
  await lab.machines.boot(["db2"]);
  await expectEven(lab, 4);
  await lab.expectWhole();
  await lab.machines.run("db2", "dkv cluster check --local");
  await lab.machines.run("db3", "dpkg --purge dkv && ! pgrep -u dkv");
  await apply(lab, "");
  await lab.expectWhole();
}

/** The load rests while a rescue may give up writes, so that none has to be missing. */
export async function rescueSets(lab: Lab): Promise<void> {
  const rescues = [
    [[], "--restore"],
    [["db1", "db3"], "--from db2"],
    [["db2"], "--replace db2"],
  ] as const;
  for (const [lost, options] of rescues) {
    await lab.load.stop();
    await lab.kill(lost);
    await lab.machines.replace(lost);
    await apply(lab, options);
    await lab.startLoad();
    await expectEven(lab, 2);
    await lab.expectWhole();
  }
}

/** As in Redis Cluster, each primary takes its own FLUSHALL. */
export async function tendSets(lab: Lab): Promise<void> {
  await lab.load.stop();
  const nodes = await lab.cli("CLUSTER NODES");
  for (const [, host, port] of nodes.matchAll(/ (\S+):(\d+)@\S+ \S*master/g))
    await lab.cli(`-h ${host} -p ${port} FLUSHALL`);
  assert.deepEqual(await lab.load.missingAt(lab.nameOf("db1")), lab.load.acknowledged);
  await lab.run("dkv cluster apply --undo-flush --yes");
  await lab.startLoad();
  await lab.machines.boot(["db4"]);
  await apply(lab, "--gateways db4");
  await lab.planned(() => lab.run("dkv cluster rotate secret --yes"));
  await lab.expectNothingToDo();
}
