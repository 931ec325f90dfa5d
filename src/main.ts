/**
 * The composition root: configuration → lock → store → server, and the signals that end it. app/launch starts the other subcommands.
 *
 *   bun src/main.ts [config-file] [--directive value …]      the server
 *   bun src/main.ts server [config-file] …                   the same; also redis-server and valkey-server
 *   bun src/main.ts gateway [config-file] …                  a node without data, beside an application
 *   bun src/main.ts check <dir>                              reads every byte of a data directory and reports
 *   bun src/main.ts export <dir> <file>                      writes the data as a file that Redis loads
 *   bun src/main.ts restore <repository> --dir <dir>         fills a directory with any moment of a backup
 *   bun src/main.ts backup list | verify | prune | rekey …   looks after a backup's repository
 *   bun src/main.ts repair <dir>                             gives up a poisoned frame of the log, or corrupt blocks
 *   bun src/main.ts users reset …                            lets an operator back in
 *   bun src/main.ts playground                               a cluster in this process, to try things out
 *   bun src/main.ts cli | cluster | bench | import …         tools that talk to servers (src/tools)
 */

import { existsSync } from "node:fs";
import { resolve as resolvePath } from "node:path";
import packageJson from "../package.json" with { type: "json" };
import { gatewayHelp } from "./app/gateway/gateway-config.ts";
import { LAUNCHERS } from "./app/launch/launchers.ts";
import { COMMAND, EXIT_FAILURE, onStopRequest, randomBytes } from "./app/launch/own-process.ts";
import { takeDirectory } from "./app/node/data-directory.ts";
import { divideMemory } from "./app/node/memory-plan.ts";
import { openRing } from "./app/node/multiplexing.ts";
import type { NodeParts, RunningNode } from "./app/node/node-parts.ts";
import { SecretReload } from "./app/node/secret-reload.ts";
import { startStandalone } from "./app/node/standalone-node.ts";
import { startStorageWorkers } from "./app/node/storage-workers.ts";
import { TlsSetup } from "./app/node/tls-setup.ts";
import { loadServerConfig, type ServerKind } from "./app/shared/server-config.ts";
import { WarmUp } from "./app/warm-up/warm-up.ts";
import { type Clock, SystemClock } from "./base/clock.ts";
import { DiskFileSystem } from "./base/disk/file-system.ts";
import { readTextFile } from "./base/disk/text-file.ts";
import { CorruptionError, DiskError, StartupError } from "./base/errors.ts";
import { createLogger, type Logger, type RootLogger } from "./base/logger.ts";
import { MemoryAccount } from "./base/memory/memory-account.ts";
import { SystemProcessMemory } from "./base/memory/process-memory.ts";
import { reportReady, startInBackground } from "./base/process/background.ts";
import { stopCollectorTimer } from "./base/process/collector-timer.ts";
import { hideLastArguments } from "./base/process/command-line.ts";
import { SystemHost } from "./base/process/host.ts";
import { restartProgram } from "./base/process/own-program.ts";
import { keepPidFile } from "./base/process/pid-file.ts";
import { ServiceManager } from "./base/process/service-manager.ts";
import { widenPool } from "./base/process/thread-pool.ts";
import { giveUpData } from "./cluster/operator/leave-set.ts";
import { type Config, type ConfigSources, whyNoReload } from "./config/config.ts";
import { informationFor } from "./config/help.ts";
import { LOADED_BYTES_MIN } from "./config/memory-limit.ts";
import { firstSecretIn } from "./config/mistakes/misplaced-secrets.ts";
import type { HttpPort, HttpPortOptions } from "./http/http-port.ts";
import { passRedisFiles } from "./migration/load/first-start.ts";
import { openTablesMax } from "./server/ports/admission.ts";
import { PoisonedFrameError } from "./wal/frame.ts";

/** Compose files and manifests for Redis's images have these as the first word. */
const SERVER_NAMES = /(^|\/)(redis|valkey)-server$/;

/** Starts the node that `config` describes, on the real clock, disk and network. */
async function startNode(config: Config, parts: NodeParts): Promise<RunningNode> {
  const warmUp = new WarmUp(parts, parts.logger.child("server"));
  if (!config.get("cluster-enabled"))
    return startStandalone(parts, (store) => warmUp.beforeServing(store));
  // Loaded only here: a server by itself starts sooner (`npm run bench -- start`).
  const [{ clusterSettings }, { openCoordinator }, { ClusterServer }] = await Promise.all([
    import("./app/node/cluster-settings.ts"),
    import("./app/node/open-coordinator.ts"),
    import("./app/cluster/cluster-server.ts"),
  ]);
  passRedisFiles(parts);
  const { clock, logger, host } = parts;
  const settings = clusterSettings(config, {
    addresses: host.addresses,
    readText: readTextFile,
  });
  const log = logger.child("cluster");
  log.info({ zookeeper: config.get("zookeeper") }, "joining the cluster");
  const coordinator = openCoordinator(config, { clock, logger: log, random: Math.random });
  const node = await ClusterServer.start(parts, settings, coordinator, coordinator.ensemble);
  const { server } = node;
  warmUp.whileReplica(
    () =>
      node.member?.role === "replica" && !server.isStopping ? server.context.store : undefined,
    () => node.topology.mode,
  );
  return node;
}

async function startGateway(
  config: Config,
  parts: Omit<NodeParts, "executor">,
): Promise<RunningNode> {
  const [{ linkSettings }, { openCoordinator }, { GatewayServer }] = await Promise.all([
    import("./app/node/cluster-settings.ts"),
    import("./app/node/open-coordinator.ts"),
    import("./app/gateway/gateway-server.ts"),
  ]);
  const { clock, host } = parts;
  const settings = linkSettings(config, { addresses: host.addresses, readText: readTextFile });
  const logger = parts.logger.child("cluster");
  logger.info({ zookeeper: config.get("zookeeper") }, "a gateway: looking for the cluster");
  const coordinator = openCoordinator(config, { clock, logger, random: Math.random });
  return GatewayServer.start(parts, settings, coordinator);
}

/** Imports the HTTP code only if the port is on: a server without it starts sooner. */
async function openHttpPort(options: HttpPortOptions): Promise<HttpPort | undefined> {
  if (options.config.get("http-port") === 0) return undefined;
  const { openConsolePort } = await import("./console/console-port.ts");
  return openConsolePort(options);
}

/** Returns undefined if no service manager waits for notifications. */
function findServiceManager(config: Config): ServiceManager | undefined {
  const mode = config.get("supervised");
  const socketName = process.env["NOTIFY_SOCKET"] ?? "";
  if (mode === "no" || mode === "upstart" || socketName === "") return undefined;
  return new ServiceManager(socketName);
}

/** Writes the pidfile. Returns a function that sends a state to the service manager. */
function announceProcess(config: Config, log: Logger): (state: string) => void {
  const pidPath = config.get("pidfile");
  try {
    if (pidPath !== "") keepPidFile(pidPath);
  } catch (error) {
    log.warn({ error }, "cannot write pidfile");
  }
  const manager = findServiceManager(config);
  const mode = config.get("supervised");
  if (mode === "upstart")
    log.warn({}, "supervised upstart has no effect: start dkv in the foreground there");
  if (mode === "systemd" && manager === undefined)
    log.warn({}, "supervised systemd has no effect: NOTIFY_SOCKET is not set, see Type=notify");
  return (state) => {
    try {
      manager?.notify(state);
    } catch (error) {
      log.warn({ error }, "cannot tell systemd");
    }
  };
}

function openFileSystem(clock: Clock, log: Logger): DiskFileSystem {
  const fileSystem = new DiskFileSystem(clock);
  fileSystem.onNoWaitRefused = () =>
    log.warn(
      {},
      "the file system refuses RWF_NOWAIT, as overlayfs and tmpfs do, so reads from tables take more CPU: put dir on a volume with ext4 or XFS",
    );
  return fileSystem;
}

function reloadAtSignal(
  logger: RootLogger,
  tls: TlsSetup | undefined,
  secrets: SecretReload,
): void {
  process.on("SIGHUP", () => {
    logger.reopen();
    tls?.reload();
    secrets.reload();
  });
}

async function serve(
  kind: ServerKind,
  sources: ConfigSources,
  config: Config,
  logger: RootLogger,
): Promise<void> {
  const ring = openRing(config, logger.child("server"));
  const clock = ring?.clock ?? new SystemClock();
  const tlsSetup = TlsSetup.open({ config, clock, logger: logger.child("tls") });
  const tls = tlsSetup?.credentials;
  const fileSystem = openFileSystem(clock, logger.child("server"));
  const directory = config.get("dir");
  const lock = kind === "gateway" ? undefined : takeDirectory(fileSystem, config);
  const log = logger.child("server");
  for (const warning of config.warnings) log.warn({}, warning);
  const tellManager = announceProcess(config, log);
  const host = new SystemHost();
  const tableFiles = openTablesMax(host.openFilesMax, config);
  const plan = divideMemory(config, tableFiles);
  const onFatal = (error: Error): void => {
    log.error({ error }, "cannot go on: stopping without acknowledging anything more");
    process.exit(EXIT_FAILURE);
  };
  process.on("uncaughtException", onFatal);
  process.on("unhandledRejection", onFatal);
  const http = await openHttpPort({
    ...{ config, clock, tls, onFatal },
    logger: logger.child("http"),
    openFilesMax: host.openFilesMax,
  });
  let node: RunningNode | undefined;
  let restarting: "with data" | "without data" | undefined;
  let isEnding = false;
  const stop = async (): Promise<void> => {
    log.info({}, "stopping");
    tlsSetup?.stop();
    // The probes report the stop until it ends.
    await http?.drain();
    // A node that is not ready yet has acknowledged nothing, so it needs no stop.
    await node?.stop();
    http?.stop();
    if (restarting === "without data") giveUpData(fileSystem, directory);
    lock?.release();
    log.info({}, "stopped");
    if (isEnding) process.exit(node?.server.context.saves.hasLastFailed ? EXIT_FAILURE : 0);
    restartProgram();
  };
  const requestStop = onStopRequest(clock, (signal) => {
    const directive = signal === "SIGINT" ? "shutdown-on-sigint" : "shutdown-on-sigterm";
    node?.server.context.saves.planStop(config.get(directive));
    isEnding = true;
    tellManager("STOPPING=1");
    if (restarting === undefined) stop().catch(onFatal);
  });
  const restart = (how: typeof restarting): void => {
    restarting = how;
    if (!isEnding) stop().catch(onFatal);
  };
  const force = (): void => (isEnding ? undefined : restartProgram());
  const secrets = new SecretReload(config, sources, log);
  reloadAtSignal(logger, tlsSetup, secrets);
  const parts = {
    ...{ config, logger, clock, ring, tls, fileSystem, directory, plan, onFatal },
    account: new MemoryAccount(config.memoryBytes),
    host,
    processMemory: new SystemProcessMemory(),
    variables: process.env,
    random: randomBytes,
    onShutdown: requestStop,
    restart: { whyNot: () => whyNoReload(sources), begin: restart, force },
  };
  const workerBytes = Math.max(LOADED_BYTES_MIN, config.memoryBytes);
  const startWorkers = () =>
    startStorageWorkers(workerBytes, tableFiles, log, config.get("machine-nodes"));
  node =
    kind === "gateway"
      ? await startGateway(config, parts)
      : await startNode(config, { ...parts, executor: await startWorkers() });
  secrets.begin(node.server.context.users);
  http?.serve(node.server);
  const ports = { port: node.port, tlsPort: config.get("tls-port") || undefined };
  log.info({ ...ports, pid: process.pid, maxmemory: config.memoryBytes, dir: directory }, "ready");
  tellManager("READY=1\nSTATUS=Ready to accept connections");
  reportReady();
}

/** Removes the first argument that may be a secret from the list of processes, and all after it. */
function hideSecrets(argv: readonly string[]): void {
  const first = firstSecretIn(argv);
  if (first !== -1) hideLastArguments(argv.length - first);
}

function main(argv: readonly string[]): Promise<void> {
  const [name = ""] = argv;
  if (name === "help") return startServer(["--help"]);
  if (SERVER_NAMES.test(name)) return startServer(argv.slice(1));
  if (name === "server" || name === "gateway") return startServer(argv.slice(1), name);
  if (Object.hasOwn(LAUNCHERS, name)) {
    hideSecrets(argv);
    return LAUNCHERS[name]!(argv);
  }
  if (/^[a-z]+$/.test(name) && !existsSync(name)) {
    const names = ["server", "gateway", ...Object.keys(LAUNCHERS)].join(", ");
    throw new StartupError(
      `the first argument is neither a command nor a configuration file.\nCommands: ${names}; see ${COMMAND} --help`,
    );
  }
  return startServer(argv);
}

/** Returns the advice for a failed start, as the end of a sentence. */
async function adviceFor(error: Error, directory: string): Promise<string> {
  if (error instanceof PoisonedFrameError) {
    const { repairCommandLine } = await import("./app/directory/repair-report.ts");
    const line = repairCommandLine(COMMAND, resolvePath(directory), error.index);
    return `: frame ${error.index} of the log is poisoned. To see what a repair would give up: ${line}`;
  }
  const { LaterFormatError } = await import("./store/directory/identity.ts");
  if (error instanceof LaterFormatError) return ": start a newer version of dkv on this directory";
  return error instanceof CorruptionError
    ? `: ${COMMAND} check <dir> lists all damage; what is damaged is not repaired, restore a copy`
    : "";
}

async function startServer(argv: readonly string[], kind: ServerKind = "server"): Promise<void> {
  const wantsHelp = kind === "gateway" && argv.some((word) => word === "--help" || word === "-h");
  const information = wantsHelp
    ? gatewayHelp(COMMAND)
    : informationFor(argv, COMMAND, packageJson.version);
  if (information !== undefined) {
    process.stdout.write(information);
    return;
  }
  // It starts the program again with the arguments that the list of processes shows.
  stopCollectorTimer();
  hideSecrets(argv);
  const sources = { argv, environment: process.env };
  const config = loadServerConfig(sources, kind);
  if (config.get("daemonize") && findServiceManager(config) === undefined) {
    if (argv[0] === "-")
      throw new StartupError(
        "daemonize yes needs a configuration file or none, not standard input",
      );
    process.exit(await startInBackground([kind, ...argv, "--daemonize", "no"]));
  }
  const logger = createLogger({
    level: config.get("loglevel"),
    file: config.get("logfile"),
    hidesKeys: () => config.get("hide-user-data-from-log"),
  });
  config.onChange("loglevel", (level) => logger.setLevel(level));
  try {
    await serve(kind, sources, config, logger);
  } catch (error) {
    if (!(error instanceof CorruptionError) && !(error instanceof DiskError)) throw error;
    const advice = await adviceFor(error, config.get("dir"));
    logger.child("server").error({ error }, `cannot start${advice}`);
    process.exit(EXIT_FAILURE);
  }
}

try {
  widenPool();
  await main(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof StartupError)) throw error;
  process.stderr.write(`dkv: ${error.message}\n`);
  process.exit(EXIT_FAILURE);
}
