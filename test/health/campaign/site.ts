/**
 * Three machines with the files of `dkv cluster init`. Each has its own network, mounts, name and boot id, dkv and a ZooKeeper server.
 *
 *     <work>/db1        a tmpfs, which db1 sees at <work>/disk
 *     <work>/shared     the file server, which each machine mounts at <work>/backups
 *
 * Two name servers run in this process. REQUIRES: it runs in namespaces of its own (isolation.ts).
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { LocalProcess } from "../../../scripts/start/local-process.ts";
import { SystemClock } from "../../../src/base/clock.ts";
import { decodeReply, type ReplyValue } from "../../../src/tools/client/reply-value.ts";
import { RespClient } from "../../../src/tools/client/resp-client.ts";
import { ToolError } from "../../../src/tools/tool-error.ts";
import { LabNetwork, OWN_ADDRESS } from "../../chaos/lab-network.ts";
import { DKV } from "../../support/dkv-program.ts";
import { runProgram, type ToolResult } from "../../support/tool.ts";

const HOSTS = ["db1", "db2", "db3"];
const NAME_SERVERS = [OWN_ADDRESS, OWN_ADDRESS.replace(/1$/, "2")];
const ZOOKEEPER = join(import.meta.dirname, "../../../deploy/debian/zookeeper");
const SMALL_JAVA = "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:-UsePerfData -XX:+UseSerialGC";
/** The longer timeout outlasts the stalls of six servers on two cores. */
const MORE_SETTINGS = "maxmemory 256mb\nengine-warm-up-ms 0\ncluster-writer-timeout 2000\n";
export const DISK_SIZE = "4g";
const ANSWER_MS = 8000;
const TOOL_MS = 300_000;

export type ServiceName = "dkv" | "zookeeper";

export function shell(line: string, under: readonly string[] = []): void {
  const { success, stderr } = Bun.spawnSync([...under, "sh", "-ec", line]);
  if (!success) throw new Error(`${line}: ${stderr}`);
}

export class SiteMachine {
  readonly name: string;
  /** As the campaign sees it. */
  readonly disk: string;
  readonly services: Record<ServiceName, LocalProcess>;
  readonly #site: Site;
  readonly #under: readonly string[];

  static async make(site: Site, name: string): Promise<SiteMachine> {
    const disk = join(site.work, name);
    shell(`mkdir ${disk} ${disk}.boot && mount -t tmpfs -o size=${DISK_SIZE} none ${disk}`);
    const words = [...site.network.under(name), "unshare", "--mount", "--uts"];
    const holder = Bun.spawn([...words, "sh", "-c", "echo; exec sleep infinity"]);
    await holder.stdout.getReader().read();
    return new SiteMachine(site, name, ["nsenter", `--target=${holder.pid}`, "-n", "-m", "-u"]);
  }

  private constructor(site: Site, name: string, under: readonly string[]) {
    const { work } = site;
    const disk = join(work, name);
    this.name = name;
    this.disk = disk;
    this.#site = site;
    this.#under = under;
    this.services = {
      zookeeper: new LocalProcess(`${disk}.zookeeper.log`),
      dkv: new LocalProcess(`${disk}.dkv.log`),
    };
    fs.writeFileSync(`${disk}.hosts`, `127.0.0.1 localhost\n127.0.1.1 ${name}\n`);
    this.#newBoot();
    this.shell(`hostname ${name}; mount --bind ${disk} ${work}/disk; mount --bind ${work}/shared ${site.mount}
      mount --bind ${disk}.hosts /etc/hosts; mount --bind ${disk}.boot /proc/sys/kernel/random`);
    this.#install();
  }

  #install(): void {
    const { disk } = this;
    const { work, mount } = this.#site;
    shell(`cp -r ${work}/dkv-cluster/${this.name} ${disk}/etc; mkdir ${disk}/zookeeper ${disk}/data
      mv ${disk}/etc/myid ${disk}/zookeeper; touch ${disk}/zookeeper/initialize`);
    for (const [file, more] of Object.entries({ "dkv.conf": MORE_SETTINGS, "zoo.cfg": "" })) {
      const text = fs
        .readFileSync(`${disk}/etc/${file}`, "utf8")
        .replaceAll(/\/etc\/dkv(-zookeeper)?\//g, `${work}/disk/etc/`)
        .replace("/var/lib/dkv-zookeeper", `${work}/disk/zookeeper`)
        .replace("/var/lib/dkv", `${work}/disk`)
        .replace("/var/backups/dkv", mount);
      fs.writeFileSync(`${disk}/etc/${file}`, text + more);
    }
  }

  #newBoot(): void {
    fs.writeFileSync(`${this.disk}.boot/boot_id`, `${crypto.randomUUID()}\n`);
  }

  shell(line: string): void {
    shell(line, this.#under);
  }

  /** Starts the services that do not run. */
  start(): void {
    const settings = `${this.#site.work}/disk/etc`;
    const { zookeeper, dkv } = this.services;
    if (!zookeeper.isRunning)
      zookeeper.spawn([...this.#under, "env", SMALL_JAVA, "sh", ZOOKEEPER, `${settings}/zoo.cfg`]);
    if (!dkv.isRunning) dkv.spawn([...this.#under, ...DKV, `${settings}/dkv.conf`]);
  }

  /** The others hear nothing more, not even the end of a connection. */
  async powerOff(): Promise<void> {
    shell(`ip link set v-${this.name} down`);
    await Promise.all(Object.values(this.services).map((service) => service.kill()));
    this.#newBoot();
  }

  powerOn(): void {
    shell(`ip link set v-${this.name} up`);
    this.start();
  }

  /** Returns undefined without an answer. */
  async ask(...words: string[]): Promise<ReplyValue | undefined> {
    const { network, password } = this.#site;
    let client: RespClient | undefined;
    try {
      const address = { host: network.addressOf(this.name), port: 6379 };
      client = await RespClient.open(address, { clock: new SystemClock(), password });
      return decodeReply(await client.request(words, ANSWER_MS));
    } catch (error) {
      if (error instanceof ToolError) return undefined;
      throw error;
    } finally {
      client?.close();
    }
  }
}

export class Site {
  readonly work: string;
  readonly network = new LabNetwork(HOSTS);
  readonly machines: SiteMachine[] = [];
  /** The name servers with these indexes do not answer. */
  readonly deadNameServers = new Set<number>();
  /** The machines get no answer from any name server. The operator does. */
  hasNoNames = false;
  password = "";

  static async start(work: string): Promise<Site> {
    const site = new Site(work);
    for (const at of NAME_SERVERS.keys()) await site.#serveNames(at);
    const flags = ["--out", `${work}/dkv-cluster`, "--backup-to", "/var/backups/dkv/main"];
    const { status, stderr } = await site.tool("cluster", "init", ...HOSTS, ...flags);
    if (status !== 0) throw new Error(stderr);
    site.password = fs.readFileSync(`${work}/dkv-cluster/password`, "utf8").trim();
    for (const host of HOSTS) site.machines.push(await SiteMachine.make(site, host));
    for (const machine of site.machines) machine.start();
    return site;
  }

  private constructor(work: string) {
    this.work = work;
    fs.writeFileSync(
      `${work}/resolv.conf`,
      NAME_SERVERS.map((it) => `nameserver ${it}\n`).join(""),
    );
    shell(`cd ${work}; mkdir disk backups shared; mount -t tmpfs none shared
      mount --bind resolv.conf /etc/resolv.conf; ip addr add ${NAME_SERVERS[1]}/24 dev lab`);
  }

  /** The place of the backup's mount on each machine. */
  get mount(): string {
    return `${this.work}/backups`;
  }

  get keyFile(): string {
    return `${this.work}/dkv-cluster/backup.key`;
  }

  tool(...words: string[]): Promise<ToolResult> {
    const env = { ...process.env, DKV_CLI_AUTH: this.password };
    return runProgram([...DKV, ...words], { env, timeoutMs: TOOL_MS });
  }

  check(...flags: string[]): Promise<ToolResult> {
    return this.tool("cluster", "check", "-h", HOSTS.join(), ...flags);
  }

  async #serveNames(index: number): Promise<void> {
    await Bun.udpSocket({
      hostname: NAME_SERVERS[index]!,
      port: 53,
      socket: {
        data: (socket, query, port, sender) => {
          const isIgnored = this.hasNoNames && !NAME_SERVERS.includes(sender);
          if (!isIgnored && !this.deadNameServers.has(index))
            socket.send(this.#answer(query), port, sender);
        },
        // A machine that has asked may be off by now.
        error: () => undefined,
      },
    });
  }

  /** Answers a question for an A record of a machine (RFC 1035). */
  #answer(query: Buffer): Buffer {
    const questionEnd = query.indexOf(0, 12) + 5;
    const name = query.toString("latin1", 13, 13 + query[12]!).toLowerCase();
    const isKnown = HOSTS.includes(name);
    const hasRecord = isKnown && query[questionEnd - 3] === 1;
    const head = [0x81, isKnown ? 0x80 : 0x83, 0, 1, 0, Number(hasRecord), 0, 0, 0, 0];
    const address = hasRecord ? this.network.addressOf(name).split(".").map(Number) : [];
    const record = hasRecord ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 5, 0, 4, ...address] : [];
    return Buffer.from([
      ...query.subarray(0, 2),
      ...head,
      ...query.subarray(12, questionEnd),
      ...record,
    ]);
  }
}
