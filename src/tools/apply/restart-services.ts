/** `cluster apply --restart`: restarts services whose files have not changed, as after an update of Java or ZooKeeper. */
import { Option } from "commander";
import { listText } from "../../base/text/figures.ts";
import { ToolError } from "../tool-error.ts";
import { listArgument } from "./apply-options.ts";
import { SERVICES } from "./folder/services.ts";
import type { MachineState } from "./machine/machine-session.ts";
import { planChanges, requireMachines } from "./match-folder.ts";
import type { ApplyProcedure } from "./procedure.ts";

/** `dkv` also names each instance of the template. */
const namesOf = (unit: string) => [unit.replace(/@.*/, ""), unit];

function owingRestart(state: MachineState, units: readonly string[]): MachineState {
  const services = [...state.services].map(
    ([unit, service]) =>
      [
        unit,
        namesOf(unit).some((it) => units.includes(it))
          ? { ...service, owed: "restart" as const }
          : service,
      ] as const,
  );
  return { ...state, services: new Map(services) };
}

export const RESTART_SERVICES: ApplyProcedure = {
  name: "restart",
  options: () => [
    new Option(
      "--restart <services>",
      `also restart these, with commas: ${SERVICES.map(({ unit }) => unit).join(", ")}. A repeated run restarts all again`,
    ).argParser(listArgument),
  ],
  async plan(context) {
    const units = context.flags.restart!;
    const present = new Set(
      [...context.states.values()].flatMap((it) => [...it.services.keys()].flatMap(namesOf)),
    );
    const unknown = units.find((unit) => !present.has(unit));
    if (unknown !== undefined)
      throw new ToolError(`no machine has a service ${unknown}`, {
        hint: `They have ${listText([...present])}.`,
      });
    requireMachines(context);
    const states = [...context.states].map(
      ([host, state]) => [host, owingRestart(state, units)] as const,
    );
    return await planChanges({ ...context, states: new Map(states) });
  },
};
