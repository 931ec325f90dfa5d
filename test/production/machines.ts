/**
 * Machines that each boot systemd and Debian's sshd, with their own processes, network and files. The user `deploy` has sudo.
 *
 * REQUIRES: runs in namespaces of its own (../chaos/isolation.ts).
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { $, type Subprocess } from "bun";
import { between, LabNetwork } from "../chaos/lab-network.ts";
import { TOOLS } from "./downloads.ts";

export const HOSTS = ["db1", "db2", "db3"];
export const LATER_HOSTS = ["db4", "db5", "db6"];
export const STAGING_HOSTS = ["stage1", "stage2", "stage3"];
export const SUDO_PASSWORD = "it's $ecret";

const UNSHARE = "unshare --fork --kill-child --pid --mount --uts --ipc --cgroup".split(" ");
const BOOT_POLLS_MAX = 1200;
const SSH_CONFIG = `User deploy
IdentityFile ~/.ssh/operator
HostKeyAlias machine
StrictHostKeyChecking yes
KexAlgorithms curve25519-sha256
Ciphers aes128-gcm@openssh.com
`;

export class Machines {
  readonly network = new LabNetwork([...HOSTS, ...LATER_HOSTS, ...STAGING_HOSTS]);
  /** The operator's home, with the settings for ssh. */
  readonly home: string;
  /** Every machine has this folder at /var/backups/dkv. */
  readonly backups: string;
  readonly #folder: string;
  readonly #cgroup: string;
  readonly #zookeeper: string[];
  readonly #running = new Map<string, { child: Subprocess; pid: number }>();

  constructor(folder: string, cgroup: string, zookeeper: string | undefined) {
    this.#folder = folder;
    this.#cgroup = cgroup;
    this.#zookeeper = zookeeper === undefined ? [] : [zookeeper];
    this.home = join(folder, "home");
    this.backups = join(folder, "backups");
  }

  get running(): string[] {
    return [...this.#running.keys()];
  }

  /** Makes the names, the keys and the operator's settings for ssh. */
  async prepare(): Promise<void> {
    const keys = join(this.#folder, "keys");
    const ssh = join(this.home, ".ssh");
    for (const each of [keys, ssh, this.backups]) fs.mkdirSync(each, { recursive: true });
    await $`mount -t tmpfs -o mode=755 tmpfs ${this.backups}`;
    for (const name of ["host", "operator"])
      await $`ssh-keygen -q -t ed25519 -N ${""} -f ${join(keys, name)}`;
    fs.copyFileSync(join(keys, "operator"), join(ssh, "operator"));
    const hostKey = fs.readFileSync(join(keys, "host.pub"), "utf8");
    fs.writeFileSync(join(ssh, "known_hosts"), `machine ${hostKey}`);
    fs.writeFileSync(join(ssh, "config"), SSH_CONFIG, { mode: 0o600 });
    const lines = this.network.hosts.map((host) => `${this.network.addressOf(host)} ${host}\n`);
    await this.#cover("hosts", `127.0.0.1 localhost\n${lines.join("")}`);
    // ssh takes the home from this file, and ignores HOME.
    await this.#cover("passwd", `root:x:0:0::${this.home}:/bin/bash\n`);
  }

  async #cover(name: string, text: string): Promise<void> {
    fs.writeFileSync(join(this.#folder, name), text);
    await $`mount --bind ${join(this.#folder, name)} /etc/${name}`;
  }

  /** Returns when sshd listens on each. A machine that runs is left alone. */
  async boot(hosts: readonly string[]): Promise<void> {
    const stopped = hosts.filter((host) => !this.#running.has(host));
    await Promise.all(stopped.map((host) => this.#boot(host)));
  }

  async #boot(host: string): Promise<void> {
    this.network.addressOf(host);
    const folder = join(this.#folder, host);
    const cgroup = fs.mkdtempSync(join(this.#cgroup, host));
    fs.chmodSync(cgroup, 0o755);
    const child = Bun.spawn([
      ...["sh", "-c", 'echo 0 > "$0/cgroup.procs" && exec "$@"', cgroup],
      ...[...this.network.under(host), ...UNSHARE],
      ...["env", `LAB=${this.#folder}`, `TOOLS=${TOOLS}`],
      ...["sh", join(import.meta.dirname, "boot.sh"), folder, host, this.backups],
      ...this.#zookeeper,
    ]);
    this.network.heal(host);
    for (let poll = 0; poll < BOOT_POLLS_MAX && child.exitCode === null; poll++) {
      await Bun.sleep(100);
      const pid = Number(fs.readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8"));
      const isBooted = ["var/prepared", "run/sshd.pid"].every((name) =>
        fs.existsSync(`/proc/${pid}/root/${name}`),
      );
      if (!isBooted) continue;
      this.#running.set(host, { child, pid });
      return;
    }
    throw new Error(`${host} has not booted`);
  }

  /** Ends all processes of the machines at once. The other machines hear nothing of it. */
  async kill(hosts: readonly string[]): Promise<void> {
    const running = hosts.filter((host) => this.#running.has(host));
    for (const host of running) this.network.cut(host, between([host], this.network.hosts));
    const ends = running.map((host) => {
      const { child, pid } = this.#running.get(host)!;
      this.#running.delete(host);
      process.kill(pid, "SIGKILL");
      return child.exited;
    });
    await Promise.all(ends);
  }

  /** Kills the machines, and empties their disks. */
  async erase(hosts: readonly string[]): Promise<void> {
    await this.kill(hosts);
    for (const host of hosts) {
      this.network.addressOf(host);
      await $`rm -rf ${join(this.#folder, host)}`;
    }
  }

  /** Kills the machines, and boots empty ones in their places. */
  async replace(hosts: readonly string[]): Promise<void> {
    await this.erase(hosts);
    await this.boot(hosts);
  }

  /** Closes the host's SSH sessions, and refuses new ones. The commands of those sessions continue. */
  async cutSsh(host: string): Promise<void> {
    const members = await this.run(
      host,
      "cat /sys/fs/cgroup/system.slice/ssh.service/cgroup.procs",
    );
    await this.run(
      host,
      `systemctl stop ssh; for pid in ${members.replaceAll("\n", " ")}; do
        if grep -qsx sshd /proc/$pid/comm; then kill -9 $pid || :; fi; done`,
    );
  }

  /** Loses all packets to the host's sshd. */
  async silenceSsh(host: string): Promise<void> {
    const rule = "type filter hook input priority 0; tcp dport 22 drop;";
    await this.run(host, `nft 'table inet ssh { chain input { ${rule} }; }'`);
  }

  async mendSsh(host: string): Promise<void> {
    await this.run(host, "nft flush ruleset; systemctl reset-failed ssh; systemctl start ssh");
  }

  async requireSudoPassword(host: string): Promise<void> {
    const line = $.escape(`deploy:${SUDO_PASSWORD}`);
    await this.run(host, `echo ${line} | chpasswd && sed -i s/NOPASSWD:// /etc/sudoers.d/deploy`);
  }

  /** Runs a command as root, without SSH, and returns its output. Throws if it fails. */
  async run(host: string, command: string): Promise<string> {
    const machine = this.#running.get(host);
    if (machine === undefined) throw new Error(`${host} does not run`);
    const enter = ["nsenter", "--all", "--target", `${machine.pid}`];
    const words = [...enter, "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-c", command];
    const { stdout, stderr, exitCode } = await $`${words}`.nothrow().quiet();
    if (exitCode !== 0) throw new Error(`${host}: ${command}: ${stdout}${stderr}`);
    return `${stdout}`;
  }
}
