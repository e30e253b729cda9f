# A replicated three-node cluster with PostgreSQL, an S3 server, a load balancer, Grafana with the
# Herringbone dashboards, and a Prometheus server that scrapes the nodes and writes to the cluster:
#   docker compose -f deploy/cluster/compose.yml up --build
# Grafana is at http://127.0.0.1:3000 and the cluster is at http://127.0.0.1:9201. To test failover,
# stop one node (docker compose ... stop b). Writes and queries keep working.
x-node: &node
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  command:
    - --config.file=/etc/herringbone/adapter.yml
    # The cluster is published only through the load balancer, on loopback. Before you expose it to
    # other hosts, replace this flag with a --web.config.file that enables TLS and authentication.
    - --web.insecure-allow-unauthenticated
    - --web.enable-admin-api # Enables deletes, maintenance tasks and node removal.
    - --shutdown.timeout=60s
  depends_on:
    postgres: { condition: service_healthy }
    s3: { condition: service_started }
  stop_grace_period: 90s
  restart: unless-stopped

services:
  a:
    <<: *node
    hostname: a
    volumes: ["./adapter.yml:/etc/herringbone/adapter.yml:ro", "a:/data"]
  b:
    <<: *node
    hostname: b
    volumes: ["./adapter.yml:/etc/herringbone/adapter.yml:ro", "b:/data"]
  c:
    <<: *node
    hostname: c
    volumes: ["./adapter.yml:/etc/herringbone/adapter.yml:ro", "c:/data"]

  herringbone:
    image: haproxy:3.2
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    ports: ["127.0.0.1:9201:9201"]
    depends_on: [a, b, c]
    restart: unless-stopped

  postgres:
    image: postgres:17
    environment: { POSTGRES_USER: herringbone, POSTGRES_PASSWORD: herringbone, POSTGRES_DB: herringbone }
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      test: ["CMD", "pg_isready", "-U", "herringbone"]
      interval: 2s
      retries: 30
    restart: unless-stopped

  # Creates the bucket. This S3 server stores each bucket as a directory.
  bucket:
    image: busybox:1.37
    command: ["mkdir", "-p", "/objects/metrics"]
    volumes: ["objects:/objects"]
  s3:
    image: versity/versitygw:v1.8.0
    command: ["--port", ":7070", "--access", "herringbone", "--secret", "change-this-one-too", "posix", "/objects"]
    volumes: ["objects:/objects"]
    depends_on:
      bucket: { condition: service_completed_successfully }
    restart: unless-stopped

  prometheus:
    image: prom/prometheus:v3.17.1
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../monitoring/rules.yml:/etc/prometheus/rules.yml:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]
    restart: unless-stopped

  grafana:
    image: grafana/grafana:12.0.2
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
    volumes:
      - ../compose/grafana/datasources.yml:/etc/grafana/provisioning/datasources/herringbone.yml:ro
      - ../compose/grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/herringbone.yml:ro
      - ../monitoring/grafana:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    ports: ["127.0.0.1:3000:3000"]
    restart: unless-stopped

volumes:
  a:
  b:
  c:
  postgres:
  objects:
  prometheus:
  grafana:
