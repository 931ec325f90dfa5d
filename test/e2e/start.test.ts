/** The ways in which servers are started: on sockets and addresses, in the background, by systemd. */
import { afterEach, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DatagramSocket } from "../support/datagram-socket.ts";
import { until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/dkv-process.ts";
import { runCommand, runDkv } from "../support/managed-dkv.ts";

const MAIN = join(import.meta.dir, "../../src/main.ts");
const TIMEOUT_MS = 150_000;
const ended: (() => Promise<void> | void)[] = [];

afterEach(async () => {
  for (const end of ended.splice(0).reverse()) await end();
});

function makeDirectory(): string {
  const directory = fs.mkdtempSync(join(tmpdir(), "dkv-start-"));
  ended.push(() => fs.rmSync(directory, { recursive: true, force: true }));
  return directory;
}

interface Started {
  readonly child: Bun.Subprocess;
  log(): string;
}

/** Starts a server with the data in `directory`; resolves once it says that it is ready. */
async function start(
  directory: string,
  args: readonly string[],
  variables: Record<string, string> = {},
): Promise<Started> {
  const logfile = join(directory, "log");
  const own = ["--dir", join(directory, "data"), "--logfile", logfile, "--maxmemory", "256mb"];
  const child = Bun.spawn([process.execPath, MAIN, ...args, ...own], {
    env: { ...process.env, ...variables },
  });
  ended.push(async () => {
    child.kill("SIGKILL");
    await child.exited;
  });
  const log = () => (fs.existsSync(logfile) ? fs.readFileSync(logfile, "utf8") : "");
  await until(
    "the server is ready",
    async () => log().includes('"ready"') || child.exitCode !== null,
    log,
  );
  expect(log()).toContain('"ready"');
  return { child, log };
}

async function ask(place: readonly string[], ...words: string[]): Promise<string> {
  const { stdout, stderr } = await runDkv(["cli", ...place, ...words]);
  return stdout + stderr;
}

function hasIpv6(): boolean {
  try {
    Bun.listen({ hostname: "::1", port: 0, socket: { data() {} } }).stop(true);
    return true;
  } catch {
    return false;
  }
}

test(
  "port 0 with unixsocket: no TCP port, and the tools reach the socket, whose mode is unixsocketperm",
  async () => {
    const directory = makeDirectory();
    const socket = join(directory, "dkv.sock");
    // As a killed server leaves it.
    const old = Bun.spawnSync([
      process.execPath,
      "-e",
      `Bun.listen({ unix: ${JSON.stringify(socket)}, socket: { data() {} } }); process.kill(process.pid, "SIGKILL")`,
    ]);
    expect(old.signalCode).toBe("SIGKILL");
    expect(fs.existsSync(socket)).toBe(true);
    const args = ["--port", "0", "--unixsocket", socket, "--unixsocketperm", "770"];
    const { child } = await start(directory, args);
    expect(fs.statSync(socket).mode & 0o777).toBe(0o770);
    expect(await ask(["-s", socket], "SET", "k", "v")).toBe("OK\n");
    expect(await ask(["-s", socket], "GET", "k")).toContain("v");
    const client = await ask(["-s", socket], "CLIENT", "INFO");
    expect(client).toContain(`addr=${socket}:0 laddr=${socket}:0`);
    expect(client).toContain("flags=U ");
    const { stdout: sockets } = await runCommand(["ls", "-l", `/proc/${child.pid}/fd`]);
    const inodes = new Set([...sockets.matchAll(/socket:\[(\d+)\]/g)].map(([, inode]) => inode));
    const tcp = ["tcp", "tcp6"].flatMap((name) =>
      fs.readFileSync(`/proc/${child.pid}/net/${name}`, "utf8").split("\n").slice(1),
    );
    expect(inodes.size).toBeGreaterThan(0);
    expect(tcp.filter((line) => inodes.has(line.trim().split(/\s+/)[9]))).toEqual([]);
    child.kill("SIGTERM");
    expect(await child.exited).toBe(0);
    expect(fs.existsSync(socket)).toBe(false);
  },
  TIMEOUT_MS,
);

test(
  "a server that would listen nowhere does not start, and says so",
  async () => {
    const directory = makeDirectory();
    const own = ["--dir", join(directory, "data"), "--maxmemory", "256mb"];
    const nowhere = await runDkv(["--port", "0", ...own]);
    expect([nowhere.exitCode, nowhere.stderr]).toEqual([1, expect.stringContaining("unixsocket")]);
    const absent = await runDkv(["--port", `${freePort()}`, "--bind", "-192.0.2.55", ...own]);
    expect([absent.exitCode, absent.stderr]).toEqual([1, expect.stringContaining("bind")]);
    const file = join(directory, "file");
    fs.writeFileSync(file, "kept");
    const occupied = await runDkv(["--port", "0", "--unixsocket", file, ...own]);
    expect([occupied.exitCode, occupied.stderr]).toEqual([1, expect.stringContaining(file)]);
    expect(fs.readFileSync(file, "utf8")).toBe("kept");
  },
  TIMEOUT_MS,
);

test(
  "the default addresses are all of IPv4 and of IPv6, for clients and for HTTP, and a port that is taken there ends the start",
  async () => {
    const directory = makeDirectory();
    const [port, httpPort] = [freePort(), freePort()];
    await start(directory, ["--port", `${port}`, "--http-port", `${httpPort}`]);
    // Where the machine has none, that is an address that may be unavailable.
    for (const host of hasIpv6() ? ["127.0.0.1", "::1"] : ["127.0.0.1"]) {
      expect(await ask(["-h", host, "-p", `${port}`], "PING")).toBe("PONG\n");
      const url = `http://${host.includes(":") ? `[${host}]` : host}:${httpPort}/readyz`;
      expect((await fetch(url)).status).toBe(200);
    }
    const other = ["--dir", join(directory, "other"), "--maxmemory", "256mb"];
    const second = await runDkv(["--bind", "-::*", "--port", `${port}`, ...other]);
    expect(second.exitCode).toBe(1);
    expect(second.stderr).toContain(hasIpv6() ? "Another process has the port" : "none of the");
  },
  TIMEOUT_MS,
);

test(
  "supervised systemd: READY=1 once clients are served, STOPPING=1 at the end, and daemonize has no effect",
  async () => {
    const directory = makeDirectory();
    const address = join(directory, "notify");
    const socket = new DatagramSocket(address);
    ended.push(() => socket.close());
    const args = ["--port", `${freePort()}`, "--supervised", "systemd", "--daemonize", "yes"];
    const { child } = await start(directory, [...args, "--bind", "127.0.0.1"], {
      NOTIFY_SOCKET: address,
    });
    let message = socket.receive();
    for (; message === undefined && child.exitCode === null; message = socket.receive())
      await Bun.sleep(10);
    expect(message!.split("\n")).toContain("READY=1");
    expect(socket.receive()).toBeUndefined();
    child.kill("SIGTERM");
    expect(await child.exited).toBe(0);
    expect(socket.receive()).toBe("STOPPING=1");
  },
  TIMEOUT_MS,
);

test(
  "daemonize yes: the command ends when the server is ready, whose number is in pidfile, or with its error",
  async () => {
    const directory = makeDirectory();
    const pidfile = join(directory, "pid");
    const port = freePort();
    const config = join(directory, "redis.conf");
    const lines = ["daemonize yes", `pidfile ${pidfile}`, `port ${port}`, "maxmemory 256mb"];
    fs.writeFileSync(
      config,
      [...lines, "bind 127.0.0.1", `dir ${join(directory, "data")}`].join("\n"),
    );
    fs.mkdirSync(join(directory, "data"));
    const first = await runDkv([config]);
    expect(first).toEqual({ exitCode: 0, stdout: "", stderr: "" });
    const pid = Number(fs.readFileSync(pidfile, "utf8"));
    ended.push(() => {
      if (fs.existsSync(pidfile)) process.kill(pid, "SIGKILL");
    });
    expect(await ask(["-p", `${port}`], "PING")).toBe("PONG\n");
    const second = await runDkv([config]);
    expect(second.exitCode).toBe(1);
    expect(second.stderr).toContain(`is in use by process ${pid}`);
    process.kill(pid, "SIGTERM");
    await until("it has ended", async () => !fs.existsSync(pidfile));
  },
  TIMEOUT_MS,
);
