/** `npm run test:helm -- [<folder>…]`: runs test/helm/*.long.ts in a network of their own, which has only loopback. */
import { existsSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { previousCheckout } from "./previous-release.mjs";
import {
  findBun,
  installMoto,
  installNeeds,
  installPackages,
  replaceBy,
  say,
} from "./toolchain.mjs";

const KUBERNETES = ["kubectl", "kube-apiserver", "kube-controller-manager", "kube-scheduler"];
const PROGRAMS = ["helm", ...KUBERNETES, "etcd", "prometheus", "bwrap"];
const FILES = ["chart", "pods"];

const USAGE = `Usage: npm run test:helm -- [<folder>…] [--only chart|pods] [-t <pattern>]

Tests the Helm chart against a real API server, and runs its pods as processes. It needs Linux with user namespaces, and
these programs in one of the folders or on the PATH: ${PROGRAMS.join(", ")}.
conda-forge has them:

    micromamba create -y -p /tmp/kubernetes -c conda-forge kubernetes-helm kubernetes-client kubernetes-server etcd prometheus bubblewrap
    npm run test:helm -- /tmp/kubernetes/bin

  --only <name>   runs only test/helm/<name>.long.ts
  -t <pattern>    runs only the tests with such a name`;

function refuse(problem) {
  say(`${problem}\n\n${USAGE}`);
  process.exit(2);
}

function readArguments() {
  const options = {
    only: { type: "string" },
    name: { type: "string", short: "t" },
    help: { type: "boolean" },
  };
  try {
    return parseArgs({ options, allowPositionals: true });
  } catch (error) {
    return refuse(error.message);
  }
}

const { values, positionals } = readArguments();
if (values.help) {
  say(USAGE);
  process.exit(0);
}
if (values.only !== undefined && !FILES.includes(values.only))
  refuse(`--only takes ${FILES.join(" or ")}.`);
const from = process.env.INIT_CWD ?? process.cwd();
const folders = [
  ...positionals.map((folder) => resolve(from, folder)),
  ...process.env.PATH.split(delimiter),
];
const find = (name) => folders.map((folder) => join(folder, name)).find(existsSync);
const missing = PROGRAMS.filter((name) => find(name) === undefined);
if (missing.length > 0) refuse(`Not found: ${missing.join(", ")}.`);

installPackages({ dev: true });
installNeeds("test");
installMoto();
previousCheckout();
process.env.PATH = folders.join(delimiter);
// The pods keep their usual ports, and no process outlasts the run.
const apart = ["--unshare-net", "--unshare-pid", "--die-with-parent"];
replaceBy(find("bwrap"), [
  ...[...apart, "--dev-bind", "/", "/", "--proc", "/proc"],
  ...[findBun(), "test", "--timeout=900000"],
  ...(values.name === undefined ? [] : ["-t", values.name]),
  ...(values.only === undefined ? FILES : [values.only]).map(
    (name) => `./test/helm/${name}.long.ts`,
  ),
]);
