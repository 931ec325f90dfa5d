/**
 * `npm run picture`: makes docs/console.png, the README's picture. It shows a real playground after the demo has killed a primary
 * and started it again. Needs Chromium, and the packages that `npm test` installs.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { PLAYGROUND_READY, PlaygroundProcess } from "../support/playground-process.ts";
import { ConsoleBrowser, HAS_CHROMIUM, WIDE } from "./browser.ts";

const PICTURE = join(import.meta.dirname, "..", "..", "docs", "console.png");
const BYTES_MAX = 200_000;
/** The picture ends this far below the last node. */
const MARGIN = 14;

async function photograph(page: Page): Promise<Uint8Array> {
  const press = (name: string | RegExp) => page.getByRole("button", { name }).click();
  await press("Start the load");
  // The charts get some history.
  await page.waitForTimeout(45_000);
  await press("Kill the primary");
  const verdict = page.getByText("No answered write was lost.");
  await verdict.waitFor();
  await press(/^Start \d+ again/);
  // The node catches up, and the reads of the count leave the figures.
  await page.waitForTimeout(8000);
  await page.getByText("All is well").waitFor();
  await verdict.waitFor();
  await page.mouse.move(0, 0);
  const nodes = (await page.locator(".card", { hasText: "Sets and nodes" }).boundingBox())!;
  const clip = { x: 0, y: 0, width: WIDE.width, height: nodes.y + nodes.height + MARGIN };
  const screenshot = await page.screenshot({ clip, fullPage: true });
  return await new Bun.Image(screenshot).png({ palette: true }).bytes();
}

if (!HAS_CHROMIUM) throw new Error("chromium is not on the PATH: install it");
const playground = new PlaygroundProcess([]);
try {
  await playground.says(PLAYGROUND_READY);
  const browser = await ConsoleBrowser.launch();
  const picture = await browser
    .open(playground.page.href)
    .then(photograph)
    .finally(() => browser.close());
  if (picture.length > BYTES_MAX)
    throw new Error(`the picture has ${picture.length} bytes, more than ${BYTES_MAX}: show less`);
  writeFileSync(PICTURE, picture);
  process.stdout.write(`docs/console.png: ${picture.length} bytes\n`);
} finally {
  await playground.end("SIGINT");
}
