/**
 * The applications of a cluster. One finds the primary by Sentinel, and one for each node stays connected to it: all write
 * new keys. Another one logs in at both ports again and again.
 *
 * They take password and CA from the operator's folder at their start, and again at `reread`.
 */

import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { Redis } from "ioredis";
import { connectionOf } from "../../src/tools/apply/folder/folder-connection.ts";
import { readFolder } from "../../src/tools/apply/folder/folder-store.ts";

const WRITE_PAUSE_MS = 200;
const LOGIN_PAUSE_MS = 400;
const COMMAND_MS_MAX = 30_000;
const PROGRESS_MS_MAX = 300_000;
const PROGRESS_WRITES = 20;
/** Several clients may get their replies in another order than that of the log. */
const ORDER_SLACK = 10;
/** A node that does not run, or stops, fails no login. */
const NODE_IS_DOWN = /ECONN|EHOSTUNREACH|EPIPE|ETIMEDOUT|is closed|disconnected|timed out/;

interface Login {
  readonly password: string;
  readonly tls?: { ca: Buffer };
}

export class Load {
  readonly acknowledged = new Set<string>();
  hosts: readonly string[];
  readonly #folder: string;
  readonly #failures: string[] = [];
  #login: Login;
  #lastLogin: Promise<unknown> = Promise.resolve();
  #next = 0;
  #clients: Promise<void>[] = [];
  #isRunning = false;

  constructor(folder: string, hosts: readonly string[]) {
    this.#folder = folder;
    this.hosts = hosts;
    this.#login = this.#readLogin();
  }

  get login(): Login {
    return this.#login;
  }

  /** Returns when no login with the former files is under way. */
  async reread(): Promise<void> {
    this.#login = this.#readLogin();
    await this.#lastLogin.catch(() => undefined);
  }

  async expectLogin(login: Login, isAccepted: boolean): Promise<void> {
    for (const host of this.hosts)
      for (const port of [6379, 26_379]) {
        const attempt = this.#connect(host, port, login).then((client) => client.disconnect());
        await (isAccepted ? attempt : assert.rejects(attempt, /WRONGPASS|certificate/));
      }
  }

  #readLogin(): Login {
    const ca = join(this.#folder, "ca.pem");
    return {
      password: fs.readFileSync(join(this.#folder, "password"), "utf8").trim(),
      ...(connectionOf(readFolder(this.#folder)).tls && { tls: { ca: fs.readFileSync(ca) } }),
    };
  }

  start(): void {
    assert(!this.#isRunning);
    this.#isRunning = true;
    const steady = this.hosts.map((host) => this.#stayConnected(host));
    this.#clients = [this.#followSentinel(), this.#logIn(), ...steady];
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#clients);
  }

  /** Returns the commands and logins that running nodes have failed since the last call. */
  takeFailures(): string[] {
    return this.#failures.splice(0);
  }

  async expectProgress(): Promise<void> {
    const wanted = this.acknowledged.size + PROGRESS_WRITES;
    const endMs = Date.now() + PROGRESS_MS_MAX;
    while (this.acknowledged.size < wanted) {
      assert(Date.now() < endMs, "no write is acknowledged");
      await Bun.sleep(100);
    }
  }

  /** Returns the acknowledged writes that a node does not return. */
  async missingAt(host: string): Promise<Set<string>> {
    const expected = [...this.acknowledged];
    const client = await this.#connect(host, 6379);
    try {
      const counts = await Promise.all(expected.map((key) => client.exists(key)));
      return new Set(expected.filter((_, at) => counts[at] === 0));
    } finally {
      client.disconnect();
    }
  }

  async expectAllWrites(hosts = this.hosts): Promise<void> {
    for (const host of hosts) {
      const missing = [...(await this.missingAt(host))];
      assert(
        missing.length === 0,
        `${host} lacks ${missing.length} writes: ${missing.slice(0, 9)}`,
      );
    }
  }

  /** Forgets the writes that a procedure has given up. They have to follow each other, and none may be in `kept`. */
  async giveUpOneSpan(kept: ReadonlySet<string>): Promise<void> {
    const order = [...this.acknowledged];
    const missing = await this.missingAt(this.hosts[0]!);
    assert.deepEqual([...missing.intersection(kept)], []);
    const isMissing = (key: string) => missing.has(key);
    const span = order.findLastIndex(isMissing) - order.findIndex(isMissing);
    assert(span <= missing.size + ORDER_SLACK, "writes were lost at two times");
    for (const key of missing) this.acknowledged.delete(key);
    console.log(`${missing.size} writes are given up`);
  }

  async #connect(host: string, port: number, { password, tls } = this.#login): Promise<Redis> {
    let cause: unknown;
    const client = new Redis({
      host,
      port,
      ...(tls && { tls }),
      password,
      lazyConnect: true,
      enableReadyCheck: false,
      disableClientInfo: true,
      retryStrategy: null,
      connectTimeout: 3000,
      commandTimeout: COMMAND_MS_MAX,
    }).on("error", (error) => {
      cause = error;
    });
    try {
      await client.connect();
      await client.ping();
      return client;
    } catch (error) {
      client.disconnect();
      throw cause ?? error;
    }
  }

  async #write(client: Redis): Promise<void> {
    const key = `written:${this.#next++}`;
    await client.set(key, "1");
    this.acknowledged.add(key);
  }

  #noteFailure(where: string, error: unknown): void {
    this.#failures.push(`${new Date().toISOString()} ${where}: ${error}`);
  }

  /** An error counts between two successes of one connection. Before and after them, the node may be starting or stopping. */
  async #stayConnected(host: string): Promise<void> {
    while (this.#isRunning) {
      const client = await this.#connect(host, 6379).catch(() => undefined);
      let hasServed = false;
      let firstError: unknown;
      while (this.#isRunning && client?.status === "ready") {
        try {
          await this.#write(client);
          if (hasServed && firstError !== undefined) this.#noteFailure(host, firstError);
          hasServed = true;
          firstError = undefined;
        } catch (error) {
          firstError ??= error;
          // A machine that was killed closes no connection.
          if (/timed out/.test(`${error}`)) {
            this.#noteFailure(host, error);
            break;
          }
        }
        await Bun.sleep(WRITE_PAUSE_MS);
      }
      client?.disconnect();
      await Bun.sleep(LOGIN_PAUSE_MS);
    }
  }

  async #followSentinel(): Promise<void> {
    while (this.#isRunning) {
      const login = this.#login;
      const { password, tls } = login;
      const client = new Redis({
        sentinels: this.hosts.map((host) => ({ host, port: 26_379 })),
        name: "mymaster",
        password,
        sentinelPassword: password,
        commandTimeout: 5000,
        ...(tls && { tls, sentinelTLS: tls, enableTLSForSentinelMode: true }),
      }).on("error", () => undefined);
      while (this.#isRunning && login === this.#login) {
        await this.#write(client).catch(() => undefined);
        await Bun.sleep(WRITE_PAUSE_MS);
      }
      client.disconnect();
    }
  }

  async #logIn(): Promise<void> {
    for (let turn = 0; this.#isRunning; turn++) {
      const host = this.hosts[(turn >> 1) % this.hosts.length]!;
      const port = turn % 2 === 0 ? 6379 : 26_379;
      try {
        this.#lastLogin = this.#connect(host, port).then((client) => client.disconnect());
        await this.#lastLogin;
      } catch (error) {
        if (!NODE_IS_DOWN.test(`${error}`)) this.#noteFailure(`login at ${host}:${port}`, error);
      }
      await Bun.sleep(LOGIN_PAUSE_MS);
    }
  }
}
