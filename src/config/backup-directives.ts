/** The directives of the backup (directives.ts has the others). The tools take those that name a repository as options. */
import * as path from "node:path";
import { fileURLToPath } from "node:url";
import { formatDuration, parseDuration } from "../base/text/duration.ts";
import { fixed, settable } from "./directive.ts";
import { choice, choices, type Kind, type Parsed, saveRules, single, text } from "./kinds.ts";

const S3_ADDRESS = /^s3:\/\/([a-z0-9][\w.-]{1,254})(\/.*)?$/i;

/** `s3://bucket/prefix` without a slash at its end, or an absolute path. */
function parseAddress(given: string): Parsed<string> {
  if (given === "") return { value: "" };
  if (/^s3:/i.test(given)) {
    const [, bucket, prefix = ""] = S3_ADDRESS.exec(given) ?? [];
    const parts = prefix.split("/").filter((part) => part !== "");
    const isPlain = (part: string) => !/^\.\.?$|[?\p{Cc}\p{Cs}]/u.test(part);
    if (bucket !== undefined && parts.every(isPlain))
      return { value: ["s3:/", bucket, ...parts].join("/") };
    return { error: "write s3://bucket/prefix; the host and the keys are given separately" };
  }
  if (/^file:\/\/\//i.test(given)) {
    try {
      return { value: path.resolve(fileURLToPath(given)) };
    } catch {
      return { error: "write the directory's path without file://" };
    }
  }
  if (/^[a-z][a-z0-9+.-]*:\/\//i.test(given))
    return { error: "give a directory or s3://bucket/prefix; a server's URL is the S3 endpoint" };
  if (/^[^/]*:/.test(given))
    return {
      error: "for another machine's directory, mount it; put ./ before a local name with a colon",
    };
  if (given.startsWith("~")) return { error: "no shell has expanded the ~: give the whole path" };
  if (/^(no|off|none|false|yes|on|true)$/i.test(given))
    return { error: 'give a directory or s3://bucket/prefix, or "" for no backup' };
  return { value: path.resolve(given) };
}

/** A URL without a slash at its end. Without a scheme it is HTTPS. */
function parseEndpoint(given: string): Parsed<string> {
  if (given === "") return { value: "" };
  const url = URL.parse(given.includes("://") ? given : `https://${given}`);
  if (url === null || !/^https?:$/.test(url.protocol) || url.search !== "" || url.hash !== "")
    return { error: "give the server's URL, such as https://s3.example.com:9000" };
  if (url.username !== "" || url.password !== "")
    return { error: "the URL must not hold keys: put them into a credentials file" };
  return { value: url.origin + url.pathname.replace(/\/+$/, "") };
}

function parseRegion(given: string): Parsed<string> {
  return /^[\w-]*$/.test(given) ? { value: given } : { error: "give a name such as eu-west-1" };
}

/** The values of the header `x-amz-server-side-encryption`. */
const SSE_ALGORITHMS = ["AES256", "aws:kms", "aws:kms:dsse"];

function parseSse(given: string): Parsed<string> {
  const value = ["", ...SSE_ALGORITHMS].find((each) => each.toLowerCase() === given.toLowerCase());
  if (value !== undefined) return { value };
  return { error: `give ${SSE_ALGORITHMS.join(", ")}, or "" for the bucket's default` };
}

/** It goes into a header. */
function parseKmsId(given: string): Parsed<string> {
  return /^[!-~]*$/.test(given) ? { value: given } : { error: "give an ARN, an id or alias/name" };
}

/** A value that may have spaces in it without quotes: `7 days`, `4 GB`. */
function spaced<T>(label: string, parse: (text: string) => Parsed<T>, format: Kind<T>["format"]) {
  const kind = single(label, parse, format);
  return { ...kind, parse: (args) => parse(args.join(" ").trim()) } satisfies Kind<T>;
}

const INTERVAL_MS = { min: 10, max: 86_400_000 };

/** A number alone is seconds, as in Redis's directives. */
function parseInterval(given: string): Parsed<number> {
  const value = parseDuration(/^[\d.]+$/.test(given) ? `${given}s` : given);
  if (value === undefined) return { error: "give a duration such as 500ms, 10s or 5min" };
  if (value >= INTERVAL_MS.min && value <= INTERVAL_MS.max) return { value };
  return { error: "give a duration between 10ms and 1d" };
}

/** A wrong guess would delete backups, so a number alone is refused, and so is `6m` unless it follows hours. */
function parseKeep(given: string): Parsed<number> {
  if (/^forever$/i.test(given)) return { value: Number.POSITIVE_INFINITY };
  if (/^[^h]*\d\s*m(?![a-z])/i.test(given.replace(/month/gi, "mo")))
    return { error: "m may be minutes or months: write min or months" };
  const value = parseDuration(given);
  if (value !== undefined && value > 0) return { value };
  return { error: "give a duration with its unit, such as 36h or 7d, or forever" };
}

/** Redis's units (`1k` is 1000, `1kb` 1024), and also `1.5gb`, `4 GiB` and `1tb`. */
function parseSize(given: string): Parsed<number> {
  const [, amount, letter = "", rest = ""] =
    /^(\d+(?:\.\d+)?)\s*(?:([kmgt])(i?b?)|b?)$/.exec(given.toLowerCase()) ?? [];
  const power = letter === "" ? 0 : "kmgt".indexOf(letter) + 1;
  const value = Math.round(Number(amount) * (rest === "" ? 1000 : 1024) ** power);
  return Number.isSafeInteger(value) ? { value } : { error: "give a size such as 50mb or 4gb" };
}

const LOG_BYTES_MIN = 1024 * 1024;

/** Elsewhere 0 means no limit. Here it would turn each delay of the repository into a gap. */
function parseLogMax(given: string): Parsed<number> {
  const parsed = parseSize(given);
  if ("error" in parsed || parsed.value >= LOG_BYTES_MIN) return parsed;
  return { error: "give at least 1mb, such as 4gb; 0 would keep no log" };
}

const RATE_BYTES_MIN = 1024;

function parseRate(given: string): Parsed<number> {
  const parsed = parseSize(given.replace(/\/s(ec)?$/i, ""));
  if ("error" in parsed || parsed.value === 0 || parsed.value >= RATE_BYTES_MIN) return parsed;
  return { error: "give the bytes a second with a unit, such as 50mb, or 0 for no limit" };
}

const formatKeep = (ms: number) => (Number.isFinite(ms) ? formatDuration(ms) : "forever");

const SHUTDOWN_WORDS = choices("default", "save", "nosave", "now", "force");

export const BACKUP = {
  "backup-to": fixed("backup", single("path or s3://bucket/prefix", parseAddress, String), {
    default: "",
    help: "The repository that receives a continuous backup: a directory outside `dir`, or a place in S3. Empty: no backup.",
  }),
  "backup-interval": settable("backup", spaced("duration", parseInterval, formatDuration), {
    default: "10s",
    help: "Time between uploads of the log. The loss of all disks costs about so much of the writes.",
  }),
  "backup-keep": settable("backup", spaced("duration or forever", parseKeep, formatKeep), {
    default: "7d",
    help: "How far back a restore can go: `36h`, `7d`, `6 months`. With `forever` the server deletes nothing in the repository.",
  }),
  "backup-log-max": settable("backup", spaced("size", parseLogMax, String), {
    default: "4gb",
    help: "Log that stays on the disk until the repository has it. Beyond that the backup gets a gap; writes continue.",
  }),
  "backup-rate": settable("backup", spaced("size a second", parseRate, String), {
    default: "50mb",
    help: "Limits the upload of a base. 0: no limit.",
  }),
  "backup-key-file": fixed("backup", text("path"), {
    default: "",
    help: "File with the key that encrypts the repository. No restore works without it: keep a copy elsewhere. A second key beside it, in `<file>.also`, is tried too. Empty: no encryption.",
  }),
  "backup-s3-endpoint": fixed("backup", single("URL", parseEndpoint, String), {
    default: "",
    help: "The S3 server. Empty: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or else Amazon's.",
  }),
  "backup-s3-region": fixed("backup", single("name", parseRegion, String), {
    default: "",
    help: "The bucket's region. Empty: AWS_REGION, AWS_DEFAULT_REGION, or else us-east-1.",
  }),
  "backup-s3-credentials-file": fixed("backup", text("path"), {
    default: "",
    help: "File with the keys for S3, read again when it changes: AWS's credentials file (AWS_PROFILE chooses), its CSV or JSON, or lines that set the variables. Empty: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or else AWS_SHARED_CREDENTIALS_FILE.",
  }),
  "backup-s3-role": fixed("backup", choice("yes", "no"), {
    default: "no",
    help: "Whether AWS's own library finds and renews the keys for S3: from its variables and profiles, or the role of the pod (EKS), task (ECS) or instance (EC2). Only then does dkv ask a metadata service.",
  }),
  "backup-s3-sse": fixed("backup", single(SSE_ALGORITHMS.join(" | "), parseSse, String), {
    default: "",
    help: "The server-side encryption that each upload asks for, if the bucket's policy demands that. Empty: aws:kms with `backup-s3-kms-id`, or else the bucket's default.",
  }),
  "backup-s3-kms-id": fixed("backup", single("ARN, id or alias", parseKmsId, String), {
    default: "",
    help: "The KMS key of the server-side encryption. Empty with aws:kms: the key aws/s3.",
  }),
  "backup-s3-ca-file": fixed("backup", text("path"), {
    default: "",
    help: "The CAs that sign the S3 server's certificate, as PEM. Empty: AWS_CA_BUNDLE, or else the public ones.",
  }),
  "backup-s3-style": fixed("backup", choice("auto", "path", "virtual-host"), {
    default: "auto",
    help: "Whether the bucket is named in the URL's path or in front of the host. `auto`: in front for Amazon's own endpoint, else in the path.",
  }),
  "bgsave-rdb": settable("backup", choice("auto", "yes", "no"), {
    default: "auto",
    help: "Whether SAVE, BGSAVE and the rules of `save` write `dbfilename`. `auto`: yes, but with `backup-to` only if there are rules or such a file.",
  }),
  save: settable("backup", saveRules(), {
    default: "",
    help: "Writes `dbfilename` after so many seconds with so many changes, and at a stop. These saves take at most a tenth of the time. Empty: no rule. If it is not given, Redis's default rules apply to a file that Redis has left.",
  }),
  "shutdown-on-sigterm": settable("backup", SHUTDOWN_WORDS, {
    default: "default",
    help: "Whether a stop by SIGTERM writes `dbfilename`. `default`: if `save` has a rule. `now` and `force` change nothing.",
  }),
  "shutdown-on-sigint": settable("backup", SHUTDOWN_WORDS, {
    default: "default",
    help: "The same for SIGINT.",
  }),
};
