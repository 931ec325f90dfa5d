/** `cluster rotate`: its options and help. */
import { Argument, type Command, Option } from "commander";
import { decodeText } from "../../base/disk/text-file.ts";
import { addRunOptions, DEFAULT_FOLDER, listArgument } from "../apply/apply-options.ts";
import { realSite } from "../apply/real-site.ts";
import { runProcedure } from "../apply/run-procedure.ts";
import type { SetupEnvironment } from "../setup/setup-commands.ts";
import { askSecret } from "../terminal/agreement.ts";
import { ToolError } from "../tool-error.ts";
import { BACKUP_KEY } from "./backup-key-rotation.ts";
import { CA, CERTIFICATES } from "./certificate-rotations.ts";
import { procedureOf, type RotateFlags, type Rotation } from "./rotation.ts";
import { PASSWORD, SECRET } from "./secret-rotations.ts";

/** Each needs a scenario in test/tools/apply. */
export const ROTATIONS: readonly Rotation[] = [PASSWORD, SECRET, BACKUP_KEY, CERTIFICATES, CA];

const PASSWORD_BYTES_MAX = 512;

interface GivenFlags extends RotateFlags {
  readonly passwordFile?: string;
}

function requireFitting(rotation: Rotation, { finish, name, passwordFile }: GivenFlags): void {
  const misfits = [
    finish === true && rotation.pause === undefined && "--finish is for password, secret and ca",
    name !== undefined && rotation !== CERTIFICATES && "--name is for certificates",
    passwordFile !== undefined && rotation !== PASSWORD && "--password-file is for password",
  ];
  const misfit = misfits.find((it) => it !== false);
  if (misfit !== undefined) throw new ToolError(misfit, { hint: "Leave it out." });
}

async function readText(file: string, environment: SetupEnvironment): Promise<string> {
  const { stdin, system } = environment;
  if (file === "-" && stdin.isTTY === true)
    return (await askSecret(environment, "The new password: ")) ?? "";
  try {
    return decodeText(
      file === "-" ? Buffer.concat(await Array.fromAsync(stdin)) : system.read(file),
    );
  } catch (cause) {
    throw new ToolError(`cannot read the password: ${(cause as Error).message}`, {
      hint: "Name a file, or - for standard input.",
      cause,
    });
  }
}

/** Only the end of the line is removed. Throws ToolError. */
async function readPassword(file: string, environment: SetupEnvironment): Promise<string> {
  const password = (await readText(file, environment)).replace(/[\r\n]+$/, "");
  if (
    /^[^\p{Cc}\ufffd\ufeff]+$/u.test(password) &&
    Buffer.byteLength(password) <= PASSWORD_BYTES_MAX
  )
    return password;
  throw new ToolError(
    `the password has to be one line of UTF-8, of 1 to ${PASSWORD_BYTES_MAX} bytes`,
    {
      hint: "Correct it, or leave out --password-file to get a random one.",
    },
  );
}

export function addRotateCommand(cluster: Command, environment: SetupEnvironment): void {
  const { command } = environment;
  const rotate = cluster
    .command("rotate")
    .description("Changes a secret or the certificates of a running cluster, with no failed login.")
    .addArgument(
      new Argument("<what>", "the thing to change").choices(ROTATIONS.map((it) => it.name)),
    )
    .argument("[folder]", "the folder of `cluster init`", DEFAULT_FOLDER)
    .option("--finish", "password, ca: all clients have the new one, so drop the old")
    .addOption(
      new Option(
        "--password-file <file>",
        "password: take this one, and no random one; - is standard input",
      ).conflicts("finish"),
    )
    .option(
      "--name <names>",
      "certificates: add these names or addresses, with commas",
      listArgument,
    );
  addRunOptions(rotate).addHelpText(
    "after",
    `
  password       of the user default, and of the Sentinel port. It stops while both work, until --finish
  secret         by which the nodes know each other
  backup-key     the old key stays in the folder, for earlier copies of the backup
  certificates   of all machines, with the names that they had
  ca             and all certificates. It stops until clients trust both, and --finish

It edits the folder and applies it through ssh, in three rounds: accept both, use the new, drop the old.
Nodes only reload. For certificates, ZooKeeper's servers restart one at a time.
Run the same command again to continue. Afterwards, renew your copies of the folder.

Exit status: 0 done or waiting for --finish, 1 a step has failed or the answer was no, 2 refused before any change.

Examples:
  ${command} cluster rotate password
  ${command} cluster rotate password --finish
  ${command} cluster rotate certificates --name db.example`,
  );
  rotate.action(async (what: string, folder: string, given: GivenFlags) => {
    const rotation = ROTATIONS.find(({ name }) => name === what)!;
    requireFitting(rotation, given);
    const file = given.passwordFile;
    const flags =
      file === undefined ? given : { ...given, password: await readPassword(file, environment) };
    await runProcedure(procedureOf(rotation), folder, flags, realSite(environment));
  });
}
