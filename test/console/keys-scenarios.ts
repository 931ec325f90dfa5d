/** The key browser's scenario of page.test.ts, and the steps that it shares with keys.long.ts. */
import { expect } from "bun:test";
import type { Page } from "playwright-core";
import type { HttpServer } from "../http/http-server.ts";
import { logIn, openTab } from "./browser.ts";

export const MARKUP = '<img src=x onerror="alert(1)"><b>bold</b>';

export const press = (page: Page, name: string) =>
  page.getByRole("button", { name, exact: true }).last().click();

export async function searchKeys(page: Page, text: string): Promise<void> {
  await page.getByRole("searchbox", { name: "Search: name" }).fill(text);
  await page.keyboard.press("Enter");
}

/** Fills in the open dialog by its labels, and sends it. */
export async function sendForm(page: Page, texts: Record<string, string> = {}): Promise<void> {
  const dialog = page.getByRole("dialog");
  for (const [label, text] of Object.entries(texts))
    await dialog.getByLabel(label, { exact: true }).fill(text);
  await dialog.locator("[type=submit]").click();
}

export async function saveForm(page: Page, texts: Record<string, string> = {}): Promise<void> {
  await sendForm(page, texts);
  await page.locator("dialog:not(:has(.notice))").waitFor({ state: "detached" });
  expect(await page.locator("dialog .notice").allTextContents()).toEqual([]);
}

export async function editsKey(page: Page, server: HttpServer): Promise<void> {
  await server.ask("SET", MARKUP, MARKUP);
  await server.ask("ACL", "SETUSER", "reader", "on", ">word", "~*", "+@read");
  await openTab(page, "Keys");
  await searchKeys(page, "<img*");
  await page.getByRole("link", { name: MARKUP }).click();
  const content = page.getByRole("region", { name: "Content" });
  expect(await content.textContent()).toBe(MARKUP);
  expect(await page.locator(".keys img, .keys b").count()).toBe(0);
  await press(page, "Edit value");
  await saveForm(page, { Value: "edited" });
  await content.getByText("edited").waitFor();
  await logIn(page, "reader", "word");
  await press(page, "Edit value");
  await sendForm(page, { Value: "by the reader" });
  await page.getByRole("alert").getByText("no permissions to run the 'set' command").waitFor();
  expect(await server.ask("GET", MARKUP)).toBe("edited");
  await press(page, "Cancel");
  await logIn(page, "", "");
}
