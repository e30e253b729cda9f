# Recording and alerting rules for a Prometheus server that scrapes Herringbone as job "herringbone".
# Each alert has an entry in docs/runbook.md. Severity "page" means that samples are being lost or
# soon will be. Severity "ticket" means that the problem needs attention within days.
# Aggregations keep the label namespace, by which Alertmanager usually groups and routes on Kubernetes.
groups:
  - name: herringbone-rates
    rules:
      # Fraction of remote-write requests that failed with 5xx.
      - record: herringbone:remote_write_failures:ratio5m
        expr: |
          sum by (namespace, job, instance) (rate(herringbone_remote_write_requests_total{code=~"5.."}[5m]))
            / sum by (namespace, job, instance) (rate(herringbone_remote_write_requests_total[5m]))
      # Fraction of queries that failed with 5xx.
      - record: herringbone:query_failures:ratio5m
        expr: |
          sum by (namespace, job, instance) (rate(herringbone_http_requests_total{handler=~"query|query_range|read|sql",code=~"5.."}[5m]))
            / sum by (namespace, job, instance) (rate(herringbone_http_requests_total{handler=~"query|query_range|read|sql"}[5m]))
      # 99th percentile of WAL sync latency, in seconds.
      - record: herringbone:wal_sync_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(herringbone_wal_sync_duration_seconds_bucket[5m])))

  - name: herringbone-writes
    rules:
      - alert: HerringboneDown
        expr: up{job="herringbone"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped. Prometheus buffers unsent samples for about two hours."
          runbook: docs/runbook.md#herringbonedown
      # WAL replay normally takes seconds to a few minutes.
      - alert: HerringboneNotReady
        expr: herringbone_ready == 0
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is running but has not been ready for 15 minutes."
          runbook: docs/runbook.md#herringbonenotready
      # Clients retry failed writes, so a short outage loses no data.
      - alert: HerringboneWritesFail
        expr: herringbone:remote_write_failures:ratio5m > 0.05
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ $value | humanizePercentage }} of write requests to {{ $labels.instance }} are failing with 5xx."
          runbook: docs/runbook.md#herringbonewritesfail
      # Clients do not retry after 401 or 403, so their samples are lost. With an expired token, they retry
      # until their buffer is full.
      - alert: HerringboneWritesUnauthorized
        expr: |
          sum by (namespace, job, instance) (rate(herringbone_http_requests_total{handler=~"write|otlp|influx|import",code=~"401|403"}[5m])) > 0
          or sum by (namespace, job, instance) (rate(herringbone_token_expired_writes_total[5m])) > 0
          or sum by (namespace, job, instance) (rate(herringbone_oidc_expired_writes_total[5m])) > 0
          or sum by (namespace, job, instance) (rate(herringbone_oidc_retryable_writes_total[5m])) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes from clients that are not authorized."
          runbook: docs/runbook.md#herringbonewritesunauthorized
      # A node reports only the tokens that are in use and were issued for over a month.
      - alert: HerringboneTokenExpires
        expr: max by (namespace, job, token, token_id) (herringbone_token_expiry_timestamp_seconds) < time() + 14 * 86400
        labels: { severity: ticket }
        annotations:
          summary: "The token {{ $labels.token }} is in use, but is valid only until {{ $value | humanizeTimestamp }}."
          runbook: docs/runbook.md#herringbonetokenexpires
      # HerringboneWritesFail does not count requests that fail during authentication.
      - alert: HerringboneIdentityProviderUnavailable
        expr: herringbone_oidc_provider_up == 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot fetch the keys of {{ $labels.issuer }}{{ with $labels.jwks }} from {{ . }}{{ end }}. Its tokens get 503 unless the node already has their key."
          runbook: docs/runbook.md#herringboneidentityproviderunavailable
      - alert: HerringboneTokenFileUnusable
        expr: herringbone_token_file_usable == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The file of the token {{ $labels.token }} on {{ $labels.instance }} is missing, empty or invalid. Writes with an unknown token get 503."
          runbook: docs/runbook.md#herringbonetokenfileunusable
      # One more failure may break the quorum and stop writes and queries. A spare node has no replicas to reach.
      - alert: HerringboneReplicasMissing
        expr: herringbone_replicas_reached < herringbone_replicas_wanted unless herringbone_shard_idle == 1
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot reach all of its replicas ({{ $value }} reachable, including itself)."
          runbook: docs/runbook.md#herringbonereplicasmissing
      # Clock skew affects queries for the current time, and which timestamps a node accepts.
      - alert: HerringboneClocksDiffer
        expr: herringbone_gossip_clock_difference_seconds > 10
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Clock skew between {{ $labels.instance }} and another node is {{ $value | humanizeDuration }}."
          runbook: docs/runbook.md#herringboneclocksdiffer
      # Automatic renewal normally happens weeks before expiry. Once a certificate has expired, nodes
      # cannot reconnect to each other.
      - alert: HerringboneCertificateEnds
        expr: herringbone_replicas_certificate_remaining_seconds < 7 * 86400
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "The cluster certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/runbook.md#herringbonecertificateends
      # Clients do not retry rejected samples. no_samples is excluded because it loses no data.
      - alert: HerringboneSamplesRejected
        expr: sum by (namespace, job, instance, reason) (rate(herringbone_remote_write_rejected_samples_total{reason!~"no_samples|text"}[10m])) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is rejecting samples (reason: {{ $labels.reason }})."
          runbook: docs/runbook.md#herringbonesamplesrejected
      - alert: HerringboneForwardingDropsSamples
        expr: >-
          increase(herringbone_forward_dropped_bytes_total[30m]) > 0
          or increase(herringbone_forward_expired_samples_total[30m]) > 0
          or increase(herringbone_forward_refused_samples_total[30m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has dropped samples that it should have forwarded to {{ $labels.receiver }}."
          runbook: docs/runbook.md#herringboneforwardingdropssamples
      - alert: HerringboneForwardingStalled
        expr: herringbone_forward_retrying_requests > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot forward to {{ $labels.receiver }}. If the receiver is up but fails on native histograms, set send_native_histograms to false."
          runbook: docs/runbook.md#herringboneforwardingstalled
      - alert: HerringboneForwardingHoldsTenants
        expr: herringbone_forward_held_bytes > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} forwards only the default tenant to {{ $labels.receiver }}, and queues the others. Set forward.all_tenants."
          runbook: docs/runbook.md#herringboneforwardingholdstenants
      # A series is counted once, often before the first scrape, but stays merged. An increase would miss that.
      - alert: HerringboneRelabellingMergesSeries
        expr: herringbone_relabel_merged_series_total > 0
        labels: { severity: ticket }
        annotations:
          summary: "Relabelling on {{ $labels.instance }} has merged different series. If they overlap in time, their rates and sums are wrong."
          runbook: docs/runbook.md#herringbonerelabellingmergesseries
      # Samples are lost unless the client retries on 429.
      - alert: HerringboneTenantAtLimit
        expr: sum by (namespace, job, instance, tenant, limit) (rate(herringbone_tenant_limit_refused_total[10m])) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "Tenant {{ $labels.tenant }} has reached limits.{{ $labels.limit }} on {{ $labels.instance }}. Excess writes or queries are being rejected.{{ if eq $labels.limit `active_series_per_team` }} The cardinality page shows which teams are at their limit.{{ end }}"
          runbook: docs/runbook.md#herringbonetenantatlimit
      - alert: HerringboneLogFails
        expr: increase(herringbone_wal_failures_total[1h]) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} failed to write or sync the WAL."
          runbook: docs/runbook.md#herringbonelogfails
      # Every write waits for a sync, which normally takes 2 to 10 ms.
      - alert: HerringboneLogSlow
        expr: herringbone:wal_sync_seconds:p99_5m > 0.5
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "The p99 WAL sync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook: docs/runbook.md#herringbonelogslow
      - alert: HerringboneLogDamaged
        expr: herringbone_storage_wal_damaged_records_total > 0 or herringbone_storage_wal_orphan_samples_total > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} found corrupt WAL records at startup."
          runbook: docs/runbook.md#herringbonelogdamaged
      - alert: HerringboneWALSegmentsKept
        expr: herringbone_wal_kept_segments > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has kept old WAL segments with data that it could not safely restore."
          runbook: docs/runbook.md#herringbonewalsegmentskept
      - alert: HerringboneTooManySeries
        expr: herringbone_storage_memory_pressure > 1
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has more active series than storage.memory or storage.max_log is sized for."
          runbook: docs/runbook.md#herringbonetoomanyseries

  - name: herringbone-files
    rules:
      # Flushes and compaction write new files before deleting old ones. Fires below 5% free space, or
      # below 25% if the trend of the last six hours would fill the disk within a day.
      - alert: HerringboneDiskFull
        expr: |
          herringbone_disk_free_bytes / herringbone_disk_size_bytes < 0.05
            or (herringbone_disk_free_bytes / herringbone_disk_size_bytes < 0.25
              and predict_linear(herringbone_disk_free_bytes[6h], 86400) < 0)
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full or is predicted to fill up within a day."
          runbook: docs/runbook.md#herringbonediskfull
      # The delay outlasts the space that compaction uses until garbage collection.
      - alert: HerringboneDiskFillingUp
        expr: herringbone_disk_time_until_full_seconds < 7 * 86400
        for: 3h
        labels: { severity: ticket }
        annotations:
          summary: "At the current rate, the disk of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}."
          runbook: docs/runbook.md#herringbonediskfillingup
      # The delay allows for an import to be downsampled or deduplicated.
      - alert: HerringboneSizeLimitExceeded
        expr: herringbone_compactor_size_limits_exceeded > 0
        for: 1d
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has reported usage above a size limit for a day."
          runbook: docs/runbook.md#herringbonesizelimitexceeded
      - alert: HerringboneRetentionChangePending
        expr: max without (instance, pod) (herringbone_compactor_pending_retention_changes) > 0
        labels: { severity: ticket }
        annotations:
          summary: "A retention change is {{ $labels.state }}. Undo it if it is a mistake: it deletes data when it applies."
          runbook: docs/runbook.md#herringboneretentionchangepending
      - alert: HerringboneRetentionChangeHidesData
        expr: max without (instance, pod) (max_over_time(herringbone_compactor_retention_changes_hiding_data[5m])) > 0
        for: 1h
        labels: { severity: page }
        annotations:
          summary: "A retention change may have hidden data from queries for an hour. Undo it before it deletes that data, or confirm it."
          runbook: docs/runbook.md#herringboneretentionchangehidesdata
      - alert: HerringboneClockJumped
        expr: max_over_time(herringbone_compactor_waiting_for_clock[5m]) > 0 or herringbone_remote_write_waiting_for_clock > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The clock of {{ $labels.instance }} has jumped away from the last recorded time. Correct it before data is lost, or confirm it."
          runbook: docs/runbook.md#herringboneclockjumped
      - alert: HerringboneHistoryCutBySizeLimit
        expr: |
          max without (instance, pod) (
            (time() - herringbone_compactor_size_cutoff_timestamp_seconds) < herringbone_compactor_retention_period_seconds / 2
          )
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "A size limit has cut the history of tenant {{ $labels.tenant }} to {{ $value | humanizeDuration }}, less than half of its retention period."
          runbook: docs/runbook.md#herringbonehistorycutbysizelimit
      - alert: HerringboneFlushesFail
        expr: increase(herringbone_storage_flush_failures_total[10m]) > 0
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot flush samples to files. Writes will fail once memory or the WAL is full."
          runbook: docs/runbook.md#herringboneflushesfail
      # The delay allows for a database failover or restart.
      - alert: HerringboneDatabaseUnavailable
        expr: herringbone_catalog_unavailable == 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot use the catalog database. Queries may fail, tokens work for one hour, and writes will fail once the WAL is full."
          runbook: docs/runbook.md#herringbonedatabaseunavailable
      - alert: HerringboneBucketUnavailable
        expr: herringbone_object_store_unavailable == 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store. Queries for uncached data may fail, and writes will fail once the WAL is full."
          runbook: docs/runbook.md#herringbonebucketunavailable
      # At 48 files in a partition, flushes wait for compaction and writes slow down.
      - alert: HerringboneCompactionBehind
        expr: herringbone_storage_level0_files > 36
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} uncompacted files in one partition. Writes slow down at 48."
          runbook: docs/runbook.md#herringbonecompactionbehind
      # Failed jobs are retried, so only persistent failures need attention.
      - alert: HerringboneCompactionFails
        expr: |
          sum by (namespace, job, instance) (increase(herringbone_compactor_jobs_total{result=~"failed|damaged_input"}[1h])) > 0
            or sum by (namespace, job, instance) (increase(herringbone_compactor_failures_total[1h])) > 0
        for: 3h
        labels: { severity: ticket }
        annotations:
          summary: "Compaction, retention or garbage collection is failing on {{ $labels.instance }}."
          runbook: docs/runbook.md#herringbonecompactionfails
      - alert: HerringboneRemovalRefused
        expr: increase(herringbone_compactor_refused_total[3h]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} skipped the {{ $labels.step }} step because it would have removed too much data."
          runbook: docs/runbook.md#herringboneremovalrefused
      - alert: HerringboneBackupBehind
        expr: herringbone_backup_lag_seconds > 900
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind."
          runbook: docs/runbook.md#herringbonebackupbehind
      - alert: HerringboneSamplesLost
        expr: time() - max by (namespace, job) (herringbone_wal_last_loss_timestamp_seconds > 0) < 86400
        labels: { severity: page }
        annotations:
          summary: "Unflushed samples may have been lost with a disk. The server log says how to restore them."
          runbook: docs/runbook.md#herringbonesampleslost
      - alert: HerringboneIcebergBehind
        expr: max by (namespace, job, tenant, table) (herringbone_iceberg_snapshot_age_seconds) > 900
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "The Iceberg table {{ $labels.tenant }}.{{ $labels.table }} is {{ $value | humanizeDuration }} behind and cannot be loaded."
          runbook: docs/runbook.md#herringboneicebergbehind
      - alert: HerringboneRulesStalled
        expr: herringbone_rules_overdue_seconds > 180
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} reports that rule evaluation is {{ $value | humanizeDuration }} overdue."
          runbook: docs/runbook.md#herringbonerulesstalled
      - alert: HerringboneRulesFail
        expr: herringbone_rules_group_failing_rules > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Rules of group {{ $labels.group }} of tenant {{ $labels.tenant }} are failing."
          runbook: docs/runbook.md#herringbonerulesfail
      - alert: HerringboneNoAlertmanager
        expr: herringbone_rules_group_rules_without_alertmanager > 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "The alerts of group {{ $labels.group }} of tenant {{ $labels.tenant }} have no Alertmanager."
          runbook: docs/runbook.md#herringbonenoalertmanager
      - alert: HerringboneNotificationsFail
        expr: increase(herringbone_rules_notification_failures_total[5m]) > 0 or increase(herringbone_rules_notifications_dropped_total[5m]) > 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot send alerts to an Alertmanager."
          runbook: docs/runbook.md#herringbonenotificationsfail
      - alert: HerringboneFilesDamaged
        expr: |
          herringbone_catalog_quarantined_files > 0
          or increase(herringbone_storage_corrupt_reads_total[1h]) > 0
          or sum without (result) (increase(herringbone_sql_statements_total{result="corrupt"}[1h])) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has corrupt or missing data files. Queries that need them are failing."
          runbook: docs/runbook.md#herringbonefilesdamaged
      - alert: HerringboneScrubOverdue
        expr: herringbone_compactor_scrub_overdue_seconds > 0 or herringbone_compactor_scrub_skipped_files > 0
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has not verified all data files within scrub.interval. Corrupt files may go unnoticed."
          runbook: docs/runbook.md#herringbonescruboverdue

  - name: herringbone-queries
    rules:
      - alert: HerringboneQueriesFail
        expr: herringbone:query_failures:ratio5m > 0.05
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of queries to {{ $labels.instance }} are failing with 5xx."
          runbook: docs/runbook.md#herringbonequeriesfail
      # too_large is excluded because it indicates one oversized query, not an overloaded node.
      - alert: HerringboneQueryMemoryShort
        expr: sum by (namespace, job, instance) (rate(herringbone_query_memory_refused_total{reason!="too_large"}[10m])) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is rejecting queries because query.memory is exhausted."
          runbook: docs/runbook.md#herringbonequerymemoryshort
      - alert: HerringboneSQLCannotStart
        expr: increase(herringbone_sql_process_start_failures_total[10m]) > 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} cannot start SQL worker processes."
          runbook: docs/runbook.md#herringbonesqlcannotstart

  - name: herringbone-configuration
    rules:
      - alert: HerringboneConfigurationWrong
        expr: herringbone_config_last_reload_successful == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} failed to reload its configuration or rule files, and may fail to restart."
          runbook: docs/runbook.md#herringboneconfigurationwrong
      - alert: HerringboneRuleFilesMissing
        expr: herringbone_config_rule_files_missing == 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has no valid set of rule files, so it does not evaluate their alerts and recording rules."
          runbook: docs/runbook.md#herringbonerulefilesmissing
      - alert: HerringboneOpenToAll
        expr: herringbone_web_unauthenticated == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is listening on a non-loopback address without both TLS and authentication."
          runbook: docs/runbook.md#herringboneopentoall
