# Debian's HAProxy, which gets the name of the official image where no image registry is reached.
FROM debian:13.8-slim
RUN apt-get update -qq \
  && DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends haproxy \
  && install -d /usr/local/etc/haproxy
USER haproxy
