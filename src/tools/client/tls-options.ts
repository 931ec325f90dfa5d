/** The tools' options for TLS, named as in redis-cli. Unlike redis-cli, the tools also check the name in a server's certificate. */
import type { TLSOptions } from "bun";
import type { Command } from "commander";
import { readAuthorities, readIdentity, TlsError, trustedFor } from "../../base/net/tls-files.ts";
import type { ToolEnvironment } from "../environment.ts";
import { ToolError } from "../tool-error.ts";

export interface TlsFlags {
  readonly tls?: boolean;
  readonly cacert?: string | undefined;
  readonly cacertdir?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly sni?: string | undefined;
  readonly insecure?: boolean | undefined;
}

/** How the user gives the options, for messages. */
interface TlsNames {
  readonly prefix: string;
  /** The variable with the key's password. */
  readonly variable: string;
  /** How to turn TLS on. */
  readonly hint: string;
}

const NAMES: TlsNames = { prefix: "--", variable: "DKV_CLI_KEY_PASS", hint: "Add --tls." };
const DETAILS = ["cacert", "cacertdir", "cert", "key", "sni", "insecure"] as const;

export function addTlsOptions(command: Command): Command {
  return command
    .option("--tls", "connect with TLS")
    .option(
      "--cacert <file>",
      "the authorities that sign the servers' certificates; default: the system's",
    )
    .option("--cacertdir <dir>", "a directory of such authorities")
    .option("--cert <file>", "the client's certificate")
    .option("--key <file>", "its key; a password for it goes into DKV_CLI_KEY_PASS")
    .option("--sni <name>", "the name in the servers' certificates; default: the host")
    .option("--insecure", "accept any certificate of a server");
}

function readFiles(
  flags: TlsFlags,
  { clock, variables }: ToolEnvironment,
  names: TlsNames,
): TLSOptions {
  const named = (option: "cacert" | "cacertdir" | "cert" | "key") => ({
    name: `${names.prefix}${option}`,
    path: flags[option] ?? "",
  });
  const authorities = readAuthorities(named("cacert"), named("cacertdir"), clock.wallMs());
  const trust = authorities.length === 0 ? {} : { ca: trustedFor("serverAuth", authorities) };
  if (flags.cert === undefined && flags.key === undefined) return trust;
  const passphrase = variables[names.variable] ?? "";
  const files = { certificate: named("cert"), key: named("key"), passphrase };
  const { cert, key } = readIdentity(files, clock.wallMs());
  return { ...trust, cert, key };
}

/** Returns undefined without `--tls`. Throws ToolError if a file cannot be used. */
export function tlsOptions(
  flags: TlsFlags,
  environment: ToolEnvironment,
  names = NAMES,
): TLSOptions | undefined {
  if (flags.tls !== true) {
    // The password would otherwise leave unencrypted.
    const given = DETAILS.find((option) => flags[option] !== undefined);
    if (given === undefined) return undefined;
    throw new ToolError(`${names.prefix}${given} has no effect without TLS`, { hint: names.hint });
  }
  try {
    return {
      ...readFiles(flags, environment, names),
      ...(flags.sni === undefined ? {} : { serverName: flags.sni }),
      rejectUnauthorized: flags.insecure !== true,
    };
  } catch (cause) {
    throw cause instanceof TlsError ? new ToolError(cause.message, { cause }) : cause;
  }
}

/** Returns what to do about a handshake that has failed with the runtime's `code`. */
export function handshakeHint(code: string): string {
  if (/ALTNAME|HOSTNAME/.test(code))
    return "Use a host that the certificate names, or give that name with --sni.";
  if (/EXPIRED|NOT_YET_VALID/.test(code))
    return "Renew the server's certificate, or check the clocks.";
  if (/UNABLE_TO_|SELF_SIGNED|SIGNATURE/.test(code))
    return "Give the server's authority with --cacert.";
  return "Is this the server's tls-port, and does it need --cert and --key? Its log has the reason.";
}
