/** Reads dkv.conf or gateway.conf as the service would, and has the server's own code judge it. */
import { resolve } from "node:path";
import { readTextFile } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import { UNLOGGED } from "../../base/logger.ts";
import { SystemHost } from "../../base/process/host.ts";
import { segmentBytesMaxOf } from "../../cluster/start/join-cluster.ts";
import { lookUp } from "../../config/catalogue.ts";
import { Config } from "../../config/config.ts";
import type { DirectiveName } from "../../config/directives.ts";
import { fileOf, READ_FROM_DIR } from "../../config/paths.ts";
import { type Assignment, readFileSource } from "../../config/sources.ts";
import { readEnvironment } from "../../config/variables.ts";
import { readConfiguredUsers } from "../../execution/access/configured-users.ts";
import { CommandNames } from "../../execution/table/command-names.ts";
import { PLACES, targetOf } from "../../tools/setup/machine-files.ts";
import {
  type MachineFinding,
  type MachineFindingName,
  machineFinding,
} from "../../tools/setup/machine-findings.ts";
import { configureGateway } from "../gateway/gateway-config.ts";
import { clusterSettings, linkSettings, peerTlsOf } from "../node/cluster-settings.ts";
import { divideMemory } from "../node/memory-plan.ts";
import { openRing } from "../node/multiplexing.ts";
import { zookeeperTls } from "../node/open-coordinator.ts";
import { TlsSetup } from "../node/tls-setup.ts";
import { backupPlace } from "../shared/backup-options.ts";
import { loadServerConfig } from "../shared/server-config.ts";
import { checkExpiry, checkTrust } from "./certificate-trust.ts";
import type { Machine, Named, NamedFile, NamedPort } from "./machine.ts";

const MIB = 2 ** 20;
/** The server reads the files of all other directives with a path. */
const WRITTEN: readonly string[] = ["dir", "logfile", "unixsocket", "pidfile", "backup-to"];
const SECRET_FILE = /key-file|secret-file|credentials-file|aclfile/;
const CERTIFICATE_FILES = ["tls-cert-file", "tls-client-cert-file", "tls-ca-cert-file"];
const CORRECT = "Correct that in the file.";

const REMEDIES: Partial<Record<MachineFindingName, string>> = {
  "settings-refused": CORRECT,
  "redis-files-unread": "Until then the node does not start.",
};

const canonical = ({ name }: Assignment) => lookUp(name)?.name ?? name.toLowerCase();

/** Returns the finding for an error of the settings' syntax, whose message has file and line. */
export function refusedSettings({ message }: StartupError): MachineFinding {
  const text = message.replace(
    /^FATAL.*\nReading the configuration, at (.*)\n>>> (.*)\n/,
    "$1: $2: ",
  );
  return machineFinding("settings-refused", text, CORRECT);
}

export class DkvSettings {
  /** Its paths lead to the files as this process finds them. */
  readonly config: Config;
  readonly variables: Readonly<Record<string, string>>;
  /** Of its first file, as the service sees it. */
  readonly path: string;
  /** Whether a file has `dir`. The server then does not make it. */
  readonly namesDirectory: boolean;
  readonly #machine: Machine;
  readonly #file: string;
  readonly #lines: readonly Assignment[];
  /** The path of each directive that has one, as the service sees it. */
  readonly #paths = new Map<string, string>();

  /** `name` is that of the service's first file. Throws StartupError. */
  constructor(machine: Machine, variables: Readonly<Record<string, string>>, name: string) {
    this.path = targetOf(name);
    this.#machine = machine;
    this.variables = variables;
    this.#file = machine.locate(this.path);
    const locate = (pattern: string) => machine.locateIncluded(pattern);
    const sources = { argv: [this.#file], environment: variables, locate };
    const given = loadServerConfig(sources, machine.isGateway ? "gateway" : "server");
    this.#lines = [
      ...readFileSource(this.#file, locate),
      ...readEnvironment(variables).assignments,
    ];
    this.namesDirectory = given.originOf("dir")?.isInFile === true;
    this.#paths.set("dir", resolve(PLACES.home, this.#lineOf("dir")?.args[0] ?? PLACES.data));
    for (const line of this.#lines) this.#notePath(line, given);
    const located = [...this.#paths].map(
      ([name, path]): Assignment => ({
        name,
        args: [machine.locate(path)],
        place: this.named(name as DirectiveName).place,
        source: "flags",
      }),
    );
    this.config = Config.of([...this.#lines, ...located]);
    if (machine.isGateway) configureGateway(this.config, variables);
  }

  /** The service's working directory is not that of this process. */
  #notePath(line: Assignment, given: Config): void {
    const name = canonical(line);
    const [path = ""] = line.args;
    if (name === "dir" || line !== this.#lineOf(name) || path === "") return;
    if (name === "backup-to" && given.get(name).startsWith("s3://")) return;
    if (name === "backup-to" && /^file:/i.test(path)) this.#paths.set(name, given.get(name));
    else if (name === "backup-to" || lookUp(name)?.kind.label === "path") {
      const startsAtDir = given.isGiven("dir") && READ_FROM_DIR.some((each) => each === name);
      this.#paths.set(name, resolve(startsAtDir ? this.#paths.get("dir")! : PLACES.home, path));
    }
  }

  #lineOf(name: string): Assignment | undefined {
    return this.#lines.findLast((line) => canonical(line) === name);
  }

  named(setting: DirectiveName): Named {
    return { setting, place: this.#lineOf(setting)?.place ?? this.#file };
  }

  /** Returns undefined if the directive names no path. */
  fileOf(setting: DirectiveName): NamedFile | undefined {
    const path = this.#paths.get(setting);
    if (path === undefined) return undefined;
    return { ...this.named(setting), path, isSecret: SECRET_FILE.test(setting) };
  }

  /** The files that the server reads, the settings among them. */
  get files(): NamedFile[] {
    const { folder, system } = this.#machine;
    const names = [...this.#paths.keys()].filter((name) => !WRITTEN.includes(name));
    const named = names.map((name) => this.fileOf(name as DirectiveName)!);
    const fromFiles = this.#lines.filter(({ source }) => source !== "environment");
    const byFile = Map.groupBy(fromFiles, ({ place }) => place.replace(/:\d+$/, ""));
    const own = [...byFile]
      .filter(([file]) => folder === undefined || !file.startsWith(`${folder}/`))
      .map(([file, lines]) => ({
        place: file,
        setting: "the file",
        path: file.slice(system.pathOf("/").length - 1),
        isSecret: lines.some(({ name }) => lookUp(name)?.isSecret ?? /^user$/i.test(name)),
      }));
    return [...own, ...named];
  }

  get ports(): NamedPort[] {
    const { config } = this;
    const bind = config.get("bind");
    const port = (name: DirectiveName, value: number, on = bind) =>
      value === 0 ? [] : [{ ...this.named(name), port: value, bind: on }];
    const httpBind = config.get("http-bind");
    const own = [
      ...port("port", config.get("port")),
      ...port("tls-port", config.get("tls-port")),
      ...port("http-port", config.get("http-port"), httpBind.length > 0 ? httpBind : bind),
    ];
    const cluster = this.#clusterSettings();
    if (cluster === undefined) return own;
    const hosts = [cluster.peerAddress.host, ...cluster.otherPeerHosts];
    return [
      ...own,
      ...port("sentinel-port", config.get("sentinel-port")),
      ...port("peer-port", cluster.peerAddress.port, hosts),
      ...port("tls-peer-port", cluster.peerTls?.secondPort ?? 0, hosts),
    ];
  }

  /** Returns undefined for a standalone server, for a gateway, and for settings that judge() refuses. */
  #clusterSettings(): ReturnType<typeof clusterSettings> | undefined {
    try {
      return this.#openCluster();
    } catch (error) {
      if (error instanceof StartupError) return undefined;
      throw error;
    }
  }

  #openCluster(): ReturnType<typeof clusterSettings> | undefined {
    if (!this.config.get("cluster-enabled")) return undefined;
    const { addresses } = new SystemHost();
    const surroundings = { addresses, readText: readTextFile };
    if (!this.#machine.isGateway) return clusterSettings(this.config, surroundings);
    linkSettings(this.config, surroundings);
    return undefined;
  }

  /** The ports at which the node expects a ZooKeeper server on its own machine. */
  get ownZookeeperPorts(): number[] {
    const cluster = this.#clusterSettings();
    const own = cluster?.zookeeper.servers.filter(({ host }) => host === cluster.announced.host);
    return own?.map(({ port }) => port) ?? [];
  }

  /** Runs the steps of a start that need neither the data nor the network. */
  judge(): MachineFinding[] {
    const { config } = this;
    const { clock } = this.#machine;
    const used = new Set<string>();
    const tls = [
      ...this.attempt("tls-files-refused", () => {
        const setup = TlsSetup.open({ config, clock, logger: UNLOGGED });
        setup?.stop();
        if (setup !== undefined) for (const name of CERTIFICATE_FILES) used.add(name);
      }),
      ...this.attempt("tls-files-refused", () => {
        if (!config.get("cluster-enabled") || !config.get("zookeeper-tls")) return;
        const { files = [] } = zookeeperTls(config, clock, UNLOGGED)();
        for (const { directive } of files) used.add(directive);
      }),
    ];
    const steps = [
      () => this.#openCluster(),
      () => readConfiguredUsers(config, () => undefined),
      () => new CommandNames(config.renamedCommands),
      () => backupPlace(config, this.variables),
      () => config.get("multiplexing-api") === "io_uring" && openRing(config, UNLOGGED),
    ];
    const remedy = "Correct the line, or remove it.";
    return [
      ...steps.flatMap((step) => this.attempt("settings-refused", step)),
      ...(tls.length > 0 ? tls.slice(0, 1) : [...this.#checkTrust(), ...this.#checkExpiry(used)]),
      ...config.warnings.map((text) => machineFinding("setting-ignored", text, remedy)),
    ];
  }

  /** A cluster keeps the size of its log segments for good, and a node with too little memory for them does not start. */
  checkSegments(segmentBytes: number): MachineFinding[] {
    const { memoryBytes } = this.config;
    const plan = divideMemory(this.config);
    if (segmentBytes <= segmentBytesMaxOf(plan)) return [];
    const neededBytes =
      (memoryBytes * segmentBytes) / segmentBytesMaxOf({ ...plan, segmentBytes: 0 });
    const { place } = this.named(this.config.get("maxmemory") > 0 ? "maxmemory" : "machine-nodes");
    return [
      machineFinding(
        "settings-refused",
        `${place}: the cluster's log segments need maxmemory ${Math.ceil(Math.round(neededBytes) / MIB)}mb, and a node would have ${Math.floor(memoryBytes / MIB)}mb`,
        "Raise maxmemory, or choose fewer sets.",
      ),
    ];
  }

  #checkExpiry(directives: ReadonlySet<string>): MachineFinding[] {
    return this.files.flatMap(({ setting, place, path }) => {
      if (!directives.has(setting) || !setting.endsWith("-file")) return [];
      const file = { name: setting, path: this.#machine.locate(path) };
      return checkExpiry(place, file, this.#machine.clock.wallMs());
    });
  }

  #checkTrust(): MachineFinding[] {
    const { config } = this;
    if (peerTlsOf(config) === "no") return [];
    return checkTrust(this.named("tls-cert-file").place, {
      certificate: fileOf(config, "tls-cert-file"),
      authorityFile: fileOf(config, "tls-ca-cert-file"),
      authorityDirectory: fileOf(config, "tls-ca-cert-dir"),
      nowMs: this.#machine.clock.wallMs(),
    });
  }

  /** Returns a finding if `step` throws StartupError. It begins with the lines whose directive or path the message names. */
  attempt(name: MachineFindingName, step: () => unknown): MachineFinding[] {
    try {
      step();
      return [];
    } catch (error) {
      if (!(error instanceof StartupError)) throw error;
      if (error.message.startsWith("FATAL")) return [refusedSettings(error)];
      const text = `${this.#placesIn(error.message)}: ${error.message}`;
      const remedy = REMEDIES[name] ?? "Replace the file, or correct that line.";
      return [machineFinding(name, text, remedy)];
    }
  }

  #placesIn(message: string): string {
    const words = message.replace(/^ZooKeeper/, "zookeeper").split(/[\s,:;'()]+/);
    const nameOf = (word: string) =>
      word.startsWith("/")
        ? [...this.#paths].find(([, path]) => this.#machine.locate(path) === word)?.[0]
        : word;
    const places = words.flatMap((word) => this.#lineOf(nameOf(word) ?? "")?.place ?? []);
    return [...new Set(places)].join(", ") || this.#file;
  }
}
