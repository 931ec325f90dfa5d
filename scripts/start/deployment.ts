/**
 * What one start() runs: a server by itself, or a plain replica set. The nodes are ordinary processes of dkv.
 *
 *     clients ──► balancer ──► the writer        node ──► its EnsemblePort ──► MemoryEnsemble
 *
 * The balancer and the ensemble of a set run in this process. A gateway, which is a process too, takes the place of the clients' balancer.
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { SystemClock } from "../../src/base/clock.ts";
import type { NodeDocument, ReplicaSetDocument } from "../../src/cluster/coordination/documents.ts";
import { MemoryEnsemble } from "../../src/cluster/coordination/memory-ensemble.ts";
import { childrenOf } from "../../src/cluster/coordination/memory-tree.ts";
import { idsOf, nodePath, SETS_PATH, setPath } from "../../src/cluster/coordination/paths.ts";
import { lookUp } from "../../src/config/catalogue.ts";
import type { DirectiveName } from "../../src/config/directives.ts";
import { SHARED_DIRECTIVES } from "../../src/config/shared-directives.ts";
import { configurationText, type Setting } from "./configuration.ts";
import type { EnsemblePort } from "./ensemble-port.ts";
import { NodeProcess } from "./node-process.ts";
import { HOST, reservePort } from "./ports.ts";
import { type Condition, holdsWithin } from "./waiting.ts";

export interface Plan {
  readonly nodeCount: number;
  readonly hasHttp: boolean;
  readonly hasGateway?: boolean;
  readonly directives: readonly Setting[];
}

/** The default of maxmemory is most of the machine, and many test files run at once. */
const DEFAULTS: readonly Setting[] = [["maxmemory", "256mb"]];
/** A busy machine must not cause failovers. The replicas notice a kill at once, by their connections. */
const SET_DEFAULTS: readonly Setting[] = [["cluster-writer-timeout", "5000"]];
const WAIT_MS_MAX = 60_000;
const POLL_MS = 25;
const NO_QUORUM = "too few nodes run to have a primary: call start() of a node that is down";

/** A gateway takes the shared directives from the writer, and would not follow CONFIG SET for one that it is given. */
const isOfGateway = ([name]: Setting) =>
  !SHARED_DIRECTIVES.has(lookUp(name)?.name as DirectiveName);

export class Deployment {
  readonly #directory: string;
  readonly #ensemble = new MemoryEnsemble(new SystemClock());
  readonly #nodes: NodeProcess[] = [];
  #gateway: NodeProcess | undefined;
  #hasHttp = false;
  /** The ports of the balancers, or those of the only node. */
  #entry: { readonly port: number; readonly httpPort: number | undefined } | undefined;
  #isClosed = false;

  constructor(directory: string) {
    this.#directory = directory;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** REQUIRES: open() has succeeded. */
  get state() {
    const nodes = this.#nodes.map(({ port, httpPort, pid, directory, logFile }) => ({
      port,
      httpPort: this.#hasHttp ? httpPort : undefined,
      pid,
      directory,
      logFile,
    }));
    return { ...this.#entry, nodes };
  }

  async open({ nodeCount, hasHttp, hasGateway, directives }: Plan): Promise<void> {
    this.#hasHttp = hasHttp;
    const isSet = nodeCount > 1;
    const own = [...DEFAULTS, ...(isSet ? SET_DEFAULTS : [])];
    const configuration = configurationText(own, directives);
    const secret = crypto.randomUUID();
    for (let index = 0; index < nodeCount; index++) {
      const ensemblePort = isSet ? await this.#openEnsemblePort() : undefined;
      const node = new NodeProcess({
        directory: join(this.#directory, `node-${index}`),
        configuration,
        port: await reservePort(),
        // The readiness of a set's node is asked by HTTP.
        httpPort: isSet || hasHttp ? await reservePort() : undefined,
        flags: ensemblePort === undefined ? [] : await setFlags(ensemblePort, secret),
        onExit: () => ensemblePort?.endSessions(),
      });
      this.#nodes.push(node);
    }
    await Promise.all(this.#nodes.map((node) => this.#launch(node)));
    await this.#untilReady();
    const { port, httpPort } = this.#nodes[0]!;
    this.#entry = isSet ? await this.#openBalancers() : { port, httpPort };
    if (hasGateway)
      this.#entry = { ...this.#entry, port: await this.#openGateway(directives, secret) };
  }

  /** Resolves with its port. */
  async #openGateway(directives: readonly Setting[], secret: string): Promise<number> {
    const ensemblePort = await this.#openEnsemblePort();
    const directory = join(this.#directory, "gateway");
    mkdirSync(directory);
    this.#gateway = new NodeProcess({
      directory,
      isGateway: true,
      configuration: configurationText(SET_DEFAULTS, directives.filter(isOfGateway)),
      port: await reservePort(),
      httpPort: undefined,
      flags: ["--cluster-secret", secret, "--zookeeper", `${HOST}:${ensemblePort.port}/`],
      onExit: () => ensemblePort.endSessions(),
    });
    await this.#launch(this.#gateway);
    return this.#gateway.port;
  }

  /** Resolves with the index of the writer. */
  async writer(): Promise<number> {
    await this.#until("no node has become the primary", () => {
      if (this.#spareCount < 0) throw new Error(NO_QUORUM);
      return this.#findWriter() !== undefined;
    });
    return this.#nodes.indexOf(this.#findWriter()!);
  }

  /** Resolves with the index of the killed node, when there is a writer again. */
  async killWriter(): Promise<number> {
    if (this.#isSet && this.#spareCount < 1)
      throw new Error(
        "no other node could become the primary: call start() of each node that is down",
      );
    await this.#untilReady();
    const index = await this.writer();
    await this.kill(index);
    if (this.#isSet) await this.writer();
    else await this.start(index);
    return index;
  }

  kill(index: number): Promise<void> {
    return this.#nodes[index]!.kill();
  }

  async start(index: number): Promise<void> {
    await this.#launch(this.#nodes[index]!);
    if (this.#spareCount >= 0) await this.#untilReady();
  }

  /** Kills all nodes. No node starts afterwards. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#nodes, this.#gateway].map((node) => node?.kill()));
  }

  get #isSet(): boolean {
    return this.#nodes.length > 1;
  }

  get #running(): NodeProcess[] {
    return this.#nodes.filter((node) => node.isRunning);
  }

  /** The number of running nodes beyond a majority. */
  get #spareCount(): number {
    return this.#running.length - Math.ceil(this.#nodes.length / 2);
  }

  async #launch(node: NodeProcess): Promise<void> {
    if (!this.#isClosed && !node.isRunning) await node.start(WAIT_MS_MAX);
  }

  /** This and the balancer are loaded only for a set: a single server starts sooner without node:net. */
  async #openEnsemblePort(): Promise<EnsemblePort> {
    return (await import("./ensemble-port.ts")).EnsemblePort.open(this.#ensemble);
  }

  async #openBalancers() {
    const { openBalancer } = await import("./balancer.ts");
    // Without a writer any node will do: it holds commands until there is one.
    const target = () => this.#findWriter() ?? this.#running[0];
    return {
      port: await openBalancer(() => target()?.port),
      httpPort: this.#hasHttp ? await openBalancer(() => target()?.httpPort) : undefined,
    };
  }

  /** Returns the writer, if there is one and it runs. */
  #findWriter(): NodeProcess | undefined {
    if (!this.#isSet) return this.#running[0];
    const [setId] = idsOf(childrenOf(this.#ensemble.view, SETS_PATH));
    if (setId === undefined) return undefined;
    const set = this.#read<ReplicaSetDocument>(setPath(setId));
    if (set?.phase !== "ACTIVE" || set.writer === null) return undefined;
    const port = this.#read<NodeDocument>(nodePath(set.writer))?.port;
    return this.#running.find((node) => node.port === port);
  }

  /** Does without the documents' schemas, which take long to load: the nodes have checked what they wrote. */
  #read<T>(path: string): T | undefined {
    const document = this.#ensemble.view.get(path);
    return document && JSON.parse(Buffer.from(document.data).toString());
  }

  /** Resolves when a set has a writer, and its other running nodes are members that are up to date. */
  async #untilReady(): Promise<void> {
    if (!this.#isSet) return;
    for (const node of this.#running)
      await this.#until(`the node at port ${node.port} is not ready`, () => node.isReady());
    await this.writer();
  }

  async #until(problem: string, isDone: Condition): Promise<void> {
    if (await holdsWithin(WAIT_MS_MAX, isDone, POLL_MS)) return;
    const logs = this.#nodes.map((node) => `port ${node.port}: ${node.complaints()}`);
    throw new Error([`${problem} after ${WAIT_MS_MAX / 1000} s`, ...logs].join("\n"));
  }
}

async function setFlags(ensemblePort: EnsemblePort, secret: string): Promise<string[]> {
  return [
    ...["--cluster-enabled", "yes", "--cluster-mode", "plain", "--cluster-secret", secret],
    ...["--zookeeper", `${HOST}:${ensemblePort.port}/`, "--peer-port", `${await reservePort()}`],
  ];
}
