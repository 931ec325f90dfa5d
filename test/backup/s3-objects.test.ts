import { afterAll, beforeAll, beforeEach, describe, expect, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { RepositoryOpener } from "../../src/backup/archiver/repository-opener.ts";
import { openObjects } from "../../src/backup/objects/open-objects.ts";
import type { S3ObjectsOptions } from "../../src/backup/objects/s3-bucket.ts";
import { S3Role } from "../../src/backup/objects/s3-role.ts";
import { authorization } from "../../src/backup/objects/s3-signature.ts";
import { SystemClock, type Timer } from "../../src/base/clock.ts";
import { testCertificates } from "../support/certificates.ts";
import { type MockAnswer, type MockRequest, MockS3, s3Error } from "../support/mock-s3.ts";
import { S3_KEYS, S3Server, s3Options, whyNoMoto } from "../support/s3-server.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";
import { failureOf, testObjectContract } from "./object-contract.ts";

/** Skips the pauses between attempts. A time limit ends only when a test advances the clock. */
class HastyClock extends SimulatedClock {
  readonly pausesMs: number[] = [];
  onPause = (): unknown => undefined;

  override after(delayMs: number, action: () => void): Timer {
    if (delayMs >= 10_000) return super.after(delayMs, action);
    this.pausesMs.push(delayMs);
    this.onPause();
    return new SystemClock().after(0, action);
  }
}

const DATA = Buffer.from("data");
const STORED = { status: 200, headers: { etag: '"1"' } };
const MISSING = s3Error(404, "NoSuchKey");
const EXISTS = s3Error(412, "PreconditionFailed");
const BUSY = s3Error(503, "SlowDown", "Please reduce your request rate.");

function page(keys: readonly string[], next?: string) {
  const time = "<LastModified>2026-01-02T03:04:05.000Z</LastModified>";
  const contents = keys.map((key) => `<Contents><Key>${key}</Key><Size>1</Size>${time}</Contents>`);
  const token = next === undefined ? "" : `<NextContinuationToken>${next}</NextContinuationToken>`;
  const end = `<IsTruncated>${next !== undefined}</IsTruncated>${token}`;
  return { status: 200, body: `<ListBucketResult>${contents.join("")}${end}</ListBucketResult>` };
}

describe("S3Objects before a mock", () => {
  let mock: MockS3;
  let clock: HastyClock;
  let requests: MockRequest[];
  let warnings: string[];
  beforeAll(async () => {
    mock = await MockS3.start();
  });
  afterAll(() => mock.stop());
  beforeEach(() => {
    clock = new HastyClock(Date.now());
    requests = [];
    warnings = [];
    mock.otherwise = BUSY;
    mock.onRequest = (request) => requests.push(request);
  });

  function open(answers: MockAnswer[], changes: Partial<S3ObjectsOptions> = {}) {
    mock.answers = answers;
    const options = { ...s3Options(mock.endpoint, "p/"), ...changes };
    return openObjects(options, { clock, random: () => 0.5, warn: (text) => warnings.push(text) });
  }

  test("signs as Bun's client does", async () => {
    const keys = { ...S3_KEYS, sessionToken: "a/token=" };
    const client = new Bun.S3Client({ ...keys, endpoint: mock.endpoint, bucket: "b", region: "r" });
    mock.answers = [STORED, page([])];
    await client.write("a b/ü=(1)", "data");
    await client.list({ prefix: "a b/", startAfter: "a b/=" });
    await open([STORED], { prefix: "a b/ü(1)/", keys }).put("k=1", DATA);
    expect(requests[2]!.url.pathname).toBe("/backups/a%20b/%C3%BC%281%29/k%3D1");
    expect(requests[2]!.headers["content-md5"]).toBe("jXd/OF09/siBXSD3SWAm3A==");
    expect(requests[2]!.headers["x-amz-security-token"]).toBe("a/token=");
    for (const { method, url, headers: sent } of requests) {
      const [, region, names] = /\/\d{8}\/(.+?)\/.*Headers=(.+?),/.exec(sent["authorization"]!)!;
      const headers = Object.fromEntries(names!.split(";").map((name) => [name, sent[name]!]));
      expect(authorization({ method, url, headers }, keys, region!)).toBe(sent["authorization"]!);
    }
  });

  test("names the bucket in front of the host in the virtual-host style", async () => {
    const urls: string[] = [];
    const spy = spyOn(globalThis, "fetch").mockImplementation(((url: URL) => {
      urls.push(url.href);
      return Promise.resolve(new Response(page([]).body, STORED));
    }) as typeof fetch);
    try {
      const store = open([], { endpoint: "http://localhost:1", isVirtualHost: true });
      await store.put("a", DATA);
      await store.listFolders("");
    } finally {
      spy.mockRestore();
    }
    expect(urls).toEqual([
      "http://backups.localhost:1/p/a",
      "http://backups.localhost:1/?delimiter=%2F&list-type=2&prefix=p%2F",
    ]);
  });

  test("repeats after 503 with growing pauses, and then is away", async () => {
    await open([BUSY, s3Error(400, "BadDigest"), { status: 429 }, STORED]).put("a", DATA);
    expect(requests.map(({ body }) => body.toString())).toEqual(Array(4).fill("data"));
    clock.pausesMs.length = 0;
    const { kind, message } = await failureOf(open([]).put("a", DATA));
    expect(clock.pausesMs).toEqual([150, 300, 600, 1200]);
    expect(kind).toBe("away");
    expect(message).toBe(
      `cannot write a in s3://backups/p at ${mock.endpoint}: HTTP 503 SlowDown (Please reduce your request rate). Check the server if this lasts`,
    );
  });

  test("has a start check the key without the pauses between attempts", async () => {
    const clock = new SimulatedClock(Date.now());
    const objects = openObjects(s3Options(mock.endpoint, "p/"), { clock, random: () => 0.5 });
    mock.answers = [];
    await new RepositoryOpener({ objects, secret: undefined, random: randomBytes }).checkKey();
    objects.close();
    expect(requests).toHaveLength(1);
  }, 30_000);

  test("gives up on silence at its time limit", async () => {
    mock.otherwise = "silence";
    mock.onRequest = () => clock.advance(20_000);
    const store = open([]);
    for (const call of [() => store.put("a", DATA), () => store.get("a"), () => store.list("")]) {
      const { kind, message } = await failureOf(call());
      expect([kind, message]).toEqual(["away", expect.stringContaining("no whole answer within")]);
    }
  });

  test("gives up on a reply that stalls in its middle", async () => {
    mock.otherwise = { status: 200, body: "data", end: "stall" };
    const ticks = setInterval(() => clock.advance(5000), 5);
    const { message } = await failureOf(open([]).get("a")).finally(() => clearInterval(ticks));
    expect(message).toContain("no whole answer within 20s");
  });

  test("gives up a role's lookup that hangs, at its time limit and at close", async () => {
    using _keys = spyOn(S3Role.prototype, "keys").mockReturnValue(new Promise(() => undefined));
    using forget = spyOn(S3Role.prototype, "forget");
    const store = open([], { keys: "role" });
    const late = failureOf(store.get("a"));
    clock.advance(20_000);
    expect((await late).message).toContain("role for s3://backups/p: no answer within 20s");
    expect(forget).toHaveBeenCalledTimes(1);
    const closed = failureOf(store.get("a"));
    store.close();
    expect((await closed).message).toContain("is closed");
  });

  test("close ends a request that is under way", async () => {
    const store = open(["silence"]);
    mock.onRequest = () => store.close();
    expect((await failureOf(store.get("a"))).message).toContain("is closed");
  });

  test("never takes a cut reply for the whole", async () => {
    const whole = { status: 200, body: "all of it" };
    expect(`${await open([{ ...whole, end: "cut" }, "reset", whole]).get("a")}`).toBe(whole.body);
    const { body } = page(["p/a", "p/b"]);
    const answers: MockAnswer[] = [
      { status: 200, body, end: "cut" },
      { status: 200, body: body.slice(0, body.lastIndexOf("<Contents>")) },
      { status: 200, body: page(["p/a"]).body.replace("false", "true") },
      { status: 200, body },
    ];
    expect((await open(answers).list("")).length).toBe(2);
  });

  test("follows the tokens of a listing, and refuses a circle of them", async () => {
    const pages = [page(["p/a", "p/folder/"], "x+/="), BUSY, page([], "y"), page(["p/b"])];
    const modifiedMs = Date.UTC(2026, 0, 2, 3, 4, 5);
    expect(await open(pages).list("")).toEqual(
      ["a", "b"].map((name) => ({ name, bytes: 1, modifiedMs })),
    );
    const tokens = requests.map(({ url }) => url.searchParams.get("continuation-token"));
    expect(tokens).toEqual([null, "x+/=", "x+/=", "y"]);
    mock.otherwise = page([], "same");
    expect((await failureOf(open([]).list(""))).message).toContain("does not end");
  });

  test("ends an endless listing at its deadline", async () => {
    mock.onRequest = (request) => {
      mock.answers = [page([], `${requests.push(request)}`)];
    };
    spyOn(clock, "monotonicMs").mockImplementation(() => requests.length * 60_000);
    expect((await failureOf(open([page([], "0")]).list(""))).message).toContain("does not end");
  });

  test("putIfAbsent recognizes its own object after a lost reply", async () => {
    // After a reset of a connection that was kept alive, fetch() repeats the request by itself.
    for (const loss of [{ status: 500 }, "reset"] as const) {
      const putAfterLoss = (body: string) =>
        open([MISSING, loss, EXISTS, { status: 200, body }]).putIfAbsent("a", DATA);
      expect(await putAfterLoss("data")).toBe(true);
      expect(await putAfterLoss("other")).toBe(false);
    }
  });

  test("putIfAbsent tries the condition once, and neither waits nor warns if it holds", async () => {
    const other = { status: 200, body: "other" };
    const store = open([MISSING, STORED, EXISTS, MISSING, STORED, MISSING, EXISTS, other]);
    const results = [];
    for (const name of ["a", "b", "c"]) results.push(await store.putIfAbsent(name, DATA));
    expect(results).toEqual([true, true, false]);
    expect([mock.answers, clock.pausesMs, warnings]).toEqual([[], [], []]);
  });

  describe.each(["ignores", "refuses"])("on a server that %s the condition", (way) => {
    let stored: Map<string, string>;
    beforeEach(() => {
      stored = new Map();
      mock.onRequest = ({ method, url: { pathname }, headers, body }) => {
        const found = stored.get(pathname);
        if (method === "GET") mock.answers = [found ? { status: 200, body: found } : MISSING];
        else if (way === "refuses" && headers["if-none-match"])
          mock.answers = [s3Error(501, "NotImplemented")];
        else {
          stored.set(pathname, `${body}`);
          mock.answers = [STORED];
        }
      };
    });

    test("putIfAbsent replaces no object, and warns once", async () => {
      const store = open([]);
      for (const name of ["a", "b"]) expect(await store.putIfAbsent(name, DATA)).toBe(true);
      expect(await open([]).putIfAbsent("a", Buffer.from("late"))).toBe(false);
      expect([...stored.values()]).toEqual(["data", "data"]);
      expect(warnings).toEqual([expect.stringContaining("has no conditional writes")]);
    });

    test("putIfAbsent loses to a racer whose write arrives after its own", async () => {
      clock.onPause = () => stored.set("/backups/p/a", "the racer's");
      expect(await open([]).putIfAbsent("a", DATA)).toBe(false);
    });
  });

  test("asks for server-side encryption in signed headers of its writes alone", async () => {
    const encryption = { algorithm: "aws:kms", kmsId: "alias/made-up" };
    const store = open([MISSING, STORED, EXISTS, STORED, page([]), STORED], { encryption });
    await store.putIfAbsent("a", DATA);
    await store.put("a", DATA);
    await store.list("");
    await store.delete("a");
    const name = "x-amz-server-side-encryption";
    for (const { method, headers } of requests) {
      const sent = [headers[name], headers[`${name}-aws-kms-key-id`]];
      expect(sent).toEqual(method === "PUT" ? Object.values(encryption) : [undefined, undefined]);
      expect(headers["authorization"]!.includes(name)).toBe(method === "PUT");
    }
  });

  test.each([
    [s3Error(404, "NoSuchBucket"), "Create the bucket"],
    [s3Error(403, "AccessDenied"), "s3:ListBucket"],
    [s3Error(403, "AccessDenied"), "backup-s3-sse"],
    [s3Error(400, "KMS.DisabledException"), "Check the KMS key"],
    [
      s3Error(403, "SignatureDoesNotMatch", `${S3_KEYS.secretAccessKey}?`),
      "(***?). Check the keys",
    ],
    [s3Error(403, "RequestTimeTooSkewed"), "clock"],
    [{ status: 301, headers: { "x-amz-bucket-region": "eu-west-1" } }, "region to eu-west-1"],
    [{ status: 307, headers: { location: "/elsewhere" } }, "Check that the S3 endpoint"],
    [{ status: 404, body: "<html>Not Found</html>" }, "Check that the S3 endpoint"],
  ])("is refused at once by %j, and says what to do", async (reply, advice) => {
    const { kind, message } = await failureOf(open([reply]).get("a"));
    expect([kind, requests.length]).toEqual(["refused", 1]);
    expect(message).toStartWith("cannot read a in s3://backups/p at ");
    expect(message).toContain(advice);
  });

  test("does not take a web page for a stored object or an empty bucket", async () => {
    mock.otherwise = { status: 200, body: "<html>Welcome</html>" };
    expect((await failureOf(open([]).put("a", DATA))).message).toContain("not S3's");
    expect((await failureOf(open([]).list(""))).message).toContain("not S3's");
  });

  test("reads its credentials file again, and keeps the keys while it is half written", async () => {
    const directory = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-s3-keys-"));
    const file = path.join(directory, "credentials");
    mock.otherwise = STORED;
    const store = open([], { keys: { path: file, profile: undefined } });
    expect((await failureOf(store.put("a", DATA))).message).toContain("(ENOENT)");
    const keysOf = (id: string) => `aws_access_key_id = ${id}\naws_secret_access_key = secret`;
    for (const text of [keysOf("one"), "", keysOf("two")]) {
      fs.writeFileSync(file, text);
      await store.put("a", DATA);
    }
    fs.rmSync(directory, { recursive: true });
    const ids = requests.map(({ headers }) => /=(\w+)/.exec(headers["authorization"]!)![1]);
    expect(ids).toEqual(["one", "one", "two"]);
  });

  test("trusts a private authority only if it is given", async () => {
    const { cert, key, authorityFile } = testCertificates().server;
    const fetch = () => new Response("", STORED);
    using server = Bun.serve({ hostname: "127.0.0.1", port: 0, tls: { cert, key }, fetch });
    const endpoint = server.url.origin;
    const { kind, message } = await failureOf(open([], { endpoint }).put("a", DATA));
    expect([kind, message]).toEqual(["refused", expect.stringContaining("certificate")]);
    const authorities = fs.readFileSync(authorityFile, "utf8");
    await open([], { endpoint, authorities }).put("a", DATA);
  });
});

const why = whyNoMoto();
if (why !== "") console.warn(`skipped: the contract of S3Objects: ${why}`);

describe.skipIf(why !== "")("S3Objects before moto", () => {
  let server: S3Server;
  beforeAll(async () => {
    server = await S3Server.moto();
  }, 150_000);
  afterAll(() => server.stop());

  const environment = { clock: new SystemClock(), random: Math.random };
  let count = 0;
  // moto looks for the object and then stores it, in threads: two racers could both win.
  testObjectContract(
    () => openObjects(s3Options(server.endpoint, `a b/${count++}/`), environment),
    {
      isAtomic: false,
    },
  );
});
