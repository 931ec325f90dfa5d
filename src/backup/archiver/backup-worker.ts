/**
 * The backup's thread: a Worker that runs the Sender against the real disk and repository. Its first message is its setup.
 *
 * Why not a lower priority: the threads of the runtime's pool inherit it if this thread needs them first, and they also sync the log.
 */

import loadXxhash, { type XXHashAPI } from "xxhash-wasm";
import { secretBytes } from "../../base/bytes/secret-bytes.ts";
import { SystemClock, type Timer } from "../../base/clock.ts";
import { DiskFileSystem } from "../../base/disk/file-system.ts";
import { tryLink } from "../../base/disk/scratch-files.ts";
import { SystemProcessMemory } from "../../base/memory/process-memory.ts";
import { openObjects } from "../objects/open-objects.ts";
import { readKeyFiles } from "../repository/keys.ts";
import { Sender } from "./sender.ts";
import type { BackupWorkerSetup, SenderAnswer, SenderCall } from "./worker-sender.ts";

declare const self: Worker;

const REST_MS = 2000;

const clock = new SystemClock();
const memory = new SystemProcessMemory();
/** Not awaited here: a Worker loses the messages that come before it has a handler. */
const loading = loadXxhash();
let sender: Sender | undefined;
let pieceBytes = 0;
let resting: Timer | undefined;

function answer(message: SenderAnswer): void {
  self.postMessage(message);
}

function start({ objects, keyFile, ...setup }: BackupWorkerSetup, xxhash: XXHashAPI): Sender {
  const warn = (text: string) => answer({ kind: "warning", text });
  const random = () => secretBytes(4).readUInt32LE() / 2 ** 32;
  return new Sender({
    ...setup,
    objects: openObjects(objects, { clock, random, warn }),
    readSecret: keyFile === undefined ? undefined : () => readKeyFiles(keyFile),
    random: secretBytes,
    fileSystem: new DiskFileSystem(),
    tryLink,
    xxhash,
    get pieceBytes() {
      return pieceBytes;
    },
    onPiece: collect,
  });
}

/** The collector does not know the memory budget. */
function collect(): void {
  memory.collectYoung();
  resting?.cancel();
  resting = clock.after(REST_MS, () => memory.collect());
}

async function run({ id, method, values }: SenderCall): Promise<void> {
  try {
    answer({ kind: "done", id, result: await Reflect.apply(sender![method], sender, values) });
  } catch (error) {
    answer({ kind: "failed", id, name: (error as Error).name, text: (error as Error).message });
  }
}

self.onmessage = async (event: MessageEvent<BackupWorkerSetup | SenderCall>) => {
  const xxhash = await loading;
  pieceBytes = event.data.pieceBytes;
  if ("method" in event.data) void run(event.data);
  else sender = start(event.data, xxhash);
};
