/** Asks the nodes and gateways which secrets and certificates they have in force, by INFO secrets. No login is tried, so none fails. */
import { shellWord } from "../../base/text/typed-words.ts";
import type { CheckObstacle } from "../apply/cluster-access.ts";
import type { MachineFolder } from "../apply/folder/cluster-folder.ts";
import { connectionOf } from "../apply/folder/folder-connection.ts";
import { PROGRAM } from "../apply/folder/services.ts";
import { MachineLostError } from "../apply/machine/machine-session.ts";
import { sessionOf } from "../apply/machine-steps.ts";
import type { ProcedureContext } from "../apply/procedure.ts";
import { waitUntil } from "../apply/waiting.ts";
import { ToolError } from "../tool-error.ts";

type Fields = ReadonlyMap<string, string>;

/** Returns the name of something that the machine's folder has, and its node or gateway does not; undefined if all is in force. */
export type InForce = (machine: MachineFolder, fields: Fields) => string | undefined;

const QUESTION = ["INFO", "secrets"];

const serverOf = (machine: MachineFolder) => machine.service("node") ?? machine.service("gateway");
const serversIn = ({ folder }: ProcedureContext) => [
  ...folder.nodes,
  ...folder.machinesWith("gateway"),
];

/** Returns the options by which `dkv cli` reaches a gateway on its own host. The certificate is in question, so any is taken. */
function gatewayOptions({ settings, endpoint: { port, isTls } }: MachineFolder): string[] {
  if (port === 0) return ["-s", settings.get("unixsocket") ?? ""];
  const bound = /[^- ]\S*/.exec(settings.get("bind") ?? "")?.[0] ?? "*";
  const host = bound.replace(/^(\*|0\.0\.0\.0)$/, "127.0.0.1").replace(/^::\*?$/, "::1");
  const identity = ["cert", "key"].map((it) => `--${it}=${settings.get(`tls-${it}-file`)}`);
  const tls = [
    "--tls",
    "--insecure",
    ...(settings.get("tls-auth-clients") === "no" ? [] : identity),
  ];
  return ["-h", host, "-p", `${port}`, ...(isTls ? tls : [])];
}

/** A gateway listens only on its own host. Throws ToolError. */
async function askGateway(context: ProcedureContext, machine: MachineFolder): Promise<string> {
  const words = [PROGRAM, "cli", ...gatewayOptions(machine), "--raw", ...QUESTION];
  const variables = {
    DKV_CLI_AUTH: connectionOf(context.folder).password,
    DKV_CLI_KEY_PASS: machine.settings.get("tls-key-file-pass") ?? "",
  };
  const { status, stdout, stderr } = await sessionOf(context, machine).run(words, { variables });
  if (status === 0) return stdout;
  const [reason] = `${stderr}${stdout}`.trim().split("\n");
  throw new ToolError(`the gateway on ${machine.host} cannot be asked: ${reason}`, {
    hint: logAdvice(machine),
  });
}

const logAdvice = (machine: MachineFolder) =>
  `Read its log: ssh -t ${shellWord(machine.host)} sudo journalctl -eu ${serverOf(machine)!.unit}`;

/** Throws ToolError. */
export async function secretFieldsOf(
  context: ProcedureContext,
  machine: MachineFolder,
): Promise<Fields> {
  const { host, endpoint } = machine;
  const text = await (machine.service("gateway")
    ? askGateway(context, machine)
    : context.cluster.ask(endpoint, QUESTION));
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
    const advice = logAdvice(machine);
    return [
      { text: `${machine.name} has another ${lacking} in force than ${machine.path}.`, advice },
    ];
  } catch (error) {
    if (!(error instanceof ToolError) || error instanceof MachineLostError) throw error;
    return [{ text: `${error.message}.`, ...(error.hint && { advice: error.hint }) }];
  }
}

async function obstacles(context: ProcedureContext, inForce: InForce): Promise<CheckObstacle[]> {
  const asked = serversIn(context).map((it) => obstaclesAt(context, it, inForce));
  return (await Promise.all(asked)).flat();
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
  for (const machine of serversIn(context)) {
    if ((await obstaclesAt(context, machine, inForce)).length === 0) continue;
    // The node may have refused the signal of an earlier run, for a cause that is corrected now.
    await sessionOf(context, machine).control("reload", serverOf(machine)!);
    await sessionOf(context, machine).settle(serverOf(machine)!);
  }
  await waitUntil(context, "nodes that have read their files", () => obstacles(context, inForce));
}
