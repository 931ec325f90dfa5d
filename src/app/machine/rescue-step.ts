/**
 * `cluster rescue-step`: one request of `cluster apply`, as root on its machine (tools/apply/machine/machine-rescue.ts).
 *
 * It reads the repository as the service would: with the unit's variables, and as the user dkv, which NFS may allow more than root.
 * The process keeps that user, so it serves one request.
 */
import { join } from "node:path";
import { DiskError, StartupError } from "../../base/errors.ts";
import { SystemProcessMemory } from "../../base/memory/process-memory.ts";
import {
  adoptVariables,
  becomeUser,
  makeDirectoryFor,
  ownerOf,
  type SystemUser,
} from "../../base/process/other-user.ts";
import type { DirectiveName } from "../../config/directives.ts";
import { toVariable } from "../../config/variables.ts";
import type { RescueReply, RescueRequest } from "../../tools/apply/machine/machine-rescue.ts";
import { PLACES } from "../../tools/setup/machine-files.ts";
import { findingText } from "../../tools/setup/machine-findings.ts";
import { nodesAt, SINGLE_NODE } from "../../tools/setup/machine-nodes.ts";
import type { SetupEnvironment } from "../../tools/setup/setup-commands.ts";
import { ToolError } from "../../tools/tool-error.ts";
import { runRestore } from "../backup/restore-command.ts";
import {
  describeData,
  enterFetchedSet,
  fetchedPlaceOf,
  removeOtherFetches,
} from "./data-description.ts";
import { DkvSettings } from "./dkv-settings.ts";
import { Machine } from "./machine.ts";
import { Service } from "./service.ts";

const USER = "dkv";
/** The directives that lead to the repository and to ZooKeeper, and the passwords for `--own-password`. */
const PASSED = [
  "backup-key-file",
  "backup-s3-*",
  "zookeeper*",
  "cluster-secret*",
  "tls-*",
  "requirepass*",
];
const FAILURE = /^(dkv|error): /;

type Environment = Pick<SetupEnvironment, "system" | "clock" | "fileSystem" | "stderr" | "command">;

/** `scratch` is an empty directory that other users can reach. The caller removes it. */
export async function runRescueStep(
  request: RescueRequest,
  scratch: string,
  environment: Environment,
): Promise<RescueReply> {
  try {
    const folder = join(scratch, "folder");
    environment.system.makeDirectory(folder);
    for (const [name, content] of Object.entries(request.files))
      environment.system.create(join(folder, name), Buffer.from(content, "base64"));
    const { system, clock } = environment;
    const { unit, settingsFile } =
      nodesAt(folder, system).find((it) => it.settingsFile === request.settingsFile) ?? SINGLE_NODE;
    const service = await Service.find(USER, system, unit);
    const settings = new DkvSettings(
      new Machine(folder, system, clock),
      service.variables,
      settingsFile,
    );
    return {
      result: await new RescueStep(request, scratch, { settings, service }, environment).run(),
    };
  } catch (error) {
    const isKnown = [ToolError, StartupError, DiskError].some((kind) => error instanceof kind);
    if (!isKnown && !(error instanceof Error && "syscall" in error)) throw error;
    return { error: (error as Error).message };
  }
}

class RescueStep {
  readonly #request: RescueRequest;
  readonly #scratch: string;
  readonly #settings: DkvSettings;
  readonly #service: Service;
  readonly #environment: Environment;

  constructor(
    request: RescueRequest,
    scratch: string,
    { settings, service }: { readonly settings: DkvSettings; readonly service: Service },
    environment: Environment,
  ) {
    this.#request = request;
    this.#scratch = scratch;
    this.#settings = settings;
    this.#service = service;
    this.#environment = environment;
  }

  async run(): Promise<unknown> {
    const { task } = this.#request;
    const { fileSystem } = this.#environment;
    const directory = this.#settings.config.get("dir");
    switch (task.kind) {
      case "describe":
        return describeData(fileSystem, directory);
      case "enter":
        return await enterFetchedSet(fileSystem, directory);
      case "plan": {
        const { options, zone } = task.wish;
        const plan = JSON.parse(
          await this.#restore(["--dry-run", "--json", "--no-hold", ...options], zone),
        );
        const [finding] = this.#settings.checkSegments(plan.segmentBytes);
        if (finding === undefined) return plan;
        const folder = `${join(this.#scratch, "folder")}/`;
        throw new ToolError(findingText(finding).replace(folder, ""));
      }
      case "found":
        return await this.#restore([
          "--own-password",
          "--plan",
          this.#write("plan.json", JSON.stringify(task.plan)),
        ]);
      case "fetch": {
        await removeOtherFetches(fileSystem, directory, task.plan.clusterId);
        const place = fetchedPlaceOf(directory);
        makeDirectoryFor(place, this.#user());
        const plan = this.#write("plan.json", JSON.stringify(task.plan));
        const output = await this.#restore([
          "--plan",
          plan,
          "--set",
          `${task.set}`,
          "--dir",
          place,
        ]);
        this.#environment.stderr.write(output);
        return undefined;
      }
    }
  }

  #write(name: string, content: string | Buffer): string {
    const path = join(this.#scratch, name);
    this.#environment.system.create(path, content);
    return path;
  }

  #variables(): Record<string, string> {
    const { config, variables } = this.#settings;
    const { key, secondKey, credentials } = this.#request.source ?? {};
    const passed = config.match(PASSED).flatMap(([name, shown]) => {
      if (!config.isGiven(name as DirectiveName)) return [];
      // CONFIG GET hides secrets, and those are texts.
      const value = config.get(name as DirectiveName);
      return [[toVariable(name), typeof value === "string" ? value : shown]];
    });
    const file = (name: string, content: string) =>
      this.#write(name, Buffer.from(content, "base64"));
    if (secondKey !== undefined) file("source.key.also", secondKey);
    return {
      HOME: PLACES.home,
      ...variables,
      ...Object.fromEntries(passed),
      ...(key !== undefined && { DKV_BACKUP_KEY_FILE: file("source.key", key) }),
      ...(credentials !== undefined && {
        DKV_BACKUP_S3_CREDENTIALS_FILE: file("source.credentials", credentials),
        DKV_BACKUP_S3_ROLE: "no",
      }),
    };
  }

  #user(): SystemUser | undefined {
    const { userId: uid } = this.#service;
    if (uid === undefined) return undefined;
    const { output } = this.#environment.system.run("id", ["-G", USER]);
    return { uid, groups: output.split(" ").map(Number) };
  }

  /** Runs `dkv restore --cluster`, and returns its output. Throws ToolError. */
  async #restore(words: readonly string[], zone = "UTC"): Promise<string> {
    const { source } = this.#request;
    const { system, stderr } = this.#environment;
    const place = source?.place.replace(/^file:(\/\/)?/i, "");
    const address = place?.startsWith("/")
      ? system.pathOf(place)
      : (place ?? this.#settings.config.get("backup-to"));
    if (address === "")
      throw new ToolError("its folder has no backup-to. Set that, or name a backup with --source");
    const variables = this.#variables();
    // AWS's own code for roles reads the process's variables.
    if (variables["DKV_BACKUP_S3_ROLE"] === "yes") adoptVariables(variables);
    // Before the package has made the user dkv, the owner of the repository's directory stands in.
    const user = this.#user() ?? (address.startsWith("s3://") ? undefined : ownerOf(address));
    if (user !== undefined) becomeUser(user, this.#scratch);
    let output = "";
    let failure = "";
    const status = await runRestore(
      [address, "--cluster", ...(source ? ["--no-hold"] : []), ...words],
      {
        ...this.#environment,
        ...{ variables, zone, userId: 0, ownerOf: () => 0 },
        processMemory: new SystemProcessMemory(),
        randomBytes: (count) => system.randomBytes(count),
        signal: new AbortController().signal,
        stdout: { write: (text) => (output += text) },
        stderr: {
          write(text) {
            if (FAILURE.test(`${text}`)) failure = `${text}`.replace(FAILURE, "").trim();
            else if (failure === "") stderr.write(text);
          },
        },
      },
    );
    if (status !== 0) throw new ToolError(failure);
    return output;
  }
}
