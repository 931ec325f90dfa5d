/**
 * INFO memory. used_memory is the memory that the process has allocated, and maxmemory is its limit. It is not the size of the
 * data, most of which is on disk.
 */

import type { Client } from "../../../execution/client.ts";
import type { ServerContext } from "../../../execution/handler.ts";
import type { Scripting } from "../../../execution/scripts/scripting.ts";
import { type InfoField, percentText, sizeFields, zeros } from "./text.ts";

export interface MemoryParts {
  readonly segments: number;
  readonly memtable: number;
  readonly blockCache: number;
  readonly images: number;
  readonly tables: number;
  readonly clients: number;
}

/** Returns the memory of a client's waiting requests and replies. */
function bufferBytes({ keptBytes, queryBytes, reply }: Client): number {
  return keptBytes + queryBytes + reply.buffer.length + reply.pieceBytes;
}

/** Returns the memory that dkv accounts for, by its use. */
export function memoryParts({ store, clients }: ServerContext): MemoryParts {
  const { memory } = store.statistics;
  let clientBytes = 0;
  for (const client of clients.all()) clientBytes += bufferBytes(client);
  return {
    segments: memory.segments,
    memtable: memory.memtable + memory.segmentIndexes,
    blockCache: memory.blockCache,
    images: memory.images,
    tables: memory.tables,
    clients: clientBytes,
  };
}

export function memoryFields(server: ServerContext, reading = server.memory.read()): InfoField[] {
  const { startupBytes, peakBytes } = server.memory;
  const parts = memoryParts(server);
  const used = reading.allocatedBytes;
  const grown = Math.max(0, used - startupBytes);
  const dataset = Math.min(grown, parts.segments + parts.blockCache + parts.images);
  const resident = reading.residentBytes;
  const ratio = (resident / Math.max(1, used)).toFixed(2);
  return [
    ...sizeFields("used_memory", used),
    ...sizeFields("used_memory_rss", resident),
    ...sizeFields("used_memory_peak", peakBytes),
    ["used_memory_peak_perc", percentText(used, peakBytes)],
    ["used_memory_overhead", used - dataset],
    ["used_memory_startup", startupBytes],
    ["used_memory_dataset", dataset],
    ["used_memory_dataset_perc", percentText(dataset, grown)],
    ...sizeFields("total_system_memory", server.host.memoryBytes),
    ...scriptFields(server.scripts),
    ...sizeFields("maxmemory", server.config.memoryBytes),
    ["maxmemory_policy", server.config.get("maxmemory-policy")],
    // The allocator has no count of its own, so these are the memory of the process.
    ...["allocated", "active", "resident"].map((of): InfoField => [`allocator_${of}`, used]),
    ["allocator_frag_ratio", "1.00"],
    ["allocator_frag_bytes", 0],
    ["allocator_rss_ratio", "1.00"],
    ["allocator_rss_bytes", 0],
    ["rss_overhead_ratio", ratio],
    ["rss_overhead_bytes", resident - used],
    ["mem_fragmentation_ratio", ratio],
    ["mem_fragmentation_bytes", resident - used],
    ["mem_not_counted_for_evict", 0],
    ...zeros("mem_replication_backlog mem_total_replication_buffers mem_clients_slaves"),
    ["mem_clients_normal", parts.clients],
    ...zeros("mem_cluster_links mem_aof_buffer"),
    ["mem_allocator", server.host.runtime],
    ...zeros("active_defrag_running lazyfree_pending_objects lazyfreed_objects"),
  ];
}

/** Scripts and functions share their engines, whose memory counts for EVAL. */
function scriptFields({ cache, engines, functions: { counts } }: Scripting): InfoField[] {
  return [
    ...sizeFields("used_memory_lua", engines.usedBytes),
    ["number_of_cached_scripts", cache.count],
    ["number_of_functions", counts.functions],
    ["number_of_libraries", counts.libraries],
    ["used_memory_vm_eval", engines.usedBytes],
    ["used_memory_scripts_eval", cache.bytes],
    ["used_memory_vm_functions", 0],
    ...sizeFields("used_memory_vm_total", engines.usedBytes),
    ["used_memory_functions", counts.bytes],
    ...sizeFields("used_memory_scripts", cache.bytes + counts.bytes),
  ];
}
