# kvd's image, in two stages: the first makes the Debian package, the second has what it needs to run and no more.
#
#   docker build -f deploy/Dockerfile -t kvd .
#
# BASE     the Debian 12 that both stages begin with
# PACKAGE  a package that was made before (cpack -G DEB), as a path in the build context: then nothing is compiled

ARG BASE=debian:bookworm-slim

FROM ${BASE} AS package
ARG PACKAGE=
# Lets the user find the images that this stage leaves behind.
LABEL kvd.package=${PACKAGE}
WORKDIR /src
COPY . .
RUN if [ -n "$PACKAGE" ]; then \
      cp "$PACKAGE" /kvd.deb; \
    else \
      scripts/setup --build && \
      cmake --preset release -DKVD_BUILD_TESTS=OFF -DKVD_BUILD_BENCH=OFF && \
      ninja -C build/release kvd kvctl && \
      (cd build/release && cpack -G DEB) && \
      cp build/release/kvd_*.deb /kvd.deb; \
    fi

FROM ${BASE}
COPY --from=package /kvd.deb /tmp/kvd.deb
# A user of its own, with a fixed number so that volumes keep their owner from image to image. The programs are run once:
# the build fails if the package lacks a dependency.
RUN useradd --system --uid 2379 --user-group --home-dir /var/lib/kvd --shell /usr/sbin/nologin kvd && \
    apt-get -qq update && \
    DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends /tmp/kvd.deb && \
    kvd --version && kvctl version && \
    ln -s /usr/bin/kvd /usr/local/bin/etcd && \
    ln -s /usr/bin/kvctl /usr/local/bin/etcdctl && ln -s /usr/bin/kvctl /usr/local/bin/etcdutl && \
    rm -rf /tmp/kvd.deb /var/lib/apt/lists/* /var/cache/apt/archives/*.deb && \
    install -d -o kvd -g kvd -m 0700 /var/lib/kvd
USER kvd
WORKDIR /var/lib/kvd
VOLUME /var/lib/kvd

# One member, alone, that answers on all of the container's addresses. Any flag of kvd is a variable: --name is
# KVD_NAME. These three are only defaults: flags, KVD_* and ETCD_* variables and a file all override them.
ENV KVD_DEFAULT_DATA_DIR=/var/lib/kvd \
    KVD_DEFAULT_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 \
    KVD_DEFAULT_ADVERTISE_CLIENT_URLS=http://localhost:2379
EXPOSE 2379 2380

# Healthy: a majority confirms a read, or the member asks for a login. kvctl asks 127.0.0.1:2379 without TLS, unless
# KVCTL_ENDPOINTS and the like say otherwise.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s --retries=3 \
  CMD said=$(kvctl endpoint health --command-timeout=4s 2>&1) || { echo "$said"; echo "$said" | grep -q 'user name is empty'; }
STOPSIGNAL SIGTERM
ENTRYPOINT ["kvd"]
