/** The follower, with its link and spool, against a scripted source and against redis-server. The target only takes notes. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { SystemClock } from "../../../src/base/clock.ts";
import type { CommandBatch } from "../../../src/migration/psync/batch.ts";
import {
  Follower,
  type FollowerOptions,
  type FollowTarget,
  type SourceCopy,
} from "../../../src/migration/psync/follower.ts";
import { formatMark } from "../../../src/migration/psync/mark.ts";
import { Spool } from "../../../src/migration/psync/spool.ts";
import { ReplySplitter } from "../../../src/resp/reply-splitter.ts";
import { removeCertificates, serverFlags, TestAuthority } from "../../support/certificates.ts";
import { until } from "../../support/dkv-cluster.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import {
  askValue,
  decodeReply,
  encodeRequest,
  RawConnection,
} from "../../support/raw-connection.ts";
import { redisCommand, type ServerProcess, startServer } from "../../support/server-process.ts";

const [A, B, C] = ["a", "b", "c"].map((digit) => digit.repeat(40)) as [string, string, string];
const END = "e".repeat(40);
const INCR = Buffer.from(encodeRequest(["INCR", "n"])).toString();
const GETACK = Buffer.from(encodeRequest(["REPLCONF", "GETACK", "*"])).toString();

/** The pause before another attempt is short. Other times are real. */
class HastyClock extends SystemClock {
  override after(delayMs: number, action: () => void) {
    return super.after(delayMs <= 2000 ? 5 : delayMs, action);
  }
}

class NotingTarget implements FollowTarget {
  readonly files = new MemoryFileSystem();
  readonly copies: string[] = [];
  readonly commands: string[] = [];
  marks: string[] = [""];
  /** Nothing is committed before this resolves. */
  gate: Promise<void> = Promise.resolve();
  refusal: Error | undefined = undefined;
  problem = "";

  open() {
    return Promise.resolve(this.marks);
  }

  expectCopy() {
    return this.refusal === undefined ? Promise.resolve() : Promise.reject(this.refusal);
  }

  async replace({ path, bytes, mark }: SourceCopy) {
    await this.gate;
    const copy = Buffer.alloc(bytes);
    this.files.open(path, "read").read(copy, 0);
    this.copies.push(copy.toString("latin1"));
    this.marks = [formatMark(mark)];
  }

  async apply(batch: CommandBatch, id: string) {
    await this.gate;
    for (let at = 0; at < batch.count; at++)
      this.commands.push(`${batch.databaseBefore(at)} ${batch.words(at).join(" ")}`);
    this.marks = [formatMark({ id, offset: batch.endOffset, database: batch.endDatabase })];
  }
}

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

const reached = (what: string, isDone: () => boolean) => until(what, async () => isDone());

function follow(port: number, target: NotingTarget, options: Partial<FollowerOptions> = {}) {
  const follower = new Follower({
    locate: async () => ({ host: "127.0.0.1", port, password: "" }),
    listeningPort: 7777,
    target,
    directory: "/spool",
    files: target.files,
    freeBytesMin: () => 0,
    clock: new HastyClock(),
    log: { info() {}, warn() {} },
    ...options,
  });
  const ended = follower.run().then(
    () => "",
    (error: Error) => error.message,
  );
  cleanups.push(async () => {
    follower.stop();
    await ended;
    expect(target.files.usedBytes).toBe(0);
  });
  return { follower, ended };
}

/** Answers each PSYNC with the next of `answers`, in pieces of 7 bytes if it is short. */
async function scriptedSource(...answers: string[]) {
  const source = { port: 0, heard: [] as string[], socket: undefined as Socket | undefined };
  const answer = async (socket: Socket, text: string) => {
    const step = text.length < 1000 ? 7 : text.length;
    for (let at = 0; at < text.length; at += step) {
      socket.write(text.slice(at, at + step), "latin1");
      await new Promise(setImmediate);
    }
  };
  const server = createServer((socket) => {
    source.socket = socket.setNoDelay(true).on("error", () => undefined);
    const splitter = new ReplySplitter((request) => {
      const line = (decodeReply(request, 0)[0] as string[]).join(" ");
      source.heard.push(line);
      if (line.startsWith("PSYNC")) void answer(socket, answers.shift() ?? "");
      else if (line.includes("version")) socket.write("-ERR Unrecognized REPLCONF option\r\n");
      else if (line.startsWith("AUTH"))
        socket.write(`-ERR unknown command 'AUTH', with args beginning with: ${line.slice(5)}\r\n`);
      else if (!line.includes("ACK")) socket.write("+OK\r\n");
    });
    socket.on("data", (chunk: Buffer) => splitter.push(chunk));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  source.port = (server.address() as AddressInfo).port;
  cleanups.push(() => server.close());
  const psyncs = () => source.heard.filter((line) => line.startsWith("PSYNC"));
  return Object.assign(source, { psyncs });
}

test.each([
  ["with its length", `$9\r\nREDIS${"e".repeat(4)}`],
  ["between marks", `$EOF:f${END.slice(1)}\r\nREDISeeeef${END.slice(1)}`],
])("a copy %s is loaded, and only what is committed is acknowledged", async (_, copy) => {
  const source = await scriptedSource(`\n+FULLRESYNC ${A} 100\r\n\n\n${copy}${INCR}${GETACK}`);
  const target = new NotingTarget();
  const gate = Promise.withResolvers<void>();
  target.gate = gate.promise;
  const { follower } = follow(source.port, target);
  const end = 100 + INCR.length + GETACK.length;
  await reached("all has arrived", () => follower.status.receivedOffset === end);
  await reached("an ACK", () => source.heard.includes("REPLCONF ACK 0"));
  expect(follower.status).toMatchObject({ state: "loading", appliedOffset: 0, copyBytes: 9 });
  expect([...new Set(source.heard)]).toEqual([
    "PING",
    "REPLCONF listening-port 7777",
    "REPLCONF capa eof capa psync2",
    "REPLCONF version 9.0.0",
    "PSYNC ? -1",
    "REPLCONF ACK 0",
  ]);
  gate.resolve();
  await reached("the last ACK", () => source.heard.includes(`REPLCONF ACK ${end}`));
  expect(target).toMatchObject({ copies: ["REDISeeee"], commands: ["0 INCR n"] });
  expect(follower.status).toMatchObject({ state: "following", isLinkUp: true, error: "" });
});

test("a link that breaks within a command continues after it, in its database and with the new id", async () => {
  const source = await scriptedSource(
    `+CONTINUE\r\n${INCR.slice(0, 9)}`,
    "-NOMASTERLINK Can't SYNC\r\n",
    `+CONTINUE ${B}\r\n${INCR.slice(9)}`,
    `+CONTINUE ${C}\r\n`,
  );
  const target = new NotingTarget();
  target.marks = [`${A}:50:3`];
  const { follower } = follow(source.port, target);
  await reached("half a command", () => follower.status.receivedOffset === 59);
  source.socket!.destroy();
  const end = 50 + INCR.length;
  await reached("the command", () => target.marks[0] === `${B}:${end}:3`);
  source.socket!.destroy();
  await reached("the third id", () => target.marks[0] === `${C}:${end}:3`);
  expect(target.commands).toEqual(["3 INCR n"]);
  expect(source.psyncs()).toEqual(
    [`${A} 51`, `${A} 60`, `${A} 60`, `${B} ${end + 1}`].map((from) => `PSYNC ${from}`),
  );
});

test("a set that is ahead of the source's new master brings about a full copy", async () => {
  const source = await scriptedSource(`+CONTINUE ${B}\r\n`, `+FULLRESYNC ${B} 70\r\n$1\r\nR`);
  const target = new NotingTarget();
  target.marks = [`${A}:90:0`, `${A}:50:0`];
  follow(source.port, target);
  await reached("the copy", () => target.marks[0] === `${B}:70:0`);
  expect(source.psyncs()).toEqual([`PSYNC ${A} 51`, `PSYNC ${A} 91`]);
});

test("a source without AUTH does not get the password into the log", async () => {
  const { port } = await scriptedSource();
  const locate = async () => ({ host: "127.0.0.1", port, password: "secret" });
  const { ended } = follow(port, new NotingTarget(), { locate, givesUp: () => true });
  expect(await ended).toBe("the source has refused AUTH: ERR unknown command 'AUTH'");
});

test("the commands that have arrived are applied before a refused copy stops the follower", async () => {
  const source = await scriptedSource(`+CONTINUE\r\n${INCR}`, `+FULLRESYNC ${B} 0\r\n`);
  const target = new NotingTarget();
  const gate = Promise.withResolvers<void>();
  Object.assign(target, { marks: [`${A}:0:0`], gate: gate.promise, refusal: new Error("no") });
  const { follower, ended } = follow(source.port, target);
  await reached("the command", () => follower.status.receivedOffset === INCR.length);
  source.socket!.destroy();
  await reached("the second PSYNC", () => source.psyncs().length === 2);
  gate.resolve();
  expect(await ended).toBe("no");
  expect(target.commands).toEqual(["0 INCR n"]);
  expect(follower.status).toMatchObject({ state: "stopped", error: "no" });
});

test("bytes that are no command stop the follower after the commands before them", async () => {
  const source = await scriptedSource(`+CONTINUE\r\n${INCR}garbage`);
  const target = new NotingTarget();
  target.marks = [`${A}:0:0`];
  expect(await follow(source.port, target).ended).toContain(`no command at offset ${INCR.length}`);
  expect(target.commands).toEqual(["0 INCR n"]);
});

test("a silent source is given up", async () => {
  const source = await scriptedSource(`+FULLRESYNC ${A} 0\r\n$5\r\nRE`);
  const options = { silenceMsMax: 100, clock: new SystemClock(), givesUp: () => true };
  expect(await follow(source.port, new NotingTarget(), options).ended).toContain(
    "silent for 0.1 s",
  );
});

test("the link waits while the disk has no room", async () => {
  const size = 3 * 1024 * 1024;
  const source = await scriptedSource(`+FULLRESYNC ${A} 0\r\n$${size}\r\n${"R".repeat(size)}`);
  const target = new NotingTarget();
  let freeBytesMin = Infinity;
  const { follower } = follow(source.port, target, { freeBytesMin: () => freeBytesMin });
  await reached("the complaint", () => follower.status.error.includes("has no room"));
  expect(target.files.usedBytes).toBe(0);
  freeBytesMin = 0;
  await reached("the copy", () => target.copies[0]?.length === size);
  expect(follower.status.error).toBe("");
});

test("a spool gives back its bytes in order, and removes the files that have been read", () => {
  const files = new MemoryFileSystem();
  const spool = new Spool(files, "/spool/c", 10);
  const bytes = Buffer.from(Array.from({ length: 2000 }, (_, at) => at % 251));
  const back = Buffer.alloc(bytes.length);
  for (let written = 0, read = 0, turn = 0; read < bytes.length; turn++) {
    const part = bytes.subarray(written, written + (turn % 7 === 0 ? 33 : turn % 3));
    spool.append(part);
    written += part.length;
    read += spool.read(back.subarray(read, read + (turn % 17)));
    expect(files.usedBytes).toBeLessThanOrEqual(spool.bytes + 20);
  }
  expect(back).toEqual(bytes);
});

describe("beside redis-server", () => {
  const authority = new TestAuthority("source");
  const certificate = authority.issue("redis", { names: ["127.0.0.1"] });
  const tls = { ca: authority.cert, cert: certificate.cert, key: certificate.key };
  let redis: ServerProcess;
  let client: RawConnection;
  const ask = (...words: string[]) => askValue(client, ...words);
  const locate = (password: string) => async () => ({
    host: "127.0.0.1",
    port: redis.port,
    tls,
    user: "copier",
    password,
  });

  beforeAll(async () => {
    redis = await startServer((port, directory) => [
      ...redisCommand(0, directory),
      ...["--tls-port", `${port}`, ...serverFlags(certificate), "--repl-diskless-sync-delay", "0"],
    ]);
    client = await RawConnection.open(redis.port, tls);
    await ask("ACL", "SETUSER", "copier", "on", ">secret", "+psync", "+replconf", "+ping");
  });
  afterAll(async () => {
    client.close();
    await redis.stop();
    removeCertificates();
  });

  test.each(["yes", "no"])("it follows over TLS with repl-diskless-sync %s", async (diskless) => {
    await ask("CONFIG", "SET", "repl-diskless-sync", diskless);
    await ask("SET", "before", "the copy");
    const target = new NotingTarget();
    const { follower } = follow(0, target, { locate: locate("secret") });
    await reached("the copy", () => target.copies.length === 1);
    expect(target.copies[0]).toMatch(/^REDIS00.*the copy/s);
    await ask("SELECT", "5");
    await ask("INCR", "n");
    await until("WAIT counts dkv", async () => (await ask("WAIT", "1", "500")) === 1);
    await ask("CLIENT", "KILL", "TYPE", "replica");
    await ask("INCR", "n");
    await until("WAIT counts dkv again", async () => (await ask("WAIT", "1", "500")) === 1);
    expect(target.commands).toEqual([expect.stringContaining("SELECT 5"), "5 INCR n", "5 INCR n"]);
    expect(follower.status.copyCount).toBe(1);
  });

  test("a wrong password and an unknown authority are named", async () => {
    const givesUp = () => true;
    const refused = follow(0, new NotingTarget(), { locate: locate("wrong"), givesUp });
    expect(await refused.ended).toStartWith("the source has refused AUTH: WRONGPASS");
    const stranger = {
      ...(await locate("secret")()),
      tls: { ...tls, ca: new TestAuthority("x").cert },
    };
    const distrusted = follow(0, new NotingTarget(), { locate: async () => stranger, givesUp });
    expect(await distrusted.ended).toStartWith("cannot connect to 127.0.0.1");
  });
});
