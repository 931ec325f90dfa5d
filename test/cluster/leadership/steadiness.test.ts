import { expect, test } from "bun:test";
import { Steadiness } from "../../../src/cluster/leadership/steadiness.ts";

test("Steadiness counts the loss of the writer role as trouble, although the node stays present", () => {
  const ids = ["a", "b", "c"];
  const layoutWith = (writer: string) => {
    const members = ids.map((nodeId) => ({ nodeId }));
    return {
      sets: [{ id: "s", writer, members, writeQuorum: 2, replicationFactor: 3, isDraining: false }],
      nodes: new Map(ids.map((id) => [id, { zone: "", machine: id, isPresent: true }])),
    };
  };
  const steadiness = new Steadiness(1000);
  steadiness.note(layoutWith("a"), [], 0);
  steadiness.note(layoutWith("b"), [], 5000);
  expect(ids.filter((id) => steadiness.isTrusted(id, 5500))).toEqual(["b", "c"]);
  expect(steadiness.isTrusted("a", 6000)).toBe(true);
});
