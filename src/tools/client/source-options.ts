/** The options of a tool that talks to a second server, the source, which is given as a URL. */
import type { Command } from "commander";
import type { ToolEnvironment } from "../environment.ts";
import { readUri } from "./connection-options.ts";
import type { ClientOptions, ServerAddress } from "./resp-client.ts";
import { tlsOptions } from "./tls-options.ts";

export interface SourceFlags {
  readonly sourceCacert?: string;
  readonly sourceCacertdir?: string;
  readonly sourceCert?: string;
  readonly sourceKey?: string;
  readonly sourceSni?: string;
  readonly sourceInsecure?: boolean;
}

export interface SourceServer {
  readonly address: ServerAddress;
  readonly options: ClientOptions;
  /** The database that the URL names; undefined if it names none. */
  readonly database: number | undefined;
}

const PASSWORD_HINT =
  "Give the source's user in its URL, as redis://user:@host, and its password in DKV_SOURCE_AUTH.";

export const SOURCE_URL_HELP = `A source's URL is redis://[[user]:password@]host[:port], or rediss://… for TLS. Its password is better kept in
DKV_SOURCE_AUTH, which no list of processes shows; the URL is then redis://user:@host, or redis://host.`;

export function isServerUrl(text: string): boolean {
  return /^[a-z][a-z0-9+.-]*:\/\//i.test(text);
}

export function addSourceOptions(command: Command): Command {
  return command
    .option(
      "--source-cacert <file>",
      "the authorities that sign the source's certificates; default: the system's",
    )
    .option("--source-cacertdir <dir>", "a directory of such authorities")
    .option("--source-cert <file>", "the client's certificate for the source")
    .option("--source-key <file>", "its key; a password for it goes into DKV_SOURCE_KEY_PASS")
    .option("--source-sni <name>", "the name in the source's certificates; default: the host")
    .option("--source-insecure", "accept any certificate of the source");
}

/** Throws ToolError if the URL or a file of TLS cannot be used. */
export function sourceServer(
  url: string,
  flags: SourceFlags,
  environment: ToolEnvironment,
): SourceServer {
  const { address, isTls, user, password, database } = readUri(url, "the source");
  const tls = tlsOptions(
    {
      tls: isTls,
      cacert: flags.sourceCacert,
      cacertdir: flags.sourceCacertdir,
      cert: flags.sourceCert,
      key: flags.sourceKey,
      sni: flags.sourceSni,
      insecure: flags.sourceInsecure,
    },
    environment,
    { prefix: "--source-", variable: "DKV_SOURCE_KEY_PASS", hint: "Begin the URL with rediss://." },
  );
  return {
    address,
    database,
    options: {
      clock: environment.clock,
      tls,
      user: user || undefined,
      password: password || (environment.variables["DKV_SOURCE_AUTH"] ?? ""),
      hints: {
        password: PASSWORD_HINT,
        address: "Is the source running there? Check its URL.",
        tls: (advice) => advice.replace("add --tls", "use rediss://").replaceAll("--", "--source-"),
      },
    },
  };
}
