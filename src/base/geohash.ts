/**
 * Places on the earth, in the format of Redis: longitude and latitude have 26 bits each, interleaved into a score of 52 bits.
 * So places that are close to each other mostly have scores that are close. Distances use the haversine formula.
 */

export const LONGITUDE_MAX = 180;
export const LATITUDE_MAX = 85.05112878;
const STEP_MAX = 26;
const CELL_SHARE = 2 ** -STEP_MAX;
const WORD_RANGE = 2 ** 32;
const EARTH_RADIUS_METERS = 6_372_797.560856;
/** Half the length of the equator in meters, in the Mercator projection. stepOf() chooses the size of cells by it. */
const MERCATOR_MAX = 20_037_726.37;
const ALPHABET = "0123456789bcdefghjkmnpqrstuvwxyz";
const NAME_LENGTH = 11;

export interface Place {
  readonly longitude: number;
  readonly latitude: number;
}

/** A cell of the grid of 2^step × 2^step cells. */
interface Cell {
  readonly step: number;
  readonly x: number;
  readonly y: number;
}

interface Bounds {
  readonly west: number;
  readonly south: number;
  readonly east: number;
  readonly north: number;
}

export const radians = (degrees: number): number => degrees * (Math.PI / 180);
export const degrees = (angle: number): number => angle / (Math.PI / 180);

const cellOf = (place: Place, step: number, latitudeMax: number): Cell => {
  const cells = 1 << step;
  const x = (place.longitude + LONGITUDE_MAX) / (2 * LONGITUDE_MAX);
  const y = (place.latitude + latitudeMax) / (2 * latitudeMax);
  return { step, x: Math.floor(x * cells), y: Math.floor(y * cells) };
};

/** Moves the lower 16 bits to the even bits of a word. */
const spread = (value: number): number => {
  let bits = value & 0xffff;
  bits = (bits | (bits << 8)) & 0x00ff00ff;
  bits = (bits | (bits << 4)) & 0x0f0f0f0f;
  bits = (bits | (bits << 2)) & 0x33333333;
  return (bits | (bits << 1)) & 0x55555555;
};

/** Undoes spread(). */
const evenBits = (word: number): number => {
  let bits = word & 0x55555555;
  bits = (bits | (bits >> 1)) & 0x33333333;
  bits = (bits | (bits >> 2)) & 0x0f0f0f0f;
  bits = (bits | (bits >> 4)) & 0x00ff00ff;
  return (bits | (bits >> 8)) & 0xffff;
};

/** Returns the bits of x and y in turn. The lowest bit is one of y, the latitude. */
const interleaved = ({ x, y }: Cell): number =>
  (2 * spread(x >> 16) + spread(y >> 16)) * WORD_RANGE + (2 * spread(x) + spread(y));

const boundsOf = ({ step, x, y }: Cell): Bounds => {
  const cells = 1 << step;
  const longitude = (at: number) => -LONGITUDE_MAX + (at / cells) * (2 * LONGITUDE_MAX);
  const latitude = (at: number) => -LATITUDE_MAX + (at / cells) * (2 * LATITUDE_MAX);
  return { west: longitude(x), south: latitude(y), east: longitude(x + 1), north: latitude(y + 1) };
};

/** Stays within the grid. Redis gives the greatest longitude and latitude a 27th bit, and its searches then miss them. */
export const scoreOf = (place: Place): number => {
  const { step, x, y } = cellOf(place, STEP_MAX, LATITUDE_MAX);
  return interleaved({ step, x: x % 2 ** step, y: Math.min(y, 2 ** step - 1) });
};

/** Returns the middle of the smallest cell `at` of an axis from −most to most. A cell beyond the grid gives `most`. */
const middleOf = (at: number, most: number): number => {
  const low = -most + at * CELL_SHARE * (2 * most);
  const high = -most + (at + 1) * CELL_SHARE * (2 * most);
  const middle = (low + high) / 2;
  return middle > most ? most : middle;
};

/** Returns the center of the cell that a score stands for. */
export const placeOf = (score: number): Place => {
  // ZADD can give any score. This is the conversion to 64 bits that Redis has on x86.
  let bits = score >= 2 ** 64 ? 0 : Math.trunc(score);
  if (bits < -(2 ** 63)) bits = -(2 ** 63);
  const high = Math.floor(bits / WORD_RANGE);
  const low = bits - high * WORD_RANGE;
  return {
    longitude: middleOf(evenBits(high >> 1) * 0x10000 + evenBits(low >> 1), LONGITUDE_MAX),
    latitude: middleOf(evenBits(high) * 0x10000 + evenBits(low), LATITUDE_MAX),
  };
};

/** Returns the text of geohash.org for a place. Its latitudes go up to 90, those of scores do not. */
export const nameOf = (score: number): string => {
  const bits = interleaved(cellOf(placeOf(score), STEP_MAX, 90));
  return Array.from({ length: NAME_LENGTH }, (_, index) => {
    // The last character has no bits left.
    const rest = 2 * STEP_MAX - 5 * (index + 1);
    return ALPHABET[rest < 0 ? 0 : Math.floor(bits / 2 ** rest) % 32];
  }).join("");
};

const latitudeDistance = (one: number, other: number): number =>
  EARTH_RADIUS_METERS * Math.abs(radians(other) - radians(one));

/** Returns the distance in meters. */
export const distanceOf = (one: Place, other: Place): number => {
  const v = Math.sin((radians(other.longitude) - radians(one.longitude)) / 2);
  if (v === 0) return latitudeDistance(one.latitude, other.latitude);
  const [from, to] = [radians(one.latitude), radians(other.latitude)];
  const u = Math.sin((to - from) / 2);
  const a = u * u + Math.cos(from) * Math.cos(to) * v * v;
  return 2 * EARTH_RADIUS_METERS * Math.asin(Math.sqrt(a));
};

export interface Outline {
  readonly bounds: Bounds;
  has(place: Place): boolean;
}

/** The area that GEOSEARCH searches: a circle or a box around `center`, or an outline within the circle. Lengths are in meters. */
export interface Shape {
  readonly center: Place;
  readonly radius?: number;
  readonly width?: number;
  readonly height?: number;
  readonly outline?: Outline;
}

/** Returns the distance of a place from the center, or undefined if the place lies outside the shape. */
export const distanceWithin = (shape: Shape, place: Place): number | undefined => {
  const { center, radius, width = 0, height = 0 } = shape;
  if (shape.outline !== undefined)
    return shape.outline.has(place) ? distanceOf(center, place) : undefined;
  if (radius !== undefined) {
    // This needs no sine. The margin leaves the places at the edge to the exact formula.
    if (latitudeDistance(place.latitude, center.latitude) > radius + 1) return undefined;
    const distance = distanceOf(center, place);
    return distance > radius ? undefined : distance;
  }
  if (latitudeDistance(place.latitude, center.latitude) > height / 2) return undefined;
  const sameLatitude = { longitude: center.longitude, latitude: place.latitude };
  if (distanceOf(place, sameLatitude) > width / 2) return undefined;
  return distanceOf(center, place);
};

/** Returns a bound for the degrees of longitude between the center and a place within the shape. */
export const longitudeReach = ({
  center,
  radius,
  width = 0,
  height = 0,
  outline,
}: Shape): number => {
  // The further meter leaves the places at the edge to distanceWithin().
  const angle = ((radius ?? (width + height) / 2) + 1) / EARTH_RADIUS_METERS;
  const sine = angle / Math.cos(radians(center.latitude));
  const reach = outline === undefined && sine < 1 ? degrees(Math.asin(sine)) : Infinity;
  return Math.abs(center.longitude) + reach < LONGITUDE_MAX ? reach : Infinity;
};

const stepOf = (meters: number, latitude: number): number => {
  if (meters === 0) return STEP_MAX;
  let step = 1;
  for (let range = meters; range < MERCATOR_MAX; range *= 2) step++;
  step -= 2;
  if (Math.abs(latitude) > 66) step--;
  if (Math.abs(latitude) > 80) step--;
  return Math.max(1, Math.min(STEP_MAX, step));
};

const boundsAround = ({ center, radius, width = 0, height = 0 }: Shape): Bounds => {
  const { longitude, latitude } = center;
  const high = degrees((radius ?? height / 2) / EARTH_RADIUS_METERS);
  const wide = (at: number) =>
    degrees((radius ?? width / 2) / EARTH_RADIUS_METERS / Math.cos(radians(at)));
  // The edge that is nearer to the pole is the wider one.
  const half = wide(latitude < 0 ? latitude - high : latitude + high);
  return {
    west: longitude - half,
    east: longitude + half,
    south: latitude - high,
    north: latitude + high,
  };
};

const neighbour = ({ step, x, y }: Cell, dx: number, dy: number): Cell => {
  const cells = 1 << step;
  return { step, x: (x + dx + cells) % cells, y: (y + dy + cells) % cells };
};

/** The cell itself and its neighbours, as (dx, dy), in the order in which Redis searches them. */
const AROUND: readonly (readonly [number, number])[] = [
  [0, 0],
  [0, 1],
  [0, -1],
  [1, 0],
  [-1, 0],
  [1, 1],
  [-1, 1],
  [1, -1],
  [-1, -1],
];

/** Returns ranges of scores [from, to) that cover the shape and do not overlap. */
export const scoresAround = (shape: Shape): { from: number; to: number }[] => {
  const { center, radius, width = 0, height = 0 } = shape;
  const around = shape.outline?.bounds ?? boundsAround(shape);
  const meters = radius ?? Math.sqrt((width / 2) ** 2 + (height / 2) ** 2);
  let step = stepOf(meters, center.latitude);
  let middle = cellOf(center, step, LATITUDE_MAX);
  const reaches =
    boundsOf(neighbour(middle, 0, 1)).north >= around.north &&
    boundsOf(neighbour(middle, 0, -1)).south <= around.south &&
    boundsOf(neighbour(middle, 1, 0)).east >= around.east &&
    boundsOf(neighbour(middle, -1, 0)).west <= around.west;
  if (step > 1 && !reaches) middle = cellOf(center, --step, LATITUDE_MAX);
  const own = boundsOf(middle);
  const isNeeded = ([dx, dy]: readonly [number, number]): boolean => {
    if (step < 2) return true;
    if ((dy < 0 && own.south < around.south) || (dy > 0 && own.north > around.north)) return false;
    return !((dx < 0 && own.west < around.west) || (dx > 0 && own.east > around.east));
  };
  const scale = (1 << (STEP_MAX - step)) ** 2;
  const ranges: { from: number; to: number }[] = [];
  for (const way of AROUND) {
    if (!isNeeded(way)) continue;
    const bits = interleaved(neighbour(middle, way[0], way[1]));
    if (ranges.some(({ from }) => from === bits * scale)) continue;
    ranges.push({ from: bits * scale, to: (bits + 1) * scale });
  }
  return ranges;
};
