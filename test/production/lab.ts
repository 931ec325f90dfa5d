/**
 * Runs an operator's commands against the machines, and judges what every procedure promises.
 *
 * A disturbed procedure is killed after its first step and run again, then after its next step, and so on to its end.
 * Once on that way it loses the SSH of the host that it works on.
 */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { Load } from "./load.ts";
import { HOSTS, type Machines } from "./machines.ts";
import type { Operator } from "./operator.ts";
import type { PageCommand } from "./page.ts";

const COMMAND_MS_MAX = 1_800_000;
const RUNS_MAX = 200;
const STEP = /^\[(\d+)\/(\d+)\] (.*)$/;
const STEP_END = /^done \(/;
/** A step that has begun on a machine keeps the lock until it ends. */
export const LOCKED = /another run works on/;

export interface Outcome {
  /** Null after a kill. */
  readonly status: number | null;
  readonly output: string;
}

export interface LabSettings {
  readonly isDisturbed: boolean;
  readonly usesAddresses: boolean;
  /** `cluster init` is that of the previous release. */
  readonly hasOldFolder: boolean;
  /** A folder with that release's dkv and dkv.deb. */
  readonly previous: string;
}

interface Running {
  /** Returns the output so far, with a line that has not ended. */
  output(): string;
  type(text: string): void;
  readonly ended: Promise<Outcome>;
}

interface Pass {
  /** The steps after which a run was killed. Equal titles are numbered within their run. */
  readonly killedAfter: Set<string>;
  stepCount?: number;
  cutHost?: string;
}

function secretsIn(path: string): string[] {
  const text = fs.readFileSync(path, "latin1");
  const keys = [...text.matchAll(/PRIVATE KEY-----\n.*\n(.{64})\n/g)].map(([, line]) => line!);
  const isSecret = /password|secret|\.key/.test(basename(path));
  return [...keys, ...((isSecret && text.match(/[\da-f]{64}/g)) || [])];
}

export class Lab {
  readonly machines: Machines;
  readonly operator: Operator;
  readonly settings: LabSettings;
  /** The commands of the page that have run. */
  readonly followed = new Set<PageCommand>();
  readonly #secrets = new Set<string>();
  #load: Load | undefined;

  constructor(machines: Machines, operator: Operator, settings: LabSettings) {
    this.machines = machines;
    this.operator = operator;
    this.settings = settings;
  }

  get load(): Load {
    return this.#load ?? assert.fail("no cluster is set up");
  }

  /** Returns the name that the folder has for a host. */
  readonly nameOf = (host: string): string =>
    this.settings.usesAddresses ? this.machines.network.addressOf(host) : host;

  async startLoad(hosts: readonly string[] = HOSTS): Promise<void> {
    this.#load ??= new Load(this.operator.settings, []);
    await this.#load.stop();
    this.#load.hosts = hosts.map(this.nameOf);
    this.#load.start();
    await this.#load.expectProgress();
  }

  start(line: string, onLine?: (text: string, pid: number) => Promise<void>): Running {
    const named = line.replace(/\b(db|stage)\d\b/g, this.nameOf);
    console.log(`\n${new Date().toISOString().slice(11, 19)} $ ${named}`);
    const child = Bun.spawn(["bash", "-c", `exec ${named} 2>&1`], {
      cwd: this.operator.folder,
      env: this.operator.environment,
      stdin: "pipe",
      timeout: COMMAND_MS_MAX,
    });
    let output = "";
    const stream = Readable.from(child.stdout).on("data", (bytes) => {
      output += Buffer.from(bytes);
    });
    const read = async () => {
      for await (const text of createInterface(stream)) {
        console.log(text);
        await onLine?.(text, child.pid);
      }
      await child.exited;
      this.#expectNoSecret(output, "the output");
      return { status: child.exitCode, output };
    };
    const type = (text: string) => void child.stdin.write(text);
    return { output: () => output, type, ended: read() };
  }

  /** Returns the output. */
  async run(line: string, status = 0): Promise<string> {
    const outcome = await this.start(line).ended;
    assert.equal(outcome.status, status, line);
    return outcome.output.trim();
  }

  /** Runs a command of the page, after `edit`. */
  async follow(command: PageCommand | undefined, edit = (line: string) => line): Promise<string> {
    assert(command !== undefined, "the page lacks a command");
    this.followed.add(command);
    const line = edit(command.line);
    const asks = /^dkv cluster (apply|rotate|finalize)\b/.test(line);
    const output = await this.run(asks ? `${line} --yes` : line);
    assert(output.includes(command.prints), `expected "${command.prints}"`);
    return output;
  }

  /** Runs a procedure of the page to its end, disturbed if the settings say so. */
  async carryOut(command: PageCommand | undefined, edit = (line: string) => line): Promise<void> {
    if (!this.settings.isDisturbed) return void (await this.follow(command, edit));
    assert(command !== undefined, "the page lacks a command");
    this.followed.add(command);
    const pass: Pass = { killedAfter: new Set() };
    for (let run = 0; run < RUNS_MAX; run++) {
      const wasCut = pass.cutHost !== undefined;
      const { status, output } = await this.#disturb(`${edit(command.line)} --yes`, pass);
      const isCut = !wasCut && pass.cutHost !== undefined;
      if (isCut) await this.machines.mendSsh(pass.cutHost!);
      // The last step may have been faster than the kill.
      if (status === 0 || /^\[(\d+)\/\1\] done/m.test(output)) {
        const cut = pass.cutHost ?? "no host";
        return console.log(`ended after ${pass.killedAfter.size} kills; SSH was lost to ${cut}`);
      }
      assert(status === null || (isCut && status === 1) || LOCKED.test(output), "it has failed");
    }
    assert.fail("the procedure does not end");
  }

  #disturb(line: string, pass: Pass): Promise<Outcome> {
    const titles: string[] = [];
    let isOver = false;
    const onLine = async (text: string, pid: number) => {
      const [, number, count, title] = STEP.exec(text) ?? [];
      if (title === undefined || isOver) return;
      pass.stepCount ??= Number(count);
      if (!STEP_END.test(title)) {
        titles.push(title);
        const host = this.machines.running.find((each) => title.includes(`${this.nameOf(each)}:`));
        const isMiddle = pass.killedAfter.size >= Math.floor(pass.stepCount / 3);
        if (host === undefined || !isMiddle || pass.cutHost !== undefined) return;
        isOver = true;
        pass.cutHost = host;
        signal(pid, "SIGSTOP");
        await this.machines.cutSsh(host);
        return signal(pid, "SIGCONT");
      }
      const step = `${titles.at(-1)} ${titles.filter((each) => each === titles.at(-1)).length}`;
      if (number === count || pass.killedAfter.has(step)) return;
      isOver = true;
      pass.killedAfter.add(step);
      signal(pid, "SIGKILL");
    };
    return this.start(line, onLine).ended;
  }

  /** Fails if a running node fails a command or a login meanwhile, or if a write is lost. */
  async planned(work: () => Promise<unknown>): Promise<void> {
    await this.load.expectProgress();
    this.load.takeFailures();
    await work();
    await this.expectWhole();
    assert.deepEqual(this.load.takeFailures(), []);
  }

  /** The check passes, and each node has all acknowledged writes. */
  async expectWhole(): Promise<void> {
    await this.run("dkv cluster check --folder dkv-cluster --wait 5m");
    await this.load.expectProgress();
    await this.load.expectAllWrites();
  }

  async expectNothingToDo(): Promise<void> {
    assert.match(await this.run("dkv cluster apply --yes"), /Nothing to do/);
  }

  async findPrimary(): Promise<string> {
    const status = await this.run("dkv cluster status --folder dkv-cluster");
    const [, name] = /(\S+):6379 +primary/.exec(status)!;
    return this.machines.running.find((host) => this.nameOf(host) === name)!;
  }

  cli(words: string, folder = "dkv-cluster"): Promise<string> {
    return this.run(`dkv cli --folder ${folder} ${words}`);
  }

  /** Changes a file of a machine's folder. */
  edit(host: string, name: string, change: (text: string) => string): void {
    const path = join(this.operator.settings, this.nameOf(host), name);
    fs.writeFileSync(path, change(fs.readFileSync(path, "utf8")));
  }

  /** A journal has the lines of sudo and sshd, too. It ends with its machine. */
  async expectDiscreetJournals(hosts = this.machines.running): Promise<void> {
    for (const host of hosts) {
      const journal = await this.machines.run(host, "journalctl --all --output export");
      assert.match(journal, /SYSLOG_IDENTIFIER=sshd/);
      this.#expectNoSecret(journal, `the journal of ${host}`);
    }
  }

  async kill(hosts: readonly string[]): Promise<void> {
    await this.expectDiscreetJournals([...hosts]);
    await this.machines.kill(hosts);
  }

  /** Secrets that the folders once had still count. */
  #expectNoSecret(text: string, place: string): void {
    const files = new Bun.Glob("**");
    for (const path of files.scanSync({ cwd: this.operator.folder, absolute: true, dot: true }))
      for (const secret of secretsIn(path)) this.#secrets.add(secret);
    assert(this.#secrets.size > 0, "the folder has no secrets");
    for (const secret of this.#secrets) assert(!text.includes(secret), `${place} has a secret`);
  }
}

function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}
