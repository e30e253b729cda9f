# A single node, Grafana with the Herringbone dashboards, and a Prometheus server that scrapes the
# node and writes to it:
#   docker compose -f deploy/compose/compose.yml up --build
# Grafana is at http://127.0.0.1:3000 and Herringbone is at http://127.0.0.1:9201.
services:
  herringbone:
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    command:
      - --config.file=/etc/herringbone/herringbone.yml
      # The port is published on loopback only. Before you expose it to other hosts, replace this flag
      # with a --web.config.file that enables TLS and authentication. Until then, HerringboneOpenToAll fires.
      - --web.insecure-allow-unauthenticated
      - --web.enable-admin-api # Enables deletes and maintenance tasks.
      - --shutdown.timeout=60s
    volumes:
      - ../herringbone.yml:/etc/herringbone/herringbone.yml:ro
      - herringbone:/data
    ports: ["127.0.0.1:9201:9201"]
    stop_grace_period: 90s
    restart: unless-stopped
    healthcheck:
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/9201 && printf 'GET /-/ready HTTP/1.0\\r\\n\\r\\n' >&3 && head -n 1 <&3 | grep -q ' 200 '"]
      interval: 10s
      start_period: 60s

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
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/herringbone.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/herringbone.yml:ro
      - ../monitoring/grafana:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    ports: ["127.0.0.1:3000:3000"]
    restart: unless-stopped

volumes:
  herringbone:
  prometheus:
  grafana:
