# Node image. The compiler and development dependencies stay in the build stage. Node.js runs as PID 1, because a shell
# or npm wrapper would swallow SIGTERM. The process writes only to the data volume, so it supports a read-only root file
# system and an arbitrary UID in group 0 (OpenShift).
ARG NODE_DIGEST=sha256:5df79989ed685e09f0a98019db4cebfb22fb9df1a53c0161664a011f7ff6b0f1
# This stage must run on the target platform, for which npm selects Node.js and the native modules.
FROM node:26-bookworm-slim${NODE_DIGEST:+@$NODE_DIGEST} AS build
WORKDIR /build
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts
COPY tsconfig.json ./
COPY src src
COPY console console
COPY scripts/*.ts scripts/
RUN npm run build \
  && npm prune --ignore-scripts --omit=dev \
  && rm -r node_modules/node-linux-*/include node_modules/node-linux-*/share

FROM node:26-bookworm-slim${NODE_DIGEST:+@$NODE_DIGEST} AS runtime
ARG NODE_DIGEST
# Set with: docker build --build-arg SOURCE_REVISION=$(git rev-parse --short HEAD)
ARG SOURCE_REVISION=unknown
LABEL org.opencontainers.image.title="dht" \
      org.opencontainers.image.description="An S3-compatible, strongly consistent object store" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.base.name="docker.io/library/node:26-bookworm-slim" \
      org.opencontainers.image.base.digest=$NODE_DIGEST \
      org.opencontainers.image.revision=$SOURCE_REVISION
# UV_THREADPOOL_SIZE: with the default of 4 threads, a few slow fsyncs block all other file I/O.
# MALLOC_ARENA_MAX: the glibc default of 8 arenas per core wastes tens of MiB through fragmentation.
# NODE_VERSION: the base image's value describes a binary that is replaced below.
ENV NODE_ENV=production \
    NODE_VERSION="" \
    SOURCE_REVISION=$SOURCE_REVISION \
    UV_THREADPOOL_SIZE=16 \
    MALLOC_ARENA_MAX=2
WORKDIR /opt/dht
COPY package.json LICENSE ./
COPY bin bin
COPY --from=build /build/node_modules node_modules
COPY --from=build /build/dist dist
# The lock file's Node.js replaces that of the base image, which may be unpatched.
RUN ln -sf /opt/dht/node_modules/node-linux-*/bin/node /usr/local/bin/node \
  && test "$(node --print process.execPath)" = /opt/dht/node_modules/node-linux-*/bin/node
RUN ln -s /opt/dht/bin/dht.js /usr/local/bin/dht && chmod a+rx bin/dht.js

# Replaces MinIO's server and client images: docker build --target minio-compat. See docs/guides/minio-drop-in.md.
# Like them, it runs as root, because existing deployments mount root-owned volumes. Its sh is bash for the same
# reason: start commands use bash syntax, and rely on "sh -c" replacing itself with the last command.
FROM runtime AS minio-compat
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl \
  && rm -rf /var/lib/apt/lists/* /usr/local/bin/docker-entrypoint.sh \
  && ln -sf bash /bin/sh \
  && mkdir -m 0777 /data
# MinIO's client is Debian 13's package, which also runs on this base. The pattern admits Debian's rebuilds and fixes of
# that release, because they replace it in the archive. Later releases lack "mc config host", which many scripts use.
# dpkg installs it, so that no other package can come from Debian 13.
ARG MC_VERSION=0.0~20250403-3
RUN cd /tmp \
  && echo 'deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main' >mc.list \
  && set -- -o Dir::Etc::SourceList=/tmp/mc.list -o Dir::Etc::SourceParts=- \
  && apt-get "$@" update && apt-get "$@" download "minio-client=$MC_VERSION*" \
  && dpkg --install minio-client_*.deb \
  && mkdir -p /licenses/mc \
  && dpkg-deb --fsys-tarfile minio-client_*.deb | tar -xO ./usr/share/doc/minio-client/copyright >/licenses/mc/LICENSE \
  && dpkg-query --show --showformat 'The source of minio-client is at\nhttps://snapshot.debian.org/package/minio-client/${source:Version}/\n\nIt links these Debian source packages, which are in the same archive:\n${Built-Using}\n' \
    minio-client >/licenses/mc/SOURCE \
  && rm -rf mc.list minio-client_*.deb /var/lib/apt/lists/*
LABEL org.opencontainers.image.licenses="Apache-2.0 AND AGPL-3.0-or-later"
COPY src/compat/minio/bin/ /usr/bin/
WORKDIR /
# As in MinIO's image, this file is read if it exists.
ENV MINIO_CONFIG_ENV_FILE=config.env
VOLUME /data
EXPOSE 9000 9001
ENTRYPOINT ["/usr/bin/docker-entrypoint.sh"]
CMD ["server", "/data"]

# The default target, which must stay last.
FROM runtime
RUN mkdir -p /var/lib/dht && chown 10001:0 /var/lib/dht && chmod 0770 /var/lib/dht
# DHT_HTTP_LISTEN: listen on all interfaces so that published ports work even if the node's host is localhost.
# A node therefore needs DHT_ROOT_ACCESS_KEY and DHT_ROOT_SECRET_KEY, unless it joins a cluster that has a root key.
ENV DHT_DATA_DIR=/var/lib/dht \
    DHT_HTTP_LISTEN=::
USER 10001:0
# Ports: peer RPC, gateway, console, admin (health and metrics).
ENV DHT_CONSOLE_PORT=9080
EXPOSE 7400 8080 9080 9464
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:'+(process.env.DHT_ADMIN_PORT||9464)+'/livez').then(r=>process.exit(r.ok?0:1),()=>process.exit(1))"]
ENTRYPOINT ["node", "/opt/dht/bin/dht.js"]
CMD ["node"]
