# promtool test rules deploy/monitoring/rules_test.yml
# Checks that each alert stays inactive on a healthy node, and fires only after its "for" duration.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  # Ten hours of a healthy node with minor problems that need no action: four minutes of
  # overload, a few samples that were too old, one retried flush and one retried compaction.
  - name: healthy
    interval: 1m
    input_series:
      - { series: 'up{job="herringbone",instance="a:9201"}', values: '1x600' }
      - { series: 'herringbone_ready{job="herringbone",instance="a:9201"}', values: '0x10 1x590' }
      - { series: 'herringbone_token_file_usable{job="herringbone",instance="a:9201",token="prometheus"}', values: '1x100 0x2 1x498' }
      - { series: 'herringbone_token_expiry_timestamp_seconds{job="herringbone",instance="a:9201",token="edge",token_id="ABCDEFGH23"}', values: '7776000x600' }
      - { series: 'herringbone_oidc_provider_up{job="herringbone",instance="a:9201",issuer="https://login.example.com"}', values: '1x100 0x5 1x495' }
      - { series: 'herringbone_remote_write_requests_total{job="herringbone",instance="a:9201",code="204"}', values: '0+100x600' }
      - { series: 'herringbone_tenant_limit_refused_total{job="herringbone",instance="a:9201",tenant="b",limit="samples_per_second"}', values: '0x100 1x10 3x490' }
      - { series: 'herringbone_remote_write_requests_total{job="herringbone",instance="a:9201",code="503"}', values: '0x100 0+50x4 200x495' }
      - { series: 'herringbone_remote_write_rejected_samples_total{job="herringbone",instance="a:9201",reason="older_than_retention"}', values: '0x100 7x500' }
      - { series: 'herringbone_http_requests_total{job="herringbone",instance="a:9201",handler="write",code="401"}', values: '0x100 1x500' }
      - { series: 'herringbone_http_requests_total{job="herringbone",instance="a:9201",handler="query",code="401"}', values: '0+1x600' }
      - { series: 'herringbone_compactor_scrub_overdue_seconds{job="herringbone",instance="a:9201"}', values: '0x100 60+60x19 0x479' }
      - { series: 'herringbone_wal_failures_total{job="herringbone",instance="a:9201"}', values: '0x600' }
      - { series: 'herringbone_wal_sync_duration_seconds_bucket{job="herringbone",instance="a:9201",le="0.5"}', values: '0+100x600' }
      - { series: 'herringbone_wal_sync_duration_seconds_bucket{job="herringbone",instance="a:9201",le="+Inf"}', values: '0+100x600' }
      - { series: 'herringbone_storage_wal_damaged_records_total{job="herringbone",instance="a:9201"}', values: '0x600' }
      - { series: 'herringbone_storage_wal_orphan_samples_total{job="herringbone",instance="a:9201"}', values: '0x600' }
      - { series: 'herringbone_wal_kept_segments{job="herringbone",instance="a:9201"}', values: '0x600' }
      - { series: 'herringbone_storage_memory_pressure{job="herringbone",instance="a:9201"}', values: '0.9x600' }
      - { series: 'herringbone_disk_size_bytes{job="herringbone",instance="a:9201"}', values: '1000x600' }
      - { series: 'herringbone_disk_free_bytes{job="herringbone",instance="a:9201"}', values: '500-0.1x600' }
      - { series: 'herringbone_storage_flush_failures_total{job="herringbone",instance="a:9201"}', values: '0x100 1x500' }
      - { series: 'herringbone_catalog_unavailable{job="herringbone",instance="a:9201"}', values: '0x100 1x3 0x496' }
      - { series: 'herringbone_object_store_unavailable{job="herringbone",instance="a:9201"}', values: '0x100 1x3 0x496' }
      - { series: 'herringbone_storage_level0_files{job="herringbone",instance="a:9201"}', values: '30x600' }
      - { series: 'herringbone_compactor_jobs_total{job="herringbone",instance="a:9201",kind="level1",result="failed"}', values: '0x100 1x500' }
      - { series: 'herringbone_compactor_failures_total{job="herringbone",instance="a:9201",step="retention"}', values: '0x600' }
      - { series: 'herringbone_compactor_refused_total{job="herringbone",instance="a:9201",step="expire"}', values: '0x600' }
      - { series: 'herringbone_compactor_pending_retention_changes{job="herringbone",instance="a:9201",state="waiting"}', values: '0x600' }
      - { series: 'herringbone_compactor_retention_period_seconds{job="herringbone",instance="a:9201",tenant="a"}', values: '1728000x600' }
      - { series: 'herringbone_compactor_size_cutoff_timestamp_seconds{job="herringbone",instance="a:9201",tenant="a"}', values: '-1000000+60x600' }
      - { series: 'herringbone_catalog_quarantined_files{job="herringbone",instance="a:9201"}', values: '0x600' }
      - { series: 'herringbone_http_requests_total{job="herringbone",instance="a:9201",handler="query",code="200"}', values: '0+100x600' }
      - { series: 'herringbone_http_requests_total{job="herringbone",instance="a:9201",handler="query",code="503"}', values: '0+2x600' }
      - { series: 'herringbone_query_memory_refused_total{job="herringbone",instance="a:9201",reason="too_large"}', values: '0+1x600' }
      - { series: 'herringbone_sql_process_start_failures_total{job="herringbone",instance="a:9201"}', values: '0x100 1x500' }
      - { series: 'herringbone_config_last_reload_successful{job="herringbone",instance="a:9201"}', values: '1x600' }
      - { series: 'herringbone_web_unauthenticated{job="herringbone",instance="a:9201"}', values: '0x600' }
      - { series: 'herringbone_iceberg_snapshot_age_seconds{job="herringbone",instance="a:9201",tenant="a",table="samples"}', values: '120x600' }
    alert_rule_test:
      - { alertname: HerringboneDown, eval_time: 1h50m }
      - { alertname: HerringboneDown, eval_time: 9h }
      - { alertname: HerringboneNotReady, eval_time: 1h50m }
      - { alertname: HerringboneNotReady, eval_time: 9h }
      - { alertname: HerringboneWritesFail, eval_time: 1h50m }
      - { alertname: HerringboneWritesFail, eval_time: 9h }
      - { alertname: HerringboneWritesUnauthorized, eval_time: 1h50m }
      - { alertname: HerringboneWritesUnauthorized, eval_time: 9h }
      - { alertname: HerringboneIdentityProviderUnavailable, eval_time: 1h45m }
      - { alertname: HerringboneIdentityProviderUnavailable, eval_time: 9h }
      - { alertname: HerringboneTokenExpires, eval_time: 9h }
      - { alertname: HerringboneTokenFileUnusable, eval_time: 1h43m }
      - { alertname: HerringboneTokenFileUnusable, eval_time: 9h }
      - { alertname: HerringboneSamplesRejected, eval_time: 1h50m }
      - { alertname: HerringboneSamplesRejected, eval_time: 9h }
      - { alertname: HerringboneForwardingDropsSamples, eval_time: 9h }
      - { alertname: HerringboneRelabellingMergesSeries, eval_time: 9h }
      - { alertname: HerringboneTenantAtLimit, eval_time: 1h50m }
      - { alertname: HerringboneTenantAtLimit, eval_time: 9h }
      - { alertname: HerringboneLogFails, eval_time: 1h50m }
      - { alertname: HerringboneLogFails, eval_time: 9h }
      - { alertname: HerringboneLogSlow, eval_time: 1h50m }
      - { alertname: HerringboneLogSlow, eval_time: 9h }
      - { alertname: HerringboneLogDamaged, eval_time: 1h50m }
      - { alertname: HerringboneLogDamaged, eval_time: 9h }
      - { alertname: HerringboneWALSegmentsKept, eval_time: 1h50m }
      - { alertname: HerringboneWALSegmentsKept, eval_time: 9h }
      - { alertname: HerringboneTooManySeries, eval_time: 1h50m }
      - { alertname: HerringboneTooManySeries, eval_time: 9h }
      - { alertname: HerringboneDiskFull, eval_time: 1h50m }
      - { alertname: HerringboneDiskFull, eval_time: 9h }
      - { alertname: HerringboneFlushesFail, eval_time: 1h50m }
      - { alertname: HerringboneFlushesFail, eval_time: 9h }
      - { alertname: HerringboneDatabaseUnavailable, eval_time: 1h43m }
      - { alertname: HerringboneDatabaseUnavailable, eval_time: 9h }
      - { alertname: HerringboneBucketUnavailable, eval_time: 1h43m }
      - { alertname: HerringboneBucketUnavailable, eval_time: 9h }
      - { alertname: HerringboneCompactionBehind, eval_time: 1h50m }
      - { alertname: HerringboneCompactionBehind, eval_time: 9h }
      - { alertname: HerringboneCompactionFails, eval_time: 1h50m }
      - { alertname: HerringboneCompactionFails, eval_time: 9h }
      - { alertname: HerringboneRetentionChangePending, eval_time: 1h50m }
      - { alertname: HerringboneRetentionChangePending, eval_time: 9h }
      - { alertname: HerringboneHistoryCutBySizeLimit, eval_time: 1h50m }
      - { alertname: HerringboneHistoryCutBySizeLimit, eval_time: 9h }
      - { alertname: HerringboneRemovalRefused, eval_time: 1h50m }
      - { alertname: HerringboneRemovalRefused, eval_time: 9h }
      - { alertname: HerringboneBackupBehind, eval_time: 1h50m }
      - { alertname: HerringboneBackupBehind, eval_time: 9h }
      - { alertname: HerringboneSamplesLost, eval_time: 1h50m }
      - { alertname: HerringboneSamplesLost, eval_time: 9h }
      - { alertname: HerringboneIcebergBehind, eval_time: 1h50m }
      - { alertname: HerringboneIcebergBehind, eval_time: 9h }
      - { alertname: HerringboneRulesStalled, eval_time: 1h50m }
      - { alertname: HerringboneRulesStalled, eval_time: 9h }
      - { alertname: HerringboneNotificationsFail, eval_time: 1h50m }
      - { alertname: HerringboneNotificationsFail, eval_time: 9h }
      - { alertname: HerringboneFilesDamaged, eval_time: 1h50m }
      - { alertname: HerringboneFilesDamaged, eval_time: 9h }
      - { alertname: HerringboneScrubOverdue, eval_time: 1h50m }
      - { alertname: HerringboneScrubOverdue, eval_time: 9h }
      - { alertname: HerringboneQueriesFail, eval_time: 1h50m }
      - { alertname: HerringboneQueriesFail, eval_time: 9h }
      - { alertname: HerringboneQueryMemoryShort, eval_time: 1h50m }
      - { alertname: HerringboneQueryMemoryShort, eval_time: 9h }
      - { alertname: HerringboneSQLCannotStart, eval_time: 1h50m }
      - { alertname: HerringboneSQLCannotStart, eval_time: 9h }
      - { alertname: HerringboneConfigurationWrong, eval_time: 1h50m }
      - { alertname: HerringboneConfigurationWrong, eval_time: 9h }
      - { alertname: HerringboneOpenToAll, eval_time: 1h50m }
      - { alertname: HerringboneOpenToAll, eval_time: 9h }

  - name: HerringboneDown
    interval: 1m
    input_series:
      - { series: 'up{job="herringbone",instance="a:9201"}', values: '1 1 1 0x20' }
    alert_rule_test:
      - { alertname: HerringboneDown, eval_time: 4m }
      - alertname: HerringboneDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 cannot be scraped. Prometheus buffers unsent samples for about two hours."
              runbook: docs/runbook.md#herringbonedown

  - name: HerringboneNotReady
    interval: 1m
    input_series:
      - { series: 'herringbone_ready{job="herringbone",instance="a:9201"}', values: '0x60' }
    alert_rule_test:
      - { alertname: HerringboneNotReady, eval_time: 14m }
      - alertname: HerringboneNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 is running but has not been ready for 15 minutes."
              runbook: docs/runbook.md#herringbonenotready

  - name: HerringboneWritesFail
    interval: 1m
    input_series:
      - { series: 'herringbone_remote_write_requests_total{job="herringbone",instance="a:9201",code="503"}', values: '0+10x60' }
      - { series: 'herringbone_remote_write_requests_total{job="herringbone",instance="a:9201",code="204"}', values: '0+90x60' }
    alert_rule_test:
      - { alertname: HerringboneWritesFail, eval_time: 9m }
      - alertname: HerringboneWritesFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "10% of write requests to a:9201 are failing with 5xx."
              runbook: docs/runbook.md#herringbonewritesfail

  - name: HerringboneWritesUnauthorized
    interval: 1m
    input_series:
      - { series: 'herringbone_http_requests_total{job="herringbone",instance="a:9201",handler="write",code="401"}', values: '0+10x60' }
      - { series: 'herringbone_oidc_expired_writes_total{job="herringbone",instance="b:9201"}', values: '0+10x60' }
      - { series: 'herringbone_oidc_retryable_writes_total{job="herringbone",instance="c:9201",reason="unknown_key"}', values: '0+10x60' }
      - { series: 'herringbone_token_expired_writes_total{job="herringbone",instance="d:9201"}', values: '0+10x60' }
    alert_rule_test:
      - { alertname: HerringboneWritesUnauthorized, eval_time: 9m }
      - alertname: HerringboneWritesUnauthorized
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 is rejecting writes from clients that are not authorized."
              runbook: docs/runbook.md#herringbonewritesunauthorized
          - exp_labels: { severity: ticket, job: herringbone, instance: "b:9201" }
            exp_annotations:
              summary: "b:9201 is rejecting writes from clients that are not authorized."
              runbook: docs/runbook.md#herringbonewritesunauthorized
          - exp_labels: { severity: ticket, job: herringbone, instance: "c:9201" }
            exp_annotations:
              summary: "c:9201 is rejecting writes from clients that are not authorized."
              runbook: docs/runbook.md#herringbonewritesunauthorized
          - exp_labels: { severity: ticket, job: herringbone, instance: "d:9201" }
            exp_annotations:
              summary: "d:9201 is rejecting writes from clients that are not authorized."
              runbook: docs/runbook.md#herringbonewritesunauthorized

  # The token expires after two weeks and 30 minutes. Two nodes report it, and raise one alert.
  - name: HerringboneTokenExpires
    interval: 1m
    input_series:
      - { series: 'herringbone_token_expiry_timestamp_seconds{job="herringbone",instance="a:9201",token="edge",token_id="ABCDEFGH23"}', values: '1211400x60' }
      - { series: 'herringbone_token_expiry_timestamp_seconds{job="herringbone",instance="b:9201",token="edge",token_id="ABCDEFGH23"}', values: '1211400x60' }
    alert_rule_test:
      - { alertname: HerringboneTokenExpires, eval_time: 29m }
      - alertname: HerringboneTokenExpires
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, token: edge, token_id: ABCDEFGH23 }
            exp_annotations:
              summary: "The token edge is in use, but is valid only until 1970-01-15 00:30:00 +0000 UTC."
              runbook: docs/runbook.md#herringbonetokenexpires

  - name: HerringboneIdentityProviderUnavailable
    interval: 1m
    input_series:
      - { series: 'herringbone_oidc_provider_up{job="herringbone",instance="a:9201",issuer="https://login.example.com",jwks="eu.json"}', values: '0x60' }
    alert_rule_test:
      - { alertname: HerringboneIdentityProviderUnavailable, eval_time: 9m }
      - alertname: HerringboneIdentityProviderUnavailable
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201", issuer: "https://login.example.com", jwks: eu.json }
            exp_annotations:
              summary: "a:9201 cannot fetch the keys of https://login.example.com from eu.json. Its tokens get 503 unless the node already has their key."
              runbook: docs/runbook.md#herringboneidentityproviderunavailable

  - name: HerringboneTokenFileUnusable
    interval: 1m
    input_series:
      - { series: 'herringbone_token_file_usable{job="herringbone",instance="a:9201",token="prometheus"}', values: '0x60' }
      - { series: 'herringbone_token_file_usable{job="herringbone",instance="a:9201",token="grafana"}', values: '1x60' }
    alert_rule_test:
      - { alertname: HerringboneTokenFileUnusable, eval_time: 4m }
      - alertname: HerringboneTokenFileUnusable
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201", token: prometheus }
            exp_annotations:
              summary: "The file of the token prometheus on a:9201 is missing, empty or invalid. Writes with an unknown token get 503."
              runbook: docs/runbook.md#herringbonetokenfileunusable

  - name: HerringboneSamplesRejected
    interval: 1m
    input_series:
      - { series: 'herringbone_remote_write_rejected_samples_total{job="herringbone",instance="a:9201",reason="older_than_retention"}', values: '0+1x120' }
      - { series: 'herringbone_remote_write_rejected_samples_total{job="herringbone",instance="a:9201",reason="text"}', values: '0+1x120' }
    alert_rule_test:
      - { alertname: HerringboneSamplesRejected, eval_time: 20m }
      - alertname: HerringboneSamplesRejected
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", reason: older_than_retention }
            exp_annotations:
              summary: "a:9201 is rejecting samples (reason: older_than_retention)."
              runbook: docs/runbook.md#herringbonesamplesrejected

  - name: HerringboneForwardingDropsSamples
    interval: 1m
    input_series:
      - { series: 'herringbone_forward_dropped_bytes_total{job="herringbone",instance="a:9201",receiver="dropped"}', values: '0x10 5x60' }
      - { series: 'herringbone_forward_expired_samples_total{job="herringbone",instance="a:9201",receiver="expired"}', values: '0x10 5x60' }
      - { series: 'herringbone_forward_refused_samples_total{job="herringbone",instance="a:9201",receiver="refused"}', values: '0x10 5x60' }
    alert_rule_test:
      - { alertname: HerringboneForwardingDropsSamples, eval_time: 5m }
      - { alertname: HerringboneForwardingDropsSamples, eval_time: 1h }
      - alertname: HerringboneForwardingDropsSamples
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", receiver: dropped }
            exp_annotations:
              summary: "a:9201 has dropped samples that it should have forwarded to dropped."
              runbook: docs/runbook.md#herringboneforwardingdropssamples
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", receiver: expired }
            exp_annotations:
              summary: "a:9201 has dropped samples that it should have forwarded to expired."
              runbook: docs/runbook.md#herringboneforwardingdropssamples
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", receiver: refused }
            exp_annotations:
              summary: "a:9201 has dropped samples that it should have forwarded to refused."
              runbook: docs/runbook.md#herringboneforwardingdropssamples

  - name: HerringboneForwardingStalled
    interval: 1m
    input_series:
      - { series: 'herringbone_forward_retrying_requests{job="herringbone",instance="a:9201",receiver="old"}', values: '0x10 1x20 0x30' }
    alert_rule_test:
      - { alertname: HerringboneForwardingStalled, eval_time: 20m }
      - alertname: HerringboneForwardingStalled
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", receiver: old }
            exp_annotations:
              summary: "a:9201 cannot forward to old. If the receiver is up but fails on native histograms, set send_native_histograms to false."
              runbook: docs/runbook.md#herringboneforwardingstalled
      - { alertname: HerringboneForwardingStalled, eval_time: 40m }

  - name: HerringboneForwardingHoldsTenants
    interval: 1m
    input_series:
      - { series: 'herringbone_forward_held_bytes{job="herringbone",instance="a:9201",receiver="old"}', values: '0x10 500x20 0x30' }
    alert_rule_test:
      - { alertname: HerringboneForwardingHoldsTenants, eval_time: 10m }
      - alertname: HerringboneForwardingHoldsTenants
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", receiver: old }
            exp_annotations:
              summary: "a:9201 forwards only the default tenant to old, and queues the others. Set forward.all_tenants."
              runbook: docs/runbook.md#herringboneforwardingholdstenants
      - { alertname: HerringboneForwardingHoldsTenants, eval_time: 40m }

  - name: HerringboneRelabellingMergesSeries
    interval: 1m
    input_series:
      - { series: 'herringbone_relabel_merged_series_total{job="herringbone",instance="a:9201"}', values: '99x60 0x10' }
    alert_rule_test:
      - { alertname: HerringboneRelabellingMergesSeries, eval_time: 70m }
      - alertname: HerringboneRelabellingMergesSeries
        eval_time: 50m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "Relabelling on a:9201 has merged different series. If they overlap in time, their rates and sums are wrong."
              runbook: docs/runbook.md#herringbonerelabellingmergesseries

  - name: HerringboneTenantAtLimit
    interval: 1m
    input_series:
      - { series: 'herringbone_tenant_limit_refused_total{job="herringbone",instance="a:9201",tenant="b",limit="active_series"}', values: '0+1x120' }
      - { series: 'herringbone_tenant_limit_refused_total{job="herringbone",instance="a:9201",tenant="b",limit="active_series_per_team"}', values: '0+1x120' }
    alert_rule_test:
      - { alertname: HerringboneTenantAtLimit, eval_time: 20m }
      - alertname: HerringboneTenantAtLimit
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", tenant: b, limit: active_series }
            exp_annotations:
              summary: "Tenant b has reached limits.active_series on a:9201. Excess writes or queries are being rejected."
              runbook: docs/runbook.md#herringbonetenantatlimit
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", tenant: b, limit: active_series_per_team }
            exp_annotations:
              summary: "Tenant b has reached limits.active_series_per_team on a:9201. Excess writes or queries are being rejected. The cardinality page shows which teams are at their limit."
              runbook: docs/runbook.md#herringbonetenantatlimit

  - name: HerringboneLogFails
    interval: 1m
    input_series:
      - { series: 'herringbone_wal_failures_total{job="herringbone",instance="a:9201"}', values: '0x10 1x120' }
    alert_rule_test:
      - { alertname: HerringboneLogFails, eval_time: 9m }
      - alertname: HerringboneLogFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 failed to write or sync the WAL."
              runbook: docs/runbook.md#herringbonelogfails

  - name: HerringboneLogSlow
    interval: 1m
    input_series:
      - { series: 'herringbone_wal_sync_duration_seconds_bucket{job="herringbone",instance="a:9201",le="0.5"}', values: '0+5x120' }
      - { series: 'herringbone_wal_sync_duration_seconds_bucket{job="herringbone",instance="a:9201",le="1"}', values: '0+10x120' }
      - { series: 'herringbone_wal_sync_duration_seconds_bucket{job="herringbone",instance="a:9201",le="+Inf"}', values: '0+10x120' }
    alert_rule_test:
      - { alertname: HerringboneLogSlow, eval_time: 20m }
      - alertname: HerringboneLogSlow
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "The p99 WAL sync latency on a:9201 is 990ms."
              runbook: docs/runbook.md#herringbonelogslow

  - name: HerringboneLogDamaged
    interval: 1m
    input_series:
      - { series: 'herringbone_storage_wal_damaged_records_total{job="herringbone",instance="a:9201"}', values: '0x5 2x20' }
    alert_rule_test:
      - { alertname: HerringboneLogDamaged, eval_time: 5m }
      - alertname: HerringboneLogDamaged
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 found corrupt WAL records at startup."
              runbook: docs/runbook.md#herringbonelogdamaged

  - name: HerringboneWALSegmentsKept
    interval: 1m
    input_series:
      - { series: 'herringbone_wal_kept_segments{job="herringbone",instance="a:9201"}', values: '0x5 1x10 0x10' }
    alert_rule_test:
      - { alertname: HerringboneWALSegmentsKept, eval_time: 5m }
      - alertname: HerringboneWALSegmentsKept
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has kept old WAL segments with data that it could not safely restore."
              runbook: docs/runbook.md#herringbonewalsegmentskept
      - { alertname: HerringboneWALSegmentsKept, eval_time: 20m }

  - name: HerringboneTooManySeries
    interval: 1m
    input_series:
      - { series: 'herringbone_storage_memory_pressure{job="herringbone",instance="a:9201"}', values: '1.2x120' }
    alert_rule_test:
      - { alertname: HerringboneTooManySeries, eval_time: 59m }
      - alertname: HerringboneTooManySeries
        eval_time: 61m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has more active series than storage.memory or storage.max_log is sized for."
              runbook: docs/runbook.md#herringbonetoomanyseries

  - name: HerringboneDiskFull
    interval: 1m
    input_series:
      - { series: 'herringbone_disk_size_bytes{job="herringbone",instance="a:9201"}', values: '1000x900' }
      - { series: 'herringbone_disk_free_bytes{job="herringbone",instance="a:9201"}', values: '500-0.5x900' }
    alert_rule_test:
      - { alertname: HerringboneDiskFull, eval_time: 6h }
      - alertname: HerringboneDiskFull
        eval_time: 10h
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "The disk of a:9201 is almost full or is predicted to fill up within a day."
              runbook: docs/runbook.md#herringbonediskfull

  - name: HerringboneDiskFillingUp
    interval: 1m
    input_series:
      - { series: 'herringbone_disk_time_until_full_seconds{job="herringbone",instance="a:9201"}', values: 'NaN Inf 700000x58 259200x200' }
    alert_rule_test:
      - { alertname: HerringboneDiskFillingUp, eval_time: 3h50m }
      - alertname: HerringboneDiskFillingUp
        eval_time: 4h10m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "At the current rate, the disk of a:9201 will be full in 3d 0h 0m 0s."
              runbook: docs/runbook.md#herringbonediskfillingup

  - name: HerringboneSizeLimitExceeded
    interval: 5m
    input_series:
      - { series: 'herringbone_compactor_size_limits_exceeded{job="herringbone",instance="a:9201"}', values: '0x11 1x300' }
    alert_rule_test:
      - { alertname: HerringboneSizeLimitExceeded, eval_time: 24h50m }
      - alertname: HerringboneSizeLimitExceeded
        eval_time: 25h10m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has reported usage above a size limit for a day."
              runbook: docs/runbook.md#herringbonesizelimitexceeded

  - name: HerringboneRetentionChangePending
    interval: 1m
    input_series:
      - { series: 'herringbone_compactor_pending_retention_changes{job="herringbone",instance="a:9201",state="waiting"}', values: '0x9 1x10 0x10' }
      - { series: 'herringbone_compactor_pending_retention_changes{job="herringbone",instance="b:9201",state="waiting"}', values: '0x9 1x10 0x10' }
      - { series: 'herringbone_compactor_pending_retention_changes{job="herringbone",instance="a:9201",state="held"}', values: '0x30' }
    alert_rule_test:
      - { alertname: HerringboneRetentionChangePending, eval_time: 9m }
      - alertname: HerringboneRetentionChangePending
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, state: waiting }
            exp_annotations:
              summary: "A retention change is waiting. Undo it if it is a mistake: it deletes data when it applies."
              runbook: docs/runbook.md#herringboneretentionchangepending
      - { alertname: HerringboneRetentionChangePending, eval_time: 25m }

  # A restart does not reset the hour.
  - name: HerringboneRetentionChangeHidesData
    interval: 1m
    input_series:
      - { series: 'herringbone_compactor_retention_changes_hiding_data{job="herringbone",instance="a:9201"}', values: '0x9 1x29 stale _ 1x39 0x20' }
    alert_rule_test:
      - { alertname: HerringboneRetentionChangeHidesData, eval_time: 69m }
      - alertname: HerringboneRetentionChangeHidesData
        eval_time: 71m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone }
            exp_annotations:
              summary: "A retention change may have hidden data from queries for an hour. Undo it before it deletes that data, or confirm it."
              runbook: docs/runbook.md#herringboneretentionchangehidesdata
      - { alertname: HerringboneRetentionChangeHidesData, eval_time: 90m }

  - name: HerringboneClockJumped
    interval: 1m
    input_series:
      - { series: 'herringbone_compactor_waiting_for_clock{job="herringbone",instance="a:9201"}', values: '0x9 1x19 0x20' }
      - { series: 'herringbone_remote_write_waiting_for_clock{job="herringbone",instance="b:9201"}', values: '0x44 1x10' }
    alert_rule_test:
      - { alertname: HerringboneClockJumped, eval_time: 14m }
      - alertname: HerringboneClockJumped
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "The clock of a:9201 has jumped away from the last recorded time. Correct it before data is lost, or confirm it."
              runbook: docs/runbook.md#herringboneclockjumped
      - { alertname: HerringboneClockJumped, eval_time: 40m }
      - alertname: HerringboneClockJumped
        eval_time: 52m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "b:9201" }
            exp_annotations:
              summary: "The clock of b:9201 has jumped away from the last recorded time. Correct it before data is lost, or confirm it."
              runbook: docs/runbook.md#herringboneclockjumped

  # The tenants have 10 days of history. Only "cut" has both a size cutoff and a period of more than 20 days.
  - name: HerringboneHistoryCutBySizeLimit
    interval: 1m
    input_series:
      - { series: 'herringbone_compactor_size_cutoff_timestamp_seconds{job="herringbone",instance="a:9201",tenant="cut"}', values: '-864000+60x90' }
      - { series: 'herringbone_compactor_retention_period_seconds{job="herringbone",instance="a:9201",tenant="cut"}', values: '1814400x90' }
      - { series: 'herringbone_compactor_size_cutoff_timestamp_seconds{job="herringbone",instance="a:9201",tenant="short"}', values: '-864000+60x90' }
      - { series: 'herringbone_compactor_retention_period_seconds{job="herringbone",instance="a:9201",tenant="short"}', values: '1641600x90' }
      - { series: 'herringbone_compactor_retention_period_seconds{job="herringbone",instance="a:9201",tenant="young"}', values: '1814400x90' }
    alert_rule_test:
      - { alertname: HerringboneHistoryCutBySizeLimit, eval_time: 50m }
      - alertname: HerringboneHistoryCutBySizeLimit
        eval_time: 70m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, tenant: cut }
            exp_annotations:
              summary: "A size limit has cut the history of tenant cut to 10d 0h 0m 0s, less than half of its retention period."
              runbook: docs/runbook.md#herringbonehistorycutbysizelimit

  - name: HerringboneFlushesFail
    interval: 1m
    input_series:
      - { series: 'herringbone_storage_flush_failures_total{job="herringbone",instance="a:9201"}', values: '0+1x60' }
    alert_rule_test:
      - { alertname: HerringboneFlushesFail, eval_time: 10m }
      - alertname: HerringboneFlushesFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 cannot flush samples to files. Writes will fail once memory or the WAL is full."
              runbook: docs/runbook.md#herringboneflushesfail

  - name: HerringboneDatabaseUnavailable
    interval: 1m
    input_series:
      - { series: 'herringbone_catalog_unavailable{job="herringbone",instance="a:9201"}', values: '1x30' }
    alert_rule_test:
      - { alertname: HerringboneDatabaseUnavailable, eval_time: 4m }
      - alertname: HerringboneDatabaseUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 cannot use the catalog database. Queries may fail, tokens work for one hour, and writes will fail once the WAL is full."
              runbook: docs/runbook.md#herringbonedatabaseunavailable

  - name: HerringboneBucketUnavailable
    interval: 1m
    input_series:
      - { series: 'herringbone_object_store_unavailable{job="herringbone",instance="a:9201"}', values: '1x30' }
    alert_rule_test:
      - { alertname: HerringboneBucketUnavailable, eval_time: 4m }
      - alertname: HerringboneBucketUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 cannot use the object store. Queries for uncached data may fail, and writes will fail once the WAL is full."
              runbook: docs/runbook.md#herringbonebucketunavailable

  - name: HerringboneCompactionBehind
    interval: 1m
    input_series:
      - { series: 'herringbone_storage_level0_files{job="herringbone",instance="a:9201"}', values: '40x60' }
    alert_rule_test:
      - { alertname: HerringboneCompactionBehind, eval_time: 29m }
      - alertname: HerringboneCompactionBehind
        eval_time: 31m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has 40 uncompacted files in one partition. Writes slow down at 48."
              runbook: docs/runbook.md#herringbonecompactionbehind

  - name: HerringboneCompactionFails
    interval: 1m
    input_series:
      - { series: 'herringbone_compactor_jobs_total{job="herringbone",instance="a:9201",kind="level1",result="failed"}', values: '0+1x300' }
    alert_rule_test:
      - { alertname: HerringboneCompactionFails, eval_time: 2h }
      - alertname: HerringboneCompactionFails
        eval_time: 4h
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "Compaction, retention or garbage collection is failing on a:9201."
              runbook: docs/runbook.md#herringbonecompactionfails

  - name: HerringboneRemovalRefused
    interval: 1m
    input_series:
      - { series: 'herringbone_compactor_refused_total{job="herringbone",instance="a:9201",step="expire"}', values: '0x10 1x120' }
    alert_rule_test:
      - { alertname: HerringboneRemovalRefused, eval_time: 9m }
      - alertname: HerringboneRemovalRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", step: expire }
            exp_annotations:
              summary: "a:9201 skipped the expire step because it would have removed too much data."
              runbook: docs/runbook.md#herringboneremovalrefused

  - name: HerringboneBackupBehind
    interval: 1m
    input_series:
      - { series: 'herringbone_backup_lag_seconds{job="herringbone",instance="a:9201"}', values: '60x10 960+60x20' }
    alert_rule_test:
      - { alertname: HerringboneBackupBehind, eval_time: 14m }
      - alertname: HerringboneBackupBehind
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "The backup of a:9201 is 21m 0s behind."
              runbook: docs/runbook.md#herringbonebackupbehind

  - name: HerringboneSamplesLost
    interval: 1m
    input_series:
      - { series: 'herringbone_wal_last_loss_timestamp_seconds{job="herringbone",instance="a:9201"}', values: '0x10 600x1500' }
    alert_rule_test:
      - { alertname: HerringboneSamplesLost, eval_time: 9m }
      - alertname: HerringboneSamplesLost
        eval_time: 12m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone }
            exp_annotations:
              summary: "Unflushed samples may have been lost with a disk. The server log says how to restore them."
              runbook: docs/runbook.md#herringbonesampleslost
      - { alertname: HerringboneSamplesLost, eval_time: 25h }

  - name: HerringboneIcebergBehind
    interval: 1m
    input_series:
      - { series: 'herringbone_iceberg_snapshot_age_seconds{job="herringbone",instance="a:9201",tenant="a",table="samples"}', values: '60x10 960+60x20' }
      - { series: 'herringbone_iceberg_snapshot_age_seconds{job="herringbone",instance="b:9201",tenant="a",table="samples"}', values: '60x10 930+60x20' }
    alert_rule_test:
      - { alertname: HerringboneIcebergBehind, eval_time: 14m }
      - alertname: HerringboneIcebergBehind
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, tenant: a, table: samples }
            exp_annotations:
              summary: "The Iceberg table a.samples is 21m 0s behind and cannot be loaded."
              runbook: docs/runbook.md#herringboneicebergbehind

  - name: HerringboneRulesStalled
    interval: 1m
    input_series:
      - { series: 'herringbone_rules_overdue_seconds{job="herringbone",instance="a:9201"}', values: '0x10 60+60x20' }
    alert_rule_test:
      - { alertname: HerringboneRulesStalled, eval_time: 15m }
      - alertname: HerringboneRulesStalled
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 reports that rule evaluation is 6m 0s overdue."
              runbook: docs/runbook.md#herringbonerulesstalled

  - name: HerringboneRulesFail
    interval: 1m
    input_series:
      - { series: 'herringbone_rules_group_failing_rules{job="herringbone",instance="a:9201",tenant="t",file="f",group="g"}', values: '0x10 1x20' }
    alert_rule_test:
      - { alertname: HerringboneRulesFail, eval_time: 20m }
      - alertname: HerringboneRulesFail
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201", tenant: t, file: f, group: g }
            exp_annotations:
              summary: "Rules of group g of tenant t are failing."
              runbook: docs/runbook.md#herringbonerulesfail

  - name: HerringboneNoAlertmanager
    interval: 1m
    input_series:
      - { series: 'herringbone_rules_group_rules_without_alertmanager{job="herringbone",instance="a:9201",tenant="t",file="f",group="g"}', values: '0x10 1x20' }
    alert_rule_test:
      - { alertname: HerringboneNoAlertmanager, eval_time: 20m }
      - alertname: HerringboneNoAlertmanager
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201", tenant: t, file: f, group: g }
            exp_annotations:
              summary: "The alerts of group g of tenant t have no Alertmanager."
              runbook: docs/runbook.md#herringbonenoalertmanager

  - name: HerringboneNotificationsFail
    interval: 1m
    input_series:
      - { series: 'herringbone_rules_notification_failures_total{job="herringbone",instance="a:9201"}', values: '0x10 1+1x30' }
    alert_rule_test:
      - { alertname: HerringboneNotificationsFail, eval_time: 19m }
      - alertname: HerringboneNotificationsFail
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 cannot send alerts to an Alertmanager."
              runbook: docs/runbook.md#herringbonenotificationsfail

  - name: HerringboneNotificationsFail with a full queue
    interval: 1m
    input_series:
      - { series: 'herringbone_rules_notifications_dropped_total{job="herringbone",instance="a:9201"}', values: '0x10 1+1x30' }
    alert_rule_test:
      - { alertname: HerringboneNotificationsFail, eval_time: 19m }
      - alertname: HerringboneNotificationsFail
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 cannot send alerts to an Alertmanager."
              runbook: docs/runbook.md#herringbonenotificationsfail

  - name: HerringboneFilesDamaged
    interval: 1m
    input_series:
      - { series: 'herringbone_catalog_quarantined_files{job="herringbone",instance="a:9201"}', values: '0x10 3x20' }
    alert_rule_test:
      - { alertname: HerringboneFilesDamaged, eval_time: 9m }
      - alertname: HerringboneFilesDamaged
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has corrupt or missing data files. Queries that need them are failing."
              runbook: docs/runbook.md#herringbonefilesdamaged

  - name: HerringboneFilesDamaged after one failed query
    interval: 1m
    input_series:
      - { series: 'herringbone_storage_corrupt_reads_total{job="herringbone",instance="a:9201"}', values: '0x10 1x90' }
      - { series: 'herringbone_sql_statements_total{job="herringbone",instance="b:9201",result="corrupt"}', values: '0x10 1x90' }
    alert_rule_test:
      - { alertname: HerringboneFilesDamaged, eval_time: 9m }
      - alertname: HerringboneFilesDamaged
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has corrupt or missing data files. Queries that need them are failing."
              runbook: docs/runbook.md#herringbonefilesdamaged
          - exp_labels: { severity: page, job: herringbone, instance: "b:9201" }
            exp_annotations:
              summary: "b:9201 has corrupt or missing data files. Queries that need them are failing."
              runbook: docs/runbook.md#herringbonefilesdamaged
      - { alertname: HerringboneFilesDamaged, eval_time: 80m }

  - name: HerringboneScrubOverdue
    interval: 1m
    input_series:
      - { series: 'herringbone_compactor_scrub_overdue_seconds{job="herringbone",instance="a:9201"}', values: '0x10 60+60x90' }
    alert_rule_test:
      - { alertname: HerringboneScrubOverdue, eval_time: 1h }
      - alertname: HerringboneScrubOverdue
        eval_time: 1h15m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has not verified all data files within scrub.interval. Corrupt files may go unnoticed."
              runbook: docs/runbook.md#herringbonescruboverdue

  - name: HerringboneScrubOverdue after skipped files
    interval: 1m
    input_series:
      - { series: 'herringbone_compactor_scrub_overdue_seconds{job="herringbone",instance="a:9201"}', values: '0x100' }
      - { series: 'herringbone_compactor_scrub_skipped_files{job="herringbone",instance="a:9201"}', values: '0x10 3x90' }
    alert_rule_test:
      - { alertname: HerringboneScrubOverdue, eval_time: 1h }
      - alertname: HerringboneScrubOverdue
        eval_time: 1h15m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has not verified all data files within scrub.interval. Corrupt files may go unnoticed."
              runbook: docs/runbook.md#herringbonescruboverdue

  - name: HerringboneQueriesFail
    interval: 1m
    input_series:
      - { series: 'herringbone_http_requests_total{job="herringbone",instance="a:9201",handler="query",code="500"}', values: '0+1x60' }
      - { series: 'herringbone_http_requests_total{job="herringbone",instance="a:9201",handler="query",code="200"}', values: '0+9x60' }
    alert_rule_test:
      - { alertname: HerringboneQueriesFail, eval_time: 10m }
      - alertname: HerringboneQueriesFail
        eval_time: 30m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "10% of queries to a:9201 are failing with 5xx."
              runbook: docs/runbook.md#herringbonequeriesfail

  - name: HerringboneQueryMemoryShort
    interval: 1m
    input_series:
      - { series: 'herringbone_query_memory_refused_total{job="herringbone",instance="a:9201",reason="timeout"}', values: '0+1x120' }
    alert_rule_test:
      - { alertname: HerringboneQueryMemoryShort, eval_time: 20m }
      - alertname: HerringboneQueryMemoryShort
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 is rejecting queries because query.memory is exhausted."
              runbook: docs/runbook.md#herringbonequerymemoryshort

  - name: HerringboneSQLCannotStart
    interval: 1m
    input_series:
      - { series: 'herringbone_sql_process_start_failures_total{job="herringbone",instance="a:9201"}', values: '0+1x60' }
    alert_rule_test:
      - { alertname: HerringboneSQLCannotStart, eval_time: 10m }
      - alertname: HerringboneSQLCannotStart
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 cannot start SQL worker processes."
              runbook: docs/runbook.md#herringbonesqlcannotstart

  - name: HerringboneConfigurationWrong
    interval: 1m
    input_series:
      - { series: 'herringbone_config_last_reload_successful{job="herringbone",instance="a:9201"}', values: '0x60' }
    alert_rule_test:
      - { alertname: HerringboneConfigurationWrong, eval_time: 9m }
      - alertname: HerringboneConfigurationWrong
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 failed to reload its configuration or rule files, and may fail to restart."
              runbook: docs/runbook.md#herringboneconfigurationwrong

  - name: HerringboneRuleFilesMissing
    interval: 1m
    input_series:
      - { series: 'herringbone_config_rule_files_missing{job="herringbone",instance="a:9201"}', values: '1x10' }
      - { series: 'herringbone_config_rule_files_missing{job="herringbone",instance="b:9201"}', values: '0x10' }
    alert_rule_test:
      - { alertname: HerringboneRuleFilesMissing, eval_time: 4m }
      - alertname: HerringboneRuleFilesMissing
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 has no valid set of rule files, so it does not evaluate their alerts and recording rules."
              runbook: docs/runbook.md#herringbonerulefilesmissing

  - name: HerringboneOpenToAll
    interval: 1m
    input_series:
      - { series: 'herringbone_web_unauthenticated{job="herringbone",instance="a:9201"}', values: '1x60' }
    alert_rule_test:
      - { alertname: HerringboneOpenToAll, eval_time: 9m }
      - alertname: HerringboneOpenToAll
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 is listening on a non-loopback address without both TLS and authentication."
              runbook: docs/runbook.md#herringboneopentoall

  - name: HerringboneClocksDiffer
    interval: 1m
    input_series:
      - { series: 'herringbone_gossip_clock_difference_seconds{job="herringbone",instance="a:9201"}', values: '0.2x10 30x60' }
    alert_rule_test:
      - { alertname: HerringboneClocksDiffer, eval_time: 20m }
      - alertname: HerringboneClocksDiffer
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "Clock skew between a:9201 and another node is 30s."
              runbook: docs/runbook.md#herringboneclocksdiffer

  - name: HerringboneReplicasMissing
    interval: 1m
    input_series:
      - { series: 'herringbone_replicas_reached{job="herringbone",instance="a:9201"}', values: '3x10 2x60' }
      - { series: 'herringbone_replicas_wanted{job="herringbone",instance="a:9201"}', values: '3x80' }
    alert_rule_test:
      - { alertname: HerringboneReplicasMissing, eval_time: 20m }
      - alertname: HerringboneReplicasMissing
        eval_time: 22m
        exp_alerts:
          - exp_labels: { severity: page, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "a:9201 cannot reach all of its replicas (2 reachable, including itself)."
              runbook: docs/runbook.md#herringbonereplicasmissing

  - name: HerringboneCertificateEnds
    interval: 1m
    input_series:
      - { series: 'herringbone_replicas_certificate_remaining_seconds{job="herringbone",instance="a:9201"}', values: '612000-60x400' }
    alert_rule_test:
      - { alertname: HerringboneCertificateEnds, eval_time: 3h }
      - alertname: HerringboneCertificateEnds
        eval_time: 5h
        exp_alerts:
          - exp_labels: { severity: ticket, job: herringbone, instance: "a:9201" }
            exp_annotations:
              summary: "The cluster certificate of a:9201 expires in 6d 21h 0m 0s."
              runbook: docs/runbook.md#herringbonecertificateends
