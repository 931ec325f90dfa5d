/**
 * The Coordinator of production: documents are znodes below a chroot.
 *
 * Every change is a transaction (multi), of one operation or more: one way to send, and to read the answer. A fresh
 * read sends a transaction that changes nothing ahead of the read: the server answers it once it has applied all that
 * the leader had ordered before, and that answer needs a quorum. ZooKeeper's own `sync` does not: a leader that has
 * been replaced without knowing would answer it from the past.
 *
 * A session that has expired here may still live at the ensemble. It is closed there before the next one begins, so
 * no operation of it can take effect after an operation of the next. Only an ensemble that has lost its data has no
 * session to close, and shows the past (ensemble-probe.ts).
 */
import zookeeper from "node-zookeeper-client";
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import {
  assertMulti,
  assertOperation,
  type ConflictCause,
  type Coordinator,
  GONE_BACK,
  type Lifetime,
  type ListOutcome,
  type MultiConflict,
  type MultiOutcome,
  type Operation,
  type Protection,
  parentOf,
  type ReadOptions,
  type ReadOutcome,
  type RemoveOutcome,
  type SessionEvent,
  type SessionStatus,
  type Subscription,
  type Unavailable,
  type Unknown,
  type Watcher,
  type WriteOutcome,
} from "./coordinator.ts";
import { clusterDocument, DocumentError } from "./documents.ts";
import { creationIdOf, EnsembleProbe } from "./ensemble-probe.ts";
import type { WatchedEnsemble } from "./ensemble-watch.ts";
import { CHROOT_DEFAULT, CLUSTER_PATH, OWN_PATHS, probePath } from "./paths.ts";
import { SessionTracker } from "./session-tracker.ts";
import { type WatchKind, WatchRegistry } from "./watch-registry.ts";
import { type AccessList, entriesOf, isOpen, protectedList } from "./zookeeper-access.ts";
import type { ZookeeperAddress } from "./zookeeper-address.ts";
import { type Reply, ZookeeperSession, type ZookeeperTls } from "./zookeeper-session.ts";

export interface ZookeeperCoordinatorOptions {
  readonly address: ZookeeperAddress;
  readonly sessionTimeoutMs: number;
  /** Each is `user:password`. With any, only these users may read or change the znodes of a new cluster. */
  readonly logins?: readonly string[];
  /** Undefined: connections are in clear. */
  readonly tls?: ZookeeperTls | undefined;
  readonly clock: Clock;
  /** From [0, 1), for jitter. */
  readonly random: () => number;
  readonly logger: Logger;
}

type Request<T> = Parameters<typeof ZookeeperSession.prototype.ask<T>>[0];

/** The znode as the library hands it over. */
interface Znode {
  readonly data: Buffer | undefined;
  readonly stat: zookeeper.Stat;
}

const NO_CHROOT =
  "ZooKeeper lets nobody with these credentials create the cluster's path: check cluster-secret and zookeeper-auth; if the part above it belongs to another user, have that one allow it (setAcl), or choose another path";
const OTHER_TIMEOUT =
  "ZooKeeper grants another session timeout than cluster-zookeeper-session-timeout: its minSessionTimeout and maxSessionTimeout say what it allows";
const BEGUN_AGAIN = "ZooKeeper has begun again without its data: this node takes a new session";
const CLOSE_MS_MAX = 2000;
/** After a session that the ensemble would not even begin. */
const RETRY_MS = 1000;
const ANY_VERSION = -1;

const OP = { create: 1, remove: 2, write: 5, check: 13, error: -1 } as const;

const { NO_NODE, NO_AUTH, BAD_VERSION, NODE_EXISTS, NOT_EMPTY, NO_CHILDREN_FOR_EPHEMERALS } =
  zookeeper.Exception;
const { OPEN_ACL_UNSAFE, CREATOR_ALL_ACL } = zookeeper.ACL;
const CAUSES = new Map<number | undefined, ConflictCause>([
  [NO_NODE, "missing"],
  [BAD_VERSION, "version"],
  [NODE_EXISTS, "exists"],
  [NOT_EMPTY, "children"],
  [NO_CHILDREN_FOR_EPHEMERALS, "children"],
]);
const DENIALS = new Set([
  NO_AUTH,
  zookeeper.Exception["INVALID_ACL"],
  zookeeper.Exception["AUTH_FAILED"],
]);

const UNKNOWN: Unknown = { kind: "unknown" };
const NOT_CONNECTED: Unavailable = { kind: "unavailable", reason: "not connected" };
const CLOSED: Unavailable = { kind: "unavailable", reason: "closed" };
const DENIED: Unavailable = { kind: "unavailable", reason: "denied" };
const REFUSED: Unavailable = { kind: "unavailable", reason: "refused" };

export class ZookeeperCoordinator implements Coordinator {
  readonly #options: ZookeeperCoordinatorOptions;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #tracker: SessionTracker;
  readonly #watches = new WatchRegistry();
  /** One function for each watch that is set at the server: the library tells them apart by identity. */
  readonly #watchers = new Map<string, () => void>();
  #session: ZookeeperSession;
  /** The tracker knows the current session: it has been connected. */
  #isKnown = false;
  /** When the session was begun. */
  #begunMs = 0;
  /** Below it is the Coordinator's tree; undefined until it is known. */
  #chroot: string | undefined;
  #hasChroot = false;
  #hasComplained = false;
  /** The creationId of the cluster's document, as last read. */
  #clusterCreationId: string | undefined;
  /** Runs from the end of a session until the next one is connected. */
  #probe: EnsembleProbe | undefined;
  #onClosed: (() => void) | undefined;
  #logins: readonly string[];
  /** Also the former ones: the documents may not have been protected for the others yet. */
  readonly #shownLogins: Set<string>;
  /** The access list of the cluster's document, which new documents get, too. Undefined if there is no such document. */
  #access: AccessList | undefined;

  /** Begins to connect at once; the first session is told to onSession's listeners. */
  constructor(options: ZookeeperCoordinatorOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#logger = options.logger;
    const { clock, sessionTimeoutMs } = options;
    this.#tracker = new SessionTracker(clock, sessionTimeoutMs, () => this.#onDeadline());
    this.#chroot = options.address.chroot;
    this.#logins = options.logins ?? [];
    this.#shownLogins = new Set(this.#logins);
    this.#session = this.#begin(undefined);
  }

  get session(): SessionStatus {
    return this.#tracker.status;
  }

  get hasGoneBack(): boolean {
    return this.#probe?.hasGoneBack === true;
  }

  get ensemble(): WatchedEnsemble {
    const readConfiguration = async () => {
      const reply = await this.#ask<Buffer | undefined>((client, callback) =>
        client.getData("/zookeeper/config", undefined, (error, data) => callback(error, data)),
      );
      return reply.kind === "ok" ? (reply.value?.toString() ?? "") : undefined;
    };
    return { servers: this.#options.address.servers, tls: this.#options.tls, readConfiguration };
  }

  onSession(listener: (event: SessionEvent) => void): Subscription {
    return this.#tracker.subscribe(listener);
  }

  read(path: string, options: ReadOptions = {}): Promise<ReadOutcome> {
    assertOperation({ kind: "check", path, version: 0 });
    return this.#read(path, options);
  }

  list(path: string, options: ReadOptions = {}): Promise<ListOutcome> {
    assertOperation({ kind: "check", path, version: 0 });
    return this.#list(path, options);
  }

  create(path: string, data: Uint8Array, lifetime: Lifetime): Promise<WriteOutcome> {
    return this.#change<WriteOutcome>(
      { kind: "create", path, data, lifetime },
      { kind: "ok", version: 0 },
    );
  }

  write(path: string, data: Uint8Array, version: number): Promise<WriteOutcome> {
    const operation = { kind: "write", path, data, version } as const;
    return this.#change<WriteOutcome>(operation, { kind: "ok", version: version + 1 });
  }

  remove(path: string, version: number): Promise<RemoveOutcome> {
    return this.#change<RemoveOutcome>({ kind: "remove", path, version }, { kind: "ok" });
  }

  multi(operations: readonly Operation[]): Promise<MultiOutcome> {
    assertMulti(operations);
    return this.#commit(operations.map((operation) => this.#encoded(operation)));
  }

  async close(): Promise<void> {
    if (this.session.state === "closed") return;
    const ended = new Promise<void>((resolve) => {
      this.#onClosed = resolve;
      if (this.#session.isConnected) this.#clock.after(CLOSE_MS_MAX, resolve);
      else resolve();
    });
    this.#tracker.closed();
    this.#probe?.stop();
    this.#watches.clear();
    this.#session.end();
    await ended;
    this.#session.abandon();
  }

  // Access lists.

  /** Takes the logins that count from now on. */
  setLogins(logins: readonly string[]): void {
    this.#logins = logins;
    for (const login of new Set(logins).difference(this.#shownLogins)) {
      this.#shownLogins.add(login);
      this.#session.logIn(login);
    }
  }

  async protect(mayClose: boolean): Promise<Protection> {
    if (this.#logins.length === 0) return "kept";
    const before = await this.#readAccess(CLUSTER_PATH);
    if (before === undefined) return "unavailable";
    if (before.length === 0 || (isOpen(before) && !mayClose)) return "kept";
    const own = await this.#ownEntries();
    if (own === undefined) return "unavailable";
    this.#access = protectedList(before, own) ?? before;
    // The ensemble's root is not the cluster's own.
    const root = this.#chroot === "" ? [] : [this.#protectOne("/", own)];
    const done = await Promise.all([...root, ...OWN_PATHS.map((it) => this.#protectAll(it, own))]);
    if (done.includes(false)) return "unavailable";
    return isOpen(before) ? "closed" : "kept";
  }

  /** Has ZooKeeper spell the entries for the logins, since its configuration chooses their hash. Undefined: not now. */
  async #ownEntries(): Promise<AccessList | undefined> {
    const logins = this.#logins;
    const path = probePath(this.#options.random());
    const empty = new Uint8Array(0);
    const [, access] = await Promise.all([
      this.#commit([this.#creation(this.#full(path), empty, "ephemeral", CREATOR_ALL_ACL)]),
      this.#readAccess(path),
      this.remove(path, 0),
    ]);
    const own = entriesOf(access ?? [], logins);
    return own.length < logins.length ? undefined : own;
  }

  /** Protects a document, and then its children. Returns false if that cannot be done now. */
  async #protectAll(path: string, own: AccessList): Promise<boolean> {
    if (!(await this.#protectOne(path, own))) return false;
    const listed = await this.list(path);
    if (listed.kind !== "ok") return listed.kind === "missing" || listed.reason === "denied";
    const children = listed.names.map((name) => this.#protectOne(`${path}/${name}`, own));
    return !(await Promise.all(children)).includes(false);
  }

  async #protectOne(path: string, own: AccessList): Promise<boolean> {
    const access = await this.#readAccess(path);
    if (access === undefined) return false;
    const wanted = access.length === 0 ? undefined : protectedList(access, own);
    if (wanted === undefined) return true;
    const reply = await this.#ask<zookeeper.Stat>((client, callback) =>
      client.setACL(this.#full(path), wanted, ANY_VERSION, callback),
    );
    return reply.kind === "ok" || isOutOfReach(reply);
  }

  /** Returns an empty list for a document that is missing or another user's, and undefined if it cannot be read now. */
  async #readAccess(path: string): Promise<AccessList | undefined> {
    return accessIn(await this.#ask(this.#accessRequest(path)));
  }

  #accessRequest(path: string): Request<AccessList> {
    return (client, callback) => client.getACL(this.#full(path), callback);
  }

  /** This process may have fewer logins than the nodes, or more. Returns false if the list cannot be read now. */
  async #adoptAccess(session: ZookeeperSession): Promise<boolean> {
    const access = accessIn(await session.ask(this.#accessRequest(CLUSTER_PATH)));
    if (access !== undefined && access.length > 0) this.#access = access;
    return access !== undefined;
  }

  // Requests.

  async #read(path: string, { fresh, onChange }: ReadOptions): Promise<ReadOutcome> {
    const barrier = fresh === true ? this.#barrier() : undefined;
    const reply = await this.#ask<Znode>(
      (client, callback) =>
        client.getData(
          this.#full(path),
          this.#watcher("document", path, onChange),
          (error, data, stat) => callback(error, { data, stat }),
        ),
      () => this.#arm("document", path, onChange),
    );
    const barred = await barrier;
    if (barred !== undefined) return barred;
    if (reply.kind === "ok") {
      if (path === CLUSTER_PATH) this.#clusterCreationId = creationIdOf(reply.value.stat);
      return documentOf(reply.value);
    }
    const isThere = await this.#findMissing(reply, path, onChange);
    return isThere === true ? this.#read(path, { onChange: onChange! }) : isThere;
  }

  async #list(path: string, { fresh, onChange }: ReadOptions): Promise<ListOutcome> {
    const barrier = fresh === true ? this.#barrier() : undefined;
    const reply = await this.#ask<string[]>(
      (client, callback) =>
        client.getChildren(this.#full(path), this.#watcher("children", path, onChange), callback),
      () => this.#arm("children", path, onChange),
    );
    const barred = await barrier;
    if (barred !== undefined) return barred;
    if (reply.kind === "ok") return { kind: "ok", names: [...reply.value].sort() };
    const isThere = await this.#findMissing(reply, path, onChange);
    return isThere === true ? this.#list(path, { onChange: onChange! }) : isThere;
  }

  #change<T>(operation: Operation, ok: T) {
    assertOperation(operation);
    return this.#commit([this.#encoded(operation)]).then((outcome) => {
      if (outcome.kind === "ok") return ok;
      return outcome.kind === "conflict" ? { kind: outcome.kind, cause: outcome.cause } : outcome;
    });
  }

  async #commit(operations: readonly zookeeper.TransactionOperation[]): Promise<MultiOutcome> {
    const reply = await this.#ask<readonly zookeeper.TransactionResult[]>((client, callback) => {
      const transaction = client.transaction();
      transaction.ops.push(...operations);
      transaction.commit((error, results) => {
        // A transaction that failed has results too, which say where; an error alone says only that.
        if (results === undefined) callback(error, []);
        else callback(null, results);
      });
    });
    if (reply.kind === "unavailable") return reply;
    if (reply.kind === "lost") return UNKNOWN;
    if (reply.kind === "failed") return this.#failed(reply.code, 0);
    const index = reply.value.findIndex(({ type, err }) => type === OP.error && err !== 0);
    return index < 0 ? { kind: "ok" } : this.#failed(reply.value[index]?.err, index);
  }

  #failed(code: number | undefined, index: number): MultiConflict | Unavailable | Unknown {
    const cause = CAUSES.get(code);
    if (cause !== undefined) return { kind: "conflict", cause, index };
    if (DENIALS.has(code)) return DENIED;
    this.#logger.warn({ code }, "ZooKeeper could not do a transaction");
    return UNKNOWN;
  }

  /** Undefined once this server has all that was committed before; else why that is not known. */
  async #barrier(): Promise<Unavailable | undefined> {
    const outcome = await this.#commit([
      { type: OP.check, path: this.#full("/"), version: ANY_VERSION },
    ]);
    if (outcome.kind === "ok") return undefined;
    if (outcome.kind === "unavailable") return outcome;
    return outcome.kind === "unknown" ? NOT_CONNECTED : REFUSED;
  }

  /** After a read that found nothing: sets the watch that its creation fires; true if it exists by now. */
  async #findMissing(
    reply: Exclude<Reply<unknown>, { kind: "ok" }> | Unavailable,
    path: string,
    onChange: Watcher | undefined,
  ): Promise<{ kind: "missing" } | Unavailable | true> {
    if (reply.kind === "unavailable") return reply;
    if (reply.kind === "lost") return this.#unavailable() ?? NOT_CONNECTED;
    if (reply.code !== NO_NODE) return DENIALS.has(reply.code) ? DENIED : REFUSED;
    if (onChange === undefined) return { kind: "missing" };
    const exists = await this.#ask<zookeeper.Stat | null>(
      (client, callback) =>
        client.exists(this.#full(path), this.#watcher("document", path, onChange), callback),
      (stat) => {
        if (stat === null) this.#arm("document", path, onChange);
      },
    );
    if (exists.kind !== "ok") return exists.kind === "failed" ? REFUSED : NOT_CONNECTED;
    return exists.value === null ? { kind: "missing" } : true;
  }

  #ask<T>(request: Request<T>, onOk?: (value: T) => void): Promise<Reply<T> | Unavailable> {
    const unavailable = this.#unavailable();
    return unavailable === undefined
      ? this.#session.ask(request, onOk)
      : Promise.resolve(unavailable);
  }

  #unavailable(): Unavailable | undefined {
    const { state } = this.session;
    if (state === "connected" && this.#session.isConnected) return undefined;
    return state === "closed" ? CLOSED : NOT_CONNECTED;
  }

  // Watches.

  #watcher(kind: WatchKind, path: string, onChange: unknown): (() => void) | undefined {
    if (onChange === undefined) return undefined;
    const key = `${kind} ${path}`;
    const known = this.#watchers.get(key);
    if (known !== undefined) return known;
    const watcher = () => {
      this.#watchers.delete(key);
      this.#watches.fire(kind, path);
    };
    this.#watchers.set(key, watcher);
    return watcher;
  }

  #arm(kind: WatchKind, path: string, onChange: Watcher | undefined): void {
    if (onChange !== undefined) this.#watches.arm(kind, path, onChange);
  }

  // Znodes.

  #full(path: string): string {
    // Until it is known, nothing is sent.
    const chroot = this.#chroot ?? "";
    if (chroot === "") return path;
    return path === "/" ? chroot : chroot + path;
  }

  #encoded(operation: Operation): zookeeper.TransactionOperation {
    const { kind } = operation;
    const path = this.#full(operation.path);
    if (kind === "create") return this.#creation(path, operation.data, operation.lifetime);
    const { version } = operation;
    // The caller may go on using its bytes.
    return kind === "write"
      ? { type: OP.write, path, data: Buffer.from(operation.data), version }
      : { type: OP[kind], path, version };
  }

  #creation(
    path: string,
    data: Uint8Array,
    lifetime: Lifetime,
    acls = this.#access ?? (this.#logins.length > 0 ? CREATOR_ALL_ACL : OPEN_ACL_UNSAFE),
  ): zookeeper.TransactionOperation {
    const { CreateMode } = zookeeper;
    const mode = lifetime === "ephemeral" ? CreateMode.EPHEMERAL : CreateMode.PERSISTENT;
    return { type: OP.create, path, data: Buffer.from(data), acls, mode };
  }

  // Sessions.

  get #connection() {
    const { address, sessionTimeoutMs, tls, clock, random } = this.#options;
    const logins = [...this.#shownLogins];
    return { servers: address.servers, timeoutMs: sessionTimeoutMs, logins, tls, clock, random };
  }

  #begin(newestZxid: Buffer | undefined): ZookeeperSession {
    this.#isKnown = false;
    // The ensemble may have lost the path, and the cluster that was at the root.
    this.#hasChroot = false;
    this.#access = undefined;
    this.#begunMs = this.#clock.monotonicMs();
    const session = new ZookeeperSession({
      ...this.#connection,
      logger: this.#options.logger,
      newestZxid,
      events: {
        onConnected: (sentMs, timeoutMs) => void this.#onConnected(session, sentMs, timeoutMs),
        onAnswered: (sentMs) => {
          if (this.#isKnown) this.#tracker.answered(sentMs);
        },
        onDisconnected: () => this.#onDisconnected(),
        onEnded: () => this.#onEnded(session),
      },
    });
    session.connect();
    return session;
  }

  async #onConnected(session: ZookeeperSession, sentMs: number, timeoutMs: number): Promise<void> {
    this.#probe?.stop();
    if (!this.#hasChroot)
      this.#hasChroot = (await this.#makeChroot(session)) && (await this.#adoptAccess(session));
    if (this.session.state === "closed" || !session.isConnected) return;
    if (!this.#hasChroot) {
      this.#logger.error({ path: this.#chroot }, NO_CHROOT);
      this.#clock.after(RETRY_MS, () => session.disconnect());
      return;
    }
    const isNew = !this.#isKnown;
    this.#isKnown = true;
    this.#logger.info({ isNew, timeoutMs, path: this.#chroot }, "connected to ZooKeeper");
    this.#compareTimeout(timeoutMs);
    this.#tracker.connected(isNew, timeoutMs, sentMs);
    this.#watches.fireAll();
  }

  /** Said once. */
  #compareTimeout(grantedMs: number): void {
    const { sessionTimeoutMs: configuredMs } = this.#options;
    if (grantedMs === configuredMs || this.#hasComplained) return;
    this.#hasComplained = true;
    this.#logger.warn({ configuredMs, grantedMs }, OTHER_TIMEOUT);
  }

  /** Where a cluster is whose path is not configured; undefined: that cannot be read now. */
  async #findChroot(session: ZookeeperSession): Promise<string | undefined> {
    const root = await session.ask<Buffer | undefined>((client, callback) =>
      client.getData(CLUSTER_PATH, undefined, (error, data) => callback(error, data)),
    );
    if (root.kind === "lost") return undefined;
    // What is denied may be this cluster's, with other credentials: that is said when its document is read.
    if (root.kind === "failed") return DENIALS.has(root.code) ? "" : CHROOT_DEFAULT;
    return isClusterDocument(root.value) ? "" : CHROOT_DEFAULT;
  }

  /**
   * Looks before it creates: the upper part may belong to somebody who lets nobody create there. What is created of the
   * upper part is for everybody, since other clusters may have their paths there.
   */
  async #makeChroot(session: ZookeeperSession): Promise<boolean> {
    // Only a cluster at the root is looked for again: it is gone if the ensemble has lost its data.
    const chroot =
      this.#options.address.chroot ?? (this.#chroot || (await this.#findChroot(session)));
    if (chroot === undefined) return false;
    this.#chroot = chroot;
    const paths: string[] = [];
    for (let path = chroot || "/"; path !== "/"; path = parentOf(path)) paths.unshift(path);
    for (const path of paths) {
      const found = await session.ask<zookeeper.Stat | null>((client, callback) =>
        client.exists(path, undefined, callback),
      );
      // Newer servers deny a look at what is there, and answer for what is not.
      const isThere =
        found.kind === "ok"
          ? found.value !== null
          : found.kind === "failed" && found.code === NO_AUTH;
      if (isThere) continue;
      if (found.kind !== "ok") return false;
      const made = await session.ask<unknown>((client, callback) => {
        const transaction = client.transaction();
        const acls = path === chroot ? undefined : OPEN_ACL_UNSAFE;
        transaction.ops.push(this.#creation(path, new Uint8Array(0), "durable", acls));
        transaction.commit((error) => callback(error, undefined));
      });
      if (made.kind !== "ok" && !(made.kind === "failed" && made.code === NODE_EXISTS))
        return false;
    }
    return true;
  }

  #onDisconnected(): void {
    this.#watchers.clear();
    if (this.#isKnown) this.#tracker.suspended();
    if (this.session.state === "suspended") this.#logger.warn({}, "connection to ZooKeeper lost");
  }

  #onDeadline(): void {
    this.#logger.warn({}, "session with ZooKeeper expired by its own deadline");
    this.#watchers.clear();
    this.#session.end();
    this.#beginProbe();
  }

  #beginProbe(): void {
    this.#probe?.stop();
    this.#probe = new EnsembleProbe({
      ...this.#connection,
      seenZxid: this.#session.newestZxid,
      path: this.#full(CLUSTER_PATH),
      creationId: this.#clusterCreationId,
      onGoneBack: () => this.#logger.error({}, GONE_BACK),
      onBegunAgain: () => {
        this.#logger.warn({}, BEGUN_AGAIN);
        this.#session.abandon();
        this.#session = this.#begin(undefined);
      },
    });
  }

  #onEnded(session: ZookeeperSession): void {
    this.#watchers.clear();
    this.#probe?.stop();
    if (this.session.state === "closed") {
      this.#onClosed?.();
      return;
    }
    // An ensemble that refuses the credentials says so only when the session stands, and ends it.
    const lastedMs = this.#isKnown ? this.#clock.monotonicMs() - this.#begunMs : 0;
    this.#tracker.expired();
    this.#clock.after(Math.max(0, RETRY_MS - lastedMs), () => {
      if (this.session.state === "closed") return;
      this.#session = this.#begin(session.newestZxid);
      this.#beginProbe();
    });
  }
}

function isOutOfReach(reply: Reply<unknown> | Unavailable): boolean {
  return reply.kind === "failed" && (reply.code === NO_NODE || reply.code === NO_AUTH);
}

function accessIn(reply: Reply<AccessList> | Unavailable): AccessList | undefined {
  if (reply.kind === "ok") return reply.value;
  return isOutOfReach(reply) ? [] : undefined;
}

/** Other programs have a /cluster at the root as well: Kafka, for one. */
function isClusterDocument(data: Buffer | undefined): boolean {
  if (data === undefined) return false;
  try {
    clusterDocument.parse(CLUSTER_PATH, data);
    return true;
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
    return error.field !== "" && data.includes('"slotCount"');
  }
}

function documentOf({ data, stat }: Znode): ReadOutcome {
  const isEphemeral = stat.ephemeralOwner.some((byte) => byte !== 0);
  return {
    kind: "ok",
    data: data === undefined ? new Uint8Array(0) : new Uint8Array(data),
    version: stat.version,
    creationId: creationIdOf(stat),
    lifetime: isEphemeral ? "ephemeral" : "durable",
  };
}
