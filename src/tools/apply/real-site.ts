/** The Site of a real run: the system's `ssh`, the operator's terminal, and the cluster's ports. */
import { printable } from "../cluster/picture-findings.ts";
import type { ToolEnvironment } from "../environment.ts";
import { askAgreement, askSecret, canAsk } from "../terminal/agreement.ts";
import { ToolError } from "../tool-error.ts";
import { RunningCluster } from "./cluster-access.ts";
import type { MachineSession } from "./machine/machine-session.ts";
import { RootShell, RUN_DIRECTORY, sshWords } from "./machine/root-shell.ts";
import { ShellSession } from "./machine/shell-session.ts";
import type { Site } from "./procedure.ts";

export type SiteEnvironment = ToolEnvironment & Pick<Site, "system" | "checkZooCfg">;

const LOGIN_MS = 45_000;
/** ssh may ask for a passphrase, or about a host's key. */
const TERMINAL_LOGIN_MS = 120_000;
const PASSWORD_ATTEMPTS_MAX = 3;

/** Returns a function that asks for sudo's password once, and again only where that is refused. */
function passwordKeeper(environment: SiteEnvironment) {
  let known: string | undefined;
  return async (host: string, attempt: number): Promise<string> => {
    if (attempt === 0 && known !== undefined) return known;
    if (environment.stdin.isTTY !== true)
      throw new ToolError(
        `sudo on ${host} wants a password, and there is no terminal to ask for it`,
        {
          hint: "Run this in a terminal, log in as root, or let sudo run without a password.",
        },
      );
    if (attempt >= PASSWORD_ATTEMPTS_MAX)
      throw new ToolError(`sudo on ${host} refuses the password`);
    known = await askSecret(
      environment,
      `${attempt > 0 ? "That was refused. " : ""}Password for sudo on ${host}: `,
    );
    if (known === undefined) throw new ToolError("nothing was changed");
    return known;
  };
}

/** `wordsFor` returns the program that leads to an `sh` on a machine. */
export function realSite(environment: SiteEnvironment, wordsFor = sshWords): Site {
  const { clock, system, variables, stdin, stdout } = environment;
  const passwordFor = passwordKeeper(environment);
  return {
    clock,
    system,
    async openSession(host): Promise<MachineSession> {
      const shell = await RootShell.open({
        host,
        words: wordsFor(host),
        variables,
        clock,
        holder: system.processName(),
        runDirectory: system.pathOf(RUN_DIRECTORY),
        loginMs: stdin.isTTY === true ? TERMINAL_LOGIN_MS : LOGIN_MS,
        passwordFor,
      });
      return new ShellSession(host, shell, clock, (path) => system.pathOf(path));
    },
    openCluster: (folder) => new RunningCluster(folder, environment),
    checkZooCfg: (path, content) => environment.checkZooCfg(path, content),
    say: (line) => void stdout.write(`${line.split("\n").map(printable).join("\n")}\n`),
    ask(question) {
      if (canAsk(environment)) return askAgreement(environment, question);
      throw new ToolError("there is no terminal to ask, so nothing was changed", {
        hint: "Add --yes.",
      });
    },
  };
}
