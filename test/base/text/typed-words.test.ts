import { expect, test } from "bun:test";
import { addressOf, shellWord } from "../../../src/base/text/typed-words.ts";

test("only an IPv6 address gets brackets", () => {
  expect(addressOf({ host: "::1", port: 7000 })).toBe("[::1]:7000");
  expect(addressOf({ host: "db", port: 7000 })).toBe("db:7000");
});

test.each(["", "a b", "it's", "$HOME", "*", "a%+=:,@/b"])(
  "a shell reads the word %j back",
  (text) => {
    const { stdout } = Bun.spawnSync(["sh", "-c", `printf '<%s>' ${shellWord(text)} end`]);
    expect(`${stdout}`).toBe(`<${text}><end>`);
  },
);
