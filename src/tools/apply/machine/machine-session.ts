/**
 * What a procedure can see of one machine, and do to it. shell-session.ts does it through a root shell, and the tests have a model.
 *
 * Nothing here depends on the version of dkv that the machine has. Each method can be repeated, and throws ToolError.
 * A method that has begun on the machine ends there, also if the connection is lost.
 */
import type { MachineFinding } from "../../setup/machine-findings.ts";
import { ToolError } from "../../tool-error.ts";
import type { FileSet, MachineFolder } from "../folder/cluster-folder.ts";
import type { MachineService } from "../folder/services.ts";
import type { DebianPackage } from "./debian-package.ts";
import type { MachineRescue } from "./machine-rescue.ts";

/** The work that a run still owes a service. The machine keeps it until it boots, so that the next run continues there. */
export type OwedWork = "restart" | "reload" | "check";

export interface ServiceState {
  /** `starting` includes a service that fails again and again, and a node that waits for ZooKeeper. */
  readonly activity: "running" | "starting" | "stopped";
  readonly isEnabled: boolean;
  /** Also `restart` if its program has been replaced by hand. */
  readonly owed: OwedWork | undefined;
  /** A node's directory has an identity; a ZooKeeper server has a snapshot or a log. */
  readonly hasData: boolean;
  /** Of a node's directory. */
  readonly format?: number | undefined;
  /** Of a ZooKeeper server. Undefined outside a quorum. */
  readonly role?: "leader" | "follower" | undefined;
}

export interface MachineState {
  /** Of the installed package. Undefined if it is missing, or half installed. */
  readonly version: string | undefined;
  /** As Debian names it. */
  readonly architecture: string;
  /** The SHA-256 of the services' program files, by path. */
  readonly programs: ReadonlyMap<string, string>;
  /** The installed settings, under the names that they have in a folder. */
  readonly files: FileSet;
  /** The SHA-256 of each file as it was last applied, by name. Empty on a machine that was set up by hand. */
  readonly applied: ReadonlyMap<string, string>;
  /** By unit, for each service of the folder. */
  readonly services: ReadonlyMap<string, ServiceState>;
}

export interface FileUpdate {
  /** By name. Undefined removes the file. */
  readonly files: ReadonlyMap<string, Buffer | undefined>;
  /** Entries for MachineState.applied. A removed file loses its own. */
  readonly applied: ReadonlyMap<string, string>;
  /** By unit. It is noted before the first file changes. */
  readonly owed: ReadonlyMap<string, OwedWork>;
}

export interface ProgramRun {
  /** Default: root. */
  readonly user?: string;
  /** Secrets go here or into `input`, never into the words. */
  readonly variables?: Readonly<Record<string, string>>;
  readonly input?: Buffer;
  /** Default: a minute. */
  readonly limitMs?: number;
}

export interface ProgramOutcome {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RescueOptions {
  readonly debian: DebianPackage | undefined;
  onNote(line: string): void;
}

/** `start` and `restart` also enable the unit, do not wait until it serves, and leave a `check` owed, as `reload` does. `disable` also stops it. */
export type ServiceAction = "start" | "restart" | "reload" | "stop" | "disable";

/** It holds the machine's lock until it is closed. */
export interface MachineSession {
  readonly host: string;
  /** Changes nothing. `folder` names the services and their directories. */
  observe(folder: MachineFolder): Promise<MachineState>;
  /** The same for one service, at less cost. */
  observeService(folder: MachineFolder, service: MachineService): Promise<ServiceState>;
  /** Returns the findings of `cluster check --local` for the folder, by the program of `debian` or the installed one. */
  checkFiles(folder: MachineFolder, debian?: DebianPackage): Promise<readonly MachineFinding[]>;
  /** Returns true if the place that `backup-to` names has a repository. REQUIRES: the package and the files are installed. */
  hasRepository(folder: MachineFolder): Promise<boolean>;
  /** Installs it with apt, which restarts nothing. Each running service whose program files change is owed a restart. */
  installPackage(debian: DebianPackage, folder: MachineFolder): Promise<void>;
  /** Lets the user dkv write the backup at this path, or throws why it cannot. */
  prepareBackup(path: string): Promise<void>;
  /** Replaces each file atomically. Returns the directory that keeps the former files, if there were any. */
  updateFiles(update: FileUpdate): Promise<string | undefined>;
  control(action: ServiceAction, service: MachineService): Promise<void>;
  /** Notes that no check is owed to the service. */
  settle(service: MachineService): Promise<void>;
  /** Moves the service's data aside, and returns its new place; undefined if there is none. REQUIRES: the service is stopped. */
  moveDataAside(service: MachineService): Promise<string | undefined>;
  /** With `debian`, a copy of its program does the work, so it need not be installed. `onNote` gets notes and progress. */
  rescue(folder: MachineFolder, options: RescueOptions): MachineRescue;
  /** Runs a program in `/`. Its failure is an outcome, not an error. */
  run(words: readonly string[], options?: ProgramRun): Promise<ProgramOutcome>;
  close(): void;
}

/** SSH has not reached the machine, or has lost it. A refusal by sudo or by the lock is another ToolError. */
export class MachineLostError extends ToolError {}
