# Written for the images of Redis and Bitnami. Only the images are exchanged.

x-health: &health { interval: 2s, timeout: 10s, retries: 30 }

services:
  official:
    image: dkv:local
    command: sh -c 'exec redis-server --appendonly yes --save 60 1 --requirepass "$$(cat /run/secrets/password)"'
    secrets: [password]
    volumes: ["official:/data"]
    mem_limit: 512m
    healthcheck: { <<: *health, test: ["CMD", "redis-cli", "ping"] }

  bitnami:
    image: dkv:local
    environment:
      REDIS_PASSWORD: made-up-password
      REDIS_DISABLE_COMMANDS: FLUSHDB,FLUSHALL
      REDIS_EXTRA_FLAGS: --maxclients 77
    mem_limit: 512m
    depends_on: { official: { condition: service_healthy } }
    healthcheck:
      <<: *health
      test: ["CMD-SHELL", "valkey-cli --no-auth-warning -a $$REDIS_PASSWORD ping | grep PONG"]

secrets:
  password: { file: ./password }

volumes:
  official:
