/** Checks the place of the backup, and that the key file opens the repository that is there. It writes nothing. */
import { dirname, join } from "node:path";
import { isMissingObject, ObjectStoreError } from "../../backup/objects/object-store.ts";
import { type ObjectsOptions, openObjects } from "../../backup/objects/open-objects.ts";
import { DamagedObjectError, RepositoryError } from "../../backup/repository/format.ts";
import {
  decodeRepositoryDocument,
  type KeySecrets,
  REPOSITORY_OBJECT,
  readKeyFiles,
  unwrapKey,
} from "../../backup/repository/keys.ts";
import { StartupError } from "../../base/errors.ts";
import { type MachineFinding, machineFinding } from "../../tools/setup/machine-findings.ts";
import { type BackupPlace, backupPlace } from "../shared/backup-options.ts";
import type { DkvSettings } from "./dkv-settings.ts";
import type { Machine, NamedFile } from "./machine.ts";
import { isWithin, LOOK_MS, type Service } from "./service.ts";
import { FIX_MOUNT, NO_ANSWER, whyUnwritable } from "./storage.ts";

const MOUNTS = "/proc/self/mountinfo";

/** The findings about the place, and its object REPOSITORY if it has one. */
interface Visit {
  readonly findings: readonly MachineFinding[];
  readonly document?: Buffer | undefined;
}

export async function checkBackup(
  settings: DkvSettings,
  service: Service,
  machine: Machine,
): Promise<MachineFinding[]> {
  let place: BackupPlace | undefined;
  try {
    place = backupPlace(settings.config, settings.variables);
  } catch (error) {
    // DkvSettings.judge() reports it.
    if (!(error instanceof StartupError)) throw error;
  }
  if (place === undefined) return [];
  const { keyFile, objects } = place;
  let secret: KeySecrets | undefined;
  const refused = settings.attempt("backup-key-refused", () => {
    secret = keyFile && readKeyFiles(keyFile);
  });
  const directory = settings.fileOf("backup-to");
  const { findings, document } = await (directory === undefined
    ? visitBucket(objects, settings.named("backup-to").place, machine)
    : visitDirectory(directory, settings, service, machine));
  if (refused.length > 0 || document === undefined) return [...refused, ...findings];
  return [...findings, ...tryKey(document, secret, settings)];
}

function tryKey(
  document: Buffer,
  secret: KeySecrets | undefined,
  settings: DkvSettings,
): MachineFinding[] {
  const address = settings.config.get("backup-to");
  try {
    unwrapKey(decodeRepositoryDocument(document, address), secret, address);
    return [];
  } catch (error) {
    if (!(error instanceof RepositoryError)) throw error;
    if (error instanceof DamagedObjectError) {
      const text = `${settings.named("backup-to").place}: ${error.message}`;
      return [machineFinding("backup-unreadable", text, "Put back a copy of that object.")];
    }
    const text = `${settings.named("backup-key-file").place}: ${error.message}`;
    const remedy = "Take that backup's key file. A new cluster needs another backup-to.";
    return [machineFinding("backup-key-refused", text, remedy)];
  }
}

async function visitBucket(
  options: ObjectsOptions,
  place: string,
  { clock }: Machine,
): Promise<Visit> {
  const objects = openObjects(options, { clock, random: () => 0 });
  let isLate = false;
  const timer = clock.after(LOOK_MS, () => {
    isLate = true;
    objects.close();
  });
  try {
    return { findings: [], document: await objects.get(REPOSITORY_OBJECT) };
  } catch (error) {
    if (isMissingObject(error)) return { findings: [] };
    if (!(error instanceof ObjectStoreError)) throw error;
    const text = `${place}: ${isLate ? `${objects.address} ${NO_ANSWER}` : error.message}`;
    const remedy = "Check the bucket, its endpoint and its credentials.";
    return { findings: [machineFinding("backup-unreadable", text, remedy)] };
  } finally {
    timer.cancel();
    objects.close();
  }
}

async function visitDirectory(
  directory: NamedFile,
  settings: DkvSettings,
  service: Service,
  machine: Machine,
): Promise<Visit> {
  const path = machine.locate(directory.path);
  const about = `${directory.place}: ${directory.path}`;
  // A server starts without its repository, so a machine can be replaced while the file server is away.
  const hanging = machineFinding("backup-unreadable", `${about} ${NO_ANSWER}`, FIX_MOUNT);
  const unusable = (text: string, remedy: string) => ({
    findings: [machineFinding("backup-directory-unusable", text, remedy)],
  });
  const view = await service.viewDirectory(path, 1);
  if (view === undefined) return { findings: [hanging] };
  const parent = dirname(directory.path);
  const mount = `Mount the file system that all machines share at ${parent}, for the user ${service.name}.`;
  if (view.found !== path && view.found !== dirname(path))
    return unusable(`${directory.place}: the service finds no directory ${parent}`, mount);
  const problem = whyUnwritable(directory, view, service);
  if (problem !== undefined) return unusable(...problem);
  const read = await service.run("cat", join(path, REPOSITORY_OBJECT));
  if (read === undefined) return { findings: [hanging] };
  const document = read.isSuccess ? Buffer.from(read.output) : undefined;
  if (!settings.config.get("cluster-enabled") || isOnOwnMount(view.realPath, machine))
    return { findings: [], document };
  const text = `${about} is on this machine's own disk, where the other machines do not find it`;
  return { findings: [machineFinding("backup-not-mounted", text, mount)], document };
}

/** Returns false for a path on the file system of `/`, `/var` or the like, which no other machine has. */
function isOnOwnMount(path: string, { system }: Machine): boolean {
  if (!system.exists(MOUNTS)) return true;
  const unescaped = (field: string) =>
    field.replace(/\\([0-7]{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8)));
  const points = `${system.read(MOUNTS)}`
    .split("\n")
    .map((line) => unescaped(line.split(" ")[4] ?? "/"));
  return points.some((point) => isWithin(path, point) && !isWithin(system.pathOf("/var"), point));
}
