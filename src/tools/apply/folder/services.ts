/** The services that a machine can run. The files in a machine's folder say which of them it has. */
import { GATEWAY_FILE, PLACES, ZOOKEEPER_FILES } from "../../setup/machine-files.ts";
import type { MachineNode } from "../../setup/machine-nodes.ts";

export interface MachineService {
  readonly kind: "zookeeper" | "node" | "gateway";
  /** Its name in systemd. */
  readonly unit: string;
  readonly user: string;
  /** A machine has the service if its folder has this file. */
  readonly settingsFile: string;
  /** Undefined if it keeps no data. */
  readonly dataDirectory: string | undefined;
  /** The files of the package that it runs from. A change of one needs a restart. */
  readonly programFiles: readonly string[];
  /** Returns true if the service reads the file of this name. */
  reads(name: string): boolean;
}

export const PROGRAM = "/usr/bin/dkv";
const UNITS = "/usr/lib/systemd/system";

export const NODE_TEMPLATE = `${UNITS}/dkv@.service`;

/** In the order of their start, with the package's data directories. The settings can name others. */
export const SERVICES: readonly MachineService[] = [
  {
    kind: "zookeeper",
    unit: "dkv-zookeeper",
    user: "dkv-zookeeper",
    settingsFile: "zoo.cfg",
    dataDirectory: PLACES.zookeeperData,
    programFiles: [PLACES.zookeeperProgram, `${UNITS}/dkv-zookeeper.service`],
    reads: (name) => ZOOKEEPER_FILES.has(name),
  },
  {
    kind: "node",
    unit: "dkv",
    user: "dkv",
    settingsFile: "dkv.conf",
    dataDirectory: PLACES.data,
    programFiles: [PROGRAM, `${UNITS}/dkv.service`],
    reads: (name) => !ZOOKEEPER_FILES.has(name),
  },
  {
    kind: "gateway",
    unit: "dkv-gateway",
    user: "dkv",
    settingsFile: GATEWAY_FILE,
    dataDirectory: undefined,
    programFiles: [PROGRAM, `${UNITS}/dkv-gateway.service`],
    reads: (name) => !ZOOKEEPER_FILES.has(name),
  },
];

/** Returns the service of one of a machine's nodes. It reads no file of another one. */
export function serviceOfNode(node: MachineNode, all: readonly MachineNode[]): MachineService {
  const { unit, settingsFile } = node;
  const single = SERVICES.find(({ kind }) => kind === "node")!;
  const foreign = all.flatMap((it) =>
    it === node || it.unit === single.unit ? [] : it.settingsFile,
  );
  return {
    ...single,
    unit,
    settingsFile,
    programFiles: unit === single.unit ? single.programFiles : [PROGRAM, NODE_TEMPLATE],
    reads: (name) => single.reads(name) && !foreign.includes(name),
  };
}
