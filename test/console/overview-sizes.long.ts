/**
 * The overview in Chromium with 1, 6 and 60 nodes under a load. With DKV_TEST_SCREENSHOTS=<folder> it saves pictures, after the
 * charts have had a minute to fill.
 */
import {
  afterAll,
  afterEach,
  beforeAll,
  describe,
  expect,
  setDefaultTimeout,
  test,
} from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { HttpServer } from "../http/http-server.ts";
import { PlaygroundProcess } from "../support/playground-process.ts";
import {
  ConsoleBrowser,
  expectAccessible,
  expectFitsNarrow,
  HAS_CHROMIUM,
  screenshot,
} from "./browser.ts";
import {
  attention,
  chart,
  events,
  nodeRow,
  startLoad,
  warnsOfFullDisk,
} from "./overview-scenarios.ts";

setDefaultTimeout(600_000);

const FILL_MS = process.env["DKV_TEST_SCREENSHOTS"] === undefined ? 0 : 60_000;

async function showsAll(page: Page, nodeCount: number, port: number): Promise<void> {
  const stopLoad = startLoad(port);
  try {
    await chart(page, "Commands")
      .getByText(/^[1-9][\d,]*\/s$/)
      .waitFor();
    await chart(page, "Latency").getByText("mean work").waitFor();
    await chart(page, "Loop delay")
      .getByText(/^(longest in|at )/)
      .waitFor();
    await Bun.sleep(FILL_MS);
    await attention(page).getByText("All is well").waitFor();
    expect(await page.locator("[data-node]").count()).toBe(nodeCount);
    await screenshot(page, `overview-${nodeCount}`);
  } finally {
    await stopLoad();
  }
  await expectAccessible(page);
  await expectFitsNarrow(page);
}

/** The figures from before the failover would show the old writer as up, and the new one as no writer. */
async function showsFailoverBetweenRounds(page: Page, writerPort: number): Promise<void> {
  await attention(page).getByText("figures every 16 s").waitFor();
  await page.getByRole("button", { name: "Start the load" }).click();
  await page.getByRole("button", { name: "Kill the primary" }).click();
  await events(page)
    .getByText(new RegExp(`took over set \\w+ from 127.0.0.1:${writerPort}`))
    .first()
    .waitFor();
  expect(await nodeRow(page, writerPort).textContent()).toMatch(/silent|down|unknown/);
  // On a busy machine, running nodes can be silent for a poll, too.
  await attention(page).getByText("lacks a copy").waitFor();
  await screenshot(page, "overview-60-failover");
}

describe.skipIf(!HAS_CHROMIUM)("the overview", () => {
  let browser: ConsoleBrowser;

  beforeAll(async () => {
    browser = await ConsoleBrowser.launch();
  });
  afterEach(() => browser.expectNoErrors());
  afterAll(() => browser?.close());

  test("shows a server by itself with its backup, and warns of a full disk", async () => {
    const repository = mkdtempSync(join(tmpdir(), "dkv-test-"));
    const server = await HttpServer.start("--backup-to", repository);
    try {
      const page = await browser.open(`http://127.0.0.1:${server.httpPort}/console/`);
      await chart(page, "Age of the backup")
        .getByText(/^\d+s$/)
        .waitFor();
      await showsAll(page, 1, server.port);
      await warnsOfFullDisk(page, server);
      await page.close();
    } finally {
      await server.stop();
      rmSync(repository, { recursive: true, force: true });
    }
  });

  test.each([
    [3, "--mode plain --sentinel-port 0"],
    [6, "--sets 2"],
    [60, "--sets 20"],
  ])("shows the %d nodes of the playground with %s", async (nodeCount, flags) => {
    const playground = await PlaygroundProcess.start(nodeCount, ...flags.split(" "));
    try {
      const page = await browser.open(`${playground.page}`);
      await showsAll(page, nodeCount, playground.writers[0]!);
      if (nodeCount === 60) await showsFailoverBetweenRounds(page, playground.writers[0]!);
      await page.close();
    } finally {
      await playground.end("SIGINT");
    }
  });
});
