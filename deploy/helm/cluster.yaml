# A replicated three-node cluster with two additional query-only nodes, for a trial without TLS or authentication:
#   helm install herringbone deploy/helm --values deploy/helm/cluster.yaml
# Before you install, set your database and bucket below and create the Secret (see values.yaml).
# For production, start with production.yaml instead: adding TLS between nodes later needs a restart of all nodes.
# Anyone who can reach the Services can read and write all data.
insecure: true
replicas: 3
readers: 2
secret: herringbone
config:
  catalog:
    url: postgres://herringbone@postgres.example.org/herringbone?sslmode=require
    password_file: /etc/herringbone/secret/postgres-password
  bucket:
    url: s3://metrics/herringbone
    region: eu-central-1
  cluster:
    replicas: 3
    listen: 0.0.0.0:9295
    # Disables TLS between nodes. The NetworkPolicy restricts this port to the pods of this release.
    # Once you add tokens, the chart requires clusterTLS.secret or clusterTLS.allowInsecure.
    insecure: true
