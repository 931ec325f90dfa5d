/** The key browser's reads and edits of time series, against a server. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { addSample } from "../../src/console/page/keys/edits.ts";
import {
  openingSpan,
  POINTS_MAX,
  readPoints,
  type SeriesInfo,
  SPANS,
} from "../../src/console/page/keys/series/series-points.ts";
import { HttpServer } from "../http/http-server.ts";
import { databaseAt } from "./keys-calls.ts";

setDefaultTimeout(120_000);

let server: HttpServer;
beforeAll(async () => {
  server = await HttpServer.start("--appendfsync", "no");
});
afterAll(() => server?.stop());

const targetOf = (key: string) => ({ database: databaseAt(server.httpPort), key });

test.each([1, 499, 500, 86_400_000, 9e12])(
  "readPoints covers all samples with a bounded number of points, if they are %d ms apart",
  async (step) => {
    const target = targetOf(`every:${step}`);
    const times = Array.from({ length: 1001 }, (_, at) => 777 + at * step);
    await server.ask("TS.CREATE", target.key);
    await server.ask("TS.MADD", ...times.flatMap((time) => [target.key, `${time}`, "0.5"]));
    for (const count of [1, POINTS_MAX, POINTS_MAX + 1, times.length]) {
      const period = { from: times[0]!, to: times[count - 1]! };
      const { values, buckets } = await readPoints(target, period, "sum");
      expect(values.length).toBeLessThanOrEqual(POINTS_MAX);
      expect(values.reduce((sum, value) => sum + value)).toBe(count / 2);
      expect(buckets !== undefined).toBe(count > POINTS_MAX);
    }
  },
);

test.each([
  [1, "All samples"],
  [1e6, "All samples"],
  [1e8, "Last 7 days"],
])("a series of %d samples, one a second, opens with %j", (totalSamples, title) => {
  const info = { totalSamples, firstTimestamp: 1000, lastTimestamp: 1000 * totalSamples };
  expect(SPANS[openingSpan(info as SeriesInfo)]!.title).toBe(title);
});

test("addSample creates no key, takes the timestamp 0, and reports a duplicate", async () => {
  const add = async () => (await addSample(targetOf("new"), "0", "1")).kind;
  expect(await add()).toBe("conflict");
  expect(await server.ask("TS.CREATE", "new")).toBe("OK");
  expect([await add(), await add()]).toEqual(["done", "refused"]);
});
