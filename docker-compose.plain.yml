# A plain cluster on one machine: three nodes, a ZooKeeper ensemble, and HAProxy, which gives them one address.
#
#     docker compose -f docker-compose.plain.yml up -d --wait
#     redis-cli -p 6379
#
# On Linux the machine also reaches the Sentinel ports, at 172.28.71.10 to .12, port 26379. No service, volume or network
# has a name of docker-compose.yml, so the two clusters never share data. What may be set, in the environment or in .env:
#
#     PLAIN_PORT             port of this machine at which HAProxy is published; 6379
#     PLAIN_SUBNET           the network's address without its last part; 172.28.71
#     CLUSTER_BIND           address of this machine at which that port is published; 127.0.0.1
#     CLUSTER_NODE_MEMORY    limit of a node's container, 60 % of which is its maxmemory; 640m
#     CLUSTER_SECRET_FILE    a secret of your own for the nodes; without it one is made at the first start
#     CLUSTER_FORMER_SECRET  is accepted too, while the nodes change to another secret
#     CLUSTER_PASSWORD_FILE  the password of clients, without single quotes; without it there is no password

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
  networks: [plain]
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
  ZOO_SERVERS: server.1=zookeeper1:2888:3888;2181 server.2=zookeeper2:2888:3888;2181 server.3=zookeeper3:2888:3888;2181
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
  # Made by the service plain-secrets, once: builds of one name beside each other fail on current releases of Docker.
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
    zookeeper1: { condition: service_started }
    zookeeper2: { condition: service_started }
    zookeeper3: { condition: service_started }
    plain-secrets: { condition: service_completed_successfully }

x-secrets: &secrets plain-secrets:/run/dkv:ro

x-node-environment: &node-environment
  DKV_CLUSTER_ENABLED: "yes"
  DKV_CLUSTER_MODE: plain
  DKV_ZOOKEEPER: zookeeper1:2181,zookeeper2:2181,zookeeper3:2181/dkv
  DKV_REPLICATION_FACTOR: 3
  DKV_WRITE_QUORUM: 2
  DKV_SENTINEL_PORT: 26379
  DKV_CLUSTER_SECRET_FILE: /run/dkv/cluster-secret
  DKV_CLUSTER_SECRET_ALSO: ${CLUSTER_FORMER_SECRET:-}
  DKV_ZOOKEEPER_AUTH_FILE: /run/dkv/zookeeper-auth
  # Only HAProxy's port is published, and on this machine only, unless CLUSTER_BIND says otherwise.
  DKV_PROTECTED_MODE: "no"
  DKV_REQUIREPASS_FILE: /run/secrets/password
  # "yes" only without a file of yours, so an empty one ends the start.
  ALLOW_EMPTY_PASSWORD: ${CLUSTER_PASSWORD_FILE:-yes}
  DKV_SENTINEL_PASSWORD_FILE: /run/secrets/password

services:
  # Ends as soon as the volume of its name has the nodes' secrets.
  plain-secrets:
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
    volumes: ["plain-secrets:/data", "./docker/make-secrets.sh:/make-secrets.sh:ro,z"]

  zookeeper1:
    <<: *zookeeper
    hostname: zookeeper1
    environment: { <<: *zookeeper-environment, ZOO_MY_ID: 1 }
    volumes: ["zookeeper1-data:/data", "zookeeper1-log:/datalog", *guard]

  zookeeper2:
    <<: *zookeeper
    hostname: zookeeper2
    environment: { <<: *zookeeper-environment, ZOO_MY_ID: 2 }
    volumes: ["zookeeper2-data:/data", "zookeeper2-log:/datalog", *guard]

  zookeeper3:
    <<: *zookeeper
    hostname: zookeeper3
    environment: { <<: *zookeeper-environment, ZOO_MY_ID: 3 }
    volumes: ["zookeeper3-data:/data", "zookeeper3-log:/datalog", *guard]

  node0:
    <<: *node
    environment: *node-environment
    networks: { plain: { ipv4_address: "${PLAIN_SUBNET:-172.28.71}.10" } }
    volumes: ["node0:/data", *secrets]

  node1:
    <<: *node
    environment: *node-environment
    networks: { plain: { ipv4_address: "${PLAIN_SUBNET:-172.28.71}.11" } }
    volumes: ["node1:/data", *secrets]

  node2:
    <<: *node
    environment: *node-environment
    networks: { plain: { ipv4_address: "${PLAIN_SUBNET:-172.28.71}.12" } }
    volumes: ["node2:/data", *secrets]

  haproxy:
    image: haproxy:3.0.11
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 512m
    logging: *logging
    networks: [plain]
    depends_on: [node0, node1, node2]
    secrets: [password]
    volumes: ["./docker/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    ports: ["${CLUSTER_BIND:-127.0.0.1}:${PLAIN_PORT:-6379}:6379"]
    environment:
      LISTEN: ":6379"
      NODE_0: "${PLAIN_SUBNET:-172.28.71}.10:6379"
      NODE_1: "${PLAIN_SUBNET:-172.28.71}.11:6379"
      NODE_2: "${PLAIN_SUBNET:-172.28.71}.12:6379"
    command:
      - sh
      - -c
      - PASSWORD=$$(cat /run/secrets/password) exec haproxy -W -db -f /usr/local/etc/haproxy/haproxy.cfg
    # The image's signal would wait for clients, and those of Redis do not leave.
    stop_signal: SIGTERM
    healthcheck:
      # A node answers through it, with PONG or with a request for the password.
      test:
        [
          "CMD",
          "bash",
          "-c",
          "exec 3<>/dev/tcp/127.0.0.1/6379 && echo PING >&3 && head -n 1 <&3 | grep -qE 'PONG|NOAUTH'",
        ]
      interval: 5s
      timeout: 5s
      start_period: 60s
      retries: 3

networks:
  plain:
    ipam:
      config: [{ subnet: "${PLAIN_SUBNET:-172.28.71}.0/24" }]

secrets:
  cluster-secret: { file: "${CLUSTER_SECRET_FILE:-./docker/no-password}" }
  password: { file: "${CLUSTER_PASSWORD_FILE:-./docker/no-password}" }

volumes:
  plain-secrets:
  zookeeper1-data:
  zookeeper1-log:
  zookeeper2-data:
  zookeeper2-log:
  zookeeper3-data:
  zookeeper3-log:
  node0:
  node1:
  node2:
