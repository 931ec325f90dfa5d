/**
 * Held units, wide units, edits of strings, long members and ranges, JSON documents, Bloom filters, sketches, vector sets, time series and search during a campaign.
 * Each ledger is a few keys of one slot, with a writer and two readers.
 *
 *     a write   raises the ledger's generation, stamps all its keys with that, and adds a receipt; slowly, widely or in parts
 *     a read    compares all stamps, and returns the generation. One reader has said READONLY, so a replica reads by itself
 *     a search  finds the document by a generation that is at least the newest one seen, and the series by its label
 *
 * Half a unit leaves different stamps. The receipts show a write that is lost, that has run twice, or that was refused and has run.
 */
import type { SimRandom } from "../sim/random.ts";
import type { AddOutcome } from "../support/job-queue.ts";
import type { ReplyValue } from "../support/raw-connection.ts";
import { isRefusal } from "./clients/outcome.ts";
import { type Address, RespSocket } from "./clients/resp-socket.ts";
import { isError } from "./counters.ts";

export interface LongUnitCounts {
  /** Writes, by outcome. */
  readonly done: number;
  readonly refused: number;
  readonly unknown: number;
  readonly reads: number;
}

export interface LongUnitOptions {
  readonly nodes: readonly Address[];
  /** The hash tag of each ledger. */
  readonly tags: readonly string[];
  /** False if a node may be too old for documents, filters, series and indexes. */
  readonly hasModules: boolean;
  /** Mean time between two commands of a client. */
  readonly pauseMs: number;
  readonly random: SimRandom;
}

type Command = readonly string[];

const TIMEOUT_MS = 10_000;
const AUDIT_MS_MAX = 60_000;
const FAULTS_SHOWN = 10;
const NAMES = [
  "generation",
  "receipts",
  "text",
  "members",
  "last",
  "many",
  "document",
  "filter",
  "series",
  "sums",
  "bits",
  "session",
  "vectors",
  "cuckoo",
  "counts",
  "top",
  "digest",
];
/** More than a command has without running in parts. */
const MANY = Array.from({ length: 8200 }, (_, at) => `${at % 10}`);

const PRELUDE = `
  local function member(n, i) return string.rep('m', 9000) .. n .. ':' .. i end
  local function linger() for i = 1, ARGV[1] do end end`;
/** So many rounds outlast a script's first run, so it continues in a held unit. */
const SLOW_LOOPS = "4e6";
/** So many texts of 40 KB exceed the segments of a campaign. */
const WIDE_TEXTS = "32";

/** The document, the filter and the series outgrow their record within a few generations. */
const WRITE_MODULES = `
  local generation = (redis.call('get', KEYS[1]) or 0) + 1
  redis.call('json.set', KEYS[7], '$', '{"n":0,"v":[1],"log":[]}', 'nx')
  redis.call('json.numincrby', KEYS[7], '$.n', 1)
  redis.call('json.arrappend', KEYS[7], '$.log', cjson.encode({generation, string.rep('j', 900)}))
  redis.call('bf.insert', KEYS[8], 'capacity', 2, 'expansion', 2000, 'items', generation)
  if generation == 1 then
    redis.call('ts.create', KEYS[9], 'labels', 'ledger', KEYS[1])
    redis.call('ts.create', KEYS[10])
    redis.call('ts.createrule', KEYS[9], KEYS[10], 'aggregation', 'sum', 100)
    redis.call('cf.reserve', KEYS[14], 8, 'expansion', 1024)
    redis.call('cms.initbydim', KEYS[15], 2000, 3)
    redis.call('topk.reserve', KEYS[16], 3, 500, 3, 0.9)
    redis.call('tdigest.create', KEYS[17])
  end
  redis.call('cf.add', KEYS[14], generation)
  redis.call('cms.incrby', KEYS[15], 'n', 1)
  redis.call('topk.add', KEYS[16], 'n')
  redis.call('tdigest.add', KEYS[17], generation)
  for i = 0, 29 do redis.call('ts.add', KEYS[9], 30 * generation + i, 1) end
  redis.call('ts.add', KEYS[9], 15 * generation, 1, 'on_duplicate', 'sum')
  for i = 0, 9 do redis.call('vadd', KEYS[13], 'values', 2, generation, i, generation .. ':' .. i, 'setattr', '{"n":' .. generation .. '}') end
  redis.call('vrem', KEYS[13], (generation - 1) .. ':0')`;

const READ_MODULES = `
  local generation = tonumber(redis.call('get', KEYS[1]) or 0)
  local log = cjson.decode(redis.call('json.get', KEYS[7], '$.log[*][0]') or '[]')
  local stamp = tonumber(redis.call('json.get', KEYS[7], '.n') or 0)
  if stamp ~= generation or #log ~= generation then return 'another document in generation ' .. generation end
  for i = 1, generation do
    if log[i] ~= i then return 'the document lacks ' .. i end
    if redis.call('bf.exists', KEYS[8], i) ~= 1 then return 'the filter lacks ' .. i end
    if redis.call('cf.exists', KEYS[14], i) ~= 1 then return 'the cuckoo filter lacks ' .. i end
  end
  if generation > 0 then
    local counts = {redis.call('cms.query', KEYS[15], 'n')[1], redis.call('topk.list', KEYS[16], 'withcount')[2], redis.call('tdigest.rank', KEYS[17], 'inf')[1]}
    for i = 1, 3 do
      if counts[i] ~= generation then return KEYS[14 + i] .. ' has another count in generation ' .. generation end
    end
    local newest = redis.call('vsim', KEYS[13], 'values', 2, 1, 0, 'count', 20, 'filter', '.n >= ' .. generation)
    if #newest ~= 10 or redis.call('vcard', KEYS[13]) ~= 9 * generation + 1 then return 'other vectors in generation ' .. generation end
  end
  for i = 9, generation > 0 and 10 or 0 do
    local sum = redis.call('ts.range', KEYS[i], '-', '+', 'latest', 'aggregation', 'sum', '1000000000')[1][2].ok
    if tonumber(sum) ~= 31 * generation then return KEYS[i] .. ' has the sum ' .. sum .. ' in generation ' .. generation end
  end`;

const CREATE_INDEX =
  "FT._CREATEIFNX ledgers ON JSON PREFIX 1 ledger: SCHEMA $.n AS n NUMERIC $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2".split(
    " ",
  );

/** The first removal is long enough to go in steps. A member that stayed would show in every read. */
const REMOVE_RANGES = `
  for from = 0, 8000, 500 do
    local words = {}
    for i = from + 1, from + 500 do words[#words + 1] = i; words[#words + 1] = i end
    redis.call('zadd', KEYS[4], unpack(words))
  end
  redis.call('zremrangebyscore', KEYS[4], 1, 4100)
  redis.call('zpopmax', KEYS[4], 400)
  redis.call('zremrangebyrank', KEYS[4], -4000, -1)`;

const WRITE = `${PRELUDE}
  local n = redis.call('incr', KEYS[1])
  for i = 1, ARGV[2] do redis.call('set', KEYS[3], n .. string.rep(' ', 40000)) end
  for i = 1, 3 do
    redis.call('zadd', KEYS[4], 0, member(n, i))
    redis.call('zrem', KEYS[4], member(n - 1, i))
  end
  linger()
  redis.call('rpush', KEYS[2], ARGV[3])
  redis.call('set', KEYS[5], n)
  redis.call('setbit', KEYS[11], n * 100003 % 800000, 1)
  redis.call('setrange', KEYS[12], 5000, n)
  redis.call('expireat', KEYS[12], 4000000000 + n)
  return n`;

const READ = `${PRELUDE}
  local n = tonumber(redis.call('get', KEYS[1]) or 0)
  linger()
  local members = redis.call('zrange', KEYS[4], 0, -1)
  local stamps = {redis.call('llen', KEYS[2]), redis.call('get', KEYS[3]) or 0, redis.call('get', KEYS[5]) or 0}
  if n > 0 then
    stamps[4] = redis.call('bitcount', KEYS[11])
    stamps[5] = tonumber(redis.call('getrange', KEYS[12], 5000, -1)) or 0
    stamps[6] = redis.call('ttl', KEYS[12]) > 0 and n or 0
  end
  for i, stamp in ipairs(stamps) do
    if tonumber(stamp) ~= n then return 'stamp ' .. i .. ' is ' .. tonumber(stamp) .. ' in generation ' .. n end
  end
  local isRight = table.concat(members) == member(n, 1) .. member(n, 2) .. member(n, 3)
  return (isRight or n == 0) and n or 'other members in generation ' .. n`;

class Ledger {
  readonly keys: readonly string[];
  /** By receipt. */
  readonly outcomes: AddOutcome[] = [];
  /** The newest generation that any client has seen. */
  generation = 0;

  constructor(tag: string) {
    this.keys = NAMES.map((name) => `ledger:{${tag}}:${name}`);
  }

  script(name: string, source: string, ...values: string[]): Command {
    return [name, source, `${this.keys.length}`, ...this.keys, ...values];
  }
}

export class LongUnits {
  readonly #options: LongUnitOptions;
  readonly #ledgers: readonly Ledger[];
  readonly #clients: Promise<void>[];
  readonly #faults: string[] = [];
  #reads = 0;
  #continues = true;
  #hasIndex = false;

  constructor(options: LongUnitOptions) {
    this.#options = options;
    this.#ledgers = options.tags.map((tag) => new Ledger(tag));
    this.#clients = this.#ledgers.flatMap((ledger) => [
      this.#repeat(() => this.#write(ledger)),
      this.#repeat(() => this.#read(ledger, false)),
      this.#repeat(() => this.#read(ledger, true)),
    ]);
    if (options.hasModules)
      this.#clients.push(
        this.#repeat(() => (this.#hasIndex ? this.#search() : this.#createIndex())),
      );
  }

  get counts(): LongUnitCounts {
    const outcomes = this.#ledgers.flatMap((ledger) => ledger.outcomes);
    const countOf = (outcome: AddOutcome) => outcomes.filter((each) => each === outcome).length;
    const [done, refused, unknown] = [countOf("done"), countOf("refused"), countOf("unknown")];
    return { done, refused, unknown, reads: this.#reads };
  }

  /** Ends the clients, audits and deletes the ledgers, and returns the first faults. */
  async finish(): Promise<string[]> {
    this.#continues = false;
    await Promise.all(this.#clients);
    for (const ledger of this.#ledgers) {
      await this.#read(ledger, false);
      const receipts = await this.#insist(["LRANGE", ledger.keys[1]!, "0", "-1"]);
      if (Array.isArray(receipts)) this.#audit(ledger, receipts);
      await this.#insist(["DEL", ...ledger.keys]);
    }
    return [...new Set(this.#faults)].slice(0, FAULTS_SHOWN);
  }

  #audit({ keys, outcomes }: Ledger, receipts: readonly ReplyValue[]): void {
    for (const [number, outcome] of outcomes.entries()) {
      const count = receipts.filter((receipt) => receipt === `${number}`).length;
      if (outcome === "unknown" ? count > 1 : count !== Number(outcome === "done"))
        this.#faults.push(`${keys[1]}: write ${number} was ${outcome}, and has run ${count} times`);
    }
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    const { random, pauseMs } = this.#options;
    while (this.#continues) {
      await step();
      const endMs = performance.now() + random.below(2 * pauseMs);
      while (this.#continues && performance.now() < endMs) await Bun.sleep(20);
    }
  }

  async #write(ledger: Ledger): Promise<void> {
    const { random } = this.#options;
    const receipt = ledger.outcomes.push("unknown") - 1;
    const texts = random.chance(0.4) ? WIDE_TEXTS : "1";
    const modules = this.#options.hasModules ? WRITE_MODULES : "";
    const source = modules + (random.chance(0.2) ? REMOVE_RANGES : "") + WRITE;
    const script = ledger.script("EVAL", source, this.#chooseLoops(), texts, `${receipt}`);
    const inParts = [["MULTI"], ["SADD", ledger.keys[5]!, ...MANY], script, ["EXEC"]];
    const before = ledger.generation;
    const reply = await this.#ask(random.chance(0.3) ? inParts : [script]);
    if (reply === undefined) return;
    const result = Array.isArray(reply) ? reply.at(-1) : reply;
    if (typeof result === "number") {
      ledger.outcomes[receipt] = "done";
      this.#noteGeneration(ledger, result, before + 1);
    } else if (this.#isRefused(ledger, result)) ledger.outcomes[receipt] = "refused";
  }

  async #read(ledger: Ledger, isReadonly: boolean): Promise<void> {
    const before = isReadonly ? 0 : ledger.generation;
    const source = this.#options.hasModules ? READ_MODULES + READ : READ;
    const script = ledger.script("EVAL_RO", source, this.#chooseLoops());
    const reply = await this.#ask(isReadonly ? [["READONLY"], script] : [script]);
    if (typeof reply === "number") {
      this.#reads++;
      this.#noteGeneration(ledger, reply, before);
    } else if (reply !== undefined) this.#isRefused(ledger, reply);
  }

  async #createIndex(): Promise<void> {
    const info = await this.#ask([CREATE_INDEX, ["FT.INFO", "ledgers"]]);
    this.#hasIndex = info instanceof Map && info.get("indexing") === 0;
  }

  async #search(): Promise<void> {
    for (const ledger of this.#ledgers.filter(({ generation }) => generation > 0)) {
      const { keys, generation } = ledger;
      const reply = await this.#ask([
        ["FT.SEARCH", "ledgers", `@n>=${generation}`, "INKEYS", "1", keys[6]!, "NOCONTENT"],
      ]);
      if (typeof reply === "string") this.#isRefused(ledger, reply);
      else if (reply instanceof Map && reply.get("total_results") !== 1)
        this.#faults.push(`a search misses ${keys[6]} of generation ${generation}`);
      await this.#findFused(ledger);
      await this.#findSeries(ledger);
    }
  }

  async #findFused(ledger: Ledger): Promise<void> {
    const { keys, generation } = ledger;
    const query = `FT.HYBRID ledgers SEARCH @n>=${generation} VSIM @v AAAA FILTER @n>=${generation} COMBINE RRF 2 WINDOW 10000 LIMIT 0 10000`;
    const reply = await this.#ask([query.split(" ")]);
    const isOwn = (row: Map<string, string>) => row.get("__key") === keys[6];
    if (typeof reply === "string") this.#isRefused(ledger, reply);
    else if (reply instanceof Map && !reply.get("results").some(isOwn))
      this.#faults.push(`FT.HYBRID misses ${keys[6]} of generation ${generation}`);
  }

  async #findSeries(ledger: Ledger): Promise<void> {
    const { keys } = ledger;
    const reply = await this.#ask([["TS.QUERYINDEX", `ledger=${keys[0]}`]]);
    if (typeof reply === "string") this.#isRefused(ledger, reply);
    else if (reply !== undefined && `${reply}` !== keys[8])
      this.#faults.push(`a query by labels finds [${reply}] instead of ${keys[8]}`);
  }

  #chooseLoops(): string {
    return this.#options.random.chance(0.5) ? SLOW_LOOPS : "0";
  }

  #noteGeneration(ledger: Ledger, generation: number, least: number): void {
    if (generation < least)
      this.#faults.push(`${ledger.keys[0]} is ${generation}, and not at least ${least}`);
    ledger.generation = Math.max(ledger.generation, generation);
  }

  /** Notes a fault unless `reply` is a refusal or says that the outcome is unknown. */
  #isRefused({ keys }: Ledger, reply: ReplyValue): boolean {
    const text = `${reply}`;
    if (isError(reply) && (isRefusal(text.slice(1)) || /^-(EXECABORT|BUSY) /.test(text)))
      return true;
    if (!/^-UNKNOWN |on the disk is damaged/.test(text)) this.#faults.push(`${keys[0]}: ${text}`);
    return false;
  }

  async #insist(command: Command): Promise<ReplyValue | undefined> {
    const deadline = performance.now() + AUDIT_MS_MAX;
    while (performance.now() < deadline) {
      const reply = await this.#ask([command]);
      if (reply !== undefined && !isError(reply)) return reply;
      await Bun.sleep(100);
    }
    this.#faults.push(`no node answers ${command[0]} ${command[1]}`);
    return undefined;
  }

  /** Sends the commands to any node, which forwards them after HELLO. Returns the last reply; undefined if there is none. */
  async #ask(commands: readonly Command[]): Promise<ReplyValue | undefined> {
    const { random, nodes } = this.#options;
    const socket = await RespSocket.open(random.pick(nodes), TIMEOUT_MS).catch(() => undefined);
    if (socket === undefined) return "-TRYAGAIN no connection";
    try {
      const greeting = await socket.call(["HELLO", "3"]);
      if (isError(greeting)) return greeting;
      return (await Promise.all(commands.map((words) => socket.call(words)))).at(-1);
    } catch {
      return undefined;
    } finally {
      socket.close();
    }
  }
}
