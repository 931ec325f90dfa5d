/** A MachineSession that runs the scripts of machine-scripts.ts in a root shell. */
import { basename, join } from "node:path";
import { type Clock, dateAt } from "../../../base/clock.ts";
import { PLACES, targetOf } from "../../setup/machine-files.ts";
import type { MachineFinding } from "../../setup/machine-findings.ts";
import { EXIT_FAILED, ToolError } from "../../tool-error.ts";
import type { MachineFolder } from "../folder/cluster-folder.ts";
import { FILE_BYTES_MAX, isLitter, normalized } from "../folder/folder-store.ts";
import { type MachineService, PROGRAM } from "../folder/services.ts";
import { type DebianPackage, sha256Of } from "./debian-package.ts";
import { type MachineRescue, RESCUE_STEP, ShellRescue } from "./machine-rescue.ts";
import * as scripts from "./machine-scripts.ts";
import type {
  FileUpdate,
  MachineSession,
  MachineState,
  OwedWork,
  ProgramOutcome,
  ProgramRun,
  RescueOptions,
  ServiceAction,
  ServiceState,
} from "./machine-session.ts";
import { type RootShell, RUN_DIRECTORY, type ShellRequest } from "./root-shell.ts";

const APPLIED_FILE = "/var/lib/dkv-apply/applied.json";
const REPLACED = "/var/lib/dkv-apply/replaced";
/** Unlike RUN_DIRECTORY, the user dkv can reach it. */
const RESCUE_SCRATCH = "/run/dkv-rescue";
const UPLOAD = "/var/cache/dkv/dkv.deb";
const UPLOAD_CHUNK_BYTES = 2 * 1024 * 1024;
const SCRIPT_MS = 60_000;
const CHECK_MS = 180_000;
const APT_MS = 1_800_000;
const ERROR_LINES_MAX = 8;

/** The options of `backup list` that the directives `backup-…` have, too. */
const BACKUP_OPTIONS =
  "key-file s3-endpoint s3-region s3-credentials-file s3-role s3-sse s3-kms-id s3-ca-file s3-style".split(
    " ",
  );

/** Returns the options by which `dkv backup` reaches the repository of these settings. */
export function backupOptionsOf(settings: MachineFolder["settings"]): string[] {
  return BACKUP_OPTIONS.flatMap((name) => {
    const value = settings.get(`backup-${name}`);
    return value ? [`--${name}=${value}`] : [];
  });
}

const OWED: readonly OwedWork[] = ["restart", "reload", "check"];
const ROLES: Readonly<Record<string, ServiceState["role"]>> = {
  leader: "leader",
  standalone: "leader",
  follower: "follower",
  observer: "follower",
};
const ACTIVITIES: Readonly<Record<string, ServiceState["activity"]>> = {
  active: "running",
  reloading: "running",
  activating: "starting",
};

function parseApplied(content: Buffer | string | undefined): Map<string, string> {
  try {
    return new Map(Object.entries(JSON.parse(`${content}`)));
  } catch {
    // The plan then treats the machine as one that was set up by hand.
    return new Map();
  }
}

export class ShellSession implements MachineSession {
  readonly host: string;
  readonly #shell: RootShell;
  readonly #clock: Clock;
  /** As LocalSystem.pathOf. */
  readonly #pathOf: (path: string) => string;
  #lastUpload: Promise<unknown> = Promise.resolve();

  constructor(host: string, shell: RootShell, clock: Clock, pathOf: (path: string) => string) {
    this.host = host;
    this.#shell = shell;
    this.#clock = clock;
    this.#pathOf = pathOf;
  }

  /** Returns the script's output. Throws ToolError if it fails. */
  async #run(
    script: string,
    args: readonly string[],
    more: Partial<ShellRequest> = {},
  ): Promise<string> {
    const outcome = await this.#shell.run(script, { args, limitMs: SCRIPT_MS, ...more });
    if (outcome.status === 0) return outcome.stdout;
    const lines = outcome.stderr
      .trim()
      .split(/[\r\n]+/)
      .slice(-ERROR_LINES_MAX);
    const reason = lines.join("\n  ") || `a script has ended with ${outcome.status}`;
    throw new ToolError(`${this.host}: ${reason}`, { exitCode: EXIT_FAILED });
  }

  #owedFile(unit: string): string {
    return this.#pathOf(`${RUN_DIRECTORY}/owed-${unit}`);
  }

  #moment(): string {
    return dateAt(this.#clock.wallMs())
      .toISOString()
      .replace(/[-:]|\.\d+/g, "");
  }

  async observe(folder: MachineFolder): Promise<MachineState> {
    const places = [PLACES.settings, PLACES.zookeeperSettings, targetOf("myid"), APPLIED_FILE];
    const args = [`${FILE_BYTES_MAX}`, ...places.map(this.#pathOf)];
    const [version, architecture, ...lines] = (await this.#run(scripts.OBSERVE_FILES, args)).split(
      "\n",
    );
    const found = new Map(
      lines.filter(Boolean).map((line) => {
        const [path, content] = line.split(" ").map((each) => Buffer.from(each, "base64"));
        return [`${path}`, content!] as const;
      }),
    );
    const files = [...found].flatMap(([path, content]) => {
      const name = basename(path);
      const isSetting = path === this.#pathOf(targetOf(name)) && !isLitter(name);
      return isSetting ? [[name, normalized(name, content)] as const] : [];
    });
    const services = new Map<string, ServiceState>();
    for (const each of folder.services)
      services.set(each.unit, await this.observeService(folder, each));
    return {
      version: version || undefined,
      architecture: architecture!,
      programs: await this.#hashPrograms(folder),
      files: new Map(files),
      applied: parseApplied(found.get(this.#pathOf(APPLIED_FILE))),
      services,
    };
  }

  async #hashPrograms({ services }: MachineFolder): Promise<Map<string, string>> {
    const paths = [...new Set(services.flatMap(({ programFiles }) => programFiles))];
    const hashes = (await this.#run(scripts.HASH_FILES, paths.map(this.#pathOf))).split("\n");
    return new Map(paths.flatMap((path, at) => (hashes[at] ? [[path, hashes[at]] as const] : [])));
  }

  async observeService(_: MachineFolder, service: MachineService): Promise<ServiceState> {
    const { unit, kind, dataDirectory = "/nonexistent" } = service;
    const paths = [
      this.#pathOf(dataDirectory),
      this.#owedFile(unit),
      this.#pathOf(targetOf("zoo.cfg")),
    ];
    const output = await this.#run(scripts.OBSERVE_SERVICE, [unit, kind, ...paths]);
    const field = (name: string) => new RegExp(`^${name}=(.*)$`, "m").exec(output)?.[1] ?? "";
    const isReplaced = field("Program") === `${PROGRAM} (deleted)`;
    return {
      activity: ACTIVITIES[field("ActiveState")] ?? "stopped",
      isEnabled: field("UnitFileState") === "enabled",
      owed: isReplaced ? "restart" : OWED.find((each) => each === field("Owed")),
      hasData: field("Data") === "yes",
      format: Number(/"format":(\d+)/.exec(field("Identity"))?.[1]) || undefined,
      role: ROLES[field("Mode")],
    };
  }

  /** The steps for several nodes may ask at once, and their pieces must not mix. */
  #upload(debian: DebianPackage): Promise<string> {
    const path = this.#lastUpload.then(() => this.#send(debian));
    this.#lastUpload = path.catch(() => undefined);
    return path;
  }

  async #send({ content }: DebianPackage): Promise<string> {
    const path = this.#pathOf(UPLOAD);
    const args = [path, sha256Of(content)];
    const isThere = async () =>
      (await this.#shell.run(scripts.HAS_UPLOAD, { args, limitMs: SCRIPT_MS })).status === 0;
    if (await isThere()) return path;
    for (let at = 0; at < content.length; at += UPLOAD_CHUNK_BYTES)
      await this.#run(scripts.APPEND, [path], {
        input: content.subarray(at, at + UPLOAD_CHUNK_BYTES),
      });
    if (await isThere()) return path;
    throw new ToolError(`${this.host}: ${UPLOAD} has not arrived whole`, { exitCode: EXIT_FAILED });
  }

  async checkFiles(
    folder: MachineFolder,
    debian?: DebianPackage,
  ): Promise<readonly MachineFinding[]> {
    const { files } = folder;
    const sizes = [...files].flatMap(([name, { length }]) => [name, `${length}`]);
    const args = [
      this.#pathOf(PROGRAM),
      debian === undefined ? "" : await this.#upload(debian),
      ...sizes,
    ];
    const input = Buffer.concat([...files.values()]);
    const output = await this.#run(scripts.CHECK_FILES, args, { input, limitMs: CHECK_MS });
    const [draft = "", ...lines] = output.split("\n");
    const inFolder = (text: string) => text.replaceAll(draft, () => folder.path);
    const { findings } = JSON.parse(lines.join("\n")) as { findings: MachineFinding[] };
    return findings.map((each) => ({ ...each, title: inFolder(each.title) }));
  }

  async hasRepository({ settings }: MachineFolder): Promise<boolean> {
    const place = settings.get("backup-to");
    if (!place) return false;
    const options = backupOptionsOf(settings);
    const words = [this.#pathOf(PROGRAM), "backup", "list", "--quiet", ...options, "--", place];
    const { status, stderr } = await this.run(words, { user: "dkv", limitMs: CHECK_MS });
    if (status <= 1) return true;
    if (stderr.includes("holds no backup")) return false;
    throw new ToolError(`${this.host}: ${stderr.trim()}`, {
      hint: "If only the service has the keys for it, add --despite backup-unreadable.",
      exitCode: EXIT_FAILED,
    });
  }

  async installPackage(debian: DebianPackage, folder: MachineFolder): Promise<void> {
    const path = await this.#upload(debian);
    const programs = await this.#hashPrograms(folder);
    const owed = folder.services
      .filter(({ programFiles }) =>
        programFiles.some((it) => programs.get(it) !== debian.files.get(it)),
      )
      .map(({ unit }) => this.#owedFile(unit));
    const needsJava = folder.service("zookeeper") !== undefined;
    await this.#run(scripts.INSTALL_PACKAGE, [path, `${needsJava}`, ...owed], { limitMs: APT_MS });
  }

  async prepareBackup(path: string): Promise<void> {
    await this.#run(scripts.PREPARE_BACKUP, [this.#pathOf(path)]);
  }

  async updateFiles({ files, applied, owed }: FileUpdate): Promise<string | undefined> {
    const stored = await this.#run('cat "$1" 2>/dev/null || :', [this.#pathOf(APPLIED_FILE)]);
    const kept = [...parseApplied(stored)].filter(([name]) => !files.has(name));
    const args = [
      this.#pathOf(join(REPLACED, this.#moment())),
      this.#pathOf(APPLIED_FILE),
      JSON.stringify(Object.fromEntries([...kept, ...applied])),
      `${owed.size}`,
      ...[...owed].flatMap(([unit, work]) => [this.#owedFile(unit), work]),
      ...[...files].flatMap(([name, bytes]) => [
        this.#pathOf(targetOf(name)),
        `${bytes?.length ?? "-"}`,
      ]),
    ];
    const input = Buffer.concat([...files.values()].filter((each) => each !== undefined));
    return (await this.#run(scripts.UPDATE_FILES, args, { input })) || undefined;
  }

  async control(action: ServiceAction, service: MachineService): Promise<void> {
    const { unit, kind, dataDirectory } = service;
    const data = kind === "node" ? this.#pathOf(dataDirectory!) : "";
    const args = [action, unit, this.#owedFile(unit), data];
    await this.#run(scripts.CONTROL, args, { limitMs: CHECK_MS });
  }

  async settle({ unit }: MachineService): Promise<void> {
    await this.#run('if grep -qsx check "$1"; then rm "$1"; fi', [this.#owedFile(unit)]);
  }

  async moveDataAside({ kind, dataDirectory }: MachineService): Promise<string | undefined> {
    if (dataDirectory === undefined) return undefined;
    const data = kind === "zookeeper" ? join(dataDirectory, "version-2") : dataDirectory;
    const args = [this.#pathOf(data), `aside-${this.#moment()}`];
    return (await this.#run(scripts.MOVE_ASIDE, args)) || undefined;
  }

  rescue(folder: MachineFolder, { debian, onNote }: RescueOptions): MachineRescue {
    const step = async (input: Buffer, limitMs: number) => {
      const candidate = debian === undefined ? "" : await this.#upload(debian);
      const args = [this.#pathOf(PROGRAM), candidate, this.#pathOf(RESCUE_SCRATCH), RESCUE_STEP];
      return await this.#run(scripts.RESCUE, args, { input, limitMs, onNote });
    };
    return new ShellRescue(folder, { step, run: (words, options) => this.run(words, options) });
  }

  run(words: readonly string[], options: ProgramRun = {}): Promise<ProgramOutcome> {
    const { user = "root", variables = {}, input, limitMs = SCRIPT_MS } = options;
    const assignments = Object.entries(variables).map(([name, value]) => `${name}=${value}`);
    const args = [user, `${assignments.length}`, ...assignments, ...words];
    return this.#shell.run(scripts.RUN_PROGRAM, { args, input, limitMs });
  }

  close(): void {
    this.#shell.close();
  }
}
