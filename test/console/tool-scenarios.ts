/** Scenarios of page.test.ts for the login, the slow log, the clients and the command line. */
import { expect } from "bun:test";
import type { Page } from "playwright-core";
import type { HttpServer } from "../http/http-server.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";
import {
  expectAccessible,
  expectFitsNarrow,
  logIn,
  openTab,
  screenshot,
  sendLogin,
} from "./browser.ts";

const MARKUP = "<img/src=x><b>bold</b>";

/** Types a line into the command line. */
export async function enterLine(page: Page, line: string): Promise<void> {
  await page.getByRole("textbox", { name: "Command" }).fill(line);
  await page.keyboard.press("Enter");
}

/** Types a line, and returns its reply. */
export async function replyTo(page: Page, line: string): Promise<string | null> {
  await enterLine(page, line);
  return await page
    .locator(".terminal-entry:last-child", { hasText: line })
    .locator("pre")
    .textContent();
}

export async function logsInAndOut(page: Page, server: HttpServer): Promise<void> {
  await server.ask("ACL", "SETUSER", "guest", "on", ">word", "~*", "+@read");
  await sendLogin(page, "gu:est", "word");
  await page.getByRole("alert").getByText("a user name with a colon").waitFor();
  await sendLogin(page, "guest", "wrong");
  await page.getByRole("alert").getByText("the password is wrong").waitFor();
  // The next try replaces the password.
  await page.keyboard.insertText("again");
  expect(await page.getByLabel("Password").inputValue()).toBe("again");
  await screenshot(page, "login");
  await expectAccessible(page);
  await logIn(page, "guest", "word");
  await openTab(page, "Command line");
  expect(await page.locator("[aria-label=Command]:focus").count()).toBe(1);
  expect(await replyTo(page, "SET a 1")).toStartWith("(error) NOPERM");
  await page.keyboard.insertText("SET of-guest 1");
  await server.ask("ACL", "DELUSER", "guest");
  // The page's poll may open the login form first, and Enter would then send that form.
  await page.evaluate("document.querySelector('form.terminal-input')?.requestSubmit()");
  await page.getByText("Your session has ended").waitFor();
  expect(await page.locator("[autocomplete=username]:focus").count()).toBe(1);
  expect(await server.ask("EXISTS", "of-guest")).toBe(0);
  await logIn(page, "", "");
  expect(await page.getByRole("log").textContent()).not.toContain("NOPERM");
}

export async function runsCommands(page: Page, server: HttpServer): Promise<void> {
  await openTab(page, "Command line");
  expect(await replyTo(page, "SELECT 9")).toBe("OK");
  expect(await replyTo(page, `RPUSH "my list" ${MARKUP} "a\\nb"`)).toBe("(integer) 2");
  expect(await replyTo(page, "LRANGE 'my list' 0 -1")).toBe(`1) "${MARKUP}"\n2) "a\\nb"`);
  await page.keyboard.press("ArrowUp");
  expect(await page.getByRole("textbox", { name: "Command" }).inputValue()).toStartWith("LRANGE");
  await enterLine(page, "flushdb");
  await page.getByRole("dialog", { name: "Run FLUSHDB?" }).waitFor();
  await screenshot(page, "command-line-question");
  await page.keyboard.press("Escape");
  await page.getByText("(not run)").waitFor();
  expect(`${await server.ask("INFO", "keyspace")}`).toContain("db9:");
  expect(await replyTo(page, "GET 'my list'")).toStartWith("(error) WRONGTYPE");
  expect(await replyTo(page, "ECHO größe")).toBe('"größe"');
  expect(await replyTo(page, "help lrange")).toContain("LRANGE key start stop");
  const field = page.getByRole("textbox", { name: "Command" });
  for (const [typed, completed] of Object.entries({
    hinc: "hincrby",
    "TS.Q": "TS.QUERYINDEX ",
    "CONFIG G": "CONFIG GET ",
  })) {
    await field.fill(typed);
    await page.keyboard.press("Tab");
    expect(await field.inputValue()).toBe(completed);
  }
  await page.getByText("CONFIG GET parameter").waitFor();
  await screenshot(page, "command-line");
}

export async function showsSlowLogAndClients(page: Page, server: HttpServer): Promise<void> {
  const client = await RawConnection.open(server.port);
  try {
    await askValue(client, "CLIENT", "SETNAME", MARKUP);
    await askValue(client, "CONFIG", "SET", "slowlog-log-slower-than", "0");
    await askValue(client, "KEYS", `${MARKUP} \x01`);
    await askValue(client, "CONFIG", "SET", "slowlog-log-slower-than", "10000000");
    await openTab(page, "Slow log");
    await page.getByRole("cell", { name: `KEYS "${MARKUP} \\x01"` }).waitFor();
    await screenshot(page, "slowlog");
    await page.getByRole("button", { name: "Reset…" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Reset" }).click();
    await page.getByText("No command has taken longer").waitFor();

    await openTab(page, "Clients");
    await page.getByLabel("Filter").fill("BOLD");
    await page.getByRole("cell", { name: MARKUP }).waitFor();
    await screenshot(page, "clients");
    await expectAccessible(page);
    await expectFitsNarrow(page);
    await page.getByRole("row", { name: MARKUP }).getByRole("button").click();
    await page.getByRole("dialog").getByRole("button", { name: "Kill" }).click();
    await page.getByText("was closed").waitFor();
    expect(await client.reply()).toBeUndefined();
  } finally {
    client.close();
  }
}
