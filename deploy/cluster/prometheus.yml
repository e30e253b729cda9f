global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [rules.yml]

scrape_configs:
  - job_name: herringbone
    static_configs:
      - targets: [a:9201, b:9201, c:9201]
  - job_name: prometheus
    static_configs:
      - targets: [localhost:9090]

remote_write:
  - url: http://herringbone:9201/api/v1/write
    protobuf_message: io.prometheus.write.v2.Request
    send_exemplars: true
    send_native_histograms: true
  # Prometheus 3.17 sends metric metadata (TYPE and HELP) only over remote write 1.0.
  # This second endpoint drops all samples, so it sends only metadata.
  - url: http://herringbone:9201/api/v1/write
    name: metadata
    write_relabel_configs: [{ action: drop }]
