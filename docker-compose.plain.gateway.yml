# Adds a gateway to docker-compose.plain.yml. Its connections outlast the death of any node.
#
#     docker compose -f docker-compose.plain.yml -f docker-compose.plain.gateway.yml up -d --wait
#     redis-cli -p 6380
#
# Give each application a gateway of its own. With `network_mode: service:gateway` it connects to localhost:6379, and the gateway needs
# neither DKV_BIND nor a published port. What may be set, in the environment or in .env:
#
#     GATEWAY_PORT           port of this machine at which the gateway is published; 6380

services:
  gateway:
    image: dkv:local
    pull_policy: never
    command: [gateway]
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 512m
    logging:
      driver: json-file
      options: { max-size: 10m, max-file: "3" }
    networks: [plain]
    depends_on: [node0, node1, node2]
    secrets: [password]
    volumes: ["plain-secrets:/run/dkv:ro"]
    ports: ["${CLUSTER_BIND:-127.0.0.1}:${GATEWAY_PORT:-6380}:6379"]
    environment:
      DKV_ZOOKEEPER: zookeeper1:2181,zookeeper2:2181,zookeeper3:2181/dkv
      DKV_CLUSTER_SECRET_FILE: /run/dkv/cluster-secret
      DKV_CLUSTER_SECRET_ALSO: ${CLUSTER_FORMER_SECRET:-}
      DKV_ZOOKEEPER_AUTH_FILE: /run/dkv/zookeeper-auth
      DKV_REQUIREPASS_FILE: /run/secrets/password
      # "yes" only without a file of yours, so an empty one ends the start.
      ALLOW_EMPTY_PASSWORD: ${CLUSTER_PASSWORD_FILE:-yes}
      DKV_BIND: 0.0.0.0
      DKV_PROTECTED_MODE: "no"
