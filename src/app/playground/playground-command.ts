/**
 * The command `playground`: arguments, output and exit status. playground.ts runs the cluster.
 *
 *   0 stopped    1 cannot start, or cannot go on    2 wrong arguments
 */

import { styleText } from "node:util";
import { Command, InvalidArgumentError, Option } from "commander";
import { DiskError, StartupError } from "../../base/errors.ts";
import { SLOT_HASHES, type SlotHash } from "../../base/slots/slot.ts";
import type { SlotRange } from "../../base/slots/slot-ranges.ts";
import type { Topology, TopologySet } from "../../cluster/topology.ts";
import type { HttpPort } from "../../http/http-port.ts";
import { parseArguments } from "../shared/command-arguments.ts";
import { Demo } from "./demo.ts";
import { openPage, PAGE_PORT_OFFSET } from "./page.ts";
import {
  PEER_PORT_OFFSET,
  PLAYGROUND_HOST,
  Playground,
  type PlaygroundParts,
  type PlaygroundShape,
  sentinelPortOf,
  writeQuorumOf,
} from "./playground.ts";

const EXIT_STOPPED = 0;
const EXIT_FAILED = 1;
const EXIT_USAGE = 2;
const DEFAULTS = { port: 7000, sets: 2, nodesPerSet: 3 };
/** As from Redis's 6379 to Sentinel's 26379. */
const SENTINEL_PORT_OFFSET = 20_000;
/** Beyond the ports of all nodes, and below that of the page. */
const GATEWAY_PORT_OFFSET = 79;
const PORT_MAX = 65_535;
/** More nodes than this are slow in one process. */
const NODES_MAX = 60;

interface Output {
  readonly isTTY: boolean;
  write(text: string): void;
}

export interface PlaygroundEnvironment extends Omit<PlaygroundParts, "onFatal"> {
  readonly stdout: Output;
  readonly stderr: Output;
  /** The command line that starts the program, for help texts. */
  readonly command: string;
  /** Makes a directory that is removed when the process ends. */
  makeTemporaryDirectory(): string;
  /** Calls the listener at the first signal to stop. */
  onStop(listener: () => void): void;
  /** Calls the listener each time Enter is pressed. */
  onLine(listener: () => void): void;
}

interface PlaygroundArguments extends PlaygroundShape {
  /** Undefined for a temporary directory. */
  readonly directory: string | undefined;
  /** The page's port; 0 for none, undefined for the default. */
  readonly httpPort: number | undefined;
  /** The same for the gateway. */
  readonly gatewayPort: number | undefined;
}

interface Flags {
  readonly mode: PlaygroundShape["mode"];
  readonly slotHash: SlotHash;
  readonly port: number;
  readonly sets?: number;
  readonly nodes: number;
  readonly sentinelPort?: number;
  readonly httpPort?: number;
  readonly gatewayPort?: number;
  readonly dir?: string;
}

type Suggestion = [command: string, what: string];

/** Runs the command with the arguments after its name. Resolves with the exit status when all nodes have stopped. */
export async function runPlayground(
  argv: readonly string[],
  environment: PlaygroundEnvironment,
): Promise<number> {
  const parsed = parse(argv, environment);
  if (typeof parsed === "number") return parsed;
  try {
    return await new Run(parsed, environment).run();
  } catch (error) {
    if (!(error instanceof StartupError || error instanceof DiskError)) throw error;
    environment.stderr.write(`dkv: ${error.message}\n`);
    return EXIT_FAILED;
  }
}

class Run {
  readonly #shape: PlaygroundArguments;
  readonly #environment: PlaygroundEnvironment;
  readonly #directory: string;
  readonly #playground: Playground;
  readonly #demo: Demo;
  readonly #ended = Promise.withResolvers<number>();
  #page: HttpPort | undefined = undefined;

  constructor(shape: PlaygroundArguments, environment: PlaygroundEnvironment) {
    this.#shape = shape;
    this.#environment = environment;
    const { fileSystem } = environment;
    const given = shape.directory;
    if (given !== undefined && fileSystem.exists(given) && fileSystem.list(given).length > 0)
      throw new StartupError(`${given} is not empty: a playground begins anew each time`);
    this.#directory = given ?? environment.makeTemporaryDirectory();
    const { clock, host, processMemory } = environment;
    const random = (bytes: number) => environment.random(bytes);
    const onFatal = (error: Error) => this.#ended.reject(error);
    this.#playground = new Playground(
      shape,
      this.#directory,
      {
        clock,
        fileSystem,
        host,
        processMemory,
        random,
        onFatal,
      },
      {
        onNodeStopped: (port) => this.#onNodeStopped(port),
        onNodeKilled: (port) => this.#say(`${port} was killed by the demo; Enter starts it again`),
        onNodesStarted: (ports) => this.#say(`${ports.join(", ")} started again`),
        onFront: (server) => this.#page?.serve(server),
        onWriter: (set) => this.#onWriter(set),
      },
    );
    const { slotHash } = shape;
    this.#demo = new Demo({ playground: this.#playground, slotHash, clock, random, onFatal });
  }

  async run(): Promise<number> {
    this.#environment.onStop(() => this.#stop());
    // Ctrl-C works before the cluster has started, too.
    const started = await Promise.race([this.#playground.start(), this.#ended.promise]);
    if (typeof started === "number") return started;
    const gatewayLines = await this.#openGateway();
    if (this.#playground.isStopping) return await this.#ended.promise;
    this.#openPage();
    this.#greet(started, gatewayLines);
    this.#environment.onLine(() => this.#startStopped());
    return await this.#ended.promise;
  }

  /** Returns the lines for the greeting. The playground does without a gateway whose default port is taken. */
  async #openGateway(): Promise<string[]> {
    const { mode, port, gatewayPort } = this.#shape;
    const chosen = gatewayPort ?? (mode === "plain" ? port + GATEWAY_PORT_OFFSET : 0);
    if (chosen === 0) return [];
    try {
      await Promise.race([this.#playground.startGateway(chosen), this.#ended.promise]);
    } catch (error) {
      if (gatewayPort !== undefined || !(error instanceof StartupError)) throw error;
      return ["", "There is no gateway, since its port is taken: choose one with --gateway-port."];
    }
    return [
      "",
      `A gateway keeps your connection when a node dies: redis://${PLAYGROUND_HOST}:${chosen}`,
    ];
  }

  /** Opens it after the nodes' ports, so that it takes none of them. */
  #openPage(): void {
    const { port, httpPort } = this.#shape;
    if (httpPort === 0) return;
    const place = {
      directory: this.#directory,
      port: httpPort ?? port + PAGE_PORT_OFFSET,
      isExact: httpPort !== undefined,
    };
    const { clock } = this.#environment;
    this.#page = openPage(place, {
      clock,
      demoRoutes: this.#demo.routes,
      onFatal: (error) => this.#ended.reject(error),
    });
    this.#page?.serve(this.#playground.front);
  }

  #pageLines(): string[] {
    if (this.#shape.httpPort === 0) return [];
    if (this.#page === undefined)
      return ["", "There is no page, since its ports are taken: choose one with --http-port."];
    const address = this.#styled("bold", `http://${PLAYGROUND_HOST}:${this.#page.port}/console/`);
    return ["", `Watch it, start a demo load and kill a primary at ${address}`];
  }

  #stop(): void {
    if (this.#playground.isStopping) return;
    this.#say("stopping");
    this.#page?.stop();
    this.#playground.stop().then(
      () => this.#ended.resolve(EXIT_STOPPED),
      (error: unknown) => this.#ended.reject(error),
    );
  }

  #onWriter(set: TopologySet): void {
    this.#demo.onWriter(set);
    if (this.#playground.isStopping) return;
    this.#say(`${this.#nameOf(set)}: ${set.writer!.port} is the primary now`);
  }

  #nameOf(set: TopologySet): string {
    return this.#shape.mode === "plain" ? "all keys" : slotsOf(set);
  }

  #onNodeStopped(port: number): void {
    this.#say(`${port} has stopped; Enter starts it again`);
    if (this.#playground.runningPorts.length === 0) this.#stop();
  }

  #startStopped(): void {
    this.#playground.startStopped().catch((error: unknown) => this.#ended.reject(error));
  }

  #greet(topology: Topology, gatewayLines: readonly string[]): void {
    const { mode, sets, nodesPerSet } = this.#shape;
    const quorum = writeQuorumOf(this.#shape);
    const bold = (text: string) => this.#styled("bold", text);
    const faint = (text: string) => this.#styled("dim", text);
    const ordered = topology.sets.toSorted((a, b) => firstSlot(a) - firstSlot(b));
    const rows = ordered.map((set) => {
      const replicas = set.replicas.map(({ port }) => `${port}`).join(" ");
      return `  ${this.#nameOf(set).padEnd(16)} primary ${bold(`${set.writer!.port}`)}   replicas ${replicas}`;
    });
    const isPlain = mode === "plain";
    const suggested = (isPlain ? plainSuggestions : shardedSuggestions)(ordered, this.#shape);
    const cluster = isPlain ? "a plain cluster" : `${sets} replica sets`;
    const width = Math.max(...suggested.map(([command]) => command.length));
    const tries = suggested.map(
      ([command, what]) => `  ${bold(command.padEnd(width))}   ${faint(what)}`,
    );
    const kept = this.#shape.directory === undefined ? ", removed at the end" : "";
    this.#environment.stdout.write(
      [
        `${bold("dkv playground")}: ${cluster} of ${nodesPerSet} nodes; ${quorum} hold a write before it is answered.`,
        `Files and logs are in ${this.#directory}${kept}.`,
        "",
        ...rows,
        ...(isPlain ? ["", ...waysToConnect(this.#playground.ports, this.#shape)] : []),
        ...gatewayLines,
        ...this.#pageLines(),
        "",
        "Try, in another terminal:",
        "",
        ...tries,
        "",
        "New primaries and stopped nodes are shown here. Enter restarts nodes that were shut down, Ctrl-C ends all.",
        "",
        "",
      ].join("\n"),
    );
  }

  #say(text: string): void {
    this.#environment.stdout.write(`${text}\n`);
  }

  #styled(style: "bold" | "dim", text: string): string {
    const { isTTY } = this.#environment.stdout;
    return isTTY ? styleText(style, text, { validateStream: false }) : text;
  }
}

function firstSlot({ slots }: TopologySet): number {
  return slots[0]?.start ?? 0;
}

function slotsOf({ slots }: TopologySet): string {
  const ranges = slots.map(({ start, end }: SlotRange) => `${start}-${end}`);
  return `slots ${ranges.join(" ")}`;
}

function waysToConnect(ports: readonly number[], shape: PlaygroundShape): string[] {
  const byAddress = `Connect as to one Redis, at any node: redis://127.0.0.1:${shape.port}`;
  if (shape.sentinelPort === 0) return [byAddress];
  const sentinels = ports.map((port) => `127.0.0.1:${sentinelPortOf(shape, port)}`);
  return [byAddress, `Or by Sentinel, with the name mymaster: ${sentinels.join(" ")}`];
}

function failoverSuggestions(set: TopologySet, shape: PlaygroundShape): Suggestion[] {
  const replica = set.replicas[0]?.port;
  if (replica === undefined) return [];
  return [
    [`redis-cli -p ${replica} cluster failover`, `${replica} becomes the primary of its set`],
    [`redis-cli -p ${set.writer!.port} info replication`, "roles, and how far the replicas are"],
    [
      `redis-cli -p ${replica} shutdown`,
      `stops it; its set goes on with ${writeQuorumOf(shape)} nodes`,
    ],
  ];
}

/** Commands that work as they are printed, with what each one shows. */
function plainSuggestions([set]: readonly TopologySet[], shape: PlaygroundShape): Suggestion[] {
  const { port, nodesPerSet, sentinelPort } = shape;
  const bySentinel: Suggestion = [
    `redis-cli -p ${sentinelPort} sentinel get-master-addr-by-name mymaster`,
    "the primary's address",
  ];
  return [
    [`redis-cli -p ${port} -n 1 mset a 1 b 2`, "any keys in one command, in any database"],
    [`redis-cli -p ${port + nodesPerSet - 1} -n 1 mget a b`, "every node answers"],
    ...(sentinelPort === 0 ? [] : [bySentinel]),
    ...failoverSuggestions(set!, shape),
  ];
}

/** Like plainSuggestions(). */
function shardedSuggestions(sets: readonly TopologySet[], shape: PlaygroundShape): Suggestion[] {
  const { port } = shape;
  const last = sets.at(-1)!.writer!.port;
  return [
    [`redis-cli -c -p ${port} set greeting hello`, "the client goes where the key belongs"],
    [`redis-cli -3 -p ${last} get greeting`, "with RESP3 every node answers for every key"],
    [`redis-cli -p ${port} cluster nodes`, "all nodes, with their roles and slots"],
    ...failoverSuggestions(sets[0]!, shape),
  ];
}

function wholeNumber(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(`It must be a whole number from ${min} to ${max}.`);
  };
}

/** Returns the arguments, or the exit status if there is nothing to run. */
function parse(
  argv: readonly string[],
  { command, stdout, stderr }: PlaygroundEnvironment,
): PlaygroundArguments | number {
  const program = new Command(`${command} playground`)
    .description(
      "A cluster to try things out: replica sets of real nodes in one process, with files and ports of " +
        "their own. It needs neither ZooKeeper nor anything else, and serves this machine only.",
    )
    .addOption(
      new Option(
        "--mode <mode>",
        "sharded looks like Redis Cluster; plain is one replica set that looks like one Redis, and like Sentinel",
      )
        .choices(["sharded", "plain"])
        .default("sharded"),
    )
    .addOption(
      new Option(
        "--slot-hash <hash>",
        "the hash that places keys; with crc16, stock cluster clients reach the owner at once",
      )
        .choices(SLOT_HASHES)
        .default("crc32"),
    )
    .option(
      "--port <port>",
      "port of the first node; the others have the next ones, and each one more for its peers, 10000 above",
      wholeNumber(1, PORT_MAX - PEER_PORT_OFFSET),
      DEFAULTS.port,
    )
    .option(
      "--sets <count>",
      `replica sets, a primary each (default: ${DEFAULTS.sets}; a plain cluster has 1)`,
      wholeNumber(1, NODES_MAX),
    )
    .option(
      "--nodes <count>",
      "nodes of a set, the primary included",
      wholeNumber(1, NODES_MAX),
      DEFAULTS.nodesPerSet,
    )
    .option(
      "--sentinel-port <port>",
      `in plain mode, Sentinel port of the first node; the others have the next ones; 0 for none (default: ${SENTINEL_PORT_OFFSET} above --port)`,
      wholeNumber(0, PORT_MAX),
    )
    .option(
      "--http-port <port>",
      `port of the page that shows the cluster and runs the demo; 0 for none (default: ${PAGE_PORT_OFFSET} above --port, or the next free one)`,
      wholeNumber(0, PORT_MAX),
    )
    .option(
      "--gateway-port <port>",
      `port of a gateway, whose connections outlast failovers; 0 for none (default: in plain mode, ${GATEWAY_PORT_OFFSET} above --port)`,
      wholeNumber(0, PORT_MAX),
    )
    .option("--dir <dir>", "an empty directory for files and logs, kept (default: a temporary one)")
    .addHelpText(
      "after",
      "\nWhile it runs, Enter starts nodes again that were shut down (redis-cli -p 7000 shutdown), and Ctrl-C ends all.\n" +
        `\nExit status: ${EXIT_STOPPED} stopped, ${EXIT_FAILED} cannot start or go on, ${EXIT_USAGE} wrong arguments.\n` +
        `\nExamples:\n  ${command} playground\n  ${command} playground --mode plain\n  ${command} playground --port 8000 --sets 1 --nodes 5`,
    );
  const outcome = parseArguments(program, argv, { stdout, stderr });
  if (outcome !== "parsed") return outcome === "help" ? EXIT_STOPPED : EXIT_USAGE;
  const parsed = withDefaults(program.opts<Flags>());
  const problem = shapeProblem(parsed);
  if (problem === undefined) return parsed;
  stderr.write(`error: ${problem}\n`);
  return EXIT_USAGE;
}

function withDefaults(flags: Flags): PlaygroundArguments {
  const { mode, slotHash, port, sets, nodes, sentinelPort, httpPort, gatewayPort, dir } = flags;
  const isPlain = mode === "plain";
  return {
    mode,
    slotHash,
    port,
    sets: sets ?? (isPlain ? 1 : DEFAULTS.sets),
    nodesPerSet: nodes,
    sentinelPort: sentinelPort ?? (isPlain ? port + SENTINEL_PORT_OFFSET : 0),
    httpPort,
    gatewayPort,
    directory: dir,
  };
}

function shapeProblem(shape: PlaygroundShape): string | undefined {
  const { mode, port, sets, nodesPerSet, sentinelPort } = shape;
  if (mode === "plain" && sets > 1) return "a plain cluster has one replica set: remove --sets";
  if (mode === "sharded" && sentinelPort !== 0)
    return "Sentinel names the primary of a plain cluster: add --mode plain";
  const count = sets * nodesPerSet;
  if (count > NODES_MAX) return `${count} nodes in one process are too many: at most ${NODES_MAX}`;
  if (port + count - 1 + PEER_PORT_OFFSET > PORT_MAX) return `no ${count} ports from ${port} on`;
  if (sentinelPort + count - 1 > PORT_MAX)
    return `no ${count} Sentinel ports from ${sentinelPort} on: choose a lower --sentinel-port`;
  return undefined;
}
