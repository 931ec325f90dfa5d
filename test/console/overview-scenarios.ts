/** What the tests of the overview share: the parts of its page, and a load that gives the charts something to show. */
import type { Locator, Page } from "playwright-core";
import type { HttpServer } from "../http/http-server.ts";
import { askAll } from "../support/dkv-cluster.ts";
import { openTab } from "./browser.ts";

/** Only pictures need a smooth line. */
const BATCH_MS = process.env["DKV_TEST_SCREENSHOTS"] === undefined ? 400 : 100;

export const attention = (page: Page): Locator => page.getByRole("region", { name: "Attention" });
export const events = (page: Page): Locator => page.getByRole("list", { name: /^Events/ });
export const chart = (page: Page, name: string): Locator =>
  page.getByRole("region", { name, exact: true });
export const nodeRow = (page: Page, port: number): Locator =>
  page.locator(`[data-node="127.0.0.1:${port}"]`);

/** Writes and reads at a rate that swells and ebbs, until the returned function is called. */
export function startLoad(port: number): () => Promise<void> {
  let isOn = true;
  const run = async () => {
    for (let round = 0, key = 0; isOn; round++) {
      const count = Math.round(30 + 15 * Math.sin(round / 25));
      const keys = Array.from({ length: count }, () => `user:${key++ % 100_000}`);
      const commands = keys.flatMap((name) => [
        ["SET", name, name.repeat(20)],
        ["GET", name],
      ]);
      await Promise.all([askAll(port, commands), Bun.sleep(BATCH_MS)]);
    }
  };
  const running = run();
  return () => {
    isOn = false;
    return running;
  };
}

export async function warnsOfFullDisk(page: Page, server: HttpServer): Promise<void> {
  await openTab(page, "Overview");
  await chart(page, "Memory").getByText(/MiB$/).first().waitFor();
  const [limit] = (await askAll(server.port, [["CONFIG", "GET", "min-free-disk"]])) as string[][];
  await askAll(server.port, [["CONFIG", "SET", "min-free-disk", "1000000gb"]]);
  await attention(page).getByText("This server refuses writes for lack of disk space").waitFor();
  await askAll(server.port, [["CONFIG", "SET", ...limit!]]);
  await attention(page).getByText("refuses writes").waitFor({ state: "detached" });
}
