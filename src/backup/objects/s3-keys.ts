/**
 * The keys for S3, and the files in which people keep them:
 *
 *     [default]                               AWS's credentials file, with any number of profiles; also rclone's and s3cmd's
 *     aws_access_key_id = …
 *
 *     export AWS_ACCESS_KEY_ID="…"            variables for a shell, systemd or Docker; also with `:` as in YAML
 *     {"AccessKeyId": "…", …}                 the output of `aws sts`, `aws iam` and `aws configure export-credentials`
 *     Access key ID,Secret access key         the CSV that AWS's console offers
 *     id:secret                               the file of s3fs
 *
 * Messages never quote the file.
 */
import { decodeText, linesOf } from "../../base/disk/text-file.ts";

export interface S3Keys {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

export interface S3KeysFile {
  readonly path: string;
  /** Undefined: `default`, or the only profile of the file. */
  readonly profile: string | undefined;
}

type Field = readonly [name: string, value: string];

const NAMES: Record<keyof S3Keys, RegExp> = {
  accessKeyId: /^(aws|s3)?accesskey(id)?$/,
  secretAccessKey: /^(aws|s3)?secret(access)?key$/,
  sessionToken: /^(aws|s3)?(session|security)?token$/,
};

const plainName = (name: string) => name.toLowerCase().replace(/[^a-z0-9]/g, "");
const isKeyName = (name: string) => Object.values(NAMES).some((each) => each.test(plainName(name)));

/** Removes quotes, or else a comment at the end. */
function plainValue(text: string): string {
  const quoted = /^["'“‘](.*?)["'”’]/.exec(text.trim());
  return (quoted?.[1] ?? text.replace(/\s[#;].*$/, "")).trim();
}

function jsonFields(text: string): Field[] | string {
  const fields: Field[] = [];
  try {
    JSON.parse(text, (name, value) => {
      if (typeof value === "string") fields.push([name, value.trim()]);
      return value;
    });
  } catch {
    return "is not valid JSON";
  }
  return fields;
}

function csvFields(lines: readonly string[]): Field[] | undefined {
  for (const separator of [",", ";", "\t", "|"]) {
    const rows = lines.map((line) => line.split(separator).map(plainValue));
    const at = rows.findIndex((row) => row.filter(isKeyName).length >= 2);
    if (at === -1) continue;
    const named = (row: string[]) => row.map((value, i): Field => [rows[at]![i] ?? "", value]);
    return rows.slice(at + 1).flatMap(named);
  }
  return undefined;
}

const ASSIGNMENT = /^(?:export\s+|set\s+|\$env:)?([\w .-]+?)\s*[=:](.*)$/i;

function profileFields(lines: readonly string[], wanted: string | undefined): Field[] | string {
  const profiles = new Map<string, Field[]>();
  let profile = "";
  for (const line of lines) {
    profile = /^\[\s*(?:profile\s+)?(.*?)\s*\]/.exec(line)?.[1] ?? profile;
    const [, name = "", value = ""] = ASSIGNMENT.exec(line) ?? [];
    if (isKeyName(name))
      profiles.set(profile, [...(profiles.get(profile) ?? []), [name, plainValue(value)]]);
  }
  const [, id, secret] = /^([^\s:]+):([^\s:]+)$/.exec(lines.join("\n")) ?? [];
  if (profiles.size === 0 && id !== undefined)
    return Object.entries({ accessKeyId: id, secretAccessKey: secret! });
  if (profiles.size === 0) return [];
  const only = profiles.size === 1 && (wanted === undefined || profiles.has(""));
  const fields = only ? [...profiles.values()][0] : profiles.get(wanted ?? "default");
  return fields ?? `has no keys in the profile ${wanted ?? "default"}. Choose one with AWS_PROFILE`;
}

function fieldsOf(text: string, profile: string | undefined): Field[] | string {
  const lines = linesOf(text)
    .map((line) => line.trim())
    .filter((line) => line !== "" && !/^([#;]|\/\/|```)/.test(line));
  if (/^\[?\s*\{/.test(lines.join(""))) return jsonFields(lines.join("\n"));
  return csvFields(lines) ?? profileFields(lines, profile);
}

/** The id and the token go into headers. */
export function areKeysPrintable(keys: S3Keys): boolean {
  return /^[!-~]+$/.test(keys.accessKeyId + (keys.sessionToken ?? ""));
}

/** Returns the keys, or a message that says what is wrong with the file. */
export function parseS3Keys(bytes: Uint8Array, { path, profile }: S3KeysFile): S3Keys | string {
  const fields = fieldsOf(decodeText(bytes), profile);
  const file = `the credentials file ${path}`;
  if (typeof fields === "string") return `${file} ${fields}`;
  const valuesOf = (key: keyof S3Keys) => {
    const named = fields.filter(
      ([name, value]) => value !== "" && NAMES[key].test(plainName(name)),
    );
    return [...new Set(named.map(([, value]) => value))];
  };
  const [accessKeyId, otherId] = valuesOf("accessKeyId");
  const [secretAccessKey, otherSecret] = valuesOf("secretAccessKey");
  if (accessKeyId === undefined || secretAccessKey === undefined)
    return `${file} lacks a key. It needs the lines aws_access_key_id = … and aws_secret_access_key = …`;
  if (otherId !== undefined || otherSecret !== undefined)
    return `${file} has several pairs of keys. Keep one`;
  const keys = { accessKeyId, secretAccessKey, sessionToken: valuesOf("sessionToken")[0] };
  return areKeysPrintable(keys) ? keys : `${file} has a space or a special character in a key`;
}
