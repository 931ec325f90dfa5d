/** Sources and their order, CONFIG GET, SET and REWRITE. Redis's words are those of redis-server 7.0.15. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { NOT_TEXT } from "../../src/base/disk/text-file.ts";
import { StartupError } from "../../src/base/errors.ts";
import { ALL_NAMES, lookUp } from "../../src/config/catalogue.ts";
import { Config, whyNoReload } from "../../src/config/config.ts";

const directory = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-config-"));
afterAll(() => fs.rmSync(directory, { recursive: true }));

let files = 0;
function writeFile(text: string, name = `${files++}.conf`): string {
  const file = path.join(directory, name);
  fs.writeFileSync(file, text);
  return file;
}

type Environment = Record<string, string>;
const machine = { read: () => undefined, totalBytes: 10 * 1024 ** 3 };

function load(argv: readonly string[] = [], environment: Environment = {}): Config {
  return Config.load({ argv, environment, machine });
}

function startupMessage(argv: readonly string[], environment: Environment = {}): string {
  try {
    load(argv, environment);
  } catch (error) {
    expect(error).toBeInstanceOf(StartupError);
    return (error as Error).message;
  }
  throw new Error("it started");
}

describe("Config.load", () => {
  test("gives every name a default that its own kind accepts back", () => {
    const config = load();
    for (const name of ALL_NAMES) {
      const text = config.getString(name)!;
      const { kind } = lookUp(name)!;
      const parsed = kind.parse([text], undefined);
      expect(parsed).toHaveProperty("value");
      if ("value" in parsed) expect(kind.format(parsed.value)).toBe(text);
    }
    expect(config.get("port")).toBe(6379);
    expect(config.get("appendfsync")).toBe("always");
    expect(config.warnings).toEqual([]);
  });

  test("applies file, then environment, then flags", () => {
    const file = writeFile("port 1\nmaxclients 1\ntimeout 1\n");
    const environment = { DKV_MAXCLIENTS: "2", DKV_TIMEOUT: "2" };
    const config = load([file, "--timeout", "3"], environment);
    expect(config.get("port")).toBe(1);
    expect(config.get("maxclients")).toBe(2);
    expect(config.get("timeout")).toBe(3);
  });

  test("reads quoting, comments, sizes and any case", () => {
    const config = load([
      writeFile(
        "# a comment\n\n  MaxMemory 1gb\r\nrequirepass \"a\\x20b\"\nlogfile 'x y'\nproto-max-bulk-len 2m\n",
      ),
    ]);
    expect(config.get("maxmemory")).toBe(1024 ** 3);
    expect(config.get("requirepass")).toBe("a b");
    expect(config.get("logfile")).toBe("x y");
    expect(config.get("proto-max-bulk-len")).toBe(2_000_000);
  });

  test("reads flags with several values, none, and a value behind =", () => {
    const config = load(["--bind", "127.0.0.1", "::1", "--requirepass=--x=y", "--save", ""]);
    expect(config.get("bind")).toEqual(["127.0.0.1", "::1"]);
    expect(config.get("requirepass")).toBe("--x=y");
    expect(load(["--bind"]).get("bind")).toEqual([]);
    expect(load(["--bind", "a b"]).get("bind")).toEqual(["a", "b"]);
    expect(load(["--bind", "", "a"]).get("bind")).toEqual(["a"]);
  });

  test("keeps the limits of client classes that are not named", () => {
    const config = load(["--client-output-buffer-limit", "pubsub", "1mb", "1kb", "5"]);
    expect(config.getString("client-output-buffer-limit")).toBe(
      "normal 67108864 16777216 60 slave 268435456 67108864 60 pubsub 1048576 1024 5",
    );
  });

  test("follows includes relative to the file, with patterns, and stops at cycles", () => {
    fs.mkdirSync(path.join(directory, "parts"));
    writeFile("maxclients 7\n", "parts/a.conf");
    writeFile("maxclients 8\n", "parts/b.conf");
    const outer = writeFile("include parts/*.conf\ntimeout 9\n");
    expect(load([outer]).get("maxclients")).toBe(8);
    expect(load([outer]).get("timeout")).toBe(9);
    const self = writeFile("include self.conf\n", "self.conf");
    expect(startupMessage([self])).toContain("a file includes itself");
    const missing = writeFile("include nowhere.conf\n");
    expect(startupMessage([missing])).toMatch(
      /^Fatal error, can't open config file '.*nowhere\.conf': No such file or directory$/,
    );
  });

  test.each([
    ["-asecret", "argument 1 is not expected here; try --help"],
    ["-requirepass=secret", "argument 1 is not expected here; try --help"],
    ["-port", "'-port' is not expected here; try --help"],
    ["-help", "'-help' is not expected here; try --help"],
    ["-version", "'-version' is not expected here; try --help"],
    ["-p", "'-p' is not expected here; try --help"],
    ["redis://user:secret@host", "a URI is not a config file: to connect, use `dkv cli --uri`"],
  ])("refuses %s without printing a password", (argument, message) => {
    expect(startupMessage([argument, "cluster", "status"])).toBe(message);
  });

  test("refuses a URI after the file without printing its login", () => {
    expect(startupMessage([writeFile(""), "redis://user:secret@host"])).toBe(
      "argument 2 is not expected here; try --help",
    );
  });

  test("includes nothing where a pattern finds nothing, and files behind links", () => {
    const none = writeFile("include /nowhere/dkv.d/*.conf\ninclude parts-*/x.conf\ntimeout 9\n");
    expect(load([none]).get("timeout")).toBe(9);
    // As Kubernetes mounts a ConfigMap.
    fs.mkdirSync(path.join(directory, "mounted/..data"), { recursive: true });
    writeFile("timeout 7\n", "mounted/..data/a.conf");
    fs.symlinkSync("..data/a.conf", path.join(directory, "mounted/a.conf"));
    expect(load([writeFile("include mounted/*.conf\n")]).get("timeout")).toBe(7);
    expect(load([writeFile("include m*d/a.conf\n")]).get("timeout")).toBe(7);
  });

  test("reads files as Windows saves them", () => {
    const included = path.join(directory, "windows.conf");
    fs.writeFileSync(included, "\ufeffrequirepass süß\r\ntimeout 3\r\n", "utf16le");
    const config = load([writeFile("\ufeffport 7000\r\ninclude windows.conf\r\n")]);
    expect([config.get("port"), config.get("requirepass"), config.get("timeout")]).toEqual([
      ...[7000, "süß", 3],
    ]);
    const secret = writeFile("\ufeffpass word\r\n");
    expect(load([], { DKV_REQUIREPASS_FILE: secret }).get("requirepass")).toBe("pass word");
  });

  test("refuses a value that is no text with file and line, shows none of it, and ignores a comment", () => {
    const file = path.join(directory, "encoded.conf");
    for (const [content, encoding, line] of [
      ["# für\nrequirepass hüsh\n", "latin1", 2],
      ["requirepass hush\n", "utf16le", 1],
      ["# a comment\nrequirepass hush\n", "utf16le", 2],
      ['port 1\nrequirepass "h\\xfcsh"\n', "utf8", 2],
    ] as const) {
      fs.writeFileSync(file, content, encoding);
      const message = startupMessage([file]);
      expect(message).toContain(`${file}:${line}\n`);
      expect(message).toContain("UTF-8");
      expect(message.replaceAll(file, "").replaceAll("\0", "")).not.toMatch(/h.sh/);
    }
    fs.writeFileSync(file, '# für\nrequirepass "h\\xc3\\xbcsh"\n', "latin1");
    expect(load([file]).get("requirepass")).toBe("hüsh");
    fs.writeFileSync(file, "hüsh\n", "latin1");
    expect(() => load([], { DKV_REQUIREPASS_FILE: file })).toThrow(
      new Error(`DKV_REQUIREPASS_FILE: ${file}:1: ${NOT_TEXT}`),
    );
  });

  test("refuses a variable or flag that is no text, which the runtime reads as U+FFFD", () => {
    const secret = "h\ufffdsh";
    const image = { DKV_IMAGE_VARIABLES: "apply", REDIS_PASSWORD: secret };
    for (const [message, place] of [
      [startupMessage([], { DKV_REQUIREPASS: secret }), "DKV_REQUIREPASS"],
      [startupMessage([], image), "REDIS_PASSWORD"],
      [startupMessage(["--requirepass", secret]), "command line"],
      [startupMessage(['--requirepass "h\\xfcsh"']), "command line"],
    ] as const) {
      expect(message).toContain(place);
      expect(message).toContain("This value is not text in UTF-8");
      expect(message).not.toMatch(/h.sh/);
    }
    expect(load([], { DKV_REQUIREPASS: "hüsh" }).get("requirepass")).toBe("hüsh");
    // CONFIG REWRITE writes a U+FFFD of CONFIG SET like this.
    expect(load([writeFile('requirepass "h\\xef\\xbf\\xbdsh"')]).get("requirepass")).toBe(secret);
  });

  test("limits the depth of includes", () => {
    for (let depth = 0; depth < 20; depth++) {
      writeFile(`include deep-${depth + 1}.conf\n`, `deep-${depth}.conf`);
    }
    writeFile("port 1\n", "deep-20.conf");
    expect(startupMessage([path.join(directory, "deep-0.conf")])).toContain("nested too deeply");
    expect(load([path.join(directory, "deep-10.conf")]).get("port")).toBe(1);
  });

  test("takes secrets from files and ignores what Kubernetes sets", () => {
    const secret = writeFile("s3 cret\n");
    const config = load([], {
      DKV_REQUIREPASS_FILE: secret,
      DKV_PORT: "tcp://10.0.0.1:6379",
      DKV_PORT_6379_TCP_ADDR: "10.0.0.1",
      DKV_SERVICE_HOST: "10.0.0.1",
      DKV_TIMEOUT: "",
      DKV_BIND: '127.0.0.1 "::1"',
      DKV_ENGINE_BLOOM_BITS: "12",
    });
    expect(config.get("requirepass")).toBe("s3 cret");
    expect(config.get("port")).toBe(6379);
    expect(config.get("timeout")).toBe(0);
    expect(config.get("bind")).toEqual(["127.0.0.1", "::1"]);
    expect(config.get("engine-bloom-bits")).toBe(12);
    expect(config.warnings).toEqual([
      expect.stringMatching(/^environment variable DKV_PORT describes a Service of Kubernetes/),
    ]);
    expect(startupMessage([], { DKV_REQUIREPASS_FILE: secret, DKV_REQUIREPASS: "x" })).toContain(
      "set the same directive",
    );
    expect(startupMessage([], { DKV_REQUIREPASS_FILE: "/etc/nowhere" })).toContain("/etc/nowhere");
  });

  test("ignores what Kubernetes sets for Services whose names begin with dkv-", () => {
    const links: Record<string, string> = {};
    for (const name of ["DKV", "DKV_CLUSTER", "DKV_HTTP", "DKV_PEER", "DKV_TLS", "DKV_MY_OWN"]) {
      links[`${name}_SERVICE_HOST`] = "10.0.0.1";
      links[`${name}_SERVICE_PORT`] = "6379";
      links[`${name}_SERVICE_PORT_REDIS`] = "6379";
      links[`${name}_PORT`] = "tcp://10.0.0.1:6379";
      links[`${name}_PORT_6379_TCP`] = "tcp://10.0.0.1:6379";
      links[`${name}_PORT_6379_TCP_PROTO`] = "tcp";
      links[`${name}_PORT_6379_TCP_PORT`] = "6379";
      links[`${name}_PORT_6379_TCP_ADDR`] = "10.0.0.1";
    }
    const config = load([], links);
    expect(config.match(["*"])).toEqual(load().match(["*"]));
    const named = config.warnings.map((warning) => /DKV\w+/.exec(warning)![0]);
    // Each may have hidden a setting of the same name.
    const directives = ["DKV_CLUSTER_PORT", "DKV_HTTP_PORT", "DKV_PEER_PORT", "DKV_PORT"];
    expect(named).toEqual([...directives, "DKV_TLS_PORT"]);
  });

  test("takes a directive and its value from one argument, as manifests have it", () => {
    const config = load(["--maxmemory 256mb", '--requirepass "a = b"', "--bind ::1 127.0.0.1"]);
    expect(config.memoryBytes).toBe(256 * 1024 ** 2);
    expect(config.get("requirepass")).toBe("a = b");
    expect(config.get("bind")).toEqual(["::1", "127.0.0.1"]);
    expect(load(["--requirepass=a b"]).get("requirepass")).toBe("a b");
    expect(startupMessage(["--maxclients 100 --timeout 5"])).toContain("wrong number of arguments");
    const unbalanced = startupMessage(['--requirepass "hidden']);
    expect(unbalanced).toContain("Unbalanced quotes");
    expect(unbalanced).not.toContain("hidden");
  });

  test("reads the mode of the socket as octal digits", () => {
    expect(load(["--unixsocketperm", "770"]).get("unixsocketperm")).toBe(0o770);
    expect(load(["--unixsocketperm", "770"]).getString("unixsocketperm")).toBe("770");
    const octal = "argument couldn't be parsed as an octal number";
    expect(startupMessage(["--unixsocketperm", "799"])).toContain(octal);
    const bounds = "argument must be between 0 and 777 inclusive";
    expect(startupMessage(["--unixsocketperm", "1000"])).toContain(bounds);
  });

  test("warns once for all directives without effect", () => {
    const file = writeFile("save 900 1\nsave 300 10\nhz 10\nslave-priority 5\n");
    expect(load(["--tls-auth-clients", "optional"])).toBeDefined();
    const config = load([file]);
    expect(config.warnings).toEqual(["directives without effect in dkv: hz"]);
    expect(config.getString("replica-priority")).toBe("5");
    expect(config.getString("slave-priority")).toBe("5");
  });

  test("makes dir absolute", () => {
    expect(load().get("dir")).toBe(path.resolve("data"));
    expect(load(["--dir", "a/../b"]).getString("dir")).toBe(path.join(process.cwd(), "b"));
    expect(startupMessage(["--dir", ""])).toContain("No such file or directory");
  });

  test("derives the memory budget unless maxmemory is given", () => {
    expect(load().memoryBytes).toBe(6 * 1024 ** 3);
    expect(load(["--maxmemory", "200mb"]).memoryBytes).toBe(200 * 1024 ** 2);
  });
});

test("Config.load reads standard input for -", () => {
  const source = new URL("../../src/config/config.ts", import.meta.url).pathname;
  const script = `
    import { Config } from ${JSON.stringify(source)};
    const config = Config.load({ argv: ["-", "--timeout", "5"], environment: {} });
    console.log(config.get("port"), config.get("timeout"), config.file);
  `;
  const result = Bun.spawnSync([process.execPath, "-e", script], {
    stdin: Buffer.from("port 7001\ntimeout 1"),
  });
  expect(result.stdout.toString()).toBe("7001 5 undefined\n");
});

describe("a fatal configuration error", () => {
  const cases: [string, string][] = [
    ["prot 6379", "Bad directive or wrong number of arguments. Did you mean 'port'?"],
    ["zzzzzzzzzz 1", "Bad directive or wrong number of arguments"],
    ["port abc", "argument couldn't be parsed into an integer"],
    ["port 70000", "argument must be between 0 and 65535 inclusive"],
    ["port 1 2", "wrong number of arguments"],
    ["maxmemory 12x", "argument must be a memory value"],
    ["maxmemory -1", "argument must be a memory value"],
    ["appendfsync sometimes", "argument(s) must be one of the following: everysec, always, no"],
    ["protected-mode maybe", "argument must be 'yes' or 'no'"],
    [
      "latency-tracking-info-percentiles 50 101",
      "latency-tracking-info-percentiles parameters should sit between [0.0,100.0]",
    ],
    [
      "client-output-buffer-limit normal 0 0",
      "Wrong number of arguments in buffer limit configuration.",
    ],
    [
      "client-output-buffer-limit foo 0 0 0",
      "Invalid client class specified in buffer limit configuration.",
    ],
    [
      "client-output-buffer-limit normal 0 x 0",
      "Error in hard, soft or soft_seconds setting in buffer limit configuration.",
    ],
    [
      "loadmodule a.so",
      "not supported by dkv: modules cannot be loaded; JSON, Bloom filters, time series and search are built in. Remove the line if no client needs this one",
    ],
    ["replicaof localhost", "give a host and a port, with a space between them"],
    ["write-quorum 33", "argument must be between 1 and 32 inclusive"],
    ["cluster-redirect ask", "argument(s) must be one of the following: auto, moved, forward"],
    ["cluster-announce-ip a/b", "argument must be an address or a host name"],
  ];
  for (const [line, reason] of cases) {
    test(`says why and where: ${line}`, () => {
      const file = writeFile(`timeout 0\n${line}\n`);
      const shown = line.replace(/ \S+/g, " ***").replace(/^(prot|z+) /, "*** ");
      expect(startupMessage([file])).toBe(
        `FATAL CONFIG FILE ERROR (dkv)\nReading the configuration, at ${file}:2\n>>> '${shown}'\n${reason}`,
      );
    });
  }

  test("never shows a secret", () => {
    for (const line of [
      "requirepass a b",
      "requirepas hidden",
      'requirepass "hidden',
      "cluster-secret hidden",
      "masterauth",
    ]) {
      const message = startupMessage([writeFile(`${line}\nfoo bar\n`)]);
      expect(message).not.toContain("hidden");
      expect(message).not.toContain("a b");
    }
  });

  test("names the variable or the command line", () => {
    expect(startupMessage([], { DKV_PORT: "x" })).toContain("at environment variable DKV_PORT\n");
    expect(startupMessage(["--port", "x"])).toContain("at command line\n");
    expect(startupMessage(["--port", "1", "-", "x"])).toContain("wrong number of arguments");
    expect(startupMessage(["-x"])).toContain("try --help");
  });
});

describe("Config.match", () => {
  test("finds names in any case, each once", () => {
    const names = load()
      .match(["MAXCL*", "max[cm]*s", "Port"])
      .map(([name]) => name);
    expect(names).toEqual(["port", "maxmemory-samples", "maxmemory-clients", "maxclients"]);
    expect(load().match(["nothing*"])).toEqual([]);
  });

  test("prints canonical values", () => {
    const config = load(["--proto-max-bulk-len", "1gb", "--PROTECTED-mode", "NO"]);
    expect(config.match(["pro*-m*"])).toEqual([
      ["protected-mode", "no"],
      ["proto-max-bulk-len", "1073741824"],
    ]);
  });
});

describe("Config.set", () => {
  const failed = (name: string, reason: string) =>
    `ERR CONFIG SET failed (possibly related to argument '${name}') - ${reason}`;
  const cases: [[string, string][], string][] = [
    [[["foo", "1"]], "ERR Unknown option or number of arguments for CONFIG SET - 'foo'"],
    [[["port", "1"]], failed("port", "can't set immutable config")],
    [
      [["maxclients", "0"]],
      failed("maxclients", "argument must be between 1 and 4294967295 inclusive"),
    ],
    [[["timeout", "x"]], failed("timeout", "argument couldn't be parsed into an integer")],
    [
      [["maxmemory-clients", "1.5%"]],
      failed("maxmemory-clients", "argument must be a memory or percent value"),
    ],
    [
      [["maxmemory-clients", "101%"]],
      failed("maxmemory-clients", "percentage argument must be less or equal to 100"),
    ],
    [[["replicaof", "a 1"]], failed("replicaof", "can't set immutable config")],
    [
      [["min-replicas-to-write", "1"]],
      failed("min-replicas-to-write", 'not supported by dkv; only "0" is accepted'),
    ],
    [
      [
        ["maxclients", "5"],
        ["MaxClients", "6"],
      ],
      failed("MaxClients", "duplicate parameter"),
    ],
    [
      [
        ["maxclients", "x"],
        ["foo", "6"],
      ],
      "ERR Unknown option or number of arguments for CONFIG SET - 'foo'",
    ],
    [
      [
        ["timeout", "5"],
        ["maxclients", "x"],
      ],
      failed("maxclients", "argument couldn't be parsed into an integer"),
    ],
  ];
  for (const [pairs, expected] of cases) {
    test(`refuses ${JSON.stringify(pairs)} and changes nothing`, () => {
      const config = load();
      const before = config.match(["*"]);
      expect(config.set(pairs)).toBe(expected);
      expect(config.match(["*"])).toEqual(before);
    });
  }

  test("changes all, then tells the listeners", () => {
    const config = load();
    const seen: unknown[] = [];
    config.onChange("timeout", (seconds) => seen.push(seconds, config.get("maxclients")));
    config.onChange("latency-tracking-info-percentiles", (list) => seen.push(list));
    const pairs: [string, string][] = [
      ["TIMEOUT", "5"],
      ["maxclients", "9"],
      ["latency-tracking-info-percentiles", "50 99.9"],
      ["hz", "100"],
    ];
    expect(config.set(pairs)).toBeUndefined();
    expect(seen).toEqual([5, 9, [50, 99.9]]);
    expect(config.getString("hz")).toBe("100");
  });
});

test("a frozen directive is refused by CONFIG SET with the reason, and keeps its value", () => {
  const config = Config.load({ argv: [], environment: {} });
  config.freeze("appendfsync", "fixed here");
  expect(config.set([["appendfsync", "no"]])).toBe(
    "ERR CONFIG SET failed (possibly related to argument 'appendfsync') - fixed here",
  );
  expect(config.get("appendfsync")).toBe("always");
});

test("whyNoReload refuses sources that a restart would find empty, missing or wrong", () => {
  const whyNot = (...argv: string[]) => whyNoReload({ argv, environment: {}, machine });
  expect(whyNot(writeFile("port 7000"), "--masteruser", "-")).toBeUndefined();
  for (const source of ["-", "/dev/null"]) expect(whyNot(source)).toContain("or a pipe");
  for (const file of [writeFile("port x"), `${directory}/missing`])
    expect(whyNot(file)).toContain("has an error now");
});

test("availability-zone takes several words and any letters, but no line break", () => {
  expect(load(["--availability-zone", "Zürich", "1"]).get("availability-zone")).toBe("Zürich 1");
  expect(startupMessage(["--availability-zone", "a\nb"])).toContain("printable characters");
});
