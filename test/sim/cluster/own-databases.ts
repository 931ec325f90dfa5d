/**
 * Databases of a plain cluster that one simulated client alone uses, in long pipelines. A model plays each command that was
 * answered, and the reply has to be the model's. That finds a command in a wrong database, out of its order, or half done.
 *
 * A command without a known outcome may still run at any time. So the client continues with other keys, and with other
 * databases if that command concerns a whole one. In its last databases it sends no such commands.
 */
import type { ReplyValue } from "../../support/raw-connection.ts";
import type { SimRandom } from "../random.ts";
import type { Command, Reply } from "./client-link.ts";
import type { Pipeline } from "./own-keys.ts";

const KEYS = 4;
const DATABASES = 3;
/** Five clients with so many groups of databases fill the room between the shared ones (cluster-protocol.ts). */
const GROUPS = 4;
const CLIENTS_MAX = 5;
const FIRST_DATABASE = 2;
const TRANSACTION_SHARE = 0.15;
const TRANSACTION_MAX = 6;
const WHOLE_SHARE = 0.03;
const WHOLE_COMMANDS = ["SWAPDB", "FLUSHDB"];

/** One connection to a Redis that has only strings. */
class Model {
  readonly #databases = new Map<string, Map<string, string>>();
  selected = "0";

  run([name, ...words]: Command): ReplyValue {
    const [first, second] = words as [string, string];
    const keys = this.#keysOf(this.selected);
    switch (name) {
      case "MGET":
        return words.map((key) => keys.get(key) ?? null);
      case "APPEND":
        return keys.set(first, (keys.get(first) ?? "") + second).get(first)!.length;
      case "DEL":
        return words.filter((key) => keys.delete(key)).length;
      case "COPY":
        if (keys.has(first)) this.#keysOf(words[3]!).set(second, keys.get(first)!);
        return Number(keys.has(first));
      case "SET":
      case "MSET":
        for (let at = 0; at < words.length; at += 2) keys.set(words[at]!, words[at + 1]!);
        return "OK";
      case "SELECT":
        this.selected = first;
        return "OK";
      case "FLUSHDB":
        keys.clear();
        return "OK";
      case "SWAPDB": {
        const [one, other] = [this.#keysOf(first), this.#keysOf(second)];
        this.#databases.set(first, other).set(second, one);
        return "OK";
      }
      default:
        throw new Error(`the model has no ${name}`);
    }
  }

  #keysOf(database: string): Map<string, string> {
    if (!this.#databases.has(database)) this.#databases.set(database, new Map());
    return this.#databases.get(database)!;
  }
}

export class OwnDatabases {
  readonly #id: number;
  readonly #random: SimRandom;
  readonly #count: (what: string) => void;
  #model = new Model();
  #group = 0;
  #generation = 0;
  #lastValue = 0;

  /** `id`: of the client, from 1 on. `count` counts an event for the report. */
  constructor(id: number, random: SimRandom, count: (what: string) => void) {
    this.#id = id;
    this.#random = random;
    this.#count = count;
  }

  /** At least `length` commands, some of them in transactions. */
  pipeline(length: number): Pipeline {
    const random = this.#random;
    const commands: Command[] = [["SELECT", random.pick(this.#databases)]];
    while (commands.length <= length) {
      if (random.chance(TRANSACTION_SHARE)) {
        const size = random.between(1, TRANSACTION_MAX);
        commands.push(["MULTI"], ...Array.from({ length: size }, () => this.#choose()), ["EXEC"]);
      } else commands.push(this.#choose());
    }
    return { commands, check: (replies) => this.#check(commands, replies) };
  }

  /** Reads of all keys that are in use. */
  readAll(): Pipeline {
    const commands = this.#databases.flatMap((database) => [
      ["SELECT", database],
      ["MGET", ...this.#keys],
    ]);
    return { commands, check: (replies) => this.#check(commands, replies) };
  }

  get #databases(): string[] {
    const first = FIRST_DATABASE + (this.#group * CLIENTS_MAX + this.#id - 1) * DATABASES;
    return Array.from({ length: DATABASES }, (_, at) => `${first + at}`);
  }

  get #keys(): string[] {
    return Array.from({ length: KEYS }, (_, at) => `own-${this.#generation}-${at}`);
  }

  #choose(): Command {
    const random = this.#random;
    const [key, otherKey] = random.shuffle(this.#keys) as [string, string];
    const [database, otherDatabase] = random.shuffle(this.#databases) as [string, string];
    const value = `[${++this.#lastValue}]`;
    const swap = ["SWAPDB", database, otherDatabase];
    if (this.#group < GROUPS - 1 && random.chance(WHOLE_SHARE))
      return random.pick([swap, swap, ["FLUSHDB"]]);
    return random.pick([
      ["SELECT", database],
      ["MGET", ...this.#keys],
      ["APPEND", key, value],
      ["APPEND", key, value],
      ["SET", key, value],
      ["MSET", key, value, otherKey, value],
      ["DEL", key, otherKey],
      ["COPY", key, otherKey, "DB", database, "REPLACE"],
    ]);
  }

  #check(commands: readonly Command[], replies: readonly Reply[]): void {
    let queued: Command[] | undefined;
    for (const [at, command] of commands.entries()) {
      const { outcome, value } = replies[at]!;
      if (outcome === "unknown") {
        this.#leave([...(queued ?? []), ...commands.slice(at)]);
        return;
      }
      if (command[0] === "MULTI") queued = [];
      else if (command[0] === "EXEC") {
        if (outcome === "done") this.#expect(queued!, value);
        queued = undefined;
      } else if (queued !== undefined) queued.push(command);
      else if (outcome === "done") this.#expect([command], [value]);
    }
  }

  #expect(commands: readonly Command[], values: ReplyValue): void {
    const { selected } = this.#model;
    const expected = commands.map((command) => this.#model.run(command));
    for (const [name] of commands) if (name === "SWAPDB") this.#count("databases swapped");
    if (Bun.deepEquals(values, expected)) return;
    const asked = commands.map((command) => command.join(" ")).join(", ");
    throw new Error(
      `client ${this.#id}, in its own databases: ${asked} in ${selected} answers ${JSON.stringify(values)}, not ${JSON.stringify(expected)}`,
    );
  }

  #leave(inDoubt: readonly Command[]): void {
    if (inDoubt.every(([name]) => name === "MGET" || name === "SELECT")) return;
    if (inDoubt.some(([name]) => WHOLE_COMMANDS.includes(name!))) this.#group++;
    this.#generation++;
    this.#model = new Model();
  }
}
