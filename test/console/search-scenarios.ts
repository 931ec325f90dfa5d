/** The scenario of page.test.ts for the search page. */
import { expect } from "bun:test";
import type { Page } from "playwright-core";
import type { HttpServer } from "../http/http-server.ts";
import { expectAccessible, expectFitsNarrow, openTab, screenshot } from "./browser.ts";

export async function searchesIndex(page: Page, server: HttpServer): Promise<void> {
  for (const name of ["books", "shop"])
    await server.ask(...`FT.CREATE ${name} PREFIX 1 ${name}: SCHEMA t TEXT n NUMERIC`.split(" "));
  for (let n = 0; n < 23; n++) await server.ask("HSET", `shop:${n}`, "t", "<b>boots", "n", `${n}`);
  await server.ask("HSET", "shop:bad", "n", "many");
  await openTab(page, "Search");
  const listed = page.getByRole("row", { name: /shop.*complete/ });
  expect(await listed.textContent()).toMatch(/23.*failure.*shop:bad Invalid numeric value/);
  await listed.getByRole("button").click();
  await page.getByText("1 to 20 of 23 documents").waitFor();
  await page.getByLabel("Query").fill("boot @n>0");
  await page.getByLabel("Order").selectOption("n");
  await page.getByText("1 to 20 of 22 documents").waitFor();
  await page.getByRole("button", { name: "Next" }).click();
  await page.getByText("21 to 22 of").waitFor();
  const cells = await page.getByLabel("Documents").getByRole("cell").allTextContents();
  expect(cells).toEqual(["shop:21", "<b>boots", "21", "shop:22", "<b>boots", "22"]);
  await screenshot(page, "search");
  await expectAccessible(page);
  await expectFitsNarrow(page);
  await page.getByLabel("Query").fill("@none:x");
  await page.keyboard.press("Enter");
  await page.getByRole("alert").getByText("Unknown field").waitFor();
  await server.ask("FLUSHALL");
}
