/**
 * `main.ts --script FILE`: runs FILE with `bash -e` as the operator, beside the empty machines db1, db2 and db3.
 * The working directory has dist/dkv.deb, and the PATH has dkv, ssh and `lab`. `$TLS` is `--tls` or empty.
 *
 *     lab boot HOST…           also db4 to db6, and stage1 to stage3
 *     lab kill HOST…           as a power cut does
 *     lab erase HOST…          kills, and empties the disk
 *     lab replace HOST…        erases and boots
 *     lab cut-ssh HOST…        closes the sessions, and refuses new ones
 *     lab silence-ssh HOST…    loses the packets
 *     lab mend-ssh HOST…       ends both
 *     lab sudo-password HOST…  from now on sudo asks for $SUDO_PASSWORD
 *     lab run HOST COMMAND     as root, without SSH
 *     lab load [HOST…]         starts the clients of load.ts for ./dkv-cluster, or moves them to other hosts
 *     lab reread               the clients take the folder's password and CA again
 *     lab check [HOST…]        writes are acknowledged, and these nodes have all of them
 *     lab calm                 no command or login has failed since the last `calm` or `failures`
 *     lab failures             prints and forgets them
 *     lab stop                 stops the clients
 *     lab give-up HOST         forgets the writes that this node lacks
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import * as fs from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { Load } from "./load.ts";
import { HOSTS, type Machines, SUDO_PASSWORD } from "./machines.ts";
import type { Operator } from "./operator.ts";

/** Sends its words, each ended by a zero byte, and then an empty one. The reply is an exit status and a text. */
const client = (port: number) => `#!/bin/bash
exec 3<>/dev/tcp/127.0.0.1/${port}
printf '%s\\0' "$@" '' >&3
read -r status <&3
cat <&3
exit "\${status:-1}"
`;

type LabCommand = (words: string[]) => unknown;

function labCommands(machines: Machines, operator: Operator): Record<string, LabCommand> {
  let started: Load | undefined;
  const load = () => started ?? assert.fail("run `lab load` first");
  const onEach = (act: (host: string) => Promise<void>) => (hosts: string[]) =>
    Promise.all(hosts.map(act));
  return {
    boot: (hosts) => machines.boot(hosts),
    kill: (hosts) => machines.kill(hosts),
    erase: (hosts) => machines.erase(hosts),
    replace: (hosts) => machines.replace(hosts),
    "cut-ssh": onEach((host) => machines.cutSsh(host)),
    "silence-ssh": onEach((host) => machines.silenceSsh(host)),
    "mend-ssh": onEach((host) => machines.mendSsh(host)),
    "sudo-password": onEach((host) => machines.requireSudoPassword(host)),
    run: ([host, ...words]) => machines.run(host!, words.join(" ")),
    async load(hosts) {
      started ??= new Load(operator.settings, HOSTS);
      await started.stop();
      if (hosts.length > 0) started.hosts = hosts;
      await started.reread();
      started.start();
      await started.expectProgress();
    },
    reread: () => load().reread(),
    async check(hosts) {
      await load().expectProgress();
      await load().expectAllWrites(hosts.length > 0 ? hosts : undefined);
      return `none of ${load().acknowledged.size} acknowledged writes is lost\n`;
    },
    calm: () => assert.deepEqual(load().takeFailures(), []),
    failures: () => [...load().takeFailures(), ""].join("\n"),
    stop: () => load().stop(),
    async "give-up"([host]) {
      const missing = await load().missingAt(host!);
      for (const each of missing) load().acknowledged.delete(each);
      return `${missing.size} writes are given up\n`;
    },
  };
}

export async function runScript(
  file: string,
  machines: Machines,
  operator: Operator,
): Promise<void> {
  const commands = labCommands(machines, operator);
  const answer = async ([name = "", ...words]: string[]) => {
    assert(Object.hasOwn(commands, name), `expected one of: ${Object.keys(commands).join(" ")}`);
    const result = await commands[name]!(words);
    return `0\n${typeof result === "string" ? result : ""}`;
  };
  const server = createServer((socket) => {
    let text = "";
    socket.on("error", () => undefined);
    socket.on("data", async (bytes) => {
      text += bytes;
      if (!text.endsWith("\0\0")) return;
      const words = text.split("\0").slice(0, -2);
      socket.end(await answer(words).catch((error) => `1\nlab ${words[0]}: ${error}\n`));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  fs.writeFileSync(join(operator.programs, "lab"), client(port), { mode: 0o755 });
  await machines.boot(HOSTS);
  const shell = Bun.spawn(["bash", "-e", file], {
    cwd: operator.folder,
    env: { ...operator.environment, SUDO_PASSWORD, TLS: operator.hasTls ? "--tls" : "" },
    stdio: ["ignore", "inherit", "inherit"],
  });
  assert.equal(await shell.exited, 0, "the script has failed");
}
