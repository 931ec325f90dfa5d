/**
 * The users of a server. AUTH, new connections and HTTP ask here, and do not read `requirepass`.
 *
 *     ACL SETUSER ─► UserStore.change ─► stored ─► install() ─► each client gets its user's new rights, or is closed
 *
 * Until the lines define `default`, that user may do everything and has the passwords of `requirepass` and `requirepass-also`.
 */
import { toBytes } from "../../base/bytes/byte-text.ts";
import type { Clock } from "../../base/clock.ts";
import { REDACTED } from "../../config/catalogue.ts";
import type { Config } from "../../config/config.ts";
import type { Client } from "../client.ts";
import { TOPIC_KINDS } from "../pubsub/topics.ts";
import { readConfiguredUsers, readLineDigests } from "./configured-users.ts";
import { ALL_RIGHTS, DEFAULT_USER, NO_USER, SYSTEM_USER, User } from "./user.ts";
import type { LineDigests, UserEdits } from "./user-edits.ts";
import { passwordRules, type UserLines } from "./user-lines.ts";

/** Keeps the users of a server or of a cluster. */
export interface UserStore {
  /**
   * Applies `edit` to the newest lines, stores the result, and resolves once it is in effect. `edit` may be called several times.
   * Rejects with a CommandError, which may be that of `edit`.
   */
  change(edit: (lines: UserLines) => UserLines): Promise<void>;
}

/** Tells a node of a cluster whether its users are the cluster's (cluster/users/held-users.ts). */
export interface UserLease {
  /** False while a change may be missing here. No command begins then. */
  readonly isCurrent: boolean;
  /** When this node has first seen that, on the monotonic clock; infinite while the lease is current. */
  readonly lapsedAtMs: number;
  /** The time since then that long turns have taken. No lease can be renewed within one. */
  readonly stalledMs?: number;
  readonly usersVersion: number;
  /** Resolves when `isCurrent` may have changed, or after some time. */
  changed(): Promise<void>;
}

/** For a server whose users no other one can change. */
export const NO_LEASE: UserLease = {
  isCurrent: true,
  lapsedAtMs: Number.POSITIVE_INFINITY,
  usersVersion: 0,
  changed: () => Promise.resolve(),
};

export const UNCONFIRMED =
  "TRYAGAIN this node cannot confirm its users, since it reaches neither ZooKeeper nor enough other nodes: use another node";

export interface UsersOptions {
  readonly config: Config;
  readonly clock: Clock;
  /** Returns all clients, also those of HTTP and of other nodes. */
  clients(): Iterable<Client>;
  warn(message: string): void;
}

export class Users {
  readonly #options: UsersOptions;
  /** The users of `aclfile` or of the `user` lines at the start; undefined if there are none. */
  readonly configured: UserLines | undefined;
  readonly configuredDigests: LineDigests;
  /** Undefined until the users have their store. */
  edits: UserEdits | undefined = undefined;
  /** At a gateway: the rules for the nodes' passwords. They take the place of its own `requirepass`. */
  inherited: readonly string[] | undefined = undefined;
  /** The first store keeps the users in memory only. */
  store: UserStore = { change: async (edit) => this.install(edit(this.#lines)) };
  lease = NO_LEASE;
  /** The error for clients while isUnconfirmed. */
  unconfirmed = UNCONFIRMED;
  /** True while no lease is to be expected, so that clients do not wait for one. */
  isBarred = false;
  /** Called when all clients have their new rights. */
  onChange: (() => void) | undefined = undefined;
  #lines: UserLines = new Map();
  #users = new Map<string, User>();
  /** Clients that have not logged in, and are `default` only while that user needs no password. */
  readonly #admitted = new WeakSet<Client>();
  /** Clients whose own command changes the users. */
  readonly #changing = new WeakSet<Client>();

  /** Throws StartupError for a wrong `aclfile` or `user` line. */
  constructor(options: UsersOptions) {
    this.#options = options;
    // An edit between the two reads then counts at the next start.
    this.configuredDigests = readLineDigests(options.config);
    this.configured = readConfiguredUsers(options.config, options.warn);
    this.install(this.configured ?? new Map());
    for (const name of ["requirepass", "requirepass-also"] as const)
      options.config.onChange(name, () => this.install(this.#lines));
  }

  get lines(): UserLines {
    return this.#lines;
  }

  named(name: string): User | undefined {
    return this.#users.get(name);
  }

  /** Returns the users in the order of their names. */
  all(): User[] {
    return [...this.#users.keys()].sort().map((name) => this.#users.get(name)!);
  }

  /** The text of `default` while the lines do not define it. */
  get plainDefault(): string {
    const passwords = this.inherited ?? passwordRules(this.#options.config);
    return `on ${passwords.join(" ")} ${ALL_RIGHTS}`;
  }

  /** Puts the lines into effect. Throws BadRule, and changes nothing then. */
  install(lines: UserLines): void {
    const users = new Map<string, User>();
    for (const [name, text] of new Map([[DEFAULT_USER, this.plainDefault], ...lines])) {
      const known = this.#users.get(name);
      users.set(name, known?.text === text ? known : new User(name, text));
    }
    this.#lines = lines;
    this.#users = users;
    this.#followAll();
    this.onChange?.();
  }

  /** The user of a new connection. */
  get newcomer(): User {
    const user = this.#users.get(DEFAULT_USER)!;
    return user.rules.isOn && user.rules.hasNoPassword ? user : NO_USER;
  }

  /** Whether only clients on this machine are served: protected mode is on, and `default` needs no password. */
  get isProtected(): boolean {
    return this.#options.config.get("protected-mode") && this.newcomer !== NO_USER;
  }

  /** Whether clients are refused because the lease is over. Until then they wait: a process that was held up gets it back at once. */
  get isUnconfirmed(): boolean {
    const { clock, config } = this.#options;
    const { lapsedAtMs, stalledMs = 0 } = this.lease;
    if (this.isBarred) return true;
    return clock.monotonicMs() - lapsedAtMs - stalledMs >= config.get("cluster-quorum-timeout");
  }

  /** Returns the user if it is on and the password is right. */
  authenticate(name: string, password: string): User | undefined {
    const user = this.#users.get(name) ?? NO_USER;
    return user.accepts(password) ? user : undefined;
  }

  /** Returns true if `password` is a value of `requirepass` that `default` refuses, as after CONFIG SET at another node. */
  isReplaced(password: string): boolean {
    const { config } = this.#options;
    const configured = [config.get("requirepass"), config.getOfSources("requirepass")];
    if (password === "" || !configured.includes(password)) return false;
    return this.authenticate(DEFAULT_USER, toBytes(password)) === undefined;
  }

  /** For CONFIG GET in a cluster, whose other nodes get only the hash of a new password. */
  get shownRequirepass(): string {
    const password = this.#options.config.get("requirepass");
    return this.isReplaced(password) ? REDACTED : password;
  }

  logIn(client: Client, user: User): void {
    this.#admitted.delete(client);
    client.user = user;
  }

  /** Logs the client in as the user `name`, if that exists and is on. REQUIRES: a verified certificate has this name. */
  logInByCertificate(client: Client, name: string): boolean {
    const user = this.#users.get(toBytes(name));
    if (user?.rules.isOn !== true) return false;
    this.logIn(client, user);
    return true;
  }

  /**
   * Leaves the client its rights until its current command has ended. That command runs again after the change that it has made,
   * and has to be answered even if it has taken away the right to run it.
   */
  spare(client: Client): void {
    if (this.#changing.has(client)) return;
    this.#changing.add(client);
    client.work.atEnd(() => {
      this.#changing.delete(client);
      if (!this.#follow(client)) client.isClosing = true;
    });
  }

  /** Takes back a login of a transaction that runs again. `before` was the client's user at its start. */
  restore(client: Client, before: User): void {
    if (client.user.name === before.name || client.isClosing) return;
    client.user = before;
    if (!this.#changing.has(client) && !this.#follow(client)) client.isClosing = true;
  }

  #followAll(): void {
    const { clients, clock } = this.#options;
    const { lapsedAtMs } = this.lease;
    for (const client of [...clients()]) {
      // A connection may be a login: without a password, or by a certificate. This one was made by users that were out of date.
      if (client.connectedMs >= lapsedAtMs && client.routing?.isPeer !== true) {
        client.user = NO_USER;
        client.dismiss(clock);
      } else if (!this.#changing.has(client) && !this.#follow(client)) client.dismiss(clock);
    }
  }

  /** Gives the client the current rights of its user. Returns false if it has to be closed. */
  #follow(client: Client): boolean {
    const before = client.user;
    if (before === SYSTEM_USER) return true;
    // The other node closes its own client.
    const isPeer = client.routing?.isPeer === true;
    if (before === NO_USER || this.#admitted.has(client)) {
      if (isPeer || client.isClosing) return true;
      this.#admitted.add(client);
      client.user = this.newcomer;
    } else {
      client.user = this.#users.get(before.name) ?? NO_USER;
      if (client.user === NO_USER) return isPeer;
    }
    return client.user === before || keepsSubscriptions(client);
  }
}

function keepsSubscriptions({ user, subscriber }: Client): boolean {
  if (subscriber === undefined || user.isUnrestricted) return true;
  return TOPIC_KINDS.every((kind) =>
    [...subscriber.names[kind].keys()].every((name) => user.mayListen(kind, name)),
  );
}
