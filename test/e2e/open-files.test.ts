/** A store with more tables than the process may have open files. */

import { expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { DKV } from "../support/dkv-program.ts";
import { freePorts } from "../support/ports.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";

const PORT = freePorts(1);
const LIMIT = 300;
const KEYS = 250_000;

test("a store of many tables does not end for want of files", async () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-files-`);
  const child = Bun.spawn(
    [
      ...["sh", "-c", `ulimit -n ${LIMIT}; exec "$@"`, "sh", ...DKV],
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
}, 90_000);
