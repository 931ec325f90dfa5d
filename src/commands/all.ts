/** The handlers of all commands. */

import type { Handlers } from "../execution/handler.ts";
import { ACL_HANDLERS } from "./access/acl.ts";
import { USER_CHANGE_HANDLERS } from "./access/user-changes.ts";
import { COMMAND_INTROSPECTION_HANDLERS } from "./admin/command-introspection.ts";
import { CONFIG_HANDLERS } from "./admin/config.ts";
import { DEBUG_HANDLERS } from "./admin/debug.ts";
import { INFO_HANDLERS } from "./admin/info/info.ts";
import { LATENCY_HANDLERS } from "./admin/latency.ts";
import { SERVER_HANDLERS } from "./admin/server.ts";
import { WAIT_HANDLERS } from "./admin/server-wait.ts";
import { SLOWLOG_HANDLERS } from "./admin/slowlog.ts";
import { SYNC_HANDLERS } from "./admin/sync.ts";
import { BLOOM_HANDLERS } from "./bloom/bloom.ts";
import { CLUSTER_HANDLERS } from "./cluster/cluster.ts";
import { FAILOVER_HANDLERS } from "./cluster/failover.ts";
import { BLOCKING_POP_HANDLERS } from "./collections/blocking-pops.ts";
import { GEO_HANDLERS } from "./collections/geo.ts";
import { HASH_HANDLERS } from "./collections/hashes.ts";
import { HASH_EXPIRY_HANDLERS } from "./collections/hashes-expiry.ts";
import { LIST_HANDLERS } from "./collections/lists.ts";
import { SET_HANDLERS } from "./collections/sets.ts";
import { SORT_HANDLERS } from "./collections/sort.ts";
import { SORTED_SET_OPERATION_HANDLERS } from "./collections/sorted-set-operations.ts";
import { SORTED_SET_HANDLERS } from "./collections/sorted-sets.ts";
import { CLIENT_HANDLERS } from "./connection/client.ts";
import { CONNECTION_HANDLERS } from "./connection/connection.ts";
import { DUMP_HANDLERS } from "./dump/dump.ts";
import { MIGRATE_HANDLERS } from "./dump/migrate.ts";
import { RESTORE_HANDLERS } from "./dump/restore.ts";
import { FEED_HANDLERS } from "./feed/feed.ts";
import { REPLICAOF_HANDLERS } from "./feed/replicaof.ts";
import { JSON_HANDLERS } from "./json/json.ts";
import { EXPIRY_HANDLERS } from "./keys/expiry.ts";
import { KEY_HANDLERS } from "./keys/keys.ts";
import { KEYSPACE_HANDLERS } from "./keys/keyspace.ts";
import { OBJECT_HANDLERS } from "./keys/object.ts";
import { SCAN_HANDLERS } from "./keys/scan.ts";
import { PUBSUB_HANDLERS } from "./pubsub/pubsub.ts";
import { FUNCTION_HANDLERS } from "./scripts/functions.ts";
import { SCRIPT_HANDLERS } from "./scripts/scripts.ts";
import { SEARCH_HANDLERS } from "./search/search.ts";
import { LABEL_QUERY_HANDLERS } from "./series/label-queries.ts";
import { SERIES_READ_HANDLERS } from "./series/series-reads.ts";
import { SERIES_SHAPE_HANDLERS } from "./series/series-shapes.ts";
import { SERIES_WRITE_HANDLERS } from "./series/series-writes.ts";
import { COUNT_MIN_HANDLERS } from "./sketches/cms.ts";
import { CUCKOO_HANDLERS } from "./sketches/cuckoo.ts";
import { DIGEST_HANDLERS } from "./sketches/tdigest.ts";
import { TOP_K_HANDLERS } from "./sketches/topk.ts";
import { STREAM_DELETION_HANDLERS } from "./streams/stream-deletions.ts";
import { STREAM_ENTRY_HANDLERS } from "./streams/stream-entries.ts";
import { STREAM_GROUP_HANDLERS } from "./streams/stream-groups.ts";
import { STREAM_INFO_HANDLERS } from "./streams/stream-info.ts";
import { STREAM_PENDING_HANDLERS } from "./streams/stream-pending.ts";
import { STREAM_PRODUCER_HANDLERS } from "./streams/stream-producers.ts";
import { STREAM_READ_HANDLERS } from "./streams/stream-reads.ts";
import { BIT_HANDLERS } from "./strings/bits.ts";
import { BITFIELD_HANDLERS } from "./strings/bits-field.ts";
import { BIT_OPERATION_HANDLERS } from "./strings/bits-operation.ts";
import { HYPERLOGLOG_HANDLERS } from "./strings/hyperloglog.ts";
import { STRING_HANDLERS } from "./strings/strings.ts";
import { CONDITION_HANDLERS } from "./strings/strings-conditions.ts";
import { COUNTER_HANDLERS } from "./strings/strings-counters.ts";
import { INCREX_HANDLERS } from "./strings/strings-increx.ts";
import { LCS_HANDLERS } from "./strings/strings-lcs.ts";
import { RANGE_HANDLERS } from "./strings/strings-ranges.ts";
import { TRANSACTION_HANDLERS } from "./transactions/transactions.ts";
import { VECTOR_SET_HANDLERS } from "./vector-sets/vector-sets.ts";

export const COMMAND_HANDLERS: Handlers = {
  ...CONNECTION_HANDLERS,
  ...CLIENT_HANDLERS,
  ...ACL_HANDLERS,
  ...USER_CHANGE_HANDLERS,
  ...CLUSTER_HANDLERS,
  ...COMMAND_INTROSPECTION_HANDLERS,
  ...CONFIG_HANDLERS,
  ...DEBUG_HANDLERS,
  ...INFO_HANDLERS,
  ...LATENCY_HANDLERS,
  ...SERVER_HANDLERS,
  ...SLOWLOG_HANDLERS,
  ...SYNC_HANDLERS,
  ...WAIT_HANDLERS,
  ...STRING_HANDLERS,
  ...CONDITION_HANDLERS,
  ...COUNTER_HANDLERS,
  ...INCREX_HANDLERS,
  ...RANGE_HANDLERS,
  ...LCS_HANDLERS,
  ...BIT_HANDLERS,
  ...BITFIELD_HANDLERS,
  ...BIT_OPERATION_HANDLERS,
  ...VECTOR_SET_HANDLERS,
  ...BLOOM_HANDLERS,
  ...DIGEST_HANDLERS,
  ...TOP_K_HANDLERS,
  ...COUNT_MIN_HANDLERS,
  ...CUCKOO_HANDLERS,
  ...GEO_HANDLERS,
  ...HASH_HANDLERS,
  ...HASH_EXPIRY_HANDLERS,
  ...HYPERLOGLOG_HANDLERS,
  ...SORT_HANDLERS,
  ...LIST_HANDLERS,
  ...BLOCKING_POP_HANDLERS,
  ...SET_HANDLERS,
  ...SORTED_SET_HANDLERS,
  ...SORTED_SET_OPERATION_HANDLERS,
  ...STREAM_DELETION_HANDLERS,
  ...STREAM_ENTRY_HANDLERS,
  ...STREAM_PRODUCER_HANDLERS,
  ...STREAM_GROUP_HANDLERS,
  ...STREAM_INFO_HANDLERS,
  ...STREAM_PENDING_HANDLERS,
  ...STREAM_READ_HANDLERS,
  ...JSON_HANDLERS,
  ...SEARCH_HANDLERS,
  ...SERIES_WRITE_HANDLERS,
  ...SERIES_SHAPE_HANDLERS,
  ...SERIES_READ_HANDLERS,
  ...LABEL_QUERY_HANDLERS,
  ...DUMP_HANDLERS,
  ...MIGRATE_HANDLERS,
  ...RESTORE_HANDLERS,
  ...FAILOVER_HANDLERS,
  ...FEED_HANDLERS,
  ...REPLICAOF_HANDLERS,
  ...EXPIRY_HANDLERS,
  ...KEY_HANDLERS,
  ...KEYSPACE_HANDLERS,
  ...OBJECT_HANDLERS,
  ...PUBSUB_HANDLERS,
  ...SCAN_HANDLERS,
  ...SCRIPT_HANDLERS,
  ...FUNCTION_HANDLERS,
  ...TRANSACTION_HANDLERS,
};
