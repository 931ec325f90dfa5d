/** Asks the nodes which secrets and certificates they have in force, by INFO secrets. No login is tried, so none fails. */
import { shellWord } from "../../base/text/typed-words.ts";
import type { CheckObstacle } from "../apply/cluster-access.ts";
import type { MachineFolder } from "../apply/folder/cluster-folder.ts";
import { sessionOf } from "../apply/machine-steps.ts";
import type { ProcedureContext } from "../apply/procedure.ts";
import { waitUntil } from "../apply/waiting.ts";
import { ToolError } from "../tool-error.ts";

type Fields = ReadonlyMap<string, string>;

/** Returns the name of something that the machine's folder has, and its node does not; undefined if all is in force. */
export type InForce = (machine: MachineFolder, fields: Fields) => string | undefined;

/** Throws ToolError. */
export async function secretFieldsOf(
  { cluster }: ProcedureContext,
  { host, endpoint }: MachineFolder,
): Promise<Fields> {
  const text = await cluster.ask(endpoint, ["INFO", "secrets"]);
  const fields = new Map([...text.matchAll(/^(\w+):(.*)$/gm)].map((it) => [it[1]!, it[2]!]));
  if (fields.size > 0) return fields;
  throw new ToolError(`${host} does not show which secrets it has`, {
    hint: "Restart it if it runs an earlier version than is installed. The user default needs +config|get.",
  });
}

async function obstaclesAt(
  context: ProcedureContext,
  machine: MachineFolder,
  inForce: InForce,
): Promise<CheckObstacle[]> {
  try {
    const lacking = inForce(machine, await secretFieldsOf(context, machine));
    if (lacking === undefined) return [];
    const advice = `Read its log: ssh -t ${shellWord(machine.host)} sudo journalctl -eu dkv`;
    return [
      { text: `${machine.host} has another ${lacking} in force than ${machine.path}.`, advice },
    ];
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    return [{ text: `${error.message}.`, ...(error.hint && { advice: error.hint }) }];
  }
}

async function obstacles(context: ProcedureContext, inForce: InForce): Promise<CheckObstacle[]> {
  const nodes = context.folder.machinesWith("node");
  return (await Promise.all(nodes.map((it) => obstaclesAt(context, it, inForce)))).flat();
}

/** Throws ToolError. */
export async function requireInForce(context: ProcedureContext, inForce: InForce): Promise<void> {
  const [first] = await obstacles(context, inForce);
  if (first !== undefined)
    throw new ToolError(first.text, {
      hint: "A rotation begins from running nodes that have the folder's secrets. After CONFIG SET, put that value into the folder, and run dkv cluster apply.",
    });
}

/** Throws ToolError after `--wait`. */
export async function waitUntilInForce(context: ProcedureContext, inForce: InForce): Promise<void> {
  for (const machine of context.folder.machinesWith("node")) {
    if ((await obstaclesAt(context, machine, inForce)).length === 0) continue;
    // The node may have refused the signal of an earlier run, for a cause that is corrected now.
    await sessionOf(context, machine).control("reload", machine.service("node")!);
    await sessionOf(context, machine).settle(machine.service("node")!);
  }
  await waitUntil(context, "nodes that have read their files", () => obstacles(context, inForce));
}
