/**
 * dkv as a process takes its keys from mocks of AWS's services on loopback. Each process gets a whole environment of its own, in which
 * the instance's metadata service is turned off, or is the mock. ECS's relative URI would lead to a fixed address, and is not tried.
 */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { askAll, until } from "../support/dkv-cluster.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { type MockAnswer, type MockRequest, MockS3, s3Error } from "../support/mock-s3.ts";
import { runProgram } from "../support/tool.ts";

const REPOSITORY = "s3://backups/dkv";
const SECRET = "madeUpSecret";
const TOKEN = "made-up-identity";
const HOUR_MS = 3_600_000;
const root = mkdtempSync(join(tmpdir(), "dkv-s3-role-"));
const tokenFile = join(root, "token");

let s3: MockS3;
let aws: MockS3;
/** The id and the session token of each request to S3. */
let signers: string[];
let asked: MockRequest[];
let issuedCount: number;
let lifeMs: number;

function issueKeys() {
  issuedCount++;
  return {
    AccessKeyId: `id${issuedCount}`,
    SecretAccessKey: SECRET,
    Token: `session${issuedCount}`,
    Expiration: new Date(Date.now() + lifeMs).toISOString(),
  };
}

/** Answers as STS, a container's endpoint and an instance's metadata service do. */
function answerOf({ method, url: { pathname }, headers, body }: MockRequest): MockAnswer {
  const ok = (text: string) => ({ status: 200, body: text });
  if (method === "POST" && new URLSearchParams(`${body}`).get("WebIdentityToken") === TOKEN) {
    const { Token: SessionToken, ...keys } = issueKeys();
    const tag = (name: string, text: string) => `<${name}>${text}</${name}>`;
    const fields = Object.entries({ ...keys, SessionToken }).map((field) => tag(...field));
    const result = tag("AssumeRoleWithWebIdentityResult", tag("Credentials", fields.join("")));
    return ok(tag("AssumeRoleWithWebIdentityResponse", result));
  }
  if (pathname === "/container" && headers["authorization"] === TOKEN)
    return ok(JSON.stringify(issueKeys()));
  if (pathname === "/latest/api/token") return ok(TOKEN);
  if (headers["x-aws-ec2-metadata-token"] === TOKEN)
    return ok(pathname.endsWith("/") ? "made-up-role" : JSON.stringify(issueKeys()));
  return { status: 403 };
}

beforeAll(async () => {
  writeFileSync(tokenFile, TOKEN);
  [s3, aws] = [await MockS3.start(), await MockS3.start()];
});

beforeEach(() => {
  [signers, asked, issuedCount, lifeMs] = [[], [], 0, HOUR_MS];
  aws.answers = [];
  s3.answers = [];
  s3.otherwise = s3Error(404, "NoSuchBucket");
  s3.onRequest = ({ headers }) => {
    const id = /=(\w+)/.exec(headers["authorization"]!)![1];
    signers.push(`${id} ${headers["x-amz-security-token"]}`);
  };
  aws.onRequest = (request) => {
    asked.push(request);
    aws.otherwise = answerOf(request);
  };
});

afterAll(() => {
  s3.stop();
  aws.stop();
  rmSync(root, { recursive: true });
});

const SOURCES = {
  "a web identity": () => ({
    AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile,
    AWS_ROLE_ARN: "arn:aws:iam::111122223333:role/made-up",
  }),
  "a container's endpoint": () => ({
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${aws.endpoint}/container`,
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: tokenFile,
  }),
  "an instance's metadata": () => ({ AWS_EC2_METADATA_DISABLED: "false" }),
};
type Source = keyof typeof SOURCES;

function environmentOf(source: Source | undefined): Record<string, string> {
  return {
    HOME: root,
    DKV_INVARIANTS: "1",
    DKV_BACKUP_S3_ENDPOINT: s3.endpoint,
    AWS_ENDPOINT_URL: aws.endpoint,
    AWS_EC2_METADATA_SERVICE_ENDPOINT: aws.endpoint,
    AWS_EC2_METADATA_DISABLED: "true",
    ...(source && SOURCES[source]()),
  };
}

async function list(source: Source | undefined, role = ["--s3-role", "yes"]): Promise<string> {
  const words = [...DKV, "backup", "list", REPOSITORY, ...role];
  const { status, stdout, stderr } = await runProgram(words, { env: environmentOf(source) });
  expect(status).not.toBe(0);
  expect(stdout + stderr).not.toContain(SECRET);
  return stderr;
}

test.each(Object.keys(SOURCES) as Source[])("a tool signs with the keys of %s", async (source) => {
  expect(await list(source)).toContain("Create the bucket");
  expect(signers).toEqual(["id1 session1"]);
});

test("without the directive no service is asked", async () => {
  expect(await list("an instance's metadata", [])).toContain("--s3-role yes");
  expect([asked, signers]).toEqual([[], []]);
});

test("a tool without a role says so, and sends nothing to S3", async () => {
  expect(await list(undefined)).toMatch(/no keys of a role for s3:.*has a role/);
  expect([asked, signers]).toEqual([[], []]);
});

test("keys that S3 refuses are fetched again, once", async () => {
  s3.otherwise = s3Error(400, "ExpiredToken");
  expect(await list("a container's endpoint")).toMatch(/ExpiredToken.*has a role/);
  expect(signers).toEqual(["id1 session1", "id2 session2"]);
});

test("a damaged reply with the keys is not quoted", async () => {
  const body = `{"SecretAccessKey": ${SECRET}}`;
  aws.answers = [TOKEN, "made-up-role", body].map((text) => ({ status: 200, body: text }));
  expect(await list("an instance's metadata")).toContain("the reply is not JSON");
});

test("a server starts while its role gives no keys, takes them later, and renews them", async () => {
  writeFileSync(tokenFile, "not the token");
  lifeMs = 1000;
  const variables = Object.entries(environmentOf("a web identity")).map((pair) => pair.join("="));
  const server = await DkvProcess.start({
    directory: join(root, "data"),
    under: ["env", "-i", ...variables],
    arguments: ["--backup-to", REPOSITORY, "--backup-s3-role", "yes"],
  });
  const untilSave = (what: string, isSo: (reply: string) => boolean) =>
    until(
      what,
      async () => isSo(`${await askAll(server.port, [["SAVE"]])}`),
      () => server.output,
    );
  try {
    await untilSave("SAVE names the role", (reply) => reply.includes("no keys of a role"));
    writeFileSync(tokenFile, TOKEN);
    await untilSave("S3 has seen two pairs of keys", () => new Set(signers).size >= 2);
    expect(server.output).not.toContain(SECRET);
  } finally {
    await server.kill();
  }
});
