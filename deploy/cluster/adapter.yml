# A node of a cluster of three: docs/operating/high-availability.md says what that is. All nodes have this file; their
# names are those of their hosts. compose.yml starts them with all that they need.

# The list of files, which all nodes share.
catalog:
  url: postgres://herringbone:herringbone@postgres/herringbone?sslmode=disable

# The files themselves, likewise.
bucket:
  url: s3://metrics/herringbone
  endpoint: http://s3:7070
  region: us-east-1
  path_style: true
  access_key: herringbone
  secret_key: change-this-one-too

cluster:
  # Each sample is on the disks of two nodes when a write is answered, and soon on three.
  replicas: 3
  # The others reach this node by the name of its host, unless cluster.advertise says another.
  listen: 0.0.0.0:9295
  # The network of the containers is closed. Elsewhere, give nodes certificates instead.
  insecure: true
