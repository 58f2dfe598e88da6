# docker build -t drave .                                     the default image, which replaces those of Kafka
# docker build -t drave:latest-static --target static .       a small one: the server alone, without a shell
FROM rust:1.100-bookworm AS toolchain
RUN apt-get update && apt-get install --yes --no-install-recommends bash-static busybox-static python3
WORKDIR /src

FROM toolchain AS skeleton
COPY . .
RUN packaging/image/skeleton.sh /skeleton

FROM toolchain AS build
# The dependencies are compiled in a layer of their own, which stays cached when a source file changes.
COPY --from=skeleton /skeleton .
# The licence notices need `cargo metadata`, which reads more crates than the build.
RUN cargo fetch --locked --target host-tuple && cargo build --release --locked
COPY . .
# For `drave --version`: docker build --build-arg DRAVE_COMMIT=$(git rev-parse --short=10 HEAD)
ARG DRAVE_COMMIT
# Cargo compares modification times: Drave's crates must be newer than that layer, and raft/histogram older.
RUN find src crates raft storage -name '*.rs' -exec touch {} + && find raft/histogram -exec touch --date=@0 {} + \
  && cargo build --release --locked
# An existing directory would keep its owner.
RUN packaging/image/root.sh target/release/drave /static && mv /static/var/lib/drave /data \
  && packaging/image/root.sh target/release/drave /default with-shell

FROM scratch AS static
COPY --from=build /static /
COPY --from=build --chown=1000:1000 /data /var/lib/drave
USER 1000:1000
# Metrics, health checks and the console are open to the container's network, unless a file or a variable says otherwise.
ENV DRAVE_DEFAULT_LOG_DIRS=/var/lib/drave DRAVE_DEFAULT_DRAVE_HTTP_LISTENERS=:9404 DRAVE_DEFAULT_DRAVE_CONSOLE_ENABLE=true
VOLUME /var/lib/drave
ENTRYPOINT ["/drave"]

FROM scratch
COPY --from=build /default /
USER 1000:1000
WORKDIR /home/appuser
ENV PATH=/opt/kafka/bin:/usr/sbin:/usr/bin:/sbin:/bin DRAVE_DEFAULT_DRAVE_HTTP_LISTENERS=:9404 DRAVE_DEFAULT_DRAVE_CONSOLE_ENABLE=true
VOLUME /var/lib/kafka/data
EXPOSE 9092
CMD ["/etc/kafka/docker/run"]
