/**
 * The folder of `cluster init`, as a value. folder-store.ts reads and stores it.
 *
 *     password, backup.key, ca.pem, ca.key      for the operator
 *     state.json                                what has happened to the cluster (FolderRecord)
 *     <host>/                                   a machine's files
 */
import { join, resolve } from "node:path";
import { z } from "zod";
import { decodeText } from "../../../base/disk/text-file.ts";
import { addressOf } from "../../../base/text/typed-words.ts";
import { type Property, readProperties } from "../../setup/java-properties.ts";
import { ANY_GATEWAY, GATEWAY_FILE, PLACES, PORTS } from "../../setup/machine-files.ts";
import { nodesIn } from "../../setup/machine-nodes.ts";
import { ToolError } from "../../tool-error.ts";
import { RESCUE_FIELDS } from "./rescue-record.ts";
import { type MachineService, SERVICES, serviceOfNode } from "./services.ts";
import { FolderSettings } from "./settings-text.ts";

/** Contents by name, or by path within the cluster's folder. */
export type FileSet = ReadonlyMap<string, Buffer>;

/** By path within the cluster's folder. Undefined removes the file. */
export type FolderEdits = Iterable<readonly [path: string, content: string | Buffer | undefined]>;

export const RECORD_FILE = "state.json";

/** Fields of later versions are kept. */
const recordSchema = z.looseObject({
  /** `beginning`: the first set-up has started. `begun`: the cluster has served. Undefined: it is not known. */
  cluster: z.enum(["beginning", "begun"]).optional(),
  /** A rotation that has not ended, and the round that the folder has (rotate/rotation.ts). */
  rotation: z
    .object({ name: z.string(), round: z.int().min(1), isWaiting: z.boolean().optional() })
    .optional(),
  ...RESCUE_FIELDS,
});

export type FolderRecord = z.infer<typeof recordSchema>;

/** A machine's folder, or the view of it that one of several nodes has: with only that node's settings and service. */
export class MachineFolder {
  /** The name of its folder, which SSH gets. */
  readonly host: string;
  readonly path: string;
  readonly files: FileSet;
  /** Those of its first node or its gateway, with the includes. */
  readonly settings: FolderSettings;
  /** In the order of their start. */
  readonly services: readonly MachineService[];
  /** A view for each node. A machine with one node is that view itself. */
  readonly nodes: readonly MachineFolder[];
  /** The machine with all its services. */
  readonly whole: MachineFolder;
  readonly #zookeeperLines: readonly Property[];

  constructor(
    host: string,
    path: string,
    files: FileSet,
    view?: { readonly whole: MachineFolder; readonly service: MachineService },
  ) {
    this.host = host;
    this.path = path;
    this.files = files;
    this.whole = view?.whole ?? this;
    this.#zookeeperLines = readProperties(files.get("zoo.cfg") ?? Buffer.alloc(0));
    const own = view
      ? [view.service]
      : nodesIn([...files.keys()], (name) => files.get(name)!).map((node, _, all) =>
          serviceOfNode(node, all),
        );
    const first = files.has(GATEWAY_FILE) ? GATEWAY_FILE : (own[0]?.settingsFile ?? "dkv.conf");
    this.settings = new FolderSettings(path, files, first);
    this.nodes = own.map((service) =>
      own.length === 1 ? this : new MachineFolder(host, path, files, { whole: this, service }),
    );
    const directories: Partial<Record<MachineService["kind"], string>> = {
      node: resolve(PLACES.home, this.settings.get("dir") ?? PLACES.data),
      zookeeper: this.zookeeperSetting("dataDir") ?? PLACES.zookeeperData,
    };
    const located = (each: MachineService) => ({ ...each, dataDirectory: directories[each.kind] });
    this.services = SERVICES.flatMap((each) => {
      if (each.kind !== "node") return !view && files.has(each.settingsFile) ? located(each) : [];
      return own.length === 1 ? own.map(located) : this.nodes.flatMap(({ services }) => services);
    });
  }

  /** The host, and for one of several nodes also its unit. */
  get name(): string {
    return this.whole === this ? this.host : `${this.host} (${this.services[0]!.unit})`;
  }

  /** Returns the view of the node that this service runs, or else the machine. */
  viewOf({ unit }: Pick<MachineService, "unit">): MachineFolder {
    return this.nodes.find((node) => node.service("node")!.unit === unit) ?? this;
  }

  /** Returns the first one of that kind. */
  service(kind: MachineService["kind"]): MachineService | undefined {
    return this.services.find((each) => each.kind === kind);
  }

  zookeeperSetting(key: string): string | undefined {
    return this.#zookeeperLines.findLast((line) => line.key === key)?.value;
  }

  /** Where clients reach its node. */
  get endpoint(): { host: string; port: number; isTls: boolean } {
    const tlsPort = Number(this.settings.get("tls-port") ?? 0);
    return {
      host: this.settings.get("cluster-announce-ip") || this.host,
      port: tlsPort || Number(this.settings.get("port") ?? PORTS.client),
      isTls: tlsPort > 0,
    };
  }

  get address(): string {
    return addressOf(this.endpoint);
  }

  /** Undefined without a backup, and with one in S3. */
  get backupDirectory(): string | undefined {
    const place = this.settings.get("backup-to")?.replace(/^file:(\/\/)?/i, "");
    return place?.startsWith("/") === true ? place.replace(/(?<=.)\/+$/, "") : undefined;
  }
}

export class ClusterFolder {
  readonly path: string;
  readonly files: FileSet;
  readonly record: FolderRecord;
  readonly #leftOut: readonly string[];
  #folders: readonly MachineFolder[] | undefined;

  /** Throws ToolError. */
  constructor(path: string, files: FileSet, leftOut: readonly string[] = [ANY_GATEWAY]) {
    this.path = path;
    this.files = files;
    this.#leftOut = leftOut;
    this.record = this.#readRecord();
  }

  /** In the order of their names. An edit of settings goes to all of these. Many readers need only `files` or `record`, so the settings are parsed here. */
  get folders(): readonly MachineFolder[] {
    this.#folders ??= [...this.#filesByHost()]
      .map(([host, own]) => {
        const named = own.map(([name, content]) => [name.slice(host.length + 1), content] as const);
        return new MachineFolder(host, join(this.path, host), new Map(named));
      })
      .sort((a, b) => a.host.localeCompare(b.host, "en", { numeric: true }));
    return this.#folders;
  }

  /** The folders that a procedure works on. */
  get machines(): readonly MachineFolder[] {
    return this.folders.filter(({ host }) => !this.#leftOut.includes(host));
  }

  get hasMachines(): boolean {
    return this.#filesByHost()
      .keys()
      .some((host) => !this.#leftOut.includes(host));
  }

  #filesByHost() {
    const inFolders = [...this.files].filter(([name]) => name.includes("/"));
    return Map.groupBy(inFolders, ([name]) => name.split("/")[0]!);
  }

  #readRecord(): FolderRecord {
    try {
      return recordSchema.parse(JSON.parse(this.text(RECORD_FILE) ?? "{}"));
    } catch (cause) {
      throw new ToolError(`${join(this.path, RECORD_FILE)} is damaged`, {
        hint: 'Put back a copy. For a cluster that has served, {"cluster":"begun"} is enough.',
        cause,
      });
    }
  }

  machine(host: string): MachineFolder | undefined {
    return this.folders.find((each) => each.host === host);
  }

  /** The machines that have a service of this kind. */
  machinesWith(kind: MachineService["kind"]): MachineFolder[] {
    return this.machines.filter((each) => each.service(kind) !== undefined);
  }

  /** The first node of each machine, then the second of each, and so on. */
  get nodes(): MachineFolder[] {
    const placeOf = (node: MachineFolder) => node.whole.nodes.indexOf(node);
    return this.machines.flatMap(({ nodes }) => nodes).sort((a, b) => placeOf(a) - placeOf(b));
  }

  /** The nodes' own certificates. */
  get certificates(): Buffer[] {
    return this.machinesWith("node").flatMap(({ files }) => files.get("node.pem") ?? []);
  }

  text(path: string): string | undefined {
    const content = this.files.get(path);
    return content && decodeText(content);
  }

  /** Returns an edited copy, in memory. */
  with(edits: FolderEdits): ClusterFolder {
    const files = new Map(this.files);
    for (const [path, content] of edits) {
      if (content === undefined) files.delete(path);
      else files.set(path, Buffer.from(content));
    }
    return new ClusterFolder(this.path, files, this.#leftOut);
  }

  /** Returns a copy whose `machines` lack this one. Its files stay. */
  leavingOut(host: string): ClusterFolder {
    return new ClusterFolder(this.path, this.files, [...this.#leftOut, host]);
  }

  withRecord(fields: FolderRecord): ClusterFolder {
    const record = { ...this.record, ...fields };
    return this.with([[RECORD_FILE, `${JSON.stringify(record, null, 2)}\n`]]);
  }
}
