/** The parts of the campaign. Each begins with empty machines, and takes sections of the page (cases.ts) and further trials in turn. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { CASES, setUp, setUpPrevious } from "./cases.ts";
import { BALANCER } from "./downloads.ts";
import { type Lab, LOCKED } from "./lab.ts";
import { HOSTS, SUDO_PASSWORD } from "./machines.ts";
import { SECTIONS } from "./page.ts";
import { loseHostOfSets, rescueSets, setUpSets, tendSets } from "./sets.ts";

const ROOT = join(import.meta.dirname, "../..");
const PROMPT_MS_MAX = 120_000;

async function checkBalancer(lab: Lab): Promise<void> {
  const { settings, hasTls } = lab.operator;
  const nodes = HOSTS.map((host, at) => [`NODE_${at}`, `${lab.nameOf(host)}:6379`]);
  const balancer = Bun.spawn(
    [join(BALANCER, "usr/sbin/haproxy"), "-f", join(ROOT, "docker/haproxy.cfg")],
    {
      env: {
        ...Object.fromEntries(nodes),
        LD_LIBRARY_PATH: fs
          .readdirSync(join(BALANCER, "usr/lib"))
          .map((name) => join(BALANCER, "usr/lib", name))
          .join(":"),
        LISTEN: "127.0.0.1:6380",
        PASSWORD: fs.readFileSync(join(settings, "password"), "utf8").trim(),
        ...(hasTls && { TLS_CA: join(settings, "ca.pem") }),
      },
    },
  );
  await Bun.sleep(5000);
  // Without its checks, HAProxy would take the nodes in turn.
  for (const _ of HOSTS) assert.match(await lab.cli("-h 127.0.0.1 -p 6380 ROLE"), /^master/);
  balancer.kill();
}

async function purgePrimary(lab: Lab): Promise<void> {
  const host = await lab.findPrimary();
  await lab.machines.run(
    host,
    "systemctl stop dkv-zookeeper && dpkg --purge dkv && ! pgrep -u dkv",
  );
  await lab.machines.run(host, "ls /etc/dkv/dkv.conf /var/lib/dkv/data/MEMBER /var/lib/*/myid");
  await lab.load.expectProgress();
  await lab.run("dkv cluster apply --package dist/dkv.deb --yes");
  await lab.expectWhole();
}

async function killAll(lab: Lab): Promise<void> {
  await lab.kill(HOSTS);
  await lab.machines.boot(HOSTS);
  await lab.expectWhole();
}

/** On a terminal, sudo asks for a password, and a second operator comes while the first reads the plan. */
async function answerAtTerminal(lab: Lab): Promise<void> {
  await lab.machines.requireSudoPassword("db3");
  lab.edit("db3", "dkv.conf", (text) => `${text}maxclients 5678\n`);
  const first = lab.start("script --quiet --return --command 'dkv cluster apply' /dev/null");
  const waitFor = async (prompt: RegExp) => {
    const endMs = Date.now() + PROMPT_MS_MAX;
    while (!prompt.test(first.output())) {
      assert(Date.now() < endMs, `expected ${prompt}`);
      await Bun.sleep(100);
    }
  };
  await waitFor(/password/i);
  first.type(`${SUDO_PASSWORD}\r`);
  await waitFor(/Apply it\?/);
  assert.match(await lab.run("dkv cluster apply --yes", 2), LOCKED);
  first.type("yes\r");
  const { status, output } = await first.ended;
  assert.equal(status, 0);
  const journal = await lab.machines.run("db3", "journalctl --all");
  assert(!`${output}${journal}`.includes(SUDO_PASSWORD));
  assert.match(await lab.cli("-h db3 CONFIG GET maxclients"), /5678/);
}

type Trial = string | ((lab: Lab) => Promise<void>);

export const PARTS: Readonly<Record<string, readonly Trial[]>> = {
  "set-up": ["Set up", "Test a failover", "Test the backup", checkBalancer, purgePrimary, killAll],
  settings: [setUp, "Change settings", "Upgrade ZooKeeper", "Without SSH", answerAtTerminal],
  upgrade: [setUpPrevious, "Upgrade"],
  secrets: [setUp, "Change the password", "Change the other secrets"],
  certificates: [setUp, "Certificates"],
  replace: [setUp, "Two machines are lost", "Replace a machine"],
  // After a restore the backup has several histories.
  restore: [setUp, "Restore a point in time", "Undo a FLUSHALL", "All machines are lost"],
  gateways: [setUp, "Gateways"],
  sets: [setUpSets, "More sets", loseHostOfSets],
  "sets-rescue": [setUpSets, rescueSets],
  "sets-upkeep": [setUpSets, tendSets],
  grow: [setUp, "Staging", "More machines"],
};

export async function runPart(name: string, lab: Lab): Promise<void> {
  for (const trial of PARTS[name]!) {
    console.log(`\n===== ${name}: ${typeof trial === "string" ? trial : trial.name}`);
    if (typeof trial === "string") {
      const commands = SECTIONS.get(trial)!;
      await CASES[trial]!(lab, commands);
      const left = commands.filter((each) => !lab.followed.has(each));
      assert.deepEqual(left, [], "these commands of the page have not run");
    } else await trial(lab);
  }
  await lab.load.stop();
  await lab.load.expectAllWrites();
  await lab.expectDiscreetJournals();
  console.log(`\n${name}: none of ${lab.load.acknowledged.size} acknowledged writes is lost`);
}
