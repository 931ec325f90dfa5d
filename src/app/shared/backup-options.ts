/**
 * Finds a backup's repository: from a server's directives, or from a tool's options, and from AWS's variables.
 *
 * A tool's option is the directive without `backup-`. Tools also read the server's DKV_BACKUP_* variables, so they work in its
 * container without options.
 */

import * as path from "node:path";
import type { Command } from "commander";
import { overlapProblem } from "../../backup/objects/directory-objects.ts";
import type { ObjectsOptions } from "../../backup/objects/open-objects.ts";
import type { S3Encryption, S3ObjectsOptions } from "../../backup/objects/s3-bucket.ts";
import { areKeysPrintable, parseS3Keys } from "../../backup/objects/s3-keys.ts";
import { readTextFile } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import { BACKUP } from "../../config/backup-directives.ts";
import type { ConfigValues } from "../../config/directives.ts";
import { toVariable } from "../../config/variables.ts";

/** Plain values, which a Worker can be sent. They may hold keys: never log them. */
export interface BackupPlace {
  readonly objects: ObjectsOptions;
  /** Absolute; undefined without encryption. */
  readonly keyFile: string | undefined;
}

type Variables = Readonly<Record<string, string | undefined>>;

/** The tools' options by the names that Commander gives them: the option, its argument and its help. */
const OPTIONS = {
  keyFile: ["key-file", "<file>", "the key of an encrypted repository"],
  s3Endpoint: ["s3-endpoint", "<url>", "the S3 server (default: AWS_ENDPOINT_URL, or Amazon's)"],
  s3Region: ["s3-region", "<name>", "the bucket's region (default: AWS_REGION, or us-east-1)"],
  s3CredentialsFile: [
    "s3-credentials-file",
    "<file>",
    "the keys for S3 (default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY)",
  ],
  s3Role: [
    "s3-role",
    "<yes|no>",
    "take the keys from AWS's profiles, or the role of this pod, task or instance (default: no)",
  ],
  s3Sse: [
    "s3-sse",
    "<name>",
    "the server-side encryption of uploads: AES256, aws:kms or aws:kms:dsse",
  ],
  s3KmsId: ["s3-kms-id", "<id>", "the KMS key of that encryption: an ARN, an id or alias/name"],
  s3CaFile: ["s3-ca-file", "<file>", "the authorities of the S3 server's certificate, as PEM"],
  s3Style: ["s3-style", "<style>", "the bucket's place in URLs: auto, path or virtual-host"],
} as const;

export type RepositoryFlags = { readonly [Flag in keyof typeof OPTIONS]?: string | undefined };

type Setting = (typeof OPTIONS)[keyof typeof OPTIONS][0];

interface Settings {
  readonly variables: Variables;
  /** Stands before a setting's name in messages: `backup-` or `--`. */
  readonly prefix: string;
  /** Returns "" for a setting that is not given. */
  get(setting: Setting): string;
}

/** On the data's own file system, the repository stops this far above `min-free-disk`. */
const SPARE_BYTES = 256 * 1024 * 1024;

/** Returns undefined without `backup-to`. Throws StartupError. Does not touch the repository. */
export function backupPlace(config: ConfigValues, variables: Variables): BackupPlace | undefined {
  const address = config.get("backup-to");
  if (address === "") return undefined;
  const get = (setting: Setting) => config.get(`backup-${setting}`);
  const place = placeOf(address, { variables, prefix: "backup-", get });
  if (place.objects.kind === "s3") return place;
  const problem = overlapProblem(address, config.get("dir"));
  if (problem !== undefined) throw new StartupError(problem);
  const data = { path: config.get("dir"), freeBytesMin: config.get("min-free-disk") + SPARE_BYTES };
  return { ...place, objects: { ...place.objects, data } };
}

export function addRepositoryOptions(command: Command): Command {
  for (const [name, argument, help] of Object.values(OPTIONS))
    command.option(`--${name} ${argument}`, help);
  return command;
}

/** Returns the place that a tool's arguments name. Throws StartupError. Does not touch the repository. */
export function repositoryPlace(
  address: string,
  flags: RepositoryFlags,
  variables: Variables,
): BackupPlace {
  const values = new Map<Setting, string>();
  for (const [flag, [setting]] of Object.entries(OPTIONS)) {
    const given = flags[flag as keyof RepositoryFlags];
    const variable = toVariable(`backup-${setting}`);
    const text = given ?? (variables[variable] || BACKUP[`backup-${setting}`].default);
    values.set(setting, parse(setting, text, given === undefined ? variable : `--${setting}`));
  }
  const parsed = parse("to", address, "the repository");
  if (parsed === "")
    throw new StartupError("name the repository: a directory or s3://bucket/prefix");
  return placeOf(parsed, { variables, prefix: "--", get: (setting) => values.get(setting)! });
}

/** Checks a value as its directive does. The message leaves the value out, since a URL may hold keys. */
function parse(setting: Setting | "to", text: string, source: string): string {
  const parsed = BACKUP[`backup-${setting}`].kind.parse([text], undefined);
  if ("error" in parsed) throw new StartupError(`${source}: ${parsed.error}`);
  return parsed.value;
}

function placeOf(address: string, settings: Settings): BackupPlace {
  const keyFile = settings.get("key-file");
  const isS3 = address.startsWith("s3://");
  return {
    objects: isS3 ? s3Options(address, settings) : { kind: "directory", path: address },
    keyFile: keyFile === "" ? undefined : path.resolve(keyFile),
  };
}

/** Returns the setting, or else the first of the variables that is set, or else "". */
function settingOr(settings: Settings, setting: Setting, ...names: string[]): string {
  const name = names.find((each) => settings.variables[each]?.trim());
  if (settings.get(setting) !== "" || name === undefined) return settings.get(setting);
  return parse(setting, settings.variables[name]!.trim(), name);
}

function s3Options(address: string, settings: Settings): S3ObjectsOptions {
  const [bucket = "", ...folders] = address.slice("s3://".length).split("/");
  const region =
    settingOr(settings, "s3-region", "AWS_REGION", "AWS_DEFAULT_REGION") || "us-east-1";
  const given = settingOr(settings, "s3-endpoint", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL");
  const amazon = `https://s3.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`;
  const style = settings.get("s3-style");
  // Amazon's certificate does not cover a bucket with dots in its name.
  const isVirtualHost =
    style === "auto" ? given === "" && /^[a-z0-9-]+$/.test(bucket) : style === "virtual-host";
  if (isVirtualHost && !URL.canParse((given || amazon).replace("://", `://${bucket}.`)))
    throw new StartupError(
      `a bucket cannot stand in front of ${given}. Give the server's name, or ${settings.prefix}s3-style path`,
    );
  const isPlain = given.startsWith("http:");
  const caFile = isPlain ? "" : settingOr(settings, "s3-ca-file", "AWS_CA_BUNDLE");
  return {
    kind: "s3",
    endpoint: given || amazon,
    region,
    bucket,
    prefix: folders.map((folder) => `${folder}/`).join(""),
    isVirtualHost,
    keys: s3Keys(address, settings),
    encryption: s3Encryption(settings),
    authorities: caFile === "" ? undefined : readAuthorities(caFile),
  };
}

function s3Encryption({ get, prefix }: Settings): S3Encryption | undefined {
  const kmsId = get("s3-kms-id") || undefined;
  const algorithm = get("s3-sse") || (kmsId && "aws:kms");
  if (algorithm === "AES256" && kmsId !== undefined)
    throw new StartupError(
      `AES256 takes no KMS key. Give ${prefix}s3-sse aws:kms, or remove ${prefix}s3-kms-id`,
    );
  return algorithm === undefined ? undefined : { algorithm, kmsId };
}

function readFile(what: string, file: string): string {
  try {
    return readTextFile(file);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    throw new StartupError(`cannot read ${what} ${file} (${code}). Check its path and its rights`, {
      cause,
    });
  }
}

function readAuthorities(file: string): string {
  const text = readFile("the S3 CA file", file);
  if (text.includes("-----BEGIN CERTIFICATE-----")) return text;
  throw new StartupError(`the S3 CA file ${file} has no certificate. Give it as PEM`);
}

function s3Keys(address: string, settings: Settings): S3ObjectsOptions["keys"] {
  const variable = (name: string) => settings.variables[name]?.trim() || undefined;
  const accessKeyId = variable("AWS_ACCESS_KEY_ID");
  const secretAccessKey = variable("AWS_SECRET_ACCESS_KEY");
  const given = settings.get("s3-credentials-file");
  const { prefix } = settings;
  if (settings.get("s3-role") === "yes") {
    if (given === "") return "role";
    throw new StartupError(
      `${prefix}s3-role and ${prefix}s3-credentials-file both name the keys for S3. Remove one of them`,
    );
  }
  if (given === "" && accessKeyId !== undefined && secretAccessKey !== undefined) {
    const keys = { accessKeyId, secretAccessKey, sessionToken: variable("AWS_SESSION_TOKEN") };
    if (areKeysPrintable(keys)) return keys;
    throw new StartupError(
      "AWS_ACCESS_KEY_ID or AWS_SESSION_TOKEN has a space or a special character. Set it again",
    );
  }
  const name = given || variable("AWS_SHARED_CREDENTIALS_FILE");
  if (name === undefined)
    throw new StartupError(
      `no keys for ${address}. Give ${prefix}s3-credentials-file, or set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For a role on EKS, ECS or EC2, give ${prefix}s3-role yes`,
    );
  const file = { path: path.resolve(name), profile: variable("AWS_PROFILE") };
  const parsed = parseS3Keys(Buffer.from(readFile("the credentials file", file.path)), file);
  if (typeof parsed === "string") throw new StartupError(parsed);
  return file;
}
