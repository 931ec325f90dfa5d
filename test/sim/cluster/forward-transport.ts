/**
 * Links between simulated nodes for what one forwards to another: production's Transport, for the purpose "forward"
 * alone, over simulated connections. (Replication has single messages, which fail in more ways: sim-peer-port.ts.)
 *
 *     dials ──hello: who, to whom──► accepts if it is that node ──welcome──► both ends are up
 */
import type {
  Address,
  IncomingMessage,
  Link,
  LinkHandlers,
  Purpose,
  Transport,
} from "../../../src/cluster/transport/transport.ts";
import type { Connection } from "../connection.ts";
import type { Life } from "../process.ts";

const PORT = "forward";
const RETRY_MS = 100;
/** Of a message, beside its parts. */
const HEADER_BYTES = 16;

interface Greeting {
  readonly from: string;
  /** Another node may have taken the machine over. */
  readonly to: string;
}

interface Parcel {
  readonly channel: number;
  readonly parts: readonly Uint8Array[];
}

class SimLink implements Link {
  readonly peer: string;
  readonly incarnation = 1;
  readonly purpose = "forward";
  readonly isOutgoing: boolean;
  readonly generation: number;
  sentCount = 0;
  isUp = true;
  readonly #connection: Connection;
  readonly #onClose: (reason: string) => void;

  constructor(
    end: { readonly peer: string; readonly isOutgoing: boolean; readonly generation: number },
    connection: Connection,
    onClose: (reason: string) => void,
  ) {
    this.peer = end.peer;
    this.isOutgoing = end.isOutgoing;
    this.generation = end.generation;
    this.#connection = connection;
    this.#onClose = onClose;
  }

  get canSend(): boolean {
    return this.isUp && !this.#connection.isFull;
  }

  get queuedBytes(): number {
    return this.#connection.queuedBytes;
  }

  /** What send() takes leaves at once. */
  get startedCount(): number {
    return this.sentCount;
  }

  send(channel: number, parts: readonly Uint8Array[], release?: () => void): boolean {
    if (!this.isUp) return false;
    const copies = parts.map((part) => new Uint8Array(part));
    const bytes = copies.reduce((sum, part) => sum + part.length, HEADER_BYTES);
    const parcel: Parcel = { channel, parts: copies };
    if (!this.#connection.send(parcel, bytes)) return false;
    this.sentCount++;
    release?.();
    return true;
  }

  close(reason: string): void {
    if (!this.isUp) return;
    this.isUp = false;
    this.#connection.abort();
    this.#onClose(reason);
  }
}

/** An outgoing way to a peer, dialled again and again. */
interface Dialer {
  readonly peer: string;
  readonly host: string;
  connection: Connection | undefined;
  isStopped: boolean;
}

export class ForwardTransport implements Transport {
  readonly #life: Life;
  readonly #nodeId: string;
  #handlers: LinkHandlers | undefined = undefined;
  readonly #dialers = new Map<string, Dialer>();
  readonly #links = new Map<string, SimLink>();
  #generation = 0;
  /** While set, messages of incoming links wait here. */
  #held: (() => void)[] | undefined = undefined;

  constructor(life: Life, nodeId: string) {
    this.#life = life;
    this.#nodeId = nodeId;
    life.network.listen(life, PORT, (connection) => this.#accept(connection));
  }

  handle(_: Purpose, handlers: LinkHandlers): void {
    this.#handlers = handlers;
  }

  setPeers(peers: ReadonlyMap<string, Address>): void {
    for (const [peer, dialer] of this.#dialers) {
      if (peers.get(peer)?.host === dialer.host) continue;
      this.#dialers.delete(peer);
      dialer.isStopped = true;
      this.#links.get(peer)?.close("not a peer there any more");
    }
    for (const [peer, { host }] of peers) {
      if (peer === this.#nodeId || this.#dialers.has(peer)) continue;
      const dialer: Dialer = { peer, host, connection: undefined, isStopped: false };
      this.#dialers.set(peer, dialer);
      this.#dial(dialer);
    }
  }

  link(peer: string): Link | undefined {
    return this.#links.get(peer);
  }

  send(peer: string, _: Purpose, channel: number, parts: readonly Uint8Array[]): boolean {
    return this.#links.get(peer)?.send(channel, parts) ?? false;
  }

  flush(): void {}

  stop(): void {
    this.setPeers(new Map());
  }

  /** Delays all that other nodes forward to this one, until the returned function is called. Replication continues. */
  holdRequests(): () => void {
    const held: (() => void)[] = [];
    this.#held = held;
    return () =>
      this.#life.run("held messages", () => {
        this.#held = undefined;
        for (const deliver of held) deliver();
      });
  }

  #dial(dialer: Dialer): void {
    if (dialer.isStopped) return;
    const { peer, host } = dialer;
    const connection = this.#life.network.connect(this.#life, host, PORT);
    const again = () => this.#life.clock.after(RETRY_MS, () => this.#dial(dialer));
    connection.handlers = {
      onOpen: () => {
        const greeting: Greeting = { from: this.#nodeId, to: peer };
        connection.send(greeting, HEADER_BYTES);
      },
      onMessage: () => {
        if (dialer.isStopped) connection.abort();
        else this.#links.set(peer, this.#begin(peer, connection, true, again));
      },
      onClose: again,
    };
  }

  #accept(connection: Connection): void {
    connection.handlers = {
      onMessage: (message) => {
        const { from, to } = message as Greeting;
        if (to !== this.#nodeId || this.#handlers === undefined) {
          connection.abort();
          return;
        }
        connection.send({}, HEADER_BYTES);
        this.#begin(from, connection, false, () => undefined);
      },
    };
  }

  #begin(peer: string, connection: Connection, isOutgoing: boolean, onEnd: () => void): SimLink {
    const handlers = this.#handlers!;
    const end = (reason: string): void => {
      link.isUp = false;
      if (this.#links.get(peer) === link) this.#links.delete(peer);
      handlers.onDown(link, reason);
      onEnd();
    };
    const generation = ++this.#generation;
    const link = new SimLink({ peer, isOutgoing, generation }, connection, (reason) =>
      this.#life.clock.immediate(() => end(reason)),
    );
    connection.handlers = {
      onMessage: (message) => {
        const { channel, parts } = message as Parcel;
        const hold = () => ({ parts, release: () => undefined });
        const incoming: IncomingMessage = { link, channel, parts, hold };
        const deliver = (): void => {
          if (link.isUp) handlers.onMessage(incoming);
        };
        if (isOutgoing || this.#held === undefined) deliver();
        else this.#held.push(deliver);
      },
      onDrain: () => {
        if (link.isUp) handlers.onDrain(link);
      },
      onClose: (reason) => {
        if (link.isUp) end(reason);
      },
    };
    handlers.onUp(link);
    return link;
  }
}
