/** Cuts the power at every step of a run with a backup. archiver.test.ts does so at some of them. */
import { expect, test } from "bun:test";
import { cutPower } from "./archiver-crashes.ts";

for (const policy of ["everysec", "always"] as const)
  test(`a loss of power at each step leaves a good backup with appendfsync ${policy}`, async () => {
    const { cuts, newLines } = await cutPower(policy, 1, 1);
    expect(cuts).toBeGreaterThan(300);
    expect(newLines).toBeLessThan(cuts / 2);
  });
