# guard DATA_DIR ID SERVER_LINES COMMAND...: becomes COMMAND, which runs ZooKeeper's server number ID.
# A server without data has forgotten what it has acknowledged, and its vote could elect a stale server. So it first runs
# without a vote, until it has a copy from a leader, or all other servers run, as in a new ensemble.
# The file DATA_DIR/initialize lets it vote at once.
guard() {
  data=$1
  others=$(printf '%s\n' "$3" | tr ' ' '\n' | grep -v "^server\.$2=" |
    sed -nE 's,^server\.[0-9]+=(\[([^]]+)\]|([^:]+)):[0-9]+:([0-9]+).*,\2\3/\4,p')
  shift 3
  drop_unfinished
  if [ -n "$others" ] && [ ! -e "$data/initialize" ] && is_empty; then
    echo "This server has no data: it votes once it has a copy, or all other servers run."
    JAVA_TOOL_OPTIONS="${JAVA_TOOL_OPTIONS:-} -Dzookeeper.db.autocreate=false" "$@" &
    server=$!
    trap 'kill $server; wait $server || :; exit 143' TERM INT
    seen=0
    until [ $seen = 3 ] || grep -qs '^[1-9]' "$data/version-2/currentEpoch"; do
      sleep 1
      kill -0 $server 2>/dev/null || { wait $server; exit; }
      if [ -e "$data/version-2/currentEpoch" ] && all_run && is_empty; then seen=$((seen + 1)); else seen=0; fi
    done
    kill $server
    wait $server || :
  fi
  drop_unfinished
  rm -f "$data/initialize"
  exec "$@"
}
# A server without a vote stores the epoch -1, and does not start with it. ZooKeeper also loads a snapshot that it has not renamed yet.
drop_unfinished() {
  epoch=$data/version-2/currentEpoch
  if is_empty || [ ! -e "$epoch" ] || grep -qs '^-1' "$epoch"; then
    rm -f "$data"/version-2/snapshot.*.tmp "$data/version-2/acceptedEpoch" "$epoch"
  fi
}
is_empty() { ! ls "$data/version-2" 2>/dev/null | grep -qE '^(snapshot|log)\.[0-9a-f]+'; }
all_run() {
  for other in $others; do timeout 2 bash -c ': <"/dev/tcp/$0"' "$other" 2>/dev/null || return 1; done
}
