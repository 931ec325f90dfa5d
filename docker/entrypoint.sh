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

# A volume or a file that is mounted for Bitnami's image would otherwise go unnoticed.
warn_of_mounts() {
  for name in redis valkey; do
    if [ -d "/bitnami/$name" ] && [ "${DKV_DIR:-}" = /data ]; then
      echo "dkv: warning: the data goes to /data, not to /bitnami/$name: mount the volume at /data, or set DKV_DIR" >&2
    fi
    for file in "/opt/bitnami/$name/mounted-etc/"*.conf; do
      case " $* " in
        *" $file "*) ;;
        *) [ ! -f "$file" ] || echo "dkv: warning: $file is not read by itself: give it as the first argument" >&2 ;;
      esac
    done
  done
}

serve() {
  warn_of_mounts "$@"
  # Redis's image works in /data.
  if [ ! -e "${1:-.}" ] && [ -f "/data/$1" ]; then cd /data; fi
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
  server | gateway | check | repair | users | cli | cluster | bench | import | export | restore | verify | backup | playground | help) dkv "$@" ;;
  /opt/bitnami/scripts/*/run.sh) shift && serve "$@" ;;
  "" | -*) serve "$@" ;;
esac
if is_program "$1"; then exec "$@"; fi
case "$1" in
  *.conf) serve "$@" ;;
  *) dkv "$@" ;;
esac
