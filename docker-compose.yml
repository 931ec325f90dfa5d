# A ZooKeeper ensemble and a cluster of two replica sets of three nodes on one machine:
#
#     docker compose up -d --wait        (docker-compose 1.29: docker-compose up -d)
#     redis-cli -c -p 7000
#
# It grows by a third set, which takes its share of the slots by itself:
#
#     docker compose --profile grow up -d
#
# Each node has a fixed address in the network below and the same port inside and outside, and that is what it announces:
# on Linux the machine reaches it there, and so do the nodes. Elsewhere (docs/docker.md) announce an address of the
# machine. What may be set, in the environment or in .env:
#
#     CLUSTER_ANNOUNCE_IP    announced for all nodes instead of those addresses; with CLUSTER_BIND=0.0.0.0
#     CLUSTER_BIND           address of this machine at which ports are published; 127.0.0.1
#     CLUSTER_PORTS          nodes' ports without their last digit; 700, which macOS's AirPlay has, too
#     CLUSTER_SUBNET         the network's address without its last part; 172.28.70
#     CLUSTER_NODE_MEMORY    limit of a node's container, 60 % of which is its maxmemory; 640m
#     CLUSTER_AUTO_REBALANCE no: nodes beyond the two sets are spares, which take the places of lost ones; yes
#     CLUSTER_SLOT_HASH      crc16: stock cluster clients reach the owner at once; fixed at the first start; crc32
#     CLUSTER_SECRET_FILE    a secret of your own for the nodes; without it one is made at the first start
#     CLUSTER_FORMER_SECRET  is accepted too, while the nodes change to another secret
#     CLUSTER_PASSWORD_FILE  what clients give with AUTH; without it there is no password

# Docker keeps all that a container has ever logged, unless it is told not to.
x-logging: &logging
  driver: json-file
  options: { max-size: 10m, max-file: "3" }

x-zookeeper: &zookeeper
  image: zookeeper:3.9.4
  # A server with empty volumes does not vote until it has a copy, or all three run.
  entrypoint:
    - bash
    - -c
    - . /guard.sh && guard /data "$$ZOO_MY_ID" "$$ZOO_SERVERS" /docker-entrypoint.sh zkServer.sh start-foreground
  restart: unless-stopped
  stop_grace_period: 30s
  mem_limit: 512m
  logging: *logging
  networks: [cluster]
  healthcheck:
    # Says its role once it is part of a quorum.
    test:
      [
        "CMD",
        "bash",
        "-c",
        "exec 3<>/dev/tcp/127.0.0.1/2181 && echo srvr >&3 && grep -q ^Mode: <&3",
      ]
    interval: 5s
    timeout: 5s
    start_period: 60s
    retries: 6

x-guard: &guard ./deploy/helm/dkv/files/zookeeper-guard.sh:/guard.sh:ro,z

x-zookeeper-environment: &zookeeper-environment
  ZOO_SERVERS: server.1=zk1:2888:3888;2181 server.2=zk2:2888:3888;2181 server.3=zk3:2888:3888;2181
  # A server that is cut off from its leader notices it in 2 s, well within a node's session.
  ZOO_TICK_TIME: 500
  ZOO_SYNC_LIMIT: 4
  ZOO_INIT_LIMIT: 40
  ZOO_CFG_EXTRA: maxSessionTimeout=40000 tcpKeepAlive=true
  ZOO_4LW_COMMANDS_WHITELIST: srvr
  ZOO_ADMINSERVER_ENABLED: "false"
  ZOO_AUTOPURGE_PURGEINTERVAL: 24
  # "No space left on device" has to end the server: otherwise it corrupts its log.
  JVMFLAGS: >-
    -Xmx256m -XX:+UnlockDiagnosticVMOptions -XX:AbortVMOnException=java.io.IOException
    -XX:AbortVMOnExceptionMessage=device -XX:-CreateCoredumpOnCrash -XX:ErrorFile=/dev/null
    -Dzookeeper.leader.maxTimeToWaitForEpoch=1000
  # A dead name server must not hold up an election for longer than a node's session.
  RES_OPTIONS: timeout:1

x-node: &node
  image: dkv:local
  # Made by the service secrets, once: builds of one name beside each other fail on current releases of Docker.
  pull_policy: never
  restart: unless-stopped
  # Its own limit is about 7 s: handover, then what is in flight. A new start replays the log at once either way.
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: ${CLUSTER_NODE_MEMORY:-640m}
  logging: *logging
  secrets: [password]
  # Nodes stop before ZooKeeper. They wait for it by themselves, and two of three are enough.
  depends_on:
    zk1: { condition: service_started }
    zk2: { condition: service_started }
    zk3: { condition: service_started }
    secrets: { condition: service_completed_successfully }

x-secrets: &secrets secrets:/run/dkv:ro

x-node-environment: &node-environment
  DKV_CLUSTER_ENABLED: "yes"
  DKV_ZOOKEEPER: zk1:2181,zk2:2181,zk3:2181/dkv
  DKV_CLUSTER_INITIAL_SETS: 2
  DKV_REPLICATION_FACTOR: 3
  DKV_WRITE_QUORUM: 2
  DKV_CLUSTER_AUTO_REBALANCE: ${CLUSTER_AUTO_REBALANCE:-yes}
  DKV_CLUSTER_SLOT_HASH: ${CLUSTER_SLOT_HASH:-crc32}
  DKV_CLUSTER_SECRET_FILE: /run/dkv/cluster-secret
  DKV_CLUSTER_SECRET_ALSO: ${CLUSTER_FORMER_SECRET:-}
  DKV_ZOOKEEPER_AUTH_FILE: /run/dkv/zookeeper-auth
  # Ports are published on this machine only, unless CLUSTER_BIND says otherwise.
  DKV_PROTECTED_MODE: "no"
  DKV_REQUIREPASS_FILE: /run/secrets/password
  # "yes" only without a file of yours, so an empty one ends the start.
  ALLOW_EMPTY_PASSWORD: ${CLUSTER_PASSWORD_FILE:-yes}
  # Empty: the address that the node has in the network below.
  DKV_CLUSTER_ANNOUNCE_IP: ${CLUSTER_ANNOUNCE_IP:-}

services:
  # Ends as soon as the volume of its name has the nodes' secrets.
  secrets:
    image: dkv:local
    pull_policy: never
    build: .
    entrypoint: [sh, /make-secrets.sh]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    network_mode: none
    logging: *logging
    healthcheck: { disable: true }
    secrets: [cluster-secret]
    environment: { CLUSTER_SECRET_FILE: "${CLUSTER_SECRET_FILE:-}" }
    volumes: ["secrets:/data", "./docker/make-secrets.sh:/make-secrets.sh:ro,z"]

  zk1:
    <<: *zookeeper
    hostname: zk1
    environment: { <<: *zookeeper-environment, ZOO_MY_ID: 1 }
    volumes: ["zk1-data:/data", "zk1-log:/datalog", *guard]

  zk2:
    <<: *zookeeper
    hostname: zk2
    environment: { <<: *zookeeper-environment, ZOO_MY_ID: 2 }
    volumes: ["zk2-data:/data", "zk2-log:/datalog", *guard]

  zk3:
    <<: *zookeeper
    hostname: zk3
    environment: { <<: *zookeeper-environment, ZOO_MY_ID: 3 }
    volumes: ["zk3-data:/data", "zk3-log:/datalog", *guard]

  dkv0:
    <<: *node
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}0" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.10" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}0:${CLUSTER_PORTS:-700}0"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}0:1${CLUSTER_PORTS:-700}0"
    volumes: ["dkv0:/data", *secrets]

  dkv1:
    <<: *node
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}1" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.11" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}1:${CLUSTER_PORTS:-700}1"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}1:1${CLUSTER_PORTS:-700}1"
    volumes: ["dkv1:/data", *secrets]

  dkv2:
    <<: *node
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}2" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.12" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}2:${CLUSTER_PORTS:-700}2"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}2:1${CLUSTER_PORTS:-700}2"
    volumes: ["dkv2:/data", *secrets]

  dkv3:
    <<: *node
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}3" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.13" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}3:${CLUSTER_PORTS:-700}3"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}3:1${CLUSTER_PORTS:-700}3"
    volumes: ["dkv3:/data", *secrets]

  dkv4:
    <<: *node
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}4" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.14" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}4:${CLUSTER_PORTS:-700}4"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}4:1${CLUSTER_PORTS:-700}4"
    volumes: ["dkv4:/data", *secrets]

  dkv5:
    <<: *node
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}5" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.15" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}5:${CLUSTER_PORTS:-700}5"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}5:1${CLUSTER_PORTS:-700}5"
    volumes: ["dkv5:/data", *secrets]

  # A third set, with `--profile grow`.
  dkv6:
    <<: *node
    profiles: [grow]
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}6" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.16" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}6:${CLUSTER_PORTS:-700}6"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}6:1${CLUSTER_PORTS:-700}6"
    volumes: ["dkv6:/data", *secrets]

  dkv7:
    <<: *node
    profiles: [grow]
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}7" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.17" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}7:${CLUSTER_PORTS:-700}7"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}7:1${CLUSTER_PORTS:-700}7"
    volumes: ["dkv7:/data", *secrets]

  dkv8:
    <<: *node
    profiles: [grow]
    environment: { <<: *node-environment, DKV_PORT: "${CLUSTER_PORTS:-700}8" }
    networks: { cluster: { ipv4_address: "${CLUSTER_SUBNET:-172.28.70}.18" } }
    ports:
      - "${CLUSTER_BIND:-127.0.0.1}:${CLUSTER_PORTS:-700}8:${CLUSTER_PORTS:-700}8"
      - "${CLUSTER_BIND:-127.0.0.1}:1${CLUSTER_PORTS:-700}8:1${CLUSTER_PORTS:-700}8"
    volumes: ["dkv8:/data", *secrets]

networks:
  cluster:
    ipam:
      config: [{ subnet: "${CLUSTER_SUBNET:-172.28.70}.0/24" }]

secrets:
  cluster-secret: { file: "${CLUSTER_SECRET_FILE:-./docker/no-password}" }
  password: { file: "${CLUSTER_PASSWORD_FILE:-./docker/no-password}" }

volumes:
  secrets:
  zk1-data:
  zk1-log:
  zk2-data:
  zk2-log:
  zk3-data:
  zk3-log:
  dkv0:
  dkv1:
  dkv2:
  dkv3:
  dkv4:
  dkv5:
  dkv6:
  dkv7:
  dkv8:
