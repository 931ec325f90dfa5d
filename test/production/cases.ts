/** For each heading of docs/production.md: the occasion for its commands, and what has to hold after them. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { PREVIOUS_VERSION } from "../support/previous-release.ts";
import type { Lab } from "./lab.ts";
import { HOSTS, LATER_HOSTS, STAGING_HOSTS } from "./machines.ts";
import { type PageCommand, SECTIONS } from "./page.ts";
import { expectEven, expectSharedMemory } from "./sets.ts";

type Case = (lab: Lab, commands: readonly PageCommand[]) => Promise<void>;

const MOVE_MS_MAX = 600_000;

const withTls = (lab: Lab) => (line: string) => (lab.operator.hasTls ? `${line} --tls` : line);

async function init(lab: Lab, isOld = lab.settings.hasOldFolder): Promise<void> {
  const program = isOld ? `'${lab.settings.previous}/dkv'` : "dkv";
  await lab.machines.boot(HOSTS);
  await lab.follow(SECTIONS.get("Set up")![0], (line) =>
    withTls(lab)(line).replace("dkv", program),
  );
}

/** Gives a part its cluster, undisturbed. */
export async function setUp(lab: Lab): Promise<void> {
  await init(lab);
  await lab.follow(SECTIONS.get("Set up")![1]);
  await lab.startLoad();
}

/** Sets the cluster up as the previous release's manual did. */
export async function setUpPrevious(lab: Lab): Promise<void> {
  await init(lab, true);
  for (const host of HOSTS) {
    await lab.run(`scp -r '${lab.settings.previous}/dkv.deb' dkv-cluster/${host} ${host}:`);
    await lab.run(
      `ssh ${host} 'sudo apt-get -q install -y ./dkv.deb && sudo chown dkv: /var/backups/dkv && sudo dkv cluster install ${host}'`,
    );
  }
  await lab.startLoad();
}

/** Returns the value on each of the first three nodes. */
async function onNodes(lab: Lab, words: string, pattern: RegExp): Promise<string[]> {
  const found: string[] = [];
  for (const host of HOSTS)
    found.push(pattern.exec(await lab.cli(`-h ${host} ${words}`))?.[1] ?? "");
  return found;
}

const processesOf = (lab: Lab, unit: string) =>
  Promise.all(HOSTS.map((host) => lab.machines.run(host, `systemctl show -P MainPID ${unit}`)));

const readSetting = (lab: Lab, path: string) =>
  fs.readFileSync(join(lab.operator.settings, path), "utf8");

async function lose(lab: Lab, hosts: readonly string[], successors = hosts): Promise<void> {
  await lab.kill(hosts);
  await lab.machines.erase(hosts);
  await lab.machines.boot(successors);
}

/** Runs a procedure twice: first as the settings say, and then undisturbed. */
async function twice(
  lab: Lab,
  round: (carryOut: Lab["carryOut"], number: number) => Promise<void>,
): Promise<void> {
  await round((command, edit) => lab.carryOut(command, edit), 1);
  await round(async (command, edit) => void (await lab.follow(command, edit)), 2);
  await lab.expectNothingToDo();
}

/** Runs a rotation twice. `file` has to change, and the clients take the folder's files before `finish`. */
function rotate(lab: Lab, file: string, begin?: PageCommand, finish?: PageCommand): Promise<void> {
  return twice(lab, (carryOut) =>
    lab.planned(async () => {
      const before = readSetting(lab, file);
      const formerLogin = lab.load.login;
      await carryOut(begin);
      if (finish !== undefined) {
        await lab.load.expectLogin(formerLogin, true);
        await lab.load.reread();
        await carryOut(finish);
        await lab.load.expectLogin(formerLogin, false);
      }
      assert.notEqual(readSetting(lab, file), before);
    }),
  );
}

/** Open links outlive a secret, so only new ones show that the nodes accept each other. */
async function restartPrimary(lab: Lab): Promise<void> {
  await lab.machines.run(await lab.findPrimary(), "systemctl restart dkv");
  await lab.expectWhole();
}

async function expectNoEmptyCluster(lab: Lab, restore: PageCommand): Promise<void> {
  const keys = ["", ...HOSTS.map(lab.nameOf)].map((it) =>
    join(lab.operator.settings, it, "backup.key"),
  );
  const right = fs.readFileSync(keys[0]!);
  for (const path of keys) fs.writeFileSync(path, `${"7e".repeat(32)}\n`);
  const refused = await lab.start(`${restore.line} --yes`).ended;
  assert.notEqual(refused.status, 0);
  assert.match(refused.output, /key/);
  for (const path of keys) fs.writeFileSync(path, right);
  await lab.kill(HOSTS);
  await lab.machines.boot(HOSTS);
  assert.match(await lab.run("dkv cluster apply --package dist/dkv.deb --yes", 2), /--restore/);
  for (const host of HOSTS)
    await lab.machines.run(host, "! systemctl is-active dkv && test ! -e /var/lib/dkv/data/MEMBER");
}

export const CASES: Readonly<Record<string, Case>> = {
  async "Set up"(lab, [, apply]) {
    await init(lab);
    await lab.carryOut(apply);
    await lab.startLoad();
    await lab.expectWhole();
    assert.match(await lab.follow(apply), /Nothing to do/);
  },

  async "Test a failover"(lab, [status, kill, check]) {
    await lab.follow(status);
    const primary = await lab.findPrimary();
    const before = await processesOf(lab, "dkv");
    await lab.follow(kill, (line) => line.replace("db1", primary));
    await lab.follow(check);
    assert.notDeepEqual(await processesOf(lab, "dkv"), before);
    await lab.expectWhole();
  },

  async "Test the backup"(lab, [verify]) {
    await lab.cli("SAVE");
    await lab.planned(() => lab.follow(verify));
  },

  "Change settings": (lab, [apply]) =>
    twice(lab, async (carryOut, round) => {
      for (const host of HOSTS)
        lab.edit(host, "dkv.conf", (text) => `${text}maxclients ${round}234\n`);
      if (round === 2) lab.edit("db3", "zoo.cfg", (text) => `${text}maxClientCnxns=99\n`);
      await lab.planned(() => carryOut(apply));
      const values = await onNodes(lab, "CONFIG GET maxclients", /(\d234)/);
      assert.deepEqual(new Set(values), new Set([`${round}234`]));
    }),

  async Upgrade(lab, [apply, finalize]) {
    const back = (line: string) =>
      line.replace("dist/dkv.deb", `'${lab.settings.previous}/dkv.deb'`);
    const versions = async () => [
      ...new Set(await onNodes(lab, "INFO server", /dkv_version:(\S+)/)),
    ];
    const [, current] = (await lab.run("dkv --version")).split(" ");
    await lab.planned(() => lab.carryOut(apply));
    assert.deepEqual(await versions(), [current]);
    await lab.planned(() => lab.carryOut(apply, back));
    assert.deepEqual(await versions(), [PREVIOUS_VERSION]);
    await lab.planned(() => lab.follow(apply));
    await lab.planned(async () => {
      await lab.follow(finalize);
      await lab.follow(finalize);
    });
    assert.deepEqual(await versions(), [current]);
    await lab.expectNothingToDo();
  },

  "Upgrade ZooKeeper": (lab, [restart]) =>
    twice(lab, async (carryOut) => {
      const [servers, nodes] = [
        await processesOf(lab, "dkv-zookeeper"),
        await processesOf(lab, "dkv"),
      ];
      await lab.planned(() => carryOut(restart));
      const later = await processesOf(lab, "dkv-zookeeper");
      assert(later.every((pid, at) => pid !== servers[at]));
      assert.deepEqual(await processesOf(lab, "dkv"), nodes);
    }),

  async "Replace a machine"(lab, [sameName, newName]) {
    const primary = await lab.findPrimary();
    await lose(lab, [primary]);
    await lab.load.expectProgress();
    await lab.planned(() => lab.carryOut(sameName, (line) => line.replace("db2", primary)));
    await lose(lab, ["db2"], ["db4"]);
    await lab.startLoad(["db1", "db4", "db3"]);
    await lab.planned(() => lab.carryOut(newName));
    await lab.expectNothingToDo();
    // The two that remain include the new machine, for dkv and for ZooKeeper.
    await lab.kill(["db1"]);
    await lab.load.expectProgress();
    await lab.machines.boot(["db1"]);
    await lab.expectWhole();
  },

  "Two machines are lost": (lab, [rebuild]) =>
    twice(lab, async (carryOut) => {
      const kept = new Set(lab.load.acknowledged);
      await lab.load.expectProgress();
      await lose(lab, ["db2", "db3"]);
      await carryOut(rebuild);
      await lab.load.giveUpOneSpan(kept);
      await lab.expectWhole();
    }),

  "All machines are lost": (lab, [restore]) =>
    twice(lab, async (carryOut, round) => {
      const kept = new Set(lab.load.acknowledged);
      await lab.cli("SAVE");
      await lose(lab, HOSTS);
      if (round === 1) await expectNoEmptyCluster(lab, restore!);
      await carryOut(restore);
      await lab.load.giveUpOneSpan(kept);
      await lab.expectWhole();
    }),

  "Restore a point in time": (lab, [restore]) =>
    twice(lab, async (carryOut, round) => {
      await lab.cli(`SET order:1 paid${round}`);
      const kept = new Set(lab.load.acknowledged);
      await lab.load.expectProgress();
      const moment = new Date().toISOString();
      await lab.load.expectProgress();
      await lab.cli("SET order:1 wrong");
      await carryOut(restore, (line) => line.replace("10 minutes ago", moment));
      assert.equal(await lab.cli("GET order:1"), `paid${round}`);
      await lab.load.giveUpOneSpan(kept);
      await lab.expectWhole();
    }),

  "Undo a FLUSHALL": (lab, [undo]) =>
    twice(lab, async (carryOut, round) => {
      await lab.cli("SET order:1 paid");
      await lab.cli("FLUSHALL");
      await lab.cli(`SET order:1 sent${round}`);
      await lab.planned(() => carryOut(undo));
      assert.equal(await lab.cli("GET order:1"), `sent${round}`);
    }),

  async Staging(lab, [write, restore]) {
    await lab.machines.boot(STAGING_HOSTS);
    await lab.follow(write, withTls(lab));
    await twice(lab, async (carryOut, round) => {
      await lab.cli(`SET order:1 paid${round}`);
      await lab.cli("SAVE");
      await lab.planned(() => carryOut(restore));
      assert.equal(await lab.cli("GET order:1", "staging"), `paid${round}`);
      await lab.cli("FLUSHALL", "staging");
      await lab.cli("SAVE", "staging");
    });
    await lab.kill(STAGING_HOSTS);
    await lab.expectWhole();
  },

  "Change the password": (lab, [begin, finish]) => rotate(lab, "password", begin, finish),

  async "Change the other secrets"(lab, [secret, backupKey]) {
    await rotate(lab, `${lab.nameOf("db1")}/secrets.conf`, secret);
    await rotate(lab, "backup.key", backupKey);
    await restartPrimary(lab);
    await lab.cli("SAVE");
    await lab.follow(SECTIONS.get("Test the backup")![0]);
  },

  async Certificates(lab, [renew, begin, finish]) {
    await rotate(lab, `${lab.nameOf("db1")}/node.pem`, renew);
    if (lab.operator.hasTls) await rotate(lab, "ca.key", begin, finish);
    else {
      await rotate(lab, "ca.key", begin);
      assert.match(await lab.follow(finish), /No rotation/);
    }
    await restartPrimary(lab);
  },

  async "More machines"(lab, [add]) {
    await lab.machines.boot(LATER_HOSTS);
    await lab.carryOut(add);
    await lab.startLoad([...HOSTS, ...LATER_HOSTS]);
    const endMs = Date.now() + MOVE_MS_MAX;
    while (!/ 512-1023 /.test(await lab.run("dkv cluster status --folder dkv-cluster"))) {
      assert(Date.now() < endMs, "the slots have not moved");
      await Bun.sleep(10_000);
    }
    await lab.expectWhole();
    assert.match(await lab.follow(add), /Nothing to do/);
  },

  async "More sets"(lab, [add]) {
    await lab.planned(async () => {
      await lab.carryOut(add);
      await expectEven(lab, 4, MOVE_MS_MAX);
    });
    await expectSharedMemory(lab, 4);
    assert.match(await lab.follow(add), /Nothing to do/);
  },

  async Gateways(lab, [add, drop]) {
    const onMachine = (line: string) => line.replace("app1", "db4");
    const [rotateSecret] = SECTIONS.get("Change the other secrets")!;
    await lab.machines.boot(["db4"]);
    await twice(lab, async (carryOut, round) => {
      await lab.planned(() => carryOut(add, onMachine));
      await lab.machines.run("db4", "systemctl is-active dkv-gateway");
      if (round === 2) await lab.planned(() => lab.follow(rotateSecret));
      assert.match(await lab.cli("-h db1 INFO dkv"), /cluster_gateways:1/);
      await lab.planned(() => carryOut(drop, onMachine));
      await lab.machines.run("db4", "! systemctl is-active dkv-gateway");
    });
  },

  async "Without SSH"(lab, [before, update, after]) {
    lab.edit("db2", "dkv.conf", (text) => `${text}maxclients 4321\n`);
    await lab.run("scp -r dist/dkv.deb dkv-cluster/db2 db2:");
    const onMachine = (line: string) => `ssh db2 ${line}`;
    await lab.planned(async () => {
      await lab.follow(before);
      assert.match(await lab.follow(update, onMachine), /^Changed/m);
      await lab.follow(after);
      assert.match(await lab.follow(update, onMachine), /^Unchanged/m);
    });
    assert.match(await lab.cli("-h db2 CONFIG GET maxclients"), /4321/);
  },
};
