/** What an operator can do about each event of LATENCY, and about each cause of a stall. */
import type { LatencyEventName } from "./latency-monitor.ts";
import type { StallCause } from "./loop-delays.ts";

const COMMAND_ADVICE =
  "A command's time is its own work: waits for the disk and for synced writes are not in it. " +
  "Look at SLOWLOG GET for commands over many keys or large values, and at INFO dkv for stalls and compaction.";

export const EVENT_ADVICE: Record<LatencyEventName, string> = {
  command: COMMAND_ADVICE,
  "fast-command": COMMAND_ADVICE,
  "event-loop":
    "All clients wait while the event loop is delayed. Look for other events of the same second, and for stalls in the server log.",
  "garbage-collection":
    "Garbage collections stop the event loop. If gc_forced_full in INFO dkv grows, raise maxmemory.",
  "log-fsync":
    "With appendfsync always, every write waits for a sync. Give dkv a faster disk, or one that no other program uses.",
  "memory-wait":
    "Large requests or replies have waited for memory. Raise maxmemory, or look in CLIENT LIST for clients that send or read slowly.",
  "write-throttle":
    "Writes have waited for flushes, compaction or eviction. Write less, or give dkv a faster disk and a second core.",
};

export const STALL_ADVICE: Record<StallCause, string> = {
  cpu: "it was running. Look at SLOWLOG GET, and raise maxmemory if gc_forced_full in INFO dkv grows",
  core: "it was waiting for a core. Raise the CPU limit, or move other work off this machine",
  blocked: "it was blocked. Look for a slow disk, swapping, or a paused process or virtual machine",
  unknown: "the system does not tell why. Look at SLOWLOG GET, and at the load of the machine",
};
