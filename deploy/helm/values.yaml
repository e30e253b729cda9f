# The defaults run a single node that stores all data on a persistent volume.
# For a replicated cluster, see cluster.yaml.

image:
  repository: herringbone
  tag: "" # Defaults to "latest".
  pullPolicy: "" # Defaults to the Kubernetes pull policy for the tag.

# Herringbone configuration for all nodes. See docs/reference/configuration.md.
config: {}

# Number of nodes that accept writes and serve queries. More than one requires config.catalog,
# config.bucket and config.cluster.
replicas: 1
# Number of query-only nodes. They store no samples, and require a shared catalog and bucket.
readers: 0

# Size of each node's persistent volume.
storage: 50Gi
storageClass: "" # Defaults to the cluster's default StorageClass.

# Name of an existing Secret with the database and bucket credentials. It must have these keys:
#   postgres-password  mounted at /etc/herringbone/secret/postgres-password
#   s3-access-key      passed as the environment variable AWS_ACCESS_KEY_ID
#   s3-secret-key      passed as the environment variable AWS_SECRET_ACCESS_KEY
# No other keys are mounted.
secret: ""

# Additional command-line flags, such as --web.enable-admin-api.
args: []
# If true, nodes run with --web.insecure-allow-unauthenticated, and anyone who can reach the Services
# can read and write all data. If false, args must include a --web.config.file that enables TLS and
# authentication.
insecure: true

resources:
  requests: { cpu: "1", memory: 2Gi }
  limits: { memory: 4Gi }
readerResources:
  requests: { cpu: "1", memory: 1Gi }
  limits: { memory: 4Gi }

# DNS domain of the Kubernetes cluster, used in node names.
clusterDomain: cluster.local
