/** Many clients whose sockets hand over long chunks, as those of the runtime do. */
import { expect, spyOn, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { InputSpill } from "../../src/server/input-spill.ts";
import { FakeClients } from "../support/fake-clients.ts";
import { encodeRequest } from "../support/raw-connection.ts";
import { takeMemory } from "../support/taken-memory.ts";

const MIB = 1 << 20;
const CHUNK_BYTES = 400_000;

test.each([
  [900_000, true],
  [1_100_000, true],
  [900_000, false],
])(
  "60 clients with values of %d bytes wait in little memory, and are served; room on the disk: %p",
  async (bytes, hasRoom) => {
    const directory = mkdtempSync(`${tmpdir()}/dkv-spill-`);
    using _ = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
    const spill = new InputSpill({
      fileSystem: new DiskFileSystem(),
      directory,
      minFreeDiskBytes: () => (hasRoom ? 0 : Infinity),
    });
    const [put, drop] = [spyOn(spill, "put"), spyOn(spill, "drop")];
    const clients = new FakeClients(4 * MIB, spill);
    const { account } = clients;
    const input = Buffer.concat(
      [
        ["SET", "k", "v".repeat(bytes)],
        ["REPLY", "7"],
      ].map(encodeRequest),
    );
    const all = Array.from({ length: 60 }, () => clients.open());
    const send = async (turns: number) => {
      for (let turn = 0; turn < turns; turn++) {
        for (const { session, isPaused } of all) {
          const rest = input.subarray(session.inflow.receivedBytes);
          if (!isPaused && rest.length > 0)
            session.onData(Buffer.from(rest.subarray(0, CHUNK_BYTES)));
        }
        await clients.turns(1);
      }
    };
    for (const client of all) client.read(MIB);
    const giveBack = takeMemory(account);
    await send(3);
    expect(account.waitingCount).toBeGreaterThan(40);
    expect(account.looseBytes < 6 * MIB).toBe(hasRoom);
    expect(readdirSync(directory)).toEqual([]);
    all.pop()!.session.kill();
    giveBack();
    await send(200);
    expect(all.map(({ session }) => session.outbox.sentBytes)).toEqual(all.map(() => 12));
    expect([account.heldBytes, account.looseBytes]).toEqual([0, 0]);
    expect(drop).toHaveBeenCalledTimes(hasRoom ? put.mock.calls.length : 0);
    spill.closeIfUnused();
  },
);

test("a client that waits behind hundreds of others keeps one KiB of its request", () => {
  const directory = mkdtempSync(`${tmpdir()}/dkv-spill-`);
  using _ = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
  const fileSystem = new DiskFileSystem();
  const spill = new InputSpill({ fileSystem, directory, minFreeDiskBytes: () => 0 });
  const clients = new FakeClients(4 * MIB, spill);
  const start = encodeRequest(["SET", "k", "v".repeat(900_000)]).subarray(0, 8192);
  takeMemory(clients.account);
  const sessions = Array.from({ length: 1000 }, () => clients.open().session);
  for (const session of sessions) session.onData(Buffer.from(start));
  expect(sessions[600].parser.unreadBytes).toBe(8192);
  expect(sessions.at(-1).parser.unreadBytes).toBe(1024);
  for (const session of sessions) session.kill();
  spill.closeIfUnused();
});
