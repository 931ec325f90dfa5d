/**
 * Places in sorted sets (https://redis.io/docs/latest/commands/?group=geo): GEOADD, GEOPOS, GEODIST, GEOHASH, GEOSEARCH and the
 * older GEORADIUS family.
 */

import {
  distanceOf,
  distanceWithin,
  LATITUDE_MAX,
  LONGITUDE_MAX,
  longitudeReach,
  nameOf,
  type Outline,
  type Place,
  placeOf,
  type Shape,
  scoreOf,
  scoresAround,
} from "../../base/geohash.ts";
import { countWork } from "../../base/progress.ts";
import { formatShortest } from "../../base/text/double.ts";
import { integerArgument, isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import type { SortedSet } from "../../store/types/collections/sorted-set.ts";
import {
  collectionKeysFit,
  doubleArgument,
  NOT_A_FLOAT,
  reselect,
} from "../shared/collection-arguments.ts";
import { polygonOf } from "./polygon.ts";
import { addMembers, addOptions, selectMember, sortedSetOf } from "./sorted-sets.ts";

const UNITS: Readonly<Record<string, number>> = { m: 1, km: 1000, ft: 0.3048, mi: 1609.34 };
const NO_UNIT = "ERR unsupported unit provided. please use M, KM, FT, MI";
const NO_MEMBER = "ERR could not decode requested zset member";
const NEGATIVE_RADIUS = "ERR radius cannot be negative";
const NEGATIVE_BOX = "ERR height or width cannot be negative";
const NO_COUNT = "ERR COUNT must be > 0";

/** The error for a wrong argument. A class of its own, since functions here return it in place of what they read. */
class Problem {
  readonly error: string;

  constructor(error: string) {
    this.error = error;
  }
}

const unitArgument = ({ request }: CommandContext, index: number): number | Problem =>
  UNITS[Object.keys(UNITS).find((name) => isWord(request, index, name)) ?? ""] ??
  new Problem(NO_UNIT);

const placeArgument = (context: CommandContext, index: number): Place | Problem => {
  const [longitude, latitude] = [
    doubleArgument(context, index),
    doubleArgument(context, index + 1),
  ];
  if (longitude === undefined || latitude === undefined) return new Problem(NOT_A_FLOAT);
  if (Math.abs(longitude) <= LONGITUDE_MAX && Math.abs(latitude) <= LATITUDE_MAX)
    return { longitude, latitude };
  const shown = `${formatFixed(longitude)},${formatFixed(latitude)}`;
  return new Problem(`ERR invalid longitude,latitude pair ${shown}`);
};

const geoadd = (context: CommandContext): void => {
  const { request, reply } = context;
  const { options, first } = addOptions(context, ["nx", "xx", "ch"]);
  const words = request.count - first;
  let problem: Problem | undefined;
  if (words === 0 || words % 3 !== 0 || (options.nx && options.xx))
    problem = new Problem(SYNTAX_ERROR);
  const scores: number[] = [];
  const members: number[] = [];
  for (let index = first; index < request.count && problem === undefined; index += 3) {
    const place = placeArgument(context, index);
    if (place instanceof Problem) problem = place;
    else {
      scores.push(scoreOf(place));
      members.push(index + 2);
    }
  }
  if (problem !== undefined) reply.error(problem.error);
  else addMembers(context, options, members, scores);
};

/** Formats as printf's %f. toFixed() uses an exponent from 1e21 on. */
const formatFixed = (value: number): string => {
  if (!Number.isFinite(value)) return value > 0 ? "inf" : "-inf";
  if (Object.is(value, -0)) return "-0.000000";
  return Math.abs(value) < 1e21 ? value.toFixed(6) : `${BigInt(value)}.000000`;
};

/** Formats a coordinate with up to 17 digits behind the point, without zeros at the end. */
const formatCoordinate = (value: number): string => {
  const text = value.toFixed(17);
  return text.includes(".") ? text.replace(/\.?0+$/, "") : text;
};

const replyPlace = ({ server, reply }: CommandContext, { longitude, latitude }: Place): void => {
  const format = server.config.isRedis74 ? formatShortest : formatCoordinate;
  reply.array(2);
  reply.double(format(longitude));
  reply.double(format(latitude));
};

const geopos = (context: CommandContext): void => {
  const set = sortedSetOf(context);
  if (set === undefined) return;
  const { request, reply } = context;
  reply.array(request.count - 2);
  for (let index = 2; index < request.count; index++) {
    if (selectMember(context, set, index)) replyPlace(context, placeOf(set.score));
    else reply.nullArray();
  }
};

const geohash = (context: CommandContext): void => {
  const set = sortedSetOf(context);
  if (set === undefined) return;
  const { request, reply } = context;
  reply.array(request.count - 2);
  for (let index = 2; index < request.count; index++) {
    if (selectMember(context, set, index)) reply.bulkString(nameOf(set.score));
    else reply.nullBulk();
  }
};

const geodist = (context: CommandContext): void => {
  const { request, reply } = context;
  const unit = request.count === 5 ? unitArgument(context, 4) : 1;
  if (request.count > 5 || unit instanceof Problem) {
    reply.error(unit instanceof Problem && request.count === 5 ? unit.error : SYNTAX_ERROR);
    return;
  }
  const set = sortedSetOf(context);
  if (set === undefined) return;
  const places: Place[] = [];
  for (const index of [2, 3])
    if (selectMember(context, set, index)) places.push(placeOf(set.score));
  if (places.length < 2) reply.nullBulk();
  else reply.bulkString((distanceOf(places[0]!, places[1]!) / unit).toFixed(4));
};

/** A radius, or width and height, in meters. */
interface Size {
  readonly radius?: number;
  readonly width?: number;
  readonly height?: number;
  readonly outline?: Outline;
  /** Length in meters of the unit that the request uses. */
  readonly unit: number;
}

interface Search {
  size: Size | undefined;
  center: Place | undefined;
  isFromMember: boolean;
  withDistance: boolean;
  withHash: boolean;
  withPlace: boolean;
  count: number;
  isAny: boolean;
  order: "none" | "ascending" | "descending";
  /** Index of the argument that names the key to store to; 0: none. */
  target: number;
  storesDistance: boolean;
}

/** Each member near a polygon is compared with all its edges. */
const CORNERS_MAX = 10_000;
/** Memory for one Found. */
const FOUND_BYTES = 64;
/** A search for the nearest members drops the others whenever it has found so many more. */
const SURPLUS_MIN = 4096;

/** So many members are sorted faster by insertion. */
const INSERTED_MAX = 32;

interface Found {
  readonly rank: number;
  readonly distance: number;
}

/** The arguments of one command of the GEOSEARCH and GEORADIUS families. */
interface SearchForm {
  /** Index of the key to search. */
  readonly source: number;
  /** Index of the key to store to; 0: an option names it, or nothing is stored. */
  readonly target: number;
  /** Index of the first option. */
  readonly options: number;
  /** Set for GEORADIUS and its relatives, which have center and radius before the options. */
  readonly center?: "place" | "member";
  readonly mayStore: boolean;
}

/** Returns the place of the member that argument `index` names. */
const memberPlace = (context: CommandContext, set: SortedSet, index: number): Place | Problem =>
  selectMember(context, set, index) ? placeOf(set.score) : new Problem(NO_MEMBER);

const radiusArguments = (context: CommandContext, index: number): Size | Problem => {
  const radius = doubleArgument(context, index);
  if (radius === undefined) return new Problem("ERR need numeric radius");
  if (radius < 0) return new Problem(NEGATIVE_RADIUS);
  const unit = unitArgument(context, index + 1);
  return unit instanceof Problem ? unit : { radius: radius * unit, unit };
};

const boxArguments = (context: CommandContext, index: number): Size | Problem => {
  const width = doubleArgument(context, index);
  if (width === undefined) return new Problem("ERR need numeric width");
  const height = doubleArgument(context, index + 1);
  if (height === undefined) return new Problem("ERR need numeric height");
  if (width < 0 || height < 0) return new Problem(NEGATIVE_BOX);
  const unit = unitArgument(context, index + 2);
  return unit instanceof Problem ? unit : { width: width * unit, height: height * unit, unit };
};

/** Reads an option that has no value. Returns whether the argument at `index` is one. */
const readFlag = ({ request }: CommandContext, search: Search, index: number): boolean => {
  if (isWord(request, index, "withdist")) search.withDistance = true;
  else if (isWord(request, index, "withhash")) search.withHash = true;
  else if (isWord(request, index, "withcoord")) search.withPlace = true;
  else if (isWord(request, index, "any")) search.isAny = true;
  else if (isWord(request, index, "asc")) search.order = "ascending";
  else if (isWord(request, index, "desc")) search.order = "descending";
  else return false;
  return true;
};

const readCount = (
  { request }: CommandContext,
  search: Search,
  index: number,
): number | Problem => {
  search.count = integerArgument(request, index + 1);
  if (Number.isNaN(search.count)) return new Problem("ERR value is not an integer or out of range");
  return search.count > 0 ? index + 2 : new Problem(NO_COUNT);
};

/** Reads STORE or STOREDIST. GEORADIUS names the key behind it; GEOSEARCHSTORE has only STOREDIST, without a key. */
const readStore = (
  { request }: CommandContext,
  form: SearchForm,
  search: Search,
  index: number,
): number | Problem => {
  search.storesDistance = isWord(request, index, "storedist");
  if (form.center === undefined)
    return search.storesDistance ? index + 1 : new Problem(SYNTAX_ERROR);
  search.target = index + 1;
  return search.target < request.count ? index + 2 : new Problem(SYNTAX_ERROR);
};

/** Takes the center of GEOSEARCH. Returns `next`, the index behind it. */
const takeCenter = (search: Search, place: Place | Problem, next: number): number | Problem => {
  if (place instanceof Problem) return place;
  search.center = place;
  return next;
};

/** Takes the size of GEOSEARCH's shape. Returns `next`, the index behind it. */
const takeSize = (search: Search, size: Size | Problem, next: number): number | Problem => {
  if (size instanceof Problem) return size;
  search.size = size;
  return next;
};

/** Reads BYPOLYGON at `index`, which gives both center and size. Returns the index behind it. */
const readPolygon = (context: CommandContext, search: Search, index: number): number | Problem => {
  if (search.center !== undefined || search.size !== undefined) return new Problem(SYNTAX_ERROR);
  const count = integerArgument(context.request, index + 1);
  if (Number.isNaN(count)) return new Problem("ERR invalid number of vertices");
  const end = index + 2 + 2 * count;
  if (count < 3 || end > context.request.count)
    return new Problem("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
  if (count > CORNERS_MAX) return new Problem(`ERR a polygon has at most ${CORNERS_MAX} vertices`);
  const corners: Place[] = [];
  for (let at = index + 2; at < end; at += 2) {
    const corner = placeArgument(context, at);
    if (corner instanceof Problem) return corner;
    corners.push(corner);
  }
  const { center, ...size } = polygonOf(corners);
  search.center = center;
  search.size = { ...size, unit: 1 };
  return end;
};

/** Reads the option at `index` into `search`. Returns the index behind it. */
const readOption = (
  context: CommandContext,
  form: SearchForm,
  search: Search,
  set: SortedSet,
  index: number,
): number | Problem => {
  const { request } = context;
  const isOption = (name: string, values: number) =>
    index + values < request.count && isWord(request, index, name);
  if (readFlag(context, search, index)) return index + 1;
  if (isOption("count", 1)) return readCount(context, search, index);
  if (form.mayStore && (isOption("store", 0) || isOption("storedist", 0)))
    return readStore(context, form, search, index);
  if (form.center !== undefined || search.size?.outline !== undefined)
    return new Problem(SYNTAX_ERROR);
  if (isOption("bypolygon", 2)) return readPolygon(context, search, index);
  // An option may be repeated, and the last one counts. The two kinds of center exclude each other, as do the two shapes.
  if (isOption("frommember", 1) && (search.center === undefined || search.isFromMember)) {
    search.isFromMember = true;
    // If the key does not exist, the reply is empty, whatever the member.
    const place = set.exists ? memberPlace(context, set, index + 1) : { longitude: 0, latitude: 0 };
    return takeCenter(search, place, index + 2);
  }
  if (isOption("fromlonlat", 2) && !search.isFromMember)
    return takeCenter(search, placeArgument(context, index + 1), index + 3);
  if (isOption("byradius", 2) && search.size?.width === undefined)
    return takeSize(search, radiusArguments(context, index + 1), index + 3);
  if (isOption("bybox", 3) && search.size?.radius === undefined)
    return takeSize(search, boxArguments(context, index + 1), index + 4);
  return new Problem(SYNTAX_ERROR);
};

/** Reads the center and radius of GEORADIUS and GEORADIUSBYMEMBER, which come before the options. */
const readFixed = (
  context: CommandContext,
  form: SearchForm,
  search: Search,
  set: SortedSet,
): Problem | undefined => {
  if (form.center === undefined) return undefined;
  const isMember = form.center === "member";
  // As in Redis, the radius is not checked if the key does not exist.
  if (isMember && !set.exists) return undefined;
  const origin = isMember ? memberPlace(context, set, 2) : placeArgument(context, 2);
  if (origin instanceof Problem) return origin;
  const size = radiusArguments(context, isMember ? 3 : 4);
  if (size instanceof Problem) return size;
  search.center = origin;
  search.size = size;
  return undefined;
};

const problemWith = (search: Search, form: SearchForm, name: string): Problem | undefined => {
  const shows = search.withDistance || search.withHash || search.withPlace;
  if (search.target > 0 && shows) {
    const command = form.center === undefined ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS";
    return new Problem(
      `ERR ${command} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`,
    );
  }
  if (form.center === undefined && search.center === undefined)
    return new Problem(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${name}`);
  if (form.center === undefined && search.size === undefined)
    return new Problem(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${name}`);
  if (search.isAny && search.count === 0)
    return new Problem("ERR the ANY argument requires COUNT argument");
  return undefined;
};

/** Gives found[0, count) the members that a stable sort would. The others are not valid afterwards. */
const sortFirst = (found: Found[], count: number, sign: number): void => {
  for (let index = 1; index < found.length; index++) {
    const next = found[index]!;
    let at = Math.min(index, count);
    for (; at > 0 && sign * (found[at - 1]!.distance - next.distance) > 0; at--)
      found[at] = found[at - 1]!;
    found[at] = next;
  }
};

/** Sorts the found members, and keeps as many as the search asks for. */
const keepWanted = (found: Found[], search: Search): void => {
  // COUNT without ANY asks for the nearest members, so all have to be sorted.
  const isSorted = search.order !== "none" || (search.count > 0 && !search.isAny);
  const sign = search.order === "descending" ? -1 : 1;
  const compare = (a: Found, b: Found): number => {
    countWork(1);
    return sign * (a.distance - b.distance);
  };
  const wanted = Math.min(found.length, search.count || found.length);
  if (isSorted && wanted <= INSERTED_MAX) sortFirst(found, wanted, sign);
  else if (isSorted) found.sort(compare);
  if (search.count > 0 && found.length > search.count) found.length = search.count;
};

const find = ({ reply }: CommandContext, set: SortedSet, search: Search, shape: Shape): Found[] => {
  const found: Found[] = [];
  const most = search.isAny ? search.count : Number.POSITIVE_INFINITY;
  const reach = longitudeReach(shape);
  for (const { from, to } of scoresAround(shape))
    set.visitScores(set.countBelow(from, false), (score, rank) => {
      if (score >= to || found.length >= most) return false;
      countWork(1);
      const place = placeOf(score);
      if (Math.abs(place.longitude - shape.center.longitude) > reach) return true;
      const distance = distanceWithin(shape, place);
      if (distance === undefined) return true;
      reply.expect(found.push({ rank, distance }) * FOUND_BYTES);
      if (search.count > 0 && found.length > 2 * search.count + SURPLUS_MIN)
        keepWanted(found, search);
      return true;
    });
  keepWanted(found, search);
  return found;
};

const replyFound = (
  context: CommandContext,
  set: SortedSet,
  found: readonly Found[],
  search: Search,
): void => {
  const { reply } = context;
  const { withDistance, withHash, withPlace } = search;
  const unit = search.size?.unit ?? 1;
  const extras = [withDistance, withHash, withPlace].filter(Boolean).length;
  reply.array(found.length);
  for (const { rank, distance } of found) {
    set.show(rank);
    if (extras > 0) reply.array(extras + 1);
    reply.bulk(set.bytes, set.from, set.to);
    if (withDistance) reply.bulkString((distance / unit).toFixed(4));
    if (withHash) reply.integer(set.score);
    if (withPlace) replyPlace(context, placeOf(set.score));
  }
};

const storeFound = (
  context: CommandContext,
  set: SortedSet,
  found: readonly Found[],
  search: Search,
): void => {
  const unit = search.size?.unit ?? 1;
  let copiedBytes = 0;
  // The members are copied first, since the target may be the source.
  const copies = found.map(({ rank, distance }) => {
    set.show(rank);
    copiedBytes += set.to - set.from + 3 * FOUND_BYTES;
    context.reply.expect(copiedBytes);
    const member = Buffer.from(set.bytes.subarray(set.from, set.to));
    return { member, score: search.storesDistance ? distance / unit : set.score };
  });
  reselect(context, search.target);
  const target = context.store.collections.newSortedSet();
  for (const { member, score } of copies) {
    target.select(member, 0, member.length);
    target.put(score);
  }
  target.save();
  context.reply.integer(found.length);
};

const search =
  (form: SearchForm): Handler =>
  (context) => {
    const { store, request, reply } = context;
    if (!collectionKeysFit(context, 1, Math.max(form.source, form.target) + 1)) return;
    reselect(context, form.source);
    const set = store.collections.sortedSet();
    const options: Search = {
      size: undefined,
      center: undefined,
      isFromMember: false,
      withDistance: false,
      withHash: false,
      withPlace: false,
      count: 0,
      isAny: false,
      order: "none",
      target: form.target,
      storesDistance: false,
    };
    let problem = readFixed(context, form, options, set);
    for (let index = form.options; index < request.count && problem === undefined;) {
      const next = readOption(context, form, options, set, index);
      if (next instanceof Problem) problem = next;
      else index = next;
    }
    problem ??= problemWith(options, form, request.latin1(0).toLowerCase());
    if (problem !== undefined) {
      reply.error(problem.error);
      return;
    }
    if (!collectionKeysFit(context, options.target, options.target + 1)) return;
    const { size, center } = options;
    const found =
      set.exists && size !== undefined && center !== undefined
        ? find(context, set, options, { ...size, center })
        : [];
    if (options.target > 0) storeFound(context, set, found, options);
    else replyFound(context, set, found, options);
  };

export const GEO_HANDLERS: Handlers = {
  geoadd,
  geopos,
  geohash,
  geodist,
  geosearch: search({ source: 1, target: 0, options: 2, mayStore: false }),
  geosearchstore: search({ source: 2, target: 1, options: 3, mayStore: true }),
  georadius: search({ source: 1, target: 0, options: 6, center: "place", mayStore: true }),
  georadius_ro: search({ source: 1, target: 0, options: 6, center: "place", mayStore: false }),
  georadiusbymember: search({ source: 1, target: 0, options: 5, center: "member", mayStore: true }),
  georadiusbymember_ro: search({
    source: 1,
    target: 0,
    options: 5,
    center: "member",
    mayStore: false,
  }),
};
