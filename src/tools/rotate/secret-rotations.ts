/** The rotations of the password and of the cluster's secret: lines in the machines' settings (base/secrets.ts). */
import { basename, join } from "node:path";
import { decodeText } from "../../base/disk/text-file.ts";
import { fingerprintOf } from "../../base/secrets.ts";
import { linkedGatewayCount } from "../apply/cluster-access.ts";
import type { ClusterFolder, FolderEdits, MachineFolder } from "../apply/folder/cluster-folder.ts";
import { connectionOf, passwordIn } from "../apply/folder/folder-connection.ts";
import { withDirective } from "../apply/folder/settings-text.ts";
import type { Step } from "../apply/procedure.ts";
import { hashOf } from "../apply/stored-users.ts";
import { ANY_GATEWAY } from "../setup/machine-files.ts";
import { ToolError } from "../tool-error.ts";
import { type InForce, requireInForce, secretFieldsOf } from "./in-force.ts";
import type { RotateContext, Rotation } from "./rotation.ts";

const PASSWORDS = ["requirepass", "sentinel-password"];
const SECRETS = ["cluster-secret"];

/** Returns the two values of a directive in the next round; undefined leaves the directive as it is. */
type Change = (first: string, second: string, machine: MachineFolder) => string[] | undefined;

const swap: Change = (first, second) => (second === "" ? undefined : [second, first]);
const drop: Change = (first, second) => (second === "" ? undefined : [first]);

/** Each line changes in the file that has it. A new second line goes into the file of the first. */
function* changed(
  folder: ClusterFolder,
  directives: readonly string[],
  change: Change,
): FolderEdits {
  for (const machine of folder.folders) {
    const { host, settings, files } = machine;
    const texts = new Map<string, string>();
    const set = (directive: string, near: string, args: string[]) => {
      const { place } = settings.lineOf(directive) ?? settings.lineOf(near)!;
      const file = basename(place).replace(/:\d+$/, "");
      const text = texts.get(file) ?? decodeText(files.get(file)!);
      texts.set(file, withDirective(text, directive, ...args));
    };
    for (const name of directives.filter((it) => settings.get(it))) {
      const also = `${name}-also`;
      const [first, ...second] =
        change(settings.get(name)!, settings.get(also) ?? "", machine) ?? [];
      if (first === undefined) continue;
      set(name, name, [first]);
      set(also, name, second);
    }
    for (const [file, text] of texts) yield [`${host}/${file}`, text];
  }
}

function inForceOf(directives: readonly string[]): InForce {
  const names = directives.flatMap((name) => [name, `${name}-also`]);
  return ({ settings }, fields) =>
    names.find(
      (name) => fields.get(name.replaceAll("-", "_")) !== fingerprintOf(settings.get(name) ?? ""),
    );
}

/** Throws ToolError unless each node has the first directive in its folder, no second value, and all of it in force. */
async function requireSingle(context: RotateContext, directives: readonly string[]): Promise<void> {
  for (const { path, settings } of context.folder.machinesWith("node")) {
    if (!settings.get(directives[0]!))
      throw new ToolError(`${path} has no ${directives[0]}`, {
        hint: "Only a value in the folder's own .conf files can be rotated. Put it into secrets.conf.",
      });
    const second = directives.map((it) => settings.lineOf(`${it}-also`)).find((it) => it?.args[0]);
    if (second !== undefined)
      throw new ToolError(`${second.place}: a rotation would replace this ${second.name}`, {
        hint: "Remove the line once nothing uses it, and run dkv cluster apply.",
      });
  }
  await requireInForce(context, inForceOf(directives));
}

/** Throws ToolError if a gateway would keep the old secret. Its links outlast that secret, so it would fail much later. */
async function requireKnownGateways({ folder, cluster }: RotateContext): Promise<void> {
  if (folder.machine(ANY_GATEWAY) !== undefined) return;
  if (linkedGatewayCount(await cluster.look()) > folder.machinesWith("gateway").length)
    throw new ToolError(`the cluster has a gateway that ${folder.path} lacks`, {
      hint: `dkv cluster status lists all. The rotation pauses for such gateways after: dkv cluster apply --gateways ${ANY_GATEWAY}`,
    });
}

export const SECRET: Rotation = {
  name: "secret",
  inForce: inForceOf(SECRETS),
  async requireStart(context) {
    await requireKnownGateways(context);
    await requireSingle(context, SECRETS);
  },
  rounds: [
    {
      title: "nodes accept the old secret and a new one",
      edit({ folder, site }) {
        const fresh = site.system.makeSecret();
        return changed(folder, SECRETS, (first) => [first, fresh]);
      },
    },
    {
      title: "nodes dial with the new secret",
      edit: ({ folder }) => changed(folder, SECRETS, swap),
    },
    { title: "nodes refuse the old secret", edit: ({ folder }) => changed(folder, SECRETS, drop) },
  ],
  pause: {
    round: 2,
    isNeeded: (folder) => folder.machine(ANY_GATEWAY) !== undefined,
    words: () => ["Both secrets work now, and all gateways need the new one."],
  },
  end: () => ({ edits: [], words: ["The nodes have a new secret. Clients need no change."] }),
};

/** A stored `default` follows the round later, and on 0.14.0 never. If there is none, ACL SETUSER would store it. */
function storedUserStep(context: RotateContext, added: string, removed?: string): Step[] {
  // `!` fails for a hash that the user lacks, as in a repeated step.
  const removal = removed === undefined ? [] : [`#${hashOf(removed)}`, `!${hashOf(removed)}`];
  const words = ["ACL", "SETUSER", "default", ...removal, `#${hashOf(added)}`];
  const run = async () => {
    const [node] = context.folder.machinesWith("node");
    if ((await secretFieldsOf(context, node!)).get("default_user_stored") === "1")
      await context.cluster.ask(node!.endpoint, words);
  };
  return [{ title: "if the cluster has stored the user default, do the same there", run }];
}

/** Throws ToolError if the file is missing. */
function otherPassword(folder: ClusterFolder): string {
  const password = passwordIn(folder, "password.also");
  if (password) return password;
  throw new ToolError(`${join(folder.path, "password.also")} is missing`, {
    hint: "Put it back: it has the value of requirepass-also.",
  });
}

/** A Sentinel port with a password of its own keeps it. */
function* offerPassword({ folder, flags, site }: RotateContext): FolderEdits {
  const fresh = flags.password ?? site.system.makeSecret();
  yield ["password.also", `${fresh}\n`];
  yield* changed(folder, PASSWORDS, (first, _, { settings }) =>
    first === settings.get("requirepass") ? [first, fresh] : undefined,
  );
}

export const PASSWORD: Rotation = {
  name: "password",
  inForce: inForceOf(PASSWORDS),
  async requireStart(context) {
    if (context.flags.password === connectionOf(context.folder).password)
      throw new ToolError("the cluster has this password already", { hint: "Give another one." });
    await requireSingle(context, PASSWORDS);
  },
  requireSameWish({ folder, flags }) {
    const file = folder.record.rotation!.round === 1 ? "password.also" : "password";
    if (flags.password !== undefined && flags.password !== passwordIn(folder, file))
      throw new ToolError(`a rotation to the password in ${join(folder.path, file)} has begun`, {
        hint: "Bring it to its end without --password-file, and then begin another.",
      });
  },
  rounds: [
    {
      title: "nodes accept the old password and a new one",
      edit: offerPassword,
      after: (context) => storedUserStep(context, otherPassword(context.folder)),
    },
    {
      title: "the new password becomes the folder's",
      edit: ({ folder }) => [
        ["password", `${otherPassword(folder)}\n`],
        ["password.also", `${connectionOf(folder).password}\n`],
        ...changed(folder, PASSWORDS, swap),
      ],
    },
    {
      title: "nodes refuse the old password",
      edit: ({ folder }) => changed(folder, PASSWORDS, drop),
      after: (context) =>
        storedUserStep(
          context,
          connectionOf(context.folder).password,
          otherPassword(context.folder),
        ),
    },
  ],
  pause: {
    round: 2,
    words({ path, machines }) {
      const hasOwn = machines.some(
        ({ settings }) =>
          settings.get("sentinel-password") && !settings.get("sentinel-password-also"),
      );
      return [
        `Both passwords work now. Give the one in ${join(path, "password")} to all that log in as default: applications, HAProxy, Prometheus and DKV_CLI_AUTH.`,
        hasOwn ? "The Sentinel port keeps its own password." : "It is also the Sentinel port's.",
      ];
    },
  },
  end: () => ({
    edits: [["password.also", undefined]],
    words: [
      "The old password no longer logs in. Connections that have logged in with it continue.",
    ],
  }),
};
