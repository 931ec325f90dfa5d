/** The routes of the console's actions, on real processes with a ZooKeeper. `npm run test:console` runs it. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { countOf } from "../../src/base/slots/slot-moves.ts";
import { slotCount } from "../../src/base/slots/slot-ranges.ts";
import type {
  ActionCluster,
  ActionMoves,
  ActionOutcome,
  ActionPlan,
  ActionRequest,
  MovePlan,
} from "../../src/console/api/actions-answers.ts";
import { DkvCluster, until } from "../support/dkv-cluster.ts";
import { whyNoZookeeper } from "../support/zookeeper.ts";
import { ConsoleCalls, untilRetired } from "./calls.ts";

const KEYS = Array.from({ length: 1000 }, (_, at) => `key:${at}`);

setDefaultTimeout(600_000);

describe.skipIf(whyNoZookeeper() !== "")("the console's actions on real nodes", () => {
  let cluster: DkvCluster;
  let atNodes: ConsoleCalls[];
  let calls: ConsoleCalls;

  const sets = async () => (await calls.call<ActionCluster>("action-cluster")).sets;
  const shares = async () => (await sets()).map(({ slots }) => slotCount(slots));
  const planOf = <Plan extends ActionPlan>(request: ActionRequest) =>
    calls.call<Plan>("action-plan", { request });
  const confirm = (request: ActionRequest, { mark }: ActionPlan, at = calls) =>
    at.call<ActionOutcome>("action-run", { request, mark });
  const untilNoMoves = () =>
    until("no slot moves", async () => `${await calls.run(["CLUSTER MOVES"])}` === "");
  const setRate = (rate: string) =>
    Promise.all(cluster.nodes.map((node) => node.ask("CONFIG", "SET", "cluster-move-rate", rate)));

  beforeAll(async () => {
    const flags = [
      ...["--cluster-zookeeper-session-timeout", "20000", "--cluster-writer-timeout", "20000"],
      ...["--cluster-quorum-timeout", "20000", "--appendfsync", "no", "--loglevel", "notice"],
    ];
    const shape = { sets: 2, nodesPerSet: 2, writeQuorum: 2 };
    cluster = await DkvCluster.start({ ...shape, hasHttp: true, flags });
    atNodes = cluster.nodes.map(({ httpPort }) => new ConsoleCalls(httpPort));
    calls = atNodes[0]!;
    await calls.run(KEYS.map((key) => `SET ${key} ${"v".repeat(1000)}`));
  });
  afterAll(() => cluster?.stop());

  test("a handover runs in either set, once, and only with its own mark", async () => {
    for (const { id, replicas } of await sets()) {
      const request = { kind: "handover", nodeId: replicas[0]!.id } as const;
      const plan = await planOf(request);
      expect(plan).toMatchObject({ set: { id }, lag: expect.any(Number) });
      expect((await confirm(request, { ...plan, mark: "[]" })).hasBegun).toBe(false);
      expect((await confirm(request, plan)).hasBegun).toBe(true);
      await until("it writes", async () =>
        (await sets()).some(({ writer }) => writer?.id === request.nodeId),
      );
      await expect(confirm(request, plan)).rejects.toThrow("409 ERR this node is not a replica");
    }
  });

  test("a rebalance that is confirmed at every node at once moves its slots once", async () => {
    const [first, second] = await sets();
    const request = { kind: "rebalance", weights: { [first!.id]: 17, [second!.id]: 15 } } as const;
    const plan = await planOf<MovePlan>(request);
    expect(countOf(plan.moves)).toBe(32);
    await Promise.all(atNodes.map((at) => confirm(request, plan, at)));
    await untilNoMoves();
    await until("this node sees it", async () => (await shares())[0]! >= 544);
    expect(await shares()).toEqual([544, 480]);
    expect((await confirm(request, plan)).hasBegun).toBe(false);
  });

  test("a rebalance names the drain that it would call off", async () => {
    await setRate("100");
    const { id } = (await sets())[1]!;
    const request = { kind: "rebalance", weights: { [id]: 1000 } } as const;
    const before = await planOf<MovePlan>(request);
    const drain = { kind: "drain", setId: id } as const;
    await confirm(drain, await planOf(drain));
    await until("it drains", async () => (await sets())[1]!.isDraining);
    expect(before.undrainedIds).toEqual([]);
    const outcome = await confirm(request, before);
    expect(outcome).toMatchObject({ hasBegun: false, plan: { undrainedIds: [id] } });
    expect((await calls.call<ActionMoves>("action-moves")).moves).not.toBeEmpty();
    await calls.run(["CLUSTER ABORT ALL"]);
    await setRate("0");
    await untilNoMoves();
  });

  test("a drain retires its set and keeps every key", async () => {
    const request = { kind: "drain", setId: (await sets())[1]!.id } as const;
    const plan = await planOf(request);
    expect(await confirm(request, plan)).toEqual({ hasBegun: true, plan });
    await untilRetired(calls, request.setId);
    expect(await sets()).toHaveLength(1);
    expect(new Set(await calls.run(KEYS.map((key) => `STRLEN ${key}`)))).toEqual(new Set([1000]));
  });
});
