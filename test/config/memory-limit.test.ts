/** The memory budget's default under control groups of both versions. */
import { expect, test } from "bun:test";
import { coreLimit, defaultBudgetBytes, memoryLimitBytes } from "../../src/config/memory-limit.ts";

const MIB = 1024 ** 2;

function machine(files: Record<string, string>) {
  return { read: (file: string) => files[file], totalBytes: 8192 * MIB };
}

test("memoryLimitBytes takes the machine's memory where there is no limit", () => {
  expect(memoryLimitBytes(machine({}))).toBe(8192 * MIB);
  const unlimited = machine({
    "/proc/self/cgroup": "0::/a\n",
    "/sys/fs/cgroup/a/memory.max": "max\n",
  });
  expect(memoryLimitBytes(unlimited)).toBe(8192 * MIB);
});

test("memoryLimitBytes takes the lowest limit of all levels of version 2", () => {
  const view = machine({
    "/proc/self/cgroup": "0::/a/b\n",
    "/sys/fs/cgroup/a/b/memory.max": "max\n",
    "/sys/fs/cgroup/a/memory.max": `${512 * MIB}\n`,
    "/sys/fs/cgroup/memory.max": `${1024 * MIB}\n`,
  });
  expect(memoryLimitBytes(view)).toBe(512 * MIB);
});

test("memoryLimitBytes reads version 1", () => {
  const view = machine({
    "/proc/self/cgroup": "5:cpu,cpuacct:/x\n4:memory:/docker/x\n",
    "/sys/fs/cgroup/memory/docker/x/memory.limit_in_bytes": `${300 * MIB}\n`,
    "/sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
  });
  expect(memoryLimitBytes(view)).toBe(300 * MIB);
});

test("memoryLimitBytes heeds memory.high, above which the process is slowed down", () => {
  const view = machine({
    "/proc/self/cgroup": "0::/a\n",
    "/sys/fs/cgroup/a/memory.max": `${512 * MIB}\n`,
    "/sys/fs/cgroup/a/memory.high": `${400 * MIB}\n`,
  });
  expect(memoryLimitBytes(view)).toBe(400 * MIB);
});

test("memoryLimitBytes takes what /proc/meminfo says where no group of its own has a limit", () => {
  const information = `MemTotal:        ${1024 * 1024} kB\nMemFree:          9 kB\n`;
  const view = machine({ "/proc/self/cgroup": "0::/\n", "/proc/meminfo": information });
  expect(memoryLimitBytes(view)).toBe(1024 * MIB);
});

test("defaultBudgetBytes is 60 % of the limit, at least 128 MiB", () => {
  expect(defaultBudgetBytes(machine({}))).toBe(Math.floor(8192 * MIB * 0.6));
  const small = machine({
    "/proc/self/cgroup": "0::/\n",
    "/sys/fs/cgroup/memory.max": `${64 * MIB}\n`,
  });
  expect(defaultBudgetBytes(small)).toBe(128 * MIB);
});

test("memoryLimitBytes finds a group whose path has colons", () => {
  const group = "/system.slice/kubepods-pod1.slice:cri-containerd:0f3a";
  const second = machine({
    "/proc/self/cgroup": `0::${group}\n`,
    [`/sys/fs/cgroup${group}/memory.max`]: `${2048 * MIB}\n`,
  });
  const first = machine({
    "/proc/self/cgroup": `4:memory:${group}\n`,
    [`/sys/fs/cgroup/memory${group}/memory.limit_in_bytes`]: `${2048 * MIB}\n`,
  });
  expect([second, first].map(memoryLimitBytes)).toEqual([2048 * MIB, 2048 * MIB]);
});

test("the limit of cores is the lowest quota of the control groups, in either version", () => {
  const second = { "/proc/self/cgroup": "0::/a/b\n", "/sys/fs/cgroup/a/b/cpu.max": "max 100000\n" };
  expect(coreLimit(machine(second))).toBe(Number.POSITIVE_INFINITY);
  expect(coreLimit(machine({ ...second, "/sys/fs/cgroup/a/cpu.max": "150000 100000\n" }))).toBe(
    1.5,
  );
  const first = {
    "/proc/self/cgroup": "5:cpu,cpuacct:/x\n",
    "/sys/fs/cgroup/cpu/x/cpu.cfs_quota_us": "200000\n",
    "/sys/fs/cgroup/cpu/x/cpu.cfs_period_us": "100000\n",
    "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1\n",
    "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
  };
  expect(coreLimit(machine(first))).toBe(2);
});
