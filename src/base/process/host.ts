/** The machine and the process, as INFO describes them. */
import * as fs from "node:fs";
import * as os from "node:os";
import { openThreadTimes, type ThreadTimes } from "./thread-times.ts";

export interface CpuReading {
  readonly userMicros: number;
  readonly systemMicros: number;
  /** CPU time of the thread that runs commands. */
  readonly mainUserMicros: number;
  readonly mainSystemMicros: number;
}

export interface Host {
  readonly pid: number;
  /** Name, release and architecture of the system. */
  readonly system: string;
  readonly memoryBytes: number;
  /** Sockets included. */
  readonly openFilesMax: number;
  readonly executable: string;
  readonly runtime: string;
  /** Changes when the machine restarts. Compare it with isSameBoot(). */
  readonly bootId: string;
  /** Addresses that other machines may reach, IPv4 first. */
  readonly addresses: readonly string[];
  cpu(): CpuReading;
  /** Reads the times of the thread that runs commands; undefined if the system does not have them. */
  readonly threadTimes?: (() => ThreadTimes) | undefined;
}

const LIMITS = "/proc/self/limits";
const BOOT_ID = "/proc/sys/kernel/random/boot_id";
const MOUNTS = "/proc/self/mountinfo";
/** A boot id that says when the machine was started. */
const TIMED_BOOT_ID = /^00000000-0000-8000-8000-([0-9a-f]{12})$/;
/** What the clock may have been set by since. A machine takes longer to start, and a node to be of use after that. */
const BOOT_SECONDS_APART_MAX = 5;
/** Of no use without the name of an interface, or given only where there was no other address. */
const LINK_LOCAL = /^(fe[89ab][0-9a-f]:|169\.254\.)/i;

/**
 * Whether the system's boot id is a file of the container, as LXC makes one for each start of it. A container that is
 * started again has lost nothing that was written, so it is the machine's own start that counts.
 */
export function hasOwnBootId(mounts: string): boolean {
  return mounts.split("\n").some((line) => line.split(" ")[4] === BOOT_ID);
}

export function bootIdOfTime(seconds: number): string {
  const digits = Math.round(seconds).toString(16).padStart(12, "0");
  return `00000000-0000-8000-8000-${digits}`;
}

export function isSameBoot(a: string, b: string): boolean {
  const [first, second] = [a, b].map((id) =>
    Number.parseInt(TIMED_BOOT_ID.exec(id)?.[1] ?? "", 16),
  );
  return a === b || Math.abs(first! - second!) <= BOOT_SECONDS_APART_MAX;
}

/** The hard limit: the runtime raises the soft one to it. */
function openFilesMax(): number {
  const limits = fs.existsSync(LIMITS) ? fs.readFileSync(LIMITS, "latin1") : "";
  const hard = /^Max open files +\S+ +(\d+)/m.exec(limits)?.[1];
  return hard === undefined ? Number.POSITIVE_INFINITY : Number(hard);
}

export class SystemHost implements Host {
  readonly pid = process.pid;
  readonly system = `${os.type()} ${os.release()} ${os.machine()}`;
  readonly memoryBytes = os.totalmem();
  readonly openFilesMax = openFilesMax();
  readonly threadTimes = openThreadTimes();
  readonly executable = process.execPath;
  readonly runtime = `bun-${Bun.version}`;

  get bootId(): string {
    // Where the kernel does not say, every start is taken for one of the machine.
    if (!fs.existsSync(BOOT_ID)) return crypto.randomUUID();
    const mounts = fs.existsSync(MOUNTS) ? fs.readFileSync(MOUNTS, "latin1") : "";
    if (hasOwnBootId(mounts)) return bootIdOfTime(Date.now() / 1000 - os.uptime());
    return fs.readFileSync(BOOT_ID, "latin1").trim();
  }

  get addresses(): readonly string[] {
    return Object.values(os.networkInterfaces())
      .flatMap((each) => each ?? [])
      .filter(({ address, internal }) => !internal && !LINK_LOCAL.test(address))
      .map(({ address }) => address)
      .sort((a, b) => Number(a.includes(":")) - Number(b.includes(":")));
  }

  cpu(): CpuReading {
    const main = process.threadCpuUsage();
    const { user, system } = process.cpuUsage();
    return {
      userMicros: user,
      systemMicros: system,
      mainUserMicros: main.user,
      mainSystemMicros: main.system,
    };
  }
}
