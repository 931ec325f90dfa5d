/**
 * Loads edits of `aclfile`, the `user` lines and `requirepass` into stored users. A configuration that was not edited changes nothing,
 * whatever commands have done to the users since.
 *
 *     the directory has                   the configuration counts as edited if
 *     USERS.configured                    it differs from that file, and no other node has loaded it since the file was written
 *     only a copy of the cluster's users  never: nothing tells an edit from ACL SETUSER, as at the first start after dkv 0.14.0
 *     neither: a new node                 the cluster has /loaded-users, and that does not know it
 *
 * Users and passwords are judged apart. The order is: the users, /loaded-users, the file. So a crash only repeats an edit.
 */
import { type Clock, sleep } from "../../base/clock.ts";
import { DiskError, StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { CommandError } from "../../base/reply-errors.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import type { ClusterUsers } from "../../cluster/users/cluster-users.ts";
import { changeLoadedUsers, type LoadedUsers } from "../../cluster/users/loaded-users.ts";
import { isPassing } from "../../cluster/users/write-users.ts";
import { parseRules } from "../../execution/access/rules.ts";
import { DEFAULT_USER } from "../../execution/access/user.ts";
import {
  digestOf,
  type LineDigests,
  type UserEdits,
  withEditedPasswords,
  withEditedUsers,
} from "../../execution/access/user-edits.ts";
import { sourcePasswords, type UserLines } from "../../execution/access/user-lines.ts";
import type { Users } from "../../execution/access/users.ts";
import {
  readSeenConfiguration,
  type SeenConfiguration,
  writeSeenConfiguration,
} from "../../store/directory/configured-file.ts";
import { areSameLines } from "../../store/directory/users-file.ts";
import type { NodeParts } from "./node-parts.ts";

const RETRY_MS = 200;
const LOADED = "the edited users or passwords of the configuration are loaded";
const NOT_LOADED = "the edited passwords are not stored, and the next start tries again";
const NOT_NOTED =
  "the directory does not note the present configuration, so the next start may load its edits again: check the disk";
const CONTRADICTED =
  "requirepass has changed, but aclfile or a user line gives the user default other passwords, which would stay in effect: change them there too, or remove requirepass";
const WOULD_OPEN =
  "the configuration no longer defines the user default, so all clients could do everything without a password: set requirepass, or write a line for default";
const UNKNOWN_PASSWORD =
  "this node's requirepass is not a password of the user default that the cluster has stored, and no other node has had it: correct it, or send CONFIG SET requirepass to another node first";
const UNCOMPARED =
  "the cluster's users differ from this node's configuration, and nothing shows whether that was edited: check ACL LIST, and use ACL LOAD or ACL SETUSER. Later edits are loaded";

type Place = Pick<NodeParts, "config" | "fileSystem" | "directory">;

/** Returns true if `default` is open in `lines`, or would be without `requirepass`. */
export function isOpenWithoutRequirepass(lines: UserLines): boolean {
  const { isOn, hasNoPassword } = parseRules(lines.get(DEFAULT_USER) ?? "on nopass");
  return isOn && hasNoPassword;
}

/** A node with a full disk still has to start. */
function noteSeen(place: Place, logger: Logger, seen: SeenConfiguration): void {
  try {
    writeSeenConfiguration(place, seen);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    logger.error({ error }, NOT_NOTED);
  }
}

/** The edits of a server by itself. It reads `aclfile` and the `user` lines at each start, so only its passwords need a comparison. */
export class ServerEdits implements UserEdits {
  readonly #place: Place;
  readonly #users: Users;
  readonly #logger: Logger;
  /** The configured passwords that the users in effect have followed. */
  #passwords: readonly string[];

  constructor(place: Place, users: Users, logger: Logger) {
    this.#place = place;
    this.#users = users;
    this.#logger = logger;
    this.#passwords = readSeenConfiguration(place)?.passwords ?? sourcePasswords(place.config);
  }

  /** Returns `lines` with the edit of the passwords. */
  applyTo(lines: UserLines): UserLines {
    return withEditedPasswords(lines, this.#passwords, sourcePasswords(this.#place.config));
  }

  /** Throws StartupError if the configured `default` lacks a new password, or keeps a removed one. */
  checkConfigured(configured: UserLines): void {
    if (this.applyTo(configured) !== configured) throw new StartupError(CONTRADICTED);
  }

  /** Notes that the users which the next start finds have followed the passwords. */
  note(): void {
    const passwords = sourcePasswords(this.#place.config);
    this.#passwords = passwords;
    noteSeen(this.#place, this.#logger, { version: 0, lines: [], passwords });
  }

  onReloaded(): void {
    const users = this.#users;
    const edited = this.applyTo(users.lines);
    // A line for `default` that has repeated `requirepass` keeps the former password, and the next start has to notice.
    const isStored =
      users.configured === undefined &&
      users.lines.size > 0 &&
      this.#place.config.userLines.length === 0;
    const stored = edited === users.lines ? Promise.resolve() : users.store.change(() => edited);
    stored.then(
      () => {
        this.#passwords = sourcePasswords(this.#place.config);
        if (isStored) this.note();
      },
      (error) => this.#logger.error({ error }, NOT_LOADED),
    );
  }

  /** CONFIG REWRITE does not write `aclfile`. If that keeps a former password, the next start has to notice. */
  onWritten(lines: LineDigests | undefined): void {
    const { configured, lines: present } = this.#users;
    if (lines !== undefined || (configured === undefined && present.size > 0)) this.note();
  }
}

export interface ClusterEditsParts extends Place {
  readonly coordinator: Coordinator;
  readonly clock: Clock;
  readonly logger: Logger;
  /** A gateway has no directory, and loads no edits. */
  readonly isGateway?: boolean | undefined;
  onFatal?(error: Error): void;
}

/** For the users' lines and for the passwords: whether the configuration is loaded now. */
interface Loading {
  readonly lines: boolean;
  readonly passwords: boolean;
}

const digestOfLines = (lines: Iterable<readonly [string, string]>): string =>
  digestOf(["lines", ...[...lines].map((line) => line.join(" ")).sort()]);
const digestOfPasswords = (rules: readonly string[]): string =>
  digestOf(["passwords", ...rules.toSorted()]);

export class ClusterEdits implements UserEdits {
  readonly #parts: ClusterEditsParts;
  readonly #cluster: ClusterUsers;
  readonly #users: Users;
  /** As the configuration has them. */
  #lines: LineDigests;
  /** The runs wait for each other. */
  #last: Promise<void> = Promise.resolve();

  constructor(parts: ClusterEditsParts, cluster: ClusterUsers, users: Users) {
    this.#parts = parts;
    this.#cluster = cluster;
    this.#users = users;
    this.#lines = users.configuredDigests;
  }

  /** Loads the edits. Waits for the coordinator. `isNew`: the directory has had no copy of the cluster's users. Throws StartupError. */
  async start(isNew: boolean): Promise<void> {
    const seen = { version: 0, lines: [...this.#lines], passwords: this.#passwords };
    // A line for `default` that repeats `requirepass` defines no user, but does after an edit of the password.
    if (!this.#cluster.held.hasDocument && seen.lines.length > 0)
      noteSeen(this.#parts, this.#parts.logger, seen);
    this.#last = this.#repeat(() => this.#follow(isNew));
    await this.#last.catch((cause: unknown) => {
      if (!(cause instanceof CommandError)) throw cause;
      const problem = cause.reply.replace(/^ERR /, "");
      throw new StartupError(`cannot load the edited users: ${problem}`, { cause });
    });
  }

  /** Also called when a running node gets the cluster's first users. */
  onReloaded(): void {
    if (!this.#parts.isGateway) this.#later(() => this.#follow(false));
  }

  onWritten(lines: LineDigests | undefined): void {
    this.#lines = lines ?? this.#lines;
    this.#later(() =>
      this.#record(async (_, seen) => ({
        lines: lines !== undefined,
        passwords: seen !== undefined && !Bun.deepEquals(seen.passwords, this.#passwords),
      })),
    );
  }

  get #passwords(): string[] {
    return sourcePasswords(this.#parts.config);
  }

  #later(run: () => Promise<void>): void {
    const { logger, onFatal } = this.#parts;
    this.#last = this.#last
      .then(() => this.#repeat(run))
      .catch((error: Error) => {
        if (error instanceof CommandError) logger.error({ error }, NOT_LOADED);
        else onFatal?.(error);
      });
  }

  async #repeat(run: () => Promise<void>): Promise<void> {
    while (!this.#cluster.held.isStopped) {
      try {
        return await run();
      } catch (error) {
        if (!isPassing(error)) throw error;
      }
      await sleep(this.#parts.clock, RETRY_MS);
    }
  }

  #follow(isNew: boolean): Promise<void> {
    const { configured } = this.#users;
    const [lines, passwords] = [this.#lines, this.#passwords];
    return this.#record(async (loaded, seen) => {
      const loads = new Map(loaded?.loads);
      const isEdit = (digest: string, seenDigest: string | undefined, isGiven: boolean) =>
        seen === undefined
          ? isNew && isGiven && loaded !== undefined && !loads.has(digest)
          : digest !== seenDigest && (loads.get(digest) ?? 0) <= seen.version;
      const loading = {
        lines: isEdit(digestOfLines(lines), seen && digestOfLines(seen.lines), lines.size > 0),
        passwords: isEdit(
          digestOfPasswords(passwords),
          seen && digestOfPasswords(seen.passwords),
          passwords.length > 0,
        ),
      };
      const before = new Map(loaded?.lines ?? seen?.lines);
      const edit = (stored: UserLines): UserLines => {
        const edited = loading.lines ? withEditedUsers(stored, configured, before, lines) : stored;
        const isUnasked = passwords.length === 0 && !lines.has(DEFAULT_USER);
        if (isUnasked && isOpenWithoutRequirepass(edited) && !isOpenWithoutRequirepass(stored))
          throw new CommandError(`ERR ${WOULD_OPEN}`);
        if (!loading.passwords) return edited;
        const next = withEditedPasswords(edited, seen?.passwords ?? [], passwords);
        // A machine from an old template must not bring a retired password back to all nodes.
        if (seen === undefined && next !== edited)
          throw new CommandError(`ERR ${UNKNOWN_PASSWORD}`);
        return next;
      };
      if ((loading.lines || loading.passwords) && (await this.#cluster.store(edit)))
        this.#parts.logger.info({}, LOADED);
      if (seen === undefined && !loading.lines && !loads.has(digestOfLines(lines)))
        this.#compare(configured);
      return loading;
    });
  }

  #compare(configured: UserLines | undefined): void {
    if (configured !== undefined && !areSameLines(configured, this.#users.lines))
      this.#parts.logger.warn({}, UNCOMPARED);
  }

  /** Notes the configuration in the cluster and in the directory, after `load` has done what it needs. */
  async #record(
    load: (
      loaded: LoadedUsers | undefined,
      seen: SeenConfiguration | undefined,
    ) => Promise<Loading>,
  ): Promise<void> {
    const { coordinator, clock, logger, isGateway } = this.#parts;
    if (!this.#cluster.held.hasDocument) return;
    const [lines, passwords] = [[...this.#lines], this.#passwords];
    const seen = isGateway ? undefined : readSeenConfiguration(this.#parts);
    const { version } = await changeLoadedUsers(coordinator, async (loaded) => {
      const loading = await load(loaded, seen);
      const isLoad = loading.lines || loading.passwords || loaded === undefined;
      const last = loaded?.version ?? 0;
      const next = isLoad ? Math.max(last + 1, Math.floor(clock.wallMs())) : last;
      const loads = new Map(loaded?.loads);
      const note = (digest: string, isLoaded: boolean): void => {
        if (isLoaded) loads.delete(digest);
        if (!loads.has(digest)) loads.set(digest, isLoaded ? next : 0);
      };
      // Nodes may have had different lines all along. The removal of a user from any of them is an edit.
      const known = loads.has(digestOfLines(lines)) ? [] : lines;
      const merged = new Map([...known, ...(loaded?.lines ?? [])]);
      note(digestOfLines(lines), loading.lines);
      note(digestOfPasswords(passwords), loading.passwords);
      return { version: next, lines: loading.lines ? lines : [...merged], loads: [...loads] };
    });
    if (!isGateway) noteSeen(this.#parts, logger, { version, lines, passwords });
  }
}
