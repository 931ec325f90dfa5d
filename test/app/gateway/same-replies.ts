/** Sends each command of the table to the primary and to a gateway, from the same data, and compares the replies. */
import { COMMANDS, type CommandSpec } from "../../../src/execution/table/command-table.ts";
import { NOT_AT_GATEWAY } from "../../../src/routing/gateway/gateway-route.ts";
import { formsOf } from "../../commands/generated/command-forms.ts";
import {
  copiesOf,
  isError,
  SampleValues,
  typesOf,
  type Words,
} from "../../commands/generated/sample-values.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import type { ReplyValue } from "../../support/raw-connection.ts";

/** These would end the test's cluster or change it for the other commands. */
const UNSENT = /^(shutdown|replicaof|slaveof|cluster\|(failover|forget|leave|mode|recover|reset))$/;
/** The reply describes the process or the connection that gives it, or a moment. Only its kind is compared. */
const OF_PROCESS =
  /^(info|role|hello|time|lastsave|wait|waitaof|client\|(id|info|list)|acl\|(genpass|log)|cluster\|.*|memory\|(stats|doctor|malloc-stats)|latency\|.*|slowlog\|.*|ft\.info|ts\.(in|de)crby|object\|idletime)$/;
/** The work of operators, which only a node does. */
const OF_OPERATORS = /^cluster\|(abort|drain|join|move|moves|rebalance)$/;
const [KEY, OTHER_KEY] = ["{t}key", "{t}other"];
const INDEX: Words[] = [
  ["FT.DROPINDEX", "m1"],
  ["FT.CREATE", "m1", "PREFIX", "1", "doc:", "SKIPINITIALSCAN", "SCHEMA", "m1", "TAG"],
  ["HSET", "doc:1", "m1", "m1"],
];

const UNMOVE: Words[] = [
  ["SELECT", "1"],
  ["DEL", KEY],
];

function kindOf(reply: ReplyValue | undefined): unknown {
  if (isError(reply)) return reply;
  return Array.isArray(reply) ? "array" : typeof reply;
}

function comparable(spec: CommandSpec, reply: ReplyValue | undefined): unknown {
  const isVarying = OF_PROCESS.test(spec.name) || spec.tips.includes("nondeterministic_output");
  return isVarying && !/^(scan|randomkey)$/.test(spec.name) ? kindOf(reply) : reply;
}

/** Returns a line for each command whose replies differ. */
export async function differingReplies(primary: number, gateway: number): Promise<string[]> {
  const differences: string[] = [];
  let samples = await SampleValues.write(primary, ["small"]);
  for (const spec of COMMANDS.filter(({ isRunnable, name }) => isRunnable && !UNSENT.test(name))) {
    const request = samples.textsOf(formsOf(spec)[0]!.words, KEY, OTHER_KEY);
    const replyAt = async (port: number) => {
      const setup = spec.name.startsWith("ft.") ? INDEX : spec.name === "move" ? UNMOVE : [];
      await askAll(primary, [...copiesOf(typesOf(spec)[0]!, "small", KEY, OTHER_KEY), ...setup]);
      // RANDOMKEY has one choice, and a connection's first command has no earlier state.
      const before =
        spec.name === "randomkey"
          ? [
              ["SELECT", "9"],
              ["SET", "only", "1"],
            ]
          : [];
      const reply = (await askAll(port, [...before, request])).at(-1);
      if ((spec.mayWrite && !spec.hasKeys) || spec.usesScriptCache)
        samples = await SampleValues.write(primary, ["small"]);
      return comparable(spec, reply);
    };
    const isRefused = spec.needsNode || OF_OPERATORS.test(spec.name);
    const wanted = isRefused ? `-${NOT_AT_GATEWAY}` : await replyAt(primary);
    const given = await replyAt(gateway);
    const isSame = OF_OPERATORS.test(spec.name)
      ? isError(given as string)
      : Bun.deepEquals(given, wanted);
    const show = (reply: unknown) => Bun.inspect(reply).slice(0, 200);
    if (!isSame) differences.push(`${request.join(" ")}: ${show(given)}, not ${show(wanted)}`);
  }
  return differences;
}
