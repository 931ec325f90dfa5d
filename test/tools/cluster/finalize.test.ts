/** The question of `cluster finalize`, on a terminal. The nodes are made up: each is the primary of a set. */
import { expect, test } from "bun:test";
import { until } from "../../support/dkv-cluster.ts";
import { DKV } from "../../support/dkv-program.ts";
import { decodeReply, encodeRequest } from "../../support/raw-connection.ts";

const bulk = (text: string) => `$${text.length}\r\n${text}\r\n`;

function shardOf(port: number): string {
  const node = ["id", `${port}`, "ip", "127.0.0.1", "port", `${port}`, "role", "master"];
  const slots = `${bulk("slots")}*2\r\n:0\r\n:15\r\n`;
  return `*4\r\n${slots}${bulk("nodes")}*1\r\n${Buffer.from(encodeRequest(node))}`;
}

/** Returns the last two lines that the tool prints before it waits for the answer. */
async function questionFor(formats: readonly number[]): Promise<string[]> {
  const ports: number[] = [];
  const replyTo = ([command, subcommand]: string[], format: number): string => {
    const info = `cluster_role:writer\r\ndkv_version:0.14.0\r\ndata_format:${format}\r\ndata_format_latest:12\r\n`;
    if (command === "INFO") return bulk(info);
    if (subcommand === "SHARDS") return `*${ports.length}\r\n${ports.map(shardOf).join("")}`;
    return subcommand === "NODES" || subcommand === "INFO" ? bulk("") : "-ERR unknown command\r\n";
  };
  const listeners = formats.map((format) => {
    const data = (socket: Bun.Socket, bytes: Buffer): void => {
      socket.write(replyTo(decodeReply(bytes, 0)[0] as string[], format));
    };
    return Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data } });
  });
  ports.push(...listeners.map(({ port }) => port));
  let output = "";
  const tool = Bun.spawn([...DKV, "cluster", "finalize", "-p", `${ports[0]}`], {
    terminal: { data: (_, bytes) => (output += Buffer.from(bytes)) },
  });
  try {
    await until("it asks or ends", async () => output.includes("[y/N]") || tool.exitCode !== null);
    return output.trim().split("\r\n").slice(-2);
  } finally {
    tool.kill();
    tool.terminal!.close();
    for (const listener of listeners) listener.stop(true);
  }
}

test("finalize asks to close the way back only while that is open", async () => {
  expect(await questionFor([10, 10])).toEqual([
    expect.stringContaining("then refuse the data"),
    "Close the way back? [y/N]",
  ]);
  expect(await questionFor([12, 10])).toEqual([
    "Finalizing brings the other nodes to that format.",
    "Continue? [y/N]",
  ]);
});
