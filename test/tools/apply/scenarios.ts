/** The cases that procedures.long.ts disturbs. Each procedure of `cluster apply` needs one. */
import { expect } from "bun:test";
import type { ApplyFlags, Procedure, RunFlags } from "../../../src/tools/apply/procedure.ts";
import type { RotateFlags } from "../../../src/tools/rotate/rotation.ts";
import { ROTATION_SCENARIOS } from "../rotate/scenarios.ts";
import { Bench, HOSTS, LATER_HOSTS, NEW, OLD, packageOf } from "./bench.ts";
import { GATEWAY_SCENARIOS } from "./gateway-scenarios.ts";
import { emptyMachine, memberNodes, members } from "./model.ts";

export type ScenarioFlags = Partial<ApplyFlags & RotateFlags>;

export interface Scenario {
  readonly name: string;
  /** Returns the folder and the machines before the procedure. */
  prepare(): Promise<Bench>;
  /** Changes the bench as the procedure's occasion does, and returns its options. `round` is 1, and 2 for the second time. */
  occasion(bench: Bench, round: number): ScenarioFlags | Promise<ScenarioFlags>;
  /** Default: the one of `cluster apply` that the options choose. */
  readonly procedure?: Procedure<RunFlags>;
  /** Checks what has to hold after a run that has stopped halfway. */
  meanwhile?(bench: Bench): void;
  /** Checks what is special to it. All scenarios end with machines that match their folder. */
  verify(bench: Bench, round: number): void;
  /** Clients may notice it. */
  readonly isEmergency?: true;
  /** After its last step, the same command does it a second time, or refuses. */
  readonly isOnce?: true;
  /** What empty machines may begin, in each round. */
  readonly begins?: readonly string[];
}

const versionsOf = ({ world }: Bench) =>
  HOSTS.map((host) => world.machines[host]!.services["dkv"]!.loaded!.version);

export const SCENARIOS: readonly Scenario[] = [
  {
    name: "the first set-up",
    prepare: () => Promise.resolve(Bench.afterInit()),
    occasion: () => ({ package: packageOf(NEW) }),
    verify: ({ world }) =>
      expect([world.begun, world.stops]).toEqual([["ensemble", "cluster"], []]),
    begins: ["ensemble", "cluster"],
  },
  {
    name: "changed settings of dkv and ZooKeeper",
    prepare: () => Bench.serving(),
    occasion(bench, round) {
      bench.set("maxclients", `${round}000`);
      for (const host of HOSTS)
        bench.edit(`${host}/zoo.cfg`, (text) =>
          text.replace(/initLimit=\d+/, `initLimit=5${round}`),
        );
      return {};
    },
    verify: ({ world }, round) => expect(world.stops.length).toBe(6 * round),
  },
  {
    name: "an upgrade, and the way back",
    prepare: () => Bench.serving(OLD),
    occasion: (_, round) => ({ package: packageOf(round === 1 ? NEW : OLD) }),
    verify(bench, round) {
      expect(versionsOf(bench)).toEqual(HOSTS.map(() => (round === 1 ? NEW : OLD)));
      expect(bench.world.stops.length).toBe(3 * round);
    },
  },
  {
    name: "a restart of ZooKeeper",
    prepare: () => Bench.serving(),
    occasion: () => ({ restart: ["dkv-zookeeper"] }),
    verify({ world }, round) {
      expect(new Set(world.stops)).toEqual(new Set(HOSTS.map((host) => `${host} dkv-zookeeper`)));
      expect(world.stops.length).toBeGreaterThanOrEqual(3 * round);
    },
  },
  {
    name: "more machines",
    prepare: () => Bench.serving(),
    occasion({ world }, round) {
      const add = round === 1 ? LATER_HOSTS : ["db7"];
      for (const host of add) world.machines[host] = emptyMachine(host);
      return { add, package: packageOf(NEW) };
    },
    verify: ({ world }, round) =>
      expect([world.mode, members(world).length, world.stops]).toEqual(["sharded", 5 + round, []]),
  },
  {
    name: "more sets",
    async prepare() {
      const bench = await Bench.serving();
      bench.world.mode = "sharded";
      return bench;
    },
    occasion: (_, round) => ({ sets: 2 * round, package: packageOf(NEW) }),
    verify: ({ world }, round) =>
      expect([memberNodes(world).length, world.stops.length]).toEqual([6 * round, 6 * round - 3]),
  },
  {
    name: "changed settings of several sets",
    prepare: () => Bench.serving(NEW, { sets: 2 }),
    occasion(bench, round) {
      bench.set("maxclients", `${round}000`);
      return {};
    },
    verify: ({ world }, round) => expect(world.stops.length).toBe(6 * round),
  },
  ...GATEWAY_SCENARIOS,
  ...ROTATION_SCENARIOS,
];
