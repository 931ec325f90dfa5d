#!/bin/sh
# boot.sh FOLDER NAME BACKUPS [ZOOKEEPER]: boots systemd in FOLDER/root, on overlays of this system's programs.
# With LAB and TOOLS in the environment it also has sshd and sudo. TOOLS has their packages, LAB the keys, and the builds of dkv are beside LAB.
# It has to be the first process of new namespaces (machines.ts). Every change stays in FOLDER.
set -eu
[ $$ = 1 ]
folder=$1
mkdir -p "$folder/root"
mount --bind "$folder/root" "$folder/root"
cd "$folder/root"
mkdir -p dev proc sys run tmp srv old opt home root var/tmp var/log/apt var/cache/apt var/lib/apt/lists var/backups/dkv
chmod 1777 tmp var/tmp
for part in usr etc; do
  mkdir -p $part "$folder/upper/$part" "$folder/scratch/$part"
  mount -t overlay -o "lowerdir=${TOOLS:+$TOOLS/$part:}/$part,upperdir=$folder/upper/$part,workdir=$folder/scratch/$part" overlay $part
done
for part in bin sbin lib lib64; do ln -sfn usr/$part $part; done
cp --remove-destination /etc/hosts etc/hosts
if [ -n "${LAB-}" ]; then
  cp "$LAB/keys/host" "$LAB/keys/operator.pub" etc/ssh
  mount --mkdir --bind -o ro "$LAB/../programs" opt/programs
fi
mount --bind "$3" var/backups/dkv
if [ $# = 4 ]; then mount --mkdir --bind -o ro "$4" opt/zookeeper; fi

# The kernel's settings and the disks are out of reach.
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mount --mkdir -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
pivot_root . old
cd /
umount --lazy old
mount --make-rshared /

if [ ! -e /var/prepared ]; then
  # No service of the real system starts here, and apt has no sources.
  rm -rf /etc/systemd/system/* /usr/lib/systemd/system/*.wants /usr/lib/systemd/system-generators
  rm -rf /etc/apt/sources.list* /etc/apt/apt.conf.d/* /etc/machine-id /etc/hostname
  mkdir /etc/apt/sources.list.d
  echo 'Dpkg::Use-Pty "0";' > /etc/apt/apt.conf.d/plain-output
  systemd-id128 new > /etc/machine-id
  echo "$2" > /etc/hostname
  mkdir /etc/systemd/system/sysinit.target.wants
  ln -s /usr/lib/systemd/system/systemd-journald.service /etc/systemd/system/sysinit.target.wants

  # These only save CPU time. apt needs seconds for the real list of packages.
  mkdir -p /var/lib/dpkg/info /var/lib/dpkg/updates
  for name in libc6 passwd openssl default-jre-headless libzookeeper-java; do
    printf '%s\n' "Package: $name" 'Status: install ok installed' 'Maintainer: Debian' 'Version: 99' \
      "Architecture: $(dpkg --print-architecture)" 'Description: of the real system' ''
    touch /var/lib/dpkg/info/$name.list
  done > /var/lib/dpkg/status
  echo force-unsafe-io > /etc/dpkg/dpkg.cfg.d/unsafe-io
  mkdir -p /etc/systemd/system.conf.d
  printf '[Manager]\nDefaultEnvironment="JAVA_TOOL_OPTIONS=%s" %s\n' \
    '-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xshare:auto' \
    'DKV_ENGINE_WARM_UP_MS=0 BUN_JSC_useFTLJIT=0' > /etc/systemd/system.conf.d/compilers.conf
fi
if [ ! -e /var/prepared ] && [ -n "${LAB-}" ]; then
  useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd || [ $? = 9 ]
  useradd --create-home --shell /bin/bash --password '*' deploy
  chmod 700 ~deploy
  rm -f /etc/sudoers.d/*
  echo 'deploy ALL=(ALL:ALL) NOPASSWD: ALL' > /etc/sudoers.d/deploy
  chmod 440 /etc/sudoers /etc/sudoers.d/deploy
  printf '%s\n' 'HostKey /etc/ssh/host' 'AuthorizedKeysFile /etc/ssh/operator.pub' 'AllowUsers deploy' 'LogLevel VERBOSE' \
    'PasswordAuthentication no' 'KbdInteractiveAuthentication no' 'Subsystem sftp internal-sftp' > /etc/ssh/sshd_config
  printf '%s\n' '[Service]' 'Type=notify' 'ExecStart=/usr/sbin/sshd -D' 'KillMode=process' 'RuntimeDirectory=sshd' \
    > /etc/systemd/system/ssh.service
  mkdir /etc/systemd/system/multi-user.target.wants
  ln -s ../ssh.service /etc/systemd/system/multi-user.target.wants
fi
touch /var/prepared
# As Debian's installer does.
sed -i "s/^.* $2\$/127.0.1.1 $2/" /etc/hosts
exec env -i container=dkv setpriv --bounding-set=-sys_time,-sys_module,-sys_boot,-sys_rawio \
  /usr/lib/systemd/systemd --unit=multi-user.target
