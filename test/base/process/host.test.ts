/** When two starts of a node are of one start of the machine. */
import { expect, test } from "bun:test";
import {
  bootIdOfTime,
  hasOwnBootId,
  isSameBoot,
  SystemHost,
} from "../../../src/base/process/host.ts";

const LXC =
  "812 790 0:52 /.lxc-boot-id /proc/sys/kernel/random/boot_id ro,nosuid - tmpfs none rw,mode=755";
const DOCKER = "790 640 0:50 / /proc rw,nosuid,nodev,noexec,relatime - proc proc rw";

test("hasOwnBootId knows a container whose boot id is a file of its own", () => {
  expect(hasOwnBootId(`${DOCKER}\n${LXC}\n`)).toBe(true);
  expect(hasOwnBootId(`${DOCKER}\n`)).toBe(false);
});

test("isSameBoot allows for a clock that was set a little, and compares kernels' ids as they are", () => {
  const started = bootIdOfTime(1_800_000_000);
  expect(isSameBoot(started, bootIdOfTime(1_800_000_003))).toBe(true);
  expect(isSameBoot(started, bootIdOfTime(1_800_000_060))).toBe(false);
  const [one, other] = [crypto.randomUUID(), crypto.randomUUID()];
  expect(isSameBoot(one, one)).toBe(true);
  expect(isSameBoot(one, other)).toBe(false);
  expect(isSameBoot(one, started)).toBe(false);
});

test("the machine is the same from one look to the next", () => {
  expect(isSameBoot(new SystemHost().bootId, new SystemHost().bootId)).toBe(true);
});
