/** A process that may have few open files: many tables, many connections, and no file left. */

import { expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import * as net from "node:net";
import { tmpdir } from "node:os";
import { until } from "../support/dkv-cluster.ts";
import { DKV } from "../support/dkv-program.ts";
import { freePort, freePorts } from "../support/ports.ts";
import { askValue, encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { startServer } from "../support/server-process.ts";

const PORT = freePorts(1);
const LIMIT = 300;
const KEYS = 250_000;
const LIMITED = ["sh", "-c", `ulimit -n ${LIMIT}; exec "$@"`, "sh"];

test("a store of many tables does not end for want of files", async () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-files-`);
  const child = Bun.spawn(
    [
      ...[...LIMITED, ...DKV],
      ...["--port", `${PORT}`, "--dir", directory, "--appendfsync", "no", "--maxmemory", "256mb"],
      ...["--bind", "127.0.0.1", "--engine-table-bytes", "1mb", "--engine-level-base-bytes", "1mb"],
    ],
    { stdout: "ignore", stderr: "ignore" },
  );
  let connection: RawConnection | undefined;
  for (let i = 0; connection === undefined && i < 1200; i++) {
    connection = await RawConnection.open(PORT).catch(() => undefined);
    if (connection === undefined) await Bun.sleep(50);
  }
  let written = 0;
  for (; written < KEYS; written += 500) {
    const words = ["MSET"];
    for (let i = written; i < written + 500; i++) words.push(`key:${i}`, "v".repeat(1000));
    connection!.send(encodeRequest(words));
    if ((await connection!.reply().catch(() => undefined)) === undefined) break;
  }
  const tableCount = () =>
    readdirSync(`${directory}/tables`).filter((name) => name.endsWith(".table")).length;
  await Bun.sleep(500);
  let tables = tableCount();
  for (let i = 0; tables <= LIMIT / 2 && i < 600; i++) {
    await Bun.sleep(50);
    tables = tableCount();
  }
  const { exitCode } = child;
  connection!.close();
  child.kill("SIGKILL");
  await child.exited;
  rmSync(directory, { recursive: true });
  expect(tables).toBeGreaterThan(LIMIT / 2);
  expect({ written, exitCode }).toEqual({ written: KEYS, exitCode: null });
}, 120_000);

test("idle connections to the HTTP port leave files for the log and for clients, and probes reach a full server", async () => {
  const httpPort = freePort();
  const server = await startServer((port, directory) => [
    ...[...LIMITED, ...DKV, "--port", `${port}`, "--http-port", `${httpPort}`],
    ...["--dir", directory, "--maxmemory", "128mb", "--loglevel", "nothing"],
  ]);
  const clients: RawConnection[] = [];
  const idle = Array.from({ length: LIMIT + 50 }, () =>
    net.connect(httpPort, "127.0.0.1").on("error", () => undefined),
  );
  const idleCount = () => idle.filter((socket) => !socket.destroyed).length;
  try {
    await until("the surplus is closed", async () => idleCount() <= LIMIT / 4);
    do clients.push(await RawConnection.open(server.port));
    while ((await askValue(clients.at(-1)!, "PING")) === "PONG");
    expect(clients.length).toBeWithin(LIMIT / 4, LIMIT / 3);
    for (let i = 0; i < 300; i++)
      expect(await askValue(clients[0]!, "SET", `k${i}`, "v".repeat(100_000))).toBe("OK");
    for (const socket of idle) socket.destroy();
    await until("clients have all of their files", async () => {
      const client = await RawConnection.open(server.port);
      if ((await askValue(client, "PING")) === "PONG") clients.push(client);
      return clients.length > LIMIT / 2;
    });
    expect((await fetch(`http://127.0.0.1:${httpPort}/livez`)).status).toBe(200);
  } finally {
    for (const client of clients) client.close();
    await server.stop();
  }
}, 120_000);

test("without a descriptor the disk uses its spare ones, then counts as full, and a sync waits", async () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-files-`);
  const script = `${import.meta.dirname}/../base/without-descriptors.ts`;
  const child = Bun.spawn([...LIMITED, process.execPath, script, directory]);
  const output = await new Response(child.stdout).text();
  rmSync(directory, { recursive: true });
  expect(JSON.parse(output)).toEqual({
    names: ["first"],
    refusal: "DiskFullError",
    syncWithout: "pending",
    left: ["second"],
  });
});
