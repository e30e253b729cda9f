# One node that keeps everything on its own volume. cluster.yaml beside this file is a cluster.

image:
  repository: herringbone
  tag: "" # Left out: what the registry calls latest.
  pullPolicy: "" # Left out: as Kubernetes has it for the tag.

# The configuration of all nodes: docs/reference/configuration.md has the keys.
config: {}

# Nodes that take writes and answer queries. More than one need config.catalog, config.bucket and
# config.cluster.
replicas: 1
# Nodes that keep no samples and answer queries for all. They need a shared catalog and bucket.
readers: 0

# The volume of each node.
storage: 50Gi
storageClass: "" # Left out: the default one.

# A secret with the keys postgres-password, s3-access-key and s3-secret-key, for a cluster. Files of it
# are below /etc/herringbone/secret.
secret: ""

# More flags, such as --web.enable-admin-api.
args: []
# Whoever reaches the Services can read and write everything, unless this is false and args name a
# --web.config.file with TLS and passwords.
insecure: true

resources:
  requests: { cpu: "1", memory: 2Gi }
  limits: { memory: 4Gi }
readerResources:
  requests: { cpu: "1", memory: 1Gi }
  limits: { memory: 4Gi }

# The domain of the cluster's DNS, which is part of the nodes' names.
clusterDomain: cluster.local
