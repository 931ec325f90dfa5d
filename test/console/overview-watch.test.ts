/** What a node keeps for the overview: the events of its topologies, and the rounds in which it asks the other nodes. */
import { describe, expect, test } from "bun:test";
import type { NodeDocument, ReplicaSetDocument } from "../../src/cluster/coordination/documents.ts";
import { type Topology, topologyOf } from "../../src/cluster/topology.ts";
import type { ConsoleReply } from "../../src/console/api/answers.ts";
import { ClusterHistory, EVENTS_MAX } from "../../src/console/api/overview-events.ts";
import { PlannedMoves, restOf } from "../../src/console/api/overview-moves.ts";
import {
  everyMsFor,
  FigureSurvey,
  POLL_MS,
  SETTLE_MS,
  WAIT_MS,
} from "../../src/console/api/overview-survey.ts";
import { eventText } from "../../src/console/page/overview/event-text.ts";
import { NodeReading } from "../../src/health/node-reading.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

const MINUTE_MS = 60_000;

interface Shape {
  /** Changes of set A, which has the nodes 1 and 2. Set B has node 3. */
  readonly a?: Partial<ReplicaSetDocument>;
  /** The first slot of set B. */
  readonly border?: number;
  readonly known?: string;
  readonly present?: string;
}

function topology({ a, border = 512, known = "123", present = known }: Shape = {}): Topology {
  const set = (id: string, members: string, start: number, end: number) => ({
    ...{ id, epoch: 1, phase: "ACTIVE", writer: members[0], learners: [], isDraining: false },
    members: [...members].map((nodeId) => ({ nodeId, incarnation: 1 })),
    slots: [{ start, end }],
  });
  const sets = [{ ...set("A", "12", 0, border - 1), ...a }, set("B", "3", border, 1023)];
  const nodes = [...known].map((id) => ({ id, host: "h", port: Number(id) }) as NodeDocument);
  return topologyOf({
    version: 1,
    sets: sets as ReplicaSetDocument[],
    nodes,
    present: new Set(present),
  });
}

function historyOf(shapes: readonly Shape[], stepMs = MINUTE_MS): ClusterHistory {
  const history = new ClusterHistory();
  for (const [at, shape] of shapes.entries()) history.see(topology(shape), at * stepMs);
  return history;
}

/** The oldest first. */
const told = ({ events }: ClusterHistory) =>
  events
    .map(eventText)
    .map(({ label, text }) => `${label}: ${text}`)
    .toReversed();

describe("ClusterHistory", () => {
  test("the first topology, and one that is the same, are no events", () => {
    expect(told(historyOf([{}, {}]))).toEqual([]);
  });

  test("a failover is one event across the time without a writer, and gets its cause later", () => {
    const a = { epoch: 2, writer: "2" };
    const history = historyOf([{}, { a: { ...a, phase: "RECOVERING" } }, { a }, { a }]);
    history.explain("1", "handover", 0);
    history.explain("2", "handover", 3 * MINUTE_MS);
    expect(told(history)).toEqual(["New primary: h:2 took over set A from h:1."]);
    history.explain("2", "failover", 0);
    expect(told(history)).toEqual(["Failover: h:2 took over set A from h:1."]);
  });

  test("a node joins, goes, is back and is forgotten", () => {
    const there = { known: "1234" };
    const away = { ...there, present: "123" };
    expect(told(historyOf([{}, away, there, away, there, {}]))).toEqual([
      "Joined: h:4 joined the cluster.",
      "Gone: h:4 stopped, or lost ZooKeeper.",
      "Back: h:4 is back.",
      "Removed: h:4 left the cluster.",
    ]);
  });

  test("a learner that becomes a member, and a drain, are events", () => {
    const [first, second] = ["1", "2"].map((nodeId) => ({ nodeId, incarnation: 1 }));
    const learning = { members: [first!], learners: [second!] };
    expect(told(historyOf([{ a: learning }, {}, { a: { isDraining: true } }]))).toEqual([
      "Caught up: h:2 counts for its set's quorum.",
      "Drain: Set A began to give its slots away.",
    ]);
  });

  test("moves that follow each other closely are one event", () => {
    const shapes = [512, 510, 500, 501].map((border) => ({ border }));
    expect(told(historyOf(shapes, 1000))).toEqual([
      "Move: 12 slots moved from set A to B: 500–511.",
      "Move: 1 slot moved from set B to A: 500.",
    ]);
  });

  test("only the newest events are kept", () => {
    const { events } = historyOf(Array.from({ length: 200 }, (_, at) => ({ border: 1 + at })));
    expect(events).toHaveLength(EVENTS_MAX);
    expect(events[0]!.atMs).toBe(199 * MINUTE_MS);
  });
});

describe("NodeReading", () => {
  const reading = (runId: string, ms: number, commands: number, before?: NodeReading) =>
    new NodeReading(
      `run_id:${runId}\r\nuptime_in_ms:${ms}\r\nwork_commands:${commands}\r\nwork_usec:${3 * commands}`,
      ms,
      before,
    );

  test("rates are means since the reading before", () => {
    const { figures } = reading("r", 3000, 500, reading("r", 1000, 100));
    expect(figures).toMatchObject({ commandsPerSecond: 200, commandMicros: 3 });
  });

  test("there is no rate at first, after a restart, after a reset, or after a long pause", () => {
    const first = reading("r", 1000, 100);
    const others = [
      reading("s", 3000, 500, first),
      reading("r", 3000, 5, first),
      reading("r", 99_000, 500, first),
    ];
    for (const { figures } of [first, ...others]) expect(figures.commandsPerSecond).toBeUndefined();
  });
});

describe("FigureSurvey", () => {
  function surveyed(reply: (id: string, section: string) => ConsoleReply | undefined, count = 2) {
    const clock = new SimulatedClock(0);
    const survey = new FigureSurvey(clock, () => undefined);
    const asked: string[] = [];
    const standings = new Map(Array.from({ length: count }, (_, at) => [`${at + 1}`, "first"]));
    const refresh = () =>
      survey.refresh(standings, (id, [, section]) => {
        asked.push(`${id} ${section}`);
        const given = reply(id, section!);
        return given === undefined ? new Promise(() => undefined) : Promise.resolve(given);
      });
    return { clock, survey, asked, standings, refresh };
  }

  test("pages share a round", async () => {
    const { clock, asked, refresh } = surveyed(() => "run_id:r");
    await Promise.all([refresh(), refresh()]);
    clock.advance(1000);
    await refresh();
    expect(asked).toEqual(["1 summary", "2 summary"]);
    clock.advance(1000);
    await refresh();
    expect(asked).toHaveLength(4);
  });

  test("between the rounds of 60 nodes, only a node with a new standing is asked, until it has settled", async () => {
    const { clock, survey, asked, standings, refresh } = surveyed(() => "run_id:r", 60);
    const poll = async () => {
      asked.length = 0;
      clock.advance(POLL_MS);
      await refresh();
      return asked.length;
    };
    const counts = [await poll()];
    const { revision } = survey;
    counts.push(await poll());
    expect(survey.revision).toBe(revision);
    standings.set("7", "second");
    while (counts.length < 9) counts.push(await poll());
    expect(SETTLE_MS / POLL_MS).toBe(4);
    expect(counts).toEqual([60, 0, 1, 1, 1, 1, 1, 0, 60]);
  });

  test("a reading does not outlast its node's standing, or its node", async () => {
    let reply: ConsoleReply = "run_id:r";
    const { clock, survey, standings, refresh } = surveyed(() => reply, 60);
    await refresh();
    reply = { error: "TRYAGAIN" };
    standings.set("1", "second").delete("2");
    clock.advance(1);
    await refresh();
    const known = ["1", "2", "3"].map((id) => survey.readingOf(id) !== undefined);
    expect(known).toEqual([false, false, true]);
  });

  test("the refusal of one user is not shown to the next, whose page asks again", async () => {
    let reply: ConsoleReply = { error: "NOPERM User ann has no permissions" };
    const { survey, refresh } = surveyed(() => reply);
    await refresh();
    expect(survey.problemOf("1")).toBeUndefined();
    reply = "run_id:r";
    await refresh();
    expect(survey.readingOf("1")).toBeDefined();
  });

  test("a silent node loses its figures, is waited for once, and gets no second question", async () => {
    let isSilent = false;
    const { clock, survey, asked, refresh } = surveyed((id) =>
      isSilent && id === "2" ? undefined : "run_id:r",
    );
    await refresh();
    isSilent = true;
    clock.advance(everyMsFor(2));
    const waiting = refresh();
    clock.advance(WAIT_MS);
    await waiting;
    expect(["1", "2"].map((id) => survey.readingOf(id) !== undefined)).toEqual([true, false]);
    clock.advance(everyMsFor(2));
    await refresh();
    expect(asked.slice(4)).toEqual(["1 summary"]);
  });
});

test("a move that a writer has reported ends with the topology that has its slots moved", () => {
  const move = { source: "A", destination: "B", slots: [{ start: 510, end: 511 }], sentBytes: 1 };
  expect(restOf(move, topology())).toEqual([move]);
  expect(restOf(move, topology({ border: 510 }))).toEqual([]);
});

test("PlannedMoves leaves out the slots that have moved or are moving, and asks seldom", async () => {
  const planned = new PlannedMoves(new SimulatedClock(0));
  const move = [
    "id",
    "m",
    "source",
    "A",
    "destination",
    "B",
    "slots",
    "500-511",
    "state",
    "MIGRATING",
  ];
  let lists = 0;
  const list = () => Promise.resolve(lists++ === 0 ? [move] : []);
  for (const waiting of [0, 1, 1]) planned.refresh(waiting, 2, list);
  await Bun.sleep(0);
  const moving = { source: "A", destination: "B", slots: [{ start: 508, end: 509 }], sentBytes: 1 };
  expect(planned.waiting(topology({ border: 510 }), [moving])).toEqual([
    { ...moving, slots: [{ start: 500, end: 507 }], sentBytes: undefined },
  ]);
  expect(lists).toBe(1);
});
