/**
 * A session of the Sentinel port on random commands, some of them damaged. Its output is whole replies, and the same however
 * the input is cut and however little the socket takes. Cases: DKV_FUZZ_RUNS (default 300); a failure prints its seed.
 */
import { expect, test } from "bun:test";
import { SystemClock } from "../../src/base/clock.ts";
import type { StreamSocket } from "../../src/base/net/stream-socket.ts";
import { DEFAULT_USER, User } from "../../src/execution/access/user.ts";
import { NO_LEASE } from "../../src/execution/access/users.ts";
import { SentinelFollowers } from "../../src/execution/shown-role.ts";
import type { SentinelService } from "../../src/server/sentinel/sentinel-client.ts";
import { SentinelSession } from "../../src/server/sentinel/sentinel-session.ts";
import type { MonitoredSet } from "../../src/server/sentinel/sentinel-view.ts";
import { seededRandom } from "../lsm/table-support.ts";
import { encodeRequest, replyEnd } from "../support/raw-connection.ts";

const CASES = Number(process.env["DKV_FUZZ_RUNS"] ?? 300);
const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const TIMEOUT_MS = 3_600_000;
const STEPS_MAX = 100_000;

const COMMANDS = [
  ...["auth secret", "auth default secret", "hello 3", "hello 2 auth default secret setname a"],
  ...["ping", "info", "info sentinel", "role", "client id", "client setname a", "client getname"],
  ...["client setinfo lib-name a", "client help", "subscribe a b", "psubscribe *", "unsubscribe"],
  ...["punsubscribe", "publish a b", "sentinel masters", "sentinel myid", "sentinel help"],
  ...[
    "master",
    "replicas",
    "sentinels",
    "failover",
    "ckquorum",
    "get-master-addr-by-name",
    "reset",
  ].map((name) => `sentinel ${name} mymaster`),
].map((line) => line.split(" "));
const WORDS = [
  ...COMMANDS.flat(),
  "",
  "\0",
  "\r\n",
  "\xff",
  "__proto__",
  "-1",
  "[",
  "quit",
  "a".repeat(200),
];

const NODE = { nodeId: "a".repeat(40), host: "::1", port: 7000, isDown: false };
const SET: MonitoredSet = {
  name: "mymaster",
  master: NODE,
  isServed: true,
  epoch: 1,
  writeQuorum: 2,
  replicas: [{ ...NODE, isLearner: false }],
  sentinels: [{ ...NODE, isDown: true }],
};
const SERVICE: Omit<SentinelService, "passwords"> = {
  nodeId: NODE.nodeId,
  port: 26_379,
  users: {
    authenticate: () => undefined,
    named: () => undefined,
    lease: NO_LEASE,
    newcomer: new User(DEFAULT_USER, "on nopass +@all"),
    isReplaced: () => false,
  },
  redisVersion: "7.0.15",
  uptimeMs: 0,
  clientCount: 1,
  monitored: () => SET,
  failOver: () => Promise.resolve(undefined),
};

type Random = (bound: number) => number;

function randomInput(random: Random): Buffer {
  const requests = Array.from({ length: random(80) }, () => {
    const words = [...COMMANDS[random(COMMANDS.length)]!];
    while (random(3) === 0)
      words.splice(random(words.length + 1), random(2), WORDS[random(WORDS.length)]!);
    return random(4) === 0 ? Buffer.from(`${words.join(" ")}\n`, "latin1") : encodeRequest(words);
  });
  const input = Buffer.concat(requests);
  while (random(3) === 0) input[random(input.length + 1)] = random(256);
  return input;
}

/** Returns all output. `share` says how many of some bytes arrive, or are taken, at once. */
async function converse(
  input: Buffer,
  password: string,
  share: (bytes: number) => number,
): Promise<Buffer> {
  const output: Buffer[] = [];
  const errors: unknown[] = [];
  const state = { isPaused: false, isBlocked: false, isClosed: false, hasEnded: false };
  const socket = {
    write(bytes: Buffer, start: number, count: number) {
      const taken = state.isBlocked ? 0 : share(count);
      output.push(Buffer.from(bytes.subarray(start, start + taken)));
      state.isBlocked = taken < count;
      return taken;
    },
    pause: () => Object.assign(state, { isPaused: true }),
    resume: () => Object.assign(state, { isPaused: false }),
    end: () => session.onClose(),
    terminate: () => session.onClose(),
  };
  const session: SentinelSession = new SentinelSession(1, socket as unknown as StreamSocket, {
    service: { ...SERVICE, passwords: password === "" ? [] : [password] },
    followers: new SentinelFollowers(),
    clock: Object.assign(new SystemClock(), { immediate: (action: () => void) => action() }),
    onHeld: () => undefined,
    onClosed: () => Object.assign(state, { isClosed: true }),
    onError: (error) => errors.push(error),
  });
  for (let at = 0, step = 0; !state.isClosed; step++) {
    if (step === STEPS_MAX) throw new Error("the session does not end");
    // A socket of the runtime may deliver a chunk after pause().
    if (at < input.length && (!state.isPaused || share(1) === 0)) {
      const end = at + 1 + share(input.length - at - 1);
      session.onData(Buffer.from(input.subarray(at, end)));
      at = end;
    } else if (state.isBlocked) {
      state.isBlocked = false;
      session.onDrain();
    } else if (at === input.length && !state.hasEnded) {
      state.hasEnded = true;
      session.onEnd();
    }
    await Promise.resolve();
  }
  expect(errors).toEqual([]);
  return Buffer.concat(output);
}

test(
  `a session of the Sentinel port answers any input with whole replies, however it is cut (DKV_FUZZ_SEED=${SEED})`,
  async () => {
    let replies = 0;
    for (let index = 0; index < CASES; index++) {
      const random = seededRandom((SEED + index * 7919) | 0);
      const input = randomInput(random);
      const password = random(3) === 0 ? "secret" : "";
      const whole = await converse(input, password, (bytes) => bytes);
      const cut = await converse(input, password, (bytes) =>
        Math.min(bytes, random(2 ** random(10) + 1)),
      );
      expect(cut.toString("latin1"), `case ${index}`).toBe(whole.toString("latin1"));
      let at = 0;
      for (; at >= 0 && at < whole.length; replies++) at = replyEnd(whole, at);
      expect(at, `case ${index}`).toBe(whole.length);
    }
    expect(replies).toBeGreaterThan(5 * CASES);
  },
  TIMEOUT_MS,
);
