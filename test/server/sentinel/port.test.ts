/** What the Sentinel port does beyond Redis's replies: its view of the topology, its refusals and its bounds. */
import { heapStats } from "bun:jsc";
import { afterEach, describe, expect, spyOn, test } from "bun:test";
import { connect } from "node:net";
import { serverFlags, type TestCertificate, testCertificates } from "../../support/certificates.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import { askValue, nextValue, RawConnection, silentClient } from "../../support/raw-connection.ts";
import { seeingStrangers, visit } from "../../support/tls-visit.ts";
import { NAME, nodeAt, SentinelFixture } from "./sentinel-fixture.ts";

const [A, B, C] = [nodeAt("a", 7001), nodeAt("b", 7002), nodeAt("c", 7003)];
const MIB = 1024 * 1024;

let fixture: SentinelFixture;
afterEach(() => {
  fixture.stop();
  expect(fixture.errors).toEqual([]);
});

function start(...flags: string[]): void {
  fixture = new SentinelFixture(flags);
  fixture.show(A, [B, C]);
}

async function ask(line: string): Promise<string> {
  return `${(await askAll(fixture.port, [line.split(" ")]))[0]}`;
}

function untilClients(count: number): Promise<void> {
  return until(`${count} other clients`, async () =>
    (await ask("INFO clients")).includes(`connected_clients:${count + 1}\r`),
  );
}

describe("the view", () => {
  test("names the last writer until the next one serves", async () => {
    start();
    expect(fixture.show(undefined, [A, B, C])).toEqual([]);
    fixture.isServed = false;
    expect(fixture.show(B, [A, C])).toEqual([]);
    expect(await ask(`SENTINEL master ${NAME}`)).toMatch(/port,7001,.*flags,master,.*slaves,2/);
    fixture.isServed = true;
    expect(fixture.look()).toEqual([
      "+switch-master mymaster 127.0.0.1 7001 127.0.0.1 7002",
      "+slave slave 127.0.0.1:7001 127.0.0.1 7001 @ mymaster 127.0.0.1 7002",
      "+slave slave 127.0.0.1:7003 127.0.0.1 7003 @ mymaster 127.0.0.1 7002",
    ]);
  });

  test("has a master down that loses its link, or serves nothing for some seconds", async () => {
    start();
    const master = "master mymaster 127.0.0.1 7001";
    fixture.unlinked.add(A.id);
    expect(fixture.look()).toEqual([`+sdown ${master}`]);
    expect(await ask("SENTINEL masters")).toContain("flags,s_down,master,disconnected,");
    expect(await ask("INFO")).toContain("status=sdown,");
    fixture.unlinked.clear();
    expect(fixture.look()).toEqual([`-sdown ${master}`]);
    fixture.isServed = false;
    fixture.clock.advance(3001);
    expect(fixture.look()).toEqual([`+sdown ${master}`]);
  });

  test("keeps the sentinel of a failed node, and drops one that comes back without its port", () => {
    start();
    const sentinel = `sentinel ${B.id} 127.0.0.1 26379 @ mymaster 127.0.0.1 7001`;
    fixture.sentinelPorts.set(B.id, 26_379);
    expect(fixture.look()).toEqual([`+sentinel ${sentinel}`]);
    // The end of the node's session may reach the ports before it reaches the topology.
    fixture.unlinked.add(B.id);
    fixture.sentinelPorts.clear();
    expect(fixture.look()).toContain(`+sdown ${sentinel}`);
    fixture.unlinked.clear();
    expect(fixture.show(A, [{ ...B, health: "fail" }, C])).toEqual([]);
    fixture.show(A, [B, C]);
    expect(fixture.view.refresh()!.sentinels).toEqual([]);
  });

  test("has no master while the cluster is sharded", async () => {
    start();
    fixture.topology.setMode("sharded");
    expect(fixture.look()).toEqual(["-monitor master mymaster 127.0.0.1 7001"]);
    expect(await ask(`SENTINEL get-master-addr-by-name ${NAME}`)).toBe("null");
    expect(await ask(`SENTINEL failover ${NAME}`)).toBe("-ERR No such master with that name");
    expect(await ask("SENTINEL masters")).toBe("");
    fixture.topology.setMode("plain");
    expect(fixture.look()[0]).toBe("+monitor master mymaster 127.0.0.1 7001 quorum 2");
  });

  test("does not count a learner or a failed node for CKQUORUM", async () => {
    start();
    fixture.show(A, [{ ...B, health: "fail" }, C]);
    expect(await ask(`SENTINEL ckquorum ${NAME}`)).toStartWith("OK 2 usable");
    fixture.show(A, [
      { ...B, health: "fail" },
      { ...C, health: "loading" },
    ]);
    expect(await ask(`SENTINEL ckquorum ${NAME}`)).toBe(
      "-NOQUORUM 1 usable Sentinels. Not enough available Sentinels to reach the specified quorum for this master",
    );
  });
});

describe("the port", () => {
  test("refuses in words to change what it monitors", async () => {
    start();
    for (const words of ["monitor a b 1 2", `set ${NAME} quorum 1`, `remove ${NAME}`, "reset *"])
      expect(await ask(`SENTINEL ${words}`)).toMatch(
        /^-ERR SENTINEL \w+ is not supported: .* Use /,
      );
  });

  test("answers to Valkey's names as to Redis's", async () => {
    start();
    for (const words of [`get-master-addr-by-name ${NAME}`, `master ${NAME}`, "masters"]) {
      const expected = await ask(`SENTINEL ${words}`);
      expect(expected).toContain("7001");
      const renamed = words.replace("masters", "primaries").replace(/\bmaster\b/, "primary");
      expect(await ask(`SENTINEL ${renamed}`)).toBe(expected);
    }
    expect(await ask("SENTINEL is-primary-down-by-addr a 1 1 *")).toContain("is not supported");
  });

  test("takes CLIENT SETINFO and QUIT, and does not ask for requirepass", async () => {
    start("--requirepass", "of the data");
    const replies = await askAll(fixture.port, [
      ["CLIENT", "SETINFO", "LIB-NAME", "a"],
      ["AUTH", "of the data"],
      ["QUIT"],
      ["PING"],
    ]);
    expect(replies).toEqual(["OK", expect.stringContaining("without any password"), "OK"]);
  });

  test("answers the commands after SENTINEL FAILOVER after it", async () => {
    start();
    fixture.failOver = () => Bun.sleep(20).then(() => "INPROG Failover already in progress");
    const replies = await askAll(fixture.port, [["SENTINEL", "FAILOVER", NAME], ["PING"]]);
    expect(replies).toEqual(["-INPROG Failover already in progress", "PONG"]);
  });

  test("in protected mode refuses other machines, unless it has a password of its own", () => {
    const refusalOf = (...flags: string[]): string => {
      const listen = spyOn(Bun, "listen");
      start(...flags);
      const { socket } = listen.mock.lastCall![0];
      listen.mockRestore();
      let refusal = "";
      const end = (bytes: Buffer) => {
        refusal = `${bytes}`;
      };
      const stranger = { remoteAddress: "192.0.2.1", end, setNoDelay() {}, setKeepAlive() {} };
      void socket.open!(stranger as never);
      fixture.stop();
      return refusal;
    };
    expect(refusalOf("--requirepass", "a")).toMatch(/^-DENIED .* set sentinel-password/);
    expect(refusalOf("--sentinel-password", "a")).toBe("");
    expect(refusalOf("--protected-mode", "no")).toBe("");
  });

  test.each(["maxclients", "files"])("has no more connections than %s", async (bound) => {
    start("--maxclients", bound === "maxclients" ? "1" : "9");
    if (bound === "files") fixture.files = 1;
    const first = await RawConnection.open(fixture.port);
    expect(await askValue(first, "PING")).toBe("PONG");
    const second = await RawConnection.open(fixture.port);
    expect(await nextValue(second)).toBe("-ERR max number of clients reached");
    first.close();
    await until("there is room", async () => (await ask("PING")) === "PONG");
  });

  test("bounds a request and the subscriptions of a client", async () => {
    start();
    const names = Array.from({ length: 129 }, (_, at) => `${at}`);
    expect(await ask(`SUBSCRIBE ${names.join(" ")}`)).toContain("at most 128 channels");
    expect(await ask(`PSUBSCRIBE ${"a".repeat(129)}`)).toContain("of 128 bytes each");
    const connection = await RawConnection.open(fixture.port);
    connection.send(Buffer.from("*2\r\n$4\r\nPING\r\n$65537\r\n"));
    expect(await nextValue(connection)).toBe("-ERR Protocol error: invalid bulk length");
    const endless = await RawConnection.open(fixture.port);
    endless.send(Buffer.from(`*999999\r\n${"$1\r\na\r\n".repeat(20_000)}`));
    expect(await nextValue(endless)).toBe("-ERR Protocol error: too big request");
  });

  test("runs a long pipeline over several turns", async () => {
    start();
    const looks = spyOn(fixture.view, "refresh");
    const inFirstTurn = new Promise<number>((resolve) => {
      looks.mockImplementationOnce(() => void setImmediate(() => resolve(looks.mock.calls.length)));
    });
    const connection = await RawConnection.open(fixture.port);
    connection.send(Buffer.from("ROLE\r\n".repeat(200)));
    for (let left = 200; left > 0; left--)
      expect(await nextValue(connection)).toContain("sentinel");
    expect(await inFirstTurn).toBeLessThan(100);
  });

  test("waits for a client that reads late, and answers all that it sent before its end", async () => {
    start();
    const count = 300;
    const word = "a".repeat(40_000);
    const socket = connect({ port: fixture.port, host: "127.0.0.1", allowHalfOpen: true });
    socket.pause();
    socket.end(`PING ${word}\r\n`.repeat(count));
    await Bun.sleep(300);
    let bytes = 0;
    for await (const chunk of socket) bytes += chunk.length;
    expect(bytes).toBe(count * `$${word.length}\r\n${word}\r\n`.length);
  });

  test("disconnects a subscriber that reads nothing, and keeps the others", async () => {
    start();
    const other = await RawConnection.open(fixture.port);
    await askValue(other, "SUBSCRIBE", "+switch-master");
    const silent = await silentClient(fixture.port, Buffer.from("SUBSCRIBE +slave\r\n"));
    await untilClients(2);
    const event = { channel: "+slave", message: "a".repeat(MIB) };
    for (let sent = 0; sent < 48; sent++) fixture.sentinel.publish(event);
    await untilClients(1);
    fixture.show(B, [A, C]);
    expect(await nextValue(other)).toContain("+switch-master");
    silent.terminate();
  });

  test("keeps nothing of a request that has run", async () => {
    start();
    const word = "a".repeat(30_000);
    const connections: RawConnection[] = [];
    while (connections.length < 100) connections.push(await RawConnection.open(fixture.port));
    const heapBytes = (): number => {
      Bun.gc(true);
      return heapStats().heapSize;
    };
    const before = heapBytes();
    for (const connection of connections) await askValue(connection, "INFO", word, word);
    expect(heapBytes() - before).toBeLessThan(2 * MIB);
    await untilClients(connections.length);
  });

  test("bounds the unfinished requests of all clients together", async () => {
    start();
    const unfinished = Buffer.from(`*3\r\n${`$60000\r\n${"a".repeat(60_000)}\r\n`.repeat(2)}`);
    const connections: RawConnection[] = [];
    while (connections.length < 160) connections.push(await RawConnection.open(fixture.port));
    for (const connection of connections) connection.send(unfinished);
    await until("some are closed", async () =>
      (await Promise.all(connections.map((each) => each.closes(0)))).includes(true),
    );
    expect(await ask("PING")).toBe("PONG");
  });
});

test("with sentinel-tls the port serves only clients with a good certificate, and counts their handshakes", async () => {
  const { authority, server, client, foreign } = testCertificates();
  const as = ({ cert, key }: TestCertificate) => ({ ca: authority.cert, cert, key });
  start("--sentinel-tls", "yes", ...serverFlags(server));
  fixture.files = 1;
  const untilFiles = (count: number) =>
    until(`${count} files`, async () => fixture.files === count);
  expect(await ask("PING")).toBe("undefined");
  expect((await visit(fixture.port, as(foreign))).reply).toBe("");
  await untilFiles(1);
  const silent = await RawConnection.open(fixture.port);
  await untilFiles(0);
  expect((await visit(fixture.port, as(client))).reply).toContain("max number of clients");
  silent.close();
  await untilFiles(1);
  expect((await visit(fixture.port, as(client))).reply).toBe("+PONG\r\n");
  await untilFiles(1);
});

test("with sentinel-tls protected mode refuses other machines, also with a good certificate", async () => {
  const { authority, server, client } = testCertificates();
  seeingStrangers(() => start("--sentinel-tls", "yes", ...serverFlags(server)));
  const shown = { ca: authority.cert, cert: client.cert, key: client.key };
  expect((await visit(fixture.port, shown)).reply).toStartWith("-DENIED");
});
