/**
 * `cluster check --bundle`: packs what support needs into one .tar.gz. Whatever cannot be read is named in `README`.
 *
 *     README, findings.json
 *     cluster/                 info, nodes, places.json      from the first node that answers
 *     nodes/<host>_<port>/     info, settings
 *     machine/                 findings.json, dkv.conf or node-<n>.conf, zoo.cfg, myid, the logs and the journals
 *
 * Every text passes one of the harmless-*.ts files, which list what may go in. Commands whose replies have keys, users or
 * arguments, such as SLOWLOG, CLIENT LIST and ACL LIST, are never sent.
 */
import { dirname, resolve } from "node:path";
import packageJson from "../../../package.json" with { type: "json" };
import { linesOf } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import { type Assignment, readFileSource } from "../../config/sources.ts";
import { type Finding, shortSetId } from "../../health/rule.ts";
import type { Words } from "../../resp/request-encoder.ts";
import { askMap } from "../client/cluster-map.ts";
import { decodeReply, itemsOf, textOf } from "../client/reply-value.ts";
import {
  errorOf,
  formatAddress,
  type RespClient,
  type ServerAddress,
} from "../client/resp-client.ts";
import type { ToolEnvironment } from "../environment.ts";
import { PLACES, targetOf } from "../setup/machine-files.ts";
import type { MachineChecker } from "../setup/machine-findings.ts";
import { type MachineNode, nodesAt, SINGLE_NODE } from "../setup/machine-nodes.ts";
import { ToolError } from "../tool-error.ts";
import { harmlessInfo } from "./harmless-info.ts";
import { harmlessDkvLine, harmlessJournalLine } from "./harmless-logs.ts";
import { harmlessDirective, harmlessDkvConf, harmlessZooCfg } from "./harmless-settings.ts";
import { harmlessPart, LEFT_OUT } from "./harmless-text.ts";

const ANSWER_MS = 5000;
const LOG_MS = 15_000;
const JOURNAL_LINES = 5000;
const FILE_BYTES_MAX = 2 * 1024 * 1024;

type Environment = ToolEnvironment & MachineChecker;
type Connect = (address: ServerAddress) => Promise<RespClient>;

interface Judged {
  readonly isPassed: boolean;
  readonly findings: readonly Finding[];
  readonly objections?: readonly string[];
}

export class SupportBundle {
  readonly #path: string;
  readonly #environment: Environment;
  readonly #files = new Map<string, string>();
  readonly #gaps: string[] = [];

  /** Throws ToolError unless the file can be new. */
  constructor(path: string, environment: Environment) {
    this.#path = resolve(path);
    this.#environment = environment;
    const { system } = environment;
    if (system.exists(this.#path))
      throw new ToolError(`${path} exists`, { hint: "Remove it, or name a new file." });
    if (!system.exists(dirname(this.#path)))
      throw new ToolError(`there is no directory ${dirname(path)}`, { hint: "Name another file." });
  }

  /** Adds a file, or else the reason why `read` has failed. Returns false then. */
  async #add(name: string, read: () => string | Promise<string>): Promise<boolean> {
    try {
      this.#files.set(name, (await read()).slice(-FILE_BYTES_MAX));
      return true;
    } catch (error) {
      const isSystems = error instanceof Error && "syscall" in error;
      if (!(error instanceof ToolError || error instanceof StartupError || isSystems)) throw error;
      this.#gaps.push(`${name}: ${harmlessPart(error.message)}`);
      return false;
    }
  }

  /** Returns undefined if there is no verdict. The advice is left out, since it may repeat a node's error. */
  async addVerdict<V extends Judged>(name: string, judging: Promise<V>): Promise<V | undefined> {
    const isAdded = await this.#add(name, async () => {
      const { isPassed, findings, objections = [] } = await judging;
      const shown = {
        isPassed,
        findings: findings.map(({ name, weight, title, subjects }) => ({
          name,
          weight,
          title: harmlessPart(title, [...subjects, ...subjects.map(shortSetId)]),
          subjects,
        })),
        objections: objections.map((text) =>
          harmlessPart(text, text.match(/(?<=^Node )\S+/) ?? []),
        ),
      };
      return `${JSON.stringify(shown, null, 2)}\n`;
    });
    return isAdded ? await judging : undefined;
  }

  async addNodes(
    addresses: readonly ServerAddress[],
    connect: Connect,
    isCluster: boolean,
  ): Promise<void> {
    const unique = [...new Map(addresses.map((it) => [formatAddress(it), it])).values()];
    const answers = await Promise.all(unique.map((address) => this.#addNode(address, connect)));
    const guide = unique[answers.indexOf(true)];
    if (guide === undefined || !isCluster) return;
    const ask = async (words: Words) => (await connect(guide)).request(words, ANSWER_MS);
    await this.#add("cluster/info", async () => harmlessInfo(textIn(await askMap(ask, "INFO"))));
    await this.#add("cluster/nodes", async () => textIn(await askMap(ask, "NODES")));
    await this.#add("cluster/places.json", async () =>
      textIn(await ask(["CLUSTER", "SHOW", "PLACES"])),
    );
  }

  /** Returns true if the node has answered. */
  async #addNode(address: ServerAddress, connect: Connect): Promise<boolean> {
    const folder = `nodes/${formatAddress(address).replace(/[^\w.-]+|^\./g, "_")}`;
    const ask = async (...words: string[]) => (await connect(address)).request(words, ANSWER_MS);
    const readInfo = async () => harmlessInfo(textIn(await ask("INFO", "everything", "summary")));
    if (!(await this.#add(`${folder}/info`, readInfo))) return false;
    await this.#add(`${folder}/settings`, async () => {
      const words = itemsOf<string>(decodeReply(accepted(await ask("CONFIG", "GET", "*"))));
      return words
        .flatMap((name, at) =>
          at % 2 === 0 ? `${harmlessDirective(name, [words[at + 1]!])}\n` : [],
        )
        .join("");
    });
    return true;
  }

  /** Adds the files of `folder`, or else the installed ones, and the logs. */
  async addMachine(folder: string | undefined, judging: Promise<Judged>): Promise<void> {
    await this.addVerdict("machine/findings.json", judging);
    const { system } = this.#environment;
    const pathOf = (name: string) =>
      folder === undefined ? system.pathOf(targetOf(name)) : resolve(folder, name);
    await this.#add("machine/zoo.cfg", () => harmlessZooCfg(system.read(pathOf("zoo.cfg"))));
    await this.#add(
      "machine/myid",
      () => /^\d{1,9}\s*$/.exec(`${system.read(pathOf("myid"))}`)?.[0] ?? LEFT_OUT,
    );
    const nodes = this.#nodesAt(dirname(pathOf("dkv.conf")));
    await Promise.all([
      ...nodes.map((node) => this.#addLocalNode(node, pathOf(node.settingsFile))),
      this.#addJournal("dkv-zookeeper"),
    ]);
  }

  /** If the directory cannot be read, the attempt at dkv.conf names the reason. */
  #nodesAt(directory: string): MachineNode[] {
    try {
      const nodes = nodesAt(directory, this.#environment.system);
      if (nodes.length > 0) return nodes;
    } catch (error) {
      if (!(error instanceof Error && "syscall" in error)) throw error;
    }
    return [SINGLE_NODE];
  }

  async #addLocalNode({ unit, settingsFile }: MachineNode, file: string): Promise<void> {
    const { system } = this.#environment;
    let lines: Assignment[] = [];
    await this.#add(`machine/${settingsFile}`, () => {
      lines = readFileSource(file, (path) => (path.startsWith("/") ? system.pathOf(path) : path));
      return harmlessDkvConf(lines);
    });
    await this.#addJournal(unit);
    const logfile = lines.findLast(({ name }) => name.toLowerCase() === "logfile")?.args[0];
    if (!logfile) return;
    const tail = ["tail", `-c${FILE_BYTES_MAX}`, system.pathOf(resolve(PLACES.home, logfile))];
    await this.#add(`machine/${unit}.log`, async () =>
      logText(await this.#linesOf(tail), harmlessDkvLine),
    );
  }

  async #addJournal(unit: string): Promise<void> {
    await this.#add(`machine/${unit}.journal`, async () => {
      // The newest lines come first, so that they are the ones that fit.
      const words = ["journalctl", "-qr", "-oshort-iso", `-n${JOURNAL_LINES}`, "-u", unit];
      const entries = (await this.#linesOf(words)).reverse();
      return logText(entries, (line) => harmlessJournalLine(unit, line));
    });
  }

  async #linesOf(words: readonly string[]): Promise<string[]> {
    const result = await this.#environment.system.runWithin(words, LOG_MS);
    if (result === undefined) throw new ToolError(`${words[0]} has not ended in time`);
    if (result.isSuccess && result.output !== "") return linesOf(result.output.trimEnd());
    throw new ToolError(`${words[0]} shows nothing to this user`);
  }

  /** Writes the file for this user alone. Returns the line to print. Throws ToolError. */
  async write(): Promise<string> {
    const { system, clock } = this.#environment;
    const readme = [
      `Support bundle of dkv ${packageJson.version} on ${process.platform} ${process.arch}, made at ${Temporal.Instant.fromEpochMilliseconds(Math.floor(clock.wallMs()))}.`,
      "It has host names, addresses and paths. It has no password, secret, key name or value: other text is left out, or ends with …",
      ...(this.#gaps.length > 0 ? ["", "Not included:", ...this.#gaps.toSorted()] : []),
    ];
    const files: [string, string][] = [["README", `${readme.join("\n")}\n`], ...this.#files];
    const entries = Object.fromEntries(files.map(([name, text]) => [`dkv-bundle/${name}`, text]));
    const bytes = await new Bun.Archive(entries, { compress: "gzip" }).bytes();
    try {
      system.create(this.#path, Buffer.from(bytes));
    } catch (cause) {
      const problem = `cannot write ${this.#path}: ${(cause as Error).message}`;
      throw new ToolError(problem, { hint: "Name another file.", cause });
    }
    return `Wrote ${this.#path}, with ${files.length} files. Its README names what could not be read.\n`;
  }
}

function accepted(reply: Buffer): Buffer {
  const error = errorOf(reply);
  if (error !== undefined) throw new ToolError(`the node refuses with ${error.split(" ")[0]}`);
  return reply;
}

const textIn = (reply: Buffer) => textOf(accepted(reply));

function logText(lines: readonly string[], harmless: (line: string) => string | undefined): string {
  const kept = lines.flatMap((line) => harmless(line) || []);
  return `${[...kept, `${lines.length - kept.length} other lines are left out`].join("\n")}\n`;
}
