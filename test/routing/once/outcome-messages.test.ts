import { expect, test } from "bun:test";
import {
  decodeAnswer,
  decodeFloor,
  decodeQuestion,
  encodeAnswer,
  encodeFloor,
  encodeQuestion,
  type OutcomeAnswer,
  QUESTION_NUMBERS_MAX,
} from "../../../src/routing/once/outcome-messages.ts";
import { SimRandom } from "../../sim/random.ts";

const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const RUNS = Number(process.env["DKV_FUZZ_RUNS"] ?? 300);

const numberOf = (random: SimRandom) =>
  random.pick([0, 2 ** 31, 2 ** 48 - 1000]) + random.below(999);

function answerOf(random: SimRandom): OutcomeAnswer {
  const replies = Array.from({ length: random.below(5) }, (): [number, Buffer] => [
    numberOf(random),
    Buffer.from(random.bytes(random.pick([0, 5, 300]))),
  ]);
  return {
    verdict: random.pick(["absent", "unknown", "more"] as const),
    replies: new Map(replies),
  };
}

test("floors, questions and answers come back as they were", () => {
  for (let seed = SEED; seed < SEED + RUNS; seed++) {
    const random = new SimRandom(seed);
    const next = () => numberOf(random);
    const floor = { epoch: next(), index: next() };
    const numbers = Array.from({ length: 1 + random.below(9) }, next);
    const question = { sender: next(), epoch: next(), floor: next(), numbers };
    const answer = answerOf(random);
    expect([
      seed,
      decodeFloor(encodeFloor(floor)),
      decodeQuestion(encodeQuestion(question)),
      decodeAnswer(encodeAnswer(answer)),
    ]).toEqual([seed, floor, question, answer]);
  }
});

test("the decoders throw nothing, and take only bytes that an encoder makes", () => {
  for (let seed = SEED; seed < SEED + 10 * RUNS; seed++) {
    const random = new SimRandom(seed);
    const whole = random.pick([encodeAnswer(answerOf(random)), Buffer.from(random.bytes(40))]);
    const bytes = whole.subarray(0, random.pick([whole.length, random.below(whole.length)]));
    bytes[random.below(whole.length)] = random.pick([0, 1, 2, 255]);
    const [floor, question, answer] = [
      decodeFloor(bytes),
      decodeQuestion(bytes),
      decodeAnswer(bytes),
    ];
    for (const again of [
      floor && encodeFloor(floor),
      question && encodeQuestion(question),
      answer && encodeAnswer(answer),
    ])
      expect([seed, again ?? bytes]).toEqual([seed, bytes]);
  }
});

test("an error is no answer, and a question has from one to the most numbers", () => {
  expect(decodeAnswer(Buffer.from("-ERR too large\r\n"))).toBeUndefined();
  const decoded = [0, QUESTION_NUMBERS_MAX, QUESTION_NUMBERS_MAX + 1].map((count) => {
    const numbers = Array<number>(count).fill(1);
    return decodeQuestion(encodeQuestion({ sender: 1, epoch: 1, floor: 0, numbers })) !== undefined;
  });
  expect(decoded).toEqual([false, true, false]);
});
