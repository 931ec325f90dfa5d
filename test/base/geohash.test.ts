/** Scores of places, at random and at the edges of the grid. */
import { expect, test } from "bun:test";
import {
  distanceOf,
  distanceWithin,
  LATITUDE_MAX,
  longitudeReach,
  placeOf,
  scoreOf,
  scoresAround,
} from "../../src/base/geohash.ts";
import { SimRandom } from "../sim/random.ts";

test("a place comes back from its score, and a search around it meets that score", () => {
  const random = new SimRandom(1);
  const share = () => random.pick([-1, 1, 2 * random.unit() - 1, 2 * random.unit() - 1]);
  for (let run = 0; run < 2000; run++) {
    const center = { longitude: 180 * share(), latitude: LATITUDE_MAX * share() };
    const score = scoreOf(center);
    const ranges = scoresAround({ center, radius: 1000 });
    const name = JSON.stringify(center);
    expect(distanceOf(center, placeOf(score)), name).toBeLessThan(0.5);
    expect(
      ranges.filter(({ from, to }) => from <= score && score < to),
      name,
    ).toHaveLength(1);
  }
});

test.each([
  [10138940401276180, 180, 9.999998393511568],
  [6758286363893802, 10.000002086162567, LATITUDE_MAX],
  [-5, 180, LATITUDE_MAX],
  [-Infinity, 180, -85.05112751263943],
  [1e30, -179.99999731779099, -85.05112751263943],
])("the score %p, beyond the grid, is the place that Redis shows", (score, longitude, latitude) => {
  expect(placeOf(score)).toEqual({ longitude, latitude });
});

test("longitudeReach includes each place within a circle or a box", () => {
  const random = new SimRandom(2);
  const share = () => 2 * random.unit() - 1;
  let bounded = 0;
  for (let run = 0; run < 5000; run++) {
    const center = { longitude: 180 * share(), latitude: LATITUDE_MAX * share() };
    const spread = random.pick([1e-6, 0.01, 5, 180]);
    const longitude = ((center.longitude + spread * share() + 540) % 360) - 180;
    const place = { longitude, latitude: center.latitude * (1 - (spread / 180) * random.unit()) };
    const radius = distanceOf(center, place);
    for (const shape of [
      { center, radius },
      { center, width: 2 * radius, height: radius / 4 },
    ]) {
      if (distanceWithin(shape, place) === undefined) continue;
      const reach = longitudeReach(shape);
      expect(Math.abs(longitude - center.longitude), JSON.stringify(shape)).toBeLessThan(reach);
      if (reach < Infinity) bounded++;
    }
  }
  expect(bounded).toBeGreaterThan(3000);
});
