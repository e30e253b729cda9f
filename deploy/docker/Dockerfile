# Build from the repository root:
#   docker build -f deploy/docker/Dockerfile -t herringbone .
FROM golang:1.27-trixie AS build
# The image turns off Go's download of the patch release that go.mod names, and a cached image can have an older one.
ENV GOTOOLCHAIN=auto
WORKDIR /src
COPY . .
# The build downloads only the modules it needs. The cache mounts keep them for later builds.
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build make build

# DuckDB is linked into the binary and requires libstdc++.
FROM debian:trixie-slim AS node
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates libstdc++6 \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --system --uid 9201 --home-dir /data herringbone \
 && install -d -m 700 -o herringbone -g herringbone /data
COPY --from=build /src/bin/herringbone /usr/local/bin/herringbone
USER herringbone
WORKDIR /data
VOLUME /data
EXPOSE 9201
STOPSIGNAL SIGTERM
# Listening on a non-loopback address requires a --web.config.file with TLS and authentication,
# or --web.insecure-allow-unauthenticated.
ENTRYPOINT ["herringbone", "--data.dir=/data", "--web.listen-address=0.0.0.0:9201"]

# Build with --target bench to include the benchmark tool.
FROM node AS bench
COPY --from=build /src/bin/herringbone-bench /usr/local/bin/herringbone-bench

FROM node
