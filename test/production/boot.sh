#!/bin/sh
# boot.sh FOLDER NAME SHARED [ZOOKEEPER]: boots systemd in FOLDER/root, on overlays of this system's programs.
# It has to be the first process of new namespaces (machines.ts). Every change stays in FOLDER.
set -eu
[ $$ = 1 ]
folder=$1
mkdir -p "$folder/root"
mount --bind "$folder/root" "$folder/root"
cd "$folder/root"
mkdir -p dev proc sys run tmp srv old opt var/tmp var/log/apt var/cache/apt var/lib/apt/lists var/backups/dkv
chmod 1777 tmp var/tmp
for part in usr etc var/lib/dpkg; do
  mkdir -p $part "$folder/upper/$part" "$folder/scratch/$part"
  mount -t overlay -o "lowerdir=/$part,upperdir=$folder/upper/$part,workdir=$folder/scratch/$part" overlay $part
done
for part in bin sbin lib lib64; do ln -sfn usr/$part $part; done
cp --remove-destination /etc/hosts etc/hosts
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
  ln -sf /usr/bin/env /usr/local/bin/sudo
  touch /var/prepared
fi
# As Debian's installer does.
sed -i "s/^.* $2\$/127.0.1.1 $2/" /etc/hosts
exec env -i container=dkv setpriv --bounding-set=-sys_time,-sys_module,-sys_boot,-sys_rawio \
  /usr/lib/systemd/systemd --unit=multi-user.target
