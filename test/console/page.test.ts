/** The one test of `npm test` with a browser: short scenarios in one tab, which each leaves logged in as `default`. */
import { afterAll, afterEach, beforeAll, describe, setDefaultTimeout, test } from "bun:test";
import type { Page } from "playwright-core";
import { HttpServer } from "../http/http-server.ts";
import { ConsoleBrowser, HAS_CHROMIUM } from "./browser.ts";
import { editsKey } from "./keys-scenarios.ts";
import { warnsOfFullDisk } from "./overview-scenarios.ts";
import { searchesIndex } from "./search-scenarios.ts";
import { logsInAndOut, runsCommands, showsSlowLogAndClients } from "./tool-scenarios.ts";

setDefaultTimeout(180_000);

describe.skipIf(!HAS_CHROMIUM)("the console in a browser", () => {
  let server: HttpServer;
  let browser: ConsoleBrowser;
  let page: Page;

  beforeAll(async () => {
    server = await HttpServer.start("--appendfsync", "no");
    browser = await ConsoleBrowser.launch();
    page = await browser.open(`http://127.0.0.1:${server.httpPort}/`);
  });
  afterEach(() => browser.expectNoErrors());
  afterAll(async () => {
    await server?.stop();
    await browser?.close();
  });

  test("a session has its user's rights, and ends with the user", () => logsInAndOut(page, server));
  test("the command line answers as redis-cli, and asks before FLUSHDB", () =>
    runsCommands(page, server));
  test("the slow log is reset, and a client is killed", () => showsSlowLogAndClients(page, server));
  test("an index shows its last error, and a query its pages", () => searchesIndex(page, server));
  test("a key shows as text and is edited, but not by a reader", () => editsKey(page, server));
  test("the overview has figures, and warns of a full disk", () => warnsOfFullDisk(page, server));
});
