#!/bin/sh
# The image's entry point, and under their names the programs of Redis and Valkey. It always ends in exec, so the server is
# process 1 and gets the signals.
#
#     the first argument is                                       what runs
#     a command of dkv, a flag, a configuration file, or absent   dkv
#     another program, such as sh or redis-cli                    that program
set -eu

# Bun's pool has one thread for each core that the container may use, which can be too few for syncs beside reads.
widen_pool() {
  [ -z "${UV_THREADPOOL_SIZE:-}${GOMAXPROCS:-}" ] || return 0
  quota=max period=1
  [ ! -r /sys/fs/cgroup/cpu.max ] || read -r quota period </sys/fs/cgroup/cpu.max
  if [ "$(nproc)" -lt 6 ] || { [ "$quota" != max ] && [ $((quota / period)) -lt 6 ]; }; then
    export UV_THREADPOOL_SIZE=6
  fi
}

dkv() {
  widen_pool
  # The options keep Bun from loading .env, bunfig.toml and tsconfig.json of the working directory.
  exec bun --no-env-file --config=/dev/null --tsconfig-override=/dev/null /opt/dkv/src/main.ts "$@"
}

# A file that is mounted for the image of Bitnami or Redis Stack may have a password, so it must not go unread.
refuse_unread_files() {
  [ "${DKV_IMAGE_VARIABLES:-}" != ignore ] || return 0
  for file in /opt/bitnami/redis/mounted-etc/*.conf /opt/bitnami/valkey/mounted-etc/*.conf /redis-stack.conf; do
    case " $* ${REDIS_OVERRIDES_FILE:-} ${VALKEY_OVERRIDES_FILE:-} " in
      *[\ =]"$file "*) ;;
      *) [ ! -f "$file" ] || {
        echo "dkv: $file would not be read. Add --include $file to the command, or set DKV_IMAGE_VARIABLES=ignore" >&2
        exit 1
      } ;;
    esac
  done
}

# The tools have to find the same directory as the server.
for volume in /bitnami/redis /bitnami/valkey; do
  [ ! -d "$volume" ] || export DKV_VOLUMES="$volume/data:${DKV_VOLUMES:-}"
done

serve() {
  refuse_unread_files "$@"
  # Redis's image works in /data, which is what `dir ./` of its configuration file means.
  if [ "$PWD" = /opt/dkv ] && [ ! -f "./${1:-}" ]; then cd /data; fi
  dkv server "$@"
}

# A mounted configuration file may be executable, so the mode of a file does not decide.
is_program() {
  case "$1" in
    *.conf) return 1 ;;
    */*.sh) [ -x "$1" ] ;;
    */*) [ -f "$1" ] && [ -x "$1" ] && head -c 4 "$1" | grep -qaE '^(#!|.ELF)' ;;
    *) [ ! -e "$1" ] && command -v "$1" >/dev/null ;;
  esac
}

case "${0##*/}" in
  *-server) serve "$@" ;;
  *-cli) dkv cli --redis-status "$@" ;;
  # dkv says what replaces it.
  *-sentinel) dkv "${0##*/}" ;;
esac

case "${1:-}" in
  # Some of these are programs of the system, too.
  gateway | check | repair | users | cli | cluster | bench | import | export | restore | verify | backup | playground | help) dkv "$@" ;;
  server | /opt/bitnami/scripts/*/run.sh) shift && serve "$@" ;;
  "" | -*) serve "$@" ;;
esac
if is_program "$1"; then exec "$@"; fi
case "$1" in
  *.conf | */*) serve "$@" ;;
  *) dkv "$@" ;;
esac
