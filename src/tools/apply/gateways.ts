/** `cluster apply --gateways` and `--drop-gateways`, and what every procedure says about gateways that it has not reached. */
import { join } from "node:path";
import { Option } from "commander";
import { listText } from "../../base/text/figures.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import { gatewayFiles } from "../setup/gateway-files.ts";
import { checkHosts } from "../setup/init-cluster.ts";
import { mixedMachine } from "../setup/install-machine.ts";
import { ANY_GATEWAY, GATEWAY_FILE } from "../setup/machine-files.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import { requireServing, storeSteps, withFolderOf } from "./add-machines.ts";
import { listArgument } from "./apply-options.ts";
import type { ClusterFolder, MachineFolder } from "./folder/cluster-folder.ts";
import { sessionOf } from "./machine-steps.ts";
import { planChanges, requireMachines } from "./match-folder.ts";
import type { ApplyProcedure, ProcedureContext, Step } from "./procedure.ts";
import { requireOwnMachine } from "./refusals.ts";

export function anyGatewayWords(folder: ClusterFolder): string[] {
  if (folder.machine(ANY_GATEWAY) === undefined) return [];
  return [
    `Copy ${join(folder.path, ANY_GATEWAY)} to its hosts, and run there: sudo dkv cluster install --update ${ANY_GATEWAY}`,
  ];
}

/** Throws ToolError if the stored folder has a machine that the procedure has left out. */
export function requireNoneLeftOut(stored: ClusterFolder, worked: ClusterFolder): void {
  const isLeftOut = (host: string) => !worked.machines.some((each) => each.host === host);
  const hosts = stored.machinesWith("gateway").flatMap(({ host }) => (isLeftOut(host) ? host : []));
  if (hosts.length === 0) return;
  const apply = `dkv cluster apply ${shellWord(stored.path)}`;
  throw new ToolError(`all else is done, but ${listText(hosts)} did not answer`, {
    hint: `Later, run: ${apply}\nFor a host that is gone: ${apply} --drop-gateways ${hosts.join(",")}`,
    exitCode: EXIT_FAILED,
  });
}

export const ADD_GATEWAYS: ApplyProcedure = {
  name: "gateways",
  options: () => [
    new Option(
      "--gateways <hosts>",
      `hosts of applications that get a gateway; ${ANY_GATEWAY} is for all without ssh`,
    ).argParser(listArgument),
  ],
  target(stored, { gateways: hosts = [] }, site) {
    checkHosts({ hosts });
    const { files } = stored.machinesWith("node")[0]!;
    return hosts.reduce((folder, host) => {
      const known = folder.machine(host);
      if (known === undefined) return withFolderOf(folder, host, gatewayFiles(host, files), site);
      if (known.service("gateway") === undefined) throw mixedMachine(host);
      return folder;
    }, stored);
  },
  async plan(context) {
    const { folder, flags } = context;
    await requireServing(context, "--gateways");
    requireMachines(context);
    const { notes, steps } = await planChanges(context);
    const title = `${folder.path}: write the folders of ${listText(flags.gateways!)}`;
    return { notes, steps: [...storeSteps(context, title), ...steps] };
  },
};

/** The files go, since they have the cluster's secrets. The machine keeps them aside, for root alone. */
function dropSteps(context: ProcedureContext, machine: MachineFolder): Step[] {
  const { host } = machine;
  const state = context.states.get(host);
  if (state === undefined) return [];
  requireOwnMachine(machine, state);
  if (state.version === undefined) return [];
  const session = sessionOf(context, machine);
  const service = machine.service("gateway")!;
  const names = [...new Set([...machine.files.keys(), GATEWAY_FILE])];
  const remove = async () => {
    const files = new Map(names.map((name) => [name, undefined]));
    const kept = await session.updateFiles({ files, applied: new Map(), owed: new Map() });
    if (kept !== undefined) context.site.say(`    the former files are in ${kept}`);
  };
  return [
    {
      title: `${host}: stop and disable ${service.unit}`,
      run: () => session.control("disable", service),
    },
    { title: `${host}: remove ${names.join(", ")}`, run: remove },
  ];
}

export const DROP_GATEWAYS: ApplyProcedure = {
  name: "drop gateways",
  options: () => [
    new Option(
      "--drop-gateways <hosts>",
      "stop these gateways and forget them, also if a host is gone",
    ).argParser(listArgument),
  ],
  canLack: () => true,
  plan(context) {
    const { folder, flags } = context;
    const notes: string[] = [];
    const dropped = flags.dropGateways!.flatMap((host) => {
      const machine = folder.machine(host);
      if (machine === undefined) notes.push(`${folder.path} has no ${host}.`);
      else if (machine.service("gateway") === undefined)
        throw new ToolError(`${host} is no gateway`, { hint: "Name only hosts of gateways." });
      return machine ?? [];
    });
    const paths = dropped.flatMap(({ host, files }) =>
      [...files.keys()].map((it) => `${host}/${it}`),
    );
    const without = folder.with(paths.map((path) => [path, undefined]));
    const hosts = listText(dropped.map(({ host }) => host));
    const steps = [
      ...dropped.flatMap((machine) => dropSteps(context, machine)),
      ...storeSteps(
        { ...context, folder: without },
        `${folder.path}: remove the folders of ${hosts}`,
      ),
    ];
    const lastWords = [
      `The cluster's secrets have been on ${hosts}. If you no longer trust a host, change them: dkv cluster rotate`,
    ];
    return Promise.resolve({ notes, steps, lastWords });
  },
};
