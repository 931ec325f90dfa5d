# Adds TLS and users to docker-compose.plain.yml. HAProxy passes TLS on to the nodes, and sees no data in clear.
#
#     docker compose -f docker-compose.plain.yml -f docker-compose.plain.tls.yml up -d --wait
#     redis-cli -p 6379 --tls --cacert tls/ca.pem --cert tls/client.pem --key tls/client.pem
#
# docs/docker.md says which files it needs. What may be set, in the environment or in .env:
#
#     CLUSTER_TLS_DIR        directory with ca.pem, node.pem, users.acl and zookeeper-auth; ./tls

x-zookeeper: &zookeeper
  secrets: [ca.pem, node.pem]
  environment:
    # The port in clear remains only inside the container, for its health check.
    ZOO_SERVERS: >-
      server.1=zookeeper1:2888:3888;127.0.0.1:2181
      server.2=zookeeper2:2888:3888;127.0.0.1:2181
      server.3=zookeeper3:2888:3888;127.0.0.1:2181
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
  DKV_ZOOKEEPER: zookeeper1:2281,zookeeper2:2281,zookeeper3:2281/dkv
  DKV_ZOOKEEPER_TLS: "yes"
  DKV_ZOOKEEPER_AUTH_FILE: /run/secrets/zookeeper-auth
  DKV_ACLFILE: /run/secrets/users.acl
  DKV_TLS_PORT: 6379
  DKV_SENTINEL_TLS: "yes"

services:
  zookeeper1: *zookeeper
  zookeeper2: *zookeeper
  zookeeper3: *zookeeper
  node0: { <<: *node, environment: *node-environment }
  node1: { <<: *node, environment: *node-environment }
  node2: { <<: *node, environment: *node-environment }
  haproxy:
    secrets: [ca.pem, node.pem]
    environment: { TLS_DIR: /run/secrets }
    healthcheck:
      # bash speaks no TLS, so this shows only that HAProxy listens.
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/6379"]

secrets:
  ca.pem: { file: "${CLUSTER_TLS_DIR:-./tls}/ca.pem" }
  node.pem: { file: "${CLUSTER_TLS_DIR:-./tls}/node.pem" }
  users.acl: { file: "${CLUSTER_TLS_DIR:-./tls}/users.acl" }
  zookeeper-auth: { file: "${CLUSTER_TLS_DIR:-./tls}/zookeeper-auth" }
