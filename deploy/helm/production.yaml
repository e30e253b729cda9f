# A replicated three-node cluster with two query-only nodes, tokens, and TLS for clients and between nodes:
#   helm install herringbone deploy/helm --values deploy/helm/production.yaml
# Before you install, set your database and bucket below, and create the four Secrets.
# docs/getting-started/kube-prometheus-stack.md shows how, with cert-manager for the certificates.
# An existing single node must be migrated first, which that guide also covers.
insecure: null # Undoes insecure: true in an earlier values file.
replicas: 3
readers: 2
readerDisruptionBudget: { maxUnavailable: 1 }
# The default resources are for about 700,000 active series. For 3.5 million:
# resources: { requests: { cpu: "2", memory: 16Gi }, limits: { memory: 16Gi } }
secret: herringbone
tokenSecret: herringbone-tokens
tls:
  secret: herringbone-tls
clusterTLS:
  secret: herringbone-cluster-tls
config:
  catalog:
    url: postgres://herringbone@postgres.example.org/herringbone?sslmode=require
    password_file: /etc/herringbone/secret/postgres-password
  bucket:
    url: s3://metrics/herringbone
    region: eu-central-1
  cluster:
    replicas: 3
  tenants:
    mode: token
  tokens:
    - { name: prometheus, tenant: default, permissions: [write] }
    - { name: grafana, tenant: default, permissions: [read] }
    - { name: scrape, operator: true, permissions: [read] }
    - { name: admin, operator: true, permissions: [read, write, delete, rules, admin] }
