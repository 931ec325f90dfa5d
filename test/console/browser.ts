/** The console in headless Chromium. An error in the page, or a violation of its policy, fails the test that closes it. */
import { expect } from "bun:test";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { type Browser, chromium, type Page } from "playwright-core";
import { until } from "../support/dkv-cluster.ts";

/** The shell needs half the CPU time of the whole browser. */
const CHROMIUM = Bun.which("chromium-headless-shell") ?? Bun.which("chromium");
/** Without it tests skip themselves; `npm test` reports that, and fails with CI=true. */
export const HAS_CHROMIUM = CHROMIUM !== null;

const WAIT_MS = 120_000;
const THEMES = ["light", "dark"] as const;
export const WIDE = { width: 1280, height: 800 };
export const NARROW = { width: 380, height: 760 };
/** Chromium logs each call that is refused or gets no answer. The page handles those. */
const OF_FAILED_CALL = /^Failed to load resource/;
/** No name is resolved, so the browser's own services reach nothing. */
const FLAGS = [
  "--disable-gpu",
  "--no-proxy-server",
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
];

export class ConsoleBrowser {
  readonly #browser: Browser;
  readonly #errors: string[] = [];

  private constructor(browser: Browser) {
    this.#browser = browser;
  }

  static async launch(): Promise<ConsoleBrowser> {
    return new ConsoleBrowser(await chromium.launch({ executablePath: CHROMIUM!, args: FLAGS }));
  }

  /** Opens an address such as `http://127.0.0.1:8080/console/#/keys`, in a profile of its own. */
  async open(url: string): Promise<Page> {
    const page = await this.#browser.newPage({
      viewport: WIDE,
      colorScheme: "light",
      reducedMotion: "reduce",
      ignoreHTTPSErrors: true,
    });
    page.setDefaultTimeout(WAIT_MS);
    page.on("pageerror", (error) => this.#errors.push(error.stack ?? error.message));
    page.on("console", (message) => {
      const isOfCall =
        OF_FAILED_CALL.test(message.text()) && message.location().url.includes("/api/");
      if (message.type() === "error" && !isOfCall) this.#errors.push(message.text());
    });
    await page.goto(url);
    return page;
  }

  /** Fails if a page has had an error since the last call. For afterEach(). */
  expectNoErrors(): void {
    expect(this.#errors.splice(0)).toEqual([]);
  }

  async close(): Promise<void> {
    await this.#browser.close();
    this.expectNoErrors();
  }
}

/** Fills in the form and sends it. Leaves the session first, if there is one. */
export async function sendLogin(page: Page, user: string, password: string): Promise<void> {
  await page.locator("header.top, .login form").waitFor();
  const leave = page.locator("header.top").getByRole("button", { name: /^Log (in|out)$/ });
  if (await leave.isVisible()) await leave.click();
  await page.getByLabel("User", { exact: true }).fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

export async function logIn(page: Page, user: string, password: string): Promise<void> {
  await sendLogin(page, user, password);
  await page.locator("header.top").waitFor();
}

export async function openTab(page: Page, title: string): Promise<void> {
  await page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name: title }).click();
  await page.getByRole("heading", { level: 1, name: title }).waitFor();
}

async function showTheme(page: Page, theme: (typeof THEMES)[number]): Promise<void> {
  await page.emulateMedia({ colorScheme: theme });
  await page.locator(`html[data-theme=${theme}]`).waitFor();
}

interface Violation {
  readonly id: string;
  readonly impact: string;
  readonly nodes: readonly { readonly html: string; readonly failureSummary: string }[];
}

/** Fails if axe-core finds anything serious or critical, in either theme. */
export async function expectAccessible(page: Page): Promise<void> {
  if (await page.evaluate("typeof axe === 'undefined'"))
    await page.evaluate(await Bun.file(require.resolve("axe-core/axe.min.js")).text());
  for (const theme of ["dark", "light"] as const) {
    await showTheme(page, theme);
    // Only the contrast depends on the theme.
    const only = theme === "dark" ? "runOnly: ['color-contrast']," : "";
    const run = `axe.run({ ${only} resultTypes: ['violations'], preload: false }).then((result) => result.violations)`;
    const found = (await page.evaluate<Violation[]>(run))
      .filter(({ impact }) => impact === "serious" || impact === "critical")
      .flatMap(({ id, nodes }) =>
        nodes.map((at) => `${theme}, ${id}: ${at.html} ${at.failureSummary}`),
      );
    expect(found).toEqual([]);
  }
}

/** Fails if the page scrolls sideways in a narrow window. */
export async function expectFitsNarrow(page: Page): Promise<void> {
  await page.setViewportSize(NARROW);
  await until("the page fits", () =>
    page.evaluate<boolean>(`document.documentElement.scrollWidth <= ${NARROW.width}`),
  );
  await page.setViewportSize(WIDE);
}

/** Saves `<name>-<theme>-<wide or narrow>.png` in the folder DKV_TEST_SCREENSHOTS. Does nothing without that variable. */
export async function screenshot(page: Page, name: string): Promise<void> {
  const folder = process.env["DKV_TEST_SCREENSHOTS"];
  if (folder === undefined) return;
  mkdirSync(folder, { recursive: true });
  for (const [width, size] of Object.entries({ narrow: NARROW, wide: WIDE })) {
    await page.setViewportSize(size);
    for (const theme of THEMES.toReversed()) {
      await showTheme(page, theme);
      await page.screenshot({
        path: join(folder, `${name}-${theme}-${width}.png`),
        fullPage: true,
      });
    }
  }
}
