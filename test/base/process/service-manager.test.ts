/** What systemd receives, at both kinds of address. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ServiceManager } from "../../../src/base/process/service-manager.ts";
import { DatagramSocket } from "../../support/datagram-socket.ts";

test("ServiceManager.notify reaches a socket in the file system, and says when nothing listens", () => {
  const directory = mkdtempSync(join(tmpdir(), "dkv-notify-"));
  const path = join(directory, "notify");
  const manager = new ServiceManager(path);
  expect(() => manager.notify("READY=1")).toThrow(path);
  const socket = new DatagramSocket(path);
  manager.notify("READY=1");
  expect(socket.receive()).toBe("READY=1");
  expect(socket.receive()).toBeUndefined();
  socket.close();
  rmSync(directory, { recursive: true });
});

test("ServiceManager.notify reaches a socket of the abstract namespace", () => {
  const name = `dkv-notify-${process.pid}`;
  const socket = new DatagramSocket(`\0${name}`);
  new ServiceManager(`@${name}`).notify("STOPPING=1");
  expect(socket.receive()).toBe("STOPPING=1");
  socket.close();
});
