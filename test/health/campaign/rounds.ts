/**
 * The rounds of the campaign.
 *
 *     faults ─► check ─► if it passes: a machine is lost, writes, a quorum, SAVE, a restore ─► remedies ─► check --wait
 *
 * `check` is wrong if it passes and one of those steps fails, or if it does not pass with only harmless faults, or none.
 */
import * as fs from "node:fs";
import { readFileSync } from "node:fs";
import { holdsWithin } from "../../../scripts/start/waiting.ts";
import { SystemClock } from "../../../src/base/clock.ts";
import { decodeReply, itemsOf } from "../../../src/tools/client/reply-value.ts";
import { RespClient } from "../../../src/tools/client/resp-client.ts";
import type { SimRandom } from "../../sim/random.ts";
import { DKV } from "../../support/dkv-program.ts";
import { startServer } from "../../support/server-process.ts";
import { askWord } from "../../support/zookeeper.ts";
import { HARMFUL, HARMLESS, type SiteFault } from "./faults.ts";
import type { Site, SiteMachine } from "./site.ts";

const HARMLESS_SHARE = 0.4;
const SECOND_FAULT_SHARE = 0.4;
const BEFORE_CHECK_MS_MAX = 3000;
const STEP_MS_MAX = 60_000;
/** Some values need several packets. */
const VALUE_BYTES = [10, 10, 10, 2000, 70_000];

export interface RoundResult {
  readonly faults: readonly { readonly name: string; readonly place: string }[];
  readonly status: number;
  /** The names of the findings that have failed the check. */
  readonly findings: readonly string[];
  /** The machine that was lost; empty if `check` has not passed. */
  readonly lost: string;
  readonly wrong: readonly string[];
  readonly isHealed: boolean;
}

interface CheckAnswer {
  readonly findings: readonly { readonly name: string; readonly failsCheck: boolean }[];
  readonly objections: readonly string[];
}

const oneLine = (text: string) => text.trim().replace(/\s*\n\s*/g, " | ");

/** Returns the harmless faults first: they may start a service again, which would end a harmful one. */
export function drawFaults(random: SimRandom): SiteFault[] {
  const all = [...HARMLESS, ...HARMFUL];
  const isHarmless = random.chance(HARMLESS_SHARE);
  const drawn = [random.pick(isHarmless ? HARMLESS : HARMFUL)];
  if (random.chance(SECOND_FAULT_SHARE)) drawn.push(random.pick(isHarmless ? HARMLESS : all));
  return all.filter((fault) => drawn.includes(fault));
}

export class Rounds {
  readonly #site: Site;
  readonly #acknowledged = new Map<string, string>();

  constructor(site: Site) {
    this.#site = site;
  }

  /** Makes the repository of another server, with the same key, for the fault that swaps the mount. */
  async makeForeignRepository(): Promise<void> {
    const { work, keyFile } = this.#site;
    fs.mkdirSync(`${work}/foreign`);
    const flags = ["--backup-to", `${work}/foreign/main`, "--backup-key-file", keyFile];
    await this.#withServer(flags, async (client) => {
      await client.request(["SET", "foreign", "1"], STEP_MS_MAX);
      const reply = decodeReply(await client.request(["SAVE"], STEP_MS_MAX));
      if (reply !== "OK") throw new Error(`the other server has no backup: ${reply}`);
    });
  }

  async run(faults: readonly SiteFault[], random: SimRandom): Promise<RoundResult> {
    const site = this.#site;
    const { machines } = site;
    const wrong = await this.#write(machines, "before the faults");
    const isHarmless = faults.every((fault) => HARMLESS.includes(fault));
    const made = [];
    for (const fault of faults) made.push(await this.#make(fault, random));
    const victim = random.pick(machines);
    await Bun.sleep(random.between(0, BEFORE_CHECK_MS_MAX));

    const { status, stdout, stderr } = await site.check(
      "--json",
      ...(isHarmless ? ["--wait", "1m"] : []),
    );
    const answer = stdout === "" ? undefined : (JSON.parse(stdout) as CheckAnswer);
    const failing = answer?.findings.filter(({ failsCheck }) => failsCheck).map(({ name }) => name);
    const findings = new Set([
      ...(failing ?? []),
      ...(answer?.objections.length ? ["objection"] : []),
    ]);
    if (status === 0) wrong.push(...(await this.#lose(victim)));
    else if (isHarmless || answer === undefined)
      wrong.push(`no pass, or no verdict: ${oneLine(stderr.slice(-600))}`);

    for (const { remedy } of made.toReversed()) await remedy();
    for (const machine of machines) machine.powerOn();
    const healed = await site.check("--wait", "3m");
    if (healed.status !== 0) wrong.push(`no pass after the remedies: ${oneLine(healed.stdout)}`);
    const lost = status === 0 ? victim.name : "";
    return {
      faults: made,
      status,
      findings: [...findings],
      lost,
      wrong,
      isHealed: healed.status === 0,
    };
  }

  async #make(fault: SiteFault, random: SimRandom) {
    const site = this.#site;
    const machine = random.pick(site.machines);
    const other = random.pick(site.machines.filter((each) => each !== machine));
    const label = async (it: SiteMachine) =>
      itemsOf(await it.ask("ROLE"))[0] === "master" ? `${it.name} (primary)` : it.name;
    const place = (
      await Promise.all((fault.isOfLink ? [machine, other] : [machine]).map(label))
    ).join(" to ");
    return { name: fault.name, place, remedy: await fault.make({ site, machine, other }) };
  }

  /** Returns what has failed. */
  async #lose(victim: SiteMachine): Promise<string[]> {
    const others = this.#site.machines.filter((each) => each !== victim);
    const before = await this.#write(this.#site.machines, "after the check");
    await victim.powerOff();
    const failed = [...before, ...(await this.#write(others, `without ${victim.name}`))];
    if (failed.length > 0) return failed;
    if (!(await holdsWithin(STEP_MS_MAX, () => this.#hasQuorum(others))))
      return [`ZooKeeper has no quorum without ${victim.name}`];
    const refusal = await this.#untilOk(others, ["SAVE"]);
    return refusal === undefined
      ? await this.#restore()
      : [`no SAVE without ${victim.name}: ${refusal}`];
  }

  /** A primary that has survived writes without ZooKeeper, so the writes do not show this. */
  async #hasQuorum(machines: readonly SiteMachine[]): Promise<boolean> {
    const ask = ({ name, disk }: SiteMachine) => {
      const read = (file: string) => readFileSync(`${disk}/etc/${file}`, "utf8");
      const certificate = {
        cert: read("node.pem"),
        key: read("node.key"),
        authorityFile: `${disk}/etc/ca.pem`,
      };
      const clientAddress = this.#site.network.addressOf(name);
      return askWord({ clientAddress, clientPort: 2181, certificate, name }, "srvr");
    };
    const answers = (await Promise.all(machines.map(ask))).join();
    return /Mode: leader/.test(answers) && /Mode: follower/.test(answers);
  }

  /** Sends the command to each machine in turn. Returns the last replies if none was OK in time. */
  async #untilOk(machines: readonly SiteMachine[], words: string[]): Promise<string | undefined> {
    const replies = new Map<string, unknown>();
    const isOk = async () => {
      for (const machine of machines) {
        replies.set(machine.name, await machine.ask(...words));
        if (replies.get(machine.name) === "OK") return true;
      }
      return false;
    };
    return (await holdsWithin(STEP_MS_MAX, isOk)) ? undefined : [...replies].join("; ");
  }

  async #write(machines: readonly SiteMachine[], when: string): Promise<string[]> {
    for (const bytes of VALUE_BYTES) {
      const key = `key:${this.#acknowledged.size}`;
      const value = crypto.randomUUID().padEnd(bytes, key);
      const refusal = await this.#untilOk(machines, ["SET", key, value]);
      if (refusal !== undefined) return [`no write ${when}: ${refusal}`];
      this.#acknowledged.set(key, value);
    }
    return [];
  }

  async #restore(): Promise<string[]> {
    const { work, keyFile } = this.#site;
    const directory = `${work}/restored`;
    fs.rmSync(directory, { recursive: true, force: true });
    const flags = ["--key-file", keyFile, "--dir", directory];
    const { status, stderr } = await this.#site.tool("restore", `${work}/shared/main`, ...flags);
    if (status !== 0) return [`no restore: ${oneLine(stderr)}`];
    const keys = [...this.#acknowledged.keys()];
    const values = await this.#withServer(
      ["--dir", directory, "--cluster-slot-hash", "crc16"],
      async (client) => itemsOf(decodeReply(await client.request(["MGET", ...keys], STEP_MS_MAX))),
    );
    const lacking = keys.filter((key, at) => values[at] !== this.#acknowledged.get(key));
    return lacking.length === 0
      ? []
      : [`the restore lacks ${lacking.length} of ${keys.length} writes`];
  }

  async #withServer<T>(
    flags: readonly string[],
    action: (client: RespClient) => Promise<T>,
  ): Promise<T> {
    const small = ["--maxmemory", "256mb", "--engine-warm-up-ms", "0"];
    const server = await startServer((port, directory) => [
      ...[...DKV, "--port", `${port}`, "--dir", directory],
      ...[...small, ...flags],
    ]);
    const address = { host: "127.0.0.1", port: server.port };
    const client = await RespClient.open(address, { clock: new SystemClock(), password: "" });
    try {
      return await action(client);
    } finally {
      client.close();
      await server.stop();
    }
  }
}
