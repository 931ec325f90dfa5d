/** Sends the requests of the golden scripts again, with a key that is too long in the place of each of their keys. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { KEY_BYTES_MAX } from "../../src/base/record/record.ts";
import { KEY_TOO_LONG } from "../../src/execution/arguments.ts";
import { placesOfKeys } from "../../src/execution/table/command-keys.ts";
import {
  commandNamed,
  FLAG_NO_MANDATORY_KEYS,
  FLAG_PUBSUB,
} from "../../src/execution/table/command-table.ts";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { askText, RawConnection } from "../support/raw-connection.ts";
import { splitWords } from "./compat-script.ts";
import { scriptsIn } from "./script-files.ts";

const FOLDERS = ["compat", "redis-8", "valkey-9"];
/** A request whose reply is no error, and does not wait for EXEC. */
const ANSWERED = /^\??> (.*)\n<(?! -| \+QUEUED)/gm;

/** Returns one request for each place of a key in each command. */
function requestsWithLongKeys(): Map<string, string[]> {
  const requests = new Map<string, string[]>();
  const text = FOLDERS.flatMap(scriptsIn).map((name) =>
    readFileSync(join(import.meta.dir, name), "utf8"),
  );
  for (const [, line] of text.join("").matchAll(ANSWERED)) {
    const words = splitWords(line!);
    const spec = commandNamed(`${words[0]}|${words[1]}`) ?? commandNamed(words[0] ?? "");
    // The keys of a script are only arguments until it calls a command. Channels are not stored.
    if (spec === undefined || spec.has(FLAG_NO_MANDATORY_KEYS | FLAG_PUBSUB)) continue;
    for (const place of placesOfKeys(spec, { count: words.length, latin1: (at) => words[at]! })) {
      const name = `${spec.name} ${place}`;
      if (!requests.has(name)) requests.set(name, words.with(place, "k".repeat(KEY_BYTES_MAX + 1)));
    }
  }
  return requests;
}

test("each key of each command is refused if it is too long", async () => {
  const requests = requestsWithLongKeys();
  expect(requests.size).toBeGreaterThan(250);
  const dkv = await ManagedDkv.start(["--appendfsync", "no"]);
  const client = await RawConnection.open(dkv.port);
  try {
    const wrong: string[] = [];
    for (const [name, words] of requests) {
      const reply = await askText(client, ...words);
      if (!reply.includes(KEY_TOO_LONG)) wrong.push(`${name}: ${reply.slice(0, 80)}`);
    }
    expect(wrong).toEqual([]);
  } finally {
    client.close();
    await dkv.dispose();
  }
}, 120_000);
