/**
 * The steps of the chart's pods that templates cannot do. Bun runs this file in dkv's image.
 *
 *     write-zone <label>      init container: the label of the pod's machine becomes `availability-zone`
 *     write-users             init container: users.json and the passwords become the ACL file
 *     apply-users [name …]    after an upgrade: a cluster gets the users of users.json, and loses the named ones
 */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";

const API_MS_MAX = 20_000;

const read = (path) => readFileSync(path, "utf8");

async function writeZone(label) {
  const { NODE_NAME, KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  const server = host.includes(":") ? `[${host}]` : host;
  const response = await fetch(`https://${server}:${port}/api/v1/nodes/${NODE_NAME}`, {
    headers: { authorization: `Bearer ${read("/run/secrets/api/token")}` },
    tls: { ca: read("/run/secrets/api/ca.crt") },
    signal: AbortSignal.timeout(API_MS_MAX),
  });
  if (!response.ok)
    throw new Error(`the API server answers ${response.status} for the Node ${NODE_NAME}`);
  const zone = (await response.json()).metadata.labels?.[label] ?? "";
  writeFileSync("/run/dkv/zone.conf", zone === "" ? "" : `availability-zone ${zone}\n`);
  process.stdout.write(
    zone === "" ? `${NODE_NAME} has no label ${label}: no zone\n` : `zone ${zone}\n`,
  );
}

/** Returns each user's name and rules, with the hash of its password. */
function users() {
  return JSON.parse(read("/etc/dkv/users.json")).map(({ name, rules }) => {
    const password = read(`/run/secrets/users/${name}`).replace(/\r?\n$/, "");
    if (password === "") throw new Error(`the password of the user ${name} is empty`);
    const hash = createHash("sha256").update(password).digest("hex");
    return { name, rules: `on #${hash} ${rules.trim()}` };
  });
}

function writeUsers() {
  const lines = users().map(({ name, rules }) => `user ${name} ${rules}\n`);
  writeFileSync("/run/dkv/users.acl", lines.join(""));
}

function applyUsers(...removed) {
  const commands = [
    ...users().map(({ name, rules }) => ["SETUSER", name, "reset", ...rules.split(/ +/)]),
    ...removed.map((name) => ["DELUSER", name]),
  ];
  for (const words of commands) {
    // The list of processes must not show the hash of a password.
    const input = `ACL ${words.map((word) => JSON.stringify(word)).join(" ")}\n`;
    const { status } = spawnSync("dkv", ["cli"], { input, stdio: ["pipe", "inherit", "inherit"] });
    if (status !== 0) throw new Error(`ACL ${words[0]} ${words[1]} has failed`);
  }
}

const STEPS = {
  "write-zone": [writeZone, "Let the pod reach the API server, or set zones.source=none."],
  "write-users": [writeUsers, "Correct the user's Secret."],
  "apply-users": [
    applyUsers,
    "Correct auth.users if the reply above names a rule, and upgrade again.",
  ],
};

const [name, ...words] = process.argv.slice(2);
const [step, advice] = STEPS[name];
try {
  await step(...words);
} catch (error) {
  process.stderr.write(`${name}: ${error.message}. ${advice}\n`);
  process.exit(1);
}
