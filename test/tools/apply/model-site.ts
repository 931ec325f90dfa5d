/** A Site that acts on the world of model.ts, for one run of a procedure. It can kill that run, or cut its connections. */

import { checkZooCfg } from "../../../src/app/machine/zookeeper-settings.ts";
import type { Timer } from "../../../src/base/clock.ts";
import { LocalSystem } from "../../../src/base/process/local-system.ts";
import type { CheckObstacle, ClusterAccess } from "../../../src/tools/apply/cluster-access.ts";
import type { MachineFolder } from "../../../src/tools/apply/folder/cluster-folder.ts";
import type { MachineService } from "../../../src/tools/apply/folder/services.ts";
import type { DebianPackage } from "../../../src/tools/apply/machine/debian-package.ts";
import type { MachineRescue } from "../../../src/tools/apply/machine/machine-rescue.ts";
import {
  MachineLostError,
  type MachineSession,
  type ProgramOutcome,
  type ProgramRun,
  type ServiceState,
} from "../../../src/tools/apply/machine/machine-session.ts";
import type { Site } from "../../../src/tools/apply/procedure.ts";
import { machineFinding } from "../../../src/tools/setup/machine-findings.ts";
import { ToolError } from "../../../src/tools/tool-error.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import {
  idOf,
  isCurrent,
  isServing,
  loadedBy,
  type ModelMachine,
  memberNodes,
  numberOf,
  processes,
  readFiles,
  serviceOn,
  startService,
  stopService,
  tick,
  toFileSet,
  type World,
} from "./model.ts";
import { rescueOn } from "./model-rescue.ts";
import { answerOf, noteRefusals } from "./model-secrets.ts";

export class KilledError extends Error {}

/** Returns the outcome of a program of MachineSession.run(), or undefined if it does not know the words. */
export type ModelProgram = (
  world: World,
  machine: ModelMachine,
  words: readonly string[],
  options: ProgramRun,
) => ProgramOutcome | undefined;

export interface Disturbance {
  /** The run is killed after this step. They count from 1. */
  readonly killAfter?: number;
  /** This call of a session takes effect, and then its connection is lost. They count from 1. */
  readonly loseCall?: number;
}

/** Each wait is a tick. */
class TickingClock extends SimulatedClock {
  readonly #world: World;

  constructor(world: World) {
    super(Date.UTC(2030, 0, 1));
    this.#world = world;
  }

  override after(delayMs: number, action: () => void): Timer {
    this.advance(delayMs);
    tick(this.#world);
    queueMicrotask(action);
    return { cancel: () => undefined };
  }
}

/** The methods of T, without their promises. */
type Immediate<T> = {
  [Name in keyof T]: T[Name] extends (...args: infer Args) => infer Result
    ? (...args: Args) => Awaited<Result>
    : T[Name];
};

function observeService(
  world: World,
  machine: ModelMachine,
  described: MachineService,
): ServiceState {
  const service = serviceOn(machine, described);
  const { activity, isEnabled, owed, data, kind } = service;
  const serves =
    kind === "zookeeper" &&
    world.leader !== undefined &&
    isCurrent({ host: machine.host, service });
  const role = world.leader === machine.host ? "leader" : "follower";
  return {
    activity,
    isEnabled,
    owed,
    hasData: data !== undefined,
    format: data?.format,
    role: serves ? role : undefined,
  };
}

/** The methods that change nothing. */
function lookingMethods(world: World, machine: ModelMachine) {
  return {
    observeService: (_: MachineFolder, service: MachineService) =>
      observeService(world, machine, service),
    observe: ({ services }: MachineFolder) => ({
      version: machine.version,
      architecture: "amd64",
      programs: new Map(Object.entries(machine.programs)),
      files: toFileSet(machine.files),
      applied: new Map(Object.entries(machine.applied)),
      services: new Map(services.map((each) => [each.unit, observeService(world, machine, each)])),
    }),
    checkFiles({ backupDirectory, settings }: MachineFolder, debian?: DebianPackage) {
      if ((debian?.version ?? machine.version) === undefined)
        throw new Error(`${machine.host} has no program to check with`);
      const refused = settings.lineOf("replicaof");
      if (refused !== undefined)
        return [machineFinding("settings-refused", `${refused.place}: not in a cluster`, "")];
      if (machine.finding !== undefined)
        return [machineFinding(machine.finding, `${machine.host} has ${machine.finding}`, "")];
      if (backupDirectory === undefined || machine.canWriteBackup) return [];
      return [
        machineFinding("backup-directory-unusable", `dkv cannot write ${backupDirectory}`, ""),
      ];
    },
    hasRepository: ({ settings }: MachineFolder) =>
      world.repositories.includes(settings.get("backup-to") ?? ""),
  };
}

function sessionOn(
  world: World,
  machine: ModelMachine,
  programs: readonly ModelProgram[],
): Immediate<Omit<MachineSession, "rescue">> {
  return {
    host: machine.host,
    ...lookingMethods(world, machine),
    installPackage({ version, files }, { services }) {
      for (const each of services)
        if (each.programFiles.some((path) => machine.programs[path] !== files.get(path)))
          serviceOn(machine, each).owed = "restart";
      Object.assign(machine, { version, programs: Object.fromEntries(files) });
    },
    prepareBackup() {
      machine.canWriteBackup = true;
    },
    updateFiles({ files, applied, owed }) {
      for (const [unit, work] of owed)
        if (machine.services[unit]!.owed !== "restart") machine.services[unit]!.owed = work;
      const former = Object.entries(machine.files).filter(([name]) => files.has(name));
      for (const [name, content] of files) {
        for (const record of [machine.files, machine.applied]) delete record[name];
        if (content !== undefined) machine.files[name] = content.toString("latin1");
      }
      Object.assign(machine.applied, Object.fromEntries(applied));
      return former.length > 0
        ? `/replaced/${machine.replaced.push(Object.fromEntries(former))}`
        : undefined;
    },
    control(action, described) {
      const service = serviceOn(machine, described);
      if (action !== "start" && action !== "reload") stopService(world, machine, described);
      if (action === "disable") service.isEnabled = false;
      if (action === "stop" || action === "disable") return;
      if (action === "reload")
        service.loaded = { ...service.loaded!, files: readFiles(machine, described) };
      else startService(world, machine, described);
      service.owed = "check";
    },
    settle(described) {
      const service = serviceOn(machine, described);
      if (service.owed === "check") service.owed = undefined;
    },
    moveDataAside(described) {
      const service = serviceOn(machine, described);
      if (service.activity !== "stopped")
        world.violations.push(`the data of a running ${described.unit} moves`);
      if (service.data === undefined) return undefined;
      service.aside.push(service.data);
      service.data = undefined;
      return `${described.dataDirectory}.aside-${service.aside.length}`;
    },
    run(words, options = {}) {
      for (const program of programs) {
        const outcome = program(world, machine, words, options);
        if (outcome !== undefined) return outcome;
      }
      throw new Error(`the model has no program for: ${words.join(" ")}`);
    },
    close() {
      machine.lockHolder = undefined;
    },
  };
}

function checkOf(world: World, without: string | undefined): CheckObstacle[] {
  if (!isServing(world)) return [{ text: "The cluster does not serve." }];
  const nodes = processes(world, "node");
  const missing = [...memberNodes(world), ...nodes]
    .filter((node) => node.host !== without)
    .filter((node) => !isCurrent(node) || nodes.every(({ service }) => service !== node.service));
  const unfixed = Object.entries(world.findings).filter(([, line]) =>
    nodes.some(({ service }) => !service.loaded!.files["dkv.conf"]!.includes(line)),
  );
  return [
    ...[...new Set(missing.map(idOf))].map((id) => ({ text: `Node ${id} is not current.` })),
    ...unfixed.map(([finding]) => ({ finding, text: `It has ${finding}.` })),
  ];
}

/** Its check knows nothing of ZooKeeper. */
function clusterIn(world: World): Immediate<ClusterAccess> {
  const running = () =>
    processes(world, "node").filter(({ service }) => service.activity === "running");
  return {
    look: () => ({
      isServing: isServing(world),
      mode: running().length > 0 ? world.mode : undefined,
      nodes: [
        ...running().map((node) => ({
          id: idOf(node),
          address: loadedBy(node).address,
          isPrimary: node.host === world.primary,
          isHealthy: isCurrent(node),
          info: new Map([
            ["dkv_version", node.service.loaded!.version],
            ["cluster_gateways", `${processes(world, "gateway").length}`],
            ...Object.entries(world.info ?? {}),
          ]),
        })),
        ...memberNodes(world)
          .filter(({ host }) => !world.machines[host]!.answers)
          .map((node) => ({
            id: idOf(node),
            address: `${node.host}:${6378 + numberOf(node.service)}`,
            isPrimary: false,
            isHealthy: false,
            info: new Map(),
          })),
      ],
    }),
    check: (without) => checkOf(world, without),
    handOver(address) {
      if (
        !running().some((node) => node.host === world.primary && loadedBy(node).address === address)
      )
        return undefined;
      const successor = running().find((node) => node.host !== world.primary && isCurrent(node));
      world.primary = successor?.host ?? world.primary;
      return successor && loadedBy(successor).address;
    },
    ask({ host, port }, words) {
      const node = running().find(
        (each) => each.host === host && loadedBy(each).endpoint.port === port,
      );
      if (node === undefined) throw new ToolError(`${host} does not answer`);
      return answerOf(world, node, words);
    },
    requireShardable: () => undefined,
    shard() {
      world.mode = "sharded";
    },
    forget(id) {
      if (running().filter(isCurrent).length < 3) return "ERR the node is still a member";
      memberNodes(world).find((node) => idOf(node) === id)!.service.isForgotten = true;
      return undefined;
    },
    save: () => [],
    close: () => undefined,
  };
}

export class ModelSite implements Site {
  readonly clock: TickingClock;
  readonly system = new LocalSystem();
  readonly lines: string[] = [];
  /** The words of each program that a session has run. */
  readonly commandLines: string[] = [];
  /** For each step that has begun, the numbers of its sessions' calls. */
  readonly callsOfSteps: number[][] = [];
  answer = true;
  readonly #world: World;
  readonly #programs: readonly ModelProgram[];
  readonly #disturbance: Disturbance;
  readonly #lost = new Set<string>();
  #calls = 0;
  #isKilled = false;

  constructor(world: World, programs: readonly ModelProgram[] = [], disturbance: Disturbance = {}) {
    this.#world = world;
    this.#programs = programs;
    this.#disturbance = disturbance;
    this.clock = new TickingClock(world);
  }

  /** Returns `methods` with promises. `around` makes each call. */
  #asynchronous<T>(
    methods: Immediate<T>,
    around: (call: () => unknown) => unknown = (call) => call(),
  ): T {
    const wrapped = Object.entries(methods).map(([name, method]) => {
      if (typeof method !== "function" || name === "close") return [name, method];
      const call = async (...args: unknown[]) => {
        if (this.#isKilled) throw new KilledError();
        if (name === "run") this.commandLines.push((args[0] as string[]).join(" "));
        try {
          return await around(() => method(...args));
        } finally {
          if (!/^(observe|look|check)/.test(name)) noteRefusals(this.#world);
        }
      };
      return [name, call];
    });
    return Object.fromEntries(wrapped);
  }

  openSession(host: string): Promise<MachineSession> {
    const machine = this.#world.machines[host];
    if (machine?.answers !== true)
      return Promise.reject(new MachineLostError(`cannot reach ${host}`));
    if (machine.lockHolder !== undefined)
      return Promise.reject(new ToolError(`another run works on ${host}: ${machine.lockHolder}`));
    machine.lockHolder = "the model's operator";
    const around = (call: () => unknown) => {
      const result = this.#lost.has(host) ? undefined : call();
      this.#calls++;
      this.callsOfSteps.at(-1)?.push(this.#calls);
      if (this.#calls === this.#disturbance.loseCall) this.#lost.add(host);
      if (this.#lost.has(host)) throw new MachineLostError(`the connection to ${host} is lost`);
      return result;
    };
    const methods = sessionOn(this.#world, machine, this.#programs);
    return Promise.resolve({
      ...this.#asynchronous<Omit<MachineSession, "rescue">>(methods, around),
      rescue: (folder, { debian }) =>
        this.#asynchronous<MachineRescue>(rescueOn(this.#world, machine, folder, debian), around),
    });
  }

  openCluster = (): ClusterAccess => this.#asynchronous<ClusterAccess>(clusterIn(this.#world));

  checkZooCfg = async (path: string, content: Buffer) => await checkZooCfg(path, content, this);

  say = (line: string): void => {
    this.lines.push(line);
    const [, step, isEnd] = /^\[(\d+)\/\d+\] (done \()?/.exec(line) ?? [];
    if (step !== undefined && !isEnd) this.callsOfSteps.push([]);
    this.#isKilled ||= isEnd !== undefined && Number(step) === this.#disturbance.killAfter;
    if (this.#isKilled) throw new KilledError();
  };

  ask = (): Promise<boolean> => Promise.resolve(this.answer);
}
