/** The one address of a replica set. Like HAProxy in production, it passes bytes, and ends a connection when its node dies. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { HOST, reservePort } from "./ports.ts";

const SOCKET_OPTIONS = { allowHalfOpen: true, noDelay: true };

function relay(client: Socket, port: number): void {
  const node = connect({ ...SOCKET_OPTIONS, host: HOST, port });
  client.on("error", () => undefined);
  node.on("error", () => undefined);
  client.on("close", () => node.destroy());
  // Replies that the node has sent still reach the client.
  node.on("close", () => client.destroySoon());
  client.pipe(node).pipe(client);
}

/** Resolves with the balancer's port. `choosePort` returns the port for a new connection, or undefined to end it. */
export async function openBalancer(choosePort: () => number | undefined): Promise<number> {
  const server = createServer(SOCKET_OPTIONS, (client) => {
    const target = choosePort();
    if (target === undefined) client.destroy();
    else relay(client, target);
  });
  const port = await reservePort();
  await once(server.listen(port, HOST), "listening");
  return port;
}
