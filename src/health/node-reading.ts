/** One node's reply to INFO, and the figures that follow from it and the reply before. */
import { readHealing, readRefusal } from "../base/reports/healing-report.ts";
import type { BackupFigures, DiskFigures, FollowingFigures, NodeFigures } from "./node-figures.ts";

/** A counter that has grown counts as growing for this long. */
const GROWING_MS = 120_000;
/** A mean over a longer time says nothing about now. */
const MEAN_MS_MAX = 60_000;

type Parts = ReadonlyMap<string, string>;

function splitAll(texts: readonly string[], mark: string): Parts {
  const parts = new Map<string, string>();
  for (const text of texts) {
    const at = text.indexOf(mark);
    if (at > 0) parts.set(text.slice(0, at), text.slice(at + 1));
  }
  return parts;
}

const decoded = (bytes: string) => Buffer.from(bytes, "latin1").toString();

export class NodeReading {
  /** The time of its arrival, on the monotonic clock. */
  readonly atMs: number;
  readonly figures: NodeFigures;
  /** How the node has become a writer since the reading before, or since its start; undefined if not at all, or in both ways. */
  readonly takeover: "failover" | "handover" | undefined;
  readonly #fields: Parts;
  /** The last time at which each watched counter has grown. */
  readonly #grownMs: Map<string, number>;

  /** `info` is the reply with one character for each byte, or its decoded fields. */
  constructor(info: string | Parts, atMs: number, earlier?: NodeReading) {
    this.atMs = atMs;
    this.#fields = typeof info === "string" ? splitAll(decoded(info).split("\r\n"), ":") : info;
    const before = earlier?.text("run_id") === this.text("run_id") ? earlier : undefined;
    this.#grownMs = new Map(before === undefined ? [] : before.#grownMs);
    const hasGrown = (name: string) => (this.number(name) ?? 0) > (before?.number(name) ?? 0);
    const isFailover = hasGrown("cluster_failovers");
    const cause = isFailover ? "failover" : "handover";
    this.takeover = isFailover === hasGrown("cluster_handovers") ? undefined : cause;
    const isRecent = before !== undefined && atMs - before.atMs <= MEAN_MS_MAX;
    this.figures = this.#figures(isRecent ? before : undefined);
  }

  /** Returns an empty text if there is no such field. */
  text(name: string): string {
    return this.#fields.get(name) ?? "";
  }

  number(name: string): number | undefined {
    const value = Number.parseFloat(this.text(name));
    return Number.isFinite(value) ? value : undefined;
  }

  has(name: string): boolean {
    return this.#fields.has(name);
  }

  /** Returns the fields `<prefix>0`, `<prefix>1`, … */
  texts(prefix: string): string[] {
    const all: string[] = [];
    while (this.#fields.has(prefix + all.length)) all.push(this.text(prefix + all.length));
    return all;
  }

  /** Returns the parts of the fields `<prefix>0`, `<prefix>1`, …, which have the form `name=value,name=value`. */
  list(prefix: string): Parts[] {
    return this.texts(prefix).map((text) => splitAll(text.split(","), "="));
  }

  /** Returns the parts of one such field. */
  parts(name: string): Parts {
    return splitAll(this.text(name).split(","), "=");
  }

  /** Returns undefined if a reading lacks the counter, or it has been reset. */
  #growth(name: string, before: NodeReading | undefined): number | undefined {
    const growth = (this.number(name) ?? Number.NaN) - (before?.number(name) ?? Number.NaN);
    return growth >= 0 ? growth : undefined;
  }

  #isGrowing(name: string, before: NodeReading | undefined): boolean {
    if (this.#growth(name, before)) this.#grownMs.set(name, this.atMs);
    return this.atMs - (this.#grownMs.get(name) ?? Number.NEGATIVE_INFINITY) < GROWING_MS;
  }

  #commandsPerSecond(before: NodeReading | undefined): number | undefined {
    if (!this.#fields.has("work_commands")) return this.number("instantaneous_ops_per_sec");
    const commands = this.#growth("work_commands", before);
    const ms = this.#growth("uptime_in_ms", before);
    return commands === undefined || !ms ? undefined : Math.round((10_000 * commands) / ms) / 10;
  }

  #commandMicros(before: NodeReading | undefined): number | undefined {
    const commands = this.#growth("work_commands", before);
    const micros = this.#growth("work_usec", before);
    return micros === undefined || !commands
      ? undefined
      : Math.round((10 * micros) / commands) / 10;
  }

  #keys(): number {
    let keys = 0;
    for (const name of this.#fields.keys())
      if (name.startsWith("db")) keys += Number(this.parts(name).get("keys") ?? 0);
    return keys;
  }

  #backup(): BackupFigures | undefined {
    const ageSeconds = this.number("backup_restorable_seconds_ago");
    if (ageSeconds === undefined) return undefined;
    const limitBytes = this.number("backup_log_max_bytes");
    return {
      ageSeconds: ageSeconds < 0 ? undefined : ageSeconds,
      isBehind: this.text("backup_behind") === "1",
      error: this.text("backup_error"),
      gaps: this.number("backup_gaps") ?? 0,
      pendingShare: limitBytes ? (this.number("backup_pending_bytes") ?? 0) / limitBytes : 0,
    };
  }

  #following(): FollowingFigures | undefined {
    if (!this.#fields.has("replicaof_state")) return undefined;
    return {
      master: `${this.text("replicaof_host")}:${this.text("replicaof_port")}`,
      isUp: this.text("replicaof_up") === "1",
      state: this.text("replicaof_state"),
      error: this.text("replicaof_error"),
    };
  }

  #disk(): DiskFigures | undefined {
    if (!this.#fields.has("disk_tables_bytes")) return undefined;
    const bytes = (part: string) => this.number(`disk_${part}_bytes`) ?? 0;
    return {
      tables: bytes("tables"),
      log: bytes("log"),
      incoming: bytes("incoming"),
      spill: bytes("spill"),
      nodes: bytes("for_nodes"),
      backup: bytes("for_backup"),
      export: bytes("for_export"),
      copy: bytes("for_copy"),
    };
  }

  #copiedShare(): number | undefined {
    if (!this.#fields.has("cluster_checkpoint_from")) return undefined;
    const copy = this.parts("cluster_checkpoint_from");
    return Number(copy.get("done_bytes")) / Number(copy.get("bytes")) || 0;
  }

  #figures(before: NodeReading | undefined): NodeFigures {
    const count = (name: string) => this.number(name) ?? 0;
    const certificateEnd = this.number("tls_certificate_end_time");
    return {
      uptimeSeconds: this.number("uptime_in_seconds") ?? Math.floor(count("uptime_in_ms") / 1000),
      isLoading: count("loading") === 1,
      keys: this.#keys(),
      clients: count("connected_clients"),
      clientsMax: count("maxclients"),
      commandsPerSecond: this.#commandsPerSecond(before),
      commandMicros: this.#commandMicros(before),
      syncMicros: this.number("log_last_fsync_usec") || undefined,
      delayMicros: this.number("event_loop_delay_recent_usec"),
      memoryBytes: count("used_memory_rss"),
      memoryBudgetBytes: count("memory_budget"),
      dataBytes: this.number("data_bytes") ?? count("table_bytes") + count("log_bytes"),
      dataLimitBytes: count("data_limit_bytes"),
      canEvict: this.text("maxmemory_policy") !== "noeviction",
      diskFreeBytes: this.number("disk_free_bytes"),
      diskFreeMinBytes: this.number("disk_free_min_bytes"),
      disk: this.#disk(),
      diskHealth: this.text("disk_health"),
      repairedFiles: this.number("disk_repaired_files"),
      scrubPercent: count("scrub_requested") === 1 ? count("scrub_percent") : undefined,
      areWritesRefused: count("writes_refused") === 1,
      writePressure: count("write_pressure"),
      internalErrors: count("internal_errors"),
      isDroppingMessages: this.#isGrowing("pubsub_dropped_messages", before),
      isRestartingMove:
        this.#isGrowing("cluster_moves_restarts", before) && count("cluster_moves_away") > 0,
      certificateEndMs: certificateEnd && certificateEnd * 1000,
      writes: this.text("cluster_writes"),
      coordination: this.text("cluster_coordination"),
      copiedShare: this.#copiedShare(),
      healing: readHealing(this.#fields),
      copyRefusal: readRefusal(this.#fields),
      feeds: count("feeds"),
      following: this.#following(),
      backup: this.#backup(),
    };
  }
}
