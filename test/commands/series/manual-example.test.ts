/** The example of docs/time-series.md, run as it stands there. */
import { afterAll, expect, test } from "bun:test";
import { terminalReply } from "../../../src/resp/reply-text.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { RawConnection } from "../../support/raw-connection.ts";

let server: ManagedDkv;
afterAll(() => server?.dispose());

test("the example of docs/time-series.md gives its replies", async () => {
  const page = await Bun.file(`${import.meta.dir}/../../../docs/time-series.md`).text();
  const steps = [...page.matchAll(/^ {4}> (.*)\n((?: {4}[^>].*\n)*)/gm)];
  expect(steps.length).toBeGreaterThan(4);
  server = await ManagedDkv.start(["--appendfsync", "no"]);
  const connection = await RawConnection.open(server.port);
  for (const [, line, shown] of steps) {
    connection.send(Buffer.from(`${line}\r\n`));
    const reply = terminalReply(Buffer.from((await connection.reply())!));
    expect(reply, line).toBe(shown!.replace(/^ {4}/gm, "").trimEnd());
  }
  connection.close();
}, 120_000);
