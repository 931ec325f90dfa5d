/**
 * Real S3 servers for tests, on loopback and with made-up keys: moto, which `npm test` installs, and SeaweedFS, whose `weed`
 * DKV_TEST_SEAWEEDFS names. Only SeaweedFS checks signatures.
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import type { S3ObjectsOptions } from "../../src/backup/objects/s3-bucket.ts";
import { authorization, signatureTime } from "../../src/backup/objects/s3-signature.ts";
import { freePorts } from "./ports.ts";

const START_MS_MAX = 120_000;
const MOTO_PYTHON =
  process.env["DKV_TEST_MOTO"] ?? join(import.meta.dirname, "../../node_modules/.moto/bin/python");

const SEAWEEDFS = process.env["DKV_TEST_SEAWEEDFS"];
export const S3_BUCKET = "backups";
export const S3_KEYS = { accessKeyId: "made-up-id", secretAccessKey: "made/up+secret" };
const REGION = "us-east-1";

/** Returns "" if moto can be started here. */
export function whyNoMoto(): string {
  return fs.existsSync(MOTO_PYTHON) ? "" : "moto is not installed; npm test installs it";
}

/** Returns the options for a store under `prefix`, which is "" or ends with a slash. */
export function s3Options(endpoint: string, prefix = ""): S3ObjectsOptions {
  const place = { endpoint, region: REGION, bucket: S3_BUCKET, prefix, isVirtualHost: false };
  return { kind: "s3", ...place, keys: S3_KEYS };
}

export class S3Server {
  readonly endpoint: string;
  /** Holds S3_KEYS. */
  readonly credentialsFile: string;
  readonly #directory: string;
  readonly #child: LocalProcess;

  private constructor(port: number, commandFor: (directory: string) => string[]) {
    this.endpoint = `http://127.0.0.1:${port}`;
    this.#directory = fs.mkdtempSync(join(tmpdir(), "dkv-s3-"));
    this.credentialsFile = join(this.#directory, "credentials");
    fs.writeFileSync(
      this.credentialsFile,
      `aws_access_key_id = ${S3_KEYS.accessKeyId}\naws_secret_access_key = ${S3_KEYS.secretAccessKey}\n`,
    );
    this.#child = new LocalProcess(join(this.#directory, "log"));
    this.#child.spawn(commandFor(this.#directory), {
      cwd: this.#directory,
      env: {
        HOME: this.#directory,
        TMPDIR: this.#directory,
        // SeaweedFS takes these as its administrator's keys.
        AWS_ACCESS_KEY_ID: S3_KEYS.accessKeyId,
        AWS_SECRET_ACCESS_KEY: S3_KEYS.secretAccessKey,
        AWS_EC2_METADATA_DISABLED: "true",
      },
    });
  }

  /** Resolves when the server has the empty bucket S3_BUCKET. */
  static moto(): Promise<S3Server> {
    const port = freePorts(1);
    const command = [MOTO_PYTHON, "-m", "moto.server", "-H", "127.0.0.1", "-p", `${port}`];
    return new S3Server(port, () => command).#ready();
  }

  static seaweedfs(program: string): Promise<S3Server> {
    // Each of the four also listens 10,000 above its port.
    const port = freePorts(4);
    const parts = ["s3", "master", "volume", "filer"];
    return new S3Server(port, (directory) => [
      ...[program, "server", "-s3", `-dir=${directory}`, "-ip=127.0.0.1", "-ip.bind=127.0.0.1"],
      ...["-master.telemetry=false", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256"],
      ...parts.map((part, index) => `-${part}.port=${port + index}`),
      ...[`-s3.localSocket=${directory}/s3.sock`, `-filer.localSocket=${directory}/filer.sock`],
      "-volume.max=32",
    ]).#ready();
  }

  /** The options that lead a tool here. With the prefix `--backup-` they are a server's directives. */
  flags(prefix = "--", endpoint = this.endpoint): string[] {
    return [
      ...[`${prefix}s3-endpoint`, endpoint, `${prefix}s3-region`, REGION],
      ...[`${prefix}s3-credentials-file`, this.credentialsFile],
    ];
  }

  async stop(): Promise<void> {
    await this.#child.kill();
    fs.rmSync(this.#directory, { recursive: true });
  }

  async #ready(): Promise<S3Server> {
    try {
      await this.#child.untilAnswering(START_MS_MAX, () => this.#createBucket());
    } catch (error) {
      await this.stop();
      throw error;
    }
    return this;
  }

  async #createBucket(): Promise<boolean> {
    const url = new URL(`${this.endpoint}/${S3_BUCKET}`);
    const headers = {
      host: url.host,
      "x-amz-date": signatureTime(Date.now()),
      "x-amz-content-sha256": "UNSIGNED-PAYLOAD",
    };
    const signed = authorization({ method: "PUT", url, headers }, S3_KEYS, REGION);
    const signal = AbortSignal.timeout(START_MS_MAX);
    return await fetch(url, {
      method: "PUT",
      headers: { ...headers, authorization: signed },
      signal,
    })
      .then(({ status }) => status === 200)
      .catch(() => false);
  }
}

/** The servers of the long tests, each with its start. */
export const S3_SERVERS: [name: string, start: () => Promise<S3Server>][] = [
  ["moto", S3Server.moto],
];
if (SEAWEEDFS !== undefined) S3_SERVERS.push(["SeaweedFS", () => S3Server.seaweedfs(SEAWEEDFS)]);
