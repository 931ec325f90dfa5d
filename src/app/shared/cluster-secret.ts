/**
 * Reads the cluster's secret, and decides where a process may do without one.
 *
 * A peer may do everything, and so may a process that writes to ZooKeeper. So both are open only if they are on loopback, and
 * every local client may do everything, too.
 */
import { isIP } from "node:net";
import { requireText } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { acceptedSecrets, fingerprintOf } from "../../base/secrets.ts";
import type { ZookeeperAddress } from "../../cluster/coordination/zookeeper-address.ts";
import type { Config } from "../../config/config.ts";
import type { ConfigValues } from "../../config/directives.ts";
import type { Users } from "../../execution/access/users.ts";
import { isLoopback } from "../../server/ports/network.ts";

const SECRET_BYTES_MIN = 16;
/** Of the secret that the compose files of 0.14.0 and earlier have published. */
const PUBLIC_FINGERPRINT = "f35a56cb";
const REMEDY =
  "Give all nodes and gateways the same cluster-secret or cluster-secret-file, such as the output of `openssl rand -hex 32`. A running cluster gets it node by node with cluster-secret-optional yes";

type ReadText = (path: string) => string;

const refusalFor = (reason: string) => `${reason}, so the cluster needs a secret. ${REMEDY}`;

export const isLocalHost = (host: string) =>
  host === "localhost" || (isIP(host) !== 0 && isLoopback(host));

export const isLocalEnsemble = ({ servers }: ZookeeperAddress) =>
  servers.every(({ host }) => isLocalHost(host));

/** Makes the content of cluster-secret-file the value of cluster-secret. It reads the file once, which may be a pipe. Throws StartupError. */
export function loadSecret(config: Config, readText: ReadText): void {
  const file = config.get("cluster-secret-file");
  if (file === "") return;
  if (config.getOfSources("cluster-secret") !== "")
    throw new StartupError("cluster-secret and cluster-secret-file are both set: remove one");
  if (config.get("cluster-secret") !== "") return;
  let secret: string;
  try {
    secret = requireText(readText(file), file).trim();
  } catch (cause) {
    const reason = (cause as Error).message;
    throw new StartupError(`cannot read cluster-secret-file: ${reason}`, { cause });
  }
  if (Buffer.byteLength(secret) < SECRET_BYTES_MIN)
    throw new StartupError(`${file} must hold at least ${SECRET_BYTES_MIN} characters`);
  config.adopt("cluster-secret", secret);
}

/** Returns the secrets that links may have, in the order in which they are tried. An empty one stands for none. */
export function linkSecrets(config: ConfigValues): string[] {
  const secrets = acceptedSecrets(config, "cluster-secret");
  return secrets.length === 0 || config.get("cluster-secret-optional") ? [...secrets, ""] : secrets;
}

export function onSecretChange(config: Config, listener: () => void): void {
  config.onChange("cluster-secret", listener);
  config.onChange("cluster-secret-also", listener);
}

/** Returns undefined if the directives let every client do everything. */
function restrictionOf(config: Config): string | undefined {
  if (config.get("requirepass") !== "") return "clients need a password";
  if (config.get("aclfile") !== "" || config.userLines.length > 0)
    return "the configuration has users";
  if (config.renamedCommands.length > 0) return "rename-command keeps clients from commands";
  const needsCertificate = config.get("tls-port") !== 0 && config.get("tls-auth-clients") === "yes";
  return needsCertificate ? "clients need a certificate" : undefined;
}

/** Returns the secret of a node or a gateway; empty if it has none. Throws StartupError, also if its clients are restricted then. */
export function secretOf(config: Config, { readText }: { readonly readText: ReadText }): string {
  loadSecret(config, readText);
  const secret = config.get("cluster-secret");
  if (fingerprintOf(secret) === PUBLIC_FINGERPRINT)
    throw new StartupError(
      "this cluster-secret is public, since earlier compose files had it. Set another one. A running cluster gets it node by node, with this one as cluster-secret-also",
    );
  const restriction = restrictionOf(config);
  if (restriction !== undefined) requireSecret(config, restriction);
  return secret;
}

/** REQUIRES: loadSecret. Throws StartupError if there is none. */
export function requireSecret(config: ConfigValues, reason: string): void {
  if (config.get("cluster-secret") === "") throw new StartupError(refusalFor(reason));
}

/**
 * Keeps a running node without a secret from storing users, as CONFIG SET requirepass does, too.
 * REQUIRES: its users are started. Throws StartupError.
 */
export function refuseLoginsWithoutSecret(config: Config, users: Users): void {
  const hasSecret = () => config.get("cluster-secret") !== "";
  if (hasSecret()) return;
  if (users.lines.size > 0) requireSecret(config, "the cluster has stored users");
  const { store } = users;
  users.store = {
    change: (edit) =>
      store.change((lines) => {
        const edited = edit(lines);
        if (hasSecret() || edited.size === 0) return edited;
        throw new CommandError(
          `ERR ${refusalFor("the peer port would ask for no password or user")}`,
        );
      }),
  };
}
