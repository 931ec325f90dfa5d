/**
 * Judges zoo.cfg and myid as ZooKeeper 3.8 and 3.9 do, and as deploy/debian/zookeeper does, which reads them too.
 * ZooKeeper has no way to only check its settings, and takes a key that it does not know for a property of Java.
 */
import { join } from "node:path";
import { decodeText } from "../../base/disk/text-file.ts";
import { readAuthorities, readIdentity, TlsError } from "../../base/net/tls-files.ts";
import { type Property, readProperties } from "../../tools/setup/java-properties.ts";
import { PLACES, targetOf } from "../../tools/setup/machine-files.ts";
import {
  findingText,
  type MachineFinding,
  machineFinding,
} from "../../tools/setup/machine-findings.ts";
import { ToolError } from "../../tools/tool-error.ts";
import { checkExpiry, checkTrust } from "./certificate-trust.ts";
import { Machine, type NamedFile, type NamedPort } from "./machine.ts";

const INTEGERS =
  /^(tickTime|(init|sync|connectToLearnerMaster)Limit|(min|max)SessionTimeout|maxClientCnxns|clientPortListenBacklog|electionAlg|autopurge\.(snapRetainCount|purgeInterval)|quorum\.cnxn\.threads\.size)$/;
const PORTS = /^(clientPort|secureClientPort|observerMasterPort|admin\.serverPort)$/;
const BOOLEANS =
  /^(sslQuorum(ReloadCertFiles)?|portUnification|quorumListenOnAllIPs|(standalone|reconfig|sync|localSessions(Upgrading)?)Enabled|multiAddress\.enabled)$/;
const POSITIVE = /^(tickTime|initLimit|syncLimit)$/;
/** host:quorum port:election port, more of these after `|`, a role, and the clients' address after `;`. */
const SERVER =
  /^(\[[\da-f:.]+\]|[\w.-]+):(\d+):(\d+)(?:\|[^;\s]+?)?(?::(?:participant|observer))?(?:;(?:(\[[\da-f:.]+\]|[\w.-]+):)?(\d+))?$/i;
const BYTE_ORDER_MARK = "\xef\xbb\xbf";
const ANY_HOST = /^(0\.0\.0\.0|\[::\])$/;
const INTEGER_MAX = 2 ** 31 - 1;
const PORT_MAX = 65_535;
const TICK_MS = 3000;
const ADMIN_PORT = 8080;
const SERVERS_MIN = 3;

const isPort = (text = "") => /^\+?\d+$/.test(text) && Number(text) > 0 && Number(text) <= PORT_MAX;
const isServer = ({ key }: Property) => key.startsWith("server.");
const idOf = ({ key }: Property) => Number(key.slice("server.".length));

type Problem = readonly [text: string, remedy: string];

function problemOfLine(property: Property): Problem | undefined {
  const { key, value, raw } = property;
  if (raw.startsWith(BYTE_ORDER_MARK))
    return /^\s*([#!]|$)/.test(raw.slice(BYTE_ORDER_MARK.length))
      ? undefined
      : ["a byte order mark hides this setting", "Save the file without it."];
  if (property.hasBadEscape) return ["Java refuses this \\u", "Write each backslash twice."];
  if (/[^!-~]/.test(key))
    return [
      "the name has a character that is not ASCII, such as a no-break space",
      "Type the line again.",
    ];
  if (/password$/i.test(key)) return undefined;
  if (/(^|\s)(#|\/\/)/.test(value))
    return [`ZooKeeper takes the comment for a part of ${key}`, "Put it on a line of its own."];
  if ((key === "dataDir" || isServer(property)) && !/^[\w.]+[ \t]*=[^\\]*$/.test(raw))
    return [`the service's script cannot read ${key} in this form`, `Write ${key}=… on one line.`];
  return isServer(property) ? problemOfServer(property) : problemOfValue(property);
}

function problemOfValue({ key, value }: Property): Problem | undefined {
  const expect = (what: string): Problem => [`${key} is '${value}'`, `Give ${what}.`];
  const isInteger = /^[-+]?\d+$/.test(value) && Math.abs(Number(value)) <= INTEGER_MAX;
  if (INTEGERS.test(key) && !isInteger) return expect("a whole number, without a unit or quotes");
  if (POSITIVE.test(key) && Number(value) <= 0) return expect("a number above 0");
  if (key === "electionAlg" && Number(value) !== 3) return expect("3");
  if (PORTS.test(key) && !isPort(value)) return expect(`a port from 1 to ${PORT_MAX}`);
  if (BOOLEANS.test(key) && !/^(true|false)$/i.test(value)) return expect("true or false");
  if (key === "admin.enableServer" && !/^(true|false)$/.test(value))
    return expect("true or false, in lower case");
  if (key === "peerType" && !/^(observer|participant)$/i.test(value))
    return expect("participant or observer");
  if (/^data(Log)?Dir$|Store\.location$/.test(key) && !/^\/[!-~]*$/.test(value))
    return expect("an absolute path, without spaces or quotes");
  return undefined;
}

function problemOfServer({ key, value }: Property): Problem | undefined {
  const [, , quorum, election, , client = "1"] = SERVER.exec(value) ?? [];
  if (/^server\.\d+$/.test(key) && [quorum, election, client].every(isPort) && quorum !== election)
    return undefined;
  return [`${key}=${value} names no server`, "Write it as server.1=host:2888:3888."];
}

/** Judges the text alone, on any machine. Throws ToolError with file and line. */
export function checkZooCfg(
  path: string,
  content: Buffer,
  { system, clock }: Pick<Machine, "system" | "clock">,
): void {
  const findings = new ZookeeperSettings(
    new Machine(undefined, system, clock),
    path,
    content,
  ).judgeText();
  if (findings.length > 0) throw new ToolError(findings.map(findingText).join("\n"));
}

export class ZookeeperSettings {
  readonly #machine: Machine;
  readonly #file: string;
  readonly #bytes: Buffer;
  readonly #lines: readonly Property[];

  constructor(
    machine: Machine,
    file = machine.locate(targetOf("zoo.cfg")),
    bytes = machine.system.read(file),
  ) {
    this.#machine = machine;
    this.#file = file;
    this.#bytes = bytes;
    this.#lines = readProperties(this.#bytes);
  }

  #get(key: string): Property | undefined {
    return this.#lines.findLast((line) => line.key === key);
  }

  #placeOf(line: Property | undefined): string {
    return line === undefined ? this.#file : `${this.#file}:${line.line}`;
  }

  #refuse(line: Property | undefined, [text, remedy]: Problem): MachineFinding[] {
    return [
      machineFinding("zookeeper-settings-refused", `${this.#placeOf(line)}: ${text}`, remedy),
    ];
  }

  #fileOf(setting: string): NamedFile[] {
    const line = this.#get(setting);
    if (line === undefined) return [];
    const isSecret = setting.includes("keyStore");
    return [{ place: this.#placeOf(line), setting, path: line.value, isSecret }];
  }

  /** All other members require that this has found nothing. */
  judgeText(): MachineFinding[] {
    if (this.#bytes.includes(0))
      return this.#refuse(undefined, ["ZooKeeper cannot read UTF-16", "Save the file as UTF-8."]);
    if (/\r(?![\r\n]|$)/.test(this.#bytes.toString("latin1")))
      return this.#refuse(undefined, [
        "a line ends with CR alone",
        "Save the file with LF or CRLF.",
      ]);
    const wrong = this.#lines.flatMap((line) => {
      const problem = problemOfLine(line);
      return problem === undefined ? [] : this.#refuse(line, problem);
    });
    return wrong.length > 0 ? wrong : this.#judgeWhole();
  }

  #judgeWhole(): MachineFinding[] {
    const servers = this.#lines.filter(isServer);
    const needed = ["dataDir", ...(servers.length > 1 ? ["initLimit", "syncLimit"] : [])];
    for (const port of ["clientPort", "secureClientPort"])
      if (this.#get(`${port}Address`) !== undefined) needed.push(port);
    if (this.#get("secureClientPort") !== undefined) needed.push("serverCnxnFactory");
    needed.push(...this.#tlsPrefixes.map((prefix) => `${prefix}.keyStore.location`));
    const findings = needed
      .filter((key) => this.#get(key) === undefined)
      .flatMap((key) =>
        this.#refuse(undefined, [`${key} is missing`, "Add it, as dkv cluster init writes it."]),
      );
    const addressOf = ({ value }: Property) => SERVER.exec(value)!.slice(1, 3).join().toLowerCase();
    for (const [at, line] of servers.entries()) {
      const isSame = (other: Property) =>
        idOf(other) === idOf(line)
          ? other.value !== line.value
          : addressOf(other) === addressOf(line);
      const twin = servers.slice(0, at).find(isSame);
      if (twin === undefined) continue;
      const text = `line ${twin.line} has the same number or address`;
      findings.push(...this.#refuse(line, [text, "Give each server its own."]));
    }
    const timeout = (key: string, ticks: number) => {
      const given = Number(this.#get(key)?.value ?? -1);
      return given === -1 ? ticks * Number(this.#get("tickTime")?.value ?? TICK_MS) : given;
    };
    const [least, most] = [timeout("minSessionTimeout", 2), timeout("maxSessionTimeout", 20)];
    if (least <= most) return findings;
    const text = `sessions would last at least ${least} ms, and at most ${most} ms`;
    const line = this.#get("maxSessionTimeout") ?? this.#get("minSessionTimeout");
    return [...findings, ...this.#refuse(line, [text, "Raise maxSessionTimeout."])];
  }

  get #tlsPrefixes(): string[] {
    return [
      ...(this.#get("secureClientPort") === undefined ? [] : ["ssl"]),
      ...(this.#get("sslQuorum")?.value.toLowerCase() === "true" ? ["ssl.quorum"] : []),
    ];
  }

  get directories(): NamedFile[] {
    return ["dataDir", "dataLogDir"].flatMap((key) => this.#fileOf(key));
  }

  get #idPath(): string {
    return join(this.#get("dataDir")!.value, "myid");
  }

  get files(): NamedFile[] {
    const stores = this.#tlsPrefixes.flatMap((prefix) =>
      ["keyStore", "trustStore"].flatMap((store) => this.#fileOf(`${prefix}.${store}.location`)),
    );
    const own = [targetOf("zoo.cfg"), this.#idPath].map((path) => ({
      place: this.#machine.locate(path),
      setting: "the file",
      path,
    }));
    return [...own, ...stores];
  }

  /** Returns the first line of myid, as Java reads it; undefined without the file. */
  #readId(): string | undefined {
    const { system } = this.#machine;
    const path = this.#machine.locate(this.#idPath);
    return system.exists(path)
      ? system
          .read(path)
          .toString("latin1")
          .split(/[\r\n]/)[0]
      : undefined;
  }

  get #ownLine(): Property | undefined {
    const id = this.#readId() ?? "";
    if (!/^\+?\d+$/.test(id)) return undefined;
    return this.#lines.findLast((line) => isServer(line) && idOf(line) === Number(id));
  }

  get ports(): NamedPort[] {
    const port = (line: Property | undefined, setting: string, value?: string, host = "*") =>
      value === undefined
        ? []
        : [
            {
              place: this.#placeOf(line),
              setting,
              port: Number(value),
              bind: [host.replace(/[[\]]/g, "")],
            },
          ];
    const ofKey = (key: string, addressKey: string, otherwise?: string) =>
      port(this.#get(key), key, this.#get(key)?.value ?? otherwise, this.#get(addressKey)?.value);
    const own = this.#judgeId().length === 0 ? this.#ownLine : undefined;
    const [, host, quorum, election, clientHost, client] = SERVER.exec(own?.value ?? "") ?? [];
    const listensOnAll = this.#get("quorumListenOnAllIPs")?.value.toLowerCase() === "true";
    const hasAdmin = this.#get("admin.enableServer")?.value !== "false";
    return [
      ...(client === undefined
        ? ofKey("clientPort", "clientPortAddress")
        : port(own, "clientPort", client, clientHost)),
      ...ofKey("secureClientPort", "secureClientPortAddress"),
      ...[quorum, election].flatMap((each) =>
        port(own, `${own?.key}`, each, listensOnAll ? "*" : host),
      ),
      ...(hasAdmin ? ofKey("admin.serverPort", "admin.serverAddress", `${ADMIN_PORT}`) : []),
    ];
  }

  /** Reads the other files. `expected`: the ports at which this machine's node dials this server, and how. */
  judge(expected: { ports: readonly number[]; isTls: boolean }): MachineFinding[] {
    const findings = [
      ...this.#judgeId(),
      ...this.#tlsPrefixes.flatMap((each) => this.#judgeTls(each)),
    ];
    const key = expected.isTls ? "secureClientPort" : "clientPort";
    const served = this.ports.find(({ setting }) => setting === key)?.port ?? 0;
    const isUnified = this.#get("client.portUnification")?.value === "true";
    if (expected.ports.length > 0 && !expected.ports.includes(served) && !isUnified) {
      const text = `dkv.conf expects ${key}=${expected.ports[0]}`;
      const remedy = "Set that, or correct zookeeper and zookeeper-tls in dkv.conf.";
      findings.push(...this.#refuse(this.#get(key), [text, remedy]));
    }
    const count = new Set(this.#lines.filter(isServer).map(idOf)).size;
    if (count >= SERVERS_MIN || this.#get("dynamicConfigFile") !== undefined) return findings;
    const text = `${this.#file}: with ${count} server lines, ZooKeeper cannot lose a machine`;
    return [...findings, machineFinding("zookeeper-too-small", text, "List all three servers.")];
  }

  #judgeId(): MachineFinding[] {
    const servers = this.#lines.filter(isServer);
    if (servers.length < 2) return [];
    const file = this.#machine.locate(this.#idPath);
    const marked = servers.find(({ value }) => ANY_HOST.test(SERVER.exec(value)![1]!));
    const remedy = `Write only ${marked === undefined ? "this server's number" : idOf(marked)} into ${file}.`;
    const wrong = (text: string, advice = remedy) => [
      machineFinding("zookeeper-id-wrong", text, advice),
    ];
    const id = this.#readId();
    if (id === undefined) {
      const text = `${this.#placeOf(this.#get("dataDir"))}: there is no ${this.#idPath}`;
      const isMoved = this.#idPath !== targetOf("myid");
      return wrong(
        text,
        isMoved ? `Put myid there, or set dataDir=${PLACES.zookeeperData}.` : remedy,
      );
    }
    if (!/^\+?\d+$/.test(id)) {
      const isNumber = /^\d+$/.test(decodeText(this.#machine.system.read(file)).trim());
      const reason = isNumber
        ? "takes no space, empty line, byte order mark or UTF-16"
        : "needs a number";
      return wrong(`${file}:1: ZooKeeper ${reason} here`);
    }
    if (this.#ownLine === undefined) return wrong(`${file}:1: ${this.#file} has no server.${id}`);
    if (marked === undefined || idOf(marked) === Number(id)) return [];
    return wrong(
      `${file}:1 says ${id}, but ${this.#placeOf(marked)} makes this machine ${marked.key}`,
    );
  }

  /** Java's own kinds of stores are left to ZooKeeper. */
  #judgeTls(prefix: string): MachineFinding[] {
    const { system, clock } = this.#machine;
    const storeOf = (store: string) => {
      const line = this.#get(`${prefix}.${store}.location`);
      if (line === undefined) return undefined;
      const type = this.#get(`${prefix}.${store}.type`)?.value ?? line.value;
      const file = { name: line.key, path: this.#machine.locate(line.value) };
      const isPem = /(^|\.)pem$/i.test(type);
      return isPem || !system.exists(file.path) ? { file, place: this.#placeOf(line) } : undefined;
    };
    const [keys, trust] = [storeOf("keyStore"), storeOf("trustStore")];
    const nowMs = clock.wallMs();
    let place = trust?.place;
    try {
      if (trust !== undefined) readAuthorities(trust.file, undefined, nowMs);
      if (keys === undefined) return [];
      place = keys.place;
      const passphrase = this.#get(`${prefix}.keyStore.password`)?.value ?? "";
      readIdentity({ certificate: keys.file, key: keys.file, passphrase }, nowMs);
      if (/BEGIN (EC|RSA) PRIVATE KEY/.test(`${system.read(keys.file.path)}`))
        throw new TlsError(
          `ZooKeeper cannot read the key in ${keys.file.path}: convert it with openssl pkcs8 -topk8 -nocrypt`,
        );
      const expiring = [keys, trust].flatMap((it) =>
        it ? checkExpiry(it.place, it.file, nowMs) : [],
      );
      if (trust === undefined || prefix === "ssl") return expiring;
      return [
        ...checkTrust(place, { certificate: keys.file, authorityFile: trust.file, nowMs }),
        ...expiring,
      ];
    } catch (error) {
      if (!(error instanceof TlsError)) throw error;
      const remedy = "Replace the file, or correct that line.";
      return [machineFinding("tls-files-refused", `${place}: ${error.message}`, remedy)];
    }
  }
}
