/** The files of the console's page. They are made at the first request, and then kept. dist/dkv has them inside. */
import { extname } from "node:path";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import type { Clock } from "../base/clock.ts";
import type { Logger } from "../base/logger.ts";
import { startProgram } from "../base/process/own-program.ts";
import { textResponse } from "../http/text-response.ts";

/** The page needs no login, so requests must not keep a failing bundler running. */
const RETRY_MS = 10_000;
const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".svg": "image/svg+xml",
};

interface PageFile {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly zipped: Uint8Array<ArrayBuffer>;
  readonly tag: string;
}

async function bundledJson(): Promise<string> {
  const embedded = Bun.embeddedFiles.find((file) => (file as File).name === "console.json");
  if (embedded !== undefined) return await embedded.text();
  const child = startProgram(fileURLToPath(new URL("./bundler.ts", import.meta.url)));
  const [json, end] = await Promise.all([text(child.output), child.ended]);
  if (!end.isSuccess) throw new Error(end.errors);
  return json;
}

async function loadFiles(): Promise<Map<string, PageFile>> {
  const texts = JSON.parse(await bundledJson()) as Record<string, string>;
  const files = new Map<string, PageFile>();
  for (const [name, content] of Object.entries(texts)) {
    const bytes = new TextEncoder().encode(content);
    const tag = `W/"${Bun.hash(bytes).toString(36)}"`;
    files.set(name, { bytes, zipped: Bun.gzipSync(bytes), tag });
  }
  return files;
}

export class PageFiles {
  readonly #logger: Logger;
  readonly #clock: Clock;
  #retryAtMs = Number.POSITIVE_INFINITY;
  #files: Promise<Map<string, PageFile> | undefined> | undefined = undefined;

  constructor(logger: Logger, clock: Clock) {
    this.#clock = clock;
    this.#logger = logger;
  }

  #load(): Promise<Map<string, PageFile> | undefined> {
    this.#retryAtMs = Number.POSITIVE_INFINITY;
    return loadFiles().catch((error: unknown) => {
      this.#logger.warn({ error }, "the console cannot be bundled: install dkv's packages again");
      this.#retryAtMs = this.#clock.monotonicMs() + RETRY_MS;
      return undefined;
    });
  }

  async answer(name: string, { method, headers }: Request): Promise<Response> {
    if (method !== "GET" && method !== "HEAD")
      return textResponse(405, "ERR use GET or HEAD", { allow: "GET, HEAD" });
    if (this.#files === undefined || this.#clock.monotonicMs() >= this.#retryAtMs)
      this.#files = this.#load();
    const files = await this.#files;
    if (files === undefined)
      return textResponse(500, "ERR the console cannot be bundled: see the server's log");
    const file = files.get(name);
    if (file === undefined) return textResponse(404, "ERR no such page. Use /console/");
    const caching = { etag: file.tag, "cache-control": "no-cache", vary: "accept-encoding" };
    if (headers.get("if-none-match")?.includes(file.tag))
      return new Response(null, { status: 304, headers: caching });
    const isZipped = /\bgzip\b(?!;\s*q=0(?![.\d]))/.test(headers.get("accept-encoding") ?? "");
    return new Response(isZipped ? file.zipped : file.bytes, {
      headers: {
        ...caching,
        "content-type": TYPES[extname(name)]!,
        ...(isZipped && { "content-encoding": "gzip" }),
      },
    });
  }
}
