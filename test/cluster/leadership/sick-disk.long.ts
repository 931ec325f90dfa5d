/** Failures at random moments of a renewal. DKV_RENEWAL_SEEDS sets the number of seeds. */
import { test } from "bun:test";
import { SimRandom } from "../../sim/random.ts";
import { SickSet, withoutRefetch } from "../node/sick-set.ts";

const SEEDS = Number(process.env["DKV_RENEWAL_SEEDS"] ?? 8);

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`a power failure of the corrupt replica, of its writer or of both loses no write (seed ${seed})`, () => {
    using _ = withoutRefetch();
    const random = new SimRandom(seed);
    const set = new SickSet({ scrubSeconds: () => 2 }, seed);
    const { writer } = set;
    const [sick, other] = set.replicas;
    // Every write now depends on the node that replaces its tables.
    set.switchOff(other!);
    set.corrupt(sick!);
    const phase = () => sick!.node!.checkpoints.receiving?.phase;
    set.runUntil("a copy", () => phase() !== undefined);
    set.write(random.below(12));
    if (random.chance(0.7)) set.runUntil("its switch", () => phase() !== "transferring");
    if (seed % 3 !== 0) sick!.process.disk.crashAfter(1 + random.below(30), "power");
    set.runFor(random.below(30));
    if (seed % 3 !== 1) set.switchOff(writer);
    set.runFor(300);
    sick!.process.disk.stopFailing();
    if (seed % 3 !== 0) set.restart(sick!);
    other!.process.boot();
    set.write(3);
    if (seed % 3 !== 1) writer.process.boot();
    set.runFor(5000);
    set.expectWhole();
  });
}
