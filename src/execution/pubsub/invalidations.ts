/** Tells a client that keys in its cache are no longer valid: by a push, or by a message to the client of its REDIRECT. */
import type { Client } from "../client.ts";
import type { ClientRegistry } from "../client-registry.ts";
import type { Broker } from "./broker.ts";

/** Keys, or all keys. */
export type InvalidKeys = readonly string[] | "all";

export function sendInvalidation(
  { broker, clients }: { readonly broker: Broker; readonly clients: ClientRegistry },
  client: Client,
  keys: InvalidKeys,
): void {
  const { redirect } = client.tracker!.options;
  const target = redirect === 0 ? client : clients.get(redirect);
  if (target === undefined) {
    reportBrokenRedirect(broker, client);
    return;
  }
  const isPush = target.reply.protocol === 3;
  if (!isPush && (redirect === 0 || !target.isSubscribed)) return;
  const writer = broker.deliveries.begin();
  writer.raw(isPush ? PUSH_HEAD : MESSAGE_HEAD);
  if (keys === "all") writer.raw(isPush ? NULL_3 : NULL_2);
  else {
    writer.array(keys.length);
    for (const key of keys) writer.bulkLatin1(key);
  }
  broker.deliveries.add(broker.subscriberOf(target));
}

const PUSH_HEAD = Buffer.from("*2\r\n$10\r\ninvalidate\r\n");
const MESSAGE_HEAD = Buffer.from("*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n");
const NULL_2 = Buffer.from("$-1\r\n");
const NULL_3 = Buffer.from("_\r\n");

function reportBrokenRedirect(broker: Broker, client: Client): void {
  client.tracker!.isRedirectBroken = true;
  if (client.reply.protocol === 2) return;
  const writer = broker.deliveries.begin();
  writer.array(2);
  writer.bulkLatin1("tracking-redir-broken");
  writer.integer(client.tracker!.options.redirect);
  broker.deliveries.add(broker.subscriberOf(client));
}
