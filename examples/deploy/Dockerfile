# From the repository's root: docker build -f examples/deploy/Dockerfile -t distkv .
FROM rust:1.95-bookworm AS build
RUN apt-get update \
    && apt-get install -y --no-install-recommends clang cmake libclang-dev liblz4-dev ninja-build python3
WORKDIR /src
COPY . .
SHELL ["/bin/bash", "-c"]
RUN --mount=type=cache,target=/root/.cache/distkv --mount=type=cache,target=/usr/local/cargo/registry \
    . scripts/env.sh \
    && cargo build --release --locked -p distkv-standalone \
    && install "$CARGO_TARGET_DIR/release/distkv" /usr/local/bin/distkv

FROM debian:bookworm-slim
# The CA certificates verify the object store of an archive or a backup.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o 10001 -g 10001 -m 700 /var/lib/distkv
COPY --from=build /usr/local/bin/distkv /usr/local/bin/distkv
USER 10001:10001
ENV DISTKV_DATA_DIR=/var/lib/distkv
VOLUME /var/lib/distkv
EXPOSE 7400 7480
ENTRYPOINT ["distkv"]
CMD ["serve"]
