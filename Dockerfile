# docker build -t drave .                                     the default image, which replaces those of Kafka
# docker build -t drave:latest-static --target static .       a small one: the server alone, without a shell
FROM rust:1.95-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends bash-static busybox-static
WORKDIR /src
COPY . .
# For `drave --version`: docker build --build-arg DRAVE_COMMIT=$(git rev-parse --short=10 HEAD)
ARG DRAVE_COMMIT
RUN cargo build --release --locked
# A directory that is there already would keep its owner.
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
