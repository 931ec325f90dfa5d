# Gives the nodes of a compose file their secrets, in the volume at /data. Each is made once; CLUSTER_SECRET_FILE replaces one.
set -eu
umask 077

put() {
  cat >/data/new
  sync /data/new
  mv /data/new "/data/$1"
  sync /data
}
random() { od -An -N32 -tx1 /dev/urandom | tr -d ' \n'; }

if [ -n "$CLUSTER_SECRET_FILE" ]; then
  put cluster-secret </run/secrets/cluster-secret
elif [ ! -s /data/cluster-secret ]; then
  random | put cluster-secret
fi
# An image of 0.14.0 has no other login at ZooKeeper, so this keeps the way back open.
[ -s /data/zookeeper-auth ] || { printf dkv:; random; } | put zookeeper-auth
