/** `verify`: compares the data of two running servers or clusters. */
import { Command } from "commander";
import { toBytes } from "../../base/bytes/byte-text.ts";
import { clientOptions, integerArgument, readUri } from "../client/connection-options.ts";
import type { ConnectionHints } from "../client/resp-client.ts";
import { addSourceOptions, type SourceFlags, sourceServer } from "../client/source-options.ts";
import { addTlsOptions, type TlsFlags } from "../client/tls-options.ts";
import type { ToolEnvironment } from "../environment.ts";
import { Pace } from "../remote/pace.ts";
import { RemoteKeyspace, refuseSame } from "../remote/remote-keyspace.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import { EXIT_NOT_DONE, ToolError } from "../tool-error.ts";
import { VerifyFindings } from "./findings.ts";
import { Verification } from "./verification.ts";

interface VerifyFlags extends SourceFlags, TlsFlags {
  readonly match?: string;
  readonly sample?: number;
  readonly rate?: number;
  readonly wait: number;
  readonly list: number;
  readonly strict?: boolean;
  readonly json?: boolean;
}

const TARGET_HINTS: ConnectionHints = {
  address: "Is the target running there? Check its URL.",
  password:
    "Give the target's user in its URL, as redis://user:@host, and its password in DKV_CLI_AUTH.",
  tls: (advice) => advice,
};

export function verifyCommand(
  environment: ToolEnvironment,
  keep: (status: number) => void,
): Command {
  const { command } = environment;
  const verify = new Command("verify")
    .description(
      "Compares the keys, libraries and indexes of two servers or clusters. It only reads.",
    )
    .helpOption("--help", "show this help")
    .argument("<source>", "URL of Redis, Valkey or dkv; of a cluster, any node")
    .argument("<target>", "URL of the copy, in the same way")
    .option("--match <pattern>", "only keys that match, as in SCAN, and no libraries or indexes")
    .option("--sample <count>", "only about so many keys of each side", integerArgument(1, 1e7))
    .option("--rate <keys>", "at most so many keys a second", integerArgument(1, 1e9))
    .option(
      "--wait <seconds>",
      "how long a target that follows the source may take to catch up",
      integerArgument(0, 86_400),
      30,
    )
    .option("--strict", "also count what may differ between Redis and its own replica")
    .option("--list <count>", "findings to show; all are counted", integerArgument(0, 1e6), 100)
    .option("--json", "the result as JSON");
  addTlsOptions(addSourceOptions(verify)).addHelpText(
    "after",
    `
A URL is redis://[[user]:password@]host[:port][/database], or rediss://… for TLS. With a database in either URL, only
that one is compared. Passwords are better kept in DKV_SOURCE_AUTH and, for the target, DKV_CLI_AUTH; the URL is then
redis://user:@host, or redis://host. Options for TLS without "source" in their names are for the target.
Exit status: 0 equal, 1 different, 2 cannot tell (no connection, wrong arguments, keys that keep changing).

Examples:
  ${command} verify redis://old:6379 redis://new:6379
  ${command} verify redis://old:6379 redis://new:6379 --sample 10000 --rate 1000
  ${command} verify rediss://old:6380/2 redis://new:6379/0 --match 'user:*' --json`,
  );
  verify.action(async (source: string, target: string) =>
    keep(await runVerify(source, target, verify.opts(), environment)),
  );
  return verify;
}

async function runVerify(
  sourceUrl: string,
  uri: string,
  flags: VerifyFlags,
  environment: ToolEnvironment,
): Promise<number> {
  const from = sourceServer(sourceUrl, flags, environment);
  const to = readUri(uri, "the target");
  const options = clientOptions({ ...flags, uri, host: [], port: [] }, environment);
  const named = from.database ?? to.database;
  const findings = new VerifyFindings(flags.list);
  const plan = {
    databases: named === undefined ? undefined : { source: named, target: to.database ?? named },
    pattern: flags.match === undefined ? undefined : toBytes(flags.match),
    sample: flags.sample,
    isStrict: flags.strict === true,
    waitMsMax: flags.wait * 1000,
    pace: new Pace(environment.clock, flags.rate),
    progress: new ProgressLine(environment, "verifying"),
  };
  const source = await RemoteKeyspace.open(from.address, from.options);
  let target: RemoteKeyspace | undefined;
  try {
    target = await RemoteKeyspace.open(to.address, { ...options, hints: TARGET_HINTS });
    // A server is always equal to itself, which would prove nothing.
    if (plan.databases?.source === plan.databases?.target) await refuseSame(source, target);
    await new Verification(source, target, plan, findings).run();
  } catch (cause) {
    if (!(cause instanceof ToolError)) throw cause;
    // Status 1 is for differences alone.
    if (findings.counts.different === 0)
      throw new ToolError(cause.message, { hint: cause.hint, exitCode: EXIT_NOT_DONE, cause });
    findings.gaps.push(`the remaining keys: ${cause.message}`);
  } finally {
    plan.progress.clear();
    source.close();
    target?.close();
  }
  environment.stdout.write(flags.json ? findings.json() : findings.text());
  return findings.exitCode;
}
