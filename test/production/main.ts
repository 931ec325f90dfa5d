/**
 * Runs the commands of docs/production.md with dist/dkv.deb on three machines (machines.ts). While a client writes, the
 * primary's machine is lost and replaced, the package is upgraded and purged, and all machines are killed and booted.
 * Then a FLUSHALL is undone, password and CA change, two machines are lost and then all, and the cluster grows to six.
 * Every acknowledged write has to be on each node, and in the backup.
 *
 *     --script FILE         runs this bash file in place of the page; script.ts has its commands
 *     --program FILE        a built dkv to pack, in place of dist/dkv
 *     --package FILE        a package in place of that; the operator runs its dkv
 *     --tls                 the page's commands for TLS
 *     --addresses           addresses in place of the names
 *     --zookeeper FOLDER    a release of ZooKeeper for /opt/zookeeper; otherwise Debian's runs
 */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { parseArgs } from "node:util";
import { $ } from "bun";
import { Redis } from "ioredis";
import { runIsolated, whyNotIsolated } from "../chaos/isolation.ts";
import { Packages } from "../workers/packages.ts";
import { HOSTS, LATER_HOSTS, Machines, unpackTools } from "./machines.ts";
import { Operator } from "./operator.ts";
import { runScript } from "./script.ts";

const ROOT = join(import.meta.dirname, "..", "..");
const packages = new Packages(join(ROOT, "data/workers"));
const STEP_MS_MAX = 300_000;
const END = "end of the step";
const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    script: { type: "string" },
    program: { type: "string" },
    package: { type: "string" },
    tls: { type: "boolean" },
    addresses: { type: "boolean" },
    zookeeper: { type: "string" },
  },
});

const BUILT = resolve(flags.package ?? flags.program ?? join(ROOT, "dist/dkv"));

/** Returns the blocks of commands below a heading. A comment becomes a check of its line's output. */
function blocksOf(heading: string): string[] {
  const page = fs.readFileSync(join(ROOT, "docs/production.md"), "utf8");
  const section = page.split("\n## ").find((each) => each.startsWith(heading))!;
  return [...section.matchAll(/```sh\n(.*?)```/gs)].map(([, block]) =>
    block!.replace(/ +# (.+)$/gm, " | grep -F '$1'"),
  );
}

/** Starts the operator's bash. Returns a function that runs commands in it, and returns their output. */
function openShell(folder: string, machines: Machines): (commands: string) => Promise<string> {
  const env = { PATH: `/usr/sbin:/usr/bin`, HOME: folder };
  const shell = Bun.spawn(["bash", "-e"], { cwd: folder, env, stdin: "pipe" });
  const reader = createInterface(Readable.from(shell.stdout));
  const lines = reader[Symbol.asyncIterator]();
  const nameOf = (host: string) => (flags.addresses ? machines.network.addressOf(host) : host);
  return async (commands) => {
    console.log(`\n$ ${commands.trim()}`);
    const limit = setTimeout(() => reader.close(), STEP_MS_MAX);
    // `bash -e` overlooks a failure within an && list.
    await shell.stdin.write(`${commands.replace(/\bdb\d\b/g, nameOf)}\n[ $? = 0 ]; echo ${END}\n`);
    let output = "";
    for (let line = await lines.next(); line.value !== END; line = await lines.next()) {
      assert(!line.done, "the step has failed, or taken too long");
      console.log(line.value);
      output += `${line.value}\n`;
    }
    clearTimeout(limit);
    return output.trim();
  };
}

/** A client that finds the primary by Sentinel, and adds one number after the other to a set. */
class Load {
  readonly acknowledged: string[] = [];
  readonly #client: Redis;
  readonly #ended: Promise<void>;
  #isStopping = false;

  constructor(settings: string, hosts: readonly string[]) {
    const password = fs.readFileSync(join(settings, "password"), "utf8").trim();
    const tls = flags.tls ? { ca: fs.readFileSync(join(settings, "ca.pem")) } : undefined;
    this.#client = new Redis({
      sentinels: hosts.map((host) => ({ host, port: 26_379 })),
      name: "mymaster",
      password,
      sentinelPassword: password,
      commandTimeout: 5000,
      ...(tls && { tls, sentinelTLS: tls, enableTLSForSentinelMode: true }),
    }).on("error", () => undefined);
    this.#ended = this.#write();
  }

  async #write(): Promise<void> {
    for (let number = 0; !this.#isStopping; number++) {
      const reply = await this.#client.sadd("written", number).catch(() => undefined);
      if (reply !== undefined) this.acknowledged.push(`${number}`);
      await Bun.sleep(25);
    }
  }

  async expectProgress(): Promise<void> {
    const wanted = this.acknowledged.length + 50;
    const endMs = Date.now() + STEP_MS_MAX;
    while (this.acknowledged.length < wanted) {
      assert(Date.now() < endMs, "no write is acknowledged");
      await Bun.sleep(100);
    }
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#ended;
    this.#client.disconnect();
  }
}

async function changeAuthority(run: ReturnType<typeof openShell>): Promise<void> {
  for (const block of blocksOf("Certificates"))
    await run(flags.addresses ? block.replace("DNS:$1", () => "IP:$1") : block);
  assert.match(await run(`dkv cli \${AT/ca.pem/old.pem} PING 2>&1 || true`), /certificate/);
  for (const host of HOSTS) await run(`ssh ${host} cat /etc/dkv/ca.pem | cmp dkv-cluster/new.pem`);
  // Open links outlive a certificate, so only new ones show that the nodes trust each other.
  await run(blocksOf("3.")[0]!);
}

async function checkBalancer(run: ReturnType<typeof openShell>): Promise<void> {
  const nodes = HOSTS.map((host, at) => `NODE_${at}=${host}:6379`).join(" ");
  const tls = flags.tls ? "TLS_CA=dkv-cluster/ca.pem" : "";
  await run(`LISTEN=127.0.0.1:6380 ${nodes} ${tls} PASSWORD=$DKV_CLI_AUTH \\
  LD_LIBRARY_PATH='${packages.environment().LD_LIBRARY_PATH}' '${packages.haproxy}' -f '${ROOT}/docker/haproxy.cfg' &
sleep 5`);
  // Without its checks, HAProxy would take the nodes in turn.
  for (const _ of HOSTS)
    assert.match(await run(`dkv cli \${AT/db1,db2,db3/127.0.0.1} -p 6380 ROLE`), /^master/);
  await run("kill $!");
}

async function grow(run: ReturnType<typeof openShell>, machines: Machines): Promise<void> {
  await machines.boot(LATER_HOSTS);
  for (const block of blocksOf("More machines")) await run(block);
  if (flags.tls) {
    const keys = await run("sha256sum dkv-cluster/*/node.key | cut -c-64 | sort -u | wc -l");
    assert.equal(Number(keys), HOSTS.length + LATER_HOSTS.length);
    await run("renew db4");
  }
  await run("time until dkv cluster status $AT | grep ' 512-1023 .* db4:'; do sleep 2; done");
}

async function followPage(folder: string, machines: Machines): Promise<void> {
  await machines.boot(HOSTS);
  const run = openShell(folder, machines);
  const names = HOSTS.map((host) => (flags.addresses ? machines.network.addressOf(host) : host));
  const findPrimary = async () => {
    const [, name] = /(\S+):6379 +writer/.exec(await run("dkv cluster status $AT"))!;
    return HOSTS[names.indexOf(name!)]!;
  };
  await run(blocksOf("1.")[flags.tls ? 1 : 0]!);
  await run(blocksOf("2.")[0]!);
  await run("ssh db1 'cat /proc/1/comm && /usr/lib/dkv/zookeeper --version && ls -l /etc/dkv*'");
  const load = new Load(join(folder, "dkv-cluster"), names);
  await load.expectProgress();
  const first = await findPrimary();
  await run(blocksOf("3.")[0]!);
  assert.notEqual(await findPrimary(), first);
  await run(blocksOf("4.")[0]!);
  await checkBalancer(run);

  const lost = await findPrimary();
  await machines.erase([lost]);
  await load.expectProgress();
  await machines.boot([lost]);
  await run(blocksOf("Replace")[0]!.replaceAll("db2", lost));
  await run(blocksOf("Upgrade")[0]!);

  // The two that remain include the new machine, for dkv and for ZooKeeper.
  const purged = HOSTS.find((host) => host !== lost)!;
  if ((await findPrimary()) !== purged) await run(`dkv cluster failover $AT ${purged}:6379`);
  await run(`ssh ${purged} 'systemctl stop dkv-zookeeper && dpkg --purge dkv && ! pgrep -u dkv'`);
  await run(`ssh ${purged} 'ls /etc/dkv/dkv.conf /var/lib/dkv/data/MEMBER /var/lib/*/myid'`);
  await load.expectProgress();
  await run(`set_up ${purged}; dkv cluster check $AT --wait 5m`);

  await machines.kill(HOSTS);
  await machines.boot(HOSTS);
  await run("dkv cluster check $AT --wait 5m");
  await load.expectProgress();
  await load.stop();

  const expectAllWrites = async (options: string) => {
    await run(`dkv cli ${options} SMEMBERS written > found`);
    const found = new Set(fs.readFileSync(join(folder, "found"), "utf8").split("\n"));
    assert.deepEqual(new Set(load.acknowledged).difference(found), new Set());
  };
  for (const host of HOSTS) await expectAllWrites(`\${AT/db1,db2,db3/${host}}`);

  await run("dkv cli $AT FLUSHALL && dkv cli $AT SET order:1 sent");
  await run(blocksOf("Undo")[0]!);
  await run(blocksOf("Change the password")[0]!);
  assert.equal(await run("dkv cli $AT GET order:1"), "sent");
  await run(`dkv cli $AT ACL SETUSER app on '>old' +ping && dkv cli $AT ACL SETUSER app '>new'
for port in 6379 26379; do for each in old new; do dkv cli $AT -p $port --user app -a $each PING; done; done`);
  if (flags.tls) await changeAuthority(run);
  await machines.replace(HOSTS.slice(1));
  await run(blocksOf("Two machines")[0]!);
  await expectAllWrites("$AT");
  await run(`dkv cli $AT SAVE
dkv restore ${machines.backups}/main --key-file dkv-cluster/backup.key --dir restored
dkv --dir restored --bind 127.0.0.1 --cluster-slot-hash crc16 --requirepass $DKV_CLI_AUTH --daemonize yes`);
  await expectAllWrites("-h 127.0.0.1");
  await machines.replace(HOSTS);
  await run(blocksOf("All machines")[0]!);
  await expectAllWrites("$AT");
  await grow(run, machines);
  await expectAllWrites("$AT");
  console.log(`\npassed: none of ${load.acknowledged.length} acknowledged writes is lost`);
}

/** Fills a new folder with dkv and dkv.deb, from either. An uncompressed package saves seconds on each machine. */
async function prepareBuild(build: string, file: string): Promise<string> {
  fs.mkdirSync(build);
  if (file.endsWith(".deb")) {
    fs.symlinkSync(file, join(build, "dkv.deb"));
    await $`dpkg-deb --extract ${file} ${build}/files`;
    fs.symlinkSync("files/usr/bin/dkv", join(build, "dkv"));
  } else {
    fs.copyFileSync(file, join(build, "dkv"));
    await $`${process.execPath} ${ROOT}/scripts/debian-package.ts ${build}/dkv --uncompressed`;
  }
  return build;
}

async function runInside(folder: string, cgroup: string): Promise<number> {
  const machines = new Machines(folder, cgroup, flags.zookeeper && resolve(flags.zookeeper));
  await machines.prepare();
  const operator = new Operator(machines.home, flags.tls === true);
  operator.useBuild(await prepareBuild(join(folder, "build"), BUILT));
  try {
    if (flags.script === undefined) await followPage(operator.folder, machines);
    else await runScript(resolve(flags.script), machines, operator);
    return 0;
  } catch (error) {
    const logs = "journalctl -q -n 10 -u dkv-zookeeper; journalctl -q -n 25 -u dkv";
    for (const host of machines.running) console.log(await machines.run(host, logs).catch(String));
    console.error(error);
    return 1;
  }
}

/** Makes the folder and the cgroup of the machines, and removes both after their namespaces have ended. */
async function runOutside(): Promise<number> {
  assert.equal(whyNotIsolated(), "");
  assert(fs.existsSync(BUILT), `there is no ${BUILT}: run npm run build first`);
  await unpackTools();
  if (flags.script === undefined) await packages.install(console.log);
  const hierarchy = (await $`findmnt --first-only -n -t cgroup2 -o TARGET`.text()).trim();
  const [, own] = /^0::(.*)$/m.exec(fs.readFileSync("/proc/self/cgroup", "utf8"))!;
  const cgroup = fs.mkdtempSync(join(hierarchy, own!, "dkv-production-"));
  const folder = fs.mkdtempSync(join(tmpdir(), "dkv-production-"));
  try {
    return await runIsolated([...process.argv, folder, cgroup]);
  } finally {
    const events = join(cgroup, "cgroup.events");
    while (fs.readFileSync(events, "utf8").includes("populated 1")) await Bun.sleep(100);
    await $`find ${cgroup} -type d -delete`;
    fs.rmSync(folder, { recursive: true });
  }
}

const isInside = process.pid === 1 && positionals.length === 2;
assert(isInside || positionals.length === 0, "expected only the options in this file's header");
process.exit(await (isInside ? runInside(positionals[0]!, positionals[1]!) : runOutside()));
