# Configuration for all nodes of the cluster. Nodes are named after their pods.

catalog:
  url: postgres://herringbone@postgres.example.org/herringbone?sslmode=require
  password_file: /etc/herringbone/secret/postgres-password

# The bucket credentials come from environment variables. See nodes.yaml.
bucket:
  url: s3://metrics/herringbone
  region: eu-central-1

cluster:
  replicas: 3
  listen: 0.0.0.0:9295
  # Disables TLS between nodes. The NetworkPolicy in nodes.yaml restricts this port to Herringbone pods.
  # If your network plugin does not enforce network policies, use certificates instead.
  insecure: true
