/** A client in RESP3 that keeps pushes apart from replies. It shows both as their words: "message news hello". */
import { decodeReply, encodeRequest, RawConnection } from "../../support/raw-connection.ts";

const PUSH = 0x3e;

export class PushClient {
  readonly connection: RawConnection;
  readonly #pushes: string[] = [];

  private constructor(connection: RawConnection) {
    this.connection = connection;
  }

  static async open(port: number): Promise<PushClient> {
    const client = new PushClient(await RawConnection.open(port));
    await client.ask("HELLO 3");
    return client;
  }

  /** Sends requests, whose words are divided by spaces, in one piece. */
  send(...requests: string[]): void {
    this.connection.send(Buffer.concat(requests.map((each) => encodeRequest(each.split(" ")))));
  }

  /** Returns the reply to the last request. */
  async ask(...requests: string[]): Promise<string> {
    this.send(...requests);
    let reply = "";
    for (const _ of requests) reply = await this.reply();
    return reply;
  }

  async reply(): Promise<string> {
    for (;;) {
      const reply = await this.#read();
      if (reply !== undefined) return reply;
    }
  }

  /** Waits for `count` replies. Returns them with the pushes before and between them. */
  async inOrder(count: number): Promise<string[]> {
    const all: string[] = [];
    for (let left = count; left > 0; left--) {
      const reply = await this.reply();
      all.push(...this.#pushes.splice(0), reply);
    }
    return all;
  }

  /** Waits for the next `count` pushes. */
  async pushes(count: number): Promise<string[]> {
    while (this.#pushes.length < count) {
      const reply = await this.#read();
      if (reply !== undefined) throw new Error(`a reply instead of a push: ${reply}`);
    }
    return this.#pushes.splice(0, count);
  }

  /** Sends requests that are answered by pushes. Returns all pushes that the node has had for this client until then. */
  async drain(...requests: string[]): Promise<string[]> {
    this.send(...requests, "PING");
    const reply = await this.reply();
    if (reply !== "PONG") throw new Error(`a reply instead of a push: ${reply}`);
    return this.#pushes.splice(0);
  }

  /** Returns undefined after a push. */
  async #read(): Promise<string | undefined> {
    const bytes = await this.connection.reply();
    if (bytes === undefined) return "(closed)";
    const text = wordsOf(decodeReply(bytes, 0)[0]);
    if (bytes[0] !== PUSH) return text;
    this.#pushes.push(text);
    return undefined;
  }
}

function wordsOf(value: unknown): string {
  const isAggregate = Array.isArray(value) || value instanceof Map;
  return isAggregate ? [...value].map(wordsOf).join(" ") : String(value);
}
