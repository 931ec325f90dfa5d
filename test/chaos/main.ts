/**
 * `npm run chaos -- --minutes 10`, `--moves 50` or `--counters 500`: real processes in network namespaces, real faults, real clients, and a
 * judgement on what the clients saw. When something was wrong the seed, the histories of the keys and the nodes' logs are
 * named.
 */

import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Command, Option } from "commander";
import { SLOT_HASHES, type SlotHash } from "../../src/base/slots/slot.ts";
import type { ClusterMode } from "../../src/cluster/current-topology.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import { Campaign, type CampaignOptions, faultsFor } from "./campaign.ts";
import { runCounters } from "./counter-run.ts";
import { HEALED_FAULTS } from "./disk-faults.ts";
import { runIsolated, whyNotIsolated } from "./isolation.ts";
import { summarize, textOf } from "./report.ts";
import { TARGETS, type TargetName } from "./target.ts";
import type { Verdict } from "./verdict.ts";

const COMPLAINTS_SHOWN = 3;
const COLUMNS = 200;

const values = new Command("npm run chaos --")
  .description(
    "Real processes, real faults, real clients, and a judgement on what the clients saw.",
  )
  .option("--minutes <n>", "how long faults come", "2")
  .option("--moves <n>", "instead: slots move all the time, until n moves have been interrupted")
  .option(
    "--counters <n>",
    "instead: counters by WATCH and EXEC, and job queues, during n handovers, pauses and moves",
  )
  .option("--target <name>", TARGETS.join(" or "), "dkv")
  .addOption(
    new Option("--mode <name>", "plain: one set, several databases, transactions over many keys")
      .choices(["sharded", "plain"])
      .default("sharded"),
  )
  .addOption(
    new Option("--slot-hash <name>", "cluster-slot-hash of dkv")
      .choices(SLOT_HASHES)
      .default("crc32"),
  )
  .option("--spread", "the sets share machines, and spread their primaries over them", false)
  .option(
    "--announce-primary",
    "plain: cluster-announce-role primary, and GLIDE at any node",
    false,
  )
  .option("--upgrade-from <program>", "nodes begin with this dkv, and are upgraded one by one")
  .option("--tls", "the links between dkv's nodes have TLS", false)
  .option("--seed <n>", "of the choice of faults and commands", `${Date.now() % 1_000_000}`)
  .option("--sets <n>", "replica sets (default: 3; plain: 1)")
  .option("--nodes <n>", "of each set, its writer included (default: 3; redis: 2)")
  .option("--quorum <n>", "write quorum", "2")
  .option("--zookeepers <n>", "1 or 3", "3")
  .option("--rate <n>", "commands a second", "300")
  .option("--faults <names>", "only these, with commas")
  .option("--overlap <share>", "of the faults that begin while another one lasts", "0.25")
  .option("--messages", "clients also publish, subscribe and cache at every node", false)
  .option("--users", "users are made and deleted, and no node may admit a deleted one", false)
  .option("--gateway", "clients also write through a gateway, and get no unknown outcome", false)
  .option("--feed", "in place of clients, a redis-server writes, and dkv follows it", false)
  .option("--backup", "in the end all disks are wiped, and the backup must have every write", false)
  .option("--no-long-units", "no long scripts or wide units: on a busy machine they stop writers")
  .option("--once", "each fault once", false)
  .option("--json <file>", "the report, for programs")
  .option("--directory <path>", "where logs and histories go")
  .option("--keep", "keep them, whatever comes of it", false)
  .addOption(new Option("--isolated").default(false).hideHelp())
  .addHelpText("after", "\nExits with 0: nothing was wrong; 1: something was; 2: it cannot run.")
  .parse()
  .opts<{
    readonly minutes: string;
    readonly moves?: string;
    readonly counters?: string;
    readonly target: string;
    readonly seed: string;
    readonly mode: ClusterMode;
    readonly slotHash: SlotHash;
    readonly sets?: string;
    readonly nodes?: string;
    readonly quorum: string;
    readonly zookeepers: string;
    readonly rate: string;
    readonly faults?: string;
    readonly overlap: string;
    readonly announcePrimary: boolean;
    readonly spread: boolean;
    readonly upgradeFrom?: string;
    readonly tls: boolean;
    readonly once: boolean;
    readonly longUnits: boolean;
    readonly messages: boolean;
    readonly users: boolean;
    readonly gateway: boolean;
    readonly feed: boolean;
    readonly backup: boolean;
    readonly json?: string;
    readonly directory?: string;
    readonly keep: boolean;
    readonly isolated: boolean;
  }>();

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

function refuse(why: string): never {
  process.stderr.write(`chaos cannot run: ${why}\n`);
  process.exit(2);
}

function targetOf(name: string): TargetName {
  const target = TARGETS.find((known) => known === name);
  return target ?? refuse(`no target ${name}; there are ${TARGETS.join(", ")}`);
}

function whyNot(target: TargetName): string {
  const needsRedis = target === "redis" || values.feed;
  if (needsRedis && Bun.which("redis-server") === null) return "no redis-server";
  return (target === "dkv" ? whyNoZookeeper() : "") || whyNotIsolated();
}

function optionsOf(target: TargetName, directory: string): CampaignOptions {
  const moves = values.moves === undefined ? undefined : Number(values.moves);
  if (moves !== undefined && target !== "dkv") refuse(`slots of ${target} are not moved`);
  if (values.users && target !== "dkv") refuse(`each node of ${target} has its own users`);
  if (values.tls && target !== "dkv") refuse(`--tls is for dkv, not for ${target}`);
  const known = faultsFor(target, moves !== undefined, say).filter(
    (name) => values.upgradeFrom === undefined || !HEALED_FAULTS.includes(name),
  );
  const faults = values.faults?.split(",") ?? known;
  const strange = faults.filter((name) => !known.includes(name));
  if (strange.length > 0) refuse(`no fault ${strange.join()}; there are ${known.join(", ")}`);
  return {
    ...{ target, directory, faults, say },
    seed: Number(values.seed),
    minutes: Number(values.minutes),
    moves,
    mode: values.mode,
    slotHash: values.slotHash,
    hasTls: values.tls,
    announcesPrimary: values.announcePrimary,
    spreadsPrimaries: values.spread,
    oldProgram: values.upgradeFrom && resolve(values.upgradeFrom),
    sets: Number(values.sets ?? (values.mode === "plain" ? 1 : 3)),
    nodesPerSet: Number(values.nodes ?? (target === "dkv" ? 3 : 2)),
    writeQuorum: Number(values.quorum),
    coordinators: values.zookeepers === "1" ? 1 : 3,
    rate: Number(values.rate),
    once: values.once,
    hasMessages: values.messages,
    hasUsers: values.users,
    hasLongUnits: values.longUnits && target === "dkv" && !values.feed,
    hasGateway: values.gateway,
    hasFeed: values.feed,
    hasBackup: values.backup,
    overlap: moves === undefined ? Number(values.overlap) : 0,
    // A control is there to be counted; of what must not happen the first time is the one to look at.
    goesOn: target === "redis",
  };
}

function complain(verdict: Verdict, failures: readonly string[], directory: string): void {
  verdict.complaints.forEach(({ key, text, history }, index) => {
    const whole = `${text}\n${history}\n`;
    writeFileSync(join(directory, `${key.replaceAll(/\W+/g, "-")}.history`), `${key}: ${whole}`);
    if (index >= COMPLAINTS_SHOWN) return;
    const lines = (index === 0 ? whole : text).split("\n").map((line) => line.slice(0, COLUMNS));
    say(`\n${key}: ${lines.join("\n")}`);
  });
  for (const { key, text } of verdict.complaints.slice(0, COMPLAINTS_SHOWN))
    say(`wrong: ${key}: ${text.split("\n", 2).join(" ").slice(0, COLUMNS)}`);
  for (const failure of failures) say(`failure: ${failure}`);
}

async function runInside(target: TargetName, directory: string): Promise<number> {
  const options = optionsOf(target, directory);
  say(`seed ${options.seed}, logs in ${directory}`);
  const result = await new Campaign(options).run();
  const report = summarize(options, result);
  const failed = result.history.failed.map((record) => `${JSON.stringify(record)}\n`);
  writeFileSync(join(directory, "failed-operations.jsonl"), failed.join(""));
  say(textOf(report));
  // Last, since a CI may keep only the end of the output.
  complain(result.verdict, report.failures, directory);
  if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify(report, null, 2)}\n`);
  return result.verdict.complaints.length + report.failures.length === 0 ? 0 : 1;
}

async function runOutside(target: TargetName): Promise<number> {
  const why = whyNot(target);
  if (why !== "") refuse(why);
  const directory = values.directory ?? mkdtempSync(join(tmpdir(), "dkv-chaos-"));
  mkdirSync(directory, { recursive: true });
  if (readdirSync(directory).length > 0) refuse(`${directory} is not empty`);
  const inner = ["--isolated", "--directory", directory, "--seed", values.seed];
  const code = await runIsolated([
    ...[process.execPath, import.meta.filename],
    ...process.argv.slice(2),
    ...inner,
  ]);
  if (code === 0 && !values.keep) rmSync(directory, { recursive: true, force: true });
  else if (existsSync(directory))
    say(`seed ${values.seed}: logs and histories are in ${directory}`);
  return code;
}

/** Needs no network of its own: nothing is cut off. */
async function countDuring(disturbances: number): Promise<number> {
  const why = whyNoZookeeper();
  if (why !== "") refuse(why);
  const seed = Number(values.seed);
  say(`seed ${seed}`);
  const report = await runCounters({
    seed,
    disturbances,
    clientsPerNode: 4,
    slotHash: values.slotHash,
    hasTls: values.tls,
    say,
  });
  const text = JSON.stringify(report, null, 2);
  say(text);
  if (values.json !== undefined) writeFileSync(values.json, `${text}\n`);
  return report.wrong.length + report.queueFaults.length === 0 ? 0 : 1;
}

function checkUpgrade(program: string): void {
  const isOther = (values.moves ?? values.counters) !== undefined || values.target !== "dkv";
  if (isOther || values.announcePrimary)
    refuse("with --upgrade-from, leave out --moves, --counters, --target and --announce-primary");
  if (Bun.which(resolve(program)) === null)
    refuse(`${program} is no program: name the dist/dkv of an earlier release`);
}

function checkGateway(): void {
  const isOther = (values.moves ?? values.counters ?? values.upgradeFrom) !== undefined;
  if (isOther || values.feed || values.target !== "dkv")
    refuse("with --gateway, leave out --moves, --counters, --upgrade-from, --feed and --target");
}

async function run(): Promise<number> {
  if (values.upgradeFrom !== undefined) checkUpgrade(values.upgradeFrom);
  if (values.announcePrimary && values.mode !== "plain")
    refuse("--announce-primary is for a plain cluster: add --mode plain");
  const isOfSets = (values.moves ?? values.counters) !== undefined || (values.sets ?? "1") !== "1";
  if (values.mode === "plain" && (isOfSets || values.target !== "dkv"))
    refuse("--mode plain is one set of dkv: leave out --sets, --moves, --counters and --target");
  const hasOwnClients = (values.moves ?? values.counters) !== undefined || values.messages;
  if (values.feed && (hasOwnClients || values.target !== "dkv"))
    refuse("a fed dkv takes no writes: leave out --moves, --counters, --messages and --target");
  if (values.backup && (values.feed || values.counters !== undefined || values.target !== "dkv"))
    refuse("--backup checks the clients' keys in dkv: leave out --feed, --counters and --target");
  if (values.gateway) checkGateway();
  if (values.counters !== undefined) return await countDuring(Number(values.counters));
  const target = targetOf(values.target);
  return values.isolated ? await runInside(target, values.directory!) : await runOutside(target);
}

const code = await run();
// Exiting would cut off what a pipe has not taken yet.
await new Promise((done) => process.stdout.write("", done));
process.exit(code);
