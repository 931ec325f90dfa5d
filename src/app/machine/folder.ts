/** Checks that a machine's folder has arrived whole. */
import { basename, join } from "node:path";
import type { LocalSystem } from "../../base/process/local-system.ts";
import {
  GATEWAY_FILE,
  isCutShort,
  targetOf,
  ZOOKEEPER_FILES,
} from "../../tools/setup/machine-files.ts";
import { type MachineFinding, machineFinding } from "../../tools/setup/machine-findings.ts";

/** The kinds of files that `cluster init` writes. */
const NEVER_EMPTY = /^((dkv|gateway|secrets|node-\d+)\.conf|zoo\.cfg|myid)$|\.(key|pem)$/;
/** A setting whose value is a file beside dkv.conf or zoo.cfg. */
const FILE_SETTING = /^[\w.-]+[ \t=]+(\/etc\/dkv(?:-zookeeper)?\/[\w.-]+)[ \t]*$/gm;

const incomplete = (text: string, remedy: string) => [
  machineFinding("folder-incomplete", text, remedy),
];

export function checkFolder(folder: string, system: LocalSystem): MachineFinding[] {
  const damaged = system.list(folder).flatMap((name) => checkFile(join(folder, name), system));
  return damaged.length > 0 ? damaged : checkComplete(folder, system);
}

function checkFile(path: string, system: LocalSystem): MachineFinding[] {
  if (!system.exists(path) || !system.isFile(path))
    return incomplete(`${path} is not a file`, "Move it out of the folder.");
  const content = system.read(path);
  if (NEVER_EMPTY.test(basename(path)) && content.length === 0)
    return incomplete(`${path} is empty`, "Copy the folder again.");
  if (!isCutShort(basename(path), `${content}`)) return [];
  return incomplete(
    `${path} is cut short`,
    "Copy the folder again. If you edit a file, keep its last line.",
  );
}

function checkComplete(folder: string, system: LocalSystem): MachineFinding[] {
  const names = system.list(folder);
  const targets = names.map(targetOf);
  const lacking = names
    .filter((name) => ["dkv.conf", GATEWAY_FILE, "zoo.cfg"].includes(name))
    .flatMap((name) => [...`${system.read(join(folder, name))}`.matchAll(FILE_SETTING)])
    .map(([, path]) => path!)
    .filter((path) => !targets.includes(path) && !system.exists(path))
    .map((path) => basename(path));
  if (names.some((name) => ZOOKEEPER_FILES.has(name)))
    lacking.push(...["zoo.cfg", "myid"].filter((name) => !names.includes(name)));
  if (lacking.length === 0) return [];
  return incomplete(
    `${folder} lacks ${[...new Set(lacking)].join(", ")}`,
    "Copy the folder again, or put each file where the settings expect it.",
  );
}
