/**
 * Collections of all types, and strings, that one simulated client alone uses, in long pipelines. Each write adds one element, and a read
 * has to show all of them. The keys are many, and strings fill segments beside them: a patch often finds its base in a table.
 *
 * A key is left for another one after a write without a known outcome, which may still run at any time.
 */
import type { ReplyValue } from "../../support/raw-connection.ts";
import type { Command, Reply } from "./client-link.ts";
import type { OwnKeysOptions, Pipeline } from "./own-keys.ts";

const KEYS = 30;
const READ_SHARE = 0.2;
const FILLER_SHARE = 0.05;
const FILLER = "f".repeat(6000);
/** Long enough for a few dozen elements to outgrow one page. */
const ELEMENT_BYTES = 150;

const GROUP_WORK_EVERY = 8;
/** Adds an entry between three that it deletes again. All earlier entries stay only because they are pending. */
const GROUP_WORK = `local key, call = KEYS[1], redis.call
local function add(value) return call('XADD', key, '*', 'field', value) end
local first, second, kept = add(''), add(''), add(ARGV[1])
local third = add('')
redis.pcall('XGROUP', 'CREATE', key, 'g', 0)
call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', key, '>')
call('XNACK', key, 'g', 'FAIL', 'IDS', 1, kept)
call('XREADGROUP', 'GROUP', 'g', 'd', 'COUNT', 1, 'CLAIM', 0, 'STREAMS', key, '>')
call('XACKDEL', key, 'g', 'IDS', 1, first)
call('XACK', key, 'g', second, third)
call('XDELEX', key, 'ACKED', 'IDS', 2, second, kept)
return call('XTRIM', key, 'MAXLEN', 0, 'ACKED')`;

/** Adds a member after some pages of others, which it removes again. */
const RANGE_WORK = `for i = 1, 40 do redis.call('ZADD', KEYS[1], -i, ARGV[2] .. -i) end
redis.call('ZADD', KEYS[1], ARGV[1], ARGV[2])
redis.call('ZPOPMIN', KEYS[1], 3)
return redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', -1)`;
const RANGE_WORK_EVERY = 32;

const ADD_MEMBER = `redis.call('JSON.SET', KEYS[1], '$', '{}', 'NX')
return redis.call('JSON.SET', KEYS[1], ARGV[1], ARGV[2])`;
const PROLONG = `redis.call('APPEND', KEYS[1], ARGV[1])
return redis.call('EXPIRE', KEYS[1], ARGV[2])`;
/** The second layer outgrows the filter's record. */
const FILTER_SETTINGS = ["CAPACITY", "5", "ERROR", "1e-9", "EXPANSION", "200"];

interface CollectionType {
  /** Adds an element. `number` grows with each command, so an element that is sent later sorts later. */
  add(key: string, element: string, number: number): Command;
  /** `sent` has all elements that were sent so far, also the refused ones. */
  read(key: string, sent: readonly string[]): Command;
  /** Whether a read may show elements that were never added. */
  readonly hasFalsePositives?: boolean;
  /** Returns the elements in the reply of read(), oldest first. */
  elementsOf(reply: ReplyValue[], sent: readonly string[]): ReplyValue[];
}

const TYPES: readonly CollectionType[] = [
  {
    add: (key, element, number) => ["HSET", key, `${number}`, element],
    read: (key) => ["HVALS", key],
    elementsOf: (reply) => reply.toSorted(),
  },
  {
    add: (key, element) => ["SADD", key, element],
    read: (key) => ["SMEMBERS", key],
    elementsOf: (reply) => reply.toSorted(),
  },
  {
    add: (key, element, number) =>
      number % RANGE_WORK_EVERY === 0
        ? ["EVAL", RANGE_WORK, "1", key, `${number}`, element]
        : ["ZADD", key, `${number}`, element],
    read: (key) => ["ZRANGE", key, "0", "-1"],
    elementsOf: (reply) => reply,
  },
  {
    add: (key, element) => ["RPUSH", key, element],
    read: (key) => ["LRANGE", key, "0", "-1"],
    elementsOf: (reply) => reply,
  },
  {
    add: (key, element, number) =>
      number % GROUP_WORK_EVERY === 0
        ? ["EVAL", GROUP_WORK, "1", key, element]
        : ["XADD", key, "*", "field", element],
    read: (key) => ["XRANGE", key, "-", "+"],
    elementsOf: (reply) => (reply as [string, string[]][]).map(([, fields]) => fields[1]!),
  },
  {
    add: (key, element, number) => ["EVAL", ADD_MEMBER, "1", key, `$.m${number}`, `"${element}"`],
    read: (key) => ["JSON.MGET", key, "$.*"],
    elementsOf: ([text]) => JSON.parse(`${text ?? "[]"}`),
  },
  {
    add: (key, element) => ["BF.INSERT", key, ...FILTER_SETTINGS, "ITEMS", element],
    read: (key, sent) => ["BF.MEXISTS", key, ...sent, "never sent"],
    hasFalsePositives: true,
    elementsOf: (reply, sent) =>
      reply.flatMap((has, at) => (Number(has) === 1 ? [`${sent[at]}`] : [])),
  },
  {
    add: (key, element, number) => ["EVAL", PROLONG, "1", key, `${element} `, `${1e9 + number}`],
    read: (key) => ["MGET", key],
    elementsOf: ([text]) => `${text ?? ""}`.split(" ").slice(0, -1),
  },
];

interface OwnCollection {
  readonly at: number;
  readonly name: string;
  readonly type: CollectionType;
  readonly elements: string[];
  readonly sent: string[];
}

export interface CheckedStep {
  readonly command: Command;
  check(reply: Reply): void;
}

export const pipelineOf = (steps: readonly CheckedStep[]): Pipeline => ({
  commands: steps.map(({ command }) => command),
  check: (replies) => {
    for (const [index, step] of steps.entries()) step.check(replies[index]!);
  },
});

export class OwnCollections {
  readonly #options: Pick<OwnKeysOptions, "id" | "random" | "onKey">;
  readonly #keys = new Map<number, OwnCollection>();
  #lastNumber = 0;

  constructor(options: Pick<OwnKeysOptions, "id" | "random" | "onKey">) {
    this.#options = options;
  }

  pipeline(length: number): Pipeline {
    const { random } = this.#options;
    const choose = (key: OwnCollection): CheckedStep => {
      if (random.chance(FILLER_SHARE))
        return { command: ["SET", `filler{${key.name}}`, FILLER], check: () => undefined };
      return random.chance(READ_SHARE) ? this.#read(key) : this.#add(key);
    };
    return pipelineOf(Array.from({ length }, () => choose(this.#pick())));
  }

  readAll(): Pipeline {
    return pipelineOf([...this.#keys.values()].map((key) => this.#read(key)));
  }

  #pick(): OwnCollection {
    const { id, random, onKey } = this.#options;
    const at = random.below(random.pick([TYPES.length, KEYS]));
    let key = this.#keys.get(at);
    if (key === undefined) {
      const name = `collection-${id}-${++this.#lastNumber}`;
      key = { at, name, type: TYPES[at % TYPES.length]!, elements: [], sent: [] };
      this.#keys.set(at, key);
      onKey(name);
    }
    return key;
  }

  #add(key: OwnCollection): CheckedStep {
    const number = ++this.#lastNumber;
    const element = `${number}`.padStart(ELEMENT_BYTES, "0");
    key.sent.push(element);
    return {
      command: key.type.add(key.name, element, number),
      check: ({ outcome }) => {
        if (outcome === "done") key.elements.push(element);
        if (outcome === "unknown" && this.#keys.get(key.at) === key) this.#keys.delete(key.at);
      },
    };
  }

  #read(key: OwnCollection): CheckedStep {
    return {
      command: key.type.read(key.name, key.sent),
      check: ({ outcome, value }) => {
        if (outcome !== "done" || this.#keys.get(key.at) !== key) return;
        const shown = key.type
          .elementsOf(value as ReplyValue[], key.sent)
          .filter((each) => !key.type.hasFalsePositives || key.elements.includes(`${each}`));
        if (Bun.deepEquals(shown, key.elements)) return;
        throw new Error(
          `${key.name}, which client ${this.#options.id} alone uses, has ${shown.map(Number)} instead of ${key.elements.map(Number)}`,
        );
      },
    };
  }
}
