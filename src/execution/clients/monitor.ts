/**
 * MONITOR: sends each monitoring client a line for every command, without passwords
 * (https://redis.io/docs/latest/commands/monitor/).
 */

import { REDACTED } from "../../config/catalogue.ts";
import type { Request } from "../../resp/request.ts";
import type { Client } from "../client.ts";
import type { ServerContext } from "../handler.ts";
import { isSecret } from "../secrets.ts";

export function feedMonitors(
  server: Pick<ServerContext, "clients" | "limits">,
  source: Pick<Client, "address" | "database">,
  request: Request,
  nowMs: number,
): void {
  sendToMonitors(server, monitorLine(source, request, nowMs));
}

export function monitorLine(
  source: Pick<Client, "address" | "database">,
  request: Request,
  nowMs: number,
): Buffer {
  const seconds = Math.floor(nowMs / 1000);
  const micros = String((nowMs % 1000) * 1000).padStart(6, "0");
  const words: string[] = [];
  let length = 0;
  for (let index = 0; index < request.count && length < LINE_BYTES_MAX; index++) {
    words.push(quoted(request, index));
    length += words.at(-1)!.length;
  }
  if (words.length < request.count)
    words.push(`"... (${request.count - words.length} more arguments)"`);
  const line = `+${seconds}.${micros} [${source.database} ${source.address}] ${words.join(" ")}\r\n`;
  return Buffer.from(line, "latin1");
}

export function sendToMonitors(
  server: Pick<ServerContext, "clients" | "limits">,
  encoded: Buffer,
): void {
  server.clients.peers?.show(encoded);
  sendToOwnMonitors(server, encoded);
}

export function sendToOwnMonitors(
  { clients, limits }: Pick<ServerContext, "clients" | "limits">,
  encoded: Buffer,
): void {
  for (const monitor of clients.monitors) {
    monitor.sendUnasked(encoded);
    limits.checkUnasked(monitor);
  }
}

const SHOWN_BYTES_MAX = 4096;
const LINE_BYTES_MAX = 64 * 1024;

function quoted(request: Request, index: number): string {
  if (isSecret(request, index)) return `"${REDACTED}"`;
  if (request.byteLength(index) > SHOWN_BYTES_MAX) {
    return `"... (${request.byteLength(index)} bytes)"`;
  }
  return representation(request.latin1(index));
}

const ESCAPES: Readonly<Record<string, string>> = {
  "\\": "\\\\",
  '"': '\\"',
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\x07": "\\a",
  "\b": "\\b",
};

/** Puts bytes in quotes as Redis does, with escapes for all that is not printable ASCII. */
function representation(bytes: string): string {
  const escaped = bytes.replace(/[^ !#-[\]-~]/g, (character) => {
    const hex = character.charCodeAt(0).toString(16).padStart(2, "0");
    return ESCAPES[character] ?? `\\x${hex}`;
  });
  return `"${escaped}"`;
}
