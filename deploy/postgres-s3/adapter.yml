# Configuration for a node that stores its catalog in PostgreSQL and its data files in S3. For several
# nodes, see deploy/cluster. Start the node with:
#
#   herringbone --config.file=adapter.yml --data.dir=/var/lib/herringbone
#
# Omitted settings use their defaults. See docs/reference/configuration.md.

# Object storage for the Parquet files. The local disk still holds the write-ahead log (WAL), which
# is the only durable copy of unflushed samples, and a disposable read cache.
bucket:
  # Bucket name and object key prefix.
  url: s3://metrics/herringbone
  # Omit the endpoint for Amazon S3.
  endpoint: https://s3.example.com
  region: eu-central-1
  path_style: true
  # If these keys are omitted, credentials come from the environment (AWS_ACCESS_KEY_ID and
  # AWS_SECRET_ACCESS_KEY), from ~/.aws/credentials, or from the instance role. Required
  # permissions: GetObject, PutObject, DeleteObject, AbortMultipartUpload and ListBucket.
  access_key: herringbone
  secret_key_file: /etc/herringbone/s3-secret
  # CA certificate, if the server's certificate is signed by a private CA.
  # ca_file: /etc/herringbone/ca.pem

# The catalog lists the data files. Create an empty database, and the node creates its tables on first
# start. Outside a cluster, only one node can ingest or query. A separate compactor must use the
# same database and bucket.
catalog:
  url: postgres://herringbone@db.example.com/herringbone?sslmode=verify-full
  password_file: /etc/herringbone/postgres-password
  # Node name, which must be unique among running nodes. Defaults to the hostname.
  node: a

# Local cache of data read from the bucket. A larger cache means fewer requests, and a fast dedicated
# disk is recommended. Losing the cache does not lose data.
cache:
  dir: /var/cache/herringbone
  size: 200GiB

storage:
  # Flush samples to the bucket every hour; the files are compacted later. This interval, not the total
  # amount of data, limits how much of the WAL is replayed into memory at startup.
  flush_interval: 1h
  retention: 2y

compaction:
  # Compaction makes at least one request for each file it reads or writes. Fewer, larger compactions
  # cost less on object stores that charge per request.
  level0_files: 12
