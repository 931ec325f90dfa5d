import { expect, test } from "bun:test";
import { TlsSetup } from "../../../src/app/node/tls-setup.ts";
import { createLogger } from "../../../src/base/logger.ts";
import type { Host } from "../../../src/base/process/host.ts";
import type { Topology } from "../../../src/cluster/topology.ts";
import { Config } from "../../../src/config/config.ts";
import { ClientRegistry } from "../../../src/execution/clients/client-registry.ts";
import { ConnectionAdmission, MAX_CLIENTS_REPLY } from "../../../src/server/ports/admission.ts";
import { Listeners, type ListenersOptions } from "../../../src/server/ports/listeners.ts";
import { serverFlags, testCertificates } from "../../support/certificates.ts";
import { freePort } from "../../support/ports.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { seeingStrangers, visit } from "../../support/tls-visit.ts";

test("connections of another port take from the files for clients", () => {
  const admission = new ConnectionAdmission({
    config: Config.load({ argv: [], environment: {} }),
    host: { openFilesMax: 4 } as Host,
    clients: new ClientRegistry(),
    users: { isProtected: true, isUnconfirmed: false },
    logger: createLogger({ level: "nothing", file: "" }),
  });
  expect([admission.takeFile(), admission.takeFile(), admission.takeFile()]).toEqual([
    true,
    true,
    false,
  ]);
  expect(admission.refusalOf("127.0.0.1")).toBe(MAX_CLIENTS_REPLY);
  admission.returnFile();
  expect(admission.refusalOf("127.0.0.1")).toBeUndefined();
});

test.each([
  [25, 3072],
  [300, 1974],
])("a cluster of %d nodes leaves %d of 4,096 files to clients", (nodeCount, left) => {
  const admission = new ConnectionAdmission({
    config: Config.load({ argv: [], environment: {} }),
    host: { openFilesMax: 4096 } as Host,
    clients: new ClientRegistry(),
    users: { isProtected: true, isUnconfirmed: false },
    logger: createLogger({ level: "nothing", file: "" }),
    cluster: { topology: { isLost: false, value: { nodeCount } as Topology } },
  });
  let taken = 0;
  while (admission.takeFile()) taken++;
  expect(taken).toBe(left);
});

test("protected mode refuses other machines on tls-port, also with a good certificate", async () => {
  const { authority, server, client } = testCertificates();
  const port = freePort();
  const argv = ["--bind", "127.0.0.1", "--port", "0", "--tls-port", `${port}`];
  const parts = {
    config: Config.load({ argv: [...argv, ...serverFlags(server)], environment: {} }),
    clock: new SimulatedClock(Date.now()),
    logger: createLogger({ level: "nothing", file: "" }),
  };
  const admission = new ConnectionAdmission({
    ...parts,
    host: { openFilesMax: 100_000 } as Host,
    clients: new ClientRegistry(),
    users: { isProtected: true, isUnconfirmed: false },
  });
  const statistics = { connections: 0, rejectedConnections: 0 };
  const tls = TlsSetup.open(parts)!.credentials;
  const listeners = new Listeners({ ...parts, tls, admission, statistics } as ListenersOptions);
  seeingStrangers(() => listeners.listen(() => expect.unreachable("it gets no session")));
  const { reply } = await visit(port, { ca: authority.cert, cert: client.cert, key: client.key });
  listeners.stop();
  expect(reply).toStartWith("-DENIED dkv is running in protected mode");
  expect(statistics.rejectedConnections).toBe(1);
});
