/** RenewedListener when its port cannot be opened again. */
import { expect, mock, test } from "bun:test";
import { RenewedListener } from "../../../src/base/net/tls-listening.ts";
import { RecordingLogger } from "../../cluster/transport/transport-support.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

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
