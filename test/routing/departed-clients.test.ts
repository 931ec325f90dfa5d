/** Clients that close their connection while a command of theirs waits leave their place to others. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";

const TIMEOUT_MS = 60_000;
const LEAVING = 20;
let dkv: ManagedDkv;
let control: RawConnection;

beforeAll(async () => {
  dkv = await ManagedDkv.start(["--maxmemory", "256mb", "--appendfsync", "no"]);
  control = await RawConnection.open(dkv.port);
}, TIMEOUT_MS);
afterAll(() => dkv.dispose());

async function ask(...words: string[]): Promise<string> {
  control.send(encodeRequest(words));
  return Buffer.from((await control.reply()) ?? "(closed)").toString("latin1");
}

/** Connected clients but the asking one, once there are none or it has taken too long. */
async function remaining(): Promise<number> {
  const deadline = performance.now() + 20_000;
  for (;;) {
    const count = (await ask("CLIENT", "LIST")).split("id=").length - 2;
    if (count === 0 || performance.now() > deadline) return count;
    await Bun.sleep(20);
  }
}

async function leaveBehind(...requests: string[][]): Promise<void> {
  for (let i = 0; i < LEAVING; i++) {
    const client = await RawConnection.open(dkv.port);
    client.send(Buffer.concat(requests.map(encodeRequest)));
    client.close();
  }
  // Accepted behind them: all of them are known by then.
  const last = await RawConnection.open(dkv.port);
  last.send(encodeRequest(["PING"]));
  await last.reply();
  last.close();
}

test(
  "DEBUG SLEEP ends with its client, as do those behind it",
  async () => {
    await leaveBehind(["DEBUG", "SLEEP", "86400"]);
    expect(await remaining()).toBe(0);
    await leaveBehind(["DEBUG", "SLEEP", "86400"], ["DEBUG", "SLEEP", "86400"]);
    expect(await remaining()).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "DEBUG SLEEP ends with a client that has sent more since",
  async () => {
    const client = await RawConnection.open(dkv.port);
    for (const words of [["DEBUG", "SLEEP", "86400"], ["PING"], ["PING"]]) {
      client.send(encodeRequest(words));
      await Bun.sleep(20);
    }
    client.close();
    expect(await remaining()).toBe(0);
  },
  TIMEOUT_MS,
);

test(
  "a client that goes during CLIENT PAUSE leaves its command behind",
  async () => {
    expect(await ask("CLIENT", "PAUSE", "60000", "WRITE")).toBe("+OK\r\n");
    await leaveBehind(["SET", "paused", "1"]);
    expect(await remaining()).toBe(0);
    expect(await ask("CLIENT", "UNPAUSE")).toBe("+OK\r\n");
    expect(await ask("EXISTS", "paused")).toBe(":0\r\n");
  },
  TIMEOUT_MS,
);
