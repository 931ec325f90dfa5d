/** Resent writes, cached reads and reads at old replicas are promised less. The verdict allows them that, and nothing more. */
import { describe, expect, test } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import type { StringResult } from "../sim/string-model.ts";
import type { Lab } from "./lab.ts";
import { ANY_HOST, type OperationRecord } from "./operation-record.ts";
import { RecordedHistory } from "./recorded-history.ts";
import { complaintsAboutReads } from "./replica-reads.ts";
import { RollingUpgrade } from "./rolling-upgrade.ts";
import { sharedMicros } from "./shared-clock.ts";
import type { LabNode } from "./target.ts";
import { isClean, judge } from "./verdict.ts";

type Line = Pick<OperationRecord, "call"> & Partial<OperationRecord>;

const get = (result: StringResult): Line => ({ call: { kind: "get" }, result });
const cached = (result: StringResult): Line => ({ ...get(result), isCached: true });
const set = (value: string): Line => ({ call: { kind: "set", value }, result: true });
const append = (value: string, result: number): Line => ({
  call: { kind: "append", value },
  result,
});
const copyOf = ({ call }: Line): Line => ({ call, outcome: "unknown", isCopy: true });
const byOther = (line: Line): Line => ({ ...line, client: 2 });

function recordOf(line: Line, index = 0): OperationRecord {
  const times = { callMicros: 10 + index * 10, returnMicros: 15 + index * 10 };
  return { client: 1, key: "key", outcome: "ok", ...times, ...line };
}

/** Judges one operation after the other. Reads on READONLY connections may be stale. */
function isRight(...lines: readonly Line[]): boolean {
  const history = new RecordedHistory();
  for (const record of lines.map(recordOf)) history.add(record, record.readonlyAt !== undefined);
  return isClean(judge(history));
}

describe("a write that was sent again", () => {
  test("may take effect once for each copy", () => {
    const last = append("a", 2);
    expect(isRight(copyOf(last), last, get("aa"))).toBe(true);
    expect(isRight(last, get("aa"))).toBe(false);
    expect(isRight(copyOf(last), last, get("aaa"))).toBe(false);
  });

  test("may overwrite a later write, by its earlier copy only", () => {
    expect(isRight(set("a"), copyOf(set("a")), set("b"), get("a"))).toBe(true);
    expect(isRight(set("a"), copyOf(set("c")), set("b"), get("a"))).toBe(false);
  });

  test("may be there although its last copy was refused", () => {
    const refused: Line = { ...set("a"), outcome: "refused", error: "NOREPLICAS" };
    expect(isRight(copyOf(refused), refused, get("a"))).toBe(true);
    expect(isRight(refused, get("a"))).toBe(false);
  });
});

describe("a read from a cache", () => {
  test("may lack the write of another client, which a read from a server may not", () => {
    expect(isRight(set("a"), byOther(set("b")), cached("a"))).toBe(true);
    expect(isRight(set("a"), byOther(set("b")), get("a"))).toBe(false);
  });

  test("has to show its client's own write", () => {
    expect(isRight(byOther(set("a")), set("b"), cached("a"))).toBe(false);
  });

  test("may be old after a claim that has changed nothing", () => {
    const claim = (value: string, result: boolean): Line => ({
      call: { kind: "setnx", value },
      result,
    });
    expect(isRight(byOther(claim("a", true)), claim("b", false), cached(null))).toBe(true);
  });
});

describe("RollingUpgrade", () => {
  test("lets an excused read show an old value, but none that was never there", () => {
    const excused = (value: string): Line => ({ ...get(value), readonlyAt: "n1" });
    expect(isRight(set("a"), set("b"), excused("a"))).toBe(true);
    expect(isRight(set("a"), excused("b"), set("b"))).toBe(false);
  });

  test("excuses READONLY connections to a node only until its old program has ended", async () => {
    const nodes = ["n1", "n2"].map((host) => ({ host, address: { host }, program: "old" }));
    const upgrade = new RollingUpgrade(nodes as LabNode[], new SimRandom(1));
    const lab = { terminate: async (_: LabNode) => true } as Lab;
    const excusedAt = (callMicros: number) =>
      [undefined, "n1", "n2", ANY_HOST].filter((readonlyAt) =>
        upgrade.mayBeStale(recordOf({ ...get(null), readonlyAt, callMicros })),
      );
    const beforeMicros = sharedMicros() - 1;
    await upgrade.step.run(lab);
    const old = nodes.filter(({ program }) => program === "old").map(({ host }) => host);
    expect(old).toHaveLength(1);
    expect(excusedAt(sharedMicros())).toEqual([...old, ANY_HOST]);
    const isHitExcused = () =>
      upgrade.mayBeStale(recordOf({ ...cached(null), callMicros: sharedMicros() }));
    expect(isHitExcused()).toBe(true);
    await upgrade.step.run(lab);
    expect(excusedAt(sharedMicros())).toEqual([]);
    expect(isHitExcused()).toBe(false);
    expect(excusedAt(beforeMicros)).toEqual(["n1", "n2", ANY_HOST]);
  });
});

test("a run fails if replicas have only forwarded, or have served stale reads", () => {
  expect(complaintsAboutReads({ confirmed: 1, forwarded: 9, stale: 0 })).toEqual([]);
  expect(complaintsAboutReads({ confirmed: 0, forwarded: 9, stale: 0 })).toHaveLength(1);
  expect(complaintsAboutReads({ confirmed: 1, forwarded: 0, stale: 1 })).toHaveLength(1);
});
