/**
 * Keeps the lists of a field at a useful length, one list at a time (after SPFresh: Xu and others, SOSP 2023).
 *
 *     long list ─► sample it ─► 2-means: two heirs ─┬─► close it ─► move each entry to the nearest ─► drop it ─► heirs attract
 *     short list ───────────────────────────────────┘               of the lists around                          border vectors
 *
 * The header says which list is closed, so the next writer continues. The state in memory is only advice: any centres are valid, and
 * a vector may be in any list. Each step checks that advice against the parts, so an aborted unit needs no undo here.
 */
import { Estimator } from "./codes.ts";
import { type FieldParts, linked } from "./field-parts.ts";
import { ROWS_BYTES_MAX } from "./kernels.ts";
import { idsOf } from "./list-pages.ts";
import { distanceOf, type Point, PointRows } from "./points.ts";
import type { ListsHeader, VectorLists } from "./vector-lists.ts";

const SAMPLE_POINTS_MAX = 512;
/** One step moves at most so many entries of a closed list. */
const MOVES_MAX = 64;
/** Entries of a closed list choose among its heirs and so many lists around it. All these centres fit ROWS_BYTES_MAX. */
const TARGET_COUNT = 32;
/** An heir attracts vectors from so many lists. */
const NEIGHBOUR_COUNT = 16;

interface Sample {
  readonly list: number;
  readonly points: Point[];
  readonly pointsMax: number;
  /** One entry in so many is taken. */
  readonly stride: number;
  nextPage: number;
}

/** A list next to an heir. */
interface Border {
  readonly heir: number;
  readonly list: number;
  /** The list's documents that may be nearer to the heir, by their codes; undefined before they are looked for. */
  documents?: number[];
}

export class ListSweep {
  readonly #parts: FieldParts;
  readonly #lists: VectorLists;
  readonly #pointOf: (document: number) => Point;
  readonly #sampledMax: number;
  #sample: Sample | undefined = undefined;
  #borders: Border[] = [];

  /** A sample is drawn from about the last `sampledMax` entries of a list. */
  constructor(
    parts: FieldParts,
    lists: VectorLists,
    pointOf: (document: number) => Point,
    sampledMax = Number.POSITIVE_INFINITY,
  ) {
    this.#parts = parts;
    this.#lists = lists;
    this.#pointOf = pointOf;
    this.#sampledMax = sampledMax;
  }

  get isSampling(): boolean {
    return this.#sample !== undefined;
  }

  /** Returns false if there was nothing to do. */
  step(): boolean {
    this.#parts.beginStep();
    const header = this.#lists.readHeader();
    if (header.closed !== 0) this.#drain(header);
    else if (this.#borders.length > 0) this.#reassign();
    else if (header.due.length > 0) this.#review(header.due[0]!, header.due.slice(1));
    else return false;
    return true;
  }

  #review(list: number, due: readonly number[]): void {
    const lists = this.#lists;
    if (lists.isLong(list)) {
      this.#split(list, due);
      return;
    }
    const isJoined = lists.isShort(list) && lists.countLists() > 1;
    lists.writeHeader({ closed: isJoined ? list : 0, heirs: [], due });
    this.#sample = undefined;
  }

  #split(list: number, due: readonly number[]): void {
    const lists = this.#lists;
    if (this.#sample?.list !== list) this.#sample = this.#beginSample(list);
    if (this.#sample.nextPage !== 0) {
      this.#extendSample(this.#sample);
      return;
    }
    const rows = new PointRows(this.#sample.points);
    if (lists.countLists() === 1) lists.centreDirectory(rows.mean(), list);
    const length = lists.pages.lengthOf(list);
    const heirs = rows.twoMeans().map((centre) => lists.createList(centre, length));
    lists.writeHeader({ closed: list, heirs, due });
    this.#sample = undefined;
  }

  #beginSample(list: number): Sample {
    const { pages } = this.#lists;
    const { lastPage, centre } = linked(pages.head(list));
    const pointsMax = Math.min(SAMPLE_POINTS_MAX, Math.floor(ROWS_BYTES_MAX / centre.length));
    const sampledCount = Math.min(pages.lengthOf(list), this.#sampledMax);
    const stride = Math.max(1, Math.round(sampledCount / pointsMax));
    const [document] = idsOf(linked(pages.page(lastPage)));
    return { list, points: [this.#pointOf(document!)], pointsMax, stride, nextPage: lastPage };
  }

  #extendSample(sample: Sample): void {
    const { points, pointsMax, stride } = sample;
    while (sample.nextPage !== 0 && !this.#parts.isStepOver) {
      const next = this.#lists.pages.page(sample.nextPage);
      const page =
        next?.list === sample.list ? next : linked(this.#lists.pages.lastPage(sample.list));
      const documents = idsOf(page).filter((_, index) => (page.end - index) % stride === 0);
      points.push(...documents.slice(0, pointsMax - points.length).map(this.#pointOf));
      sample.nextPage = points.length < pointsMax ? page.previous : 0;
    }
  }

  /** Moves entries from the end of the closed list. */
  #drain(header: ListsHeader): void {
    const lists = this.#lists;
    const { closed, heirs } = header;
    const page = lists.pages.lastPage(closed);
    if (page === undefined) {
      this.#drop(header);
      return;
    }
    const documents = idsOf(page).slice(-MOVES_MAX);
    const targets = [
      ...heirs,
      ...lists.nearest(lists.centreOf(closed), TARGET_COUNT, [closed, ...heirs]),
    ];
    const centres = new PointRows(targets.map((list) => lists.centreOf(list)));
    // Reads of vectors are the likeliest to be interrupted, so they come before the first write.
    for (const [index, point] of documents.map(this.#pointOf).entries())
      this.#move(targets[centres.nearestTo(point)]!, documents[index]!, point);
    lists.pages.shorten(page, documents.length);
  }

  #drop({ closed, heirs, due }: ListsHeader): void {
    const lists = this.#lists;
    lists.dropList(closed);
    lists.writeHeader({ closed: 0, heirs: [], due: due.filter((list) => list !== closed) });
    for (const heir of heirs) lists.endSplit(heir);
    this.#borders = heirs.flatMap((heir) =>
      lists.nearest(lists.centreOf(heir), NEIGHBOUR_COUNT, heirs).map((list) => ({ heir, list })),
    );
  }

  #reassign(): void {
    const { pages } = this.#lists;
    while (this.#borders.length > 0 && !this.#parts.isStepOver) {
      const border = this.#borders.at(-1)!;
      // Another writer may have dropped a list meanwhile.
      const isValid =
        pages.head(border.heir) !== undefined && pages.head(border.list) !== undefined;
      if (!isValid || this.#attract(border)) this.#borders.pop();
    }
  }

  /** Moves vectors that are nearer to the heir than to their own centre. Returns true if none is left. */
  #attract(border: Border): boolean {
    const lists = this.#lists;
    const own = lists.centreOf(border.list);
    const other = lists.centreOf(border.heir);
    border.documents ??= this.#findNearer(border.list, other);
    const { documents } = border;
    for (; documents.length > 0 && !this.#parts.isStepOver; documents.pop()) {
      const document = documents.at(-1)!;
      if (lists.pages.page(lists.placeOf(document))?.list !== border.list) continue;
      const point = this.#pointOf(document);
      if (distanceOf("L2", point, other) >= distanceOf("L2", point, own)) continue;
      lists.detach(document);
      this.#move(border.heir, document, point);
    }
    if (lists.pages.lengthOf(border.list) === 0) lists.noteDue(border.list);
    return documents.length === 0;
  }

  #findNearer(list: number, other: Point): number[] {
    const { pages, cache, lengthMax } = this.#lists;
    // The split of a long list will move all its vectors.
    if (pages.lengthOf(list) > lengthMax) return [];
    const estimator = new Estimator(other, {
      metric: "L2",
      deviations: 1,
      isRelative: true,
    });
    const head = linked(cache.head(list));
    estimator.aim(head.at);
    const documents: number[] = [];
    for (let page = cache.lastPage(head); page !== undefined; page = cache.pageBefore(page))
      estimator.scan(page, 0, (change, document) => change < 0 && documents.push(document));
    return documents;
  }

  #move(list: number, document: number, point: Point): void {
    this.#lists.journal.note(document);
    this.#lists.append(list, document, point);
  }
}
