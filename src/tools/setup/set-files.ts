/** Edits the files of a machine, so that it has a node of each of several replica sets (machine-nodes.ts). */
import { basename, format, parse } from "node:path";
import { InvalidArgumentError } from "commander";
import { decodeText } from "../../base/disk/text-file.ts";
import { Config } from "../../config/config.ts";
import { LOADED_BYTES_MIN } from "../../config/memory-limit.ts";
import { quoteArgument } from "../../config/quoting.ts";
import type { MachineFolder } from "../apply/folder/cluster-folder.ts";
import { withDirective } from "../apply/folder/settings-text.ts";
import { ToolError } from "../tool-error.ts";
import { framed, PLACES } from "./machine-files.ts";
import { nodeFileOf } from "./machine-nodes.ts";

/** Each node has a connection to ZooKeeper, which takes 60 from one address. */
export const SETS_MAX = 32;
const MIB = 2 ** 20;

const OWN_PORTS = [
  "port",
  "tls-port",
  "peer-port",
  "tls-peer-port",
  "http-port",
  "cluster-announce-port",
  "cluster-announce-tls-port",
  "cluster-announce-peer-port",
  "cluster-announce-tls-peer-port",
] as const;
/** No two nodes of a machine can have the same. */
export const OWN_PATHS = ["dir", "logfile", "unixsocket", "pidfile"] as const;

export function setsArgument(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= SETS_MAX) return Number(text);
  throw new InvalidArgumentError(`Give a number from 1 to ${SETS_MAX}.`);
}

/** Each unit has its own directory below /run. */
function numberedPath(path: string, number: number): string {
  const { dir, name, ext } = parse(path);
  if (/^\/run\/dkv(-1)?$/.test(dir)) return format({ dir: `/run/dkv-${number}`, name, ext });
  return format({ dir, name: `${name}-${number}`, ext });
}

/** Returns the file of a node. Its ports and paths follow from those of the machine's first node. */
export function nodeConf({ settings }: MachineFolder, number: number): string {
  const config = Config.of(settings.lines);
  const ports = OWN_PORTS.filter((name) => config.get(name) > 0).map(
    (name) => `${name} ${config.get(name) + number - 1}\n`,
  );
  const paths = OWN_PATHS.flatMap((name) => {
    const path = settings.get(name) ?? (name === "dir" ? PLACES.data : "");
    return path && `${name} ${quoteArgument(numberedPath(path, number))}\n`;
  });
  const sentinel = config.get("sentinel-port") > 0 ? ["sentinel-port 0\n"] : [];
  const own = number === 1 ? [] : [...paths, ...ports, ...sentinel];
  return framed(`# Only for the service dkv@${number}. Settings for all nodes of this machine belong in dkv.conf.
include dkv.conf
${own.join("")}`);
}

/** Returns the node's part of a `maxmemory` that the operator has given; undefined if it is automatic. Throws ToolError. */
function memoryOf({ settings }: MachineFolder, share: number): string | undefined {
  const bytes = Config.of(settings.lines).get("maxmemory") * share;
  if (bytes === 0) return undefined;
  const text = `${Math.floor(bytes / MIB)}mb`;
  if (bytes >= LOADED_BYTES_MIN) return text;
  throw new ToolError(`${settings.lineOf("maxmemory")!.place}: each node would get only ${text}`, {
    hint: `A node needs ${LOADED_BYTES_MIN / MIB}mb. Raise maxmemory, or choose fewer sets.`,
  });
}

/** Returns the new and the changed files, by name. REQUIRES: the machine has fewer nodes. Throws ToolError. */
export function filesForSets(machine: MachineFolder, count: number): Map<string, string> {
  const { nodes, files } = machine;
  const texts = new Map<string, string>();
  const setIn = (file: string, directive: string, value: string) =>
    texts.set(
      file,
      withDirective(texts.get(file) ?? decodeText(files.get(file)!), directive, value),
    );
  const set = ({ settings }: MachineFolder, directive: string, value: string) => {
    const place = settings.lineOf(directive)?.place ?? "dkv.conf";
    setIn(basename(place).replace(/:\d+$/, ""), directive, value);
  };
  const share = nodes.length / count;
  for (const node of nodes) {
    set(node, "machine-nodes", `${count}`);
    set(node, "cluster-mode", "sharded");
    set(node, "cluster-initial-sets", `${count}`);
    set(node, "cluster-auto-rebalance", "yes");
    const memory = memoryOf(node, share);
    if (memory !== undefined) set(node, "maxmemory", memory);
  }
  if (machine.settings.get("cluster-spread-primaries") === undefined)
    set(machine, "cluster-spread-primaries", "yes");
  for (let number = 2, present = nodes.length; present < count; number++) {
    if (files.has(nodeFileOf(number))) continue;
    texts.set(nodeFileOf(number), nodeConf(machine, number));
    present++;
  }
  return texts;
}
