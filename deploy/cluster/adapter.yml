# Configuration for a three-node cluster. See docs/operating/high-availability.md.
# All nodes use this file and are named after their hosts. compose.yml starts them and their dependencies.

# The shared catalog, which lists the data files.
catalog:
  url: postgres://herringbone:herringbone@postgres/herringbone?sslmode=disable

# The shared bucket, which stores the data files.
bucket:
  url: s3://metrics/herringbone
  endpoint: http://s3:7070
  region: us-east-1
  path_style: true
  access_key: herringbone
  secret_key: change-this-one-too

cluster:
  # A write is acknowledged once two nodes have synced it to disk. The third copy follows shortly.
  replicas: 3
  # Other nodes connect to this node's hostname, unless cluster.advertise is set.
  listen: 0.0.0.0:9295
  # Disables TLS between nodes because the container network is private. On other networks, use certificates.
  insecure: true
