# One SierraDB node. From the project's folder:
#
#   docker build -t sierradb -f deploy/Dockerfile .
#   docker run -d --name sierradb -p 9090:9090 -p 9290:9290 -v sierradb-data:/data --stop-timeout 30 sierradb
#   export REDISCLI_AUTH=$(docker exec sierradb cat /data/password)
#   redis-cli -p 9090 EAPPEND my-stream Hello EXPECTED_VERSION empty PAYLOAD world
#
# Clients come from other machines, as a container sees it, so they need a password: the node makes one at its first
# start, unless SIERRADB_NETWORK_PASSWORD or SIERRADB_NETWORK_PASSWORD_FILE gives it.
#
# Configuration: SIERRADB_<SECTION>_<KEY> in the environment, or arguments (docker run ... sierradb --help). Without
# a registry, deploy/base-image makes the image that this one starts from.
ARG BASE=debian:trixie-slim

FROM ${BASE} AS build
WORKDIR /src
# Packages first: they stay in the cache while the sources change.
COPY deploy/common.sh deploy/packages.txt deploy/
RUN bash -euo pipefail -c 'root=/src; . deploy/common.sh; need_packages build profile; rm -rf /var/lib/apt/lists/*'
COPY meson.build meson_options.txt ./
COPY tests/check_core_symbols.py tests/
COPY common/ common/
COPY proto/ proto/
COPY bucketd/ bucketd/
COPY netd/ netd/
COPY supervisor/ supervisor/
COPY archived/ archived/
COPY webd/ webd/
COPY web/ web/
COPY deploy/meson.build deploy/profile.sh deploy/sierradb.service deploy/training.c deploy/
RUN bash -euo pipefail -c 'root=/src; . deploy/common.sh; . deploy/profile.sh; \
        build_with_profile /build "" "${release_options[@]}" --prefix=/usr -Dtests=disabled || exit; \
        DESTDIR=/image meson install -C /build --no-rebuild --strip'

FROM ${BASE}
COPY deploy/common.sh deploy/packages.txt /tmp/deploy/
RUN bash -euo pipefail -c 'root=/tmp; . /tmp/deploy/common.sh; need_packages run' \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/*-old /var/cache/ldconfig/* /var/lib/dpkg/*-old \
        /var/log/* /tmp/deploy \
    && groupadd --gid 10001 sierradb \
    && useradd --uid 10001 --gid sierradb --home-dir /data --no-create-home --shell /usr/sbin/nologin sierradb \
    # Any user may begin in a fresh volume (docker run --user); what the node makes in it is that user's.
    && install -d -o sierradb -g sierradb -m 1777 /data /backups
ENV SIERRADB_DIR=/data SIERRADB_NETWORK_MAKE_PASSWORD=true SIERRADB_HTTP_ADDRESS=0.0.0.0:9290
VOLUME /data
# Clients; other nodes; browsers and Prometheus.
EXPOSE 9090 9190 9290
USER 10001:10001
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s --retries=3 CMD ["sierradb-health", "ready"]
ENTRYPOINT ["sierradb"]
COPY deploy/sierradb-health /usr/bin/
COPY --from=build /image/ /
