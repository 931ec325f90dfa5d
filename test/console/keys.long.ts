/** The key browser in Chromium: every type, every change, a million fields and keys, and real clusters. `npm run test:console` runs it. */
import {
  afterAll,
  afterEach,
  beforeAll,
  describe,
  expect,
  setDefaultTimeout,
  test,
} from "bun:test";
import type { Page } from "playwright-core";
import { bytesOfText } from "../../src/console/page/bytes.ts";
import type { BrowsedDatabase } from "../../src/console/page/keys/database.ts";
import { hashOfLocation } from "../../src/console/page/keys/location.ts";
import { elementSource, keySource } from "../../src/console/page/keys/sources.ts";
import { HttpServer } from "../http/http-server.ts";
import { DkvCluster, until } from "../support/dkv-cluster.ts";
import { PlainCluster } from "../support/plain-cluster.ts";
import {
  ConsoleBrowser,
  expectAccessible,
  expectFitsNarrow,
  HAS_CHROMIUM,
  logIn,
  NARROW,
  screenshot,
} from "./browser.ts";
import { databaseAt, numbered, pagesOf, walk } from "./keys-calls.ts";
import { MARKUP, press, saveForm, searchKeys, sendForm } from "./keys-scenarios.ts";

setDefaultTimeout(1_200_000);

const MILLION = 1_000_000;
/** A busy machine must not cause a failover. */
const PATIENCE = ["zookeeper-session", "quorum", "writer"].flatMap((name) => [
  `--cluster-${name}-timeout`,
  "20000",
]);
const BINARY = "line\r\nbytes \xff\0 \\x41 \xe2\x80\xae";

const FIELDS =
  "[...document.querySelectorAll('.keys-table td:first-child')].map((cell) => cell.textContent)";

let browser: ConsoleBrowser;
let page: Page;

async function open(httpPort: number, key?: string, database = 0): Promise<void> {
  const hash = hashOfLocation({ database, match: "", type: undefined, key });
  await page?.close();
  page = await browser.open(`http://127.0.0.1:${httpPort}/console/${hash}`);
}

const see = (text: string | RegExp) => page.getByText(text).first().waitFor();
const rowWith = (text: string) =>
  page.getByRole("row").filter({ has: page.getByText(text, { exact: true }) });
const pressIn = (text: string, name: string) => rowWith(text).getByRole("button", { name }).click();
const content = () => page.getByRole("region", { name: "Content" });
const tree = () => page.getByRole("list", { name: "Prefixes" });
const folder = (name: string) => tree().getByRole("button", { name }).first();

/** Keeps a walk running, whatever the machine's speed. Returns the function that lets it continue. */
async function holdSecondCall(name: string): Promise<() => void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  let calls = 0;
  await page.route(
    `**/api/${name}`,
    async (route) => {
      if (++calls === 2) await promise;
      await route.continue();
    },
    { times: 2 },
  );
  return resolve;
}

/** Shows the keys of a pattern in the tree, and deletes them. */
async function sumUpAndDelete(pattern: string, keys: string): Promise<void> {
  await searchKeys(page, pattern);
  await press(page, "Tree");
  await see(new RegExp(`^${keys} · [\\d.]+ \\w+$`));
  await press(page, "Delete by pattern");
  await press(page, `Delete ${keys}`);
  await see(`Deleted ${keys}.`);
  await press(page, "Close");
  await see("No key matches");
}

async function enter(box: string, text: string): Promise<void> {
  await page.getByRole("searchbox", { name: box }).fill(text);
  await page.keyboard.press("Enter");
}

async function look(name: string): Promise<void> {
  await screenshot(page, `keys-${name}`);
  await expectAccessible(page);
  await expectFitsNarrow(page);
}

async function createKey(name: string, type: string, texts: Record<string, string>): Promise<void> {
  await press(page, "New key");
  await page.getByRole("dialog").getByLabel("Type").selectOption(type);
  await saveForm(page, { Name: name, ...texts });
  await page.getByRole("heading", { name, exact: true }).waitFor();
}

/** Runs `command` with a million numbered names and their values. */
async function fillMillion(
  database: BrowsedDatabase,
  command: string[],
  nameOf: (at: number) => string,
) {
  for (let first = 0; first < MILLION; first += 4000)
    await database.read([
      ...command,
      ...Array.from({ length: 4000 }, (_, at) => [nameOf(first + at), "v"]).flat(),
    ]);
}

describe.skipIf(!HAS_CHROMIUM)("the key browser", () => {
  beforeAll(async () => {
    browser = await ConsoleBrowser.launch();
  });
  afterEach(() => browser.expectNoErrors());
  afterAll(() => browser?.close());

  describe("at one server", () => {
    let server: HttpServer;
    let database: BrowsedDatabase;
    const ask = (...words: string[]) =>
      database.read(words, undefined, { stringBytesMax: undefined });
    const show = (key?: string, number = 0) => open(server.httpPort, key, number);

    beforeAll(async () => {
      server = await HttpServer.start("--appendfsync", "no");
      database = databaseAt(server.httpPort);
      await database.run([
        ...numbered(90, "session:").map((key, at) => ["SET", key, "v", "EX", `${3000 + 977 * at}`]),
        ...numbered(60, "user:").map((key) => ["HSET", key, "name", "a"]),
        ...numbered(30, "queue:").map((key) => ["RPUSH", key, "a"]),
        ...numbered(30, "tags:").map((key) => ["SADD", key, "a"]),
      ]);
    });
    afterAll(() => server?.stop());

    test("is searched, paged and opened by keyboard, and the URL follows", async () => {
      await show();
      await see("Page 1 · 100 shown");
      await look("list");
      await press(page, "Next page");
      await see("Page 2");
      await searchKeys(page, "user:1?");
      await see(/^10 shown/);
      await page.getByRole("list", { name: "Keys" }).getByRole("link").first().focus();
      for (const key of ["ArrowDown", "Enter"]) await page.keyboard.press(key);
      await see("1 field");
      expect(page.url()).toMatch(/#\/keys\?match=user:1%3f&key=user:1\d$/);
      await page.reload();
      await see("1 field");
      await page.goBack();
      await see("Choose a key");
      await page.getByLabel("Type of keys").selectOption("List");
      await see("No key matches");
      await page.setViewportSize(NARROW);
      await searchKeys(page, "queue:7");
      await page.getByRole("link", { name: "queue:7" }).press("Enter");
      await page.locator("h2:focus", { hasText: "queue:7" }).waitFor();
      await page.getByRole("link", { name: "Back to the list" }).press("Enter");
      await page.locator("input:focus").waitFor();
    });

    test("a string shows as JSON, text and hex, and a long one in pieces", async () => {
      const json = bytesOfText(
        '{"id":12345678901234567890,"city":"Zürich","items":[{"sku":"a-1","count":2}]}',
      );
      await ask("SET", "order:1", json, "EX", "5000");
      await show("order:1");
      expect(await content().textContent()).toContain(
        '  "id": 12345678901234567890,\n  "city": "Zürich"',
      );
      await look("json");
      await press(page, "Hex");
      await see("7b 22 69 64");
      await look("hex");
      await ask("SETRANGE", "long", `${20 * 2 ** 20}`, "the end");
      await show("long");
      await press(page, "Last piece");
      await content().getByText("the end").waitFor();
      await see("Only values of up to 256 KiB");
      await look("long");
    });

    test("an edit keeps bytes and expiry, and stops at another client's change", async () => {
      await ask("SET", "bytes", BINARY, "EX", "5000");
      await show("bytes");
      await press(page, "Edit value");
      await page.getByRole("dialog").getByLabel("Escapes").click();
      await see("These bytes need escapes");
      await look("edit");
      await page.getByLabel("Value", { exact: true }).focus();
      for (const key of ["Control+End", "é", "Control+Enter"])
        await (key === "é" ? page.keyboard.insertText(key) : page.keyboard.press(key));
      await see("The value was saved");
      expect(await ask("GET", "bytes")).toBe(`${BINARY}\xc3\xa9`);
      expect(await ask("TTL", "bytes")).toBeGreaterThan(0);
      await content().getByText("é").waitFor();
      await press(page, "Edit value");
      await ask("SET", "bytes", "theirs");
      await sendForm(page, { Value: "mine" });
      await see("Another client has changed");
      expect(await page.getByLabel("Value", { exact: true }).inputValue()).toBe("mine");
      await press(page, "Close");
      await content().getByText("theirs").waitFor();
    });

    test("a write whose answer is lost is reported as unknown, and is not sent again", async () => {
      await show("queue:1");
      await press(page, "Add element");
      await page.route("**/api/run", async (route) => {
        if (!route.request().postData()!.includes("RPUSH")) return route.continue();
        await route.fetch();
        await route.abort();
      });
      await sendForm(page, { Value: "once" });
      await see("It is not known whether the change was made");
      await look("unknown");
      await page.getByLabel("Value", { exact: true }).press("Control+Enter");
      await press(page, "Close");
      await see("2 elements");
      expect(await ask("LRANGE", "queue:1", "0", "-1")).toEqual(["a", "once"]);
    });

    test("a hash is created, changed, given expiries, renamed and deleted", async () => {
      await show();
      await createKey("cart", "hash", {
        Field: "note",
        Value: "a".repeat(2000),
        "Time to live": "2h",
      });
      await press(page, "Add field");
      await saveForm(page, { Field: MARKUP, Value: "" });
      await pressIn("note", "Change the expiry");
      await saveForm(page, { "Time to live": "90m" });
      await rowWith("note")
        .getByText(/^1h \d+m/)
        .waitFor();
      await look("hash");
      await pressIn("note", "Edit");
      expect(await page.getByLabel("Value", { exact: true }).inputValue()).toBe("a".repeat(2000));
      await saveForm(page, { Value: "short" });
      await pressIn(MARKUP, "Delete");
      await page.locator("button:focus", { hasText: "Cancel" }).waitFor();
      await look("delete");
      await saveForm(page);
      await press(page, "Rename");
      await saveForm(page, { "New name": "basket" });
      await page.getByRole("link", { name: /^basket.*Hash/ }).waitFor();
      expect(await ask("HGETALL", "basket")).toEqual(["note", "short"]);
      expect(await ask("HTTL", "basket", "FIELDS", "1", "note")).not.toEqual([-1]);
      await see(/Expires in [12]h/);
      const expiry = await ask("PEXPIRETIME", "basket");
      await press(page, "Expiry");
      await saveForm(page);
      expect(await ask("PEXPIRETIME", "basket")).toBe(expiry);
      await press(page, "Expiry");
      await saveForm(page, { "Time to live": "" });
      await see("No expiry");
      await press(page, "Delete key");
      await saveForm(page);
      await see("Choose a key");
      expect(await page.getByRole("link", { name: /^(basket|cart)/ }).count()).toBe(0);
      expect(await ask("EXISTS", "basket", "cart")).toBe(0);
    });

    test("a list, a set and a sorted set are changed", async () => {
      await show();
      await createKey("jobs", "list", { Value: "first" });
      await ask("RPUSH", "jobs", ...numbered(5000, "job-"), `${"x".repeat(3 * 2 ** 20)}the end`);
      await enter("Go to index", "-3");
      await pressIn("job-4998", "Edit");
      await saveForm(page, { Value: "changed" });
      await rowWith("changed").waitFor();
      await look("of-list");
      await pressIn("5001", "3.0 MiB");
      await press(page, "Last piece");
      await content().getByText("the end").waitFor();
      await look("element");
      await page.keyboard.press("Escape");
      await pressIn("5001", "Edit");
      await see("changes no string beyond 256 KiB");
      await pressIn("5001", "Delete");
      await saveForm(page);
      expect(await ask("LRANGE", "jobs", "-2", "-1")).toEqual(["changed", "job-4999"]);

      await createKey("colours", "set", { Member: "red" });
      await pressIn("red", "Edit");
      await saveForm(page, { Member: "green" });
      await rowWith("green").waitFor();
      await look("set");
      expect(await ask("SMEMBERS", "colours")).toEqual(["green"]);

      await createKey("scores", "zset", { Member: "best", Score: "inf" });
      await ask(
        "ZADD",
        "scores",
        ...numbered(300, "player-").flatMap((name, at) => [`${at / 10}`, name]),
      );
      await enter("Go to score", "20");
      await pressIn("player-200", "Edit");
      await sendForm(page, { Score: "many" });
      await see("not a valid float");
      await sendForm(page, { Score: "20.05" });
      await rowWith("20.05").waitFor();
      await look("zset");
      await enter("Filter", "player-29?");
      await pressIn("player-295", "Delete");
      await saveForm(page);
      expect(await ask("ZMSCORE", "scores", "player-200", "player-295")).toEqual(["20.05", null]);
    });

    test("a stream shows entries, groups, consumers and pending entries", async () => {
      await show();
      await createKey("orders", "stream", { Field: "kind", Value: "opened" });
      await database.run([
        ...numbered(120).map((id) => ["XADD", "orders", "*", "order", id, "total", "19.90"]),
        ["XADD", "orders", "*", ...numbered(20, "wide-")],
        ["XGROUP", "CREATE", "orders", "billing", "0"],
        ["XGROUP", "CREATE", "orders", MARKUP, "$"],
        ["XREADGROUP", "GROUP", "billing", "worker-1", "COUNT", "3", "STREAMS", "orders", ">"],
      ]);
      await press(page, "Refresh");
      await see("4 more");
      await look("stream");
      await press(page, "4 more");
      await pressIn("wide-19", "Delete");
      await saveForm(page);
      await see("121 entries");
      await press(page, "Groups");
      await press(page, "billing");
      await page
        .getByRole("region", { name: "The pending entries" })
        .getByText("worker-1")
        .nth(2)
        .waitFor();
      await look("groups");
    });

    test("a document folds, is edited at a path, and stays text; a filter shows its figures", async () => {
      await show();
      const markup = JSON.stringify(MARKUP);
      await createKey("shop", "JSON", {
        JSON: `{"id":18446744073709551615,"10":1.0,${markup}:${markup},"site":{"city":"Zürich","open":true,"owner":null}}`,
      });
      await see("18446744073709551615");
      const users = numbered(9000).map((id) => `{"id":${id},"name":"user ${id}","tags":["a"]}`);
      await ask("JSON.SET", "shop", "$.users", `[${users}]`);
      await press(page, "Refresh");
      await page.getByTitle("$.users", { exact: true }).click();
      await press(page, "Last page");
      await page.getByTitle("$.users[8901]").click();
      await page.getByTitle("$.users[8901].id").hover();
      await press(page, "Edit at $.users[8901].id");
      await sendForm(page, { JSON: "{" });
      await page
        .getByRole("alert")
        .getByText(/JSON.*\d/)
        .waitFor();
      await sendForm(page, { JSON: "9007199254740993" });
      await page.getByTitle("$.users[8901].id").getByText("9007199254740993").waitFor();
      await screenshot(page, "keys-document");
      await page.getByTitle("$.users", { exact: true }).click();
      expect(await page.locator(".keys img, .keys b").count()).toBe(0);
      await look("folded");
      await enter("Go to path", "users[8901]");
      await press(page, "Text");
      await content().getByText('"id": 9007199254740993,').waitFor();

      await createKey("seen", "Bloom", { Capacity: "20" });
      await enter("Test an item", MARKUP);
      await see("Not in the filter");
      await press(page, "Add item");
      await saveForm(page, { Item: MARKUP });
      await see("Probably in the filter");
      await see("5 % of the capacity");
      await screenshot(page, "keys-filter");
    });

    test.each([
      ["Cuckoo", "Item", "count"],
      ["Count-min", "Item", "count"],
      ["Top-K", "Item", "count"],
      ["t-digest", "Sample", "rank"],
    ])("a %s sketch is created, gets an addition, and estimates", async (type, field, figure) => {
      await show();
      await createKey(`sketch-${type}`, type, {});
      await press(page, `Add ${field.toLowerCase()}`);
      await saveForm(page, { [field]: "7" });
      await enter(`Estimate a ${figure}`, figure === "rank" ? "8" : "7");
      await see(`The ${figure} is about 1 for`);
      await screenshot(page, `keys-${type}`);
    });

    test("a vector set is created, gets an element, and shows its pages and neighbours", async () => {
      await show();
      await createKey("places", "Vectors", { Element: "east", Vector: "[1, 0]" });
      await see("int8");
      await database.run(
        Array.from({ length: 60 }, (_, at) =>
          `VADD places VALUES 2 -1 0 west${at} SETATTR {"n":${at}}`.split(" "),
        ),
      );
      await press(page, "Add element");
      await saveForm(page, { Element: "north", Vector: "0 1" });
      await see('{"n":10}');
      await press(page, "More elements");
      await see("west9");
      await enter("Similar to an element", "east");
      await see("0.5000");
      await screenshot(page, "keys-vectors");
    });

    test("a time series is created, gets samples, and shows as a chart that zooms", async () => {
      const start = Date.UTC(2026, 2, 1);
      const chart = (range: string) => page.getByRole("img", { name: `values from ${range}` });
      await show();
      await createKey("heat", "Time series", { Retention: "30d" });
      await see("This series has no samples.");
      await press(page, "Add sample");
      await saveForm(page, { Value: "0.5", Timestamp: `${start}` });
      await chart("0.5 to 0.5").waitFor();

      const minutes = Array.from({ length: 3000 }, (_, at) => at + 1);
      await database.run([
        ["TS.ALTER", "heat", "LABELS", "room", "<b>hall</b>\xff"],
        ["TS.CREATE", MARKUP],
        ["TS.CREATERULE", "heat", MARKUP, "AGGREGATION", "max", "3600000"],
        ["TS.MADD", ...minutes.flatMap((at) => ["heat", `${start + at * 60_000}`, `${at % 700}`])],
      ]);
      await press(page, "Refresh");
      for (const text of ["3,001 samples", "avg of each 10m", "room = <b>hall</b>\\xff", /^30d$/])
        await see(text);
      await see(`max of each 1h to ${MARKUP}`);
      await page.getByLabel("Aggregation").selectOption("max");
      await chart("9 to 699").waitFor();
      await page.getByLabel("Type of keys").selectOption("Time series");
      await see(/^2 shown/);
      await page.locator(".u-over").dragTo(page.locator(".u-over"), {
        sourcePosition: { x: 100, y: 50 },
        targetPosition: { x: 150, y: 50 },
      });
      await see(/· \d{3} samples/);
      await page.getByLabel("Span").selectOption("Last day");
      await see("max of each 5m");
      await look("series");

      await page.getByLabel("Span").selectOption("Last hour");
      await chart("140 to 200").waitFor();
      const steps = {
        "Zoom in": "155 to 185",
        Earlier: "140 to 170",
        "Zoom out": "125 to 185",
        Later: "140 to 200",
      };
      for (const [button, range] of Object.entries(steps)) {
        await press(page, button);
        await chart(range).waitFor();
      }
      await press(page, "Table");
      await rowWith(`${start + 3000 * 60_000}`)
        .getByText("200", { exact: true })
        .waitFor();

      await page.getByRole("link", { name: MARKUP }).click();
      await see(/^Source$/);
      await ask("TS.MADD", MARKUP, "0", "-1e308", MARKUP, `${Number.MAX_SAFE_INTEGER}`, "1e308");
      await press(page, "Refresh");
      await chart("-1e+308 to 1e+308").waitFor();
      await page.getByLabel("Span").selectOption("Last minute");
      await see(`${Number.MAX_SAFE_INTEGER} · 1 sample`);
      await press(page, "Earlier");
      await see("This period has no samples.");
      await ask("TS.DEL", MARKUP, "0", `${Number.MAX_SAFE_INTEGER - 1}`);
      await press(page, "Refresh");
      await page.locator(".u-over").hover();
      await ask("DEL", "heat", MARKUP);
    });

    test("names of any bytes stay text, and open their own key", async () => {
      const names = new Map([
        ["", "empty"],
        [MARKUP, MARKUP],
        ["\xff\xfe&key=%41", "\\xff\\xfe&key=%41"],
        [bytesOfText("abc\u202egpj.exe"), "abc\\xe2\\x80\\xaegpj.exe"],
        ["n".repeat(65_535), "64.0 KiB"],
      ]);
      await databaseAt(server.httpPort, 2).run(
        [...names.keys()].map((name, at) => ["SET", name, `value ${at}`]),
      );
      await show(undefined, 2);
      for (const [at, text] of [...names.values()].entries()) {
        await page.getByRole("link", { name: text }).click();
        await content().getByText(`value ${at}`).waitFor();
      }
      await look("names");
      expect(await page.locator(".keys img, .keys b").count()).toBe(0);
    });

    test("a user with key patterns sees and edits those keys", async () => {
      await ask("ACL", "SETUSER", "tagger", "on", ">word", "~tags:*", "+@read", "+@write");
      await show("user:1");
      await logIn(page, "tagger", "word");
      await see(/^30 shown/);
      await see("that you may not access");
      await see("No permissions to access a key");
      await look("patterns");
      await page.getByRole("link", { name: "tags:12" }).click();
      await press(page, "Add member");
      await saveForm(page, { Member: "b" });
      expect(await ask("SCARD", "tags:12")).toBe(2);
    });

    test("the tree sums up prefixes of any bytes, and a prefix is deleted after its preview", async () => {
      const shop = databaseAt(server.httpPort, 6);
      await shop.run([
        ...numbered(1200, "session:").map((key) => ["SET", key, "v".repeat(90), "EX", "9000"]),
        ...numbered(40, "cache:page:").map((key, at) => ["SET", key, "v".repeat(300 * at)]),
        ...numbered(7, "cache:user:").map((key) => ["HSET", key, "name", "a"]),
        ["RPUSH", "queue:mail", ...numbered(9000)],
        ...[`${MARKUP}:${MARKUP}`, "\xff*:1", "\xffa:1", `${"n".repeat(60_000)}:1`, ""].map(
          (key) => ["SET", key, "v"],
        ),
      ]);
      await show(undefined, 6);
      await page
        .getByRole("option", { name: "Database 6 · 1,253 keys" })
        .waitFor({ state: "attached" });
      await press(page, "Tree");
      await folder("cache: 47").focus();
      for (const key of ["ArrowRight", "ArrowDown", "ArrowDown", "Enter"])
        await page.keyboard.press(key);
      await folder(`${MARKUP}: 1`).click();
      await tree()
        .getByRole("link", { name: `${MARKUP} String` })
        .waitFor();
      expect(await page.locator(".keys img, .keys b").count()).toBe(0);
      expect(
        await page
          .getByRole("list", { name: "Largest keys" })
          .getByRole("link")
          .first()
          .textContent(),
      ).toStartWith("queue:mail");
      await look("tree");
      await tree().getByRole("link", { name: "3 Hash" }).click();
      await press(page, "Delete key");
      await saveForm(page);
      await folder("cache: 46").waitFor();

      await press(page, "Delete \\xff*:");
      await press(page, "Delete 1 key");
      await press(page, "Close");
      expect(await shop.read(["MGET", "\xff*:1", "\xffa:1"])).toEqual([null, "v"]);

      await press(page, "Delete by pattern");
      await page.getByLabel("Pattern", { exact: true }).fill("session:*");
      await press(page, "Preview");
      const confirm = page.getByRole("button", { name: "Delete 1,200 keys" });
      expect(await confirm.isDisabled()).toBe(true);
      await look("deletion");
      await page.getByLabel("Pattern", { exact: true }).fill("*");
      await confirm.waitFor({ state: "detached" });
    });

    test("a hash of a million fields is paged in the browser, and to its end by the page's pager", async () => {
      const target = { database: databaseAt(server.httpPort, 3), key: "million" };
      await fillMillion(target.database, ["HSET", "million"], (at) => `f${at}`);
      await show("million", 3);
      await see("1,000,000 fields");
      const bar = page.locator("nav[aria-label='Pages of fields'][aria-busy=false]");
      const fieldsOfPage = async (number: number) => {
        await bar.filter({ hasText: `Page ${number} ·` }).waitFor();
        return page.evaluate<string[]>(FIELDS);
      };
      const pages = [await fieldsOfPage(1)];
      while (pages.length < 5) {
        await bar.locator("[aria-label='Next page']").click();
        pages.push(await fieldsOfPage(pages.length + 1));
      }
      expect(new Set(pages.flat()).size).toBe(pages.flat().length);
      expect(pages.flat().length).toBeWithin(250, 500);
      await bar.locator("[aria-label='Previous page']").click();
      expect(await fieldsOfPage(4)).toEqual(pages[3]!);
      await enter("Filter", "f999999");
      await rowWith("f999999").waitFor();

      const source = elementSource(target, { type: "hash", filter: "", isReversed: false });
      const timesSeen = new Uint8Array(MILLION);
      for await (const rows of walk(source, 1000)) {
        expect(rows.length).toBeLessThan(2000);
        for (const { name } of rows) timesSeen[Number(name!.bytes.slice(1))]!++;
      }
      expect(timesSeen.findIndex((times) => times !== 1)).toBe(-1);
    });

    test("among a million keys a search, the tree and a deletion show their progress, and stop", async () => {
      await fillMillion(databaseAt(server.httpPort, 4), ["MSET"], (at) =>
        at % 4 === 0 ? `user:${at}:cart` : `k:${at}`,
      );
      await show(undefined, 4);
      await searchKeys(page, "k:777777");
      await page.getByRole("link", { name: /^k:777777/ }).waitFor();
      // A fast machine scans all keys in one call. So the first call ends at its first match, and the second one waits.
      let calls = 0;
      await page.route("**/api/keys-scan", (route) => {
        if (++calls === 2) return undefined;
        if (calls > 2) return route.continue();
        return route.continue({ postData: { ...route.request().postDataJSON(), count: 1 } });
      });
      await searchKeys(page, "*:12345[0-9]*");
      await until("the search waits", () => Promise.resolve(calls === 2));
      await look("searching");
      await press(page, "Stop");
      await see(/Stopped at \d+ %/);
      await press(page, "Continue");
      await page.getByRole("progressbar").waitFor({ state: "detached", timeout: 600_000 });
      await see(/^10 shown/);

      await searchKeys(page, "");
      const release = await holdSecondCall("keys-sizes");
      await press(page, "Tree");
      await folder("user: ").click();
      await see("so far");
      await screenshot(page, "keys-scanning");
      release();
      await folder("user: 250,000").waitFor({ timeout: 600_000 });
      await folder("k: 750,000").click();
      await see("749,975 more keys");
      await see("249,950 more keys");
      expect(await page.locator("*").count()).toBeLessThan(3000);
      await screenshot(page, "keys-million");

      const releaseDeletion = await holdSecondCall("keys-delete");
      await press(page, "Delete user:");
      await page.getByLabel("to confirm").fill("delete");
      await page.locator("dialog .danger").click();
      await see(/Deleted [1-9]/);
      await screenshot(page, "keys-deleting");
      await press(page, "Stop");
      releaseDeletion();
      await see("Stopped at");
      const gone = MILLION - ((await databaseAt(server.httpPort, 4).read(["DBSIZE"])) as number);
      expect(gone).toBeWithin(1, 25_000);
      await see(`Deleted ${gone.toLocaleString("en-US")} keys so far`);
    });
  });

  test("a list is paged although a full page would exceed the node's memory for replies", async () => {
    const server = await HttpServer.start("--appendfsync", "no", "--maxmemory", "128mb");
    try {
      const database = databaseAt(server.httpPort);
      await database.read(["RPUSH", "l", "short", "short"]);
      const long = "x".repeat(2 ** 20);
      for (let count = 0; count < 48; count++) await server.ask("RPUSH", "l", long);
      await expect(database.read(["LRANGE", "l", "0", "50"])).rejects.toThrow("OOM");
      const view = { type: "list", filter: "", isReversed: false } as const;
      const pages = await pagesOf(elementSource({ database, key: "l" }, view), 50);
      expect(pages.flat().map(({ place }) => place)).toEqual(numbered(50));
    } finally {
      await server.stop();
    }
  });

  test("a sharded cluster is searched and edited through one replica", async () => {
    const cluster = await DkvCluster.start({
      sets: 2,
      nodesPerSet: 2,
      writeQuorum: 2,
      hasHttp: true,
      flags: PATIENCE,
    });
    try {
      const keys = numbered(500, "k");
      const writers = new Set(
        await Promise.all(keys.slice(0, 20).map((key) => cluster.writerOf(key))),
      );
      expect(writers.size).toBe(2);
      const node = cluster.nodes.find((each) => !writers.has(each))!;
      // A cluster client at the browser's address must not narrow the search or the count to one set.
      await node.ask("CLUSTER", "SLOTS");
      const database = databaseAt(node.httpPort);
      await until("all keys are written", async () => {
        const replies = await database.run(keys.map((key) => ["HSET", key, "f", "v"]));
        return replies.every((reply) => typeof reply === "number");
      });
      const found = (await pagesOf(keySource(database, "k*", "hash"), 100)).flat();
      expect(found.map(({ key }) => key).sort()).toEqual(keys.toSorted());
      await database.read([
        "ACL",
        "SETUSER",
        "editor",
        "on",
        ">word",
        "~k*",
        "+@read",
        "+@write",
        "+eval",
      ]);
      await open(node.httpPort);
      await logIn(page, "editor", "word");
      await page.getByRole("heading", { name: "Keys 500" }).waitFor();
      for (const writer of writers) {
        const isOwn = await Promise.all(
          keys.slice(0, 20).map(async (key) => (await cluster.writerOf(key)) === writer),
        );
        const key = keys[isOwn.indexOf(true)]!;
        await searchKeys(page, key);
        await page.getByRole("link", { name: `${key} Hash` }).click();
        await page.getByRole("heading", { name: key, exact: true }).waitFor();
        await pressIn("f", "Edit");
        await saveForm(page, { Value: "edited" });
        expect(await writer.ask("HGET", key, "f")).toBe("edited");
      }
      await press(page, "Rename");
      await sendForm(page, { "New name": "k-elsewhere" });
      await see("give both names the same {tag}");
      await press(page, "Cancel");
      await sumUpAndDelete("k1*", "111 keys");
      await page.getByRole("heading", { name: "Keys 389" }).waitFor();
      await createKey("k-doc", "JSON", { JSON: "[1]" });
      await press(page, "Add at $");
      await saveForm(page, { JSON: "2" });
      await page.getByTitle("$[1]").waitFor();
    } finally {
      await page?.close();
      await cluster.stop();
    }
  });

  test("a plain cluster's databases are searched and edited through a replica", async () => {
    const cluster = await PlainCluster.start([], true);
    try {
      await open(cluster.replica.httpPort);
      await page.getByLabel("Database").selectOption("Database 5");
      await createKey("jobs", "list", { Value: "first" });
      await pressIn("first", "Edit");
      await saveForm(page, { Value: "edited" });
      await searchKeys(page, "j*");
      await press(page, "Search again");
      await page.getByRole("link", { name: "jobs List" }).waitFor();
      const replies = await cluster.writer.pipeline([
        ["DBSIZE"],
        ["SELECT", "5"],
        ["LINDEX", "jobs", "0"],
      ]);
      expect(replies).toEqual([0, "OK", "edited"]);
      await page.getByRole("option", { name: "Database 5 · 1 key" }).waitFor({ state: "attached" });
      await sumUpAndDelete("jo*", "1 key");
    } finally {
      await page?.close();
      await cluster.stop();
    }
  });
});
