/** The cases of procedures.long.ts that have gateways. */
import { expect } from "bun:test";
import { readFolder } from "../../../src/tools/apply/folder/folder-store.ts";
import { APP_HOSTS, Bench, HOSTS, NEW, packageOf } from "./bench.ts";
import { BACKUP, dataOn, lose, loseName } from "./rescue-scenarios.ts";
import type { Scenario } from "./scenarios.ts";

const gatewayOn = ({ world }: Bench, host: string) => world.machines[host]!.services["dkv-gateway"];
const serving = () => Bench.serving(NEW, { gateways: APP_HOSTS });

/** A gateway counts no ticks, so only a new start removes this mark. */
function markGateways(bench: Bench): void {
  for (const host of APP_HOSTS) gatewayOn(bench, host)!.ticks = 1;
}

const AFTER_RESCUE = {
  verify(bench: Bench) {
    const addresses = readFolder(bench.path).folders.map(({ settings }) =>
      settings.get("zookeeper"),
    );
    expect(new Set(addresses).size).toBe(1);
    expect(APP_HOSTS.map((host) => gatewayOn(bench, host)!.ticks)).toEqual([0, 0]);
  },
  begins: ["ensemble"],
  isEmergency: true,
  isOnce: true,
} as const;

export const GATEWAY_SCENARIOS: readonly Scenario[] = [
  {
    name: "a new gateway",
    prepare: () => Bench.serving(NEW, { tls: true }),
    occasion: (_, round) => ({ gateways: [`app${round}`], package: packageOf(NEW) }),
    verify({ world }, round) {
      const { files, canWriteBackup } = world.machines[`app${round}`]!;
      const names = ["ca.pem", "gateway.conf", "node.key", "node.pem", "secrets.conf"];
      expect([Object.keys(files).sort(), canWriteBackup, world.stops]).toEqual([names, false, []]);
      expect(files["node.key"]).not.toBe(world.machines["db1"]!.files["node.key"]);
    },
  },
  {
    name: "an upgrade with gateways",
    prepare: serving,
    occasion: (_, round) => ({ package: packageOf(`0.15.${round}`) }),
    verify: ({ world }) =>
      expect(world.stops.slice(-2)).toEqual(["app1 dkv-gateway", "app2 dkv-gateway"]),
  },
  {
    name: "the end of a gateway, and of one whose host is gone",
    prepare: serving,
    occasion({ world }, round) {
      world.machines["app2"]!.answers = round === 1;
      return { dropGateways: [`app${round}`] };
    },
    verify(bench, round) {
      const hosts = readFolder(bench.path)
        .machinesWith("gateway")
        .map(({ host }) => host);
      expect([hosts, bench.world.machines["app1"]!.files]).toEqual([APP_HOSTS.slice(round), {}]);
      expect(gatewayOn(bench, "app1")).toMatchObject({ activity: "stopped", isEnabled: false });
    },
  },
  {
    name: "gateways, when two machines are lost and one gets another name",
    prepare: serving,
    occasion(bench, round) {
      markGateways(bench);
      lose(bench, "db1");
      const replace = [loseName(bench, `db${2 * round}`, `db${2 * round + 2}`)];
      return { from: ["db3"], replace, package: packageOf(NEW) };
    },
    ...AFTER_RESCUE,
  },
  {
    name: "gateways, when a backup is restored",
    prepare: serving,
    occasion(bench) {
      const { history } = dataOn(bench, "db1")!;
      bench.world.backups[BACKUP] = [{ history, from: 1, until: 100 }];
      markGateways(bench);
      lose(bench, ...HOSTS);
      return { restore: true, package: packageOf(NEW) };
    },
    ...AFTER_RESCUE,
  },
];
