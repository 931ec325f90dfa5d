/** The fields of INFO dkv about the servers of ZooKeeper and about DNS. They are absent until the node has looked. */
import { dueParts } from "../../../base/net/certificate-life.ts";
import { isInQuorum, type ZookeeperServerReport } from "../../../base/reports/ensemble-report.ts";
import type { Replication } from "../../../cluster/replication-status.ts";
import type { InfoField } from "./text.ts";

const seconds = (ms: number) => Math.floor(ms / 1000);

function serverLine(server: ZookeeperServerReport): string {
  const { host, port, address, state, reason, steadyMs, certificateEndMs, certificateDue } = server;
  return [
    `host=${host},port=${port},ip=${address},state=${state},steady_ms=${Math.floor(steadyMs)}`,
    ...(certificateEndMs === undefined
      ? []
      : [`certificate_end_time=${seconds(certificateEndMs)}`]),
    ...(certificateDue === undefined ? [] : [dueParts(certificateDue)]),
    ...(reason === "" ? [] : [`reason=${reason.replace(/[\s,]+/g, " ")}`]),
  ].join(",");
}

export function zookeeperFields({ ensemble }: Replication): InfoField[] {
  const report = ensemble?.report;
  if (report === undefined) return [];
  const { ageMs, servers, voterCount, closedPorts, files, machineAddresses } = report;
  const problem = ensemble?.lookupProblem;
  const unanswered = ensemble?.unansweredName;
  return [
    ["zookeeper_look_ms_ago", Math.floor(ageMs)],
    ["zookeeper_servers", servers.filter(({ state }) => state !== "observer").length],
    ["zookeeper_servers_in_quorum", servers.filter(({ state }) => isInQuorum(state)).length],
    ...(voterCount === undefined ? [] : [["zookeeper_voters", voterCount] as const]),
    ...servers.map((server, at): InfoField => [`zookeeper_server${at}`, serverLine(server)]),
    ...closedPorts.map(({ host, address, port, use }, at): InfoField => {
      return [`zookeeper_closed_port${at}`, `host=${host},port=${port},ip=${address},use=${use}`];
    }),
    ...files.map(({ use, directive, endMs, due }, at): InfoField => {
      return [
        `zookeeper_tls_file${at}`,
        `use=${use},directive=${directive},end_time=${seconds(endMs)},${dueParts(due)}`,
      ];
    }),
    ...(machineAddresses === undefined
      ? []
      : [["machine_addresses", machineAddresses.join()] as const]),
    ...(problem === undefined ? [] : [["dns_problem", problem.replace(/\s+/g, " ")] as const]),
    ...(unanswered === undefined ? [] : [["dns_unanswered_host", unanswered] as const]),
  ];
}
