/** Connects to ZooKeeper as the directives say, for a node and for the tools that read its configuration. */
import type { X509Certificate } from "node:crypto";
import { type Clock, sleep } from "../../base/clock.ts";
import { readTextFile } from "../../base/disk/text-file.ts";
import { StartupError } from "../../base/errors.ts";
import { createLogger, type Logger } from "../../base/logger.ts";
import { firstDue, lifeOf } from "../../base/net/certificate-life.ts";
import { DNS_ADVICE, hostNames } from "../../base/net/host-names.ts";
import {
  endMsOf,
  readAuthorities,
  readIdentity,
  TlsError,
  trustedFor,
} from "../../base/net/tls-files.ts";
import type { ZookeeperTlsFile } from "../../base/reports/ensemble-report.ts";
import { acceptedSecrets } from "../../base/secrets.ts";
import { loginsOf } from "../../cluster/coordination/zookeeper-access.ts";
import { doubtAbout, parseZookeeperAddress } from "../../cluster/coordination/zookeeper-address.ts";
import {
  ZookeeperCoordinator,
  type ZookeeperCoordinatorOptions,
} from "../../cluster/coordination/zookeeper-coordinator.ts";
import type { ZookeeperTls } from "../../cluster/coordination/zookeeper-session.ts";
import { Config } from "../../config/config.ts";
import { fileOf, identityFiles } from "../../config/paths.ts";
import { isLocalEnsemble, loadSecret, onSecretChange } from "../shared/cluster-secret.ts";

const CONNECT_MS_MAX = 10_000;
const POLL_MS = 20;
/** The first of these that names a file is shown to ZooKeeper. */
const IDENTITIES = ["zookeeper-tls", "tls-client", "tls"] as const;

const NO_LOGIN =
  "this ZooKeeper is not on loopback, so it needs a login: give the nodes' cluster-secret or zookeeper-auth, in a configuration file, or in DKV_CLUSTER_SECRET_FILE or DKV_ZOOKEEPER_AUTH_FILE";

/** REQUIRES: loadSecret. */
export const zookeeperLogins = (config: Config) =>
  loginsOf(config.get("zookeeper-auth"), acceptedSecrets(config, "cluster-secret"));

/** Begins to connect at once. Throws StartupError if the address or the files of TLS cannot be used, or a login is missing. */
export function openCoordinator(
  config: Config,
  { clock, logger, random }: Pick<ZookeeperCoordinatorOptions, "clock" | "logger" | "random">,
): ZookeeperCoordinator {
  const address = parseZookeeperAddress(config.get("zookeeper"));
  const doubt = doubtAbout(address);
  if (doubt !== undefined) logger.warn({}, doubt);
  loadSecret(config, readTextFile);
  const logins = zookeeperLogins(config);
  if (logins.length === 0 && !isLocalEnsemble(address)) throw new StartupError(NO_LOGIN);
  const coordinator = new ZookeeperCoordinator({
    address,
    sessionTimeoutMs: config.get("cluster-zookeeper-session-timeout"),
    logins,
    tls: config.get("zookeeper-tls") ? zookeeperTls(config, clock, logger) : undefined,
    clock,
    logger,
    random,
  });
  onSecretChange(config, () => coordinator.setLogins(zookeeperLogins(config)));
  return coordinator;
}

/** For tools, which do not wait for ever. Throws StartupError. */
export async function untilConnected(
  coordinator: ZookeeperCoordinator,
  clock: Clock,
): Promise<void> {
  const lookups = coordinator.ensemble.servers.map(({ host }) => hostNames().addressesOf(host));
  await Promise.any(lookups).catch(({ errors: [cause] }: AggregateError) => {
    throw new StartupError(`ZooKeeper: ${cause.message}. ${DNS_ADVICE}`, { cause });
  });
  const endMs = clock.monotonicMs() + CONNECT_MS_MAX;
  while (coordinator.session.state !== "connected") {
    if (clock.monotonicMs() > endMs)
      throw new StartupError(
        "ZooKeeper does not answer: check zookeeper, zookeeper-auth and zookeeper-tls",
      );
    await sleep(clock, POLL_MS);
  }
}

/** Reads a tool's --config and --zookeeper, and the variables DKV_<NAME>. Throws StartupError. */
export function loadToolConfig(
  flags: { readonly config?: string | undefined; readonly zookeeper?: string | undefined },
  variables: Readonly<Record<string, string | undefined>>,
): Config {
  const argv = [
    ...(flags.config === undefined ? [] : [flags.config]),
    ...(flags.zookeeper === undefined ? [] : ["--zookeeper", flags.zookeeper]),
  ];
  return Config.load({ argv, environment: variables });
}

/** Runs `action` with a session that logs nothing. Throws StartupError. */
export async function withToolSession<T>(
  config: Config,
  { clock, random }: Pick<ZookeeperCoordinatorOptions, "clock" | "random">,
  action: (coordinator: ZookeeperCoordinator) => Promise<T>,
): Promise<T> {
  const logger = createLogger({ level: "nothing", file: "" });
  const coordinator = openCoordinator(config, { clock, logger, random });
  try {
    await untilConnected(coordinator, clock);
    return await action(coordinator);
  } finally {
    await coordinator.close();
  }
}

/** Reads the files now, and again for each connection. Files that cannot be used then leave the last ones in use. */
export function zookeeperTls(config: Config, clock: Clock, logger: Logger): ZookeeperTls {
  let options: ReturnType<ZookeeperTls>;
  try {
    options = readTlsFiles(config, clock.wallMs());
  } catch (cause) {
    throw cause instanceof TlsError ? new StartupError(cause.message, { cause }) : cause;
  }
  let problem = "";
  return () => {
    try {
      options = readTlsFiles(config, clock.wallMs());
      problem = "";
    } catch (error) {
      if (!(error instanceof TlsError)) throw error;
      if (error.message !== problem)
        logger.warn({}, `TLS to ZooKeeper continues as it was: ${error.message}`);
      problem = error.message;
    }
    return options;
  };
}

/** Throws TlsError. */
function readTlsFiles(config: Config, nowMs: number): ReturnType<ZookeeperTls> {
  const own = fileOf(config, "zookeeper-tls-ca-cert-file");
  const authorities =
    own.path === ""
      ? readAuthorities(
          fileOf(config, "tls-ca-cert-file"),
          fileOf(config, "tls-ca-cert-dir"),
          nowMs,
        )
      : readAuthorities(own, undefined, nowMs);
  if (authorities.length === 0)
    throw new TlsError(
      "zookeeper-tls yes needs an authority to check ZooKeeper's certificate: set zookeeper-tls-ca-cert-file or tls-ca-cert-file",
    );
  const ca = trustedFor("serverAuth", authorities);
  const [first] = authorities.toSorted((a, b) => endMsOf(a.certificate) - endMsOf(b.certificate));
  const authority = tlsFile(
    "authority",
    first!.file.name,
    authorities.map(({ certificate }) => certificate),
  );
  const files = IDENTITIES.map((prefix) => identityFiles(config, prefix)).find(
    ({ certificate, key }) => certificate.path !== "" || key.path !== "",
  );
  if (files === undefined) return { ca, files: [authority] };
  const { cert, key, leaf, intermediates } = readIdentity(files, nowMs);
  const client = tlsFile("client", files.certificate.name, [leaf, ...intermediates]);
  return { ca, cert, key, files: [client, authority] };
}

function tlsFile(
  use: ZookeeperTlsFile["use"],
  directive: string,
  certificates: readonly X509Certificate[],
): ZookeeperTlsFile {
  return {
    use,
    directive,
    endMs: Math.min(...certificates.map(endMsOf)),
    due: firstDue(certificates.map(lifeOf)),
  };
}
