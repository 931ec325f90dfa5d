/**
 * What one MIGRATE has sent, and what its target has answered. This outlives the runs of the command's unit, and also a change of
 * the node's role, which discards prepared results.
 */

import { CommandError } from "../../base/reply-errors.ts";
import { qualifiedKey } from "../../base/slots/database.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import type { CommandContext, ServerContext } from "../../execution/handler.ts";
import { type MigrateTarget, targetError } from "../../execution/other-servers.ts";
import { oldestDialect, RDB_FEATURES, type RdbFeature } from "../../rdb/rdb-dialects.ts";
import { encodePieces } from "../../resp/request-encoder.ts";
import { Postponed, type UnitWork } from "../../store/units/interrupt.ts";
import type { KeyPayload } from "./migrate-payloads.ts";

const UNKNOWN_FORM = /^-ERR (DUMP payload version|Bad data format)/;
export const BEING_SENT = new CommandError(
  "ERR MIGRATE is sending this key from this server: try again when it has ended, unless this server is its target",
);
/** A request with up to this number of pieces is one write. */
const JOINED_PIECES_MAX = 8;

export interface MigrateCommand {
  readonly target: MigrateTarget;
  /** Each one once. */
  readonly keys: readonly Buffer[];
  readonly space: number;
  readonly replaces: boolean;
}

/** The migrations of a unit that is under way. */
interface UnitMigrations {
  /** By the place of the command in the unit. */
  readonly byPlace: Map<number, Migration>;
  /** The keys that they have begun to send, qualified by their space. */
  readonly names: Set<string>;
  readonly ended: Promise<void>;
}

/** What the target has confirmed of a key. */
type Delivery = Pick<KeyPayload, "digest" | "expiry" | "ttl">;

const unitsByServer = new WeakMap<ServerContext, Map<UnitWork, UnitMigrations>>();

const nameOf = (key: Buffer): string => key.toString("latin1");

const namesOf = ({ keys, space }: MigrateCommand): string[] =>
  keys.map((key) => qualifiedKey(space, nameOf(key)));

const epochOf = ({ cluster }: ServerContext): number | undefined =>
  cluster?.topology.value.setOf(cluster.id)?.epoch;

function ownUnitOf({ server, client: { work } }: CommandContext): UnitMigrations {
  const units = unitsByServer.get(server) ?? new Map<UnitWork, UnitMigrations>();
  unitsByServer.set(server, units);
  if (!units.has(work)) {
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    units.set(work, { byPlace: new Map(), names: new Set(), ended });
    work.atEnd(() => {
      units.delete(work);
      resolve();
    });
  }
  return units.get(work)!;
}

/** Returns another client's unit that has begun to send one of these keys. */
function otherUnitWith({ server, client }: CommandContext, names: readonly string[]) {
  for (const [work, unit] of unitsByServer.get(server) ?? [])
    if (work !== client.work && names.some((name) => unit.names.has(name))) return unit;
  return undefined;
}

/** Whether another client is sending the selected key to a target, which may be this server itself. */
export function isBeingSent(context: CommandContext): boolean {
  const { server, store } = context;
  if (!unitsByServer.get(server)?.size) return false;
  return otherUnitWith(context, [qualifiedKey(store.space, store.selectedKey)]) !== undefined;
}

/** An argument is a word, or bytes in pieces. */
function encodeRequest(...words: readonly (string | readonly Buffer[])[]): Buffer[] {
  const pieces = encodePieces<Buffer>(words);
  return pieces.length > JOINED_PIECES_MAX ? pieces : [Buffer.concat(pieces)];
}

function adviceFor(features: readonly RdbFeature[]): string {
  const parts = features.map((feature) => RDB_FEATURES[feature]).join(", and ");
  return `. The key has ${parts}: choose a target that reads the format of ${oldestDialect(features).name}`;
}

export class Migration {
  readonly #server: ServerContext;
  readonly #unit: UnitMigrations;
  readonly #command: MigrateCommand;
  /** The keys that the target has got. Undefined: it may have another value by now. */
  readonly #delivered = new Map<string, Delivery | undefined>();
  readonly #place: number;
  readonly #epoch: number | undefined;
  /** The keys that the target has refused. */
  readonly #refused = new Set<string>();
  #isBroken = false;
  /** Includes the sendings of other commands that earlier runs had at this place. */
  sendingCount: number;
  hasSent = false;
  /** The first error, for the client. */
  error: string | undefined = undefined;

  private constructor(
    server: ServerContext,
    unit: UnitMigrations,
    command: MigrateCommand,
    place: number,
  ) {
    this.#server = server;
    this.#unit = unit;
    this.#command = command;
    this.#place = place;
    this.#epoch = epochOf(server);
    this.sendingCount = unit.byPlace.get(place)?.sendingCount ?? 0;
  }

  /**
   * Returns the same object in each run of the unit that comes to this command. Waits while another client sends one of the keys:
   * an earlier value could arrive after a later one. A unit that has sent keys itself does not wait, so none waits in a circle.
   */
  static of(context: CommandContext, command: MigrateCommand): Migration {
    const unit = ownUnitOf(context);
    const place = context.client.work.draw();
    const before = unit.byPlace.get(place);
    const isSame = before !== undefined && Bun.deepEquals(before.#command, command);
    if (!isSame || !before.hasSent) {
      const other = otherUnitWith(context, namesOf(command));
      if (other !== undefined)
        throw unit.names.size === 0 ? new Postponed(other.ended) : BEING_SENT;
      unit.byPlace.set(place, new Migration(context.server, unit, command, place));
    }
    return unit.byPlace.get(place)!;
  }

  hasDelivered(payload: KeyPayload): boolean {
    const delivery = this.#delivered.get(nameOf(payload.key));
    if (delivery?.digest !== payload.digest) return false;
    // An EXPIRE in the unit itself gives each run another expiry, and the same time to live.
    return delivery.expiry === payload.expiry || delivery.ttl === payload.ttl;
  }

  /** Whether the target has to be told something before the keys with these payloads are deleted. */
  isDue(payloads: readonly KeyPayload[]): boolean {
    return !this.#isBroken && this.#unsent(payloads).length + this.#gone(payloads).length > 0;
  }

  /** Never rejects. */
  async send(payloads: readonly KeyPayload[]): Promise<void> {
    for (const name of namesOf(this.#command)) this.#unit.names.add(name);
    this.sendingCount++;
    this.hasSent = true;
    let unsent = this.#unsent(payloads);
    const gone = this.#gone(payloads);
    this.#doubt([...gone, ...unsent.map(({ key }) => nameOf(key))]);
    await this.#delete(gone);
    for (let form = 0; unsent.length > 0 && !this.#isBroken; form++)
      unsent = await this.#restore(unsent, form);
  }

  /** The target is about to change these keys, whether it answers or not. Later commands of the unit have to send them again, too. */
  #doubt(names: readonly string[]): void {
    for (const [place, migration] of this.#unit.byPlace) {
      if (place < this.#place) continue;
      for (const name of names)
        if (migration.#delivered.has(name)) migration.#delivered.set(name, undefined);
    }
  }

  #unsent(payloads: readonly KeyPayload[]): KeyPayload[] {
    return payloads.filter(
      (each) => !this.hasDelivered(each) && !this.#refused.has(nameOf(each.key)),
    );
  }

  /** The keys that the target has got, and that no longer exist here. */
  #gone(payloads: readonly KeyPayload[]): string[] {
    // Another writer may have migrated them since, and the target then has the only copy.
    if (epochOf(this.#server) !== this.#epoch) return [];
    const existing = new Set(payloads.map(({ key }) => nameOf(key)));
    return [...this.#delivered.keys()].filter((name) => !existing.has(name));
  }

  async #ask(requests: readonly Buffer[][]): Promise<readonly string[]> {
    const { lines, failure } = await this.#server.migrateLinks.ask(this.#command.target, requests);
    if (failure === undefined) return lines;
    this.#isBroken = true;
    this.error ??= failure;
    return lines;
  }

  async #delete(names: readonly string[]): Promise<void> {
    if (names.length === 0) return;
    for (const name of names) this.#delivered.delete(name);
    const asking = shardedCluster(this.#server) === undefined ? [] : [encodeRequest("ASKING")];
    const requests = names.flatMap((name) => [
      ...asking,
      encodeRequest("DEL", [Buffer.from(name, "latin1")]),
    ]);
    const lines = await this.#ask(requests);
    const isDeletion = (index: number) => asking.length === 0 || index % 2 === 1;
    const error = lines.find((line, index) => isDeletion(index) && line.startsWith("-"));
    if (error !== undefined) this.error ??= targetError(error);
  }

  /** Sends form number `form` of the payloads. Returns those for which the next form has to be tried. */
  async #restore(payloads: readonly KeyPayload[], form: number) {
    const name = shardedCluster(this.#server) === undefined ? "RESTORE" : "RESTORE-ASKING";
    const requests = payloads.map(({ key, ttl, forms }) => {
      const replaces = this.#command.replaces || this.#delivered.has(nameOf(key));
      return encodeRequest(name, [key], `${ttl}`, forms[form]!, ...(replaces ? ["REPLACE"] : []));
    });
    const again: KeyPayload[] = [];
    for (const [index, line] of (await this.#ask(requests)).entries()) {
      const payload = payloads[index]!;
      const { key, digest, expiry, ttl } = payload;
      if (line === "+OK") this.#delivered.set(nameOf(key), { digest, expiry, ttl });
      else if (UNKNOWN_FORM.test(line) && form + 1 < payload.forms.length) again.push(payload);
      else this.#noteRefusal(payload, line);
    }
    return again;
  }

  #noteRefusal({ key, features }: KeyPayload, line: string): void {
    this.#refused.add(nameOf(key));
    const advice = features.length > 0 && UNKNOWN_FORM.test(line) ? adviceFor(features) : "";
    this.error ??= targetError(line) + advice;
  }
}
