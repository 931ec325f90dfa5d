/**
 * The scripts that run on a machine, as root. They need only Debian's essential programs, systemd and OpenSSL.
 * Each gets its values as arguments, so that those stay text. A failing one says why on standard error.
 */

/** `as USER WORD…` */
const AS = `as() { local user=$1; shift; setpriv --reuid="$user" --regid="$user" --init-groups "$@"; }`;
const FAIL = `fail() { echo "$*" >&2; exit 1; }`;

/** BYTES_MAX PATH…: prints the version, the architecture, and each file's path and content in base64. */
export const OBSERVE_FILES = `${FAIL}
command -v dpkg >/dev/null && command -v systemctl >/dev/null || fail "it needs dpkg and systemd, as Debian has them"
dpkg-query -W -f '\${db:Status-Status} \${Version}' dkv 2>/dev/null | sed -n 's/^installed //p' | tr -d '\\n'; echo
dpkg --print-architecture
bytes=$1; shift
shopt -s nullglob
for place; do
  for file in "$place" "$place"/*; do
    [ -f "$file" ] && [ "$(stat -L -c %s "$file")" -le "$bytes" ] || continue
    echo "$(printf %s "$file" | base64 -w0) $(base64 -w0 <"$file")"
  done
done`;

/** PATH…: prints a line for each, with its SHA-256 if it exists. */
export const HASH_FILES = `for file; do if [ -f "$file" ]; then sha256sum <"$file" | cut -c1-64; else echo; fi; done`;

/**
 * UNIT KIND DATA OWED_FILE ZOO_CFG: prints lines of name=value. ZooKeeper has no mode while the package's script is still the main
 * process: the script is about to restart a server that has just received its copy.
 */
export const OBSERVE_SERVICE = `set +e
systemctl show -p ActiveState -p UnitFileState "$1" || exit
pid=$(systemctl show -P MainPID "$1")
echo "Program=$(readlink "/proc/$pid/exe")"
echo "Owed=$(cat "$4" 2>/dev/null)"
if [ "$2" = node ] && [ -e "$3/IDENTITY" ]; then echo Data=yes; echo "Identity=$(head -c 200 "$3/IDENTITY" | tr -d '\\n')"; fi
[ "$2" = zookeeper ] && [ -e "$5" ] || exit 0
if ls "$3/version-2" 2>/dev/null | grep -qE '^(snapshot|log)\\.'; then echo Data=yes; fi
[ "$pid" != 0 ] && [ "$(cat "/proc/$pid/comm" 2>/dev/null)" != zookeeper ] || exit 0
cfg=$5
setting() { tr -d ' \\t\\r' <"$cfg" | sed -n "s/^$1=//p" | tail -n 1; }
if [ -n "$(setting clientPort)" ]; then
  host=$(setting clientPortAddress)
  timeout 5 bash -c 'exec 3<>"/dev/tcp/$0/$1" && printf srvr >&3 && cat <&3' "\${host:-127.0.0.1}" "$(setting clientPort)"
else
  host=$(setting secureClientPortAddress)
  printf srvr | timeout 5 openssl s_client -quiet -cert "$(setting ssl.keyStore.location)" -connect "\${host:-127.0.0.1}:$(setting secureClientPort)"
fi 2>/dev/null | sed -n 's/^Mode: /Mode=/p'`;

/** PATH SHA256: succeeds if the file has that content. Otherwise it leaves an empty one. */
export const HAS_UPLOAD = `[ "$(sha256sum 2>/dev/null <"$1" | cut -c1-64)" != "$2" ] || exit 0
umask 022; mkdir -p "$(dirname "$1")"; : >"$1"; exit 3`;

export const APPEND = `cat >>"$1"`;

/** PACKAGE HAS_ZOOKEEPER OWED_FILE…  A first installation needs apt's lists for Java, but may do without them. */
export const INSTALL_PACKAGE = `package=$1 recommends=$2; shift 2
for owed; do echo restart >"$owed"; done
umask 022
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
if [ "$recommends" = true ] && ! dpkg -s dkv >/dev/null 2>&1; then apt-get -q update >&2 || :; fi
apt-get -q -y -o DPkg::Lock::Timeout=300 -o APT::Install-Recommends="$recommends" --allow-downgrades --reinstall install "$package" >&2`;

/**
 * PROGRAM PACKAGE (NAME BYTES)…, with the contents as input. With a PACKAGE, its program judges in place of PROGRAM.
 * Prints the folder, and then the verdict as JSON.
 */
export const CHECK_FILES = `program=$1 package=$2; shift 2
mkdir "$WORK/folder"; echo "$WORK/folder"
while [ $# -gt 0 ]; do head -c "$2" >"$WORK/folder/$1"; shift 2; done
if [ -n "$package" ]; then
  program=$(dirname "$program")/.dkv-candidate
  trap 'rm -f "$program"' EXIT
  dpkg-deb --fsys-tarfile "$package" | tar -xO ./usr/bin/dkv >"$program"
  chmod 700 "$program"
fi
"$program" --version >/dev/null
"$program" cluster check --local "$WORK/folder" --json || [ $? = 1 ]`;

/** PATH. NFS may allow the user more than root, so the user tries first. */
export const PREPARE_BACKUP = `${AS}; ${FAIL}
parent=$(dirname "$1")
works() { as dkv sh -c '[ -d "$0" ] || mkdir "$0"; probe=$(mktemp "$0/.probe.XXXXXX") && rm "$probe"' "$1" 2>/dev/null; }
works "$1" && exit
[ -d "$parent" ] || fail "$parent does not exist. Mount the file system that all machines share there"
ids="$(id -u dkv):$(id -g dkv)"
owner=$(stat -c %u:%g "$1" 2>/dev/null) || :
if [ -n "$owner" ] && [ "\${owner%:*}" != 0 ] && [ "\${owner%:*}" != "\${ids%:*}" ]; then
  fail "$1 belongs to $owner, and dkv is $ids here. Give the user and group dkv the same ids on all machines"
fi
{ [ -d "$1" ] || mkdir "$1"; } 2>/dev/null && chown dkv: "$1" 2>/dev/null && works "$1" && exit
fail "the user dkv cannot write $1, and root cannot change that, as with root_squash or a read-only mount. On the file server, give the directory of $parent to $ids"`;

/**
 * ASIDE APPLIED_FILE APPLIED OWED_COUNT (OWED_FILE WORK)… (PATH BYTES)…, with the contents as input. BYTES `-` removes a file.
 * All drafts are whole before the first file changes. Prints ASIDE if it has kept a file there.
 */
export const UPDATE_FILES = `aside=$1 record=$2 applied=$3 owed=("\${@:5:2*$4}"); shift $((4 + 2 * $4))
files=("$@")
draft() { echo "$(dirname "$1")/.$(basename "$1").dkv-draft"; }
while [ $# -gt 0 ]; do
  if [ "$2" != - ]; then
    new=$(draft "$1"); rm -f "$new"; head -c "$2" >"$new"
    chgrp --reference="$(dirname "$1")" "$new"; chmod 640 "$new"; sync "$new"
  fi
  if [ -e "$1" ] || [ -L "$1" ]; then
    [ -n "$kept" ] || { mkdir -p "$(dirname "$aside")"; kept=$(mktemp -d "$aside-XXXX"); }
    cp -a "$1" "$kept/"; sync "$kept"
  fi
  shift 2
done
set -- "\${owed[@]}"
while [ $# -gt 0 ]; do grep -qsx restart "$1" || echo "$2" >"$1"; shift 2; done
set -- "\${files[@]}"
while [ $# -gt 0 ]; do
  if [ "$2" = - ]; then rm -f "$1"; else mv -fT "$(draft "$1")" "$1"; fi
  sync "$(dirname "$1")"; shift 2
done
mkdir -p "$(dirname "$record")"; printf %s "$applied" >"$record.new"; sync "$record.new"; mv "$record.new" "$record"
printf %s "$kept"`;

/**
 * ACTION UNIT OWED_FILE DATA. A restart waits for the stop, so that no later check takes the former process for the new one.
 * Only a start makes a node's directory DATA: a service that runs without it lacks its disk.
 */
export const CONTROL = `${AS}
if [ "$1" = start ] && [ -n "$4" ]; then as dkv mkdir -p -m 0700 "$4"; fi
case $1 in
  disable) case $(systemctl show -P UnitFileState "$2") in enabled*) systemctl disable --quiet "$2"; sync /etc/systemd/system/*.wants 2>/dev/null || : ;; esac ;&
  stop) [ "$(systemctl show -P ActiveState "$2")" = inactive ] || systemctl stop "$2"; exit ;;
  reload) systemctl reload "$2" ;;
  restart) systemctl stop "$2" ;;&
  *) systemctl enable --quiet "$2"; systemctl start --no-block "$2" ;;
esac
echo check >"$3"`;

/** DIRECTORY SUFFIX: prints the new place. A mount or a link cannot be renamed, so its entries move into a folder within it. */
export const MOVE_ASIDE = `${FAIL}
shopt -s nullglob dotglob
entries=()
for entry in "$1"/*; do
  case \${entry##*/} in lost+found | aside-*) continue ;; esac
  if [ -L "$entry" ] || mountpoint -q "$entry"; then fail "$entry is a link or a mount. Move its files and those of $1 away yourself"; fi
  entries+=("$entry")
done
[ \${#entries[@]} -gt 0 ] || exit 0
if [ -L "$1" ] || mountpoint -q "$1"; then
  aside=$(mktemp -d "$1/$2-XXXX"); chown --reference="$1/" "$aside"; mv "\${entries[@]}" "$aside"
else
  aside=$(mktemp -d "$1.$2-XXXX"); mv -T "$1" "$aside"
  mkdir "$1"; chown --reference="$aside" "$1"; chmod --reference="$aside" "$1"
fi
sync "$(dirname "$aside")"; printf %s "$aside"`;

/**
 * PROGRAM PACKAGE SCRATCH COMMAND, with the request as input. With a PACKAGE, its program works in place of PROGRAM.
 * Standard error becomes notes, which a lost connection only drops.
 */
export const RESCUE = `program=$1 package=$2 scratch=$3 candidate=$(dirname "$1")/.dkv-candidate
rm -rf "$scratch"; mkdir "$scratch"
trap 'rm -rf "$scratch" "$candidate"' EXIT
if [ -n "$package" ]; then
  program=$candidate
  dpkg-deb --fsys-tarfile "$package" | tar -xO ./usr/bin/dkv >"$program"
  chmod 755 "$program"
fi
relay() { trap '' PIPE; while IFS= read -r line; do printf '\\n%s note %s\\n' "$MARKER" "$line" >&8 || :; done 2>/dev/null; }
{ "$program" cluster "$4" "$scratch" 2>&1 >&3 8>&- | relay; } 3>&1`;

/** USER COUNT (NAME=VALUE)… WORD… */
export const RUN_PROGRAM = `${AS}
user=$1 count=$2; shift 2
for assignment in "\${@:1:count}"; do export "$assignment"; done
shift "$count"
if [ "$user" = root ]; then "$@"; else as "$user" "$@"; fi`;
