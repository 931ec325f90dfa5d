/** The servers that `npm run test:peers` was given: other versions of Redis, and Valkey. */
import { type ServerProcess, startServer } from "../support/server-process.ts";

export interface Peer {
  /** Such as "redis 8.8.0". */
  readonly name: string;
  readonly path: string;
  readonly isValkey: boolean;
  readonly major: number;
  readonly minor: number;
}

export const isRedis88 = ({ isValkey, major, minor }: Peer) =>
  !isValkey && major * 100 + minor >= 808;

function peerAt(path: string): Peer {
  const text = Bun.spawnSync([path, "--version"]).stdout.toString();
  const found = /^(Redis|Valkey) server v=((\d+)\.(\d+)\S*)/.exec(text);
  if (found === null) throw new Error(`${path} is neither redis-server nor valkey-server`);
  const kind = found[1]!.toLowerCase();
  const [major, minor] = [Number(found[3]), Number(found[4])];
  return { name: `${kind} ${found[2]}`, path, isValkey: kind === "valkey", major, minor };
}

/** DKV_PEERS has their paths, with colons between them. */
export const PEERS: readonly Peer[] = (process.env["DKV_PEERS"] ?? "redis-server")
  .split(":")
  .map(peerAt);

/** Starts a peer in an empty directory. It saves nothing unless `flags` say so. */
export function startPeer(peer: Peer, flags: readonly string[] = []): Promise<ServerProcess> {
  const settings = ["--save", "", ...flags];
  return startServer((port, dir) => [peer.path, "--port", `${port}`, "--dir", dir, ...settings]);
}
