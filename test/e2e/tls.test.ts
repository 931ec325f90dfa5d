/** One dkv process that serves TLS only, and HTTPS: with client libraries, with the tools, at its limits, and while it reloads. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { GlideClient, Logger } from "@valkey/valkey-glide";
import { Redis } from "ioredis";
import { createClient } from "redis";
import { whyNot } from "../clients/subject.ts";
import { LOCAL_NAMES, type TestCertificate, testCertificates } from "../support/certificates.ts";
import { until } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { freePort } from "../support/ports.ts";
import { askValue, encodeRequest, nextValue, RawConnection } from "../support/raw-connection.ts";
import { visit } from "../support/tls-visit.ts";
import { runTool } from "../support/tool.ts";

const PYTHON = "/usr/bin/python3";
const NO_REDIS_PY = await whyNot([PYTHON, "-c", "import redis"], "python3-redis");
const NO_REDIS_CLI = await whyNot(["redis-cli", "--version"], "redis-tools");
for (const why of [NO_REDIS_PY, NO_REDIS_CLI])
  if (why !== "") console.warn(`skipped: a client with TLS: ${why}`);

const MIB = 1024 * 1024;
const KEY_PASSWORD = "sesame-of-the-key";
const { authority, client, foreign, expired } = testCertificates();
const TLS = { ca: authority.cert, cert: client.cert, key: client.key };
const directory = mkdtempSync(join(tmpdir(), "dkv-tls-"));
const [certFile, keyFile] = [join(directory, "cert.pem"), join(directory, "key.pem")];
const [port, httpPort] = [freePort(), freePort()];
const toolFlags = ({ certFile: cert, keyFile: key }: TestCertificate) => [
  "--cacert",
  authority.certFile,
  "--cert",
  cert,
  "--key",
  key,
];
const TOOL = ["--tls", "-p", `${port}`, ...toolFlags(client)];

let dkv: DkvProcess;
let admin: RawConnection;
const ask = (...words: string[]) => askValue(admin, ...words);
const open = () => RawConnection.open(port, TLS);
const info = async (field: string) =>
  new RegExp(`^${field}:(.*)\r$`, "m").exec(`${await ask("INFO")}`)![1];
const untilAlone = () =>
  until("all other clients have gone", async () => (await info("connected_clients")) === "1");
const https = (path: string, login: string) =>
  fetch(`https://127.0.0.1:${httpPort}${path}`, {
    tls: { ca: authority.cert },
    keepalive: false,
    headers: { authorization: `Basic ${btoa(login)}` },
  });

/** Writes a new certificate into the server's files. */
function renew(): TestCertificate {
  const next = authority.issue("server", {
    names: LOCAL_NAMES,
    passphrase: KEY_PASSWORD,
    endMs: Date.now() + (1 + Math.random()) * 1e9,
  });
  writeFileSync(certFile, next.cert);
  writeFileSync(keyFile, next.key);
  return next;
}

async function output(words: string[], environment: Record<string, string> = {}): Promise<string> {
  const child = Bun.spawn(words, {
    stderr: "inherit",
    timeout: 60_000,
    env: { ...process.env, ...environment },
  });
  return `${await child.stdout.text()}${await child.exited}`;
}

beforeAll(async () => {
  renew();
  const flags = [
    ...["--port", "0", "--tls-port", `${port}`, "--http-port", `${httpPort}`, "--http-tls", "yes"],
    ...[
      "--tls-cert-file",
      certFile,
      "--tls-key-file",
      keyFile,
      "--tls-key-file-pass",
      KEY_PASSWORD,
    ],
    ...["--tls-ca-cert-file", authority.certFile, "--tls-auto-reload-interval", "0"],
  ];
  dkv = new DkvProcess({ directory: join(directory, "data"), arguments: flags });
  await until(
    "dkv is ready",
    async () => dkv.output.includes('"ready"'),
    () => dkv.output,
  );
  admin = await open();
});

afterEach(async () => {
  const settings = ["tls-auth-clients", "yes", "maxclients", "10000", "requirepass", ""];
  expect(await ask("CONFIG", "SET", ...settings)).toBe("OK");
});

afterAll(async () => {
  await dkv.kill();
  rmSync(directory, { recursive: true, force: true });
});

describe("limits", () => {
  /** The client reads nothing until resume(). */
  async function stalled(request: Uint8Array) {
    const seen = { bytes: 0, isClosed: false };
    const socket = await Bun.connect({
      ...{ hostname: "127.0.0.1", port, tls: TLS },
      socket: {
        handshake: (own) => {
          own.write(request);
          own.pause();
        },
        data: (_socket, chunk) => {
          seen.bytes += chunk.length;
        },
        close: () => {
          seen.isClosed = true;
        },
      },
    });
    return { socket, seen };
  }

  test("an unfinished handshake counts for maxclients, and the next client is told", async () => {
    await untilAlone();
    await ask("CONFIG", "SET", "maxclients", "2");
    const silent = await RawConnection.open(port);
    expect((await visit(port, TLS)).reply).toBe("-ERR max number of clients reached\r\n");
    silent.close();
    await until("its place is free", async () => (await visit(port, TLS)).reply === "+PONG\r\n");
  });

  test("a slow reader gets a long reply whole, also before QUIT", async () => {
    await ask("SETRANGE", "long", `${12 * MIB - 1}`, "x");
    const { socket, seen } = await stalled(
      Buffer.from("CLIENT SETNAME slow\r\nGET long\r\nQUIT\r\n"),
    );
    await until("it waits", async () =>
      /name=slow .*cmd=(get|quit)/.test(`${await ask("CLIENT", "LIST")}`),
    );
    socket.resume();
    await until("it is closed", async () => seen.isClosed);
    expect(seen.bytes).toBe(`+OK\r\n$${12 * MIB}\r\n\r\n+OK\r\n`.length + 12 * MIB);
  });

  test("QUIT frees the place of a client that does not close its side", async () => {
    const { socket } = await stalled(Buffer.from("SET quitter 1\r\nQUIT\r\n"));
    await until("it has been there", async () => (await ask("GET", "quitter")) === "1");
    await untilAlone();
    socket.terminate();
  });

  test("a subscriber that reads nothing is closed at its limit", async () => {
    await ask("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0");
    const { socket } = await stalled(encodeRequest(["SUBSCRIBE", "news"]));
    await until("it has subscribed", async () => (await ask("PUBLISH", "news", "")) === 1);
    let sentMib = 0;
    while (sentMib < 64 && (await ask("PUBLISH", "news", "m".repeat(MIB / 2))) === 1)
      sentMib += 0.5;
    expect(sentMib).toBeLessThan(64);
    await untilAlone();
    socket.terminate();
  });
});

// After the limits, which count clients: Glide closes its connection seconds late.
describe("clients", () => {
  test("find no plain port, and INFO names the TLS port as Redis does", async () => {
    await expect(RawConnection.open(dkv.port)).rejects.toThrow();
    expect(await info("tcp_port")).toBe(`${port}`);
    expect(await ask("CONFIG", "GET", "tls-port")).toEqual(["tls-port", `${port}`]);
  });

  test("ioredis and node-redis write and read", async () => {
    const value = "v".repeat(MIB);
    const io = new Redis({ port, host: "127.0.0.1", tls: TLS });
    const node = await createClient({
      url: `rediss://localhost:${port}`,
      socket: { tls: true, ...TLS },
    }).connect();
    expect(await io.set("shared", value)).toBe("OK");
    expect(await node.get("shared")).toBe(value);
    io.disconnect();
    node.destroy();
  });

  test.each([
    ["yes", { kind: "bytes", clientCertificate: client.cert, clientKey: client.key } as const],
    ["optional", undefined],
  ])("Glide is served with tls-auth-clients %s", async (setting, mutualTls) => {
    Logger.init("off");
    await ask("CONFIG", "SET", "tls-auth-clients", setting);
    const glide = await GlideClient.createClient({
      addresses: [{ host: "127.0.0.1", port }],
      useTLS: true,
      requestTimeout: 30_000,
      advancedConfiguration: {
        connectionTimeout: 30_000,
        tlsAdvancedConfiguration: {
          rootCertificates: authority.cert,
          ...(mutualTls && { mutualTls }),
        },
      },
    });
    expect(await glide.incr(`glide:${setting}`)).toBe(1);
    glide.close();
  });

  test.skipIf(NO_REDIS_CLI !== "")("redis-cli is served", async () => {
    expect(await output(["redis-cli", ...TOOL, "INCR", "redis-cli"])).toBe("1\n0");
  });

  test.skipIf(NO_REDIS_PY !== "")("redis-py is served", async () => {
    const files = `ssl_ca_certs=${authority.certFile}&ssl_certfile=${client.certFile}&ssl_keyfile=${client.keyFile}`;
    const script = `import redis; print(redis.from_url("rediss://localhost:${port}?${files}").incr("redis-py"))`;
    expect(await output([PYTHON, "-c", script])).toBe("1\n0");
  });
});

describe("logins by certificate", () => {
  const DEFAULT = "$7\r\ndefault\r\n";
  const APP = "$3\r\napp\r\n";
  const as = (shown?: TestCertificate) => ({
    ca: authority.cert,
    ...(shown && { cert: shown.cert, key: shown.key }),
  });
  const whoAmI = async (shown?: TestCertificate) =>
    (await visit(port, as(shown), "ACL WHOAMI")).reply;
  const logInBy = (field: string) => ask("CONFIG", "SET", "tls-auth-clients-user", field);
  beforeAll(async () => {
    await ask("ACL", "SETUSER", "app", "on", "~app:*", "+get", "+acl|whoami");
    await ask("ACL", "SETUSER", "spiffe://x/app", "on", "+acl|whoami");
    await ask("ACL", "SETUSER", "retired", "off", "+@all");
  });
  afterAll(() => logInBy("off"));

  test("the common name is the user, with its rights, also in a resumed session", async () => {
    expect(await whoAmI(client)).toBe(DEFAULT);
    await logInBy("cn");
    await ask("CONFIG", "SET", "requirepass", "secret");
    const { reply, session } = await visit(port, TLS, "ACL WHOAMI");
    expect(reply).toBe(APP);
    expect(await visit(port, { ...TLS, session }, "ACL WHOAMI")).toMatchObject({
      reply: APP,
      isResumed: true,
    });
    expect((await visit(port, TLS, "GET other")).reply).toStartWith("-NOPERM");
    expect((await runTool(["cli", ...TOOL, "ACL", "WHOAMI"])).stdout).toBe("app\n");
  });

  test("an unknown name, or one of a user that is off, stays default", async () => {
    await logInBy("CN");
    for (const name of ["stranger", "retired", "APP", "app\0.example"])
      expect(await whoAmI(authority.issue(name))).toBe(DEFAULT);
    await ask("CONFIG", "SET", "requirepass", "secret");
    expect(await whoAmI(authority.issue("stranger"))).toStartWith("-NOAUTH");
  });

  test("an unverified name is never a user", async () => {
    await logInBy("CN");
    for (const [setting, replies] of [
      ["yes", ["", "", ""]],
      ["optional", ["", "", DEFAULT]],
      ["no", [DEFAULT, DEFAULT, DEFAULT]],
    ] as const) {
      await ask("CONFIG", "SET", "tls-auth-clients", setting);
      expect([await whoAmI(foreign), await whoAmI(expired), await whoAmI()]).toEqual([...replies]);
    }
  });

  test("with URI the first alternative name counts that is a user", async () => {
    await logInBy("URI");
    expect(await whoAmI(client)).toBe(DEFAULT);
    expect(
      await whoAmI(authority.issue("app", { names: ["app", "urn:none", "spiffe://x/app"] })),
    ).toContain("spiffe://x/app");
  });
});

describe("a new certificate", () => {
  const untilServed = ({ serial }: TestCertificate) =>
    until("the new certificate", async () => (await visit(port, TLS)).serial === serial);

  test("breaks no connection under load, by CONFIG SET, SIGHUP or the look at the files", async () => {
    let isLoading = true;
    const load = async (key: string) => {
      const connection = await open();
      const requests = Buffer.concat(Array.from({ length: 8 }, () => encodeRequest(["INCR", key])));
      for (let count = 0; isLoading;) {
        connection.send(requests);
        for (let i = 0; i < 8; i++) expect(await nextValue(connection)).toBe(++count);
      }
      connection.close();
    };
    const keys = ["load:1", "load:2", "load:3"];
    const loads = Promise.all(keys.map(load));
    await until("all are at work", async () => (await ask("EXISTS", ...keys)) === keys.length);
    let next = renew();
    expect(await ask("CONFIG", "SET", "tls-cert-file", certFile, "tls-key-file", keyFile)).toBe(
      "OK",
    );
    expect((await visit(port, TLS)).serial).toBe(next.serial);
    next = renew();
    process.kill(dkv.pid, "SIGHUP");
    await untilServed(next);
    await ask("CONFIG", "SET", "tls-auto-reload-interval", "1");
    next = renew();
    await untilServed(next);
    await ask("CONFIG", "SET", "tls-auto-reload-interval", "0");
    isLoading = false;
    await loads;
    expect((await visit(httpPort, TLS, "GET /livez HTTP/1.0\r\n")).serial).toBe(next.serial);
    await ask("ACL", "SETUSER", "scraper", "on", ">word", "+info");
    expect(await (await https("/metrics", "scraper:word")).text()).toContain(
      `dkv_tls_certificate_end_timestamp_seconds{use="server"} ${next.endMs / 1000}\n`,
    );
  });

  test("with a wrong password changes nothing, and no password is shown", async () => {
    const wrong = "not-the-sesame";
    const monitor = await open();
    await askValue(monitor, "MONITOR");
    await ask("CONFIG", "SET", "slowlog-log-slower-than", "0");
    const error = await ask("CONFIG", "SET", "tls-key-file-pass", wrong);
    expect(error).toContain("Unable to update TLS configuration");
    expect(await ask("CONFIG", "SET", "tls-key-file-pass", KEY_PASSWORD)).toBe("OK");
    await ask("ECHO", "end");
    let monitored = "";
    while (!monitored.includes('"end"')) monitored += await nextValue(monitor);
    const slow = `${await ask("SLOWLOG", "GET")}`;
    expect(slow).toContain("tls-key-file-pass,(redacted)");
    expect(dkv.output).toContain("its password is wrong");
    expect(`${error} ${slow} ${monitored} ${dkv.output}`).not.toContain("sesame");
    expect((await visit(port, TLS)).reply).toBe("+PONG\r\n");
    monitor.close();
  });
});

test("the image's health check passes with http-tls", async () => {
  const dockerfile = readFileSync(join(import.meta.dirname, "..", "..", "Dockerfile"), "utf8");
  const [, ...words] = JSON.parse(
    /^HEALTHCHECK .*\n\s+CMD (.*)$/m.exec(dockerfile)![1]!,
  ) as string[];
  expect(await output([process.execPath, ...words], { DKV_HTTP_PORT: `${httpPort}` })).toBe("0");
});

describe("the tools", () => {
  const cli = (...words: string[]) => runTool(["cli", ...words]);

  test("take user, password and database from rediss://", async () => {
    await ask("CONFIG", "SET", "requirepass", "p@ss");
    const uri = `rediss://default:p%40ss@localhost:${port}/3`;
    expect((await cli("-u", uri, ...toolFlags(client), "CLIENT", "INFO")).stdout).toContain(
      " db=3 ",
    );
    const refused = await cli("-u", uri.replace("/3", "/three"), "PING");
    expect(refused.stderr).toContain("--uri is not of the form");
    expect(refused.stderr).not.toContain("p%40ss");
  });

  test("log in with --user", async () => {
    await ask("ACL", "SETUSER", "tool", "on", ">secret", "+acl|whoami");
    expect((await cli(...TOOL, "--user", "tool", "-a", "secret", "ACL", "WHOAMI")).stdout).toBe(
      "tool\n",
    );
  });

  test("bench runs", async () => {
    expect(await runTool(["bench", ...TOOL, "-n", "200", "-c", "2"])).toMatchObject({
      status: 0,
      stderr: "",
    });
  });

  const own = ["--tls", "-p", `${port}`, "--cert", client.certFile, "--key", client.keyFile];

  test("--insecure needs no authority", async () => {
    expect((await cli(...own, "--insecure", "PING")).stdout).toBe("PONG\n");
  });

  test.each([
    ["an unknown authority", own, "with --cacert"],
    ["another name", [...TOOL, "--sni", "other.example"], "with --sni"],
    ["a foreign certificate", [...TOOL, ...toolFlags(foreign)], "accept the certificate of --cert"],
    ["no certificate", TOOL.slice(0, 5), "--cert and --key"],
    ["another's key", [...TOOL, "--key", foreign.keyFile], "is not the key"],
    ["files without --tls", TOOL.slice(1), "Add --tls"],
  ])("say what to do about %s, and send no command", async (_name, flags, advice) => {
    const { status, stderr } = await cli(...flags, "SET", "refused", "1");
    expect(stderr).toContain(advice);
    expect([status, await ask("EXISTS", "refused")]).toEqual([2, 0]);
  });

  test("suggest --tls when the port closes a plain connection", async () => {
    expect((await cli("-p", `${port}`, "PING")).stderr).toContain("add --tls");
  });
});
