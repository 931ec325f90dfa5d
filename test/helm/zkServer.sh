#!/bin/bash
# Stands in for the script of ZooKeeper's image: starts Debian's jars with /conf/zoo.cfg.
# The pods share one network here, so a server listens only on its own address, which is `localhost` in its pod.
set -eu
[ "$1" = start-foreground ]
{
  cat /conf/zoo.cfg
  printf '%s\n' quorumListenOnAllIPs=false clientPortAddress=localhost
  if grep -q ^secureClientPort= /conf/zoo.cfg; then echo secureClientPortAddress=localhost; fi
} >/tmp/zoo.cfg
jars=/usr/share/java
exec java $JVMFLAGS -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=warn \
  -cp $jars/zookeeper.jar:$jars/slf4j-simple.jar:$jars/netty-codec.jar \
  org.apache.zookeeper.server.quorum.QuorumPeerMain /tmp/zoo.cfg
