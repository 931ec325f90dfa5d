/** INFO server, clients and cpu. */
import { redisVersion } from "../../../base/redis-version.ts";
import { shardedCluster } from "../../../execution/cluster-context.ts";
import type { ServerContext } from "../../../execution/handler.ts";
import { DKV_VERSION } from "../../shared/version.ts";
import { type InfoField, zeros } from "./text.ts";

const SECONDS_PER_DAY = 86_400;
/** The LRU clock of Redis has 24 bits, and counts seconds. */
const LRU_CLOCK_MASK = 0xffffff;

export function serverFields({
  cluster,
  clock,
  config,
  host,
  runId,
  startedMs,
}: ServerContext): InfoField[] {
  const uptime = Math.floor((clock.monotonicMs() - startedMs) / 1000);
  const nowMs = clock.wallMs();
  return [
    ["redis_version", redisVersion(config)],
    ["dkv_version", DKV_VERSION],
    ["redis_git_sha1", "00000000"],
    ["redis_git_dirty", 0],
    ["redis_build_id", `dkv-${DKV_VERSION}`],
    ["redis_mode", shardedCluster({ cluster }) === undefined ? "standalone" : "cluster"],
    ["os", host.system],
    ["arch_bits", 64],
    ["monotonic_clock", "POSIX clock_gettime"],
    ["multiplexing_api", clock.turns === undefined ? "epoll" : "io_uring"],
    ["process_id", host.pid],
    ["process_supervised", "no"],
    ["run_id", runId],
    ["tcp_port", config.get("port") || config.get("tls-port")],
    ["server_time_usec", Math.floor(nowMs * 1000)],
    ["uptime_in_seconds", uptime],
    ["uptime_in_days", Math.floor(uptime / SECONDS_PER_DAY)],
    ["hz", 10],
    ["configured_hz", 10],
    ["lru_clock", Math.floor(nowMs / 1000) & LRU_CLOCK_MASK],
    ["executable", host.executable],
    ["config_file", config.file ?? ""],
    ["io_threads_active", 0],
    ["availability_zone", config.get("availability-zone")],
  ];
}

export function clientFields(server: ServerContext): InfoField[] {
  const { clients, config, tracking, blockedClients } = server;
  let blocked = 0;
  let inputMax = 0;
  let outputMax = 0;
  for (const client of clients.all()) {
    if (clients.isBlocked(client)) blocked++;
    inputMax = Math.max(inputMax, client.queryBytes);
    outputMax = Math.max(outputMax, client.reply.pendingBytes);
  }
  return [
    ["connected_clients", clients.count],
    ["cluster_connections", 0],
    ["maxclients", config.get("maxclients")],
    ["client_recent_max_input_buffer", inputMax],
    ["client_recent_max_output_buffer", outputMax],
    ["blocked_clients", blocked],
    ["tracking_clients", tracking.clientCount],
    ...zeros("clients_in_timeout_table"),
    ...(config.isRedis74 ? [["total_blocking_keys", blockedClients.keyCount] as InfoField] : []),
  ];
}

function seconds(micros: number): string {
  return (micros / 1e6).toFixed(6);
}

export function cpuFields({ host }: ServerContext): InfoField[] {
  const cpu = host.cpu();
  return [
    ["used_cpu_sys", seconds(cpu.systemMicros)],
    ["used_cpu_user", seconds(cpu.userMicros)],
    ["used_cpu_sys_children", seconds(0)],
    ["used_cpu_user_children", seconds(0)],
    ["used_cpu_sys_main_thread", seconds(cpu.mainSystemMicros)],
    ["used_cpu_user_main_thread", seconds(cpu.mainUserMicros)],
  ];
}
