/** `cli` against a server: what it prints beside redis-cli, how it ends, and how it is on a terminal. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../support/dkv-process.ts";
import { DKV } from "../../support/dkv-program.ts";
import { ManagedDkv } from "../../support/managed-dkv.ts";
import { runTool } from "../../support/tool.ts";

setDefaultTimeout(120_000);

const REDIS_CLI = Bun.which("redis-cli");
/** Every kind of reply, nested ones too. */
const LINES = [
  ...["FLUSHALL", "SET a hello", "GET a", "GET missing", "STRLEN a", "LCASE a"],
  ...[
    'SET b "\\x00\\xff\\n\\t\\"\\\\ é"',
    "GET b",
    "SET empty ''",
    "GET empty",
    "MGET a b missing",
  ],
  ...["MULTI", "GET a", "INCR a", "MGET a missing", "EXEC"],
  ...["KEYS nothing*", "COMMAND INFO get nothing", "COMMAND DOCS getdel", "CONFIG GET appendf*"],
  ...["SET s1 ohmytext", "SET s2 mynewtext", "LCS s1 s2 IDX WITHMATCHLEN", "SCAN 0 MATCH nothing"],
  ...[
    "INCRBYFLOAT f 1.5",
    "CLIENT GETNAME",
    "COMMAND GETKEYS MSET a 1 b 2",
    "MGET 1 2 3 4 5 6 7 8 9 10",
  ],
  ...["BITFIELD n SET u8 0 255 GET u8 0", "COMMAND COUNT", "ECHO done"],
];

let server: ManagedDkv;
beforeAll(async () => {
  server = await ManagedDkv.start(["--maxmemory", "256mb", "--loglevel", "warning"]);
});
afterAll(() => server?.dispose());

const here = () => ["-p", `${server.port}`];

describe.skipIf(REDIS_CLI === null)("replies are printed as redis-cli prints them", () => {
  for (const flags of [["--no-raw"], ["--raw"], ["--no-raw", "-3"], ["--raw", "-3"]]) {
    test(`with ${flags.join(" ")}`, async () => {
      const input = `${LINES.join("\n")}\n`;
      const other = Bun.spawnSync([REDIS_CLI!, ...here(), ...flags], { stdin: Buffer.from(input) });
      const own = await runTool(["cli", ...here(), ...flags], input);
      // It says so when a command took longer than half a second.
      const expected = other.stdout.toString().replace(/^\(\d+\.\d+s\)\n/gm, "");
      expect(own.stdout).toBe(expected);
    });
  }
});

describe("one-shot", () => {
  test("-n selects a database, and no command runs if that is refused", async () => {
    await runTool(["cli", ...here(), "-n", "2", "SET", "numbered", "two"]);
    expect(
      (await runTool(["cli", ...here(), "-n", "99", "SET", "numbered", "lost"])).stderr,
    ).toContain("out of range");
    const { stdout } = await runTool(
      ["cli", ...here()],
      "EXISTS numbered\nSELECT 2\nGET numbered\n",
    );
    expect(stdout).toBe("0\nOK\ntwo\n");
  });

  test("values go through as bytes, from standard input and to standard output", async () => {
    const value = Uint8Array.from({ length: 4096 }, (_, at) => at % 256);
    expect((await runTool(["cli", ...here(), "-x", "SET", "bytes"], value)).stdout).toBe("OK\n");
    const child = Bun.spawnSync([...DKV, "cli", ...here(), "GET", "bytes"]);
    expect(new Uint8Array(child.stdout)).toEqual(Uint8Array.from([...value, 10]));
  });

  test("the exit status tells an error of the server from none, and from not having asked", async () => {
    const ofServer = await runTool(["cli", ...here(), "INCR", "a", "b"]);
    expect([ofServer.status, ofServer.stderr]).toEqual([1, ""]);
    expect(ofServer.stdout).toBe("ERR wrong number of arguments for 'incr' command\n\n");
    const failed = await runTool(["cli", ...here()], "SET x 1\nINCR\nSET y 1\n");
    expect(failed.status).toBe(1);
    expect((await runTool(["cli", ...here(), "EXISTS", "x", "y"])).stdout).toBe("2\n");
    const nobody = await runTool(["cli", "-p", "1", "PING"]);
    expect([nobody.status, nobody.stdout]).toEqual([2, ""]);
    expect(nobody.stderr).toStartWith("dkv: cannot connect to 127.0.0.1:1\nIs the server running");
    for (const words of [["-p", "x"], ["-p", "0"], ["--nonsense"], ["-x"]]) {
      const wrong = await runTool(["cli", ...words]);
      expect([words, wrong.status, wrong.stdout]).toEqual([words, 2, ""]);
    }
  });

  test("a command's own options are not the tool's", async () => {
    expect((await runTool(["cli", ...here(), "ECHO", "--help"])).stdout).toBe("--help\n");
    expect((await runTool(["cli", ...here(), "ECHO", "-p"])).stdout).toBe("-p\n");
  });

  test("output of any length is whole, however slowly it is read", async () => {
    const value = Buffer.alloc(3_000_000, "x");
    await runTool(["cli", ...here(), "-x", "SET", "long"], value);
    const get = [...DKV, "cli", ...here(), "GET", "long"];
    const child = Bun.spawnSync(["sh", "-c", '"$@" | (sleep 1; wc -c)', "sh", ...get]);
    expect(Number(child.stdout)).toBe(value.length + 1);
  });

  test("SHUTDOWN is done when the connection ends without a reply", async () => {
    const other = await ManagedDkv.start(["--maxmemory", "256mb"]);
    try {
      const shutdown = ["cli", "-p", `${other.port}`, "SHUTDOWN"];
      expect(await runTool(shutdown)).toEqual({ status: 0, stdout: "", stderr: "" });
      expect((await runTool(["cli", ...here(), "SHUTDOWN", "ABORT"])).status).toBe(1);
      await other.terminate();
      expect((await runTool(shutdown)).status).toBe(2);
    } finally {
      await other.dispose();
    }
  });

  test("help says what a command takes", async () => {
    for (const flags of [[], ["-3"]]) {
      const { stdout, status } = await runTool(["cli", ...here(), ...flags, "help", "cluster"]);
      expect(status).toBe(0);
      expect(stdout).toContain("  CLUSTER KEYSLOT key\n");
    }
    expect((await runTool(["cli", ...here(), "help", "nothing"])).status).toBe(1);
  });
});

describe("the options of health checks", () => {
  const check = (...words: string[]) => runTool(["cli", "--redis-status", ...words]);

  test("-t limits the wait for a connection, and not that for a command", async () => {
    const silent = Bun.listen({
      hostname: "127.0.0.1",
      port: 0,
      socket: { data: () => undefined },
    });
    try {
      const late = await check("-p", `${silent.port}`, "-t", "0.25", "-a", "made-up", "PING");
      expect([late.status, late.stderr]).toEqual([1, expect.stringContaining("for 0.25 s")]);
    } finally {
      silent.stop(true);
    }
    for (const seconds of ["0", "4", "1e9"]) {
      const wait = seconds === "4" ? "4.2" : "0.01";
      const waited = await check(...here(), "-t", seconds, "-n", "1", "BLPOP", "nothing", wait);
      expect([seconds, waited.status, waited.stderr]).toEqual([seconds, 0, ""]);
    }
  });

  test("-2 speaks RESP2", async () => {
    expect((await check(...here(), "-2", "CLIENT", "INFO")).stdout).toContain("resp=2");
  });

  test.each([
    ["-t soon", "Invalid connection timeout"],
    ["-t -1", "Invalid connection timeout"],
    ["-2 -3", "mutually exclusive"],
  ])("%s ends with 1, as in redis-cli", async (flags, text) => {
    const { status, stderr } = await check(...here(), ...flags.split(" "), "PING");
    expect([status, stderr]).toEqual([1, expect.stringContaining(text)]);
  });

  test.each(["--version", "-v"])("%s needs no server", async (flag) => {
    const { status, stdout } = await check("-p", `${freePort()}`, flag);
    expect([status, stdout]).toEqual([
      0,
      expect.stringMatching(/^redis-cli 8\.6\.0 \(dkv .+\)\n$/),
    ]);
  });
});

test("a line with an open quote is named by its number, since it may have a password", async () => {
  const { status, stderr } = await runTool(["cli", "-p", `${server.port}`], 'PING\nAUTH "hush\n');
  expect([status, stderr]).toEqual([2, "dkv: quotes do not balance in line 2\n"]);
});

test("several addresses: the first that answers is asked", async () => {
  const port = `${server.port}`;
  const gone = `${freePort()}`;
  for (const place of [
    ["-p", gone, "-p", port],
    ["-p", `${gone},${port}`],
    ["-h", "127.0.0.1", "-h", "localhost", "-p", gone, "-p", port],
  ])
    expect(await runTool(["cli", ...place, "PING"])).toMatchObject({ status: 0, stdout: "PONG\n" });
  const nobody = await runTool(["cli", "-p", gone, "PING"]);
  expect(nobody.status).toBe(2);
  const uneven = await runTool(["cli", "-h", "a,b", "-p", "1,2,3", "PING"]);
  expect(uneven.stderr).toStartWith("dkv: 2 hosts and 3 ports\n");
});

test("every tool has help with examples, and none of it needs a server", async () => {
  const pages = [
    ...[["cli"], ["bench"], ["check"], ["cluster"], ["cluster", "status"], ["cluster", "nodes"]],
    ...[
      ["cluster", "slots"],
      ["cluster", "watch"],
      ["cluster", "failover"],
      ["cluster", "stop"],
      ["cluster", "forget"],
      ["cluster", "move"],
      ["cluster", "rebalance"],
      ["cluster", "drain"],
      ["cluster", "moves"],
      ["cluster", "abort"],
      ["cluster", "recover"],
    ],
  ];
  const results = await Promise.all(pages.map((words) => runTool([...words, "--help"])));
  for (const [at, { status, stdout }] of results.entries()) {
    expect([pages[at], status]).toEqual([pages[at]!, 0]);
    expect(stdout).toMatch(/^Usage: /);
    expect(stdout).toMatch(/\nExamples?:\n {2}\S/);
  }
  const whole = await runTool(["--help"]);
  for (const name of ["server", "cli", "cluster", "bench", "check"])
    expect(whole.stdout).toMatch(new RegExp(`^ {2}${name} `, "m"));
  expect(whole.stdout).toMatch(/^Usage: dkv /m);
  expect(whole.stdout).toMatch(/^ {2}dkv cluster status /m);
  const unknown = await runTool(["clustre"]);
  expect(unknown.status).toBe(1);
  expect(unknown.stderr).toContain("neither a command nor a configuration file");
});

test("a wrong password, and a port that speaks something else, are told apart", async () => {
  const secret = await ManagedDkv.start(["--requirepass", "sesame", "--maxmemory", "256mb"]);
  const web = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: () => new Response("no") });
  try {
    const at = ["-p", `${secret.port}`];
    expect((await runTool(["cli", ...at, "-a", "sesame", "PING"])).stdout).toBe("PONG\n");
    const wrong = await runTool(["cli", ...at, "-a", "open", "PING"]);
    expect([wrong.status, wrong.stderr]).toEqual([2, expect.stringContaining("WRONGPASS")]);
    expect((await runTool(["cli", ...at, "PING"])).status).toBe(1);
    const other = await runTool(["cli", "-p", `${web.port}`, "PING"]);
    expect([other.status, other.stderr]).toEqual([2, expect.stringContaining("does not speak")]);
  } finally {
    await web.stop(true);
    await secret.dispose();
  }
});

/** A terminal with `cli` in it: keys in, the screen's text out. */
class Terminal {
  #text = "";
  readonly child: Bun.Subprocess;
  readonly #terminal: { write(keys: string): void };

  constructor(historyFile: string, words = here()) {
    const onData = (_terminal: unknown, bytes: Uint8Array) => {
      this.#text += Buffer.from(bytes).toString();
    };
    this.child = Bun.spawn([...DKV, "cli", ...words], {
      env: { ...process.env, DKV_CLI_HISTORY: historyFile, TERM: "xterm" },
      terminal: { cols: 100, rows: 30, data: onData },
    });
    this.#terminal = this.child.terminal!;
  }

  type(keys: string): void {
    this.#terminal.write(keys);
  }

  /** Waits for `text`, and takes all up to its end off. */
  async until(text: string): Promise<void> {
    const deadline = performance.now() + 20_000;
    for (;;) {
      const at = this.#text.indexOf(text);
      if (at >= 0) {
        this.#text = this.#text.slice(at + text.length);
        return;
      }
      if (performance.now() > deadline)
        throw new Error(`no ${JSON.stringify(text)} in ${JSON.stringify(this.#text)}`);
      await Bun.sleep(10);
    }
  }
}

test("on a terminal: prompt, history over runs, completion, MONITOR until Ctrl-C, and its end", async () => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-cli-"));
  const file = join(directory, "history");
  const prompt = `127.0.0.1:${server.port}> `;
  const first = new Terminal(file);
  let second: Terminal | undefined;
  try {
    await first.until(prompt);
    first.type('set typed "a b"\r');
    await first.until("OK");
    await first.until(prompt);
    for (const line of [
      "auth",
      "ACL SETUSER u x",
      ...["tls-key-file-pass", "primaryauth"].map((name) => `config set ${name} x`),
    ]) {
      first.type(`${line} secret\r`);
      await first.until("(error) ERR");
      await first.until(prompt);
    }
    first.type("client getn\t");
    await first.until("getname");
    first.type("\r");
    await first.until("(nil)");
    await first.until(prompt);
    first.type("monitor\r");
    await first.until("OK");
    await runTool(["cli", ...here(), "ECHO", "seen by monitor"]);
    await first.until('"seen by monitor"');
    first.type("\u0003");
    await first.until(prompt);
    first.type("get typed\r");
    await first.until('"a b"');
    await first.until(prompt);
    first.type("\u0003");
    expect(await first.child.exited).toBe(0);
    expect(readFileSync(file, "utf8")).toBe(
      'set typed "a b"\nclient getname\nmonitor\nget typed\n',
    );
    second = new Terminal(file);
    await second.until(prompt);
    second.type("\u001b[A\r");
    await second.until('"a b"');
    await second.until(prompt);
    second.type("quit\r");
    expect(await second.child.exited).toBe(0);
  } finally {
    first.child.kill("SIGKILL");
    second?.child.kill("SIGKILL");
    rmSync(directory, { recursive: true });
  }
});

test("on a terminal: a server that went away is asked again at the next command, but for its transaction", async () => {
  const other = await ManagedDkv.start(["--requirepass", "sesame", "--maxmemory", "256mb"]);
  const words = ["-p", `${other.port}`, "-a", "sesame"];
  const prompt = `127.0.0.1:${other.port}> `;
  const terminal = new Terminal("/dev/null", words);
  const ask = async (line: string, answer: string, next = prompt) => {
    terminal.type(`${line}\r`);
    await terminal.until(answer);
    await terminal.until(next);
  };
  try {
    await terminal.until(prompt);
    await ask("hello 3", '"proto" => (integer) 3');
    await ask("set a kept", "OK");
    await other.kill();
    const refused = `Could not connect to Redis at 127.0.0.1:${other.port}: Connection refused`;
    await ask("get a", refused, "not connected> ");
    await ask("get a", refused, "not connected> ");
    await other.restart();
    await ask("get a", '"kept"');
    await ask("config get timeout", '1# "timeout" => "0"');
    await ask("multi", "OK");
    await other.kill();
    await other.restart();
    await ask("set a lost", "The transaction is gone with it.", "not connected> ");
    await ask("get a", '"kept"');
    await ask("shutdown", "\r\n", "not connected> ");
    terminal.type("quit\r");
    expect(await terminal.child.exited).toBe(0);
  } finally {
    terminal.child.kill("SIGKILL");
    await other.dispose();
  }
});

test("on a terminal: SUBSCRIBE shows messages until Ctrl-C", async () => {
  const terminal = new Terminal("/dev/null");
  try {
    await terminal.until("> ");
    terminal.type("subscribe one two\r");
    await terminal.until('"two"');
    await runTool(["cli", ...here(), "PUBLISH", "two", "news"]);
    await terminal.until('3) "news"');
    terminal.type("\u0003");
    await terminal.until("> ");
  } finally {
    terminal.child.kill("SIGKILL");
  }
});

test("an invalidation is not taken for a reply", async () => {
  const [tracking] = await Promise.all([
    runTool(
      ["cli", ...here(), "-3"],
      "CLIENT TRACKING ON\nSTRLEN cached\nRPUSH go 1\nBLPOP done 0\n",
    ),
    runTool(["cli", ...here()], "BLPOP go 0\nBLPOP none 0.05\nSET cached 1\nRPUSH done yes\n"),
  ]);
  expect(tracking.stdout).toBe("OK\n0\n1\ndone\nyes\n");
});
