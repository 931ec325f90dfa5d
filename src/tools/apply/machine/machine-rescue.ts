/**
 * The work on one machine that needs dkv's own code: reading a data directory, and restoring a backup.
 *
 * `dkv cluster rescue-step` does it there (app/machine/rescue-step.ts). It reads a RescueRequest from its input, prints a RescueReply,
 * and shows notes and progress on standard error. The folder's files travel with the request, so no setting has to be installed.
 */
import { targetOf } from "../../setup/machine-files.ts";
import { EXIT_FAILED, ToolError } from "../../tool-error.ts";
import type { MachineFolder } from "../folder/cluster-folder.ts";
import { type RestorePlan, restorePlanSchema } from "../folder/rescue-record.ts";
import { PROGRAM } from "../folder/services.ts";

export const RESCUE_STEP = "rescue-step";

const LOOK_MS = 600_000;
/** A restore takes as long as its data needs. Each request to the repository has its own limit. */
const FETCH_MS = 7 * 24 * 3_600_000;
const RECOVER_SECONDS = 20;

/** Another backup than that of `backup-to`. Nothing is written there. */
export interface BackupSource {
  readonly place: string;
  /** The contents of files, in base64. Undefined: the folder's own. */
  readonly key?: string | undefined;
  readonly credentials?: string | undefined;
  /** The second backup key, during a rotation: `<key file>.also`. */
  readonly secondKey?: string | undefined;
}

export interface NodeMembership {
  readonly nodeId: string;
  readonly clusterId: string;
  /** Empty for a spare. */
  readonly setId: string;
  /** The last frame of the log. Undefined if it has none. */
  readonly last: { readonly index: number; readonly clockMs: number } | undefined;
  /** The cluster's sets with their members, and its nodes, as this node has last read them. */
  readonly sets: readonly { readonly id: string; readonly members: readonly string[] }[];
  readonly nodeIds: readonly string[];
}

/** A node's data directory. */
export interface DataDescription {
  /** Undefined without a readable MEMBER. */
  readonly member: NodeMembership | undefined;
  /** The cluster whose set waits beside the data, is on its way into the directory, or is there and has not started yet. */
  readonly restored:
    | { readonly clusterId: string; readonly stage: "fetched" | "entering" | "entered" }
    | undefined;
  /** Includes the bytes of an earlier fetch. */
  readonly freeBytes: number;
  /** An entry that is a link or a mount, and so cannot be moved aside. */
  readonly otherVolume: string | undefined;
}

export interface MomentWish {
  /** Options of `dkv restore`. */
  readonly options: readonly string[];
  /** The operator's time zone. */
  readonly zone: string;
}

type RescueTask =
  | { readonly kind: "describe" | "enter" }
  | { readonly kind: "plan"; readonly wish: MomentWish }
  | { readonly kind: "fetch"; readonly plan: RestorePlan; readonly set: number }
  | { readonly kind: "found"; readonly plan: RestorePlan };

export interface RescueRequest {
  readonly task: RescueTask;
  /** In base64, by name. */
  readonly files: Readonly<Record<string, string>>;
  /** The file of the node that is meant. Default: dkv.conf. */
  readonly settingsFile?: string | undefined;
  readonly source?: BackupSource | undefined;
}

export type RescueReply = { readonly result?: unknown } | { readonly error: string };

export interface RecoveryWords {
  readonly without: readonly string[];
  readonly isTakeover: boolean;
  readonly isDryRun: boolean;
  readonly password: string;
}

export interface RecoveryOutcome {
  /** The ids of the nodes that have answered. */
  readonly reported: readonly string[];
  /** Empty if the documents are planned, or written. */
  readonly problems: readonly string[];
  readonly losses: readonly string[];
}

/** Each method can be repeated, and throws ToolError. */
export interface MachineRescue {
  describe(): Promise<DataDescription>;
  /** Changes nothing, not even in the repository. */
  planRestore(wish: MomentWish, source?: BackupSource): Promise<RestorePlan>;
  /** Restores the set of this number, from 1, beside the data directory. The node may run meanwhile. */
  fetchSet(plan: RestorePlan, set: number, source?: BackupSource): Promise<void>;
  /** Makes the new cluster's documents at the folder's path in ZooKeeper. Its sets then wait for their data. */
  foundCluster(plan: RestorePlan, source?: BackupSource): Promise<void>;
  /** Moves the fetched set into the data directory. REQUIRES: the node is disabled, and its data is moved aside. */
  enterSet(): Promise<void>;
  /** Runs `cluster recover` with the installed settings. */
  recover(words: RecoveryWords): Promise<RecoveryOutcome>;
}

/** The two calls of a ShellSession that a ShellRescue needs. */
interface RescueShell {
  /** Runs `cluster rescue-step`, and returns its output. */
  step(input: Buffer, limitMs: number): Promise<string>;
  run(
    words: readonly string[],
    options: { variables: Record<string, string>; limitMs: number },
  ): Promise<{ readonly stdout: string; readonly stderr: string }>;
}

export class ShellRescue implements MachineRescue {
  readonly #folder: MachineFolder;
  readonly #shell: RescueShell;

  constructor(folder: MachineFolder, shell: RescueShell) {
    this.#folder = folder;
    this.#shell = shell;
  }

  async #call(task: RescueTask, source?: BackupSource): Promise<unknown> {
    const { host, files } = this.#folder;
    const encoded = [...files].map(([name, content]) => [name, content.toString("base64")]);
    const settingsFile = this.#folder.service("node")?.settingsFile;
    const request: RescueRequest = {
      task,
      source,
      settingsFile,
      files: Object.fromEntries(encoded),
    };
    const limitMs = task.kind === "fetch" ? FETCH_MS : LOOK_MS;
    const output = await this.#shell.step(Buffer.from(JSON.stringify(request)), limitMs);
    if (!/^\{.*\}\n$/.test(output))
      throw new ToolError(`${host}: dkv has ended without an answer`, {
        hint: "Read the lines above, and look for a lack of memory there.",
        exitCode: EXIT_FAILED,
      });
    const reply = JSON.parse(output) as RescueReply;
    if ("error" in reply) throw new ToolError(`${host}: ${reply.error}`);
    return reply.result;
  }

  async describe(): Promise<DataDescription> {
    return (await this.#call({ kind: "describe" })) as DataDescription;
  }

  async planRestore(wish: MomentWish, source?: BackupSource): Promise<RestorePlan> {
    return restorePlanSchema.parse(await this.#call({ kind: "plan", wish }, source));
  }

  async fetchSet(plan: RestorePlan, set: number, source?: BackupSource): Promise<void> {
    await this.#call({ kind: "fetch", plan, set }, source);
  }

  async foundCluster(plan: RestorePlan, source?: BackupSource): Promise<void> {
    await this.#call({ kind: "found", plan }, source);
  }

  async enterSet(): Promise<void> {
    await this.#call({ kind: "enter" });
  }

  async recover(words: RecoveryWords): Promise<RecoveryOutcome> {
    const { endpoint, settings } = this.#folder;
    const authority = settings.get("tls-ca-cert-file");
    const options = [
      ...["--config", targetOf("dkv.conf"), "--json", "--no-wait"],
      ...["--timeout", `${RECOVER_SECONDS}`, words.isDryRun ? "--dry-run" : "--yes"],
      ...(words.without.length > 0 ? ["--without", words.without.join(",")] : []),
      ...(words.isTakeover ? ["--takeover"] : []),
      ...(endpoint.isTls ? ["--tls", ...(authority ? ["--cacert", authority] : [])] : []),
    ];
    const { stdout, stderr } = await this.#shell.run([PROGRAM, "cluster", "recover", ...options], {
      variables: { DKV_CLI_AUTH: words.password },
      limitMs: LOOK_MS,
    });
    if (!stdout.startsWith("{"))
      return {
        reported: [],
        problems: [
          stderr.trim().replaceAll("\n", " ") || "dkv cluster recover has ended without an answer.",
        ],
        losses: [],
      };
    const { nodes, refusals, plan } = JSON.parse(stdout) as {
      nodes?: { reported: { id: string }[] };
      refusals?: { problem: string; advice: string }[];
      plan?: { losses: string[] };
    };
    return {
      reported: nodes?.reported.map(({ id }) => id) ?? [],
      problems: refusals?.map(({ problem, advice }) => `${problem}. ${advice}`) ?? [],
      losses: plan?.losses ?? [],
    };
  }
}
