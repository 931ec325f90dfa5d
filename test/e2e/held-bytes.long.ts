/**
 * The process stays within maxmemory whatever its clients leave lying in it: transactions, requests and replies made of
 * many values, none of which is large.
 */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { encodeCommand } from "../../bench/client.ts";
import { Skimmer } from "../../bench/noisy/replies.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import {
  askText as ask,
  encodeRequest,
  nextValue,
  RawConnection,
  silentClient,
} from "../support/raw-connection.ts";

const TIMEOUT_MS = 240_000;
const MIB = 1024 * 1024;
const BUDGET_BYTES = 300 * MIB;
let dkv: ManagedDkv;

beforeEach(async () => {
  dkv = await ManagedDkv.start(["--maxmemory", "300mb", "--appendfsync", "no"]);
}, TIMEOUT_MS);
afterEach(() => dkv.dispose());

/** The most that the process had resident until `work` was done. */
async function peakBytes(work: Promise<unknown>): Promise<number> {
  let isDone = false;
  let peak = 0;
  const ended = work.finally(() => {
    isDone = true;
  });
  while (!isDone) {
    peak = Math.max(peak, await dkv.residentBytes());
    await Bun.sleep(20);
  }
  await ended;
  return peak;
}

test(
  "a transaction of more than memory allows fails while it is queued",
  async () => {
    const connection = await RawConnection.open(dkv.port);
    expect(await ask(connection, "MULTI")).toBe("+OK");
    const command = encodeRequest(["SET", "k", "x".repeat(900_000)]);
    const replies = new Set<string>();
    const queue = async (): Promise<void> => {
      for (let i = 0; i < 1200; i++) {
        connection.send(command);
        replies.add(`${await connection.reply()}`.slice(0, 4));
      }
    };
    expect(await peakBytes(queue())).toBeLessThan(BUDGET_BYTES);
    expect([...replies]).toEqual(["+QUE", "-OOM"]);
    expect(await ask(connection, "EXEC")).toStartWith("-EXECABORT");
    expect(await ask(connection, "EXISTS", "k")).toBe(":0");
    connection.close();
  },
  TIMEOUT_MS,
);

test(
  "a request of more than memory allows is skipped, and its client learns the limit",
  async () => {
    const connection = await RawConnection.open(dkv.port);
    const pair = Buffer.from(`$1\r\nk\r\n$1000000\r\n${"x".repeat(1_000_000)}\r\n`);
    const send = async (): Promise<void> => {
      connection.send(Buffer.from("*1801\r\n$4\r\nMSET\r\n"));
      for (let i = 0; i < 900 && !(await connection.closes(1)); i++) connection.send(pair);
    };
    expect(await peakBytes(send())).toBeLessThan(BUDGET_BYTES);
    expect(`${await connection.reply()}`).toStartWith(
      `-ERR Protocol error: too big request: maxmemory leaves ${BUDGET_BYTES / 4} bytes`,
    );
    expect(await connection.closes(30_000)).toBe(true);
  },
  TIMEOUT_MS,
);

test(
  "unfinished requests of many clients take no more than memory allows",
  async () => {
    const pair = `$1\r\nk\r\n$1000000\r\n${"x".repeat(1_000_000)}\r\n`;
    const bytes = Buffer.from(`*2001\r\n$4\r\nMSET\r\n${pair.repeat(12)}`);
    const clients = await Promise.all(
      Array.from({ length: 40 }, () => RawConnection.open(dkv.port)),
    );
    for (const client of clients) client.send(bytes);
    expect(await peakBytes(Bun.sleep(3000))).toBeLessThan(BUDGET_BYTES);
    for (const client of clients) client.close();
    expect(await ask(await RawConnection.open(dkv.port), "SET", "k", "x".repeat(20_000_000))).toBe(
      "+OK",
    );
  },
  TIMEOUT_MS,
);

test.each([
  [32_000, 1100],
  [900_000, 35],
])(
  "replies of many values of %i bytes that nobody reads take no more than memory allows",
  async (length, count) => {
    const setting = await RawConnection.open(dkv.port);
    expect(await ask(setting, "SET", "k", "x".repeat(length))).toBe("+OK");
    const mget = encodeRequest(["MGET", ...new Array<string>(count).fill("k")]);
    const get = encodeRequest(["GET", "k"]);
    const exec = ["MULTI", "EXEC"].map((word) => encodeRequest([word]));
    const transaction = Buffer.concat([exec[0]!, ...new Array(count).fill(get), exec[1]!]);
    for (const request of [mget, transaction]) {
      const clients = await Promise.all(
        Array.from({ length: 40 }, () => silentClient(dkv.port, request)),
      );
      expect(await peakBytes(Bun.sleep(1500))).toBeLessThan(BUDGET_BYTES);
      for (const client of clients) client.terminate();
    }
    const some = Math.floor(count / 4);
    setting.send(encodeRequest(["MGET", ...new Array<string>(some).fill("k")]));
    expect((await setting.reply())?.length).toBeGreaterThan(some * length);
    setting.close();
  },
  TIMEOUT_MS,
);

test.each([
  [100_000, 0],
  [10_000, 900],
])(
  "long replies of many values that are asked for at the same time take turns, and all are given: %i bytes, each %i longer",
  async (length, more) => {
    const setting = await RawConnection.open(dkv.port);
    const keys = Array.from({ length: 200 }, (_, i) => `k${i}`);
    for (const [i, key] of keys.entries())
      expect(await ask(setting, "SET", key, "x".repeat(length + more * i))).toBe("+OK");
    const mget = ["MGET", ...keys];
    const gets = keys.map((key) => ["GET", key]);
    for (const queued of [[], gets, [mget]]) {
      const clients = await Promise.all(Array.from({ length: 20 }, () => Skimmer.open(dkv.port)));
      const queue = async (client: Skimmer): Promise<void> => {
        for (const words of [["MULTI"], ...queued]) await client.ask([encodeCommand(words)]);
      };
      if (queued.length > 0) await Promise.all(clients.map(queue));
      const last = encodeCommand(queued.length > 0 ? ["EXEC"] : mget);
      const replies = Promise.all(clients.map((client) => client.ask([last])));
      expect(await peakBytes(replies)).toBeLessThan(BUDGET_BYTES);
      expect((await replies).map(({ bulks }) => bulks)).toEqual(new Array<number>(20).fill(200));
      for (const client of clients) client.close();
    }
    setting.close();
  },
  TIMEOUT_MS,
);

test(
  "values whose memory is freed once they have left come whole, also when their command runs again or is silent",
  async () => {
    const connection = await RawConnection.open(dkv.port);
    const monitor = await RawConnection.open(dkv.port);
    expect(await ask(monitor, "MONITOR")).toBe("+OK");
    const value = "0123456789".repeat(50_000);
    const large = value.repeat(3);
    for (const [key, text] of [
      ["k", value],
      ["large", large],
    ] as const)
      expect(await ask(connection, "SET", key, text)).toBe("+OK");
    const requests = [
      ["CLIENT", "REPLY", "SKIP"],
      ["MGET", "k", "k"],
      ["MULTI"],
      ...[
        ["GET", "k"],
        ["GETRANGE", "k", "1", "-1"],
        ["GET", "large"],
        ["GET", "k"],
      ],
      ["EXEC"],
      ["MGET", "k", "k", "k"],
    ];
    connection.send(Buffer.concat(requests.map(encodeRequest)));
    for (let i = 0; i < 5; i++) await connection.reply();
    expect(await nextValue(connection)).toEqual([value, value.slice(1), large, value]);
    expect(await nextValue(connection)).toEqual([value, value, value]);
    for (const client of [connection, monitor]) client.close();
  },
  TIMEOUT_MS,
);

test(
  "a client that reads nothing is not served beyond the value that it does not take",
  async () => {
    const setting = await RawConnection.open(dkv.port);
    expect(await ask(setting, "SET", "k", "x".repeat(1_000_000))).toBe("+OK");
    const gets = Buffer.concat(new Array<Uint8Array>(10).fill(encodeRequest(["GET", "k"])));
    const clients = await Promise.all(
      Array.from({ length: 140 }, () => silentClient(dkv.port, gets)),
    );
    expect(await peakBytes(Bun.sleep(2000))).toBeLessThan(BUDGET_BYTES);
    for (const client of clients) client.terminate();
    setting.close();
  },
  TIMEOUT_MS,
);

test(
  "a transaction that is run again and again gives back what each run has taken",
  async () => {
    const client = await Skimmer.open(dkv.port);
    const run = (...words: string[]) => client.ask([encodeCommand(words)]);
    for (let i = 0; i < 500; i++) await run("SET", `${i}`.padEnd(15_000, "k"), "");
    await run("SET", "v", "x".repeat(1_100_000));
    await run("MULTI");
    await run("KEYS", "*");
    // Each of them waits twice, for memory and for a copy, and all before it runs again then.
    for (let i = 0; i < 25; i++) await run("GET", "v");
    const reply = run("EXEC");
    expect(await peakBytes(reply)).toBeLessThan(BUDGET_BYTES);
    expect((await reply).bulks).toBe(501 + 25);
    client.close();
  },
  TIMEOUT_MS,
);

test(
  "commands that work on large values take no more than memory allows, however many run at a time",
  async () => {
    const setting = await RawConnection.open(dkv.port);
    const value = "x".repeat(10_000_000);
    for (const key of ["a", "b"]) expect(await ask(setting, "SET", key, value)).toBe("+OK");
    expect(await ask(setting, "SET", "bits", "x".repeat(2_000_000))).toBe("+OK");
    // The tables of LCS take turns for memory, which exceeds the default on a busy machine.
    expect(await ask(setting, "CONFIG", "SET", "memory-wait-timeout", "200")).toBe("+OK");
    const line = "abcdefghijk".repeat(860);
    for (const key of ["c", "d"]) expect(await ask(setting, "SET", key, line)).toBe("+OK");
    const commands: [count: number, words: string[], reply: string][] = [
      [40, ["BITOP", "OR", "result:", "a", "b"], ":10000000"],
      [400, ["BITCOUNT", "bits"], ":8000000"],
      [24, ["LCS", "c", "d"], `$${line.length}\r\n${line}`],
    ];
    for (const [count, words, reply] of commands) {
      const clients = await Promise.all(
        Array.from({ length: count }, () => RawConnection.open(dkv.port)),
      );
      const replies = Promise.all(
        clients.map((client, i) =>
          ask(client, ...words.map((word) => word.replace(/:$/, `:${i}`))),
        ),
      );
      expect(await peakBytes(replies)).toBeLessThan(BUDGET_BYTES);
      expect(new Set(await replies)).toEqual(new Set([reply]));
      for (const client of clients) client.close();
    }
    expect(await ask(setting, "SET", "short", "xyxy")).toBe("+OK");
    expect(await ask(setting, "LCS", "a", "short")).toBe("$2\r\nxx");
    setting.close();
  },
  TIMEOUT_MS,
);

test(
  "clients that each leave less than a megabyte lying are spilled once all have much, and others are served",
  async () => {
    const honest = await RawConnection.open(dkv.port);
    const unfinished = encodeRequest(["SET", "k", "x".repeat(1_000_000)]).subarray(0, 950_000);
    const clients = await Promise.all(
      Array.from({ length: 600 }, () => silentClient(dkv.port, unfinished)),
    );
    const talk = async (): Promise<void> => {
      for (let i = 0; i < 200; i++) {
        expect(await ask(honest, "SET", "small", `${i}`)).toBe("+OK");
        await Bun.sleep(10);
      }
    };
    expect(await peakBytes(talk())).toBeLessThan(BUDGET_BYTES);
    expect(await ask(honest, "SET", "large", "x".repeat(20_000_000))).toBe("+OK");
    expect(await ask(honest, "INFO", "dkv")).toMatch(/disk_spill_bytes:[1-9]/);
    for (const client of clients) client.terminate();
    honest.close();
  },
  TIMEOUT_MS,
);
