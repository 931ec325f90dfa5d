/** Compares a folder with the users that its running cluster has stored. Commands change those, so no file shows them. */
import { createHash } from "node:crypto";
import { knowsNodeRules } from "../../base/record/formats.ts";
import { ToolError } from "../tool-error.ts";
import type { MachineFolder } from "./folder/cluster-folder.ts";
import type { ProcedureContext } from "./procedure.ts";

export const hashOf = (password: string) => createHash("sha256").update(password).digest("hex");

/** Returns undefined if each node is away, or answers with an error. */
async function askAnyNode(
  { folder, states, cluster }: ProcedureContext,
  ...words: string[]
): Promise<string | undefined> {
  for (const { endpoint } of folder.nodes.filter(({ host }) => states.has(host))) {
    try {
      return await cluster.ask(endpoint, words);
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
    }
  }
  return undefined;
}

/** Returns true if `default` has the password `next` and none of `former`, as after CONFIG SET requirepass. */
export async function hasReplacedPassword(
  context: ProcedureContext,
  former: readonly string[],
  next: string,
): Promise<boolean> {
  const user = (await askAnyNode(context, "ACL", "GETUSER", "default")) ?? "";
  const has = (password: string) => user.includes(hashOf(password));
  return has(next) && !former.some(has);
}

const usersLineOf = ({ settings }: MachineFolder) =>
  settings.get("aclfile") ? settings.lineOf("aclfile") : settings.lineOf("user");

/** Throws ToolError if a gateway would not start, because it has users and the cluster has only `requirepass`. */
export async function requireNoGatewayUsers(
  context: ProcedureContext,
  isNewCluster = false,
): Promise<void> {
  const { folder, states, debian } = context;
  const { nodes } = folder;
  const [line] = folder.folders.flatMap((it) => (it.service("gateway") && usersLineOf(it)) || []);
  const version = debian?.version ?? states.get(nodes[0]!.host)?.version;
  if (line === undefined || version === undefined || !knowsNodeRules(version)) return;
  if (!nodes[0]!.settings.get("requirepass") || nodes.some(usersLineOf)) return;
  const hasNone =
    isNewCluster ||
    ((await askAnyNode(context, "ACL", "USERS")) === "default" &&
      (await askAnyNode(context, "INFO", "secrets"))?.includes("default_user_stored:0"));
  if (hasNone)
    throw new ToolError(`${line.place}: a gateway does not start with users that the nodes lack`, {
      hint: "Give its aclfile or user lines to the nodes, or remove them.",
    });
}
