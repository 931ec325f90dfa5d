/** Receipts in a store's log, and the search for them. */

import { expect, test } from "bun:test";
import { SystemClock } from "../../../src/base/clock.ts";
import { RECEIPT_FORMAT } from "../../../src/base/record/formats.ts";
import { isSoundReceipt } from "../../../src/base/record/receipt.ts";
import { RecordType } from "../../../src/base/record/record.ts";
import { isWellFormed } from "../../../src/base/record/record-form.ts";
import type { OutcomeAnswer, OutcomeQuestion } from "../../../src/routing/once/outcome-messages.ts";
import { Fences } from "../../../src/server/peers/fences.ts";
import { OutcomeSearch } from "../../../src/server/peers/outcome-search.ts";
import { filterFrames } from "../../../src/store/slots/slot-records.ts";
import type { Store } from "../../../src/store/store.ts";
import type { FrameBytes } from "../../../src/wal/log-reader.ts";
import { SimRandom } from "../../sim/random.ts";
import { keepFormat } from "../../support/earlier-format.ts";
import { partsOf } from "../../support/store-parts.ts";
import { CollectionsFixture } from "../types/collections/collections-fixture.ts";

const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const SENDER = 2 ** 47 + 5;

function log(store: Store, number: number, reply: string, sender = SENDER): void {
  const bytes = Buffer.from(reply);
  const earlier = { earlier: bytes, earlierBytes: 0 };
  store.receipts.append({ sender, number, bytes, start: 0, end: bytes.length, ...earlier }, false);
}

class Rig {
  readonly fixture: CollectionsFixture;
  readonly fences = new Fences(() => this.store.log.epoch);
  readonly search = new OutcomeSearch({
    clock: new SystemClock(),
    fences: this.fences,
    servedStore: () => (this.isServing ? this.store : undefined),
    onFatal: (error) => {
      throw error;
    },
  });
  isServing = true;

  constructor(fixture: CollectionsFixture) {
    this.fixture = fixture;
  }

  /** The first frame is empty, as that of an epoch is. */
  static async open(format = RECEIPT_FORMAT): Promise<Rig> {
    const rig = new Rig(await CollectionsFixture.open());
    partsOf(rig.store).log.raiseFormat(format);
    rig.store.pipeline.tellTime();
    return rig;
  }

  get store(): Store {
    return this.fixture.store;
  }

  /** Ends the active segment, and flushes it. */
  async flush(): Promise<void> {
    this.store.pipeline.endTurn();
    partsOf(this.store).segments.roll();
    await this.fixture.settle();
    await this.fixture.flush();
  }

  write(number: number, reply: string, sender = SENDER): Promise<void> {
    return this.store.runUnit(() => log(this.store, number, reply, sender));
  }

  /** Returns the verdict, and then each number with its reply. */
  async ask(numbers: number[], fields: Partial<OutcomeQuestion> = {}): Promise<string[]> {
    const question = { sender: SENDER, epoch: 0, floor: 0, numbers, ...fields };
    const answer = await new Promise<OutcomeAnswer | undefined>((resolve) =>
      this.search.ask(question, resolve),
    );
    if (answer === undefined) return ["again"];
    return [answer.verdict, ...[...answer.replies].map(([number, reply]) => `${number} ${reply}`)];
  }
}

test("the search finds each reply that a unit has logged, and no other, in memory and in files", async () => {
  const random = new SimRandom(SEED);
  const rig = await Rig.open();
  const { store, fixture } = rig;
  partsOf(store).log.retain({ from: 0, bytesMax: Number.POSITIVE_INFINITY });
  const numbers = Array.from({ length: 6000 }, (_, at) => 2 ** 32 - 3000 + at);
  const expected: string[] = [];
  for (const number of numbers) {
    if (random.below(10) === 0) continue;
    const reply = random.pick(["+OK", "+OK", `:${number}`, "x".repeat(random.magnitude(1, 6000))]);
    const sender = random.below(20) === 0 ? 7 : SENDER;
    await rig.write(number, reply, sender);
    if (sender === SENDER) expected.push(`${number} ${reply}`);
    if (random.below(40) === 0) store.pipeline.endTurn();
  }
  await rig.flush();
  const found: string[] = [];
  for (let at = 0; at < numbers.length; at += 500) {
    const [verdict, ...replies] = await rig.ask(numbers.slice(at, at + 500));
    expect([SEED, verdict]).toEqual([SEED, "absent"]);
    found.push(...replies);
  }
  expect(found).toEqual(expected);
  expect(partsOf(store).counts.total).toBe(0);
  expect(await fixture.closeAndCheck()).toEqual([]);
});

test("equal replies of consecutive commands share an entry, and others share few records", async () => {
  const { store } = await Rig.open();
  const loggedFor = (replyOf: (number: number) => string) => {
    const { writtenBytes, nextSequence } = store.log;
    for (let number = 1; number <= 32; number++) {
      store.beginUnit(store.work);
      log(store, number, replyOf(number));
      store.endUnit();
    }
    store.pipeline.endTurn();
    return [store.log.writtenBytes - writtenBytes - 72, store.log.nextSequence - nextSequence];
  };
  expect(loggedFor(() => "+OK\r\n")).toEqual([40, 1]);
  expect(loggedFor((number) => `:${1000 + number}\r\n`)).toEqual([488, 3]);
});

test("replies at the limits of an entry's count and of a short entry's length are found", async () => {
  const rig = await Rig.open();
  const lengths = [...Array<number>(300).fill(5), 126, 127, 128, 127, 127, 0, 1, 0, 0, 128, 128];
  const replies = lengths.map((length) => "x".repeat(length));
  for (const [at, reply] of replies.entries()) {
    rig.store.beginUnit(rig.store.work);
    log(rig.store, at + 1, reply);
    rig.store.endUnit();
  }
  const [, ...found] = await rig.ask([...replies, "none"].map((_, at) => at + 1));
  expect(found).toEqual(replies.map((reply, at) => `${at + 1} ${reply}`));
});

test("a receipt is malformed if it begins with a short entry, or ends within an entry", () => {
  const entry = [1, 1, 0, 0, 9, 0, 0, 0, 0, 0, 65];
  const values = [[...entry, 129, 66, 0], [129, 66], [...entry, 130, 66], entry.slice(0, -1), [1]];
  const areSound = values.map((entries) =>
    isSoundReceipt(Buffer.from([0, 0, 0, 0, 0, 0, ...entries]), 0, 6 + entries.length),
  );
  expect(areSound).toEqual([true, false, false, false, false]);
});

test("a receipt is taken back with its unit", async () => {
  const rig = await Rig.open();
  const { store } = rig;
  store.beginUnit(store.work);
  log(store, 1, "+OK");
  store.abortUnit();
  await rig.write(2, "+OK");
  expect(await rig.ask([1, 2])).toEqual(["absent", "2 +OK"]);
});

test("a start replays receipts, and a move leaves them out", async () => {
  const rig = await Rig.open();
  await rig.write(1, ":1");
  await rig.fixture.reopen();
  expect(await rig.ask([1])).toEqual(["absent", "1 :1"]);
  const { bytes } = (await rig.store.log.readFrames(2, 2, 1024)) as FrameBytes;
  const moved = filterFrames(bytes, { index: 1, skip: 0 }, [{ start: 0, end: 1023 }], 1024);
  expect(moved).toMatchObject({ records: Buffer.alloc(0), index: 2 });
  await rig.flush();
  expect(await rig.fixture.closeAndCheck()).toEqual([]);
});

test("a receipt has no key, no flags, and room for an entry", () => {
  const forms = [
    [0, 0, 0, 16],
    [1, 0, 0, 16],
    [0, 1, 0, 16],
    [0, 0, 1, 16],
    [0, 0, 0, 15],
  ] as const;
  const results = forms.map(([flags, key, subKey, value]) =>
    isWellFormed(RecordType.RECEIPT, flags, key, subKey, value),
  );
  expect(results).toEqual([true, false, false, false, false]);
});

test("absence is not claimed across deleted frames, but later receipts are found", async () => {
  const rig = await Rig.open();
  await rig.write(1, ":1");
  await rig.flush();
  await rig.write(2, ":2");
  await rig.fixture.settle();
  const { log } = partsOf(rig.store);
  log.syncNow();
  log.deleteBefore(log.active);
  const floor = rig.search.floor!.index;
  expect(rig.store.log.firstIndex).toBeGreaterThan(2);
  expect(await rig.ask([1, 2, 3], { floor: 1 })).toEqual(["unknown", "2 :2"]);
  expect(await rig.ask([3], { floor })).toEqual(["absent"]);
});

test("absence is not claimed across writes from before the format", async () => {
  const rig = await Rig.open(RECEIPT_FORMAT - 1);
  expect(rig.search.floor!.index).toBe(0);
  expect(await rig.ask([1])).toEqual(["unknown"]);
  const release = keepFormat(partsOf(rig.store).log);
  await rig.store.logPadding(new Uint8Array(8));
  release();
  await rig.store.logPadding(new Uint8Array(8));
  expect(await rig.ask([1])).toEqual(["unknown"]);
  expect(await rig.ask([1], { floor: rig.search.floor!.index })).toEqual(["absent"]);
});

test("only a writer answers, and not for a later epoch than its own", async () => {
  const rig = await Rig.open();
  expect(await rig.ask([1], { epoch: 1 })).toEqual(["again"]);
  const asked = rig.ask([1]);
  rig.isServing = false;
  expect([await asked, rig.search.floor]).toEqual([["again"], undefined]);
});

test("a receipt counts only once its frame is committed", async () => {
  const rig = await Rig.open();
  const { pipeline } = rig.store;
  await rig.fixture.settle();
  pipeline.replicator = { onWritten() {}, onDurable() {} };
  await rig.write(1, ":1");
  expect(await rig.ask([1])).toEqual(["again"]);
  pipeline.commit(rig.store.log.writtenIndex);
  expect(await rig.ask([1])).toEqual(["absent", "1 :1"]);
});

test("the questions of many forwarders share one pass over the log", async () => {
  const rig = await Rig.open();
  const senders = Array.from({ length: 50 }, (_, at) => at + 1);
  for (const sender of senders) await rig.write(1, `:${sender}`, sender);
  await rig.fixture.settle();
  const { log } = partsOf(rig.store);
  const read = log.readFrames.bind(log);
  let readCount = 0;
  log.readFrames = (...range) => {
    readCount++;
    return read(...range);
  };
  const answers = await Promise.all(senders.map((sender) => rig.ask([1, 2], { sender })));
  expect(answers).toEqual(senders.map((sender) => ["absent", `1 :${sender}`]));
  expect(readCount).toBe(1);
});

test("a question fences its sender's commands up to its highest number, and a mark never falls", async () => {
  const rig = await Rig.open();
  const { fences } = rig;
  await rig.ask([9, 5]);
  await rig.ask([3]);
  expect([8, 9, 10].map((number) => fences.isGivenUp(SENDER, number))).toEqual([true, true, false]);
  expect(fences.isGivenUp(SENDER + 1, 1)).toBe(false);
  expect([0, 1].map((epoch) => fences.isOfOtherEpoch(epoch))).toEqual([false, true]);
});
