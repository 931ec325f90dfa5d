/**
 * The memory for large values is one share for all clients: whoever holds some of it gives it back when it is done, and
 * cannot keep others waiting by doing nothing.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { freePort } from "../support/dkv-process.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { encodeRequest, RawConnection, silentClient } from "../support/raw-connection.ts";

const TIMEOUT_MS = 60_000;
/** The pool has 12 MiB, so this needs the overdraft. */
const LARGE = "x".repeat(14_000_000);
let dkv: ManagedDkv;
let httpPort: number;

beforeAll(async () => {
  httpPort = freePort();
  dkv = await ManagedDkv.start([
    ...["--maxmemory", "192mb", "--appendfsync", "no", "--http-port", `${httpPort}`],
  ]);
}, TIMEOUT_MS);
afterAll(() => dkv.dispose());

async function ask(connection: RawConnection, ...words: string[]): Promise<string> {
  connection.send(encodeRequest(words));
  const reply = Buffer.from((await connection.reply()) ?? "(closed)").toString("latin1");
  return reply.slice(0, reply.indexOf("\r"));
}

test(
  "a client that has sent a large argument to a command without use for it holds no memory",
  async () => {
    const idle = await RawConnection.open(dkv.port);
    const other = await RawConnection.open(dkv.port);
    for (const words of [
      ["HSET", "h", "f", LARGE],
      ["KEYS", LARGE],
      ["CONFIG", LARGE],
      ["SET", "k", "v", "EX", LARGE],
    ]) {
      await ask(idle, ...words);
      expect(await ask(other, "SET", "k", LARGE)).toBe("+OK");
    }
    idle.close();
    other.close();
  },
  TIMEOUT_MS,
);

test(
  "clients that hold memory and do nothing are spilled while others wait for it",
  async () => {
    const other = await RawConnection.open(dkv.port);
    const value = "x".repeat(8_000_000);
    expect(await ask(other, "SET", "read", value)).toBe("+OK");
    const readers = [
      await silentClient(dkv.port, encodeRequest(["GET", "read"])),
      await silentClient(httpPort, Buffer.from("GET /kv/read HTTP/1.1\r\nHost: dkv\r\n\r\n")),
    ];
    const sender = await RawConnection.open(dkv.port);
    sender.send(encodeRequest(["SET", "sent", LARGE]).subarray(0, 40));
    await Bun.sleep(500);
    // Beside the sender there is no room for this one.
    const half = "x".repeat(20_000_000);
    expect(await ask(other, "MSET", "k", half, "l", half)).toBe("+OK");
    sender.send(encodeRequest(["SET", "sent", LARGE]).subarray(40));
    expect(`${await sender.reply()}`).toBe("+OK\r\n");
    sender.close();
    for (const reader of readers) reader.terminate();
    other.close();
  },
  TIMEOUT_MS,
);

test(
  "clients that send a large value behind the request for another do not wait for each other",
  async () => {
    const setting = await RawConnection.open(dkv.port);
    expect(await ask(setting, "SET", "k", LARGE)).toBe("+OK");
    const requests = Buffer.concat(
      [
        ["GET", "k"],
        ["SET", "other", LARGE],
      ].map(encodeRequest),
    );
    const clients = await Promise.all([1, 2, 3].map(() => RawConnection.open(dkv.port)));
    for (const client of clients) client.send(requests);
    for (const client of clients) {
      expect((await client.reply())?.length).toBeGreaterThan(LARGE.length);
      expect(`${await client.reply()}`).toBe("+OK\r\n");
      client.close();
    }
    setting.close();
  },
  TIMEOUT_MS,
);

test(
  "what a pipeline has replied before does not make a short reply wait for memory",
  async () => {
    const [uploading, reading] = [
      await RawConnection.open(dkv.port),
      await RawConnection.open(dkv.port),
    ];
    expect(await ask(reading, "SET", "k", "x".repeat(30_828))).toBe("+OK");
    uploading.send(encodeRequest(["SET", "sent", "x".repeat(2_000_000)]).subarray(0, 1000));
    await Bun.sleep(50);
    const gets = Array.from({ length: 34 }, () => encodeRequest(["GET", "k"]));
    const missing = Array.from({ length: 1000 }, (_, index) => `missing:${index}`);
    reading.send(Buffer.concat([...gets, encodeRequest(["MGET", ...missing])]));
    for (let count = 0; count < 34; count++) await reading.reply();
    const late = Bun.sleep(3000).then(() => undefined);
    expect((await Promise.race([reading.reply(), late]))?.length).toBe(7 + 1000 * 5);
    uploading.close();
    reading.close();
  },
  TIMEOUT_MS,
);

test(
  "a large argument waits for its memory behind one that is done with",
  async () => {
    const clients = await Promise.all([1, 2, 3].map(() => RawConnection.open(dkv.port)));
    expect(await ask(clients[0]!, "SET", "v", "there")).toBe("+OK");
    const first = encodeRequest(["SET", "v", "x".repeat(1_100_000), "NX"]);
    const second = encodeRequest(["SET", "B", "x".repeat(20_000_000)]);
    for (const client of clients) client.send(Buffer.concat([first, second]));
    for (const client of clients) {
      expect(Buffer.from((await client.reply())!).toString()).toBe("$-1\r\n");
      expect(Buffer.from((await client.reply())!).toString()).toBe("+OK\r\n");
      client.close();
    }
  },
  TIMEOUT_MS,
);

test(
  "what comes behind a large reply waits for its memory, as other clients' requests do",
  async () => {
    const value = "x".repeat(12_000_000);
    const clients = await Promise.all([1, 2, 3, 4].map(() => RawConnection.open(dkv.port)));
    expect(await ask(clients[0]!, "SET", "k", value)).toBe("+OK");
    const requests = Buffer.concat([
      encodeRequest(["GET", "k"]),
      encodeRequest(["SET", "other", LARGE]),
    ]);
    for (const client of clients) client.send(requests);
    for (const client of clients) {
      expect((await client.reply())?.length).toBeGreaterThan(value.length);
      expect(`${await client.reply()}`).toBe("+OK\r\n");
      client.close();
    }
  },
  TIMEOUT_MS,
);

test(
  "one transaction after the other gives its memory back",
  async () => {
    const client = await RawConnection.open(dkv.port);
    const value = "x".repeat(2_000_000);
    const transaction = [["MULTI"], ["SET", "k", value], ["EXEC"]].map(encodeRequest);
    const count = 40;
    client.send(Buffer.concat(Array.from({ length: count }, () => transaction).flat()));
    for (let i = 0; i < count; i++) {
      expect(`${await client.reply()}`).toBe("+OK\r\n");
      expect(`${await client.reply()}`).toBe("+QUEUED\r\n");
      expect(`${await client.reply()}`).toBe("*1\r\n+OK\r\n");
    }
    client.close();
  },
  TIMEOUT_MS,
);

test(
  "a client that ends itself in a transaction that must wait is answered, and takes no memory with it",
  async () => {
    const other = await RawConnection.open(dkv.port);
    expect(await ask(other, "SET", "k", "x".repeat(20_000_000))).toBe("+OK");
    for (let round = 0; round < 4; round++) {
      const holder = await silentClient(dkv.port, encodeRequest(["GET", "k"]));
      await Bun.sleep(100);
      const client = await RawConnection.open(dkv.port);
      const id = (await ask(client, "CLIENT", "ID")).slice(1);
      const requests = [
        ["MULTI"],
        ["CLIENT", "KILL", "ID", id, "SKIPME", "no"],
        ["GET", "k"],
        ["EXEC"],
      ];
      client.send(Buffer.concat(requests.map(encodeRequest)));
      await Bun.sleep(100);
      holder.terminate();
      expect(await client.closes(30_000)).toBe(true);
    }
    const late = Bun.sleep(15_000).then(() => "waits");
    expect(await Promise.race([ask(other, "SET", "k", "x".repeat(23_000_000)), late])).toBe("+OK");
    other.close();
  },
  TIMEOUT_MS,
);
