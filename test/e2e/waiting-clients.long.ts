/** Clients that wait for their links, for a pause or for elements keep no other client from its memory. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { until } from "../support/dkv-cluster.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { PacedClient, shownBulk } from "../support/paced-client.ts";
import { infoNumbers } from "../support/taken-memory.ts";

const TIMEOUT_MS = 180_000;
const MB = 1_000_000;
const TOO_LATE = expect.stringMatching(
  /^-OOM .* waited too long for memory, and nothing was written/,
);
const value = (bytes) => Buffer.alloc(bytes, "0123456789a");

describe.each(["auto", "epoll"])("multiplexing-api %s", (api) => {
  let dkv: ManagedDkv;
  let fast: PacedClient;
  const opened = [];
  const open = async (count) => {
    for (let i = 0; i < count; i++) opened.push(await PacedClient.open(dkv.port));
    return opened.slice(-count);
  };
  const untilInfo = (name, isRight) =>
    until(`${name}: ${isRight}`, async () => isRight((await infoNumbers(dkv.port))[name]));
  const it = (name, body) => test(name, body, TIMEOUT_MS);

  beforeEach(async () => {
    dkv = await ManagedDkv.start([
      "--maxmemory",
      "256mb",
      "--appendfsync",
      "no",
      "--multiplexing-api",
      api,
    ]);
    [fast] = await open(1);
    await fast.ask(["SET", "film", value(20 * MB)]);
  }, TIMEOUT_MS);
  afterEach(() => {
    for (const client of opened.splice(0)) client.vanish();
    return dkv.dispose();
  });

  /** Has a client take the overdraft, with nothing to spill to. It reads too slowly for its socket to report room. */
  async function holdMemory() {
    await fast.ask(["CONFIG", "SET", "max-spill", "0"]);
    const [reader] = await open(1);
    const replies = reader.allow(Infinity, 1).ask(["GET", "film"]);
    const timer = setInterval(() => reader.allow(Infinity, 1), 2000);
    await untilInfo("memory_large_values", (bytes) => bytes >= 20 * MB);
    return () => {
      clearInterval(timer);
      reader.allow();
      return replies;
    };
  }

  it("a client that reads steadily is not disconnected, even if others wait for its memory", async () => {
    const finish = await holdMemory();
    const waiting = fast.ask(["GET", "film"]);
    await Bun.sleep(13_000);
    expect([await finish(), await waiting].flat()).toEqual(
      Array(2).fill(shownBulk(value(20 * MB))),
    );
  });

  it("reads are served while hundreds of writers are paused", async () => {
    const writers = await open(400);
    await fast.ask(["CLIENT", "PAUSE", "600000", "WRITE"]);
    const replies = writers.map((each, at) => each.ask(["SET", `${at % 9}`, value(0.2 * MB)]));
    await untilInfo("blocked_clients", (count) => count === 400);
    expect(await fast.ask(["GET", "film"])).toEqual([shownBulk(value(20 * MB))]);
    await fast.ask(["CLIENT", "UNPAUSE"]);
    expect(new Set((await Promise.all(replies)).flat())).toEqual(new Set(["+OK"]));
    expect(await fast.ask(["GET", "8"])).toEqual([shownBulk(value(0.2 * MB))]);
  });

  it("a fast client is served beside slow uploads", async () => {
    const uploads = await open(100);
    const replies = uploads.map((each) =>
      each.allow(0.2 * MB).ask(["SET", "photo", value(2 * MB), "NX"]),
    );
    expect(await fast.ask(["SET", "film", value(20 * MB)])).toEqual(["+OK"]);
    for (const each of uploads) each.allow();
    expect(new Set((await Promise.all(replies)).flat())).toEqual(new Set(["+OK", "$-1"]));
  });

  it("clients that give up their wait for memory do not count", async () => {
    const finish = await holdMemory();
    const workers = await open(20);
    for (const each of workers) void each.ask(["GET", "film"]);
    await untilInfo("memory_waiting_clients", (count) => count === 20);
    for (const [at, each] of workers.entries()) each[at % 2 === 0 ? "leave" : "vanish"]();
    await untilInfo("connected_clients", (count) => count === 3);
    expect((await infoNumbers(dkv.port)).memory_waiting_clients).toBe(0);
    await finish();
  });

  it("a wait for memory ends with an error, writes nothing, and leaves the connection usable", async () => {
    await fast.ask(["SET", "page", value(0.9 * MB)], ["CONFIG", "SET", "memory-wait-timeout", "1"]);
    const finish = await holdMemory();
    const [upload, read, reply, queue] = await open(4);
    const sets = Array(22).fill(["SET", "new", value(0.9 * MB)]);
    const replies = await Promise.all([
      upload.ask(["MULTI"], ["SET", "new", value(20 * MB)], ["EXEC"]),
      read.ask(["GETDEL", "film"], ["PING"]),
      reply.ask(["MGET", ...Array(22).fill("page")], ["PING"]),
      queue.ask(["MULTI"], ...sets, ["EXEC"]),
    ]);
    const aborted = expect.stringContaining("-EXECABORT");
    expect(replies).toEqual([
      ["+OK", TOO_LATE, aborted],
      [TOO_LATE, "+PONG"],
      [TOO_LATE, "+PONG"],
      expect.arrayContaining([TOO_LATE, aborted]),
    ]);
    expect(await fast.ask(["EXISTS", "film"], ["EXISTS", "new"])).toEqual([":1", ":0"]);
    await finish();
    await untilInfo("memory_large_values", (bytes) => bytes === 0);
  });

  it("a blocked client keeps nothing of the command before", async () => {
    const [producer] = await open(1);
    void producer.ask(
      [
        "MSET",
        ...Array(48)
          .fill(["k", value(0.5 * MB)])
          .flat(),
      ],
      ["BLPOP", "list", "0"],
    );
    await untilInfo("blocked_clients", (count) => count === 1);
    const {
      memory_large_values: held,
      memory_loose: loose,
      spill_written_bytes,
    } = await infoNumbers(dkv.port);
    expect([held, loose < MB, spill_written_bytes]).toEqual([0, true, 0]);
  });

  it("one program may have two long transactions open, and neither may outgrow its limit on the disk", async () => {
    const [first, second] = await open(2);
    const sets = (key) => Array(20).fill(["APPEND", key, value(MB)]);
    await first.ask(["MULTI"], ...sets("a"));
    await second.ask(["MULTI"], ...sets("b"), ...sets("b"), ...sets("b"));
    expect((await first.ask(["EXEC"], ["STRLEN", "a"]))[1]).toBe(`:${20 * MB}`);
    expect(await second.ask(...sets("b"))).toContainEqual(
      expect.stringMatching(/^-OOM the transaction/),
    );
    await untilInfo("spill_bytes", (bytes) => bytes === 0);
  });

  it("5,000 waiting pipelines stay within maxmemory", async () => {
    const clients = await open(5000);
    await fast.ask(["CLIENT", "PAUSE", "600000", "WRITE"]);
    for (const each of clients) void each.ask(...Array(64).fill(["INCR", "hits"]));
    await untilInfo("blocked_clients", (count) => count === 5000);
    expect(await dkv.residentBytes()).toBeLessThan(256 << 20);
  });
});
