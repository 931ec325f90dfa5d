/**
 * Sessions of a running server: the order of replies around commands that wait, and clients that do not read. The
 * server is a process, so that its memory can be measured.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { until } from "../support/dkv-cluster.ts";
import { FakeClients } from "../support/fake-clients.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";

const TIMEOUT_MS = 150_000;
const MIB = 1024 * 1024;
let dkv: ManagedDkv;

beforeAll(async () => {
  dkv = await ManagedDkv.start(["--maxmemory", "256mb", "--appendfsync", "always"]);
}, TIMEOUT_MS);
afterAll(() => dkv.dispose());

function pipeline(...commands: string[][]): Buffer {
  return Buffer.concat(commands.map(encodeRequest));
}

async function replies(connection: RawConnection, count: number): Promise<string[]> {
  const out: string[] = [];
  for (let i = 0; i < count; i++) {
    const reply = await connection.reply();
    out.push(reply === undefined ? "(closed)" : Buffer.from(reply).toString("latin1").trimEnd());
  }
  return out;
}

test(
  "replies keep the order of requests when one in the middle of a batch waits",
  async () => {
    const connection = await RawConnection.open(dkv.port);
    const large = "x".repeat(3 * MIB);
    connection.send(pipeline(["SET", "large", large]));
    expect(await replies(connection, 1)).toEqual(["+OK"]);
    // A large value is copied over several turns, and the requests behind it come in chunks of every length.
    for (const cut of [1, 20, 33, 60, 61, 100]) {
      const bytes = pipeline(
        ["SET", "n", "1"],
        ["STRLEN", "large"],
        ["APPEND", "n", "2"],
        ["GETRANGE", "large", "5", "2500000"],
        ["INCR", "n"],
        ["COPY", "large", "copy", "REPLACE"],
        ["GET", "n"],
        ["STRLEN", "copy"],
        ["ECHO", "end"],
      );
      connection.send(bytes.subarray(0, cut));
      await Bun.sleep(5);
      connection.send(bytes.subarray(cut));
      const answers = await replies(connection, 9);
      answers[3] = `${answers[3]!.length}`;
      expect({ cut, answers }).toEqual({
        cut,
        answers: [
          "+OK",
          ":3145728",
          ":2",
          "2500006",
          ":13",
          ":1",
          "$2\r\n13",
          ":3145728",
          "$3\r\nend",
        ],
      });
    }
    connection.close();
  },
  TIMEOUT_MS,
);

test(
  "a lookup counts once, however often its command has to run",
  async () => {
    const connection = await RawConnection.open(dkv.port);
    const large = "x".repeat(2 * MIB);
    connection.send(pipeline(["DEL", "none"], ["SET", "large", large], ["SET", "small", "1"]));
    await replies(connection, 3);
    const cases: [commands: string[][], hits: number, misses: number][] = [
      [[["GET", "large"]], 1, 0],
      [
        [
          ["GET", "large"],
          ["GET", "none"],
          ["GET", "large"],
        ],
        2,
        1,
      ],
      [[["MGET", "none", "large", "small", "large", "none"]], 3, 2],
      [
        [["MULTI"], ["GET", "large"], ["TYPE", "none"], ["GETRANGE", "large", "1", "-1"], ["EXEC"]],
        2,
        1,
      ],
      [
        [
          ["EXISTS", "small", "none", "small"],
          ["TTL", "small"],
          ["TTL", "none"],
        ],
        3,
        2,
      ],
      [
        [
          ["COPY", "large", "copy", "REPLACE"],
          ["COPY", "none", "copy"],
          ["COPY", "small", "large"],
        ],
        2,
        1,
      ],
      [
        [
          ["OBJECT", "ENCODING", "large"],
          ["TYPE", "small"],
          ["LCS", "small", "none"],
        ],
        3,
        1,
      ],
    ];
    for (const [commands, hits, misses] of cases) {
      connection.send(pipeline(["CONFIG", "RESETSTAT"], ...commands, ["INFO", "stats"]));
      const text = (await replies(connection, commands.length + 2)).at(-1)!;
      const counted = ["hits", "misses"].map((name) =>
        Number(new RegExp(`keyspace_${name}:(\\d+)`).exec(text)![1]),
      );
      expect({ commands, counted }).toEqual({ commands, counted: [hits, misses] });
    }
    // One that is refused in the middle leaves nothing behind.
    const refused = ["MGET", ...new Array<string>(50).fill("large")];
    connection.send(pipeline(["CONFIG", "RESETSTAT"], refused, ["GET", "none"], ["INFO", "stats"]));
    const answers = await replies(connection, 4);
    expect(answers[1]).toStartWith("-OOM ");
    expect(answers[3]).toContain("keyspace_misses:1\r\n");
    connection.close();
  },
  TIMEOUT_MS,
);

test(
  "two clients whose requests arrive in pieces do not mix",
  async () => {
    const [one, other] = await Promise.all([
      RawConnection.open(dkv.port),
      RawConnection.open(dkv.port),
    ]);
    for (let cut = 1; cut < 40; cut++) {
      const mine = pipeline(["PING"], ["SET", "mine", `m${cut}`], ["GET", "mine"]);
      const yours = pipeline(
        ["DEL", "a", "b", "c", "d"],
        ["SET", "yours", `yy${cut}`],
        ["GET", "yours"],
      );
      one.send(mine.subarray(0, cut));
      other.send(yours.subarray(0, cut));
      await Bun.sleep(1);
      one.send(mine.subarray(cut));
      other.send(yours.subarray(cut));
      expect((await replies(one, 3))[2]).toMatch(new RegExp(`\\r\\nm${cut}$`));
      expect((await replies(other, 3))[2]).toMatch(new RegExp(`\\r\\nyy${cut}$`));
    }
    one.close();
    other.close();
  },
  TIMEOUT_MS,
);

test(
  "what stands behind QUIT is not run",
  async () => {
    const connection = await RawConnection.open(dkv.port);
    connection.send(pipeline(["SET", "q", "1"], ["QUIT"], ["SET", "q", "2"]));
    expect(await replies(connection, 3)).toEqual(["+OK", "+OK", "(closed)"]);
    const other = await RawConnection.open(dkv.port);
    other.send(pipeline(["GET", "q"]));
    expect(await replies(other, 1)).toEqual(["$1\r\n1"]);
    other.close();
  },
  TIMEOUT_MS,
);

test(
  "a malformed request is answered behind the replies that came before, and ends the connection",
  async () => {
    const connection = await RawConnection.open(dkv.port);
    connection.send(
      Buffer.concat([pipeline(["SET", "p", "1"], ["GET", "p"]), Buffer.from("*1\r\n:1\r\n")]),
    );
    expect(await replies(connection, 4)).toEqual([
      "+OK",
      "$1\r\n1",
      "-ERR Protocol error: expected '$', got ':'",
      "(closed)",
    ]);
  },
  TIMEOUT_MS,
);

test(
  "a client that has closed its sending side still gets all answers",
  async () => {
    let text = "";
    const closed = Promise.withResolvers<void>();
    const socket = await Bun.connect({
      hostname: "127.0.0.1",
      port: dkv.port,
      allowHalfOpen: true,
      socket: {
        data: (_, chunk) => {
          text += chunk.toString("latin1");
        },
        end: (each) => {
          each.end();
          closed.resolve();
        },
        close: () => closed.resolve(),
      },
    });
    socket.write(pipeline(["SET", "half", "1"], ["INCR", "half"]));
    socket.shutdown();
    await Promise.race([closed.promise, Bun.sleep(30_000)]);
    expect(text).toBe("+OK\r\n:2\r\n");
  },
  TIMEOUT_MS,
);

/** Memory that the server has gained after a client asked for `requests` and reads nothing. */
async function gainFrom(requests: Buffer, value: string): Promise<number> {
  const setter = await RawConnection.open(dkv.port);
  setter.send(pipeline(["SET", "wanted", value]));
  expect(await replies(setter, 1)).toEqual(["+OK"]);
  const before = await dkv.residentBytes();
  const socket = await Bun.connect({
    hostname: "127.0.0.1",
    port: dkv.port,
    socket: { data() {} },
  });
  socket.pause();
  let sent = 0;
  for (let i = 0; i < 100 && sent < requests.length; i++) {
    sent += Math.max(0, socket.write(requests.subarray(sent)));
    await Bun.sleep(10);
  }
  await Bun.sleep(500);
  const gained = (await dkv.residentBytes()) - before;
  // Others are served meanwhile.
  setter.send(pipeline(["STRLEN", "wanted"]));
  expect(await replies(setter, 1)).toEqual([`:${value.length}`]);
  socket.terminate();
  // The commands of a client that has left still run, and their garbage would count for the next case.
  await until("its session has ended", async () => {
    setter.send(pipeline(["CLIENT", "LIST"]));
    return !(await replies(setter, 1))[0]!.includes("cmd=get ");
  });
  setter.close();
  return gained;
}

for (const length of [100, 10_000, 60_000, 1_000_000, 2_000_000]) {
  test(
    `a client that does not read costs little memory: values of ${length} bytes`,
    async () => {
      const count = Math.min(100_000, Math.ceil((400 * MIB) / length));
      const request = encodeRequest(["GET", "wanted"]);
      const requests = Buffer.concat(new Array<Uint8Array>(count).fill(request));
      expect(await gainFrom(requests, "v".repeat(length))).toBeLessThan(64 * MIB);
    },
    TIMEOUT_MS,
  );
}

test("a pipeline that takes long lets others in between, and is answered whole and in order", async () => {
  const clients = new FakeClients();
  const [slow, quick] = [clients.open(), clients.open()];
  slow.read(1_000_000);
  quick.read(1_000_000);
  slow.send(...Array.from({ length: 200 }, () => ["SPEND", "1"]));
  const { sentBytes } = slow.session.outbox;
  expect(slow.session.isParked).toBe(true);
  quick.send(["PING"]);
  // What it sends behind commands that wait stays in the client.
  expect(slow.send(["REPLY", "1000"])).toBe(false);
  await clients.turns(3);
  expect(quick.session.outbox.sentBytes).toBe(5);
  expect(slow.session.outbox.sentBytes).toBeLessThan(1000);
  await clients.turns(100);
  expect(slow.send(["REPLY", "1000"])).toBe(true);
  await clients.turns(2);
  expect(slow.session.outbox.sentBytes).toBe(200 * 5 + 1000);
  expect(sentBytes).toBeLessThan(200 * 5);
});

test("Session runs no command while it is told of a commit: this node may be about to give its role away", async () => {
  const clients = new FakeClients();
  const client = clients.open();
  client.read(10_000_000);
  clients.frames.tag = 1;
  client.send(["REPLY", "2000000"], ["SPEND", "1"]);
  clients.frames.committed = 1;
  client.session.release();
  expect(client.session.outbox.sentBytes).toBe(2_000_000);
  expect(clients.clock.monotonicMs()).toBe(0);
  await clients.turns(3);
  expect(client.session.outbox.sentBytes).toBe(2_000_005);
});
