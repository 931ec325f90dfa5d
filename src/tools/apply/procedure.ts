/**
 * A procedure turns the observed state of the machines into a list of named steps.
 *
 *     read the folder ─► lock and observe each machine ─► plan ─► print, ask ─► run the steps, until one fails
 *
 * No run remembers another. A plan comes from the folder and the machines alone, so a killed run continues when it is repeated.
 */
import type { Option } from "commander";
import type { Clock } from "../../base/clock.ts";
import type { LocalSystem } from "../../base/process/local-system.ts";
import type { ClusterAccess } from "./cluster-access.ts";
import type { ClusterFolder } from "./folder/cluster-folder.ts";
import type { DebianPackage } from "./machine/debian-package.ts";
import type { MachineSession, MachineState } from "./machine/machine-session.ts";

export interface Step {
  /** One line for the plan and the progress, such as `db2: restart dkv`. */
  readonly title: string;
  /** Further lines for the plan. */
  readonly details?: readonly string[];
  /** May return further steps, which come next: those that only a later state can name. */
  run(): Promise<readonly Step[] | undefined> | Promise<void>;
}

export interface ProcedurePlan {
  /** Sentences above the steps: what the procedure does, and what it costs. */
  readonly notes: readonly string[];
  /** Empty if there is nothing to do. */
  readonly steps: readonly Step[];
  /** Sentences after the last step. */
  readonly lastWords?: readonly string[];
}

/** The options of every command that runs a procedure. */
export interface RunFlags {
  readonly yes?: boolean;
  readonly dryRun?: boolean;
  /** The path of a .deb. */
  readonly package?: string;
  /** The limit of each wait for the cluster, in milliseconds. */
  readonly wait: number;
  /** Findings that stop no step. */
  readonly despite?: readonly string[];
  /** False: only the last step checks the cluster. */
  readonly check?: boolean;
}

/** The machines and the cluster, real or modelled. */
export interface Site {
  readonly clock: Clock;
  /** The operator's machine. */
  readonly system: LocalSystem;
  /** Takes the machine's lock. Throws MachineLostError if it does not answer, and ToolError if it refuses. */
  openSession(host: string): Promise<MachineSession>;
  /** Connects with the folder's hosts, password and CA, when it is first used. */
  openCluster(folder: ClusterFolder): ClusterAccess;
  /** Throws ToolError with file and line if ZooKeeper would refuse the text. */
  checkZooCfg(path: string, content: Buffer): Promise<void>;
  /** Prints a line. */
  say(line: string): void;
  /** Returns true if the operator agrees. Throws ToolError without a terminal. */
  ask(question: string): Promise<boolean>;
}

export interface ProcedureContext<Flags extends RunFlags = RunFlags> {
  readonly site: Site;
  readonly flags: Flags;
  /** As Procedure.target has returned it. */
  readonly folder: ClusterFolder;
  /** As it is on disk. */
  readonly storedFolder: ClusterFolder;
  readonly debian: DebianPackage | undefined;
  /** By host, for the machines that answer. */
  readonly sessions: ReadonlyMap<string, MachineSession>;
  readonly states: ReadonlyMap<string, MachineState>;
  /** The cluster of `folder`. */
  readonly cluster: ClusterAccess;
}

export interface Procedure<Flags extends RunFlags = RunFlags> {
  readonly name: string;
  /** The names of the rescues that it can continue, or end in another way. While another one is unfinished, it is refused. */
  readonly supersedes?: readonly string[];
  /** Returns the folder as the procedure wants it, in memory; a step stores it. Its machines are locked and observed. Default: `stored`. */
  target?(stored: ClusterFolder, flags: Flags, site: Site): ClusterFolder;
  /** Returns true if the procedure can do without this machine. Default: it needs all. */
  canLack?(host: string, flags: Flags): boolean;
  /** Default: a gateway's host that does not answer is left out, and the run fails at its end. */
  readonly needsGateways?: true;
  /** Changes nothing. Throws ToolError to refuse. */
  plan(context: ProcedureContext<Flags>): Promise<ProcedurePlan>;
}

export interface ApplyFlags extends RunFlags {
  readonly add?: readonly string[];
  readonly sets?: number;
  readonly zones?: readonly string[];
  readonly replace?: readonly string[];
  readonly from?: readonly string[];
  readonly takeover?: boolean;
  readonly restore?: boolean;
  readonly at?: string;
  readonly beforeFlush?: boolean;
  readonly history?: string;
  readonly line?: string;
  readonly users?: boolean;
  readonly oldUsers?: boolean;
  readonly source?: string;
  readonly sourceKey?: string;
  readonly sourceCredentials?: string;
  readonly undoFlush?: boolean;
  readonly restart?: readonly string[];
  readonly gateways?: readonly string[];
  readonly dropGateways?: readonly string[];
}

export interface ApplyProcedure extends Procedure<ApplyFlags> {
  /** The first option chooses the procedure, and the others need the first. */
  options(): Option[];
  /** The name of a procedure whose option only refines this one, if both are given. */
  readonly borrows?: string;
}
