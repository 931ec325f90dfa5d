/** A folder of `cluster init` on disk, with a modelled world for it. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LocalSystem } from "../../../src/base/process/local-system.ts";
import { chooseProcedure } from "../../../src/tools/apply/apply-command.ts";
import { withDirective } from "../../../src/tools/apply/folder/settings-text.ts";
import type { ApplyFlags, Procedure, RunFlags } from "../../../src/tools/apply/procedure.ts";
import { runProcedure } from "../../../src/tools/apply/run-procedure.ts";
import { initCluster } from "../../../src/tools/setup/init-cluster.ts";
import type { SetupPlan } from "../../../src/tools/setup/machine-files.ts";
import { ToolError } from "../../../src/tools/tool-error.ts";
import { emptyWorld, tick, type World } from "./model.ts";
import { type Disturbance, KilledError, type ModelProgram, ModelSite } from "./model-site.ts";
import { writePackage } from "./packages.ts";

export const HOSTS = ["db1", "db2", "db3"];
export const LATER_HOSTS = ["db4", "db5", "db6"];
export const APP_HOSTS = ["app1", "app2"];
export const OLD = "0.14.0";
export const NEW = "0.15.0";
const WAIT_MS = 30_000;

let scratch: string | undefined;

function scratchPath(name: string): string {
  scratch ??= fs.mkdtempSync(join(tmpdir(), "dkv-apply-"));
  return join(scratch, name);
}

/** For afterAll. */
export function removeBenches(): void {
  if (scratch !== undefined) fs.rmSync(scratch, { recursive: true });
  scratch = undefined;
}

export function packageOf(version: string): string {
  const path = scratchPath(`${version}.deb`);
  return fs.existsSync(path) ? path : writePackage(path, version);
}

export interface Outcome {
  /** Undefined if the run was killed. */
  readonly exitCode: number | undefined;
  /** All that it has printed, the error too. */
  readonly text: string;
  readonly site: ModelSite;
}

/** `isInClear`: as a folder of 0.14.0 without --tls. */
export type BenchPlan = Partial<SetupPlan> & { readonly isInClear?: boolean };

export class Bench {
  readonly path = join(fs.mkdtempSync(scratchPath("bench-")), "dkv-cluster");
  world: World = emptyWorld([...HOSTS, ...LATER_HOSTS, ...APP_HOSTS]);
  programs: readonly ModelProgram[] = [];
  /** To the question before a plan runs. */
  answer = true;

  /** The machines are empty. */
  static afterInit(plan: BenchPlan = {}): Bench {
    const bench = new Bench();
    initCluster(
      { hosts: HOSTS, out: bench.path, backupTo: "/var/backups/dkv/main", ...plan },
      new LocalSystem(),
    );
    if (plan.isInClear === true) bench.#removeTls();
    return bench;
  }

  static async serving(version = NEW, plan: BenchPlan = {}): Promise<Bench> {
    const bench = Bench.afterInit(plan);
    const { exitCode, text } = await bench.apply({ package: packageOf(version) });
    if (exitCode !== 0) throw new Error(text);
    bench.world.begun.fill("earlier");
    return bench;
  }

  #removeTls(): void {
    const filesLike = (pattern: string) => [...new Bun.Glob(pattern).scanSync(this.path)];
    for (const file of filesLike("**/{*.pem,ca.key,node.key}")) fs.rmSync(join(this.path, file));
    for (const file of filesLike("*/{*.conf,zoo.cfg}"))
      this.edit(file, (text) =>
        text
          .replace(/^(tls-|zookeeper-tls|ssl|serverCnxnFactory|client\.).*\n/gm, "")
          .replace("secureClientPort", "clientPort"),
      );
  }

  copy(): Bench {
    const copy = new Bench();
    fs.cpSync(this.path, copy.path, { recursive: true });
    return Object.assign(copy, { world: structuredClone(this.world), programs: this.programs });
  }

  edit(file: string, change: (text: string) => string | Buffer): void {
    const path = join(this.path, file);
    fs.writeFileSync(path, change(fs.readFileSync(path, "utf8")));
  }

  set(directive: string, value: string, hosts = HOSTS): void {
    for (const host of hosts)
      this.edit(`${host}/dkv.conf`, (text) => withDirective(text, directive, value));
  }

  pass(ticks: number): void {
    for (let count = 0; count < ticks; count++) tick(this.world);
  }

  async run<Flags extends RunFlags>(
    procedure: Procedure<Flags>,
    flags: Partial<Flags>,
    site = new ModelSite(this.world, this.programs),
  ): Promise<Outcome> {
    site.answer &&= this.answer;
    try {
      await runProcedure(procedure, this.path, { wait: WAIT_MS, ...flags } as Flags, site);
      return { exitCode: 0, text: site.lines.join("\n"), site };
    } catch (error) {
      if (error instanceof KilledError)
        return { exitCode: undefined, text: site.lines.join("\n"), site };
      if (!(error instanceof ToolError)) throw error;
      return {
        exitCode: error.exitCode,
        text: [...site.lines, error.message, error.hint].join("\n"),
        site,
      };
    }
  }

  apply(
    flags: Partial<ApplyFlags> = {},
    disturbance: Disturbance = {},
    procedure: Procedure<ApplyFlags> = chooseProcedure({ wait: WAIT_MS, ...flags }),
  ): Promise<Outcome> {
    const site = new ModelSite(this.world, this.programs, disturbance);
    return this.run(procedure, flags, site);
  }
}
