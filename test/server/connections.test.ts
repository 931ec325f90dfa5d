/**
 * What happens between connections: MONITOR, blocking and unblocking, limits, passwords that stay secret; over
 * sockets, with the server as a process.
 */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { connect } from "node:net";
import { DKV } from "../support/dkv-program.ts";
import {
  askValue as ask,
  encodeRequest,
  nextValue as next,
  RawConnection,
  type ReplyValue,
} from "../support/raw-connection.ts";
import { type ServerProcess, START_TIMEOUT_MS, startServer } from "../support/server-process.ts";

let server: ServerProcess;
const opened: RawConnection[] = [];

async function open(): Promise<RawConnection> {
  const connection = await RawConnection.open(server.port);
  opened.push(connection);
  return connection;
}

/** A field of CLIENT LIST's line of a client. */
async function fieldOf(asker: RawConnection, id: ReplyValue, name: string): Promise<string> {
  const line = String(await ask(asker, "CLIENT", "LIST", "ID", String(id)));
  return new RegExp(` ${name}=(\\S*)`).exec(line)?.[1] ?? "";
}

beforeAll(async () => {
  server = await startServer((port, directory) => [
    ...[...DKV, "--port", `${port}`, "--dir", directory, "--loglevel", "nothing"],
    ...["--maxmemory", "512mb"],
  ]);
}, START_TIMEOUT_MS + 1000);

afterAll(() => server.stop());

beforeEach(() => {
  for (const connection of opened.splice(0)) connection.close();
});

test("more clients than the system has files for are refused, and the server goes on", async () => {
  const few = await startServer((port, directory) => [
    ...["sh", "-c", 'ulimit -n 100 && exec "$@"', "sh", ...DKV],
    ...["--port", `${port}`, "--dir", directory, "--loglevel", "nothing", "--maxmemory", "256mb"],
  ]);
  const clients = await Promise.all(
    Array.from({ length: 130 }, () => RawConnection.open(few.port)),
  );
  const replies = await Promise.all(clients.map((client) => ask(client, "PING")));
  expect(new Set(replies)).toEqual(new Set(["PONG", "-ERR max number of clients reached"]));
  await Bun.sleep(1500);
  expect(await ask(clients[0]!, "PING")).toBe("PONG");
  for (const client of clients) client.close();
  await few.stop();
}, 120_000);

test("limits at their ends keep nobody out", async () => {
  const client = await open();
  const set = (name: string, value: string) => ask(client, "CONFIG", "SET", name, value);
  for (const [name, value, before] of [
    ["tcp-keepalive", "2147483647", "300"],
    ["maxmemory-clients", "1", "100%"],
  ] as const) {
    expect(await set(name, value)).toBe("OK");
    expect(await ask(await open(), "PING")).toBe("PONG");
    expect(await set(name, before)).toBe("OK");
  }
});

test("values that maxmemory is too small for are refused with words that name it", async () => {
  const client = await open();
  const limit = "67108864";
  for (const command of [
    ["SETRANGE", "long", "500000000", "x"],
    ["SETBIT", "long", "4000000000", "1"],
    ["BITFIELD", "long", "SET", "u8", "4000000000", "1"],
  ]) {
    expect(await ask(client, ...command)).toBe(
      `-ERR string exceeds maximum allowed size (${limit} bytes with this maxmemory)`,
    );
  }
  await ask(client, "MULTI");
  await ask(client, "SET", "k", "v".repeat(1_000_000));
  for (let i = 0; i < 140; i++) await ask(client, "COPY", "k", `k${i}`);
  expect(await ask(client, "EXEC")).toMatch(/^-OOM .* more than 134217728 bytes.*raise maxmemory/);
  expect(await ask(client, "EXISTS", "k", "k0")).toBe(0);
  client.send(Buffer.from("*3\r\n$3\r\nSET\r\n$4\r\nlong\r\n$80000000\r\n"));
  client.send(Buffer.alloc(80_000_002));
  expect(await next(client)).toBe(
    `-ERR Protocol error: invalid bulk length: 80000000 bytes, and maxmemory allows ${limit} for a value: send a shorter one, or raise maxmemory`,
  );
});

test("CLIENT LIST tells what was last asked for, what is queued, and who is held back", async () => {
  const asker = await open();
  const client = await open();
  const id = await ask(client, "CLIENT", "ID");
  await ask(client, "GET");
  expect(await fieldOf(asker, id, "cmd")).toBe("get");
  await ask(client, "NOTHING");
  expect(await fieldOf(asker, id, "cmd")).toBe("NULL");
  await ask(client, "MULTI");
  await ask(client, "SET", "k", "x".repeat(50_000));
  expect(await fieldOf(asker, id, "cmd")).toBe("set");
  expect(Number(await fieldOf(asker, id, "multi-mem"))).toBeGreaterThan(50_000);
  await ask(client, "DISCARD");
  await ask(asker, "CLIENT", "PAUSE", "10000", "WRITE");
  client.send(encodeRequest(["SET", "k", "v"]));
  while ((await fieldOf(asker, id, "flags")) !== "b") await Bun.sleep(2);
  expect(await ask(asker, "INFO", "clients")).toContain("blocked_clients:1\r\n");
  await ask(asker, "CLIENT", "UNPAUSE");
  expect(await next(client)).toBe("OK");
});

test("what clients call themselves, look for and are shown has a length", async () => {
  const [client, monitor] = [await open(), await open()];
  const long = "x".repeat(70_000);
  expect(await ask(client, "CLIENT", "SETNAME", long)).toStartWith(
    "-ERR Client names cannot be longer",
  );
  expect(await ask(client, "CLIENT", "SETINFO", "LIB-NAME", long)).toStartWith(
    "-ERR LIB-NAME cannot",
  );
  expect(await ask(client, "HELLO", "2", "SETNAME", long)).toStartWith(
    "-ERR Client names cannot be",
  );
  expect(await ask(client, "SCAN", "0", "MATCH", "*".repeat(70_000))).toStartWith(
    "-ERR the pattern is",
  );
  expect(await ask(client, "KEYS", long)).toStartWith("-ERR the pattern is longer");
  expect(await ask(client, "CONFIG", "SET", "maxclients", "x".repeat(2_000_000))).toBe(
    "-ERR an argument of 'config|set' is too long: it has at most 1048576 bytes",
  );
  await ask(monitor, "MONITOR");
  await ask(client, "MGET", ...Array.from({ length: 1000 }, () => "y".repeat(500)));
  const line = String(await next(monitor));
  expect(line.length).toBeLessThan(70_000);
  expect(line).toMatch(/more arguments\)"$/);
  await ask(client, "HELLO", "2", ...new Array<string>(50_000).fill("secret"));
  expect(String(await next(monitor))).toContain('"(redacted)" "(redacted)"');
});

test("what is no request behind a large reply is answered, and ends the connection", async () => {
  const client = await open();
  const value = "x".repeat(3_000_000);
  expect(await ask(client, "SET", "large", value)).toBe("OK");
  client.send(
    Buffer.concat([encodeRequest(["GET", "large"]), Buffer.from('SET a "foo\r\n', "latin1")]),
  );
  expect(await next(client)).toBe(value);
  expect(Buffer.from((await client.reply())!).toString()).toContain("unbalanced quotes");
  expect(await client.closes(30_000)).toBe(true);
});

/** Sends all of `bytes` before it reads anything, as clients with blocking sockets do; the length of all replies. */
async function writeThenRead(bytes: Uint8Array, replyBytes: number): Promise<number> {
  const socket = connect(server.port, "127.0.0.1");
  socket.pause();
  await new Promise<void>((resolve, reject) => {
    socket.once("error", reject);
    socket.write(bytes, () => resolve());
  });
  let received = 0;
  for await (const chunk of socket) {
    received += chunk.length;
    if (received >= replyBytes) break;
  }
  socket.destroy();
  return received;
}

test("a client may write a long pipeline before it reads the first reply", async () => {
  const client = await open();
  const key = "k".repeat(1000);
  expect(await ask(client, "SET", key, "x".repeat(1000))).toBe("OK");
  const count = 20_000;
  const request = Buffer.from(encodeRequest(["GET", key]));
  const pipeline = Buffer.alloc(request.length * count, request);
  const replyBytes = count * "$1000\r\n\r\n".length + count * 1000;
  expect(await writeThenRead(pipeline, replyBytes)).toBe(replyBytes);
}, 120_000);

test("a client that writes for ever and reads nothing is closed", async () => {
  const client = await open();
  const key = "k".repeat(1000);
  expect(await ask(client, "SET", key, "x".repeat(1000))).toBe("OK");
  await ask(client, "CONFIG", "SET", "client-query-buffer-limit", "16mb");
  const request = Buffer.from(encodeRequest(["GET", key]));
  const pipeline = Buffer.alloc(request.length * 100_000, request);
  const outcome = writeThenRead(pipeline, 1).catch((error: Error) => error);
  await Bun.sleep(5000);
  const memory = String(await ask(client, "INFO", "memory"));
  expect(Number(/used_memory_rss:(\d+)/.exec(memory)?.[1])).toBeLessThan(512 << 20);
  expect(await outcome).toBeInstanceOf(Error);
  await ask(client, "CONFIG", "SET", "client-query-buffer-limit", "1gb");
}, 120_000);

describe("MONITOR", () => {
  test("what others are told in the middle of a pipeline sends none of its replies early", async () => {
    const [watcher, client] = [await open(), await open()];
    expect(await ask(watcher, "MONITOR")).toBe("OK");
    expect(await ask(client, "SET", "big", "\u007f".repeat(1_200_000))).toBe("OK");
    const long = "x".repeat(12_000);
    const silent = Array.from({ length: 6 }, () => [
      ["CLIENT", "REPLY", "SKIP"],
      ["PING", "silent"],
    ]).flat();
    const words = [["PING", "a"], ["BITCOUNT", "big"], ["PING", long], ...silent, ["PING", "z"]];
    client.send(Buffer.concat(words.map((each) => encodeRequest(each))));
    const replies = [];
    for (let count = 0; count < 4; count++) replies.push(await next(client));
    expect(replies).toEqual(["a", 8_400_000, long, "z"]);
  });

  test("shows commands of EXEC one by one, and nothing of administration", async () => {
    const [watcher, client] = [await open(), await open()];
    expect(await ask(watcher, "MONITOR")).toBe("OK");
    await ask(client, "MULTI");
    await ask(client, "SET", "k", "v");
    await ask(client, "EXEC");
    await ask(client, "CONFIG", "GET", "port");
    await ask(client, "NOSUCH");
    await ask(client, "PING");
    const lines: string[] = [];
    for (let i = 0; i < 4; i++) lines.push(String(await next(watcher)).replace(/^.*?\] /, ""));
    expect(lines).toEqual(['"MULTI"', '"SET" "k" "v"', '"EXEC"', '"PING"']);
  });

  test("does not show passwords", async () => {
    const [watcher, client] = [await open(), await open()];
    await ask(watcher, "MONITOR");
    await ask(client, "AUTH", "default", "hush");
    await ask(client, "HELLO", "2", "AUTH", "default", "hush", "SETNAME", "seen");
    expect(String(await next(watcher))).toEndWith('"AUTH" "(redacted)" "(redacted)"');
    expect(String(await next(watcher))).toEndWith(
      '"HELLO" "2" "AUTH" "(redacted)" "(redacted)" "SETNAME" "seen"',
    );
  });

  test("ends with RESET", async () => {
    const [watcher, client] = [await open(), await open()];
    await ask(watcher, "MONITOR");
    await ask(client, "PING");
    expect(String(await next(watcher))).toEndWith('"PING"');
    expect(await ask(watcher, "RESET")).toBe("RESET");
    await ask(client, "PING");
    expect(await ask(watcher, "PING")).toBe("PONG");
  });

  test("a monitor that does not read is disconnected at the hard limit", async () => {
    const admin = await open();
    await ask(admin, "CONFIG", "RESETSTAT");
    await ask(admin, "CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0");
    const deaf = await Bun.connect({
      hostname: "127.0.0.1",
      port: server.port,
      socket: { data() {}, open: (socket) => socket.pause() },
    });
    deaf.write("CLIENT SETNAME deaf\r\nMONITOR\r\n");
    const isThere = async () => String(await ask(admin, "CLIENT", "LIST")).includes("name=deaf");
    while (!(await isThere())) await Bun.sleep(2);
    const echo = encodeRequest(["ECHO", "x".repeat(4000)]);
    for (let round = 0; round < 50 && (await isThere()); round++) {
      for (let i = 0; i < 200; i++) admin.send(echo);
      for (let i = 0; i < 200; i++) await next(admin);
    }
    expect(await isThere()).toBe(false);
    deaf.terminate();
    const stats = String(await ask(admin, "INFO", "stats"));
    expect(stats).toContain("client_output_buffer_limit_disconnections:1");
    await ask(admin, "CONFIG", "SET", "client-output-buffer-limit", "normal 64mb 16mb 60");
  }, 120_000);
});

test("CONFIG SET appendfsync decides whether the next reply waits for a sync", async () => {
  const client = await open();
  const isSyncedWith = async (policy: string) => {
    await ask(client, "CONFIG", "SET", "appendfsync", policy);
    await ask(client, "SET", "k", policy);
    return /log_written_frame:(\d+)\r\nlog_durable_frame:\1\r/.test(
      String(await ask(client, "INFO", "dkv")),
    );
  };
  expect([await isSyncedWith("no"), await isSyncedWith("always")]).toEqual([false, true]);
});

describe("SLOWLOG", () => {
  test("keeps commands of EXEC and no passwords", async () => {
    const client = await open();
    await ask(client, "CONFIG", "SET", "slowlog-log-slower-than", "0");
    await ask(client, "SLOWLOG", "RESET");
    await ask(client, "CONFIG", "SET", "masterauth", "hush");
    const names = [
      "sentinel-password",
      "cluster-secret",
      "ZooKeeper-Auth",
      "primaryauth",
      "requirepas",
    ];
    for (const name of names) await ask(client, "CONFIG", "SET", "hz", "10", name, "hush");
    await ask(client, "MULTI");
    await ask(client, "SET", "k", "v");
    await ask(client, "EXEC");
    await ask(client, "CONFIG", "SET", "slowlog-log-slower-than", "10000");
    const entries = (await ask(client, "SLOWLOG", "GET", "-1")) as ReplyValue[][];
    const commands = entries.map((entry) => (entry[3] as string[]).join(" "));
    expect(commands).toContain("CONFIG SET masterauth (redacted)");
    expect(commands).toContain("CONFIG SET hz 10 cluster-secret (redacted)");
    expect(commands).toContain("SET k v");
    expect(commands.join()).not.toContain("hush");
  });
});

describe("blocking", () => {
  test("WAIT for replicas ends with its timeout, or with CLIENT UNBLOCK", async () => {
    const [waiter, other] = [await open(), await open()];
    const id = await ask(waiter, "CLIENT", "ID");
    expect(await ask(waiter, "WAIT", "1", "20")).toBe(0);
    for (const [reason, reply] of [
      ["TIMEOUT", 0],
      ["ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK"],
    ] as const) {
      waiter.send(encodeRequest(["WAIT", "1", "0"]));
      while ((await fieldOf(other, id, "flags")) !== "b") await Bun.sleep(2);
      expect(String(await ask(other, "INFO", "clients"))).toContain("blocked_clients:1");
      expect(await ask(other, "CLIENT", "UNBLOCK", String(id), reason)).toBe(1);
      expect(await next(waiter)).toBe(reply);
    }
    expect(await ask(other, "CLIENT", "UNBLOCK", String(id))).toBe(0);
  });

  test("a client that leaves while it waits is forgotten", async () => {
    const [waiter, other] = [await open(), await open()];
    const id = await ask(waiter, "CLIENT", "ID");
    waiter.send(encodeRequest(["WAIT", "1", "0"]));
    while ((await fieldOf(other, id, "flags")) !== "b") await Bun.sleep(2);
    waiter.close();
    while ((await ask(other, "CLIENT", "LIST", "ID", String(id))) !== "") await Bun.sleep(2);
    expect(String(await ask(other, "INFO", "clients"))).toContain("blocked_clients:0");
  });

  test("WAITAOF syncs whatever appendfsync says", async () => {
    const client = await open();
    for (const policy of ["no", "everysec", "always"]) {
      await ask(client, "CONFIG", "SET", "appendfsync", policy);
      await ask(client, "SET", "k", policy);
      expect(await ask(client, "WAITAOF", "1", "0", "20000")).toEqual([1, 0]);
      const fields = String(await ask(client, "INFO", "dkv"));
      expect(fields).toMatch(/log_written_frame:(\d+)\r\nlog_durable_frame:\1\r/);
    }
  });

  test("SAVE answers when all is synced, and LASTSAVE tells", async () => {
    const client = await open();
    await ask(client, "CONFIG", "SET", "appendfsync", "no");
    const beforeSeconds = Math.floor(Date.now() / 1000);
    await ask(client, "SET", "k", "v");
    expect(await ask(client, "SAVE")).toBe("OK");
    expect(String(await ask(client, "INFO", "dkv"))).toMatch(
      /log_written_frame:(\d+)\r\nlog_durable_frame:\1\r/,
    );
    expect(await ask(client, "LASTSAVE")).toBeGreaterThanOrEqual(beforeSeconds);
    await ask(client, "CONFIG", "SET", "appendfsync", "always");
  });

  test("CLIENT PAUSE WRITE holds writes and EXEC with writes, not reads", async () => {
    const [admin, writer] = [await open(), await open()];
    await ask(writer, "MULTI");
    await ask(writer, "GET", "k");
    await ask(admin, "CLIENT", "PAUSE", "10000", "WRITE");
    expect(Array.isArray(await ask(writer, "EXEC"))).toBe(true);
    writer.send(encodeRequest(["SET", "k", "paused"]));
    expect(await writer.closes(50)).toBe(false);
    expect(await ask(admin, "GET", "k")).not.toBe("paused");
    await ask(admin, "CLIENT", "UNPAUSE");
    expect(await next(writer)).toBe("OK");
  });

  test("a protocol error behind a command that CLIENT PAUSE holds ends the connection after it", async () => {
    const [admin, client] = [await open(), await open()];
    await ask(admin, "CLIENT", "PAUSE", "10000");
    client.send(Buffer.from('PING\r\nSET "a\r\nECHO hi\r\n'));
    expect(await client.closes(50)).toBe(false);
    await ask(admin, "CLIENT", "UNPAUSE");
    expect(await next(client)).toBe("PONG");
    expect(await next(client)).toBe("-ERR Protocol error: unbalanced quotes in request");
    expect(await next(client)).toBe("(closed)");
  });

  test("DEBUG SLEEP holds up nobody else", async () => {
    const [sleeper, other] = [await open(), await open()];
    const start = performance.now();
    sleeper.send(encodeRequest(["DEBUG", "SLEEP", "1"]));
    const slept = next(sleeper);
    expect(await Promise.race([ask(other, "PING"), slept])).toBe("PONG");
    expect(await slept).toBe("OK");
    expect(performance.now() - start).toBeGreaterThan(990);
  });
});

describe("connections", () => {
  test("CLIENT REPLY keeps back replies of errors and of queued commands too", async () => {
    const client = await open();
    for (const words of [
      ["CLIENT", "REPLY", "OFF"],
      ["NOSUCH"],
      ["MULTI"],
      ["SET", "k", "v"],
      ["EXEC"],
    ])
      client.send(encodeRequest(words));
    expect(await ask(client, "CLIENT", "REPLY", "ON")).toBe("OK");
    client.send(encodeRequest(["CLIENT", "REPLY", "SKIP"]));
    client.send(encodeRequest(["GET"]));
    expect(await ask(client, "GET", "k")).toBe("v");
  });

  test("an idle client is disconnected after `timeout`, a monitor is not", async () => {
    const [admin, idle, watcher] = [await open(), await open(), await open()];
    await ask(watcher, "MONITOR");
    await ask(admin, "CONFIG", "SET", "timeout", "1");
    const deadline = performance.now() + 60_000;
    while (!(await idle.closes(100)) && performance.now() < deadline) await ask(admin, "PING");
    expect(await idle.closes(0)).toBe(true);
    // After a stall `admin` has been idle, too.
    expect(await ask(await open(), "CONFIG", "SET", "timeout", "0")).toBe("OK");
    expect(await watcher.closes(10)).toBe(false);
  }, 150_000);

  test("a client that never gave a password is let in only for as long as none is needed", async () => {
    const admin = await open();
    await ask(admin, "CONFIG", "SET", "requirepass", "one");
    const client = await open();
    expect(await ask(client, "GET", "k")).toStartWith("-NOAUTH");
    await ask(admin, "CONFIG", "SET", "requirepass", "");
    expect(await ask(client, "GET", "k")).not.toStartWith("-NOAUTH");
    await ask(admin, "CONFIG", "SET", "requirepass", "two");
    expect(await ask(client, "GET", "k")).toStartWith("-NOAUTH");
    expect(await ask(admin, "CONFIG", "SET", "requirepass", "")).toBe("OK");
  });

  test("CLIENT KILL ADDR ends that connection only", async () => {
    const [admin, victim] = [await open(), await open()];
    const address = await fieldOf(admin, await ask(victim, "CLIENT", "ID"), "addr");
    expect(await ask(admin, "CLIENT", "KILL", "ADDR", address, "TYPE", "normal")).toBe(1);
    expect(await victim.closes(30_000)).toBe(true);
    expect(await ask(admin, "PING")).toBe("PONG");
  });

  /** A client that reads only when it is told to; then all that came, and how it ended. */
  function lateReader(requests: readonly (readonly string[])[]) {
    const socket = connect({ port: server.port, host: "127.0.0.1" }).pause();
    const ended = Promise.withResolvers<string>();
    const chunks: Buffer[] = [];
    socket.on("data", (chunk: Buffer) => chunks.push(chunk));
    socket.on("end", () => ended.resolve("end"));
    socket.on("error", (error) => ended.resolve(error.message));
    socket.write(Buffer.concat(requests.map(encodeRequest)));
    const read = async () => {
      socket.resume();
      const how = await ended.promise;
      return { how, text: Buffer.concat(chunks).toString() };
    };
    const address = () => `127.0.0.1:${socket.localPort}`;
    return { address, read };
  }

  test("CLIENT KILL ends a connection behind what it has been answered, whatever it waits for", async () => {
    const admin = await open();
    await ask(admin, "SET", "k", "v".repeat(10_000));
    const reply = `$10000\r\n${"v".repeat(10_000)}\r\n`;
    for (const last of [["PING"], ["WAIT", "1", "0"]]) {
      const victim = lateReader([["CLIENT", "SETNAME", "victim"], ["GET", "k"], last]);
      const list = async () => String(await ask(admin, "CLIENT", "LIST"));
      const command = last[0]!.toLowerCase();
      while (!new RegExp(`name=victim .*cmd=${command}`).test(await list())) await Bun.sleep(2);
      expect(await ask(admin, "CLIENT", "KILL", "ADDR", victim.address())).toBe(1);
      expect(await list()).not.toContain("name=victim");
      const text = `+OK\r\n${reply}${command === "ping" ? "+PONG\r\n" : ""}`;
      expect(await victim.read()).toEqual({ how: "end", text });
    }
  });

  test("CLIENT KILL does not wait for a client that does not read", async () => {
    const admin = await open();
    await ask(admin, "SET", "k", "v".repeat(20_000_000));
    const victim = lateReader([["GET", "k"]]);
    const list = async () => String(await ask(admin, "CLIENT", "LIST"));
    while (!/ omem=[1-9].*cmd=get/.test(await list())) await Bun.sleep(2);
    expect(await ask(admin, "CLIENT", "KILL", "ADDR", victim.address())).toBe(1);
    expect(await list()).not.toContain(`addr=${victim.address()}`);
    expect((await victim.read()).how).toBe("end");
  });

  test("CLIENT KILL of the asking connection answers, and then ends it", async () => {
    const client = lateReader([["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "no"]]);
    const { how, text } = await client.read();
    expect([how, text]).toEqual(["end", expect.stringMatching(/^:\d+\r\n$/)]);
  });
});
