/** `cluster check` at a scripted server, for the answers to TRIAL that a real one gives only at rare moments. */
import { expect, test } from "bun:test";
import { runDkv } from "./harness.ts";

const DONE = "*2\r\n+backup\r\n+done\r\n";
const UNKNOWN = "-ERR unknown command 'TRIAL'\r\n";

interface Script {
  readonly trial: string;
  /** Returns fields of INFO that replace the usual ones. */
  info?(isAfterTrial: boolean): string;
}

async function checkAt({ trial, info = () => "" }: Script, ...flags: string[]) {
  let isAfterTrial = false;
  const replyTo = (request: Buffer) => {
    if (request.includes("TRIAL")) {
      isAfterTrial = true;
      return trial;
    }
    const text = `dkv_version:0.14.0\r\nrun_id:first\r\n${info(isAfterTrial)}`;
    return `$${text.length}\r\n${text}\r\n`;
  };
  const listener = Bun.listen({
    hostname: "127.0.0.1",
    port: 0,
    socket: { data: (socket, request) => void socket.write(replyTo(request)) },
  });
  try {
    return await runDkv("cluster", "check", "-p", `${listener.port}`, ...flags);
  } finally {
    listener.stop(true);
  }
}

const saying = (status: number, words: string) => ({
  status,
  stdout: expect.stringContaining(words),
});

test("the check passes only if every trial is done", async () => {
  expect(await checkAt({ trial: DONE })).toMatchObject(saying(0, "check passed"));
  const trial = DONE.replace("done", "unfinished");
  expect(await checkAt({ trial })).toMatchObject(saying(1, "not finished its trials: backup"));
});

test("the trials of an earlier process do not count", async () => {
  const info = (isAfterTrial: boolean) => (isAfterTrial ? "run_id:second" : "");
  expect(await checkAt({ trial: DONE, info })).toMatchObject(saying(1, "has started"));
});

test("a server that lacks TRIAL fails the check, and one that is too old is told to upgrade", async () => {
  expect(await checkAt({ trial: UNKNOWN })).toMatchObject(saying(1, "refuses TRIAL"));
  const old = await checkAt({ trial: UNKNOWN, info: () => "dkv_version:0.11.0" });
  expect(old).toMatchObject(saying(1, "runs dkv 0.11.0, and this version works only with 0.14.0"));
});

test("a name that is no machine ends the wait at once", async () => {
  const result = await checkAt({ trial: DONE }, "--without", "db9", "--wait", "5s");
  expect(result).toMatchObject({ status: 2, stderr: expect.stringContaining("db9 names no") });
  expect(result.stderr).not.toContain("waiting");
});

test.each([
  { lifeDays: 365, leftDays: 29, status: 1 },
  { lifeDays: 365, leftDays: 31, status: 0 },
  { lifeDays: 90, leftDays: 23, status: 0 },
  { lifeDays: 90, leftDays: 22, status: 1 },
  { lifeDays: 1, leftDays: 0.3, status: 0 },
  { lifeDays: 1, leftDays: 0.2, status: 1 },
])("a certificate is due in its last 30 days and its last quarter: %j", async (each) => {
  const end = Math.floor(Date.now() / 1000 + each.leftDays * 86_400);
  const due = `due_start_time=${end - each.lifeDays * 86_400},due_end_time=${end}`;
  const reports = [
    `tls_certificate_end_time:${end}\r\ntls_certificate_due:${due}`,
    `zookeeper_tls_file0:use=client,directive=zookeeper-tls-cert-file,end_time=${end},${due}`,
    `zookeeper_server0:host=zk,port=1,ip=::1,state=leader,certificate_end_time=${end},${due}`,
  ];
  const { status, stdout } = await checkAt({ trial: DONE, info: () => reports.join("\r\n") });
  expect(status).toBe(each.status);
  expect(stdout.split("expires in").length - 1).toBe(each.status * reports.length);
});

test("a server's words do not steer the terminal", async () => {
  const { stdout } = await checkAt({
    trial: "-ERR \u001b[2Jrefused\r\n",
    info: () => "backup_trial:missing\r\nbackup_trial_error:\u001b[2Jgone",
  });
  expect(stdout).toContain("[2Jrefused");
  expect(stdout).toContain("[2Jgone");
  expect(stdout).not.toContain("\u001b");
});
