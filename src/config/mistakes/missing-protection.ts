/** Refuses a configuration that asks for a password, a backup or replicas, and would start without them. */
import { StartupError } from "../../base/errors.ts";
import { FIRST_SECRETS } from "../../base/secrets.ts";
import type { ConfigValues, DirectiveName } from "../directives.ts";
import { type Environment, toVariable, type UnsetVariable } from "../variables.ts";

/** A failed command or an unset variable of the shell leaves these empty. */
const PROTECTIONS = [
  "requirepass",
  "sentinel-password",
  "aclfile",
  "backup-key-file",
  "zookeeper-auth",
] as const satisfies readonly DirectiveName[];
const PASSWORDS: readonly string[] = ["requirepass", "sentinel-password"];

/** Directives that have no effect without another one. That one may be given as off. */
const PREREQUISITES: readonly (readonly [DirectiveName, string, readonly DirectiveName[]])[] = [
  [
    "cluster-enabled",
    "this server would have no replicas. Add cluster-enabled yes; or cluster-enabled no for a standalone server",
    ["zookeeper", "replication-factor", "write-quorum", "cluster-mode", "sentinel-port"],
  ],
  [
    "backup-to",
    'this server would have no backup. Add backup-to with the repository; or backup-to "" for none',
    // Not backup-key-file: `cluster init` gives every machine a key, for a backup that may come later.
    ["backup-s3-endpoint", "backup-s3-credentials-file", "backup-s3-role"],
  ],
];

/** Throws StartupError for an empty variable or file that leaves a protection off. */
export function refuseEmptySecrets(
  config: ConfigValues,
  empty: readonly UnsetVariable[],
  environment: Environment,
): void {
  const allowsNoPassword = /^(yes|true|1)$/i.test(environment["ALLOW_EMPTY_PASSWORD"] ?? "");
  for (const { variable, directive } of empty) {
    const name = PROTECTIONS.find((each) => each === directive);
    if (name === undefined || config.get(name) !== "") continue;
    const isPassword = PASSWORDS.includes(name);
    if (isPassword && allowsNoPassword) continue;
    const subject = environment[variable] === "" ? variable : `the file of ${variable}`;
    const way = isPassword ? "set ALLOW_EMPTY_PASSWORD=yes" : `unset ${variable}`;
    throw new StartupError(
      `${subject} is empty, so there would be no ${name}. Fill it in, or ${way} to start without`,
    );
  }
}

/** A second secret alone would leave the port open. Throws StartupError. */
export function refuseSecondSecretAlone(config: ConfigValues): void {
  for (const name of FIRST_SECRETS) {
    const hasFile = name === "cluster-secret" && config.get("cluster-secret-file") !== "";
    if (config.get(`${name}-also`) !== "" && config.get(name) === "" && !hasFile)
      throw new StartupError(`${name}-also protects nothing without ${name}: set that, too`);
  }
}

/** Throws StartupError. For servers only: tools take `zookeeper` and the backup's settings alone. */
export function refuseMissingPrerequisites(config: ConfigValues): void {
  for (const [needed, outcome, names] of PREREQUISITES) {
    const given = names.find((name) => config.isGiven(name) && isOn(config.get(name)));
    if (given !== undefined && !config.isGiven(needed))
      throw new StartupError(
        `${given} is set, but ${needed} (${toVariable(needed)}) is not, so ${outcome}`,
      );
  }
}

const isOn = (value: unknown): boolean => value !== "" && value !== 0 && value !== "no";
