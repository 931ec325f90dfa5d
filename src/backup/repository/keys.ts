/**
 * REPOSITORY: the object that says what a repository is, and holds its key.
 *
 *     {"version":1,"id":"<32 hex digits>","key":{"salt":"<hex>","wrapped":"<hex>"},"checksum":"<XXH64, 16 hex digits>"}
 *
 * The checksum covers the JSON of [id, salt, wrapped], with null for the last two if there is no `key`.
 *
 * The repository's key is 32 random bytes. `wrapped` is that key, encrypted as an object's content is (format.ts), with the
 * secret of the key file as the key and the id as associated data. So another key file changes this object alone.
 * The keys of contents and of names are HMAC-SHA-256(the repository's key, "contents" or "names"). Without encryption the key
 * of names is the id.
 */
import { createHmac } from "node:crypto";
import { z } from "zod";
import { checksumText } from "../../base/bytes/checksum.ts";
import { readTextFile, requireText } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import {
  DamagedObjectError,
  decrypt,
  encrypt,
  REPOSITORY_VERSION,
  RepositoryError,
  SALT_BYTES,
} from "./format.ts";

export const REPOSITORY_OBJECT = "REPOSITORY";
const KEY_BYTES = 32;
const ID_BYTES = 16;
/** The secret is not stretched, so it has to be too long to guess. */
const SECRET_CHARACTERS_MIN = 32;
const MAKE_KEY = "make one with `openssl rand -hex 32`, and keep a copy apart from the backup";

const hex = z.string().regex(/^([0-9a-f]{2})+$/);
const schema = z.strictObject({
  version: z.literal(REPOSITORY_VERSION),
  id: hex.length(2 * ID_BYTES),
  key: z.strictObject({ salt: hex, wrapped: hex }).optional(),
  checksum: z.string(),
});
const laterSchema = z.object({ version: z.int().gt(REPOSITORY_VERSION) });

export type RepositoryDocument = Omit<z.infer<typeof schema>, "version" | "checksum">;
/** One secret, or several of which one has to fit. A new repository gets the first. */
export type KeySecrets = string | readonly string[];
export type RandomBytes = (bytes: number) => Uint8Array;

export interface RepositoryKeys {
  /** Undefined if the repository is not encrypted. */
  readonly contents: Buffer | undefined;
  readonly names: Buffer;
}

/** Returns the secret in a key file: its text without any white space, which editors change. Throws StartupError. */
export function readKeyFile(path: string): string {
  let text: string;
  try {
    text = readTextFile(path);
  } catch (cause) {
    const reason = (cause as NodeJS.ErrnoException).code ?? "unknown error";
    throw new StartupError(
      `the backup's key file ${path} cannot be read (${reason}): check its path and its permissions`,
      { cause },
    );
  }
  const secret = requireText(text, path).replace(/\s/g, "");
  if (secret.length < SECRET_CHARACTERS_MIN || /[^!-~]/.test(secret))
    throw new StartupError(
      `the backup's key file ${path} has to hold at least ${SECRET_CHARACTERS_MIN} random characters of ASCII: ${MAKE_KEY}`,
    );
  return secret;
}

/**
 * Returns the secrets of a key file and of the file beside it whose name ends in `.also`, if that exists. One of the two fits at
 * each moment of a change of the key. Throws StartupError.
 */
export function readKeyFiles(path: string): KeySecrets {
  // The second file is read first: at the end of a change its key moves into the first, and then it is removed.
  const second = readSecondKey(`${path}.also`);
  const first = readKeyFile(path);
  return second === undefined ? first : [first, second];
}

function readSecondKey(path: string): string | undefined {
  try {
    return readKeyFile(path);
  } catch (error) {
    if (((error as Error).cause as NodeJS.ErrnoException)?.code === "ENOENT") return undefined;
    throw error;
  }
}

export function newRepositoryDocument(
  secrets: KeySecrets | undefined,
  random: RandomBytes,
): RepositoryDocument {
  const id = Buffer.from(random(ID_BYTES)).toString("hex");
  const [secret] = [secrets].flat();
  return secret === undefined ? { id } : withKey(id, random(KEY_BYTES), secret, random);
}

export function withKey(
  id: string,
  key: Uint8Array,
  secret: string,
  random: RandomBytes,
): RepositoryDocument {
  const salt = Buffer.from(random(SALT_BYTES));
  const wrapped = Buffer.concat(encrypt(Buffer.from(secret), salt, Buffer.from(id), key));
  return { id, key: { salt: salt.toString("hex"), wrapped: wrapped.toString("hex") } };
}

/** Returns the repository's key; undefined if it is not encrypted. Throws RepositoryError unless the secret fits. */
export function unwrapKey(
  { id, key }: RepositoryDocument,
  secret: KeySecrets | undefined,
  address: string,
): Buffer | undefined {
  if (key === undefined && secret === undefined) return undefined;
  if (key === undefined)
    throw new RepositoryError(
      `the backup in ${address} is not encrypted, but a key file is given: leave out backup-key-file, or begin an encrypted backup in another place`,
    );
  if (secret === undefined)
    throw new RepositoryError(
      `the backup in ${address} is encrypted: give its key with backup-key-file, or to a tool with --key-file`,
    );
  const salt = Buffer.from(key.salt, "hex");
  const wrapped = Buffer.from(key.wrapped, "hex");
  const unwrapped = [secret]
    .flat()
    .map((one) => decrypt(Buffer.from(one), salt, Buffer.from(id), wrapped))
    .find((one) => one !== undefined);
  if (unwrapped === undefined)
    throw new RepositoryError(
      `the key file does not fit the backup in ${address}: give the file that it was made with, or the one of the last \`dkv backup rekey\``,
    );
  return unwrapped;
}

export function deriveKeys(id: string, key: Buffer | undefined): RepositoryKeys {
  if (key === undefined) return { contents: undefined, names: Buffer.from(id) };
  const derive = (purpose: string) => createHmac("sha256", key).update(purpose).digest();
  return { contents: derive("contents"), names: derive("names") };
}

export function encodeRepositoryDocument(document: RepositoryDocument): Buffer {
  const stored = { version: REPOSITORY_VERSION, ...document, checksum: checksumOf(document) };
  return Buffer.from(`${JSON.stringify(stored)}\n`);
}

/** Throws RepositoryError. */
export function decodeRepositoryDocument(bytes: Buffer, address: string): RepositoryDocument {
  let json: unknown;
  try {
    json = JSON.parse(bytes.toString());
  } catch {
    json = undefined;
  }
  const later = laterSchema.safeParse(json).data;
  if (later !== undefined)
    throw new RepositoryError(
      `the backup in ${address} has version ${later.version} of the format, and this dkv reads up to version ${REPOSITORY_VERSION}: use a newer dkv`,
    );
  const stored = schema.safeParse(json).data;
  if (stored === undefined || stored.checksum !== checksumOf(stored))
    throw new DamagedObjectError(REPOSITORY_OBJECT, "is changed or cut short");
  return { id: stored.id, key: stored.key };
}

function checksumOf({ id, key }: RepositoryDocument): string {
  return checksumText(JSON.stringify([id, key?.salt, key?.wrapped]));
}
