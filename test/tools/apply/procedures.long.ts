import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import * as fs from "node:fs";
import { chooseProcedure } from "../../../src/tools/apply/apply-command.ts";
import { readFolder } from "../../../src/tools/apply/folder/folder-store.ts";
import type { ApplyFlags } from "../../../src/tools/apply/procedure.ts";
import { PROCEDURES } from "../../../src/tools/apply/procedures.ts";
import { ROTATIONS } from "../../../src/tools/rotate/rotate-command.ts";
import { procedureOf } from "../../../src/tools/rotate/rotation.ts";
import { type Bench, type Outcome, removeBenches } from "./bench.ts";
import { bootAll, isServing, readFiles, serviceOn, toFileSet } from "./model.ts";
import type { Disturbance } from "./model-site.ts";
import { RESCUE_SCENARIOS } from "./rescue-scenarios.ts";
import { SCENARIOS, type Scenario } from "./scenarios.ts";

const TEST_MS = 600_000;
/** All secrets of `init` look so, and so does a line of a private key. */
const SECRET = /[\da-f]{64}|[\w+/]{64}/;

afterAll(removeBenches);
// A kill of the model loses no cached file, and thousands of runs would wait for the disk.
beforeAll(() => void spyOn(fs, "fsyncSync").mockReturnValue());

function dataOf({ world }: Bench): string[] {
  return Object.values(world.machines).flatMap(({ host, services }) =>
    Object.values(services).flatMap(({ data, aside }) =>
      [...aside, ...(data ? [data] : [])].map(({ history }) => `${host} ${history}`),
    ),
  );
}

/** A run that is killed after its last step has ended, so the next one retires one more key. */
const namesIn = ({ path }: Bench) =>
  [...readFolder(path).files.keys()].filter((name) => !name.includes(".until-"));

function expectDiscreet({ text, site }: Outcome): void {
  expect([text, ...site.commandLines].join("\n")).not.toMatch(SECRET);
}

/** Each service runs what the folder and the package have, nothing is owed, and no lock is left. */
function expectMatching({ path, world }: Bench): void {
  const folder = readFolder(path);
  expect([folder.record.cluster, isServing(world)]).toEqual(["begun", true]);
  for (const { host, files, services } of folder.machines) {
    const machine = world.machines[host]!;
    expect([toFileSet(machine.files), machine.lockHolder]).toEqual([new Map(files), undefined]);
    for (const service of services) {
      const { activity, isEnabled, owed, loaded } = serviceOn(machine, service);
      const meaning = (texts: object) =>
        JSON.stringify(Object.entries(texts).sort()).replace(/cluster-mode \w+/, "");
      expect({ host, activity, isEnabled, owed }).toEqual({
        host,
        activity: "running",
        isEnabled: true,
        owed: undefined,
      });
      expect(meaning(loaded!.files)).toBe(meaning(readFiles(machine, service)));
      expect(loaded!.programs).toEqual(service.programFiles.map((each) => machine.programs[each]!));
    }
  }
}

/** Runs the procedure to its end, after a disturbed run if one is given. Returns the last outcome. */
async function complete(
  scenario: Scenario,
  bench: Bench,
  flags: Partial<ApplyFlags>,
  disturbance?: Disturbance & { readonly boots?: true },
) {
  const [data, begun] = [dataOf(bench), bench.world.begun.length];
  if (disturbance !== undefined) {
    const disturbed = await bench.apply(flags, disturbance, scenario.procedure);
    expect(disturbed.exitCode, disturbed.text).toBe(
      disturbance.killAfter === undefined ? 1 : undefined,
    );
    expectDiscreet(disturbed);
    scenario.meanwhile?.(bench);
    if (disturbance.boots) bootAll(bench.world);
    if (disturbance.boots) bench.pass(10);
    // The operator is back at once, or after the machines have come to rest.
    bench.pass(((disturbance.killAfter ?? disturbance.loseCall!) % 2) * 10);
  }
  const outcome = await bench.apply(flags, {}, scenario.procedure);
  const { world } = bench;
  expect(outcome.exitCode, `${JSON.stringify(disturbance)}\n${outcome.text}`).toBe(0);
  expectDiscreet(outcome);
  expect([...world.violations, ...(scenario.isEmergency ? [] : world.outages)]).toEqual([]);
  expect(world.begun.slice(begun).filter((each) => !scenario.begins?.includes(each))).toEqual([]);
  expect(dataOf(bench)).toEqual(expect.arrayContaining(data));
  expectMatching(bench);
  return outcome;
}

const covered = new Set<string>();

describe.each([...SCENARIOS, ...RESCUE_SCENARIOS].map((each) => [each.name, each] as const))(
  "cluster apply, for %s,",
  (_, scenario) => {
    let before: Bench;
    let flags: Partial<ApplyFlags>;
    let undisturbed: Bench;
    let undisturbedNames: string[];
    let callsOfSteps: number[][];

    beforeAll(async () => {
      before = await scenario.prepare();
      flags = await scenario.occasion(before, 1);
      covered.add((scenario.procedure ?? chooseProcedure({ wait: 0, ...flags })).name);
      undisturbed = before.copy();
      ({ callsOfSteps } = (await complete(scenario, undisturbed, flags)).site);
      scenario.verify(undisturbed, 1);
      undisturbedNames = namesIn(undisturbed);
    }, TEST_MS);

    async function expectSameEnd(disturbance: Parameters<typeof complete>[3]): Promise<void> {
      const bench = before.copy();
      await complete(scenario, bench, flags, disturbance);
      scenario.verify(bench, 1);
      expect(namesIn(bench)).toEqual(undisturbedNames);
      fs.rmSync(bench.path, { recursive: true });
    }

    test("changes nothing with --dry-run", async () => {
      const bench = before.copy();
      const changeable = ({ path, world }: Bench) => [
        readFolder(path).files,
        world.stops,
        dataOf(bench),
        Object.values(world.machines).map(({ files, version }) => [files, version]),
      ];
      const { exitCode, text } = await bench.apply(
        { ...flags, dryRun: true },
        {},
        scenario.procedure,
      );
      expect([exitCode, text]).toEqual([0, expect.stringContaining("The plan has")]);
      expect(changeable(bench)).toEqual(changeable(before));
    });

    test(
      "ends as an undisturbed run does, if it is killed after any step, in an emergency also with a boot",
      async () => {
        for (
          let killAfter = callsOfSteps.length - (scenario.isOnce ? 1 : 0);
          killAfter > 0;
          killAfter--
        ) {
          await expectSameEnd({ killAfter });
          if (scenario.isEmergency) await expectSameEnd({ killAfter, boots: true });
        }
      },
      TEST_MS,
    );

    test(
      "ends as an undisturbed run does, if it loses a host's SSH in any step",
      async () => {
        const calls = new Set(
          callsOfSteps.flatMap((each) => [...each.slice(0, 1), ...each.slice(-1)]),
        );
        for (const loseCall of calls) await expectSameEnd({ loseCall });
      },
      TEST_MS,
    );

    test(
      "leaves nothing to do, and works a second time",
      async () => {
        const bench = undisturbed.copy();
        expect((await bench.apply()).text).toContain("Nothing to do");
        await complete(scenario, bench, await scenario.occasion(bench, 2));
        scenario.verify(bench, 2);
      },
      TEST_MS,
    );
  },
);

test("each procedure has a scenario", () => {
  const all = [...PROCEDURES, ...ROTATIONS.map(procedureOf)];
  expect([...covered].sort()).toEqual(all.map(({ name }) => name).sort());
});
