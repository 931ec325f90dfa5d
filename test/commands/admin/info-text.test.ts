import { expect, test } from "bun:test";
import { sectionText } from "../../../src/commands/admin/info/text.ts";

test("sectionText follows each change of a name, a value and the number of fields", () => {
  for (const lines of [["a:1"], ["a:1"], ["b:1"], ["b:2"], ["b:2", "c:3"], ["b:2"], []]) {
    const fields = lines.map((line) => line.split(":"));
    expect(sectionText("Head", fields)).toBe(["# Head", ...lines, ""].join("\r\n"));
  }
});
