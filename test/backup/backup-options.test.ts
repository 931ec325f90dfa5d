import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { Command } from "commander";
import {
  addRepositoryOptions,
  backupPlace,
  repositoryPlace,
} from "../../src/app/shared/backup-options.ts";
import { openObjects } from "../../src/backup/objects/open-objects.ts";
import { parseS3Keys } from "../../src/backup/objects/s3-keys.ts";
import { readKeyFile } from "../../src/backup/repository/keys.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { Config } from "../../src/config/config.ts";

const directory = fs.mkdtempSync(path.join(os.tmpdir(), "dkv-backup-options-"));
afterAll(() => fs.rmSync(directory, { recursive: true }));

const KEYS = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "made/up+secret=" };
const load = (line: string) => Config.load({ argv: line.split(" "), environment: {} });
const placeOf = (line: string, variables = {}) => backupPlace(load(line), variables)!;

describe("the directives", () => {
  test.each([
    ["backup-interval", "10", "10s"],
    ["backup-interval", "0.5s", "500ms"],
    ["backup-interval", "1m30s", "90s"],
    ["backup-interval", "5 Minutes", "5min"],
    ["backup-keep", "2w", "14d"],
    ["backup-keep", "1 day 12h", "36h"],
    ["backup-keep", "1h 30m", "90min"],
    ["backup-keep", "6 months", "180d"],
    ["backup-keep", "Forever", "forever"],
    ["backup-log-max", "1.5 GiB", `${1.5 * 2 ** 30}`],
    ["backup-log-max", "1tb", `${2 ** 40}`],
    ["backup-log-max", "2g", "2000000000"],
    ["backup-rate", "50MB/s", `${50 * 2 ** 20}`],
    ["backup-rate", "0", "0"],
    ["backup-to", "S3://bucket//a/b/", "s3://bucket/a/b"],
    ["backup-to", "file:///mnt/a%20b/", "/mnt/a b"],
    ["backup-to", "/mnt/nas:1", "/mnt/nas:1"],
    ["backup-s3-sse", "aes256", "AES256"],
    ["backup-s3-endpoint", "s3.example.com:9000/", "https://s3.example.com:9000"],
  ])("%s %s is %s", (name, given, shown) => {
    expect(load(`--${name} ${given}`).getString(name)).toBe(shown);
  });

  test.each([
    ["backup-keep 7", "with its unit"],
    ["backup-keep 0d", "with its unit"],
    ["backup-keep 1,5d", "with its unit"],
    ["backup-keep 6M", "minutes or months"],
    ["backup-keep 1y 6m", "minutes or months"],
    ["backup-keep 6m2w", "minutes or months"],
    ["backup-interval 0", "between 10ms and 1d"],
    ["backup-interval 10 parsecs", "give a duration"],
    ["backup-s3-sse kms", "aws:kms"],
    ["backup-s3-kms-id ü", "give an ARN"],
    ["backup-rate 50", "with a unit"],
    ["backup-log-max -1", "give a size"],
    ["backup-log-max 0", "0 would keep no log"],
    ["backup-log-max 4", "at least 1mb"],
    ["backup-to nas:backups", "mount it"],
    ["backup-to user@nas:/backups", "mount it"],
    ["backup-to https://s3.example.com/bucket", "is the S3 endpoint"],
    ["backup-to s3://bucket/../other", "write s3://bucket/prefix"],
    ["backup-to s3:/bucket", "write s3://bucket/prefix"],
    ["backup-to ~/backup", "give the whole path"],
    ["backup-to off", "for no backup"],
    ["backup-to s3://id:se/cret@bucket", "must not hold a login"],
    ["backup-s3-endpoint id:secret@host", "must not hold a login"],
    ["backup-to id:secret@host", "must not hold a login"],
    ["backup-s3-endpoint https://host/?X-Amz-Signature=1", "'backup-s3-endpoint ***'"],
    ["backup-s3-secret-key made-up", "'backup-s3-secret-key ***'"],
    ["backup-key made-up", "'backup-key ***'"],
  ])("%s is refused", (line, message) => {
    expect(() => load(`--${line}`)).toThrow(message);
  });
});

describe("backupPlace", () => {
  test("is undefined without backup-to", () => {
    expect(backupPlace(load("--port 1"), KEYS)).toBeUndefined();
  });

  test("refuses a repository inside or around the data directory", () => {
    expect(() => placeOf("--dir /a/data --backup-to /a/data/b")).toThrow("is inside the data");
    expect(() => placeOf("--dir /a/data --backup-to /a/data")).toThrow("is inside the data");
    expect(() => placeOf("--dir /a/data --backup-to /")).toThrow("contains the data");
    expect(placeOf("--dir /a/data --backup-to /a/data2").objects.kind).toBe("directory");
  });

  test("takes directives before AWS's variables, and those before Amazon's defaults", () => {
    const optionsOf = (line: string, variables = {}) =>
      placeOf(`--backup-to s3://${line}`, { ...KEYS, ...variables }).objects;
    expect(optionsOf("bucket/a", { AWS_DEFAULT_REGION: "eu-west-1" })).toMatchObject({
      endpoint: "https://s3.eu-west-1.amazonaws.com",
      prefix: "a/",
      isVirtualHost: true,
    });
    expect(optionsOf("with.dots")).toMatchObject({ prefix: "", isVirtualHost: false });
    const variables = { AWS_ENDPOINT_URL: "http://127.0.0.1:1/", AWS_REGION: "a" };
    expect(optionsOf("bucket --backup-s3-region b", variables)).toMatchObject({
      endpoint: "http://127.0.0.1:1",
      region: "b",
      isVirtualHost: false,
    });
    expect(() => optionsOf("bucket --backup-s3-style virtual-host", variables)).toThrow(
      "backup-s3-style path",
    );
  });

  test("takes a role only if it is asked to, and never beside a file of keys", () => {
    const line = "--backup-to s3://bucket";
    expect(() => placeOf(line, { AWS_ROLE_ARN: "made-up" })).toThrow("backup-s3-role yes");
    expect(placeOf(`${line} --backup-s3-role yes`).objects).toMatchObject({ keys: "role" });
    expect(() => placeOf(`${line} --backup-s3-role yes --backup-s3-credentials-file /f`)).toThrow(
      "Remove one of them",
    );
  });

  test("takes a KMS key for aws:kms, and refuses one for AES256", () => {
    const optionsOf = (line: string) => placeOf(`--backup-to s3://bucket ${line}`, KEYS).objects;
    expect(optionsOf("--backup-s3-kms-id alias/a")).toMatchObject({
      encryption: { algorithm: "aws:kms", kmsId: "alias/a" },
    });
    expect(optionsOf("--backup-s3-sse AES256")).toMatchObject({
      encryption: { algorithm: "AES256", kmsId: undefined },
    });
    expect(() => optionsOf("--backup-s3-sse AES256 --backup-s3-kms-id a")).toThrow("no KMS key");
  });

  test("says where keys come from if there are none", () => {
    const line = "--backup-to s3://bucket";
    expect(() => placeOf(line, { AWS_ACCESS_KEY_ID: "id" })).toThrow("backup-s3-credentials-file");
    expect(() => placeOf(`${line} --backup-s3-credentials-file /none`, KEYS)).toThrow(
      "cannot read the credentials file /none (ENOENT)",
    );
  });
});

test("a tool's options and the server's variables name the same place as the directives", () => {
  const file = path.join(directory, "credentials");
  fs.writeFileSync(file, "aws_access_key_id = id\naws_secret_access_key = secret\n");
  const line = `--key-file k.key --s3-endpoint http://127.0.0.1:1 --s3-credentials-file ${file}`;
  const flags = addRepositoryOptions(new Command()).parse(line.split(" "), { from: "user" }).opts();
  const place = repositoryPlace("s3://bucket/a/", flags, { DKV_BACKUP_S3_REGION: "r" });
  const directives = `--to s3://bucket/a --s3-region r ${line}`.replaceAll("--", "--backup-");
  expect(structuredClone(place)).toEqual(placeOf(directives));
  const store = openObjects(place.objects, { clock: new SystemClock(), random: Math.random });
  expect(store.address).toBe("s3://bucket/a");
  expect(() => repositoryPlace("/a", { s3Style: "dns" }, {})).toThrow("--s3-style: argument");
});

describe("a credentials file", () => {
  const parse = (text: string | Buffer, profile?: string) =>
    parseS3Keys(Buffer.from(text), { path: "f", profile });
  const keys = { accessKeyId: "ID", secretAccessKey: "a/b+c=" };
  const profile = (name: string, id: string) =>
    `[${name}]\naws_access_key_id = ${id}\naws_secret_access_key = a/b+c=\n`;

  test.each([
    ["AWS's profiles", profile("other", "X") + profile("default", "ID")],
    [
      "a single profile",
      `# keys\r${profile("profile backup", "ID ; mine").replaceAll("\n", "\r")}`,
    ],
    ["a shell's variables", `export AWS_ACCESS_KEY_ID="ID"\r\nAWS_SECRET_ACCESS_KEY='a/b+c=' \r\n`],
    ["the console's CSV", "\ufeffAccess key ID,Secret access key\r\nID,a/b+c=\r\n"],
    ["a spreadsheet's CSV", 'User name;"Access key ID";Secret access key\nme;"ID";a/b+c=\n;;\n'],
    ["JSON", '{"AccessKey": {"AccessKeyId": "ID", "SecretAccessKey": "a\\/b+c="}}'],
    ["UTF-16", Buffer.from(`\ufeff${profile("default", "ID")}`, "utf16le")],
  ])("may be %s", (_, text) => {
    expect(parse(text)).toEqual(keys);
  });

  test("gives the profile that is asked for, with its token", () => {
    const text = `${profile("default", "X")}${profile("b", "ID")}aws_session_token=t==`;
    expect(parse(text, "b")).toEqual({ ...keys, sessionToken: "t==" });
  });

  test.each([
    ["", undefined, "lacks a key"],
    ["aws_secret_access_key = a/b+c=", undefined, "lacks a key"],
    [profile("a", "X") + profile("b", "Y"), undefined, "Choose one with AWS_PROFILE"],
    [profile("default", "X"), "b", "no keys in the profile b"],
    ["Access key ID,Secret access key\nX,a/b+c=\nY,a/b+c=", undefined, "several pairs"],
    ['{"SecretAccessKey": "a/b+c=', undefined, "not valid JSON"],
    [profile("default", "I D"), undefined, "a space"],
    ["accessKey: ID\nsecretKey: a/b+c=\n", undefined, "is YAML, which dkv does not read"],
    ["ID:a/b+c=\n", undefined, "is a file of s3fs"],
    ["[s3]\naccess_key_id = ID\nsecret_access_key = a/b+c=", undefined, "is a file of rclone"],
    ["[default]\naccess_key = ID\nsecret_key = a/b+c=", undefined, "is a file of s3cmd"],
    [
      Buffer.from(`# \xe4\n${profile("a", "ID")}`.replace("c=", "c=\xe4"), "latin1"),
      undefined,
      "f:4: This line is not text",
    ],
    [profile("a", "ID").replace("a/b+c=", "“a/b+c=”"), undefined, "a special character"],
  ])("is refused without a quote of it: %j", (text, wanted, message) => {
    expect(parse(text, wanted)).toContain(message);
    expect(parse(text, wanted)).not.toContain("a/b+c=");
  });
});

test("a key file of two lines gives the same secret however it is saved", () => {
  const [first, second] = ["0123456789abcdefghij", "klmnopqrstuvwxyz+/=="];
  const file = path.join(directory, "key");
  for (const saved of [
    `${first}\n${second}\n`,
    `${first}\r\n${second}\r\n`,
    `  ${first} \r  ${second}`,
    `${first} ${second}`,
    Buffer.from(`\ufeff${first}\r\n${second}\r\n`, "utf16le"),
  ]) {
    fs.writeFileSync(file, saved);
    expect(readKeyFile(file)).toBe(first + second);
  }
  fs.writeFileSync(file, `${first}\n${second}\xe4`, "latin1");
  expect(() => readKeyFile(file)).toThrow(`${file}:2: This line is not text`);
});
