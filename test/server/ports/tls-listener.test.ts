/** Which connections a TLS port hands over. The sockets are real, and the clock is simulated. */
import { afterEach, describe, expect, spyOn, test } from "bun:test";
import { TlsSetup } from "../../../src/app/node/tls-setup.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { Config } from "../../../src/config/config.ts";
import {
  HANDSHAKE_MS_MAX,
  PLACELESS_MAX,
  TlsListener,
} from "../../../src/server/ports/tls-listener.ts";
import {
  LOCAL_NAMES,
  serverFlags,
  TestAuthority,
  type TestCertificate,
  testCertificates,
} from "../../support/certificates.ts";
import { until } from "../../support/dkv-cluster.ts";
import { freePort } from "../../support/ports.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { visit } from "../../support/tls-visit.ts";

const { authority, foreignAuthority, server, client, foreign, expired } = testCertificates();
const VERSIONS = ["TLSv1.2", "TLSv1.3"] as const;

const as = (shown?: Pick<TestCertificate, "cert" | "key">) => ({
  ca: authority.cert,
  ...(shown && { cert: shown.cert, key: shown.key }),
});

let listener: TlsListener;
afterEach(() => listener.stop());

/** A connection that was handed over answers each chunk with the verified names of its certificate. */
function listen(...flags: string[]) {
  const port = freePort();
  const argv = ["--bind", "127.0.0.1", "--tls-port", `${port}`, ...serverFlags(server), ...flags];
  const config = Config.load({ argv, environment: {} });
  const clock = new SimulatedClock(Date.now());
  const logger = createLogger({ level: "nothing", file: "" });
  const state = { places: 0, handedOver: 0, log: [] as string[] };
  logger.warn = ({ skipped }, message) => state.log.push(`${message} (${skipped})`);
  logger.error = (_fields, message) => state.log.push(message);
  const { credentials } = TlsSetup.open({ config, clock, logger })!;
  listener = new TlsListener({
    ...{ config, clock, logger, credentials, port, directives: "tls-port" },
    takePlace: () => state.places < config.get("maxclients") && ++state.places > 0,
    returnPlace: () => state.places--,
    onSecure: (socket) => {
      state.handedOver++;
      const reply = Buffer.from(
        `+${[...socket.verifiedNames("CN"), ...socket.verifiedNames("URI")].join(" ")}\r\n`,
      );
      return {
        onData: () => socket.write(reply, 0, reply.length) < 0,
        onDrain: () => undefined,
        onEnd: () => socket.end(),
        onClose: () => undefined,
      };
    },
  });
  const logged = (text: string) =>
    until(
      text,
      async () => state.log.some((line) => line.includes(text)),
      () => state.log.join("\n"),
    );
  return { port, config, clock, state, logged };
}

describe.each([...VERSIONS])("with %s", (maxVersion) => {
  const [REFUSED, NAMELESS, APP] = ["", "+\r\n", "+app\r\n"];
  test.each([
    ["yes", [APP, REFUSED, REFUSED, REFUSED]],
    ["optional", [APP, NAMELESS, REFUSED, REFUSED]],
    ["no", [NAMELESS, NAMELESS, NAMELESS, NAMELESS]],
  ])(
    "tls-auth-clients %s decides on a good, missing, foreign and expired certificate, resumed too",
    async (setting, replies) => {
      const { port, state } = listen("--tls-auth-clients", setting);
      for (const [at, shown] of [client, undefined, foreign, expired].entries()) {
        const first = await visit(port, { ...as(shown), maxVersion });
        const again = await visit(port, {
          ...as(shown),
          maxVersion,
          ...(first.session && { session: first.session }),
        });
        expect([at, first.reply, again.reply]).toEqual([at, replies[at]!, replies[at]!]);
        if (first.reply !== REFUSED) expect(again.isResumed).toBe(true);
      }
      expect(state.handedOver).toBe(2 * replies.filter((reply) => reply !== REFUSED).length);
      await until("all places are back", async () => state.places === 0);
    },
  );

  test("a session is not resumed beyond the end of its certificate", async () => {
    const { port, clock, logged } = listen("--tls-auto-reload-interval", "0");
    const shortLived = authority.issue("app", { endMs: Date.now() + 600_000 });
    const { session } = await visit(port, { ...as(shortLived), maxVersion });
    clock.advance(601_000);
    expect(await visit(port, { ...as(), maxVersion, session })).toMatchObject({ reply: "" });
    await logged("its certificate has expired");
  });

  test("a session is not resumed after its authority was removed", async () => {
    const { port, config } = listen();
    const { session } = await visit(port, { ...as(client), maxVersion });
    expect(config.set([["tls-ca-cert-file", foreignAuthority.certFile]])).toBeUndefined();
    expect((await visit(port, { ...as(client), maxVersion, session })).reply).toBe("");
    expect((await visit(port, { ...as(foreign), maxVersion })).reply).toBe(APP);
  });

  test("tls-protocols refuses the other version", async () => {
    const { port } = listen("--tls-protocols", maxVersion);
    for (const version of VERSIONS) {
      const { reply } = await visit(port, {
        ...as(client),
        minVersion: version,
        maxVersion: version,
      });
      expect(reply).toBe(version === maxVersion ? APP : REFUSED);
    }
  });
});

test("tls-ciphers refuses other ciphers", async () => {
  const [allowed, other] = ["ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-ECDSA-AES128-GCM-SHA256"];
  const { port, logged } = listen("--tls-ciphers", allowed);
  const ask = async (ciphers: string) =>
    (await visit(port, { ...as(client), maxVersion: "TLSv1.2", ciphers })).reply;
  expect([await ask(allowed), await ask(other)]).toEqual(["+app\r\n", ""]);
  await logged("no cipher of tls-ciphers");
});

test("a certificate of an intermediate is good, and its URIs are read whole", async () => {
  const { port } = listen();
  const intermediate = new TestAuthority("intermediate", {}, authority);
  const { cert, key } = intermediate.issue("app", {
    names: ["a.example", "urn:a, URI:urn:b", "spiffe://x/y"],
  });
  const { reply } = await visit(port, as({ cert: cert + intermediate.cert, key }));
  expect(reply).toBe("+app urn:a, URI:urn:b spiffe://x/y\r\n");
});

test("a listener that cannot listen with a new certificate tries again, and logs that once", async () => {
  const { port, config, clock, state } = listen();
  const served = await RawConnection.open(port, as(client));
  expect(await askValue(served, "PING")).toBe("app");
  const next = authority.issue("server", { names: LOCAL_NAMES });
  const refusal = spyOn(Bun, "listen").mockImplementation(() => {
    throw new Error("too many open files");
  });
  try {
    config.set([
      ["tls-cert-file", next.certFile],
      ["tls-key-file", next.keyFile],
    ]);
    clock.advance(1000);
    clock.advance(1000);
    expect(refusal).toHaveBeenCalledTimes(3);
  } finally {
    refusal.mockRestore();
  }
  expect(state.log).toEqual([expect.stringContaining("this is tried again")]);
  expect(await askValue(served, "PING")).toBe("app");
  clock.advance(1000);
  expect((await visit(port, as(client))).serial).toBe(next.serial);
  served.close();
});

test("the log names each reason once a minute", async () => {
  const { port, clock, state, logged } = listen();
  for (const shown of [foreign, foreign, foreign, expired, undefined]) await visit(port, as(shown));
  expect(await askValue(await RawConnection.open(port), "PING")).toBe("(closed)");
  await logged("does not speak TLS");
  clock.advance(60_000);
  await visit(port, as(foreign));
  await logged("(2)");
  expect(state.log).toEqual([
    expect.stringMatching(/not signed by an authority .* \(0\)/),
    expect.stringContaining("has expired"),
    expect.stringContaining("has no certificate"),
    expect.stringContaining("does not speak TLS"),
    expect.stringMatching(/not signed by an authority .* \(2\)/),
  ]);
});

test("a client that never finishes its handshake holds a place for ten seconds", async () => {
  const { port, clock, state, logged } = listen();
  const served = await RawConnection.open(port, as(client));
  expect(await askValue(served, "PING")).toBe("app");
  const [silent, slow] = [await RawConnection.open(port), await RawConnection.open(port)];
  slow.send(Buffer.from([0x16, 3, 1, 2, 0, 1]));
  await until("both have a place", async () => state.places === 2);
  clock.advance(HANDSHAKE_MS_MAX - 1);
  expect(state.places).toBe(2);
  clock.advance(1);
  expect(state.places).toBe(0);
  expect([await silent.reply(), await slow.reply()]).toEqual([undefined, undefined]);
  await logged("has not finished its handshake in 10 s");
  expect(await askValue(served, "PING")).toBe("app");
  served.close();
});

test("only a few handshakes wait without a place", async () => {
  const { port, clock, logged } = listen("--maxclients", "1");
  for (let i = 0; i < 1 + PLACELESS_MAX; i++) await RawConnection.open(port);
  expect((await visit(port, as(client))).reply).toBe("");
  await logged("have reached maxclients");
  clock.advance(HANDSHAKE_MS_MAX);
  expect((await visit(port, as(client))).reply).toBe("+app\r\n");
});
