/** Polygons for GEOSEARCH BYPOLYGON. As in Valkey, their edges are straight in longitude and latitude. */
import { degrees, distanceOf, type Place, radians, type Shape } from "../../base/geohash.ts";
import { countWork } from "../../base/progress.ts";

/** Returns the mean direction of the corners from the center of the earth. */
function centerOf(corners: readonly Place[]): Place {
  let [x, y, z] = [0, 0, 0];
  for (const corner of corners) {
    countWork(1);
    const [longitude, latitude] = [radians(corner.longitude), radians(corner.latitude)];
    x += Math.cos(latitude) * Math.cos(longitude);
    y += Math.cos(latitude) * Math.sin(longitude);
    z += Math.sin(latitude);
  }
  return {
    longitude: degrees(Math.atan2(y, x)),
    latitude: degrees(Math.atan2(z, Math.sqrt(x * x + y * y))),
  };
}

/** A place lies inside if an odd number of edges pass east of it. */
function isInside(corners: readonly Place[], { longitude, latitude }: Place): boolean {
  countWork(corners.length);
  let crossings = 0;
  let last = corners.at(-1)!;
  for (const next of corners) {
    if (next.latitude > latitude !== last.latitude > latitude) {
      const scaled = (last.longitude - next.longitude) * (latitude - next.latitude);
      if (longitude < scaled / (last.latitude - next.latitude) + next.longitude) crossings++;
    }
    last = next;
  }
  return crossings % 2 === 1;
}

export function polygonOf(corners: readonly Place[]): Shape {
  const center = centerOf(corners);
  const bounds = { west: Infinity, east: -Infinity, south: Infinity, north: -Infinity };
  for (const { longitude, latitude } of corners) {
    bounds.west = Math.min(bounds.west, longitude);
    bounds.east = Math.max(bounds.east, longitude);
    bounds.south = Math.min(bounds.south, latitude);
    bounds.north = Math.max(bounds.north, latitude);
  }
  const reaches = [bounds.west, bounds.east].flatMap((longitude) =>
    [bounds.south, bounds.north].map((latitude) => distanceOf(center, { longitude, latitude })),
  );
  // The center of so wide a polygon may lie on the other side of the earth.
  const isWide = bounds.east - bounds.west > 180;
  return {
    center,
    radius: isWide ? Number.POSITIVE_INFINITY : Math.max(...reaches),
    outline: { bounds, has: (place) => isInside(corners, place) },
  };
}
