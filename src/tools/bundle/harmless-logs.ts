/** Keeps the times, figures, ids and fixed words of dkv's log and of ZooKeeper's. A line of any other form is left out. */
import { linesOf } from "../../base/disk/text-file.ts";
import { harmlessPart, isSystemCode, LEFT_OUT } from "./harmless-text.ts";

/** Fields of dkv's log whose text comes from the program, or from the addresses of nodes. */
const NAMING =
  /^(time|level|component|node|set|peer|successor|writer|address|host|remote|purpose|zookeeper|role|mode|policy|directive|table|work|path|dir|move|slots|type)$/;
const NAME = /^[\w .,:|/[\]-]{0,200}$/;
const SENTENCES = /^(msg|reason|cause|problem)$/;
/** The messages of other errors may come from the runtime, which repeats data in them. */
const OWN_ERRORS = /^(Corruption|Disk|DiskFull|Startup)Error$/;
const FRAME = /^ +at ([\w#$.<> ]+ \()?[\w$/.:-]+:\d+:\d+\)?$/;
/** The output `short-iso` of journalctl. */
const JOURNAL_LINE = /^(\d{4}-\S+ \S+ ([\w.()-]+)\[\d+\]:) (.*)$/;
const SYSTEMD_HEAD = /^([\w@-]+\.service: )?(Main process exited, code=\w+, status=[\w/]+$)?/;
/** Time and thread, if the format has them; level, class and message. */
const ZOOKEEPER_LINE = /^(?:.*?\s)??(INFO|WARN|ERROR)\s+(\S+)\s+-\s(.*)$/;
/** These classes log the elections and the links between servers, and get nothing from clients or settings but addresses. */
const ZOOKEEPER_QUORUM =
  /[.:](QuorumPeer|QuorumCnxManager\S*|FastLeaderElection\S*|Leader|Learner|LearnerHandler|Follower)(@\d+\])?$/;
const EXCEPTION = /^(Caused by: )?([a-z]+\.)+\w+(\$\w+)?(Exception|Error)\b/;

type Fields = Readonly<Record<string, unknown>>;

function harmlessField(name: string, value: unknown): unknown {
  if (typeof value === "number" || typeof value === "boolean") return value;
  if (name === "error" && typeof value === "object" && value !== null)
    return harmlessError(value as Fields);
  if (typeof value !== "string") return LEFT_OUT;
  if (SENTENCES.test(name)) return harmlessPart(value);
  const isKept = name === "code" ? isSystemCode(value) : NAMING.test(name) && NAME.test(value);
  return isKept ? value : LEFT_OUT;
}

const harmlessFields = (fields: Fields) =>
  Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, harmlessField(name, value)]),
  );

function harmlessError({ type, code, path, offset, message, stack }: Fields): Fields {
  const given = Object.entries({ type, code, path, offset }).filter(([, it]) => it !== undefined);
  const trace = `${stack}`.replace(`${message}`, "");
  return {
    ...harmlessFields(Object.fromEntries(given)),
    message: OWN_ERRORS.test(`${type}`) ? harmlessPart(`${message}`) : LEFT_OUT,
    stack: linesOf(trace).flatMap((line) => (FRAME.test(line) ? line.trim() : [])),
  };
}

/** Returns undefined for a line that is no record of dkv's logger. */
export function harmlessDkvLine(line: string): string | undefined {
  if (!line.startsWith('{"level":')) return undefined;
  try {
    return JSON.stringify(harmlessFields(JSON.parse(line) as Fields));
  } catch {
    return undefined;
  }
}

function harmlessZookeeperLine(line: string): string | undefined {
  const [, level, source = "", message = ""] = ZOOKEEPER_LINE.exec(line) ?? [];
  if (level === undefined) return EXCEPTION.exec(line)?.[0];
  const name = /[\w$]+(?=(@\d+\])?$)/.exec(source)?.[0] ?? "";
  return `${level} ${name} - ${ZOOKEEPER_QUORUM.test(source) ? message : harmlessPart(message)}`;
}

function harmlessMessage(unit: string, program: string, message: string): string | undefined {
  if (program === "systemd") {
    const [head] = SYSTEMD_HEAD.exec(message)!;
    return head + harmlessPart(message.slice(head.length), [`${unit}.service`, "-"]);
  }
  if (unit === "dkv-zookeeper") return harmlessZookeeperLine(message);
  if (!message.startsWith("dkv: ")) return harmlessDkvLine(message);
  return `dkv: ${harmlessPart(message.slice("dkv: ".length))}`;
}

/** Returns undefined for a line that has to be left out. */
export function harmlessJournalLine(unit: string, line: string): string | undefined {
  const [, head, program = "", message = ""] = JOURNAL_LINE.exec(line) ?? [];
  const text = head && harmlessMessage(unit, program, message);
  return text && `${head} ${text}`;
}
