/** Texts for people, made from the directive table: --help and docs/configuration.md. */
import { type Directive, SECTIONS } from "./directive.ts";
import { DIRECTIVE_NAMES, DIRECTIVES, type DirectiveName } from "./directives.ts";
import { HARMLESS_BY_REASON, LACKING } from "./ignored-directives.ts";
import { REDIS_ALIASES, REDIS_DIRECTIVES, UNSUPPORTED } from "./redis-directives.ts";
import { SCOPES } from "./shared-directives.ts";

const WIDTH = 96;
const INDENT = "      ";

/** The commands of `dkv cluster` by purpose, for `dkv --help` and `dkv cluster --help`. */
export const CLUSTER_COMMANDS = [
  { purpose: "show a cluster", names: ["status", "nodes", "slots", "check", "watch"] },
  { purpose: "change it", names: ["failover", "stop", "forget", "mode", "finalize"] },
  { purpose: "move its slots", names: ["move", "rebalance", "drain", "moves", "abort"] },
  { purpose: "repair it", names: ["recover", "mend"] },
  { purpose: "manage its machines", names: ["init", "install", "apply", "rotate"] },
] as const;

type Named = readonly [name: DirectiveName, directive: Directive<unknown>];

function inSection(section: string): Named[] {
  return DIRECTIVE_NAMES.map((name): Named => [name, DIRECTIVES[name]]).filter(
    ([, directive]) => directive.section === section,
  );
}

function wrap(text: string, indent: string): string {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && indent.length + line.length + 1 + word.length > WIDTH) {
      lines.push(line);
      line = word;
    } else {
      line = line === "" ? word : `${line} ${word}`;
    }
  }
  lines.push(line);
  return lines.map((part) => indent + part).join("\n");
}

function notes(directive: Directive<unknown>): string {
  const shown = directive.default === "" ? "none" : directive.default;
  return `${directive.kind.label}; default: ${shown}${directive.isImmutable ? "; fixed at start" : ""}`;
}

function optionHelp([name, directive]: Named): string {
  return `  --${name}\n${wrap(directive.help, INDENT)}\n${wrap(`(${notes(directive)})`, INDENT)}`;
}

/** What `--help` prints. `command` is how the program was started. */
export function helpText(command: string): string {
  const sections = Object.entries(SECTIONS).map(
    ([section, title]) => `${title}:\n${inSection(section).map(optionHelp).join("\n")}`,
  );
  const cluster = CLUSTER_COMMANDS.map(
    ({ purpose, names }) => `to ${purpose}: ${names.join(", ")}`,
  );
  return `dkv: a disk-backed key-value store that speaks the Redis protocol.

Usage: ${command} [server] [file | -] [--name value ...] [--name=value ...]
       ${command} <command> [arguments]
       ${command} --help | --version

  file   configuration in redis.conf's syntax; \`-\` reads it from standard input.
  --name any directive of that file; some take several values: --bind 127.0.0.1 ::1
         Sizes: 1k = 1000, 1kb = 1024, and m, mb, g, gb.

Commands, each with its own --help:
  server      the server, as without a command; also called redis-server and valkey-server
  gateway     a node without data, beside an application: its connections outlast failovers
  cli         a client for terminals and scripts: ${command} cli -p 7000 GET key
  cluster     ${cluster.join("\n              ")}
  bench       a quick measure of throughput and latency
  import      copies the files of Redis or Valkey, or a running server, into a running dkv
  export      writes a stopped server, a cluster or a backup as a file that Redis and Valkey load
  restore     fills an empty data directory with any moment of a backup
  verify      compares the data of two running servers or clusters: Redis, Valkey or dkv
  backup      list, verify, prune, rekey: looks after the repository of backup-to
  check       reads every byte of a data directory and reports, changing nothing
  repair      cuts the log at a frame that no start can replay; says first what that gives up
  users       reset: lets an operator back in when no user can log in
  playground  a cluster in this process, to try things out

Environment:
  DKV_<NAME>       the same directives, dashes as underscores: DKV_PORT=7000, DKV_MIN_FREE_DISK=1gb
  DKV_<NAME>_FILE  for secrets: a file with the value: DKV_REQUIREPASS_FILE=/run/secrets/password
  REDIS_PASSWORD and the other variables of the images of Redis and Valkey: see --image-variables
  The file is read first, then the environment, then the options; the last value counts.

Examples:
  ${command} --port 7000 --dir /var/lib/dkv
  ${command} /etc/dkv.conf --loglevel debug
  echo 'maxmemory 2gb' | ${command} - --bind 127.0.0.1
  ${command} cluster status -p 7000
  ${command} cluster move 0-99 --to 127.0.0.1:7003 -p 7000 --dry-run

${sections.join("\n\n")}

Redis's other directives are accepted without effect; docs/configuration.md lists them.
`;
}

const escapeCell = (text: string) => text.replaceAll("|", "\\|");

function tableRow([name, directive]: Named): string {
  const shown = directive.default === "" ? "" : `\`${directive.default}\``;
  const { isShared } = SCOPES[name];
  const change = directive.isImmutable ? "no" : `yes${isShared ? ", shared" : ""}`;
  const cells = [`\`${name}\``, directive.kind.label, shown, change, directive.help].map(
    escapeCell,
  );
  return `| ${cells.join(" | ")} |`;
}

const codeList = (names: Iterable<string>) => [...names].map((name) => `\`${name}\``).join(", ");

/** A line for each reason why CONFIG SET changes a directive at one node only. */
function oneNodeLines(): string[] {
  const names = DIRECTIVE_NAMES.filter(
    (name) => !SCOPES[name].isShared && !DIRECTIVES[name].isImmutable,
  );
  return [...Map.groupBy(names, (name) => SCOPES[name].reason)].map(
    ([reason, group]) => `- ${codeList(group)}: ${reason}.`,
  );
}

/** The whole of docs/configuration.md. */
export function configurationPage(): string {
  const sections = Object.entries(SECTIONS).map(
    ([section, title]) =>
      `## ${title}\n\n| directive | value | default | CONFIG SET | |\n| --- | --- | --- | --- | --- |\n${inSection(section).map(tableRow).join("\n")}\n`,
  );
  const unsupported = [...UNSUPPORTED].map(([name, reason]) => `- \`${name}\`: ${reason}.`);
  const harmless = [...HARMLESS_BY_REASON].map(
    ([reason, names]) => `- ${codeList(names)}: ${reason}.`,
  );
  const lacking = [...LACKING].map(
    ([name, { only, advice }]) =>
      `| \`${name}\` | ${only === undefined ? "none" : `\`${only || '""'}\``} | ${advice} |`,
  );
  const aliases = [...REDIS_ALIASES.keys()];
  const ignoredAliases = aliases.filter((alias) => REDIS_DIRECTIVES.has(REDIS_ALIASES.get(alias)!));
  const effectiveAliases = aliases.filter((alias) => !ignoredAliases.includes(alias));
  return `# Configuration

<!-- Generated from src/config/directives.ts by \`npm run docs\`. -->

Directives come from a file in redis.conf's syntax (first argument; \`-\` for standard input), from the environment
and from the command line, in this order; the last value counts.

    npm start -- /etc/dkv.conf --port 7000 --bind 127.0.0.1 ::1
    DKV_PORT=7000 DKV_REQUIREPASS_FILE=/run/secrets/password npm start

- **File**: one directive per line, \`#\` starts a comment line, values with spaces are quoted: \`"…"\` with the escapes
  \`\\n \\r \\t \\b \\a \\xHH \\" \\\\\`, or \`'…'\` with \`\\'\` only. \`include other.conf\` is relative to the file that has it and may
  contain \`*\` and \`?\`. Files are UTF-8, or UTF-16 with a byte order mark, with any line ends. A value in another encoding is an error.
- **Environment**: \`DKV_\` and the name in capitals, dashes as underscores. A secret may also come from the file that
  \`DKV_<NAME>_FILE\` names; line breaks at its end are dropped.
- **An empty variable** counts as unset. But it ends the start if it would leave out a password, \`aclfile\`, \`zookeeper-auth\` or \`backup-key-file\`,
  and so does an empty file of a password. \`ALLOW_EMPTY_PASSWORD=yes\` allows an empty password.
- **Variables of other images**, such as \`REDIS_PASSWORD\`, [apply in dkv's image](docker.md#in-place-of-rediss-image).
- **Command line**: \`--name value …\`, \`--name=value\`, or one argument \`"--name value"\`, as manifests often have it. The second
  form takes values that begin with \`--\`. \`--include file\` reads a file at that place; its path starts at the working directory.
- **Relative paths** of \`aclfile\` and the \`tls-\` files start at \`dir\` if that is given, as in Redis.
  All other paths start at the working directory, also \`logfile\`, \`pidfile\` and \`unixsocket\`.
- **Sizes**: \`1k\` is 1000 bytes, \`1kb\` 1024; likewise \`m\`, \`mb\`, \`g\`, \`gb\`.
- \`rename-command\` [disables or renames a command](security.md#disabling-and-renaming-commands).
- \`user NAME RULE …\` [defines a user](users.md#where-users-are-kept).
- An unknown directive ends the start, also in a variable. \`DKV_URL\`, \`DKV_URI\`, \`DKV_HOST\`, \`DKV_VERSION\` and \`DKV_IMAGE\` are free for your own use.
- An error names the file and line, the flag or the variable. It shows values as \`***\`, since any of them may be a misplaced password.
- \`CONFIG SET\` changes the directives marked yes, \`CONFIG REWRITE\` writes such changes into the file and leaves its
  other lines as they are. It answers with an error if the environment or the command line will undo one of them.
  A node of a cluster refuses to change \`appendfsync\`: restart it with the new value.
- In a plain cluster \`CONFIG SET\` changes the directives marked shared [on all nodes](high-availability.md#config-set).

${sections.join("\n")}
## Directives of one node

In a plain cluster \`CONFIG SET\` changes these only at the node that gets it:

${oneNodeLines().join("\n")}

## Redis's other directives

Accepted, so that an existing redis.conf works, whichever release of Redis or Valkey it is for. They have no effect here, which one line of the log says of
those that are given. CONFIG GET and SET know those of Redis 7.0. None of them changes a result:

${harmless.join("\n")}

Old names of these: ${codeList(ignoredAliases)}.

These old names stand for directives of the tables above, and take effect: ${codeList(effectiveAliases)}.

These would change a result. The start and CONFIG SET refuse any but the accepted value.

| directive | accepted | |
| --- | --- | --- |
${lacking.join("\n")}

The start is refused, because ignoring them would be dangerous, for other values than the default of
\`min-replicas-to-write\`, and for these:

${unsupported.join("\n")}
  The four that come with Redis 8 (\`redisbloom.so\`, \`redisearch.so\`, \`rejson.so\`, \`redistimeseries.so\`) are accepted. Their arguments, such as
  \`DEFAULT_DIALECT 2\` or \`RETENTION_POLICY 60000\`, count as the matching directives, unless those are given.
`;
}

/** What to print instead of starting, if the arguments ask for it. */
export function informationFor(
  argv: readonly string[],
  command: string,
  version: string,
): string | undefined {
  const [first] = argv;
  if (first === "--help" || first === "-h") return helpText(command);
  if (first === "--version" || first === "-v") return `dkv ${version} (bun ${Bun.version})\n`;
  return undefined;
}
