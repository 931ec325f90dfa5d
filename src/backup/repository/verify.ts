/**
 * Looks for damage in a repository, and names each object that is changed, swapped or missing. Only removeDamagedPieces() writes.
 *
 *     quick    lists, and reads only bases and other small objects: are all pieces and frames there that a base needs?
 *     full     also reads every object, and compares the frames that bases and overlapping log objects have in common
 *
 * Writers and prunes may run beside it. An object that goes between the listing and the read is no damage by itself, and a line
 * is checked again if one of its bases has gone meanwhile.
 */
import { freeBuffer } from "../../base/memory/slab-pool.ts";
import { frameChecksumAt, readFrame } from "../../wal/frame.ts";
import { isMissingObject, type ListedObject } from "../objects/object-store.ts";
import { storedPieces } from "./base-upload.ts";
import { type LineCatalog, missingFrames, readLineCatalog, runAfter } from "./catalog.ts";
import { piecesOf } from "./documents.ts";
import { checkEnvelope, DamagedObjectError, MISSING } from "./format.ts";
import { eachArchivedFrame } from "./frames.ts";
import {
  baseName,
  HISTORIES,
  isId,
  type LineRef,
  type LogEntry,
  layoutsPrefix,
  logName,
  logNamesFrom,
  ownerOfName,
  PIECE_ID,
  parseBaseName,
  parseLogName,
  parseSeenName,
  parseTimedName,
  partName,
  pieceName,
  prefixIn,
} from "./names.ts";
import { ignoreDamage, listObjects, type Repository } from "./repository.ts";
import { sideBySide } from "./side-by-side.ts";

const ATTEMPTS_MAX = 3;
/** Each read holds a piece about three times. */
const READS_MAX = 4;

export interface VerifyOptions {
  readonly isQuick?: boolean;
  /** Called after each object that a full check has read. It may throw to stop. */
  onRead?(object: ListedObject): void;
}

/** The problems so far, one for each object. */
class Problems {
  readonly #byObject = new Map<string, DamagedObjectError>();

  get all(): DamagedObjectError[] {
    return [...this.#byObject.values()];
  }

  add(problem: DamagedObjectError): void {
    if (!this.#byObject.has(problem.object)) this.#byObject.set(problem.object, problem);
  }

  /** Notes the damage that a read finds, and returns undefined then. */
  async note<T>(reading: Promise<T>, mayBeMissing = false): Promise<T | undefined> {
    try {
      return await reading;
    } catch (error) {
      if (!(error instanceof DamagedObjectError)) throw error;
      if (!(mayBeMissing && error.isMissing)) this.add(error);
      return undefined;
    }
  }
}

/** The writer's check, by listing: the newest base of a line and all frames after it. */
export async function verifyLine(
  repository: Repository,
  line: LineRef,
): Promise<DamagedObjectError[]> {
  const problems = new Problems();
  await problems.note(repository.checkOwnObject());
  await problems.note(repository.history(line.history));
  const newest = (await repository.bases(line)).at(-1);
  return [...problems.all, ...(await checkLine(repository, line, newest?.index ?? 0))];
}

/** Checks all sets, lines and bases of a history. */
export async function verifyHistory(
  repository: Repository,
  history: string,
  options: VerifyOptions = {},
): Promise<DamagedObjectError[]> {
  const problems = new Problems();
  const lines = await linesOf(repository, history);
  const hasBase = (await repository.bases({ history })).length > 0;
  const layouts = await repository.layouts(history);
  const stored = await problems.note(repository.history(history));
  if (hasBase && layouts.length === 0 && stored?.isCluster === true)
    problems.add(new DamagedObjectError(`${layoutsPrefix(history)}*`, MISSING));
  if (options.isQuick !== true) await readAll(repository, history, problems, options);
  for (const line of lines)
    for (const problem of await checkLine(repository, line, 0)) problems.add(problem);
  return problems.all;
}

/** Checks the checksum and the name of each object, which needs no key. It cannot tell of missing objects. */
export async function verifyEnvelopes(
  objects: Repository["objects"],
  options: VerifyOptions,
): Promise<DamagedObjectError[]> {
  const problems = new Problems();
  const check = async (name: string) => checkEnvelope(name, await objects.get(name));
  await sideBySide(listObjects(objects, ""), READS_MAX, async (object) => {
    if (!hasEnvelope(object.name)) return;
    await problems.note(check(object.name)).catch((error: unknown) => {
      if (!isMissingObject(error)) throw error;
    });
    options.onRead?.(object);
  });
  return problems.all;
}

/** Deletes the pieces among `problems` that a second read finds damaged, too, so that no new base shares them. Returns their number. */
export async function removeDamagedPieces(
  repository: Repository,
  problems: readonly DamagedObjectError[],
): Promise<number> {
  let count = 0;
  for (const { object, isMissing } of problems) {
    const piece = pieceOfName(object);
    if (piece === undefined || isMissing) continue;
    if ((await repository.readPiece(piece, piece).catch(ignoreDamage)) !== undefined) continue;
    await repository.objects.delete(object);
    count++;
  }
  return count;
}

/** Returns false for REPOSITORY, and for files that others have put beside the objects. */
export function hasEnvelope(name: string): boolean {
  if (name.startsWith(HISTORIES)) return isId(name.slice(HISTORIES.length));
  const parsed = ownerOfName(name) ?? parseBaseName(name) ?? parseSeenName(name);
  return (parsed ?? parseTimedName(name) ?? pieceOfName(name)) !== undefined;
}

function pieceOfName(name: string) {
  const [history = "", folder, set = "", id = "", ...rest] = name.split("/");
  const isPiece = folder === "pieces" && isId(set) && PIECE_ID.test(id) && rest.length === 0;
  return isPiece ? { history, set, id } : undefined;
}

/** Includes the lines of which only `seen` is left. */
async function linesOf(repository: Repository, history: string): Promise<LineRef[]> {
  const lines: LineRef[] = [];
  for (const folder of ["bases", "log"] as const)
    for (const set of await repository.objects.listFolders(prefixIn(folder, { history })))
      if (isId(set) && !lines.some((line) => line.set === set))
        lines.push(...(await repository.lines({ history, set })));
  for await (const { name } of repository.list(prefixIn("seen", { history }))) {
    const seen = parseSeenName(name);
    if (seen !== undefined && !lines.some((line) => Bun.deepEquals(line, seen))) lines.push(seen);
  }
  return lines;
}

async function checkLine(
  repository: Repository,
  line: LineRef,
  fromIndex: number,
): Promise<DamagedObjectError[]> {
  for (let attempt = 1; ; attempt++) {
    const problems = new Problems();
    const catalog = await readLineCatalog(repository, line, { fromIndex });
    const seen = await problems.note(repository.seen(line));
    if (seen !== undefined) checkNewestBase(catalog, problems);
    await checkBases(repository, catalog, problems);
    await checkRuns(repository, catalog, problems);
    await checkMarked(repository, catalog, problems);
    if (problems.all.length === 0 || attempt === ATTEMPTS_MAX) return problems.all;
    const names = new Set((await repository.bases(line)).map(baseName));
    if (catalog.bases.every((base) => names.has(baseName(base)))) return problems.all;
  }
}

function checkNewestBase(catalog: LineCatalog, problems: Problems): void {
  const wanted = catalog.seen?.baseIndex;
  if (wanted === undefined || catalog.bases.some(({ index }) => index >= wanted)) return;
  problems.add(
    new DamagedObjectError(`${prefixIn("bases", catalog)}* at frame ${wanted}`, MISSING),
  );
}

async function checkBases(repository: Repository, catalog: LineCatalog, problems: Problems) {
  const stored = await storedPieces(repository, catalog);
  for (const base of catalog.bases) {
    const content = await problems.note(repository.readBaseObject(base));
    for (const { id } of piecesOf(content ?? { tables: [] }))
      if (!stored.has(id)) problems.add(new DamagedObjectError(pieceName(base, id), MISSING));
  }
}

/** Looks for holes from the oldest base to the last frame that the log or `seen` has. A hole that prune has made is no damage. */
async function checkRuns(repository: Repository, catalog: LineCatalog, problems: Problems) {
  const { bases, runs, seen } = catalog;
  const oldest = bases[0];
  if (oldest === undefined) return;
  const ends = new Set(bases.map((base) => runAfter(base, runs)?.last ?? base.index));
  for (const { last } of runs) if (last > oldest.index) ends.add(last);
  for (const end of [...ends].sort((left, right) => left - right)) {
    // A base within a hole says nothing new.
    if (end > oldest.index && !runs.some(({ first, last }) => first <= end + 1 && end <= last))
      continue;
    const next = runs.find(({ last }) => last > end);
    if (next === undefined && (seen?.index ?? 0) <= end) continue;
    const first = next?.first ?? seen!.index + 1;
    if (
      !(await repository.holes(catalog)).some(
        ({ after, before }) => after <= end && end + 1 < first && first <= before,
      )
    )
      problems.add(missingFrames(catalog, end + 1, next?.first));
  }
}

/** Looks for the flushes, steps and parts that the names of log objects promise. */
async function checkMarked(
  repository: Repository,
  catalog: LineCatalog,
  problems: Problems,
): Promise<void> {
  const { marked, bases } = catalog;
  const needed = marked.filter(({ last }) => last >= (bases[0]?.index ?? Infinity));
  if (needed.length === 0) return;
  const wanted = new Set(needed.flatMap(namesPromisedBy));
  for (const folder of ["flushes", "moves", "parts"] as const) {
    const from = logNamesFrom(catalog, needed[0]!.last, folder);
    for await (const { name } of repository.list(prefixIn(folder, catalog), from))
      wanted.delete(name);
  }
  for (const name of wanted) problems.add(new DamagedObjectError(name, MISSING));
}

function namesPromisedBy(entry: LogEntry): string[] {
  return [
    ...(entry.hasFlushes ? [logName(entry, "flushes")] : []),
    ...(entry.hasMoves ? [logName(entry, "moves")] : []),
    ...Array.from({ length: entry.parts }, (_, number) => partName(entry, number)),
  ];
}

async function readAll(
  repository: Repository,
  history: string,
  problems: Problems,
  options: VerifyOptions,
): Promise<void> {
  const reader = new ObjectReader(repository);
  await sideBySide(repository.list(`${history}/`), READS_MAX, async (object) => {
    if (!hasEnvelope(object.name)) return;
    await problems.note(reader.read(object.name), true);
    options.onRead?.(object);
  });
}

/** Reads an object as its kind is read in a restore. */
class ObjectReader {
  readonly #repository: Repository;
  /** The links of the line that is being read. */
  #links: { prefix: string; byIndex: Promise<Map<number, string>> } | undefined = undefined;

  constructor(repository: Repository) {
    this.#repository = repository;
  }

  read(name: string): Promise<unknown> {
    const repository = this.#repository;
    const folder = name.split("/")[1];
    const piece = pieceOfName(name);
    if (piece !== undefined) return repository.readPiece(piece, piece).then(freeBuffer);
    const base = parseBaseName(name);
    if (base !== undefined) return repository.readBase(base);
    const layout = parseTimedName(name);
    if (layout !== undefined && folder === "layouts") return repository.readLayout(layout);
    const entry = parseLogName(name);
    if (entry === undefined) return repository.read(name);
    if (folder === "log") return this.#readLog(entry);
    return folder === "flushes" ? repository.readFlushes(entry) : repository.readMoves(entry);
  }

  async #readLog(entry: LogEntry): Promise<void> {
    const prefix = prefixIn("log", entry);
    if (this.#links?.prefix !== prefix) this.#links = { prefix, byIndex: this.#linksOf(entry) };
    const links = await this.#links.byIndex;
    const frames = await this.#repository.readLog(entry);
    eachArchivedFrame(frames, (start) => {
      const { index } = readFrame(frames, start);
      const link = links.get(index);
      if (link !== undefined && link !== this.#repository.linkOf(frameChecksumAt(frames, start)))
        throw new DamagedObjectError(
          logName(entry),
          `has another frame ${index} than the rest of its line: two servers may write from copies of one directory`,
        );
    });
    freeBuffer(frames.bytes);
  }

  /** Returns the links of the frames where a base is, or where an object ends within another. Frames chain, so that is enough. */
  async #linksOf({ history, set, line }: LineRef): Promise<Map<number, string>> {
    const ref = { history, set, line };
    const links = new Map<number, string>();
    let before: LogEntry | undefined;
    for await (const entry of this.#repository.logEntries(ref)) {
      if (before !== undefined && entry.first <= before.last) links.set(before.last, before.link);
      before = entry;
    }
    for (const { index, link } of await this.#repository.bases(ref)) links.set(index, link);
    return links;
  }
}
