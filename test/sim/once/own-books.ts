/**
 * Keys that one client alone uses, with commands that show if they run twice, not at all, or out of order. A book is a string to
 * which writes append their marks, a counter, a set and a queue. A model predicts every reply, and what the committed log holds in the end.
 *
 * An unknown outcome closes the book. Its string must still have each answered mark once, no refused one, and no other one twice.
 */
import type { ReplyValue } from "../../support/raw-connection.ts";
import type { Command, Reply } from "../cluster/client-link.ts";
import type { Pipeline } from "../cluster/own-keys.ts";
import type { SimRandom } from "../random.ts";

/** A few of these fill a segment. */
const BALLAST_BYTES = 24_000;

const WRONG_TYPE = "-WRONGTYPE Operation against a key holding the wrong kind of value";
const SCRIPT = `for i = 1, ARGV[2] do redis.call('exists', KEYS[1]) end
  return {redis.call('append', KEYS[1], ARGV[1]), redis.call('incr', KEYS[2])}`;
const FAILING_SCRIPT =
  "return redis.error_reply('LATE ' .. redis.call('append', KEYS[1], ARGV[1]))";
const MARK = /\[\d+\]/g;

class Contents {
  text = "";
  count = 0;
  readonly members: string[] = [];
  readonly queue: string[] = [];

  append(mark: string): number {
    this.text += mark;
    return this.text.length;
  }
}

type Keys = Readonly<Record<"text" | "count" | "set" | "queue" | "ballast", string>>;

interface Entry {
  /** The last reply counts. */
  commands(keys: Keys, mark: string): Command[];
  /** Changes the model as the commands change the keys, and returns their reply. */
  run(contents: Contents, mark: string, keys: Keys): ReplyValue;
  readonly isRead?: true;
}

function script(calls: number): Entry {
  return {
    commands: ({ text, count }, mark) => [["EVAL", SCRIPT, "2", text, count, mark, `${calls}`]],
    run: (contents, mark) => [contents.append(mark), ++contents.count],
  };
}

const ENTRIES = {
  append: {
    commands: ({ text }, mark) => [["APPEND", text, mark]],
    run: (contents, mark) => contents.append(mark),
  },
  incr: { commands: ({ count }) => [["INCR", count]], run: (contents) => ++contents.count },
  /** Several in a row have equal replies. */
  add: {
    commands: ({ set }, mark) => [["SADD", set, mark]],
    run: ({ members }, mark) => Math.sign(members.push(mark)),
  },
  push: {
    commands: ({ queue }, mark) => [["RPUSH", queue, mark]],
    run: ({ queue }, mark) => queue.push(mark),
  },
  pop: { commands: ({ queue }) => [["LPOP", queue]], run: ({ queue }) => queue.shift() ?? null },
  take: {
    commands: ({ queue }) => [["BLPOP", queue, "0.05"]],
    run: ({ queue }, _, keys) => (queue.length === 0 ? null : [keys.queue, queue.shift()!]),
  },
  get: {
    commands: ({ count }) => [["GET", count]],
    run: ({ count }) => (count === 0 ? null : `${count}`),
    isRead: true,
  },
  length: {
    commands: ({ text }) => [["STRLEN", text]],
    run: ({ text }) => text.length,
    isRead: true,
  },
  size: {
    commands: ({ set }) => [["SCARD", set]],
    run: ({ members }) => members.length,
    isRead: true,
  },
  /** Changes nothing, unless it comes first. */
  claim: {
    commands: ({ text }, mark) => [["SET", text, mark, "NX"]],
    run: (contents, mark) => (contents.text === "" && contents.append(mark) > 0 ? "OK" : null),
  },
  mistake: {
    commands: ({ text }) => [["LPOP", text]],
    run: ({ text }) => (text === "" ? null : WRONG_TYPE),
  },
  transaction: {
    commands: ({ text, count }, mark) => [
      ["MULTI"],
      ["APPEND", text, mark],
      ["INCR", count],
      ["EXEC"],
    ],
    run: (contents, mark) => [contents.append(mark), ++contents.count],
  },
  /** May answer nil instead. */
  update: {
    commands: ({ text }, mark) => [["WATCH", text], ["MULTI"], ["APPEND", text, mark], ["EXEC"]],
    run: (contents, mark) => [contents.append(mark)],
  },
  script: script(3),
  "failing script": {
    commands: ({ text }, mark) => [["EVAL", FAILING_SCRIPT, "1", text, mark]],
    run: (contents, mark) => `-LATE ${contents.append(mark)}`,
  },
  "long script": script(800),
  /** A short request for a long record. REQUIRES: Book.fillBallast has run. */
  copy: { commands: ({ ballast }, mark) => [["COPY", ballast, ballast + mark]], run: () => 1 },
} satisfies Record<string, Entry>;

export type EntryKind = keyof typeof ENTRIES;

/** The kinds that need no preparation, and take no time. */
const PLAIN_KINDS = (Object.keys(ENTRIES) as EntryKind[]).filter(
  (kind) => kind !== "copy" && kind !== "long script",
);

export class Book {
  /** The hash tag of its keys. */
  readonly tag: string;
  readonly keys: Keys;
  readonly #contents = new Contents();
  readonly #copies: string[] = [];
  /** The marks from the first unknown outcome on. */
  readonly #lateMarks = new Map<string, Reply["outcome"]>();
  #lastMark = 0;

  constructor(name: string) {
    const tag = `{${name}}`;
    this.tag = tag;
    this.keys = {
      text: `text${tag}`,
      count: `count${tag}`,
      set: `set${tag}`,
      queue: `queue${tag}`,
      ballast: `ballast${tag}`,
    };
  }

  get isClosed(): boolean {
    return this.#lateMarks.size > 0;
  }

  get fillBallast(): Command {
    return ["SET", this.keys.ballast, "b".repeat(BALLAST_BYTES)];
  }

  pipeline(kinds: readonly EntryKind[]): Pipeline {
    const commands: Command[] = [];
    const steps = kinds.map((kind) => {
      const mark = `[${++this.#lastMark}]`;
      return { kind, mark, end: commands.push(...ENTRIES[kind].commands(this.keys, mark)) };
    });
    const check = (replies: readonly Reply[]): void => {
      for (const { kind, mark, end } of steps) this.#enter(kind, mark, replies[end - 1]!);
    };
    return { commands, check };
  }

  /** Reads all keys. */
  audit(): Pipeline {
    const { text, count, set, queue } = this.keys;
    const commands = [
      ["GET", text],
      ["GET", count],
      ["SMEMBERS", set],
      ["LRANGE", queue, "0", "-1"],
      ["EXISTS", `none${this.tag}`, ...this.#copies],
    ];
    const check = (replies: readonly Reply[]): void => {
      if (replies.some(({ outcome }) => outcome !== "done")) return;
      const [text, count, set, queue, copies] = replies.map(({ value }) => value);
      if (this.isClosed) {
        this.#checkMarks(`${text ?? ""}`);
        return;
      }
      const contents = this.#contents;
      this.#expect("the text", text ?? "", contents.text);
      this.#expect("the counter", Number(count), contents.count);
      this.#expect("the set", (set as string[]).toSorted(), contents.members.toSorted());
      this.#expect("the queue", queue!, contents.queue);
      this.#expect("the number of copies", copies!, this.#copies.length);
    };
    return { commands, check };
  }

  #enter(kind: EntryKind, mark: string, { outcome, value }: Reply): void {
    const entry: Entry = ENTRIES[kind];
    const isVoid = kind === "update" && outcome === "done" && value === null;
    if (this.isClosed || (outcome === "unknown" && entry.isRead !== true)) {
      const isMarking = /^(append|transaction|update|.*script)$/.test(kind) && !isVoid;
      this.#lateMarks.set(mark, outcome === "done" && !isMarking ? "unknown" : outcome);
      return;
    }
    if (outcome !== "done" || isVoid) return;
    if (kind === "copy") this.#copies.push(this.keys.ballast + mark);
    this.#expect(`the reply to ${kind} ${mark}`, value, entry.run(this.#contents, mark, this.keys));
  }

  #checkMarks(text: string): void {
    const known = this.#contents.text;
    this.#expect("the beginning of the text", text.slice(0, known.length), known);
    const found: string[] = text.slice(known.length).match(MARK) ?? [];
    const expected = [...this.#lateMarks]
      .filter(([mark, outcome]) =>
        outcome === "unknown" ? found.includes(mark) : outcome === "done",
      )
      .map(([mark]) => mark);
    this.#expect("the marks after an unknown outcome", found.toSorted(), expected.toSorted());
  }

  #expect(what: string, found: ReplyValue, expected: ReplyValue): void {
    if (Bun.deepEquals(found, expected)) return;
    const [is, due] = [found, expected].map((each) => JSON.stringify(each).slice(-200));
    throw new Error(`book ${this.tag}: ${what} is ${is}, and should be ${due}`);
  }
}

/** The books of one client of a random schedule. */
export class OwnBooks {
  readonly #id: number;
  readonly #random: SimRandom;
  readonly #onKey: (name: string) => void;
  readonly #books: Book[] = [];

  constructor(id: number, random: SimRandom, onKey: (name: string) => void) {
    this.#id = id;
    this.#random = random;
    this.#onKey = onKey;
  }

  /** Kinds come in rows, so that runs have equal replies. */
  pipeline(length: number): Pipeline {
    const random = this.#random;
    const kinds: EntryKind[] = [];
    while (kinds.length < length)
      kinds.push(...Array<EntryKind>(random.magnitude(1, 4)).fill(random.pick(PLAIN_KINDS)));
    return this.#openBook().pipeline(kinds);
  }

  readAll(): Pipeline {
    const audits = this.#books.map((book) => book.audit());
    const check = (replies: readonly Reply[]): void => {
      const rest = [...replies];
      for (const audit of audits) audit.check(rest.splice(0, audit.commands.length));
    };
    return { commands: audits.flatMap(({ commands }) => commands), check };
  }

  #openBook(): Book {
    const last = this.#books.at(-1);
    if (last?.isClosed === false) return last;
    const book = new Book(`book-${this.#id}-${this.#books.length}`);
    this.#books.push(book);
    this.#onKey(book.tag);
    return book;
  }
}
