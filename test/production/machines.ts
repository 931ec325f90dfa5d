/**
 * Machines that each boot systemd, with their own processes, network and files, and stand-ins for `ssh` and `scp` that reach them.
 *
 * REQUIRES: runs in namespaces of its own (../chaos/isolation.ts).
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { $, type Subprocess } from "bun";
import { between, LabNetwork } from "../chaos/lab-network.ts";

export const HOSTS = ["db1", "db2", "db3"];
export const LATER_HOSTS = ["db4", "db5", "db6"];

const SSH = `#!/bin/sh
[ "$1" != -t ] || shift
pid=$(cat "$(dirname "$0")/$1.pid") || exit 255
shift
exec nsenter --all --target "$pid" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin sh -c "cd /srv && $*" </dev/null
`;
const SCP = `#!/bin/bash
host=\${!#}
pid=$(cat "$(dirname "$0")/\${host%:}.pid") || exit 255
exec cp "\${@:1:$#-1}" "/proc/$pid/root/srv/"
`;
const UNSHARE = "unshare --fork --kill-child --pid --mount --uts --ipc --cgroup".split(" ");
const BOOT_POLLS_MAX = 300;

export class Machines {
  readonly network = new LabNetwork([...HOSTS, ...LATER_HOSTS]);
  /** The folder with `ssh` and `scp`. */
  readonly programs: string;
  readonly backups: string;
  readonly #folder: string;
  readonly #cgroup: string;
  readonly #zookeeper: string[];
  readonly #running = new Map<string, { child: Subprocess; pid: number }>();

  constructor(folder: string, cgroup: string, zookeeper: string | undefined) {
    this.#folder = folder;
    this.#cgroup = cgroup;
    this.#zookeeper = zookeeper === undefined ? [] : [zookeeper];
    this.programs = join(folder, "programs");
    this.backups = join(folder, "backups");
    for (const each of [this.programs, this.backups]) fs.mkdirSync(each);
    fs.writeFileSync(join(this.programs, "ssh"), SSH, { mode: 0o755 });
    fs.writeFileSync(join(this.programs, "scp"), SCP, { mode: 0o755 });
  }

  async bootFirstThree(): Promise<void> {
    const names = join(this.#folder, "hosts");
    const lines = this.network.hosts.map((host) => `${this.network.addressOf(host)} ${host}\n`);
    fs.writeFileSync(names, `127.0.0.1 localhost\n${lines.join("")}`);
    await $`mount --bind ${names} /etc/hosts`;
    for (const host of HOSTS) await this.boot(host);
  }

  async boot(host: string): Promise<void> {
    const folder = join(this.#folder, host);
    const cgroup = fs.mkdtempSync(join(this.#cgroup, host));
    fs.chmodSync(cgroup, 0o755);
    const child = Bun.spawn([
      ...["sh", "-c", 'echo 0 > "$0/cgroup.procs" && exec "$@"', cgroup],
      ...[...this.network.under(host), ...UNSHARE],
      ...["sh", join(import.meta.dirname, "boot.sh"), folder, host, this.backups],
      ...this.#zookeeper,
    ]);
    this.network.heal(host);
    for (let poll = 0; poll < BOOT_POLLS_MAX && child.exitCode === null; poll++) {
      await Bun.sleep(200);
      const pid = Number(await $`pgrep --parent ${child.pid} --exact systemd`.nothrow().text());
      if (!fs.existsSync(`/proc/${pid}/root/run/systemd/private`)) continue;
      this.#running.set(host, { child, pid });
      for (const name of [host, this.network.addressOf(host)])
        fs.writeFileSync(join(this.programs, `${name}.pid`), `${pid}`);
      return;
    }
    throw new Error(`systemd has not started on ${host}`);
  }

  /** Ends all processes of a machine at once. The other machines hear nothing of it. */
  async kill(host: string): Promise<void> {
    const { child, pid } = this.#running.get(host)!;
    this.network.cut(host, between([host], this.network.hosts));
    process.kill(pid, "SIGKILL");
    await child.exited;
  }

  eraseDisk(host: string): void {
    fs.rmSync(join(this.#folder, host), { recursive: true });
  }

  /** Kills the machines, and boots empty ones in their places. */
  async replace(hosts: readonly string[]): Promise<void> {
    for (const host of hosts) await this.kill(host);
    for (const host of hosts) {
      this.eraseDisk(host);
      await this.boot(host);
    }
  }

  /** Returns the output. Throws if the command fails. */
  run(host: string, command: string): Promise<string> {
    return $`${join(this.programs, "ssh")} ${host} ${command}`.text();
  }
}
