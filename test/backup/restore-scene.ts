/** A server within this process under a random load, its backup in memory, and what it had at each moment. */
import { serverOptions, storeOptions } from "../../src/app/node/node-parts.ts";
import { Archiver } from "../../src/backup/archiver/archiver.ts";
import { Sender } from "../../src/backup/archiver/sender.ts";
import { SERVER_SET } from "../../src/backup/repository/names.ts";
import { Repository } from "../../src/backup/repository/repository.ts";
import { choosePoint, type RestoreWish } from "../../src/backup/restore/choose-point.ts";
import { type RestoreTarget, restoreSet } from "../../src/backup/restore/restore-set.ts";
import { Server } from "../../src/server/server.ts";
import { checkDirectory } from "../../src/store/check/check-directory.ts";
import { openStore } from "../../src/store/open-store.ts";
import type { Store } from "../../src/store/store.ts";
import { type Contents, contentsOf } from "../migration/load/contents.ts";
import { DIRECTORY, StartingNode } from "../migration/load/starting-node.ts";
import { collectionCommands } from "../model/collections-commands.ts";
import { nextCommands, OPERATIONS } from "../model/stream-operations.ts";
import { SimRandom } from "../sim/random.ts";
import { MemoryObjects } from "../support/memory-objects.ts";
import { askEach, RawConnection } from "../support/raw-connection.ts";
import { type DiskImage, TracedFileSystem } from "../support/traced-file-system.ts";
import { xxhash } from "../support/xxhash.ts";
import { seededBytes } from "./archive-fixture.ts";

export const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
export const SET = { history: "original", set: SERVER_SET };
const PIECE_BYTES = 48 * 1024;

/** Yields the commands of all types in three databases, with functions. A transaction comes as one group. */
export function* randomLoad(seed: number, expiryMs: () => number): Generator<string[][], never> {
  const random = new SimRandom(seed);
  const collections = collectionCommands(seed);
  const key = () => `k${random.below(12)}`;
  const value = () => `${random.below(1e9)}`.padEnd(random.magnitude(1, 20_000), "x");
  const database = () => random.pick(["0", "0", "1", "9"]);
  const library = (name: string) =>
    `#!lua name=${name}\nredis.register_function('${name}', function() return ${random.below(1e6)} end)`;
  const others: readonly (() => string[])[] = [
    () => ["SET", key(), value()],
    () => ["MSET", key(), value(), key(), value(), key(), value()],
    () => ["SET", key(), value(), "PXAT", `${expiryMs()}`],
    () => ["APPEND", key(), value()],
    () => ["INCR", "counter"],
    () => ["DEL", key()],
    () => ["MOVE", key(), database()],
    () => (random.chance(0.8) ? ["SELECT", database()] : ["SWAPDB", database(), database()]),
    () => ["FUNCTION", "LOAD", "REPLACE", library(`f${random.below(3)}`)],
  ];
  for (;;) {
    const kind = random.below(10);
    if (kind < 4) yield [collections.next().value];
    else if (kind < 6) yield nextCommands(OPERATIONS);
    else yield [random.pick(others)()];
  }
}

export interface Moment {
  readonly ms: number;
  readonly contents: Contents;
}

export class RestoreScene {
  readonly node = new StartingNode(new Map());
  readonly objects = new MemoryObjects(this.node.clock);
  readonly moments: Moment[] = [];
  readonly archiver: Archiver;
  repository!: Repository;
  store!: Store;
  #server!: Server;
  #connection!: RawConnection;
  readonly #load = randomLoad(SEED, () => this.node.clock.nowMs + 2500);

  constructor() {
    const { fileSystem, clock, parts } = this.node;
    const files = { fileSystem, directory: DIRECTORY, pieceBytes: PIECE_BYTES };
    this.archiver = new Archiver({
      clock,
      logger: parts.logger,
      sender: new Sender({ ...files, xxhash, objects: this.objects, random: seededBytes(SEED) }),
      // Only the test begins a round or a base.
      baseLogBytesMin: Infinity,
      settings: () => ({ intervalMs: 1e9, keepMs: Infinity, logBytesMax: 1e9, bytesPerSecond: 0 }),
    });
  }

  async start(): Promise<this> {
    const { parts, port } = this.node;
    ({ store: this.store } = await openStore({
      ...storeOptions(parts),
      random: seededBytes(SEED)(24),
      backup: this.archiver.hold,
      onCommitted: () => this.#server?.onCommitted(),
    }));
    this.#server = new Server({ ...serverOptions(parts), store: this.store });
    this.#server.listen();
    this.#connection = await RawConnection.open(port);
    this.archiver.start({ ...SET, store: this.store, isStillWriter: async () => true });
    await this.archiver.archiveNow();
    this.repository = await Repository.open({ objects: this.objects, random: seededBytes(2) });
    return this;
  }

  /** Runs commands a second after the last ones, and notes the moment. */
  async step(commands: readonly (readonly string[])[]): Promise<Moment> {
    const { clock } = this.node;
    clock.nowMs += 1000;
    await askEach(this.#connection, commands);
    const moment = { ms: clock.nowMs, contents: await contentsOf(this.#connection) };
    this.moments.push(moment);
    return moment;
  }

  randomStep(count: number): Promise<Moment> {
    return this.step(Array.from({ length: count }, () => this.#load.next().value).flat());
  }

  /** Takes a base that has tables, some time after the last moment. */
  async takeBase(): Promise<void> {
    this.node.clock.nowMs += 100;
    await this.store.archive.flush();
    await this.archiver.takeBase();
  }

  /** Ends the server. The repository stays open. */
  async stop(): Promise<void> {
    this.node.clock.nowMs += 100;
    await this.archiver.archiveNow();
    this.archiver.stop();
    this.#connection.close();
    await this.#server.stop();
    await this.store.close();
  }

  /** Restores into DIRECTORY of `fileSystem`. Returns the notes. */
  async restore(
    wish: RestoreWish,
    fileSystem: TracedFileSystem<unknown>,
    more: Partial<RestoreTarget> = {},
  ) {
    const notes: string[] = [];
    const note = (text: string) => void notes.push(text);
    const point = await choosePoint(this.repository, SET, wish, note);
    await restoreSet(this.repository, point, { fileSystem, directory: DIRECTORY, note, ...more });
    return notes;
  }
}

export function diskOf(image: DiskImage = new Map()): TracedFileSystem<undefined> {
  return new TracedFileSystem(image, () => undefined);
}

/** Returns what `dkv check` finds, and what a server has that starts on the directory at `ms`. */
export async function inspect(disk: TracedFileSystem<unknown>, ms: number) {
  const image = disk.image();
  const fileSystem = diskOf(image);
  const { exists } = fileSystem;
  fileSystem.exists = (path) => path === DIRECTORY || exists.call(fileSystem, path);
  const list = fileSystem.list.bind(fileSystem);
  fileSystem.list = (path) => [...list(path), ...(path === DIRECTORY ? ["tables", "wal"] : [])];
  const { damage, notes } = checkDirectory({ fileSystem, directory: DIRECTORY, onProgress() {} });
  const node = new StartingNode(image);
  node.clock.nowMs = ms;
  return { findings: [...damage, ...notes], contents: await node.contents() };
}
