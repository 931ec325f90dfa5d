/** Checks the files that a service reads, and the directories that it writes. */
import { dirname } from "node:path";
import { shellWord } from "../../base/text/typed-words.ts";
import { type MachineFinding, machineFinding } from "../../tools/setup/machine-findings.ts";
import type { Machine, NamedFile } from "./machine.ts";
import { type DirectoryView, LOOK_MS, type Service } from "./service.ts";

export const NO_ANSWER = `has not answered in ${LOOK_MS / 1000} s`;
export const FIX_MOUNT = "Bring its file server back, or mount it again.";
/** Prints nothing for a file that is missing: the code that reads the file knows whether it is needed. */
const CAN_READ = `[ -r "$1" ] && echo yes || LC_ALL=C stat "$1" 2>&1 | grep -q 'No such file' || echo no`;

const about = ({ place, setting, path }: NamedFile) =>
  place.endsWith(path) ? place : `${place}: ${setting} ${path}`;

export async function checkReadable(
  file: NamedFile,
  service: Service,
  machine: Machine,
): Promise<MachineFinding[]> {
  if (machine.isPlanned(file.path)) return [];
  const unreadable = (text: string, remedy: string) => [
    machineFinding("file-unreadable", `${about(file)} ${text}`, remedy),
  ];
  const path = machine.locate(file.path);
  const answer = (await service.run("sh", "-c", CAN_READ, "sh", path))?.output.trim();
  if (answer === undefined) return unreadable(NO_ANSWER, FIX_MOUNT);
  if (answer === "") return [];
  const hiddenBy = service.hiddenBy(file.path);
  if (hiddenBy !== undefined)
    return unreadable(
      `is hidden from the service by ${hiddenBy}`,
      `Move it to /etc/${service.name}.`,
    );
  const word = shellWord(file.path);
  const restrict = `chgrp ${service.name} ${word} && chmod 640 ${word}`;
  if (answer === "no")
    return unreadable(
      `cannot be read by the user ${service.name}`,
      `Let that user enter the directories above it, and run: ${restrict}`,
    );
  if (file.isSecret !== true || !machine.system.isPublic(path)) return [];
  const text = `${about(file)} has a secret, and every user can read it`;
  return [machineFinding("secret-exposed", text, `Run: ${restrict}`)];
}

/** Returns why the service cannot write in the directory, and the remedy; undefined if it can. */
export function whyUnwritable(
  directory: NamedFile,
  view: DirectoryView,
  service: Service,
): [text: string, remedy: string] | undefined {
  const { name } = service;
  if (service.isReadOnlyByUnit(directory.path))
    return [
      `${about(directory)} is read-only for the service`,
      `Allow it with ReadWritePaths in: systemctl edit ${service.unitName}`,
    ];
  if (!view.isWritable)
    return [
      `${about(directory)}: the user ${name} cannot write in ${view.found}`,
      `Make ${directory.path} a directory of ${name}, on a file system that is mounted for writing.`,
    ];
  if (view.foreignFile === "") return undefined;
  return [
    `${about(directory)}: ${view.foreignFile} belongs to another user`,
    `Run: chown -R ${name}: ${shellWord(directory.path)}`,
  ];
}

/** Checks a directory of data. Unless it `mustExist`, it is made before the service starts. */
export async function checkDirectory(
  directory: NamedFile,
  service: Service,
  machine: Machine,
  { freeBytesMin, mustExist }: { readonly freeBytesMin: number; readonly mustExist: boolean },
): Promise<MachineFinding[]> {
  const path = machine.locate(directory.path);
  const view = await service.viewDirectory(path, 2);
  if (view === undefined)
    return [machineFinding("directory-unusable", `${about(directory)} ${NO_ANSWER}`, FIX_MOUNT)];
  const problem = whyUnwritable(directory, view, service);
  if (problem !== undefined) return [machineFinding("directory-unusable", ...problem)];
  if (mustExist && view.found !== path) {
    const make = `install -d -m 0700 -o ${service.name} -g ${service.name} ${shellWord(directory.path)}`;
    const remedy = `Mount its disk. If its data is lost, run: ${make}`;
    return [machineFinding("directory-unusable", `${about(directory)} is missing`, remedy)];
  }
  if (!(view.freeBytes < freeBytesMin)) return [];
  const text = `${about(directory)} has ${view.freeBytes} bytes free, and writes need ${freeBytesMin}`;
  return [machineFinding("little-disk-space", text, "Make room on that disk.")];
}

/** Checks the place of a file that the service creates, such as its log. */
export async function checkCreatable(
  file: NamedFile,
  service: Service,
  machine: Machine,
): Promise<MachineFinding[]> {
  const parent = { ...file, path: dirname(file.path) };
  if (service.isMadeByUnit(parent.path)) return [];
  const unusable = (text: string, remedy: string) => [
    machineFinding("directory-unusable", text, remedy),
  ];
  const path = machine.locate(parent.path);
  const view = await service.viewDirectory(path, 0);
  if (view === undefined) return unusable(`${about(parent)} ${NO_ANSWER}`, FIX_MOUNT);
  if (view.found !== path)
    return unusable(
      `${about(parent)} is missing`,
      `Make that directory, for the user ${service.name}.`,
    );
  const isWritable =
    (await service.run("test", "-w", machine.locate(file.path)))?.isSuccess === true;
  const problem = whyUnwritable(
    parent,
    { ...view, isWritable: isWritable || view.isWritable, foreignFile: "" },
    service,
  );
  return problem === undefined ? [] : unusable(...problem);
}
