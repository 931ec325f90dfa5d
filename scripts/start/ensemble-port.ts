/**
 * Serves an ensemble in memory by ZooKeeper's protocol, as far as ZookeeperCoordinator uses it. So nodes in processes of their
 * own need no ZooKeeper. It has no access control, and stores nothing.
 *
 * Numbers are big-endian and have 4 bytes unless noted. A packet, a path and data each have their length in front.
 *
 *     connect    version, zxid (8), timeout, session (8), password    ◄─ version, timeout, session (8), password
 *     request    xid, type, body                                      ◄─ xid, zxid (8), error, body
 *     a read     path, watch (1)                                      ◄─ [data | count, names], stat
 *     multi      { type, done (1), error, operation } …               ◄─ { type, done (1), error, result } …
 *     a watch fires                                                   ◄─ xid −1, zxid (8), 0, event, state, path
 */
import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import {
  type ConflictCause,
  MULTI_BYTES_MAX,
  type Operation,
} from "../../src/cluster/coordination/coordinator.ts";
import {
  type MemoryEnsemble,
  MemoryFollower,
} from "../../src/cluster/coordination/memory-ensemble.ts";
import { childrenOf, type TreeDocument } from "../../src/cluster/coordination/memory-tree.ts";
import { HOST } from "./ports.ts";

const CHANGE = { create: 1, remove: 2, write: 5, check: 13 } as const;
const REQUEST = {
  exists: 3,
  read: 4,
  access: 6,
  ping: 11,
  list: 12,
  multi: 14,
  logIn: 100,
  close: -11,
} as const;
const ERROR: Record<ConflictCause, number> = {
  missing: -101,
  version: -103,
  exists: -110,
  children: -111,
};
const EVENT = { document: 3, children: 4 } as const;
const NONE = -1;
const STATE_CONNECTED = 3;
const MODE_EPHEMERAL = 1;
/** Clients compare it only to avoid servers that lag, and there is one server. */
const ZXID = 1;
const PASSWORD = Buffer.alloc(16);
const STAT_BYTES = 68;
const STAT_OFFSET = { creation: 0, version: 32, owner: 44 } as const;
const PACKET_BYTES_MAX = 2 * MULTI_BYTES_MAX;

function int(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32BE(value);
  return bytes;
}

const long = (value: number) => Buffer.concat([int(0), int(value)]);
const sized = (bytes: Uint8Array) => Buffer.concat([int(bytes.length), bytes]);
const text = (value: string) => sized(Buffer.from(value));
const multiHeader = (type: number, isDone: boolean, error: number) =>
  Buffer.concat([int(type), Buffer.of(Number(isDone)), int(error)]);

function statOf({ creationId, version, owner }: TreeDocument): Buffer {
  const stat = Buffer.alloc(STAT_BYTES);
  stat.write(creationId, STAT_OFFSET.creation, "hex");
  stat.writeInt32BE(version, STAT_OFFSET.version);
  stat.set(long(owner), STAT_OFFSET.owner);
  return stat;
}

/** Reads the fields of a packet in order. Throws RangeError at its end. */
class Fields {
  #rest: Buffer;

  constructor(packet: Buffer) {
    this.#rest = packet;
  }

  take(count: number): Buffer {
    if (count > this.#rest.length) throw new RangeError("the packet is too short");
    const taken = this.#rest.subarray(0, count);
    this.#rest = this.#rest.subarray(count);
    return taken;
  }

  int(): number {
    return this.take(4).readInt32BE();
  }

  flag(): boolean {
    return this.take(1)[0] !== 0;
  }

  bytes(): Uint8Array {
    return new Uint8Array(this.take(Math.max(0, this.int())));
  }

  text(): string {
    return Buffer.from(this.bytes()).toString();
  }
}

class Connection {
  readonly #socket: Socket;
  readonly #ensemble: MemoryEnsemble;
  readonly #sessions: Set<number>;
  readonly #follower: MemoryFollower;
  #input: Buffer = Buffer.alloc(0);
  /** 0 before the first packet. */
  #session = 0;

  /** A session that this connection opens is added to `sessions` for as long as it lasts. */
  constructor(socket: Socket, ensemble: MemoryEnsemble, sessions: Set<number>) {
    this.#socket = socket;
    this.#ensemble = ensemble;
    this.#sessions = sessions;
    this.#follower = new MemoryFollower(ensemble, (kind, path) =>
      this.#reply(NONE, 0, int(EVENT[kind]), int(STATE_CONNECTED), text(path)),
    );
    socket.on("error", () => undefined);
    socket.on("close", () => ensemble.removeFollower(this.#follower));
    socket.on("data", (bytes: Buffer) => {
      try {
        this.#receive(bytes);
      } catch (error) {
        if (!(error instanceof RangeError)) throw error;
        socket.destroy();
      }
    });
  }

  #receive(bytes: Buffer): void {
    this.#input = Buffer.concat([this.#input, bytes]);
    while (this.#input.length >= 4) {
      const end = 4 + this.#input.readUInt32BE();
      if (end > PACKET_BYTES_MAX) throw new RangeError("the packet is too long");
      if (end > this.#input.length) return;
      const fields = new Fields(this.#input.subarray(4, end));
      this.#input = this.#input.subarray(end);
      if (!this.#socket.writable) continue;
      if (this.#session === 0) this.#connect(fields);
      else if (this.#ensemble.touch(this.#session)) this.#serve(fields);
      else this.#socket.end();
    }
  }

  #connect(fields: Fields): void {
    fields.take(4 + 8);
    const timeoutMs = fields.int();
    const previous = fields.take(8).readInt32BE(4);
    const onEnd = () => {
      this.#sessions.delete(this.#session);
      this.#socket.end();
    };
    this.#session = previous || this.#ensemble.openSession(timeoutMs, onEnd);
    const isAlive = this.#ensemble.resumeSession(this.#session, onEnd);
    if (isAlive) this.#sessions.add(this.#session);
    this.#send(int(0), int(isAlive ? timeoutMs : 0), long(this.#session), sized(PASSWORD));
  }

  #serve(fields: Fields): void {
    const xid = fields.int();
    const type = fields.int();
    if (type === REQUEST.multi) this.#reply(xid, 0, ...this.#commit(fields));
    else if (type === REQUEST.ping || type === REQUEST.logIn) this.#reply(xid, 0);
    else if (type === REQUEST.access) this.#reply(xid, 0, int(0), Buffer.alloc(STAT_BYTES));
    else if (type === REQUEST.close) {
      this.#reply(xid, 0);
      this.#ensemble.endSession(this.#session);
    } else if (type === REQUEST.exists || type === REQUEST.read || type === REQUEST.list)
      this.#read(xid, type, fields);
    else throw new RangeError("unknown request");
  }

  #read(xid: number, type: number, fields: Fields): void {
    const path = fields.text();
    const { view } = this.#ensemble;
    const document = view.get(path);
    if (fields.flag() && (document !== undefined || type === REQUEST.exists))
      this.#follower.watch(type === REQUEST.list ? "children" : "document", path);
    if (document === undefined) this.#reply(xid, ERROR.missing);
    else if (type === REQUEST.exists) this.#reply(xid, 0, statOf(document));
    else if (type === REQUEST.read) this.#reply(xid, 0, sized(document.data), statOf(document));
    else {
      const names = childrenOf(view, path);
      this.#reply(xid, 0, int(names.length), ...names.map(text), statOf(document));
    }
  }

  /** Returns the body of the reply. The client looks only for a result that is an error, so a success has no results. */
  #commit(fields: Fields): Buffer[] {
    const operations: Operation[] = [];
    for (;;) {
      const type = fields.int();
      if (fields.flag()) break;
      fields.int();
      operations.push(this.#operation(type, fields));
    }
    const conflict = this.#ensemble.commit(operations, this.#session);
    const errors = conflict ? [...Array(conflict.index).fill(0), ERROR[conflict.cause]] : [];
    const results = errors.flatMap((error) => [multiHeader(NONE, false, error), int(error)]);
    return [...results, multiHeader(NONE, true, NONE)];
  }

  #operation(type: number, fields: Fields): Operation {
    const path = fields.text();
    if (type === CHANGE.remove) return { kind: "remove", path, version: fields.int() };
    if (type === CHANGE.check) {
      const given = fields.int();
      const version = given === NONE ? (this.#ensemble.view.get(path)?.version ?? 0) : given;
      return { kind: "check", path, version };
    }
    const data = fields.bytes();
    if (type === CHANGE.write) return { kind: "write", path, data, version: fields.int() };
    if (type !== CHANGE.create) throw new RangeError("unknown operation");
    // Skips the access control list: permissions, scheme and id of each entry.
    for (let count = fields.int(); count > 0; count--) {
      fields.int();
      fields.bytes();
      fields.bytes();
    }
    const lifetime = fields.int() === MODE_EPHEMERAL ? "ephemeral" : "durable";
    return { kind: "create", path, data, lifetime };
  }

  #reply(xid: number, error: number, ...body: Buffer[]): void {
    this.#send(int(xid), long(ZXID), int(error), ...body);
  }

  #send(...fields: Buffer[]): void {
    if (this.#socket.writable) this.#socket.write(sized(Buffer.concat(fields)));
  }
}

/** Each node has a port of its own, so its sessions are known. */
export class EnsemblePort {
  readonly #ensemble: MemoryEnsemble;
  readonly #server: Server;
  readonly #sessions = new Set<number>();

  private constructor(ensemble: MemoryEnsemble) {
    this.#ensemble = ensemble;
    this.#server = createServer(
      { noDelay: true },
      (socket) => new Connection(socket, ensemble, this.#sessions),
    );
  }

  static async open(ensemble: MemoryEnsemble): Promise<EnsemblePort> {
    const opened = new EnsemblePort(ensemble);
    await once(opened.#server.listen(0, HOST).unref(), "listening");
    return opened;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Called when the node has ended, so that its next process need not wait for the old session's timeout. */
  endSessions(): void {
    for (const session of this.#sessions) this.#ensemble.endSession(session);
  }

  close(): void {
    this.endSessions();
    this.#server.close();
  }
}
