# Adds TLS and users to docker-compose.yml. The ports stay the same, and take only TLS.
#
#     docker compose -f docker-compose.yml -f docker-compose.tls.yml up -d --wait
#     redis-cli -c -p 7000 --tls --cacert tls/ca.pem --cert tls/client.pem --key tls/client.pem
#
# docs/docker.md says which files it needs. What may be set, in the environment or in .env:
#
#     CLUSTER_TLS_DIR        directory with ca.pem, node.pem, users.acl and zookeeper-auth; ./tls
#     CLUSTER_PORTS          as in docker-compose.yml

x-zookeeper: &zookeeper
  secrets: [ca.pem, node.pem]
  environment:
    # The port in clear remains only inside the container, for its health check.
    ZOO_SERVERS: >-
      server.1=zk1:2888:3888;127.0.0.1:2181
      server.2=zk2:2888:3888;127.0.0.1:2181
      server.3=zk3:2888:3888;127.0.0.1:2181
    ZOO_CFG_EXTRA: >-
      maxSessionTimeout=40000
      tcpKeepAlive=true
      secureClientPort=2281
      serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
      ssl.keyStore.location=/run/secrets/node.pem
      ssl.trustStore.location=/run/secrets/ca.pem

x-node: &node
  secrets: [ca.pem, node.pem, users.acl, zookeeper-auth]

x-node-environment: &node-environment
  DKV_PORT: 0
  DKV_TLS_CERT_FILE: /run/secrets/node.pem
  DKV_TLS_KEY_FILE: /run/secrets/node.pem
  DKV_TLS_CA_CERT_FILE: /run/secrets/ca.pem
  DKV_TLS_CLUSTER: "yes"
  DKV_TLS_CLUSTER_NAME: dkv-node
  DKV_HTTP_TLS: "yes"
  DKV_ZOOKEEPER: zk1:2281,zk2:2281,zk3:2281/dkv
  DKV_ZOOKEEPER_TLS: "yes"
  DKV_ZOOKEEPER_AUTH_FILE: /run/secrets/zookeeper-auth
  DKV_ACLFILE: /run/secrets/users.acl

services:
  zk1: *zookeeper
  zk2: *zookeeper
  zk3: *zookeeper
  dkv0:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}0" }
  dkv1:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}1" }
  dkv2:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}2" }
  dkv3:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}3" }
  dkv4:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}4" }
  dkv5:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}5" }
  dkv6:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}6" }
  dkv7:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}7" }
  dkv8:
    <<: *node
    environment: { <<: *node-environment, DKV_TLS_PORT: "${CLUSTER_PORTS:-700}8" }

secrets:
  ca.pem: { file: "${CLUSTER_TLS_DIR:-./tls}/ca.pem" }
  node.pem: { file: "${CLUSTER_TLS_DIR:-./tls}/node.pem" }
  users.acl: { file: "${CLUSTER_TLS_DIR:-./tls}/users.acl" }
  zookeeper-auth: { file: "${CLUSTER_TLS_DIR:-./tls}/zookeeper-auth" }
