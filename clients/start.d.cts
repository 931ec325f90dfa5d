/** Types of start.cjs. docs/in-tests.md has examples. */
/// <reference lib="esnext.disposable" />

export type DirectiveValue = string | number | boolean;

export interface StartOptions {
  /** 1, the default, for a server by itself; 3 for a plain replica set. */
  readonly nodes?: 1 | 3 | undefined;
  /** Puts `dkv gateway` at the address, so that connections outlast killWriter(). `nodes` is then 3. */
  readonly gateway?: boolean | undefined;
  /** The password of the user `default`. The URLs contain it. */
  readonly password?: string | undefined;
  /** Gives `httpUrl` and `consoleUrl`. */
  readonly http?: boolean | undefined;
  /** Directives of every node, such as `{ maxmemory: "512mb" }`. An array repeats the directive. */
  readonly directives?:
    | Readonly<Record<string, DirectiveValue | readonly DirectiveValue[] | undefined>>
    | undefined;
}

export interface DkvAddress {
  /** `redis://127.0.0.1:<port>`, with the password if there is one. */
  readonly url: string;
  readonly host: string;
  readonly port: number;
  /** `http://127.0.0.1:<port>`. Undefined without the option `http`. */
  readonly httpUrl: string | undefined;
  /** The address of the console, for a browser. Undefined without the option `http`. */
  readonly consoleUrl: string | undefined;
}

/** One server. It keeps its ports and its data until stop(). */
export interface DkvNode extends DkvAddress {
  /** The id of its latest process. */
  readonly pid: number;
  readonly directory: string;
  readonly logFile: string;
  /** Sends SIGKILL, and resolves when the process has ended. Does nothing if the node is down. */
  kill(): Promise<void>;
  /** Starts the node if it is down. Resolves when it is ready, or in a set without a quorum when it listens. */
  start(): Promise<void>;
}

/** The address of a set is that of its gateway, or leads each new connection to the primary. */
export interface Dkv extends DkvAddress, AsyncDisposable {
  readonly nodes: readonly DkvNode[];
  /** Resolves with the primary, after a failover that is under way. Rejects if too few nodes run. */
  writer(): Promise<DkvNode>;
  /**
   * Sends SIGKILL to the primary, and resolves with that node when dkv takes writes again. In a set another node is the
   * primary then, and the killed one stays down until its start(). A server by itself is started again.
   */
  killWriter(): Promise<DkvNode>;
  /** Ends all processes and removes their data. It may be called again. */
  stop(): Promise<void>;
}

/** Starts a throw-away dkv on free ports of 127.0.0.1. Rejects with the server's message if it cannot start. */
export function start(options?: StartOptions): Promise<Dkv>;
