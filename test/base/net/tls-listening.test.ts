import { afterAll, expect, mock, test } from "bun:test";
import { connect } from "node:tls";
import { type OpenSocket, RenewedListener } from "../../../src/base/net/tls-listening.ts";
import { RecordingLogger } from "../../cluster/transport/transport-support.ts";
import { removeCertificates, testCertificates } from "../../support/certificates.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

afterAll(removeCertificates);

test("RenewedListener serves the connections that wait in the queue with the new certificate", async () => {
  const { authority, server, client } = testCertificates();
  const parts = { clock: new SimulatedClock(0), logger: new RecordingLogger() };
  const onChange = mock((_renew: () => void) => () => undefined);
  let { cert, key } = server;
  const place = { hostname: "127.0.0.1", port: 0 };
  const listen = (open?: OpenSocket) =>
    Bun.listen({
      ...((open ?? place) as typeof place),
      tls: { cert, key },
      socket: { data: () => undefined },
    });
  const listener = new RenewedListener({ ...parts, credentials: { onChange } }, listen);
  const serialSeen = () =>
    new Promise((resolve, reject) => {
      const options = { ca: authority.cert, checkServerIdentity: () => undefined };
      const socket = connect(listener.port!, place.hostname, options, () => {
        resolve(socket.getPeerCertificate().serialNumber);
        socket.destroy();
      }).on("error", reject);
    });
  for (const next of [client, server, client]) {
    const seen = serialSeen();
    // The kernel has the connection after this tick, and the listener gets it only in the next turn.
    await new Promise((resolve) => process.nextTick(resolve));
    ({ cert, key } = next);
    onChange.mock.calls[0]![0]();
    expect(await seen).toBe(next.serial);
  }
  listener.stop(true);
  await expect(serialSeen()).rejects.toThrow("ECONNREFUSED");
});

test("RenewedListener logs a taken port once, and tries every second until it listens or stops", () => {
  const clock = new SimulatedClock(0);
  const logger = new RecordingLogger();
  const onChange = mock((_renew: () => void) => () => undefined);
  let isTaken = false;
  const listen = mock(() => {
    if (isTaken) throw new Error("the port is in use");
    return { port: 1, stop: () => undefined };
  });
  const listener = new RenewedListener({ credentials: { onChange }, clock, logger }, listen);
  const [renew] = onChange.mock.calls[0]!;

  isTaken = true;
  renew();
  clock.advance(1000);
  expect(listen).toHaveBeenCalledTimes(3);
  isTaken = false;
  clock.advance(5000);
  expect(listen).toHaveBeenCalledTimes(4);
  expect(logger.lines).toHaveLength(1);

  isTaken = true;
  renew();
  listener.stop(false);
  clock.advance(5000);
  expect(listen).toHaveBeenCalledTimes(5);
});
