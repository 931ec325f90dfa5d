import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { connect, type NetConnectOpts } from "node:net";
import { networkInterfaces, tmpdir } from "node:os";
import { join } from "node:path";
import { DkvProcess } from "../support/dkv-process.ts";
import { whyNoRing } from "../support/io-uring.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { askValue, nextValue, RawConnection } from "../support/raw-connection.ts";

const CONNECTIONS = Number(process.env["DKV_TEST_CONNECTIONS"] ?? 300);
const addresses = Object.values(networkInterfaces()).flat();
const whyNoIpv6 = addresses.some((each) => each?.address === "::1") ? "" : " (skipped: no ::1)";
const canTrace =
  Bun.which("strace") !== null && Bun.spawnSync(["strace", "-D", "true"]).exitCode === 0;
const whyNoTrace = canTrace ? "" : " (skipped: strace is missing or may not trace)";

const parent = mkdtempSync(join(tmpdir(), "dkv-sockets-"));
afterAll(() => rmSync(parent, { recursive: true, force: true }));

/** Sends all of `requests` and closes the sending side; only then reads, until the server closes. */
async function exchange(place: NetConnectOpts, requests: string): Promise<string> {
  const socket = connect({ ...place, allowHalfOpen: true });
  await once(socket.end(requests), "finish");
  return Buffer.concat(await Array.fromAsync<Buffer>(socket)).toString("latin1");
}

function contract(api: string): void {
  const path = join(parent, api);
  let server: ManagedDkv;
  const tcp = () => ({ host: "127.0.0.1", port: server.port });
  const ask = (command: string) => exchange(tcp(), `${command}\r\n`);
  beforeAll(async () => {
    const places = ["--unixsocket", path, "--bind", "127.0.0.1", "-::1"];
    server = await ManagedDkv.start(["--multiplexing-api", api, ...places]);
  });
  afterAll(() => server.dispose());

  test("INFO names it, and CLIENT INFO the addresses of TCP and Unix sockets", async () => {
    expect(await ask("INFO server")).toContain(`multiplexing_api:${api}\r\n`);
    expect(await ask("CLIENT INFO")).toContain(`laddr=127.0.0.1:${server.port} `);
    expect(await exchange({ path }, "CLIENT INFO\r\n")).toContain(` addr=${path}:0 `);
  });

  test.skipIf(whyNoIpv6 !== "")(`a client connects over IPv6${whyNoIpv6}`, async () => {
    expect(await exchange({ ...tcp(), host: "::1" }, "CLIENT INFO\r\n")).toContain(" addr=[::1]:");
  });

  test("a half-closed client gets all replies to a pipeline larger than the sockets' buffers", async () => {
    const values = Array.from({ length: 4000 }, (_, i) => `$${i}\r\n${"".padEnd(i, `${i}`)}\r\n`);
    const requests = values.map((value) => `*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${value}GET k\r\n`);
    const replies = values.map((value) => `+OK\r\n${value}`).join("");
    for (const place of [tcp(), { path }])
      expect((await exchange(place, requests.join(""))) === replies).toBe(true);
  });

  test(`${CONNECTIONS} clients are answered together, and leave no descriptor behind`, async () => {
    const folder = `/proc/${server.pid}/fd`;
    const isSocket = (name: string) =>
      statSync(join(folder, name), { throwIfNoEntry: false })?.isSocket();
    const descriptors = () => readdirSync(folder).filter(isSocket).length;
    const before = descriptors();
    const clients: RawConnection[] = [];
    while (clients.length < CONNECTIONS) clients.push(await RawConnection.open(server.port));
    for (const [i, client] of clients.entries()) client.send(Buffer.from(`INCRBY n${i} ${i}\r\n`));
    for (const [i, client] of clients.entries()) expect(await nextValue(client)).toBe(i);
    expect(descriptors()).toBeGreaterThanOrEqual(CONNECTIONS);
    for (const client of clients) client.close();
    while (descriptors() > before) await Bun.sleep(5);
  });

  test("kill -9 ends the connections, frees the port at once, and loses no answered write", async () => {
    const client = await RawConnection.open(server.port);
    expect(await askValue(client, "SET", "last", "kept")).toBe("OK");
    await server.kill();
    Bun.listen({ hostname: "127.0.0.1", port: server.port, socket: { data() {} } }).stop(true);
    expect(await nextValue(client)).toBe("(closed)");
    await server.restart();
    expect(await ask("GET last")).toBe("$4\r\nkept\r\n");
    expect(await server.terminate()).toBe(0);
  });
}

describe("multiplexing-api epoll", () => contract("epoll"));
describe.skipIf(whyNoRing !== "")(`multiplexing-api io_uring${whyNoRing}`, () =>
  contract("io_uring"),
);

describe.skipIf(!canTrace)(`where io_uring is forbidden${whyNoTrace}`, () => {
  const strace = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null"];
  const launch = (api: string) =>
    new DkvProcess({
      directory: join(parent, `forbidden-${api}`),
      arguments: ["--multiplexing-api", api],
      under: [...strace, "-e", "trace=io_uring_setup", "-e", "inject=io_uring_setup:error=EPERM"],
    });

  test("auto serves clients without it, and logs why", async () => {
    const server = launch("auto");
    try {
      await server.ready();
      const info = await exchange({ host: "127.0.0.1", port: server.port }, "INFO server\r\n");
      expect(info).toContain("multiplexing_api:epoll");
      expect(server.output).toContain("io_uring_setup failed with EPERM");
    } finally {
      await server.kill();
    }
  });

  test("io_uring does not start, and says what to do", async () => {
    const server = launch("io_uring");
    const code = await server.exitCode(30_000);
    await server.kill();
    expect(code).toBe(1);
    expect(server.output).toContain("set multiplexing-api auto");
  });
});
