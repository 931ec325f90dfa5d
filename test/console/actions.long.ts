/** The page of actions in Chromium, on a playground of three sets, a plain one and a server by itself. `npm run test:console` runs it. */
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
import { slotCount } from "../../src/base/slots/slot-ranges.ts";
import type { ActionCluster } from "../../src/console/api/actions-answers.ts";
import { HttpServer } from "../http/http-server.ts";
import { askAll, until } from "../support/dkv-cluster.ts";
import { PlaygroundProcess } from "../support/playground-process.ts";
import {
  ConsoleBrowser,
  expectAccessible,
  expectFitsNarrow,
  HAS_CHROMIUM,
  logIn,
  screenshot,
} from "./browser.ts";
import { ConsoleCalls, untilRetired } from "./calls.ts";

const KEYS = 2000;

setDefaultTimeout(600_000);

const press = (page: Page, name: string | RegExp) => page.getByRole("button", { name }).click();
const shows = (page: Page, text: string | RegExp) => page.getByText(text).waitFor();
const portOf = ({ address }: { address: string }) => Number(address.split(":")[1]);

async function look(page: Page, name: string): Promise<void> {
  await expectAccessible(page);
  await expectFitsNarrow(page);
  await screenshot(page, `actions-${name}`);
}

describe.skipIf(!HAS_CHROMIUM)("the page of actions", () => {
  let browser: ConsoleBrowser;
  let playground: PlaygroundProcess;
  let calls: ConsoleCalls;
  let page: Page;

  const sets = async () => (await calls.call<ActionCluster>("action-cluster")).sets;
  const shares = async () => (await sets()).map(({ slots }) => slotCount(slots));
  const untilNoMoves = () =>
    until("no slot moves", async () => `${await calls.run(["CLUSTER MOVES"])}` === "");
  const setRate = async (rate: string) => {
    for (const { writer } of await sets()) {
      const command = ["CONFIG", "SET", "cluster-move-rate", rate];
      expect(await askAll(portOf(writer!), [command])).toEqual(["OK"]);
    }
  };

  beforeAll(async () => {
    playground = await PlaygroundProcess.start(9, "--sets", "3");
    calls = new ConsoleCalls(Number(playground.page.port));
    await calls.run(Array.from({ length: KEYS }, (_, at) => `SET key:${at} ${"v".repeat(2000)}`));
    browser = await ConsoleBrowser.launch();
    page = await browser.open(`${playground.page}#/actions`);
  });
  afterEach(() => browser.expectNoErrors());
  afterAll(async () => {
    await playground?.end("SIGINT");
    await browser?.close();
  });

  test("a handover whose writer has changed is shown again, and runs when it is confirmed", async () => {
    const { writer, replicas } = (await sets())[0]!;
    const [chosen, other] = [replicas[0]!, replicas[1]!];
    await page.getByRole("button", { name: chosen.address }).waitFor();
    await look(page, "page");
    await press(page, chosen.address);
    const facts = page.getByRole("dialog").getByRole("definition");
    await shows(page, "Will write");
    expect((await facts.allTextContents()).slice(0, 3)).toEqual([
      writer!.address,
      chosen.address,
      expect.stringMatching(/^(none|\d+ frame)/),
    ]);
    await look(page, "handover");
    await askAll(portOf(other), [["CLUSTER", "FAILOVER"]]);
    await until("the other replica writes", async () => (await sets())[0]!.writer?.id === other.id);
    await press(page, "Hand over to");
    await shows(page, "The cluster has changed, and nothing was done.");
    expect(await facts.first().textContent()).toBe(other.address);
    expect((await sets())[0]!.writer!.id).toBe(other.id);
    await press(page, "Hand over to");
    await shows(page, `${chosen.address} has taken over`);
    expect(`${await askAll(portOf(chosen), [["INFO", "replication"]])}`).toContain("role:master");
    await press(page, "Dismiss");
  });

  test("a rebalance that is cancelled, or whose plan has changed, moves nothing", async () => {
    await press(page, "Plan a rebalance");
    await shows(page, "Nothing to move");
    await press(page, "Close");
    const before = await shares();
    const [first, second] = await sets();
    await page.getByLabel(`Weight of set ${first!.id.slice(0, 8)}`).fill("2");
    await page.keyboard.press("Enter");
    await shows(page, /^Move \d+ slots$/);
    await look(page, "rebalance");
    await page.keyboard.press("Escape");
    expect(await calls.run(["CLUSTER MOVES"])).toEqual([[]]);
    expect(await shares()).toEqual(before);

    await press(page, "Plan a rebalance");
    await shows(page, `Move ${512 - before[0]!} slots`);
    await calls.run([`CLUSTER MOVE 0-3 TO ${second!.id}`]);
    await untilNoMoves();
    await press(page, /^Move \d+ slots$/);
    await shows(page, `Move ${516 - before[0]!} slots`);
    expect(await calls.run(["CLUSTER MOVES"])).toEqual([[]]);
    await press(page, "Cancel");
    // The page may still follow the move above, and would add the next plan to it.
    await page.getByText("Slots are moving").waitFor({ state: "detached" });
  });

  test("moves show their progress after a reload and in another browser, and can be aborted", async () => {
    await setRate("10kb");
    await press(page, "Plan a rebalance");
    await press(page, /^Move \d+ slots$/);
    await shows(page, "Slots are moving");
    const totals = async () =>
      (await page.getByText(/^\d+ of \d+ slots$/).allTextContents()).map(
        (text) => text.split(" ")[2],
      );
    const planned = await totals();
    expect(planned).toHaveLength(2);
    await page
      .getByText(/^[1-9]\d* of \d+ slots$/)
      .first()
      .waitFor();
    // The rest must not arrive before the abort, however slow the browser is.
    await setRate("100");
    await page.reload();
    await shows(page, "Slots are moving");
    expect(await totals()).toEqual(planned);
    await look(page, "moving");
    const other = await browser.open(page.url());
    await shows(other, "Slots are moving");
    await other.close();
    await press(page, "Abort…");
    await press(page, "Abort all moves");
    await shows(page, /\d+ of \d+ slots did not move/);
    expect(Math.max(...(await shares()))).toBeLessThan(512);
    await setRate("0");
    await untilNoMoves();
  });

  test("a plan names the drain that it calls off, and is not confirmed again after a lost answer", async () => {
    await setRate("100");
    const { id } = (await sets()).at(-1)!;
    const name = id.slice(0, 8);
    await calls.run([`CLUSTER DRAIN ${id}`]);
    await shows(page, /^draining$/);
    await page.getByLabel(`Weight of set ${name}`).fill("5");
    await press(page, "Plan a rebalance");
    await shows(page, `This calls off the drain of set ${name}.`);
    await look(page, "undrain");
    await page.route("**/api/action-run", (route) => route.abort(), { times: 1 });
    await press(page, /^Move \d+ slots$/);
    await shows(page, "The action may have begun.");
    const buttons = page.getByRole("dialog").getByRole("button");
    expect(await buttons.allTextContents()).toEqual(["Close"]);
    await press(page, "Close");
    await calls.run(["CLUSTER ABORT ALL"]);
    await setRate("0");
    await untilNoMoves();
    await shows(page, /\d+ of \d+ slots did not move/);
  });

  test("a drain retires its set and keeps every key", async () => {
    const { id } = (await sets()).at(-1)!;
    const name = id.slice(0, 8);
    await press(page, `Drain set ${name}`);
    await shows(page, `Set ${name} is retired as soon as`);
    await look(page, "drain");
    await press(page, /^Move \d+ slots$/);
    await untilRetired(calls, id);
    await shows(page, `slots moved. Set ${name} is retired`);
    const reads = Array.from({ length: KEYS }, (_, at) => `STRLEN key:${at}`);
    expect(new Set(await calls.run(reads))).toEqual(new Set([2000]));
  });

  test("a plan that the cluster refuses shows its words", async () => {
    for (const weight of await page.getByRole("spinbutton").all()) await weight.fill("0");
    await press(page, "Plan a rebalance");
    await shows(page, "ERR every replica set has weight 0");
    await press(page, "Close");
  });

  test("a reader sees the cluster, and gets the server's refusal for each action", async () => {
    const rights = "on >secret ~* +@read +info +cluster|nodes";
    expect(await calls.run([`ACL SETUSER reader ${rights}`])).toEqual(["OK"]);
    await logIn(page, "reader", "secret");
    const { id, writer, replicas } = (await sets())[0]!;
    const buttons = {
      failover: replicas[0]!.address,
      rebalance: "Plan a",
      drain: `Drain set ${id.slice(0, 8)}`,
    };
    for (const [command, name] of Object.entries(buttons)) {
      await press(page, name);
      // The console checks the right to a handover itself. The other plans are commands.
      const user = command === "failover" ? "this user" : "User reader";
      await shows(
        page,
        `NOPERM ${user} has no permissions to run the 'cluster|${command}' command`,
      );
      await press(page, "Close");
    }
    const request = { kind: "handover", nodeId: replicas[0]!.id };
    const { mark } = await calls.call<{ mark: string }>("action-plan", { request });
    const reader = new ConsoleCalls(Number(playground.page.port), "reader:secret");
    expect((await reader.post("action-run", { request, mark })).status).toBe(403);
    expect((await calls.post("action-run", { request: { kind: "drain", setId: id } })).status).toBe(
      400,
    );
    expect((await sets())[0]!.writer).toEqual(writer);
  });

  test("a plain cluster hands over, and says that it moves no slots", async () => {
    const plain = await PlaygroundProcess.start(3, "--mode", "plain", "--sentinel-port", "0");
    try {
      const own = await browser.open(`${plain.page}#/actions`);
      await shows(own, "A plain cluster has one replica set and moves no slots.");
      await own.getByTitle("Plan a handover").first().click();
      await press(own, "Hand over to");
      await shows(own, "has taken over as the primary");
      await plain.says("is the primary now");
      await look(own, "plain");
      await own.close();
    } finally {
      await plain.end("SIGINT");
    }
  });

  test("a server by itself says that no action applies, and has no demo", async () => {
    const server = await HttpServer.start();
    try {
      const own = await browser.open(`http://127.0.0.1:${server.httpPort}/console/#/actions`);
      await shows(own, "This server runs by itself");
      await own.close();
      const direct = new ConsoleCalls(server.httpPort);
      expect((await direct.post("action-cluster")).status).toBe(409);
      expect((await direct.post("demo-start")).status).toBe(404);
    } finally {
      await server.stop();
    }
  });
});
