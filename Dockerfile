# A dkv node: the pinned Bun, the packages that running needs, src/. Everything else it needs is in /data, which belongs to
# uid 999; the root may be read-only. PID 1 is Bun itself, so SIGTERM reaches it and a primary hands over before it ends.

FROM node:26.15.1-trixie-slim AS packages
WORKDIR /opt/dkv
COPY package.json package-lock.json ./
# Bun is one of them; its install script puts the program for this machine's processor in place.
RUN npm ci --omit=dev --no-audit --no-fund \
  && install -m 0755 "$(readlink -f node_modules/.bin/bun)" /usr/local/bin/bun \
  && rm -rf node_modules/bun node_modules/@oven node_modules/.bin

FROM debian:13.8-slim
# Files get mode 0600 and directories 0700 from the server, whatever the umask; a new volume takes this mode over.
RUN groupadd --system --gid 999 dkv \
  && useradd --system --uid 999 --gid dkv --home-dir /data --shell /usr/sbin/nologin dkv \
  && install -d -o dkv -g dkv -m 0700 /data
COPY --from=packages /usr/local/bin/bun /usr/local/bin/bun
COPY --from=packages /opt/dkv/node_modules /opt/dkv/node_modules
COPY package.json LICENSE /opt/dkv/
COPY src /opt/dkv/src
# Compose files, manifests and health checks for the images of Redis and Valkey use these names.
COPY docker/entrypoint.sh /usr/local/bin/docker-entrypoint.sh
RUN cd /usr/local/bin && chmod 0755 docker-entrypoint.sh \
  && for name in redis-server redis-cli redis-sentinel valkey-server valkey-cli valkey-sentinel; do ln -s docker-entrypoint.sh $name; done
WORKDIR /opt/dkv
# The first of DKV_VOLUMES is the default of `dir`, so a configuration file can choose another.
# Under a read-only root, /tmp is the place that deployments mount.
ENV DKV_VOLUMES=/data TMPDIR=/tmp DKV_IMAGE_VARIABLES=apply DKV_HTTP_PORT=8080 DKV_COMMAND="bun src/main.ts" BUN_RUNTIME_TRANSPILER_CACHE_PATH=0 BUN_GC_TIMER_DISABLE=1
USER 999:999
VOLUME /data
EXPOSE 6379 16379 8080
STOPSIGNAL SIGTERM
# With http-tls the first request fails. The certificate is not checked: it need not name 127.0.0.1, and nothing secret is sent.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s --retries=3 \
  CMD ["bun", "--no-env-file", "--config=/dev/null", "--tsconfig-override=/dev/null", "-e", "process.env.NO_PROXY = process.env.no_proxy = '*'; const ask = (scheme) => fetch(`${scheme}://127.0.0.1:${process.env.DKV_HTTP_PORT}/readyz`, { tls: { rejectUnauthorized: false } }); process.exit((await ask('http').catch(() => ask('https'))).ok ? 0 : 1)"]
ENTRYPOINT ["/usr/local/bin/docker-entrypoint.sh"]
