/**
 * What the npm commands share: installing packages, finding the pinned Bun, running it as if it were this
 * process, and installing the programs that only tests need. Plain Node without dependencies, because it runs
 * before there are any.
 *
 * Everything said here goes to stderr: the stdout of `npm start` belongs to the server.
 */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { availableParallelism, constants as osConstants } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { IS_PACKAGE, locateBun, MODULES, pathLookup } from "./locate-bun.cjs";

export const ROOT = dirname(MODULES);

/** Programs under names that the machine's packages do not give them. */
const NAMED_PROGRAMS = join(MODULES, ".programs");
/** A virtual environment of Python. It gets a copy of the requirements last, which marks it as whole. */
const MOTO = join(MODULES, ".moto");
const MOTO_REQUIREMENTS = join(ROOT, "test", "support", "moto-requirements.txt");
const INSTALL_LOCK = join(ROOT, ".install.lock");
const INSTALL_POLL_MS = 200;
/** For another apt or dpkg, such as the one that sets up a new machine. */
const APT_WAIT_SECONDS = 600;
const APT_POLL_MS = 2000;
/** apt waits by itself for dpkg's lock, but not for that of its lists, nor for a dpkg that somebody runs by hand. */
const APT_OPTIONS = ["-qq", "-o", `DPkg::Lock::Timeout=${APT_WAIT_SECONDS}`];
const IS_LOCKED = /\block(ed)?\b/i;

/**
 * Programs that tests or benchmarks start. `usedFor`: where their absence is reported, because what needs them skips
 * itself. `installedFor`: where they are installed if that is allowed. Debian starts a server that it installs, so
 * redis-server's own package never is: see nameRedisServer(). `directory`: where to look instead of the PATH.
 * `substitute`: a program that serves if this one cannot be installed.
 */
const NEEDS = [
  {
    program: "redis-cli",
    debian: "redis-tools",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "tests with redis-cli",
  },
  {
    program: "redis-benchmark",
    debian: "redis-tools",
    usedFor: ["test", "bench"],
    installedFor: ["test", "bench"],
    skips: "load by redis-benchmark",
  },
  {
    program: "redis-server",
    debian: "redis-tools",
    usedFor: ["test", "bench"],
    installedFor: ["test", "bench"],
    skips: "smoke runs of the benchmarks, comparison with Redis",
  },
  {
    program: "openssl",
    debian: "openssl",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "the commands of the page on security",
  },
  {
    program: "chromium-headless-shell",
    substitute: "chromium",
    debian: "chromium-headless-shell",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "tests of the console in a browser",
  },
  {
    program: "strace",
    debian: "strace",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "tests with a failing disk",
  },
  {
    program: "ip",
    debian: "iproute2",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "tests with network partitions",
  },
  {
    program: "nft",
    debian: "nftables",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "tests with network partitions",
  },
  {
    program: "java",
    debian: "default-jre-headless",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "tests with a real ZooKeeper",
  },
  {
    program: "zookeeper.jar",
    directory: "/usr/share/java",
    debian: "libzookeeper-java",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "tests with a real ZooKeeper",
  },
  {
    program: "redis",
    directory: "/usr/lib/python3/dist-packages",
    debian: "python3-redis",
    usedFor: ["test"],
    installedFor: ["test"],
    skips: "tests with redis-py",
  },
  ...[
    ["php", "php-cli", undefined],
    ["php-redis", "php-redis", "/usr/share/doc"],
    ["ruby", "ruby", "/usr/bin"],
    ["ruby-redis", "ruby-redis", "/usr/share/doc"],
  ].map(([program, debian, directory]) => ({
    ...{ program, directory, debian, usedFor: ["test"], installedFor: ["test"] },
    skips: "tests with phpredis or redis-rb",
  })),
  ...[
    ["dockerd", "docker.io"],
    ["docker-compose", "docker-compose"],
    ["debootstrap", "debootstrap"],
    ["iptables", "iptables"],
  ].map(([program, debian]) => ({
    ...{ program, debian, usedFor: ["compose"], installedFor: ["compose"] },
    skips: "the cluster of docker-compose.yml",
  })),
];

export function say(text) {
  process.stderr.write(`${text}\n`);
}

function fail(text) {
  say(`dkv: ${text}`);
  process.exit(1);
}

function readJson(path) {
  try {
    return JSON.parse(readFileSync(path, "utf8"));
  } catch {
    return undefined;
  }
}

/**
 * Whether node_modules holds what package-lock.json asks for, by npm's own record of the last install.
 * Optional packages may be absent (other platforms' binaries); development packages too unless `dev`.
 */
function packagesAreCurrent(dev) {
  // Installed as a package, with its packages: npm publishes no lockfile.
  if (IS_PACKAGE) return true;
  const wanted = readJson(join(ROOT, "package-lock.json"))?.packages;
  const installed = readJson(join(MODULES, ".package-lock.json"))?.packages;
  if (wanted === undefined || installed === undefined) return false;
  return Object.entries(wanted).every(([path, entry]) => {
    if (path === "") return true;
    const found = installed[path];
    if (found !== undefined) return found.version === entry.version;
    return entry.optional === true || (entry.dev === true && !dev);
  });
}

function npm(args) {
  const script = process.env.npm_execpath;
  const [command, prefix] =
    script !== undefined && /npm-cli\.c?js$/.test(script)
      ? [process.execPath, [script]]
      : ["npm", []];
  const quiet = ["--no-audit", "--no-fund", "--loglevel=error"];
  const result = spawnSync(command, [...prefix, ...args, ...quiet], {
    cwd: ROOT,
    stdio: ["ignore", 2, 2],
  });
  return result.status === 0;
}

function sleep(milliseconds) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, milliseconds);
}

function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === "EPERM";
  }
}

/** One install at a time: three nodes started together in a fresh clone must not erase each other's files. */
function acquireInstallLock() {
  for (;;) {
    try {
      writeFileSync(INSTALL_LOCK, String(process.pid), { flag: "wx" });
      return;
    } catch (error) {
      if (error.code !== "EEXIST") throw error;
    }
    let holder = Number.NaN;
    try {
      holder = Number(readFileSync(INSTALL_LOCK, "utf8"));
    } catch {
      continue;
    }
    if (holder > 0 && !isAlive(holder)) rmSync(INSTALL_LOCK, { force: true });
    else sleep(INSTALL_POLL_MS);
  }
}

/** Installs the packages unless they are there. `dev`: also those that only development needs. */
export function installPackages({ dev }) {
  if (packagesAreCurrent(dev)) return;
  acquireInstallLock();
  try {
    if (packagesAreCurrent(dev)) return;
    say("dkv: installing packages");
    const omit = dev ? ["--include=dev"] : ["--omit=dev"];
    if (npm(["ci", ...omit])) return;
    say("dkv: npm ci failed, trying npm install");
    if (!npm(["install", "--no-save", ...omit]))
      fail("cannot install packages; see npm's message above");
  } finally {
    rmSync(INSTALL_LOCK, { force: true });
  }
}

/** Like locateBun(), but ends the process if there is none. */
export function findBun() {
  try {
    return locateBun(process.env);
  } catch (error) {
    return fail(error.message);
  }
}

/**
 * Bun would collect garbage once a second, however little there is, and each collection stops the event loop for milliseconds.
 * It reads this only at its start. The Dockerfile and the systemd unit have the same variable.
 */
export const NO_COLLECTOR_TIMER = { BUN_GC_TIMER_DISABLE: "1" };

/** Bun's pool has one thread a core, which is too few for syncs beside reads (src/base/process/thread-pool.ts). */
const THREADS_WANTED = 6;
const WIDE_POOL =
  availableParallelism() < THREADS_WANTED && process.env.GOMAXPROCS === undefined
    ? { UV_THREADPOOL_SIZE: `${THREADS_WANTED}` }
    : {};

const FORWARDED = ["SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2"];
const FROM_TERMINAL = ["SIGINT", "SIGQUIT"];

/**
 * Runs a program in place of this one: same standard streams, signals passed on, same exit code or signal.
 * A terminal sends Ctrl-C to the whole process group, so that signal is not passed on a second time.
 */
export function replaceBy(program, args) {
  const env = { ...NO_COLLECTOR_TIMER, ...WIDE_POOL, ...process.env };
  const child = spawn(program, args, { stdio: "inherit", env });
  for (const signal of FORWARDED) {
    process.on(signal, () => {
      if (process.stdin.isTTY && FROM_TERMINAL.includes(signal)) return;
      child.kill(signal);
    });
  }
  child.on("error", (error) => fail(`cannot run ${program}: ${error.message}`));
  child.on("exit", (code, signal) => {
    if (signal === null) process.exit(code);
    for (const name of FORWARDED) process.removeAllListeners(name);
    process.kill(process.pid, signal);
    // Reached only for signals whose default is to be ignored; shells report 128 + n.
    process.exit(128 + osConstants.signals[signal]);
  });
}

function isMissing(need) {
  if (need.directory !== undefined) return !existsSync(join(need.directory, need.program));
  return pathLookup(need.program).length === 0;
}

/**
 * Redis's programs are one file that looks at the name it is called by, and Debian's redis-tools has it as
 * redis-check-rdb. Under the name redis-server it is the server, without a service that starts by itself.
 */
function nameRedisServer() {
  const [program] = pathLookup("redis-check-rdb");
  if (program === undefined || pathLookup("redis-server").length > 0) return;
  const asked = spawnSync(program, ["--version"], { argv0: "redis-server", encoding: "utf8" });
  if (!asked.stdout?.startsWith("Redis server")) return;
  mkdirSync(NAMED_PROGRAMS, { recursive: true });
  const path = join(NAMED_PROGRAMS, "redis-server");
  if (!existsSync(path)) symlinkSync(program, path);
  process.env.PATH = `${NAMED_PROGRAMS}${delimiter}${process.env.PATH ?? ""}`;
}

/**
 * Installs the programs of one purpose if that is allowed here. Says what is missing all the same and what it skips, and
 * returns it.
 */
export function installNeeds(purpose) {
  nameRedisServer();
  const missing = NEEDS.filter((need) => need.usedFor.includes(purpose) && isMissing(need));
  const wanted = missing.filter((need) => need.installedFor.includes(purpose));
  const mayInstall = process.getuid?.() === 0 && pathLookup("apt-get").length > 0;
  if (wanted.length > 0 && mayInstall) {
    const packages = [...new Set(wanted.map((need) => need.debian))];
    say(`dkv: installing ${packages.join(", ")}`);
    aptGet(["update"]);
    aptGet(["install", "-y", "--no-install-recommends", ...packages]);
    nameRedisServer();
  }
  const absent = missing.filter(
    (need) => isMissing(need) && isMissing({ ...need, program: need.substitute ?? need.program }),
  );
  for (const need of absent) {
    say(`dkv: no ${need.program} (Debian: ${need.debian}), so this is skipped: ${need.skips}`);
  }
  return absent;
}

function hasMoto() {
  const installed = join(MOTO, "requirements.txt");
  if (!existsSync(installed) || !existsSync(join(MOTO, "bin", "python"))) return false;
  return readFileSync(installed).equals(readFileSync(MOTO_REQUIREMENTS));
}

function makeMotoEnvironment() {
  const run = (program, args) => spawnSync(program, args, { stdio: ["ignore", 2, 2] }).status === 0;
  // moto has a hundred services: compiling them all takes longer than the rest.
  const install = ["install", "--quiet", "--no-compile", "--requirement", MOTO_REQUIREMENTS];
  if (!run("python3", ["-m", "venv", "--clear", MOTO])) return false;
  if (!run(join(MOTO, "bin", "python"), ["-m", "pip", ...install])) return false;
  writeFileSync(join(MOTO, "requirements.txt"), readFileSync(MOTO_REQUIREMENTS));
  return true;
}

/** Installs moto from PyPI into node_modules unless it is there. Returns what is missing, as installNeeds() does. */
export function installMoto() {
  if (hasMoto()) return [];
  acquireInstallLock();
  try {
    say("dkv: installing moto");
    if (hasMoto() || makeMotoEnvironment()) return [];
  } finally {
    rmSync(INSTALL_LOCK, { force: true });
  }
  say("dkv: no moto (from PyPI; python3 has to be 3.15), so this is skipped: tests with S3");
  return [{ program: "moto from PyPI", debian: "python3-venv" }];
}

/** Runs apt-get when no other apt or dpkg does; false if it fails. */
export function aptGet(args, pollMs = APT_POLL_MS) {
  const deadline = Date.now() + APT_WAIT_SECONDS * 1000;
  for (let isFirst = true; ; isFirst = false) {
    const { status, stderr } = spawnSync("apt-get", [...APT_OPTIONS, ...args], {
      stdio: ["ignore", 2, "pipe"],
      encoding: "utf8",
      env: { ...process.env, DEBIAN_FRONTEND: "noninteractive", LC_ALL: "C" },
    });
    if (status === 0 || !IS_LOCKED.test(stderr) || Date.now() > deadline) {
      process.stderr.write(stderr);
      return status === 0;
    }
    if (isFirst) say("dkv: waiting for another apt or dpkg to end");
    sleep(pollMs);
  }
}
