/**
 * Real ZooKeeper servers, one or an ensemble of three, for tests: Debian's jars under /usr/share/java, a configuration,
 * data directory and ports of their own; on loopback unless told otherwise. stop() kills what was started and removes
 * the directory.
 */

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import * as net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as tls from "node:tls";
import { LocalProcess } from "../../scripts/start/local-process.ts";
import { missingForZookeeper, zookeeperCommand } from "../../scripts/zookeeper-server.ts";
import type { TestCertificate } from "./certificates.ts";
import { freePort } from "./ports.ts";

const START_MS_MAX = 60_000;
const TIMES = { tickTime: 200, syncLimit: 50 };
/** scripts/test.mjs names Java's cache here, one option a line. */
const JAVA_OPTIONS = process.env["DKV_TEST_JAVA_OPTIONS"]?.split("\n") ?? [];

/** Empty: real servers can be started here. Else what is missing. */
export function whyNoZookeeper(): string {
  return missingForZookeeper();
}

/** Where a server runs. */
export interface Place {
  readonly address: string;
  /** Program and arguments that it is started by. */
  readonly under: readonly string[];
}

const LOOPBACK: Place = { address: "127.0.0.1", under: [] };

export class ZookeeperProcess extends LocalProcess {
  readonly place: Place;
  readonly clientPort = freePort();
  readonly peerPort = freePort();
  readonly electionPort = freePort();
  /** With it, the server has only TLS on its client port, and demands certificates of the same authority. */
  certificate: TestCertificate | undefined = undefined;
  /** The address of its client port. */
  clientAddress: string;
  readonly #directory: string;

  constructor(directory: string, place = LOOPBACK) {
    super(join(directory, "log"));
    this.#directory = directory;
    this.place = place;
    this.clientAddress = place.address;
    mkdirSync(join(directory, "data"), { recursive: true });
  }

  configure(id: number, servers: readonly ZookeeperProcess[], times = TIMES): void {
    writeFileSync(join(this.#directory, "data", "myid"), `${id}\n`);
    const members = servers.map(
      ({ place, peerPort, electionPort }, index) =>
        `server.${index + 1}=${place.address}:${peerPort}:${electionPort}`,
    );
    const lines = [
      `tickTime=${times.tickTime}`,
      "initLimit=100",
      `syncLimit=${times.syncLimit}`,
      `dataDir=${join(this.#directory, "data")}`,
      "maxSessionTimeout=60000",
      "maxClientCnxns=0",
      "admin.enableServer=false",
      "4lw.commands.whitelist=srvr,mntr",
      ...this.#portLines(),
      ...(servers.length === 1 ? [] : members),
    ];
    writeFileSync(join(this.#directory, "zoo.cfg"), `${lines.join("\n")}\n`);
  }

  #portLines(): string[] {
    const { certificate, clientPort, clientAddress } = this;
    if (certificate === undefined)
      return [`clientPort=${clientPort}`, `clientPortAddress=${clientAddress}`];
    const keyStore = join(this.#directory, "server.pem");
    writeFileSync(keyStore, certificate.key + certificate.cert);
    return [
      `secureClientPort=${clientPort}`,
      `secureClientPortAddress=${clientAddress}`,
      "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
      `ssl.keyStore.location=${keyStore}`,
      `ssl.trustStore.location=${certificate.authorityFile}`,
    ];
  }

  get dataDirectory(): string {
    return join(this.#directory, "data");
  }

  get configFile(): string {
    return join(this.#directory, "zoo.cfg");
  }

  /** Does not wait until it serves. */
  launch(): void {
    const server = zookeeperCommand({
      configFile: this.configFile,
      logFile: "System.err",
      isDurable: false,
      javaOptions: JAVA_OPTIONS,
    });
    this.spawn([...this.place.under, ...server]);
  }

  pause(): void {
    this.signal("SIGSTOP");
  }

  go(): void {
    this.signal("SIGCONT");
  }

  /** Kills the server and deletes its snapshots and logs. */
  async wipe(): Promise<void> {
    await this.kill();
    rmSync(join(this.#directory, "data", "version-2"), { recursive: true, force: true });
  }
}

export class Zookeeper {
  readonly servers: readonly ZookeeperProcess[];
  readonly #directory: string;

  private constructor(directory: string, servers: readonly ZookeeperProcess[]) {
    this.#directory = directory;
    this.servers = servers;
  }

  /** Starts `count` servers; resolves once each takes sessions. */
  static async start(
    count: 1 | 3,
    certificate?: TestCertificate,
    times = TIMES,
  ): Promise<Zookeeper> {
    const directory = mkdtempSync(join(tmpdir(), "dkv-zookeeper-"));
    const servers = Array.from(
      { length: count },
      (_, index) => new ZookeeperProcess(join(directory, `${index + 1}`)),
    );
    const zookeeper = new Zookeeper(directory, servers);
    servers.forEach((server, index) => {
      server.certificate = certificate;
      server.configure(index + 1, servers, times);
    });
    for (const server of servers) server.launch();
    try {
      for (const server of servers) await untilServing(server);
    } catch (error) {
      await zookeeper.stop();
      throw error;
    }
    return zookeeper;
  }

  /** Starts all servers again without their data; resolves once each takes sessions. */
  async loseData(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.wipe()));
    for (const server of this.servers) server.launch();
    for (const server of this.servers) await untilServing(server);
  }

  /** For a process that ends and can wait for nothing. */
  killNow(): void {
    for (const server of this.servers) void server.kill();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async stop(): Promise<void> {
    for (const server of this.servers) await server.kill();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/**
 * "leader", "follower" or "standalone"; undefined while it does not serve. A four-letter word that is allowed by default;
 * a member of an ensemble without a leader names no mode.
 */
export async function modeOf(server: ZookeeperProcess): Promise<string | undefined> {
  return /^Mode: (\w+)/m.exec(await askWord(server, "srvr"))?.[1];
}

/** Returns the answer to a four-letter word; empty if there is none. */
export function askWord(
  server: Pick<ZookeeperProcess, "clientAddress" | "clientPort"> & {
    readonly certificate?: Pick<TestCertificate, "cert" | "key" | "authorityFile"> | undefined;
    /** The name in the server's certificate, if that lacks the address. */
    readonly name?: string;
  },
  word: string,
  waitMs = 1000,
): Promise<string> {
  return new Promise((resolve) => {
    let answer = "";
    const { certificate: own } = server;
    const place = { port: server.clientPort, host: server.clientAddress };
    const socket =
      own === undefined
        ? net.connect(place)
        : tls.connect({
            ...place,
            ...(server.name !== undefined && { servername: server.name }),
            cert: own.cert,
            key: own.key,
            ca: readFileSync(own.authorityFile),
          });
    socket.setTimeout(own === undefined ? waitMs : 10_000, () => socket.destroy());
    socket.on(own === undefined ? "connect" : "secureConnect", () => socket.write(word));
    socket.on("data", (bytes: Buffer) => {
      answer += bytes.toString("latin1");
    });
    socket.on("error", () => undefined);
    socket.on("close", () => resolve(answer));
  });
}

export function untilServing(server: ZookeeperProcess): Promise<void> {
  return server.untilAnswering(START_MS_MAX, async () => (await modeOf(server)) !== undefined, 50);
}
