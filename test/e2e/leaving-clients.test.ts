/** Clients that close their connection while commands of theirs wait or have yet to run, on each kind of socket. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { testCertificates } from "../support/certificates.ts";
import { until } from "../support/dkv-cluster.ts";
import { whyNoRing } from "../support/io-uring.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { freePort } from "../support/ports.ts";
import { askValue, encodeRequest, RawConnection } from "../support/raw-connection.ts";

const { authority, server: certificate } = testCertificates();
const KB = "x".repeat(1000);

const encode = (...commands: string[]) =>
  Buffer.concat(commands.map((each) => encodeRequest(each.split(" "))));
/** About so many kilobytes of commands that change `key`. */
const filler = (key: string, kilobytes: number) =>
  Buffer.concat(Array(kilobytes).fill(encode(`SET ${key} ${KB}`)));

function leaving(api: string, isOnTls: boolean): void {
  const tlsPort = freePort();
  let dkv: ManagedDkv;
  let control: RawConnection;
  const ask = (command: string) => askValue(control, ...command.split(" "));
  const clients = async (field: string, count: number) =>
    `${await ask("INFO clients")}`.includes(`\n${field}_clients:${count}\r`);
  const untilBlocked = (count = 1) => until("clients wait", () => clients("blocked", count));
  const untilAlone = (count = 1) => until("clients have gone", () => clients("connected", count));
  const bytesRead = async () =>
    Number(/total_net_input_bytes:(\d+)/.exec(`${await ask("INFO stats")}`)![1]);

  async function open(): Promise<Socket> {
    const place = { host: "127.0.0.1", allowHalfOpen: true };
    const socket = isOnTls
      ? connectTls({ ...place, port: tlsPort, ca: authority.cert })
      : connect({ ...place, port: dkv.port });
    await once(socket, isOnTls ? "secureConnect" : "connect");
    return socket.on("error", () => undefined);
  }

  const send = (socket: Socket, bytes: Buffer) => new Promise((done) => socket.write(bytes, done));
  const repliesOf = async (socket: Socket) =>
    Buffer.concat(await Array.fromAsync<Buffer>(socket)).toString("latin1");

  beforeAll(async () => {
    dkv = await ManagedDkv.start([
      ...["--multiplexing-api", api, "--maxmemory", "256mb", "--appendfsync", "no"],
      ...["--tls-port", `${tlsPort}`, "--tls-auth-clients", "no"],
      ...["--tls-cert-file", certificate.certFile, "--tls-key-file", certificate.keyFile],
    ]);
    control = await RawConnection.open(dkv.port);
    await ask("XGROUP CREATE stream group $ MKSTREAM");
  });
  afterAll(() => dkv.dispose());

  test.each([
    "BLPOP empty 0",
    "BLMOVE empty other LEFT LEFT 0",
    "BZMPOP 0 1 empty MIN",
    "XREAD BLOCK 0 STREAMS stream $",
    "XREADGROUP GROUP group me BLOCK 0 STREAMS stream >",
    "WAIT 1 0",
    "WAITAOF 0 1 0",
  ])("a client that leaves %s gets the replies before it, and nothing more runs", async (wait) => {
    for (const isEarly of [true, false]) {
      await ask("DEL before after");
      const socket = await open();
      socket.write(encode("INCR before", wait, "INCR after"));
      if (!isEarly) await untilBlocked();
      expect(await repliesOf(socket.end())).toBe(":1\r\n");
      await untilAlone();
      expect(await ask("MGET before after")).toEqual(["1", null]);
    }
  });

  test("a blocking command that need not wait ends nothing, nor does a slow command", async () => {
    const socket = await open();
    socket.end(encode("RPUSH full a", "DEBUG SLEEP 0.01", "BLPOP full 0", "WAIT 0 0", "PING"));
    expect(await repliesOf(socket)).toBe(
      ":1\r\n+OK\r\n*2\r\n$4\r\nfull\r\n$1\r\na\r\n:0\r\n+PONG\r\n",
    );
  });

  test.each([100, 3000])("a close after %d KB of commands ends the wait", async (kilobytes) => {
    for (const wait of ["BLPOP empty 0", "WAIT 1 0"]) {
      const socket = await open();
      socket.write(encode(wait));
      await untilBlocked();
      socket.end(filler("unwanted", kilobytes));
      await untilAlone();
      socket.destroy();
    }
    expect(await ask("EXISTS unwanted")).toBe(0);
  });

  test.each(["BLPOP empty 0", "WAIT 1 0", "WAITAOF 0 1 0", "DEBUG SLEEP 3600"])(
    "a close ends %s, though megabytes of commands have come with it",
    async (wait) => {
      const socket = await open();
      const replies = repliesOf(socket);
      // These bytes widen TCP's window. The server then finds the command and more than 64 KiB after it in one read.
      socket.write(Buffer.concat([encode("CLIENT REPLY OFF"), filler("k", 1000)]));
      socket.write(encode("CLIENT REPLY ON", "SET widened 1"));
      await until("the bytes are read", async () => (await ask("DEL widened")) === 1);
      process.kill(dkv.pid, "SIGSTOP");
      await send(socket, Buffer.concat([encode(wait, "BLPOP empty 0"), filler("unwanted", 90)]));
      socket.end(filler("unwanted", 3000));
      process.kill(dkv.pid, "SIGCONT");
      expect(await replies).toBe("+OK\r\n".repeat(wait.startsWith("DEBUG") ? 3 : 2));
      await untilAlone();
      expect(await ask("EXISTS unwanted")).toBe(0);
    },
  );

  test("a client that leaves CLIENT PAUSE gets the replies before it, and nothing more runs", async () => {
    await ask("CLIENT PAUSE 60000 WRITE");
    const socket = await open();
    socket.write(encode("PING", "INCR unwanted"));
    await untilBlocked();
    expect(await repliesOf(socket.end(filler("unwanted", 3000)))).toBe("+PONG\r\n");
    await untilAlone();
    await ask("CLIENT UNPAUSE");
    expect(await ask("EXISTS unwanted")).toBe(0);
  });

  test("while no memory is left for a waiting client's bytes, its close still keeps the job; a client that stays is served", async () => {
    const before = await bytesRead();
    const staying = await open();
    staying.write(Buffer.concat([encode("BLPOP first 0"), filler("k", 6000), encode("INCR last")]));
    await untilBlocked();
    // Waiting clients have 1/64 of maxmemory.
    await until("the memory is used up", async () => (await bytesRead()) - before > 4_100_000);
    const openPaused = async () => {
      const socket = await open();
      socket.write(encode("BLPOP jobs 0"));
      await untilBlocked(2);
      const read = await bytesRead();
      await send(socket, filler("unwanted", 70));
      await until("the socket is paused", async () => (await bytesRead()) - read > 66_000);
      return socket;
    };
    // Unread bytes must not turn the server's close into a reset, which would drop replies that are on their way.
    expect(await repliesOf((await openPaused()).end(filler("unwanted", 20)))).toBe("");
    await untilAlone(2);
    for (const isPushed of [true, false]) {
      const socket = await openPaused();
      await send(socket, filler("unwanted", 20));
      await once(socket.destroy(), "close");
      if (isPushed) await ask("RPUSH jobs job");
      await untilAlone(2);
      expect(await ask("LPOP jobs")).toBe(isPushed ? "job" : null);
    }
    await ask("RPUSH first job");
    staying.resume();
    await until("all has run", async () => (await ask("GET last")) === "1");
    expect(await ask("EXISTS unwanted")).toBe(0);
    staying.destroy();
    await untilAlone();
  });

  test("commands that have arrived run after a reset, though the socket was not read", async () => {
    const socket = await Bun.connect({
      hostname: "127.0.0.1",
      ...(isOnTls ? { port: tlsPort, tls: { ca: authority.cert } } : { port: dkv.port }),
      socket: { data: () => undefined },
    });
    await ask("CONFIG SET busy-reply-threshold 0");
    const before = await bytesRead();
    const endless = encodeRequest(["EVAL", "while true do end", "0"]);
    await until("the handshake is over", async () => socket.write(endless) > 0);
    await until("the script runs", async () => `${await ask("CLIENT LIST")}`.includes("cmd=eval"));
    socket.write(filler("k", 70));
    await until("the socket is paused", async () => (await bytesRead()) - before > 66_000);
    socket.write(encode(...Array(1000).fill("INCR count")));
    socket.terminate();
    await until("the reset", async () => (await bytesRead()) - before > 95_000);
    expect(await ask("SCRIPT KILL")).toBe("OK");
    await untilAlone();
    expect(await ask("GETDEL count")).toBe("1000");
  });

  test("commands that were read run after a reset, up to a blocking pop", async () => {
    await ask("RPUSH kept job");
    const socket = await Bun.connect({
      hostname: "127.0.0.1",
      ...(isOnTls ? { port: tlsPort, tls: { ca: authority.cert } } : { port: dkv.port }),
      socket: { data: (each) => void each.write(commands) },
    });
    const increments = Array(200).fill("INCR count");
    const commands = encode("DEBUG SLEEP 3600", ...increments, "BLPOP kept 0", "DEL count");
    await until("the handshake is over", async () => socket.write(encode("PING")) > 0);
    await untilBlocked();
    socket.terminate();
    await untilAlone();
    expect([await ask("GET count"), await ask("LLEN kept")]).toEqual(["200", 1]);
  });
}

describe("epoll", () => leaving("epoll", false));
describe("TLS", () => leaving("epoll", true));
describe.skipIf(whyNoRing !== "")(`io_uring${whyNoRing}`, () => leaving("io_uring", false));
