/** The scenarios of `--replace`, `--from` and `--restore`. */
import { expect } from "bun:test";
import { readFolder } from "../../../src/tools/apply/folder/folder-store.ts";
import type { SetupPlan } from "../../../src/tools/setup/machine-files.ts";
import { Bench, HOSTS, LATER_HOSTS, NEW, OLD, packageOf } from "./bench.ts";
import { emptyMachine, members } from "./model.ts";
import type { ModelProgram } from "./model-site.ts";
import type { Scenario } from "./scenarios.ts";

export const BACKUP = "/var/backups/dkv/main";
const SHARED: Partial<SetupPlan> = { zookeeper: "zk1,zk2,zk3/dkv" };
const RESCUE = { isEmergency: true, isOnce: true } as const;

const hostsOf = ({ path }: Bench) => readFolder(path).machines.map(({ host }) => host);
export const dataOn = ({ world }: Bench, host: string) =>
  world.machines[host]!.services["dkv"]!.data;
const framesOf = (bench: Bench) => hostsOf(bench).map((host) => dataOn(bench, host)!.frame);

export function lose(bench: Bench, ...hosts: string[]): void {
  for (const host of hosts) bench.world.machines[host] = emptyMachine(host);
  bench.pass(1);
}

/** The machine stays off with its data, and an empty one has another name. */
export function loseName(bench: Bench, host: string, successor: string): string {
  bench.world.machines[host]!.answers = false;
  lose(bench, successor);
  return `${host}=${successor}`;
}

/** The nodes write up to `until`, and the backup gets a history with the 99 frames before `archived`. */
export function write(bench: Bench, until: number, archived = until): void {
  const { world } = bench;
  const hosts = hostsOf(bench);
  for (const host of hosts) dataOn(bench, host)!.frame = until;
  const { history } = dataOn(bench, hosts[0]!)!;
  const others = world.backups[BACKUP]?.filter((each) => each.history !== history) ?? [];
  const sets = hosts.length / 3;
  world.backups[BACKUP] = [...others, { history, from: archived - 99, until: archived, sets }];
}

export async function servingSix(): Promise<Bench> {
  const bench = await Bench.serving();
  expect((await bench.apply({ add: LATER_HOSTS, package: packageOf(NEW) })).exitCode).toBe(0);
  bench.world.sets = [HOSTS, LATER_HOSTS];
  return bench;
}

function expectAll(bench: Bench, frame: number): void {
  const hosts = hostsOf(bench);
  expect(framesOf(bench)).toEqual(hosts.map(() => frame));
  expect(new Set(hosts.map((host) => dataOn(bench, host)!.history)).size).toBe(1);
  expect(members(bench.world).sort()).toEqual(hosts);
  expect(readFolder(bench.path).record.unfinished).toBeUndefined();
}

/** One restore has made the cluster, and the folder knows its history. */
function expectRestored(bench: Bench, frame: number, histories: number): void {
  expectAll(bench, frame);
  const { record, machines } = readFolder(bench.path);
  const { history } = dataOn(bench, machines[0]!.host)!;
  expect([record.histories![0], record.histories!.length]).toEqual([history, histories]);
  expect(machines[0]!.settings.get("zookeeper")).toEndWith(`/dkv-${history.slice(0, 8)}`);
}

const REPLACEMENTS: Scenario[] = [
  {
    name: "a replaced machine, empty and then stale",
    prepare: () => Bench.serving(OLD),
    occasion(bench, round) {
      write(bench, 100 * round);
      if (round === 1) lose(bench, "db2");
      else
        for (const service of Object.values(bench.world.machines["db1"]!.services))
          Object.assign(service, { data: { history: "stale" }, activity: "stopped" });
      bench.pass(5);
      return { replace: [round === 1 ? "db2" : "db1"], package: packageOf(OLD) };
    },
    verify(bench, round) {
      expectAll(bench, 100 * round);
      expect(bench.world.stops).toEqual([]);
    },
    isOnce: true,
  },
  {
    name: "a replaced machine under a new name",
    prepare: () => Bench.serving(),
    occasion(bench, round) {
      write(bench, 100 * round);
      const replace = [round === 1 ? loseName(bench, "db2", "db4") : loseName(bench, "db1", "db5")];
      bench.pass(5);
      return { replace, package: packageOf(NEW) };
    },
    verify(bench, round) {
      expectAll(bench, 100 * round);
      const texts = [...readFolder(bench.path).files].flat().join();
      expect(texts).not.toMatch(round === 1 ? /\bdb2\b/ : /\bdb1\b/);
      expect(bench.world.outages.filter((each) => !each.startsWith("dkv-zookeeper"))).toEqual([]);
    },
    ...RESCUE,
  },
  {
    name: "replaced machines of a sharded cluster",
    prepare: servingSix,
    occasion(bench, round) {
      write(bench, 100 * round);
      const replace = [
        round === 1 ? "db1" : "db3",
        loseName(bench, `db${3 + round}`, `db${6 + round}`),
      ];
      lose(bench, replace[0]!);
      bench.pass(5);
      return { replace, package: packageOf(NEW) };
    },
    verify: (bench, round) => expectAll(bench, 100 * round),
    isOnce: true,
  },
];

const REBUILDS: Scenario[] = [
  {
    name: "two lost machines, then with a new name",
    prepare: () => Bench.serving(OLD),
    occasion(bench, round) {
      write(bench, 100 * round);
      lose(bench, round === 1 ? "db1" : "db3");
      const flags = { from: [round === 1 ? "db3" : "db1"], package: packageOf(NEW) };
      if (round === 2) return { ...flags, replace: [loseName(bench, "db2", "db4")] };
      // This one is installed, and would start at a boot.
      for (const service of Object.values(bench.world.machines["db2"]!.services))
        Object.assign(service, { data: undefined, activity: "stopped" });
      bench.world.machines["db2"]!.services["dkv"]!.data = { history: "stale" };
      return flags;
    },
    verify: (bench, round) => expectAll(bench, 100 * round),
    begins: ["ensemble"],
    ...RESCUE,
  },
  {
    name: "two lost machines beside a shared ensemble",
    prepare: () => Bench.serving(NEW, SHARED),
    occasion(bench, round) {
      write(bench, 100 * round);
      lose(bench, "db1", "db3");
      return { from: ["db2"], package: packageOf(NEW) };
    },
    verify: (bench, round) => expectAll(bench, 100 * round),
    ...RESCUE,
  },
];

const RESTORES: Scenario[] = [
  {
    name: "a restore on empty machines",
    prepare: () => Bench.serving(),
    occasion(bench, round) {
      write(bench, 100 * round);
      lose(bench, ...HOSTS);
      return { restore: true, package: packageOf(NEW) };
    },
    verify: (bench, round) => expectRestored(bench, 100 * round, round + 1),
    begins: ["ensemble"],
    ...RESCUE,
  },
  {
    name: "a restore over a running sharded cluster, then to a moment of the history before",
    prepare: servingSix,
    occasion(bench, round) {
      write(bench, 100 * round);
      return { restore: true, at: round === 1 ? "60" : "70" };
    },
    verify: (bench, round) => expectRestored(bench, 50 + 10 * round, round + 1),
    ...RESCUE,
  },
  {
    name: "staging from another cluster's backup",
    prepare: () => Promise.resolve(Bench.afterInit({ backupTo: "/var/backups/dkv/staging" })),
    occasion({ world }, round) {
      world.begun.push("earlier");
      world.backups[BACKUP] = [{ history: "production", from: 1, until: 100 * round }];
      return { restore: true, source: BACKUP, package: packageOf(NEW) };
    },
    verify: (bench, round) => expectRestored(bench, 100 * round, round),
    begins: ["ensemble"],
    ...RESCUE,
  },
];

/** The model keeps the exported moment in a file of the machine's programs, and an import gives it to all nodes. */
const flushPrograms: ModelProgram = (world, machine, [program, tool, ...words], options) => {
  const done = { status: 0, stdout: "", stderr: "" };
  const history = machine.services["dkv"]!.data!.history;
  expect(options.user).toBe("dkv");
  if (program === "rm") delete machine.programs[words[0]!];
  else if (tool === "export") {
    expect(words.join(" ")).toEndWith(`--before-flush --history ${history}`);
    expect(options.variables!["DKV_BACKUP_KEY_FILE"]).toBe("/etc/dkv/backup.key");
    const { until } = world.backups[words[0]!]!.find((it) => it.history === history)!;
    machine.programs[words[1]!] = `${until}`;
  } else {
    expect([words[1], options.variables!["DKV_CLI_AUTH"]?.length]).toEqual(["--keep-existing", 64]);
    for (const host of HOSTS)
      world.machines[host]!.services["dkv"]!.data!.frame = Number(machine.programs[words[0]!]);
  }
  return done;
};

const UNDONE_FLUSH: Scenario = {
  name: "an undone flush, with a second history in the backup",
  prepare: () => Bench.serving(),
  occasion(bench, round) {
    bench.programs = [flushPrograms];
    bench.world.backups[BACKUP] = [{ history: "before a restore", from: 1, until: 2 }];
    write(bench, 0, 100 * round);
    return { undoFlush: true };
  },
  verify(bench, round) {
    expectAll(bench, 100 * round);
    expect(Object.keys(bench.world.machines["db1"]!.programs).join()).not.toContain(".rdb");
    expect(bench.world.stops).toEqual([]);
  },
};

export const RESCUE_SCENARIOS: readonly Scenario[] = [
  ...REPLACEMENTS,
  ...REBUILDS,
  ...RESTORES,
  UNDONE_FLUSH,
];
