import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { SystemClock } from "../../src/base/clock.ts";
import { CommandRunner, type ConsoleCaller } from "../../src/console/api/command-runner.ts";
import { ReplyDecoder } from "../../src/console/api/reply-decoder.ts";
import {
  bytesOfText,
  isText,
  showBytes,
  showEscaped,
  textOfBytes,
} from "../../src/console/page/bytes.ts";
import { ConsoleTerminal } from "../../src/console/page/command-line/terminal.ts";
import { microsText } from "../../src/console/page/ui/figures.ts";
import { SYSTEM_USER } from "../../src/execution/access/user.ts";
import { CommandNames } from "../../src/execution/table/command-names.ts";

test.each([
  [bytesOfText("größe 😀 <b>"), "größe 😀 <b>", true],
  ["a\tb\n", "a\\x09b\\x0a", true],
  ["a\r\n", "a\\x0d\\x0a", false],
  ["caf\xe9\xc3", "caf\\xe9\\xc3", false],
  ["\xed\xa0\x80", "\\xed\\xa0\\x80", false],
  [bytesOfText("a\u202eb"), "a\\xe2\\x80\\xaeb", false],
  [bytesOfText("\ufeff"), "\\xef\\xbb\\xbf", false],
])("bytes %j are shown as %j", (bytes, shown, isEditable) => {
  expect([showBytes(bytes), isText(bytes)]).toEqual([shown, isEditable]);
  if (isEditable) expect(bytesOfText(textOfBytes(bytes))).toBe(bytes);
});

test.each([
  ["gr\\xc3\\xb6\\xc3\\x9fe \\xf0\\x9f\\x98\\x80\\xff", "größe 😀\\xff"],
  ["\\\\xc3\\xb6", "\\\\xc3\\xb6"],
  ["\\xe2\\x80\\xae", "\\xe2\\x80\\xae"],
])("the printed reply %s is shown as %s", (printed, shown) => {
  expect(showEscaped(printed)).toBe(shown);
});

test("microsText has three digits", () => {
  expect([850, 999.7, 12_345, 999_999].map(microsText)).toEqual([
    "850 µs",
    "1 ms",
    "12.3 ms",
    "1 s",
  ]);
});

test("ReplyDecoder gives the same values wherever chunks end", async () => {
  const bytes = Buffer.from(
    "+OK\r\n*4\r\n*0\r\n*1\r\n*1\r\n:-5\r\n$-1\r\n$0\r\n\r\n$9\r\n01\r\n\xff5678\r\n$4\r\nab\r\n\r\n*-1\r\n-ERR no\r\n",
    "latin1",
  );
  const expected = [
    "OK",
    [[], [[-5]], null, ""],
    { cut: "\n\xff56", length: 9 },
    "ab\r\n",
    null,
    { error: "ERR no" },
  ];
  const property = fc.property(fc.array(fc.nat(bytes.length)), (cuts) => {
    const decoder = new ReplyDecoder({ stringBytesMax: 4, cutFrom: 3 });
    const ends = [...cuts.toSorted((a, b) => a - b), bytes.length];
    for (const [at, end] of ends.entries()) decoder.push(bytes.subarray(ends[at - 1] ?? 0, end));
    expect(decoder.replies).toEqual(expected);
  });
  await fc.assert(property);
});

describe("CommandRunner", () => {
  function runnerOf(read: () => Promise<Buffer>, isStopping = false) {
    const ignore = () => undefined;
    const client = { send: () => Promise.resolve(true), read, setName: ignore, close: ignore };
    const users = { named: () => SYSTEM_USER };
    const context = { clock: new SystemClock(), commandNames: new CommandNames([]), users };
    return new CommandRunner({
      server: { context, localClient: () => client },
      user: SYSTEM_USER,
      signal: new AbortController().signal,
      isStopping: () => isStopping,
    } as unknown as ConsoleCaller);
  }

  test("keeps no chunk of a string that it cuts", async () => {
    const length = 100;
    const sent: WeakRef<Buffer>[] = [];
    let kept = length;
    const read = async () => {
      const isEnd = sent.length > length;
      if (isEnd) {
        await Bun.sleep(0);
        Bun.gc(true);
        kept = sent.filter((each) => each.deref() !== undefined).length;
      }
      const chunk = Buffer.from(isEnd ? "\r\n" : sent.length === 0 ? `$${length}\r\n` : "x");
      sent.push(new WeakRef(chunk));
      return chunk;
    };
    const replies = await runnerOf(read).run([["GET", "a"]], { stringBytesMax: 1 });
    expect(replies).toEqual([{ cut: "x", length }]);
    expect(kept).toBeLessThan(length / 2);
  });

  test("begins no run at a server that stops", async () => {
    const runner = runnerOf(() => Promise.resolve(Buffer.from("+PONG\r\n")), true);
    expect(await runner.run([["PING"]])).toEqual([{ error: "LOADING the server is stopping" }]);
  });
});

describe("ConsoleTerminal", () => {
  async function typed(lines: readonly string[], isAgreed = false) {
    const sent: string[] = [];
    const terminal = new ConsoleTerminal({
      send: ({ lines: given, database, isConfirmed }) => {
        if (given.includes("flushall") && !isConfirmed)
          return Promise.resolve({ drastic: "FLUSHALL" });
        sent.push(`${database}: ${given.join(", ")}`);
        return Promise.resolve({
          replies: given.map((text) => ({ text, isError: text.includes("99") })),
        });
      },
      readDocs: () => Promise.resolve([]),
      confirm: () => Promise.resolve(isAgreed),
      onChange: () => undefined,
    });
    for (const line of lines) await terminal.enter(line, ">");
    return sent;
  }

  test("a transaction is sent as a whole, or not at all", async () => {
    expect(await typed(["multi", "a", "discard", "MULTI", "b", "exec", "c"])).toEqual([
      "0: multi",
      "0: MULTI",
      "0: MULTI, b, exec",
      "0: c",
    ]);
  });

  test("no transaction begins if MULTI is refused", async () => {
    expect(await typed(["multi 99", "a"])).toEqual(["0: multi 99", "0: a"]);
  });

  test("SELECT applies to later lines if it has succeeded", async () => {
    expect(await typed(["select 2", "select 99", "a"])).toEqual([
      "0: select 2",
      "2: select 99",
      "2: a",
    ]);
  });

  test("a drastic command is sent only after a yes", async () => {
    expect(await typed(["flushall"])).toEqual([]);
    expect(await typed(["flushall"], true)).toEqual(["0: flushall"]);
  });
});
