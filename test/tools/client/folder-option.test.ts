import { afterAll, expect, test } from "bun:test";
import { Command } from "commander";
import { addConnectionOptions } from "../../../src/tools/client/connection-options.ts";
import { Bench, HOSTS, removeBenches } from "../apply/bench.ts";

afterAll(removeBenches);

function flagsOf(...words: string[]) {
  const command = addConnectionOptions(new Command()).action(() => undefined);
  return command.parse(words, { from: "user" }).opts();
}

test("--folder gives hosts, port, password and CA, where no other option does", () => {
  const bench = Bench.afterInit({ tls: true });
  const folder = ["--folder", bench.path];
  bench.edit("password", () => "\ufeffit's $ecret\r\n");
  bench.set("tls-port", "7000");
  const login = { password: "it's $ecret", tls: true, cacert: `${bench.path}/ca.pem` };
  expect(flagsOf(...folder)).toMatchObject({ host: HOSTS, port: [7000], ...login });
  expect(flagsOf("-h", "db2", ...folder)).toMatchObject({ host: ["db2"], port: [7000], ...login });
  expect(flagsOf(...folder, "--user", "app")["password"]).toBeUndefined();
  expect(() => flagsOf("--folder", `${bench.path}/db1`)).toThrow("no folders of machines");
});
