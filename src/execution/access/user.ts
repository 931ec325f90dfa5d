/**
 * A user, compiled from its rules, and the check of a request against it. A User never changes: ACL SETUSER makes a new one.
 *
 * Hot: denialOf runs once per command of a restricted user (`npm run bench -- users`).
 */
import { timingSafeEqual } from "node:crypto";
import { lowerCase } from "../../base/bytes/byte-text.ts";
import { countWork } from "../../base/progress.ts";
import { Glob } from "../../base/text/glob.ts";
import type { Request } from "../../resp/request.ts";
import type { TopicKind } from "../pubsub/topics.ts";
import { flagsOfKey, keyPlaces, placesOfKeys } from "../table/command-keys.ts";
import {
  COMMANDS,
  type CommandSpec,
  FLAG_MOVABLEKEYS,
  FLAG_NO_AUTH,
  type KeySpec,
} from "../table/command-table.ts";
import { hashOf, parseRules, READ, type SelectorRules, type UserRules, WRITE } from "./rules.ts";

export const DEFAULT_USER = "default";

/** Why a user may not run a request. */
export interface Denial {
  readonly reason: "command" | "key" | "channel";
  /** Index of the key or channel in the request; 0 for a command. */
  readonly index: number;
}

const COMMAND_DENIED: Denial = { reason: "command", index: 0 };
/** Of the denials of several selectors, the one that has come furthest is reported. */
const PROGRESS = { command: 0, key: 1, channel: 2 };

const rightsFor = (flags: readonly string[]): number =>
  (flags.includes("access") ? READ : 0) |
  (flags.some((flag) => flag === "insert" || flag === "update" || flag === "delete") ? WRITE : 0);

/** The keys of one KeySpec, and the rights that they need. */
interface KeyUse {
  readonly spec: KeySpec;
  readonly rights: number;
  /** Whether the rights depend on the arguments. `rights` is then the most that a request needs. */
  readonly isVariable: boolean;
}

/** By command id. */
const KEY_USES: readonly (readonly KeyUse[])[] = COMMANDS.map(({ keySpecs }) =>
  keySpecs
    .filter(({ flags }) => !flags.includes("not_key"))
    .map((spec) => ({
      spec,
      rights: rightsFor(spec.flags),
      isVariable: spec.flags.includes("variable_flags"),
    })),
);

class Pattern {
  readonly rights: number;
  /** The bytes before the first wildcard. Comparing them is ten times as fast as a Glob. */
  readonly #head: Uint8Array;
  readonly #isLiteral: boolean;
  /** Undefined if the head decides: the pattern is `head` or `head*`. */
  readonly #glob: Glob | undefined;

  constructor(text: string, rights: number) {
    countWork(1);
    const head = /^[^*?[\\]*/.exec(text)![0];
    this.rights = rights;
    this.#head = Buffer.from(head, "latin1");
    this.#isLiteral = head === text;
    const isDecided = this.#isLiteral || (head !== "" && text === `${head}*`);
    this.#glob = isDecided ? undefined : new Glob(Buffer.from(text, "latin1"));
  }

  /** Returns true if the pattern is `head*`, and so matches all keys with this prefix. */
  covers(prefix: Buffer): boolean {
    if (this.#glob !== undefined) return this.#glob.isEverything;
    return !this.#isLiteral && this.matches(prefix, 0, prefix.length);
  }

  matches(bytes: Uint8Array, start: number, end: number): boolean {
    const head = this.#head;
    const { length } = head;
    if (this.#isLiteral ? end - start !== length : end - start < length) return false;
    for (let i = 0; i < length; i++) if (bytes[start + i] !== head[i]) return false;
    return this.#glob === undefined || this.#glob.matches(bytes, start, end);
  }
}

/** Returns true if a pattern with all of `rights` matches argument `index`. */
const isMatched = (
  patterns: readonly Pattern[],
  rights: number,
  request: Request,
  index: number,
): boolean => {
  if (request.starts[index]! < 0) request.materialize();
  const start = request.starts[index]!;
  const end = request.ends[index]!;
  for (let i = 0; i < patterns.length; i++) {
    countWork(1);
    const pattern = patterns[i]!;
    if ((pattern.rights & rights) === rights && pattern.matches(request.bytes, start, end))
      return true;
  }
  return false;
};

class Selector {
  readonly #rules: SelectorRules;
  readonly #allowed: Uint8Array;
  /** Undefined: all keys, or all channels. */
  readonly #keys: readonly Pattern[] | undefined;
  readonly #channels: readonly Pattern[] | undefined;

  constructor(rules: SelectorRules) {
    this.#rules = rules;
    this.#allowed = rules.commands.allowed;
    const keys = [...rules.keys].map(([text, rights]) => new Pattern(text, rights));
    const channels = [...rules.channels].map((text) => new Pattern(text, 0));
    this.#keys = rules.hasAllKeys ? undefined : keys;
    this.#channels = rules.hasAllChannels ? undefined : channels;
  }

  denialOf(spec: CommandSpec, request: Request): Denial | undefined {
    if (this.#allowed[spec.id] === 0 && !this.#isExcepted(spec, request)) return COMMAND_DENIED;
    if (spec.channelUse !== undefined) return this.#denialOfChannels(spec, request);
    if (this.#keys === undefined) return undefined;
    const index = spec.has(FLAG_MOVABLEKEYS)
      ? this.#deniedMovableKey(spec, request)
      : this.#deniedKey(spec, request);
    return index === 0 ? undefined : { reason: "key", index };
  }

  #isExcepted(spec: CommandSpec, request: Request): boolean {
    if (spec.has(FLAG_NO_AUTH)) return true;
    const allowed = this.#rules.commands.firstArguments.get(spec.id);
    return request.count > 1 && allowed?.has(lowerCase(request.latin1(1))) === true;
  }

  /** Returns the index of the first key that is denied; 0 if none is. */
  #deniedKey(command: CommandSpec, request: Request): number {
    const keys = this.#keys!;
    const uses = KEY_USES[command.id]!;
    for (let i = 0; i < uses.length; i++) {
      const { spec, rights, isVariable } = uses[i]!;
      const last = spec.last! < 0 ? request.count + spec.last! : spec.begin! + spec.last!;
      for (let at = spec.begin!; at <= last && at < request.count; at += spec.step!) {
        if (isMatched(keys, rights, request, at)) continue;
        if (!isVariable) return at;
        if (!isMatched(keys, rightsFor(flagsOfKey(command, spec, request, 0)), request, at))
          return at;
      }
    }
    return 0;
  }

  #deniedMovableKey(command: CommandSpec, request: Request): number {
    for (const { spec, rights } of KEY_USES[command.id]!) {
      // GEORADIUS writes the key after its last STORE, and its specifications name the first.
      const written = spec.keyword === "STORE" ? placesOfKeys(command, request).slice(1) : [];
      for (const at of keyPlaces(spec, request, 0).concat(written))
        if (!isMatched(this.#keys!, rights, request, at)) return at;
    }
    return 0;
  }

  #denialOfChannels({ channelUse }: CommandSpec, request: Request): Denial | undefined {
    const channels = this.#channels;
    if (channels === undefined) return undefined;
    const end = channelUse === "first" ? Math.min(2, request.count) : request.count;
    for (let index = 1; index < end; index++) {
      const isAllowed =
        channelUse === "patterns"
          ? this.#rules.channels.has(request.latin1(index))
          : isMatched(channels, 0, request, index);
      if (!isAllowed) return { reason: "channel", index };
    }
    return undefined;
  }

  /** A pattern has to be one of the selector's, letter for letter. */
  mayListen(kind: TopicKind, name: string): boolean {
    if (this.#channels === undefined) return true;
    if (kind === "pattern") return this.#rules.channels.has(name);
    const bytes = Buffer.from(name, "latin1");
    return this.#channels.some((each) => each.matches(bytes, 0, bytes.length));
  }

  coversPrefix(prefix: string, rights: number): boolean {
    const bytes = Buffer.from(prefix, "latin1");
    return (
      this.#keys?.some((each) => (each.rights & rights) === rights && each.covers(bytes)) ?? true
    );
  }

  mayRead(key: string): boolean {
    if (this.#keys === undefined) return true;
    const bytes = Buffer.from(key, "latin1");
    return this.#keys.some(
      (each) => (each.rights & READ) !== 0 && each.matches(bytes, 0, bytes.length),
    );
  }

  get readsAllKeys(): boolean {
    return this.#keys === undefined || ((this.#rules.keys.get("*") ?? 0) & READ) !== 0;
  }
}

export class User {
  /** One character per byte. */
  readonly name: string;
  /** The text that the user is stored as (rules.ts). */
  readonly text: string;
  /** Not to be changed. */
  readonly rules: UserRules;
  /** Whether the user may run every command on every key and channel. Its requests need no check. */
  readonly isUnrestricted: boolean;
  readonly #selectors: readonly Selector[];

  /** Throws BadRule. */
  constructor(name: string, text: string) {
    this.name = name;
    this.text = text;
    this.rules = parseRules(text);
    this.#selectors = this.rules.selectors.map((each) => new Selector(each));
    this.isUnrestricted = this.rules.selectors.some(
      (each) => each.hasAllKeys && each.hasAllChannels && each.commands.allowsAll,
    );
  }

  /** Returns undefined if the user may run the request. */
  denialOf(spec: CommandSpec, request: Request): Denial | undefined {
    const selectors = this.#selectors;
    let furthest = COMMAND_DENIED;
    for (let i = 0; i < selectors.length; i++) {
      const denial = selectors[i]!.denialOf(spec, request);
      if (denial === undefined) return undefined;
      const lead = PROGRESS[denial.reason] - PROGRESS[furthest.reason];
      if ((lead || denial.index - furthest.index) > 0) furthest = denial;
    }
    return furthest;
  }

  /** Returns true if the user may run a command that has neither keys nor channels, with any arguments. */
  mayCall({ id }: CommandSpec): boolean {
    return this.rules.selectors.some(({ commands }) => commands.allowed[id] === 1);
  }

  /** Returns true if a selector that allows the request may read every key. SORT's BY and GET need that. */
  readsAllKeysIn(spec: CommandSpec, request: Request): boolean {
    return this.#selectors.some(
      (each) => each.readsAllKeys && each.denialOf(spec, request) === undefined,
    );
  }

  /** Returns a test for the keys that a selector which allows the request may read. */
  readableKeysIn(spec: CommandSpec, request: Request): (key: string) => boolean {
    const selectors = this.#selectors.filter((each) => each.denialOf(spec, request) === undefined);
    if (selectors.some((each) => each.readsAllKeys)) return () => true;
    return (key) => selectors.some((each) => each.mayRead(key));
  }

  /** Returns true if a selector that allows the request has `rights` to every key with one of the prefixes. */
  coversPrefixesIn(
    spec: CommandSpec,
    request: Request,
    prefixes: readonly string[],
    rights: number,
  ): boolean {
    return this.#selectors.some(
      (each) =>
        prefixes.every((prefix) => each.coversPrefix(prefix, rights)) &&
        each.denialOf(spec, request) === undefined,
    );
  }

  /** Returns true if a subscription may stay. */
  mayListen(kind: TopicKind, name: string): boolean {
    return this.#selectors.some((each) => each.mayListen(kind, name));
  }

  /** The time that this takes does not depend on how much of the password is right. */
  accepts(password: string): boolean {
    const { isOn, hasNoPassword, passwords } = this.rules;
    const given = Buffer.from(hashOf(password));
    const isRight = [...passwords].some((hash) => timingSafeEqual(given, Buffer.from(hash)));
    return isOn && (hasNoPassword || isRight);
  }
}

export const ALL_RIGHTS = "~* &* +@all";
/** Runs what nodes send of their own. It is not among a server's users, and no change of them reaches it. */
export const SYSTEM_USER = new User(DEFAULT_USER, `on ${ALL_RIGHTS}`);
/** The user of a client that is not authenticated. It has the name that Redis shows for such a client. */
export const NO_USER = new User(DEFAULT_USER, "off");
