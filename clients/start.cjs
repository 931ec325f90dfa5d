/**
 * `import { start } from "dkv"`: a throw-away server or plain replica set for tests, in Node and Bun.
 *
 *     this process ── pipes ──► supervisor (scripts/start/supervisor.ts) ──► a process for each node
 *
 * The supervisor does all the work, and cleans up when its standard input ends. So this process needs no handler for
 * signals or exit, and no timer that a test's fake clock could stop.
 *
 * This is CommonJS, which `import` loads too: Jest loads no ES module unless it is configured to.
 */
"use strict";
const { spawn } = require("node:child_process");
const { rmSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join, resolve: resolvePath } = require("node:path");
const { createInterface } = require("node:readline");
const { CLOSED, locateBun } = require("../scripts/locate-bun.cjs");

const HOST = "127.0.0.1";
const SUPERVISOR = join(__dirname, "..", "scripts", "start", "supervisor.ts");
/** Other variables, such as DKV_PORT, BUN_OPTIONS or HTTP_PROXY, are meant for the application. */
const INHERITED = [
  "PATH",
  "HOME",
  "TMPDIR",
  "TZ",
  "LD_LIBRARY_PATH",
  "XDG_CACHE_HOME",
  "BUN_RUNTIME_TRANSPILER_CACHE_PATH",
];
const ERRORS_LENGTH_MAX = 8192;
const STOPPED = "it has been stopped: call start() for a new one";

const isObject = (value) => Object.prototype.toString.call(value) === "[object Object]";
const isValue = (value) => ["string", "number", "boolean"].includes(typeof value);

/** For each option: the test of its value, and what the test expects. */
const OPTIONS = {
  nodes: [(value) => value === 1 || value === 3, "1 or 3"],
  password: [(value) => typeof value === "string", "a string"],
  http: [(value) => typeof value === "boolean", "true or false"],
  gateway: [(value) => typeof value === "boolean", "true or false"],
  directives: [isObject, 'an object such as { maxmemory: "512mb" }'],
};

let bun;

function checkOptions(options) {
  if (!isObject(options)) throw new TypeError("dkv: start() takes an object such as { nodes: 3 }");
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(OPTIONS, name))
      throw new TypeError(
        `dkv: start() has no option '${name}': use ${Object.keys(OPTIONS).join(", ")}`,
      );
    const [isValid, expected] = OPTIONS[name];
    if (value !== undefined && !isValid(value))
      throw new TypeError(`dkv: the option '${name}' must be ${expected}`);
  }
  if (options.gateway && options.nodes === 1)
    throw new TypeError(
      "dkv: a gateway needs a replica set: remove the option 'nodes', or make it 3",
    );
}

/** Returns pairs of name and text, in the order in which they apply. */
function directivesOf({ directives = {}, password }) {
  const given = [...Object.entries(directives), ["requirepass", password]];
  return given
    .filter(([, values]) => values !== undefined)
    .flatMap(([name, values]) =>
      [values].flat().map((value) => {
        if (!isValue(value))
          throw new TypeError(
            `dkv: the directive '${name}' must be a string, a number, a boolean, or an array of those`,
          );
        const text = typeof value === "boolean" ? (value ? "yes" : "no") : `${value}`;
        return [name.toLowerCase(), text];
      }),
    );
}

/** The supervisor's process. It keeps this process alive only while a request or stop() waits for it. */
class Supervisor {
  #child;
  #ended;
  /** The settlers of the requests that have no reply yet, oldest first. */
  #waiting = [];
  /** Why no request can be made any more; undefined while the supervisor serves. */
  #endReason;
  #isReferenced = true;
  /** The directory that the supervisor has made; undefined before its first line. */
  #directory;

  constructor() {
    const names = INHERITED.filter((name) => process.env[name] !== undefined);
    const env = Object.fromEntries(names.map((name) => [name, process.env[name]]));
    bun ??= locateBun(env);
    // Detached, it outlives a signal to this process's whole group and can clean up.
    const child = spawn(bun, [...CLOSED, "--no-install", SUPERVISOR, resolvePath(tmpdir())], {
      env,
      detached: true,
    });
    this.#child = child;
    let errors = "";
    child.stdin.on("error", () => undefined);
    child.stderr.setEncoding("utf8").on("data", (text) => {
      errors = (errors + text).slice(-ERRORS_LENGTH_MAX);
    });
    createInterface({ input: child.stdout }).on("line", (line) => {
      const reply = JSON.parse(line);
      if (this.#directory === undefined) this.#directory = reply;
      else this.#waiting.shift()?.(reply);
      this.#updateRef();
    });
    this.#ended = new Promise((resolve) => {
      child.on("error", (error) => resolve(error.message));
      child.on("close", (status, signal) => resolve(signal ?? `exit status ${status}`));
    }).then((how) => {
      this.#endReason ??= errors.trim() || `its supervisor has ended (${how}): call start() again`;
      for (const settle of this.#waiting.splice(0)) settle({ error: this.#endReason });
      // A supervisor that was killed has left it.
      if (this.#directory !== undefined)
        rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
    });
  }

  /** Resolves with the reply. Requests run one after the other. */
  async ask(request) {
    if (this.#endReason !== undefined) throw new Error(`dkv: ${this.#endReason}`);
    const reply = await new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#updateRef();
      this.#child.stdin.write(`${JSON.stringify(request)}\n`);
    });
    if (reply.error !== undefined) throw new Error(`dkv: ${reply.error}`);
    return reply;
  }

  stop() {
    this.#endReason ??= STOPPED;
    this.#updateRef();
    this.#child.stdin.end();
    return this.#ended;
  }

  #updateRef() {
    const child = this.#child;
    const isAwaited = this.#waiting.length > 0 || this.#endReason !== undefined;
    // Bun counts the calls of ref() and unref() on a stream.
    if (isAwaited === this.#isReferenced) return;
    this.#isReferenced = isAwaited;
    for (const handle of [child, child.stdin, child.stdout, child.stderr])
      handle[isAwaited ? "ref" : "unref"]?.();
  }
}

function addressOf({ port, httpPort }, password) {
  const login = password === "" ? "" : `:${encodeURIComponent(password)}@`;
  const httpUrl = httpPort === undefined ? undefined : `http://${HOST}:${httpPort}`;
  return {
    url: `redis://${login}${HOST}:${port}`,
    host: HOST,
    port,
    httpUrl,
    consoleUrl: httpUrl && `${httpUrl}/console/`,
  };
}

async function start(options = {}) {
  checkOptions(options);
  const directives = directivesOf(options);
  const password = directives.findLast(([name]) => name === "requirepass")?.[1] ?? "";
  const supervisor = new Supervisor();
  const stop = () => supervisor.stop();
  let state;
  const ask = async (request) => {
    state = await supervisor.ask(request);
    return state.index;
  };
  try {
    const { gateway: hasGateway = false, http: hasHttp = false } = options;
    const plan = {
      nodeCount: options.nodes ?? (hasGateway ? 3 : 1),
      hasHttp,
      hasGateway,
      directives,
    };
    await ask({ kind: "open", plan });
  } catch (error) {
    await stop();
    throw error;
  }
  const nodes = state.nodes.map((node, index) => ({
    ...addressOf(node, password),
    directory: node.directory,
    logFile: node.logFile,
    get pid() {
      return state.nodes[index].pid;
    },
    kill: async () => void (await ask({ kind: "kill", index })),
    start: async () => void (await ask({ kind: "start", index })),
  }));
  return {
    ...addressOf(state, password),
    nodes,
    writer: async () => nodes[await ask({ kind: "writer" })],
    killWriter: async () => nodes[await ask({ kind: "killWriter" })],
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

module.exports = { start };
