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
  # The nodes do not start until you choose one of these.
  # Either mount certificates for mutual TLS between nodes:
  # cert_file: /etc/herringbone/cluster-tls/tls.crt
  # key_file: /etc/herringbone/cluster-tls/tls.key
  # ca_file: /etc/herringbone/cluster-tls/ca.crt
  # Or rely on the NetworkPolicy in nodes.yaml. Unless your network plugin enforces it, any pod can
  # then read and write all data through this port, without a token:
  # insecure: true
