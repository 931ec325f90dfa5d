/**
 * The keys for S3, and the files in which people keep them:
 *
 *     [default]                               AWS's credentials file, with any number of profiles
 *     aws_access_key_id = …
 *
 *     export AWS_ACCESS_KEY_ID="…"            variables for a shell, systemd or Docker
 *     {"AccessKeyId": "…", …}                 the output of `aws sts`, `aws iam` and `aws configure export-credentials`
 *     Access key ID,Secret access key         the CSV that AWS's console offers
 *
 * The files of other programs are refused by name. Messages never quote the file.
 */
import { decodeText, isText, linesOf, NOT_TEXT } from "../../base/disk/text-file.ts";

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
  accessKeyId: /^(aws)?accesskeyid$/,
  secretAccessKey: /^(aws)?secretaccesskey$/,
  sessionToken: /^(aws)?(session|security)?token$/,
};

/** Other programs' files, by a line that only they have. */
const FOREIGN: readonly (readonly [name: string, line: RegExp])[] = [
  ["a file of rclone", /^access_key_id\s*=/],
  ["a file of s3cmd", /^access_key\s*=/],
  ["YAML", /^\w+:\s/],
  ["a file of s3fs", /^[^\s:=]+:\S+$/],
];
const NEEDED = "It needs the lines aws_access_key_id = … and aws_secret_access_key = …";

const plainName = (name: string) => name.toLowerCase().replace(/[^a-z0-9]/g, "");
const isKeyName = (name: string) => Object.values(NAMES).some((each) => each.test(plainName(name)));

/** Removes quotes, or else a comment at the end. */
function plainValue(text: string): string {
  const quoted = /^["'](.*?)["']/.exec(text.trim());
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
  const rows = lines.map((line) => line.split(/[,;\t]/).map(plainValue));
  const at = rows.findIndex((row) => row.filter(isKeyName).length >= 2);
  if (at === -1) return undefined;
  const named = (row: string[]) => row.map((value, i): Field => [rows[at]![i] ?? "", value]);
  return rows.slice(at + 1).flatMap(named);
}

const ASSIGNMENT = /^(?:export\s+|set\s+|\$env:)?(aws_\w+)\s*=(.*)$/i;

function profileFields(lines: readonly string[], wanted: string | undefined): Field[] | string {
  const profiles = new Map<string, Field[]>();
  let profile = "";
  for (const line of lines) {
    profile = /^\[\s*(?:profile\s+)?(.*?)\s*\]/.exec(line)?.[1] ?? profile;
    const [, name = "", value = ""] = ASSIGNMENT.exec(line) ?? [];
    if (isKeyName(name))
      profiles.set(profile, [...(profiles.get(profile) ?? []), [name, plainValue(value)]]);
  }
  if (profiles.size === 0) {
    const [name] = FOREIGN.find(([, own]) => lines.some((line) => own.test(line))) ?? [];
    return name === undefined ? [] : `is ${name}, which dkv does not read. ${NEEDED}`;
  }
  const only = profiles.size === 1 && (wanted === undefined || profiles.has(""));
  const fields = only ? [...profiles.values()][0] : profiles.get(wanted ?? "default");
  return fields ?? `has no keys in the profile ${wanted ?? "default"}. Choose one with AWS_PROFILE`;
}

function fieldsOf(lines: readonly string[], profile: string | undefined): Field[] | string {
  if (/^\[?\s*\{/.test(lines.join(""))) return jsonFields(lines.join("\n"));
  return csvFields(lines) ?? profileFields(lines, profile);
}

/** The id and the token go into headers. */
export function areKeysPrintable(keys: S3Keys): boolean {
  return /^[!-~]+$/.test(keys.accessKeyId + (keys.sessionToken ?? ""));
}

/** Returns the keys, or a message that says what is wrong with the file. */
export function parseS3Keys(bytes: Uint8Array, { path, profile }: S3KeysFile): S3Keys | string {
  const file = `the credentials file ${path}`;
  const lines = linesOf(decodeText(bytes)).map((line) => line.trim().replace(/^[#;].*/, ""));
  const notText = lines.findIndex((line) => !isText(line));
  if (notText >= 0) return `${file}:${notText + 1}: ${NOT_TEXT}`;
  const fields = fieldsOf(lines.filter(Boolean), profile);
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
    return `${file} lacks a key. ${NEEDED}`;
  if (otherId !== undefined || otherSecret !== undefined)
    return `${file} has several pairs of keys. Keep one`;
  const keys = { accessKeyId, secretAccessKey, sessionToken: valuesOf("sessionToken")[0] };
  const isPlain = areKeysPrintable(keys) && !/[“”‘’]/.test(secretAccessKey);
  return isPlain ? keys : `${file} has a space or a special character in a key`;
}
