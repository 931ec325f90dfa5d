/**
 * A level in pieces: lists of neighbouring tables, which the levels before and after an edit share.
 *
 *     before   [ a ][ b ][ c ][ d ]
 *     after    [ a ][ b'][ c ][ d ]
 *
 * Levels and pieces never change. So a sum or a selection is computed once for a piece, and after an edit only the tables of the
 * new pieces are read. The level itself stays a plain array, of which an edit copies the pointers.
 */
const PIECE_TABLES_MAX = 128;

type List<T> = readonly T[];

const known = new WeakMap<List<unknown>, List<List<unknown>>>();

/** No piece is empty. */
export function piecesOf<T>(level: List<T>): List<List<T>> {
  let pieces = known.get(level) as List<List<T>> | undefined;
  if (pieces === undefined) {
    pieces = divide(level);
    known.set(level, pieces);
  }
  return pieces;
}

function divide<T>(tables: List<T>): List<T>[] {
  const length = Math.ceil(tables.length / PIECE_TABLES_MAX);
  const startOf = (at: number) => Math.floor((at * tables.length) / length);
  return Array.from({ length }, (_, at) => tables.slice(startOf(at), startOf(at + 1)));
}

/** As flat(), but copies whole lists at once. */
export function joined<T>(lists: List<List<T>>): T[] {
  return ([] as T[]).concat(...lists);
}

/** Returns the level with the tables of `lists`. Lists of a fitting length become its pieces. */
export function levelOfPieces<T>(lists: List<List<T>>): List<T> {
  const pieces: List<T>[] = [];
  for (const list of lists) {
    if (list.length === 0) continue;
    if (list.length > PIECE_TABLES_MAX) pieces.push(...divide(list));
    else if (list.length + (pieces.at(-1)?.length ?? Infinity) > PIECE_TABLES_MAX)
      pieces.push(list);
    else pieces.push(pieces.pop()!.concat(list));
  }
  const level = joined(pieces);
  known.set(level, pieces);
  return level;
}

/** Returns the tables of `level` that `other` lacks. */
export function tablesNotIn<T>(level: List<T>, other: List<T>): T[] {
  if (level === other) return [];
  const [mine, theirs] = [new Set(piecesOf(level)), new Set(piecesOf(other))];
  const shared = new Set(joined([...theirs.difference(mine)]));
  return joined([...mine.difference(theirs)]).filter((table) => !shared.has(table));
}

/** A value that follows from the tables of a level. It is kept for each piece, and for the level. */
export class LevelSummary<T, Value> {
  readonly #compute: (piece: List<T>) => Value;
  readonly #combine: (values: Value[]) => Value;
  #values = new WeakMap<List<T>, Value>();
  #condition: unknown = undefined;

  constructor(compute: (piece: List<T>) => Value, combine: (values: Value[]) => Value) {
    this.#compute = compute;
    this.#combine = combine;
  }

  /** `condition` stands for all else that the value depends on. If it is not that of the last call, all tables are read again. */
  of(level: List<T>, condition?: unknown): Value {
    if (condition !== this.#condition) this.#values = new WeakMap();
    this.#condition = condition;
    return cached(this.#values, level, () =>
      this.#combine(piecesOf(level).map((piece) => cached(this.#values, piece, this.#compute))),
    );
  }

  /** Has the values of these levels and pieces computed again. */
  forget(lists: Iterable<List<T>>): void {
    for (const list of lists) this.#values.delete(list);
  }
}

export function cached<Key extends object, Value>(
  values: WeakMap<Key, Value>,
  key: Key,
  compute: (key: Key) => Value,
): Value {
  let value = values.get(key);
  if (value === undefined) {
    value = compute(key);
    values.set(key, value);
  }
  return value;
}

export function levelSum<T>(sizeOf: (table: T) => number): LevelSummary<T, number> {
  const add = (sizes: number[]) => sizes.reduce((sum, size) => sum + size, 0);
  return new LevelSummary((piece) => add(piece.map(sizeOf)), add);
}

export function levelSelection<T>(isChosen: (table: T) => boolean): LevelSummary<T, List<T>> {
  return new LevelSummary<T, List<T>>((piece) => piece.filter(isChosen), joined);
}
