# Retention, memory and flushing.
storage:
    # How long to retain samples. Older samples are deleted, and rejected on write. 0s retains
    # samples forever; any other value must be at least 1h. The --storage.retention flag takes
    # precedence.
    retention: 0s
    # Size limit of the data files. The oldest samples of all tenants expire when the live files
    # exceed 80% of it. The rest is working space. 0B means no limit; any other value must be at
    # least 16MiB. The --storage.tsdb.retention.size flag takes precedence.
    retention_size: 0B
    # Memory for active series and unflushed samples, at least 16MiB. 0B means 40% of the Go
    # memory limit (see runtime.memory_limit), or 70% without the query role. The more memory
    # the series use, the earlier samples are flushed. If the series do not fit, writes are
    # delayed, a warning is logged and herringbone_storage_memory_pressure exceeds 1. Once the
    # memory for series is full, samples of new series are rejected with 503.
    memory: 0B
    # Maximum WAL size, at least 1MiB. If the catalog or object store is down and the WAL
    # reaches this size, writes fail with 503. A flush starts no later than at 25% of this size.
    # 0B means 10% of the disk, but at least 1GiB. The default is at most the disk's size and
    # 10% of storage.retention_size.
    max_log: 0B
    # Maximum age of the in-memory write buffer before it is flushed, regardless of its size.
    # Must be at least 1s.
    flush_interval: 1h
    # Limits on the labels of a series. A series that exceeds them is rejected, and the rest of
    # the request is stored.
    limits:
        # Maximum number of labels per series. 0 means no limit.
        labels_per_series: 256
        # Maximum length of a label name, in bytes. 0 means no limit.
        label_name_length: 1024
        # Maximum length of a label value, in bytes. 0 means no limit.
        label_value_length: 16384

# Object storage for the Parquet files. If unset, files are stored in the data directory. With a
# bucket, the data directory holds only the WAL, the embedded catalog and the cache. Changes
# require a restart.
bucket: {}

# The catalog is the database that lists the Parquet files. If unset, it is embedded in the data
# directory. Nodes can share a PostgreSQL catalog if they also share a bucket. Changes require a
# restart.
catalog: {}

# Replication of unflushed samples between nodes, for high availability. Changes require a
# restart.
cluster:
    # Replication factor: the number of nodes that hold each sample until it is flushed, from 1
    # to 7. It must be the same on all nodes. A write is acknowledged once a majority (quorum)
    # of replicas has stored it, so writes continue if a minority fails. 1 disables replication,
    # even with a shared catalog. Higher values require a shared catalog and bucket, and at
    # least that many nodes with the ingest role.
    replicas: 1
    # Address to listen on for connections from other nodes. A node without the ingest role
    # listens only if this differs from the default, and only to evaluate parts of split
    # queries.
    listen: 127.0.0.1:9295

# Roles of this node: ingest (accept writes), query (serve PromQL and SQL) and compact (run
# compaction, retention and garbage collection). The --roles flag takes precedence. Changes
# require a restart.
roles:
    - ingest
    - query
    - compact

# PromQL and remote-read settings and limits.
query:
    # Memory shared by all queries, at least 16MiB. It covers PromQL, remote read, federation,
    # series and label lookups, and the part of an SQL query that runs in the server process. 0B
    # means 40% of the Go memory limit (see runtime.memory_limit), or 60% without the ingest
    # role.
    memory: 0B
    # Maximum number of samples that a query can hold in memory.
    max_samples: 50000000
    # Maximum duration of a query, including time spent in the queue. Must be greater than 0.
    timeout: 2m
    # Maximum number of concurrent queries. Additional queries are queued.
    max_concurrency: 20
    # How far back an instant selector looks for the latest sample. Must be greater than 0.
    lookback_delta: 5m
    # Default for the max_source_resolution parameter: exact, step, raw, auto or a duration.
    # With downsampling, step is recommended: long range queries then read downsampled data, and
    # short ones stay exact. Rules ignore it.
    max_source_resolution: exact
    # In a cluster, split a range query by time across nodes if it is expected to read at least
    # this many samples. The results are identical. With 0, this node neither splits queries nor
    # evaluates parts for other nodes.
    split_min_samples: 10000000

# SQL settings and limits. Each query runs in a separate worker process.
sql:
    # Enable SQL queries. Changes require a restart.
    enabled: true
    # Maximum number of concurrent SQL queries. Changes require a restart.
    max_concurrency: 2
    # Timeout for queries that do not specify one. Must be greater than 0.
    timeout: 1m
    # Maximum memory per query. Must be at least 32MiB. All SQL workers together are capped at
    # 30% of runtime.memory_limit, so each query gets less in a small container. Changes require
    # a restart.
    max_memory: 512MiB
    # Maximum disk space per query for data that does not fit in memory, and the same again for
    # rows that are copied out of larger files. 0B disables both. Changes require a restart.
    max_temp: 2GiB
    # Number of threads per query. 0 means one per CPU core. Changes require a restart.
    threads: 0
    # Maximum number of rows in a result. 0 means no limit.
    max_rows: 0

# Read-only SQL over the PostgreSQL wire protocol, for psql, Grafana and BI tools. It is
# disabled unless postgres.listen is set. To store the catalog in PostgreSQL, use the `catalog`
# block. Changes require a restart.
postgres:
    # Maximum number of PostgreSQL connections, at least 1. An idle connection holds no SQL
    # worker.
    max_connections: 100
    # Maximum number of PostgreSQL connections per tenant. 0 means that only max_connections
    # applies.
    max_connections_per_tenant: 0
    # Meaning of the syntax that DuckDB and PostgreSQL read differently, such as ~ and integer
    # division: duckdb or postgresql. A session can override it with SET dialect.
    dialect: duckdb

# Iceberg tables, for Spark, Trino and other query engines. They are enabled per tenant, with
# the tenant setting `iceberg`. Changes require a restart.
iceberg:
    # How long the files of a snapshot are protected from garbage collection after the table has
    # changed. Set it longer than your longest job, and to the same value on all nodes. A longer
    # hold needs more storage. Must be at least 1m.
    hold: 6h

# Limits for incoming write requests, and HA deduplication. Unlike the block of the same name in
# prometheus.yml, this block configures receiving. To send samples, use the `forward` block.
remote_write:
    # Maximum size of a compressed request body. Larger requests fail with 413. Must be greater
    # than 0.
    max_body: 32MiB
    # Memory for the compressed and decoded bodies of all in-flight requests. Must be at least
    # max_body plus twice max_decoded_body. 0B means 192MiB or 15% of the Go memory limit,
    # whichever is less, but not below that minimum.
    max_bytes_in_flight: 0B
    # How far a timestamp can be ahead of the node's clock. Samples further in the future are
    # rejected. Must be greater than 0.
    max_future: 10m
    # Deduplication for HA pairs of Prometheus servers. Only the samples of the elected replica
    # are stored, without the replica label.
    ha_tracker:
        # Enable HA deduplication. If disabled, samples from all replicas are stored.
        enabled: false
        # External label that identifies an HA pair. Both replicas must have the same value,
        # which no other server uses. The Prometheus Operator uses the label `prometheus`.
        cluster_label: cluster
        # External label that distinguishes the replicas of a pair. The Prometheus Operator uses
        # the label `prometheus_replica`.
        replica_label: __replica__
        # How long the elected replica must be silent before another replica is elected.
        # Failover can take up to 20% longer. Must be at least 1s.
        failover_timeout: 30s

# Default per-tenant limits. Limits that apply to all requests, regardless of the tenant, are
# under storage.limits and the `remote_write`, `query` and `sql` blocks.
limits:
    # Ingestion rate limit in samples per second, averaged over 10 seconds. Requests over the
    # limit fail with 429 and a Retry-After header. This limit, bytes_per_second and
    # exemplars_per_second are shared among the ingest nodes of a catalog according to their
    # traffic. 0 means no limit.
    samples_per_second: 0
    # Ingestion rate limit for the uncompressed size of labels and samples. Requests over the
    # limit fail with 429. 0B means no limit.
    bytes_per_second: 0B
    # Ingestion rate limit for exemplars. Excess exemplars are dropped, and the samples of the
    # request are stored. 0 means no limit.
    exemplars_per_second: 0
    # Maximum number of concurrent write requests per node. Additional requests fail with 429. 0
    # means no limit.
    requests_in_flight: 0
    # Maximum number of active series, meaning series written to within storage.series_idle. At
    # the limit, new series are rejected with 400 and the rest of the request is stored. 0 means
    # no limit.
    active_series: 0
    # Maximum number of active series per metric name. 0 means no limit.
    active_series_per_metric: 0
    # Active series limits for each team, meaning each value of one label. They apply once
    # default or an override is set.
    active_series_per_team:
        # Label whose value names the team. Series without it form one team, whose value is the
        # empty string.
        label: namespace
        # Maximum number of active series of a team without an override. 0 means no limit.
        default: 0
        # Maximum number of teams with active series on a shard, at least 1. At the limit,
        # series are rejected if their team has neither active series on that shard nor an
        # override.
        max_teams: 10000
    # Maximum number of labels on a new series, in addition to storage.limits. A series over the
    # limit is rejected with 400, and the rest of the request is stored. 0 means no limit.
    labels_per_series: 0
    # Maximum length of a label name on a new series, in bytes. 0 means no limit.
    label_name_length: 0
    # Maximum length of a label value on a new series, in bytes. 0 means no limit.
    label_value_length: 0
    # Storage quota. When the tenant's files reach this size, all of its writes fail with 429
    # until retention or a delete frees space. 0B means no limit.
    stored_bytes: 0B
    # Maximum number of concurrent queries and other reads per node. Up to 100 more are queued,
    # and the rest fail with 429. 0 means no limit.
    concurrent_queries: 0
    # Maximum number of samples that a query can read, except in SQL. A query that exceeds this
    # or another per-query limit fails with 422. 0 means no limit.
    samples_per_query: 0
    # Maximum number of series that the selectors of a query can match in total, except in SQL.
    # 0 means no limit.
    series_per_query: 0
    # Maximum memory that a query can use in the server process. For SQL worker processes, see
    # sql_memory_per_query. 0B means no limit.
    memory_per_query: 0B
    # Maximum number of rows in an SQL result. sql.max_rows also applies. 0 means no limit.
    rows_per_query: 0
    # Maximum memory of the worker process of an SQL query, at least 32MiB. Larger queries spill
    # to disk, up to sql.max_temp. sql.max_memory also applies. 0B means no limit.
    sql_memory_per_query: 0B
    # Maximum execution time of a query. The query's timeout also applies. 0s means no limit.
    time_per_query: 0s
    # Maximum time range of a query, and of a range selector such as `[30d]`. If set, SQL
    # queries must have a condition on time. 0s means no limit.
    range_per_query: 0s
    # Maximum number of rule groups stored through the API. Creating another fails with 400. 0
    # means no limit.
    rule_groups: 0
    # Maximum number of rules in a group stored through the API. 0 means no limit.
    rules_per_group: 0
    # Maximum number of series that an alerting rule can return. The evaluation of a rule that
    # returns more fails, and its alerts stay as they were. 0 means no limit.
    alerts_per_rule: 0

# Translation of OpenTelemetry (OTLP) metrics into series. The keys are the same as in
# Prometheus.
otlp:
    # How to translate metric and label names: UnderscoreEscapingWithSuffixes,
    # UnderscoreEscapingWithoutSuffixes, NoUTF8EscapingWithSuffixes or NoTranslation.
    translation_strategy: UnderscoreEscapingWithSuffixes

# Translation of InfluxDB line protocol into series.
influx:
    # Separator between the measurement and the field in a metric name. By default, the
    # measurement cpu with the field usage_idle becomes cpu_usage_idle.
    separator: _
    # Use only the measurement as the metric name when a line has a single field.
    skip_single_field: false
    # Label that stores the database or bucket of the request. An empty string disables the
    # label.
    database_label: db

# Defaults for recording and alerting rules. The keys are the same as in Prometheus.
global:
    # How often to evaluate rule groups that do not set `interval`. Must be at least 1s.
    evaluation_interval: 1m
    # How far in the past to evaluate rule groups that do not set query_offset, so that
    # remote-written samples have arrived. 0s evaluates them at the current time, which is the
    # default in Prometheus.
    rule_query_offset: 1m

# Further settings for recording and alerting rules.
rules:
    # Tenant that the rules in rule_files query and write to.
    tenant: default
    # How far back to catch up on evaluations that were missed during an outage, and to evaluate
    # recording rules again after late samples. 0s disables both.
    max_catch_up: 1h
    # Maximum time that rules wait for senders after an outage or when their whole tenant is
    # silent, or for the rules whose results they read. 0s disables waiting for senders.
    max_wait: 5m

# HTTP server settings. The listen address is set with --web.listen-address, and TLS and basic
# authentication with --web.config.file. Changes require a restart.
web:
    # Maximum number of open connections, at least 16. At the limit, a new connection replaces
    # the one that has been idle longest, or receives 503 if all are busy. 0 means 4096. The
    # value is capped at 25% of the open file limit (ulimit -n). The --web.max-connections flag
    # takes precedence.
    max_connections: 0

# Compaction merges flushed files into fewer, larger files.
compaction:
    # Enable compaction. Disabling it also disables retention, garbage collection, scrubbing and
    # downsampling. Changes require a restart.
    enabled: true
    # Number of compaction jobs that run concurrently. A large job can use several of these
    # slots.
    concurrency: 1
    # Memory for all compaction jobs, at least 16MiB. 0B means 256MiB or 15% of the Go memory
    # limit, whichever is less. Changes require a restart.
    memory: 0B
    # Maximum write throughput of all jobs combined, per second. 0B means no limit.
    write_rate: 0B
    # Fraction of a CPU core that each job can use while requests, queries or flushes are
    # waiting for CPU. Must be greater than 0.
    duty_under_load: 0.25

# Retention enforcement. To set the retention period, use storage.retention.
retention:
    # How long a shorter period, a lower size limit or a changed downsampling rule waits before
    # it deletes anything. Undoing the change within this time restores all data. 0s applies
    # changes at once.
    delay: 1d
    # Safety limit: a change that would expire more than this fraction of a tenant's or the
    # store's bytes is held until you confirm it. It also blocks a run in which that much
    # expires by age in more than collection.min_files files, as after a clock jump.
    max_share: 0.5

# Garbage collection deletes the objects of files that were removed from the catalog. Changes
# require a restart.
collection:
    # Delay between removing a file from the catalog and deleting its object. Must be longer
    # than query.timeout and sql.max_timeout, so that running queries can still read their
    # files.
    grace: 1h
    # Safety limit: the largest fraction of all stored bytes that one run can delete. A run that
    # exceeds it is blocked. Files replaced by compaction or expired by a size limit do not
    # count.
    max_share: 0.5

# Continuous backup. It is disabled unless backup.to is set. Changes require a restart.
backup:
    # Interval between restore points, which bounds how much data a restore can lose (RPO). Must
    # be at least 1s.
    every: 1m
    # How long to retain restore points. All points are retained for an hour, then one per hour
    # for a day, then one per day. Must be at least 1h.
    keep: 30d

# Scrubbing periodically reads all files and verifies their checksums. Changes require a
# restart.
scrub:
    # Maximum read throughput of scrubbing, per second. 0B disables scrubbing.
    rate: 8MiB

# Local disk cache for data read from object storage. Losing the cache loses no data. Changes
# require a restart.
cache:
    # Maximum cache size, at least 64MiB. The least recently used entries are evicted first. 0B
    # means 10% of the disk that holds the cache directory.
    size: 0B

# Go runtime settings and profiling. The GOGC and GOMEMLIMIT environment variables take
# precedence.
runtime:
    # Total memory for the server and its SQL workers, at least 64MiB. The part that is not
    # reserved for SQL workers becomes the Go memory limit. 0B means 90% of the container's or
    # machine's memory, leaving at least 112MiB free.
    memory_limit: 0B
    # Serve /debug/pprof/ even if the admin API is disabled. Profiles show CPU and memory usage,
    # not stored data.
    profiles: false

# Self-monitoring stores the node's own metrics alongside your data. Changes require a restart.
self_monitoring:
    # Enable self-monitoring. The --self-monitoring flag takes precedence.
    enabled: true
    # Interval between self-scrapes. Must be at least 1s.
    interval: 15s

# Server log settings.
log:
    # Minimum severity to log: debug, info, warn or error. The --log.level flag takes
    # precedence.
    level: info

# Export of traces for requests, queries, flushes and compactions over OTLP. The keys are the
# same as in Prometheus.
tracing:
    # Protocol used to export traces: grpc or http.
    client_type: grpc
    # Fraction of new traces to sample. Requests that carry a trace context follow the caller's
    # sampling decision.
    sampling_fraction: 0
    # Connect to the collector without TLS.
    insecure: false
