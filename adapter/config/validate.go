package config

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	promconfig "github.com/prometheus/common/config"

	"herringbone/adapter/telemetry"
	"herringbone/remote/pipeline"
	"herringbone/storage"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// Validate names the first key whose value cannot work.
func (c Config) Validate() error {
	if err := c.validate(); err != nil {
		return fmt.Errorf("invalid configuration: %w", err)
	}
	return nil
}

func (c Config) validate() error {
	if err := c.Roles.validate(); err != nil {
		return err
	}
	rules := [][]check{
		c.Storage.checks(), c.bucketChecks(), c.RemoteWrite.checks(), c.Limits.checks(), c.Query.checks(), c.SQL.checks(), c.sqlClientChecks(),
		c.Compaction.checks(), c.Retention.checks(), c.collectionChecks(), c.Scrub.checks(), c.Backup.checks(), c.processChecks(), c.ruleChecks(),
		c.Iceberg.checks(),
	}
	for _, section := range rules {
		for _, r := range section {
			if !r.ok {
				return fmt.Errorf("%s is %v, but must be %s", r.key, r.is, r.must)
			}
		}
	}
	if err := validatePartitionTags(c.Storage.PartitionTags); err != nil {
		return err
	}
	return c.validateServices()
}

// validateServices asks the services whether they accept their options, so that
// check-config finds what a start would.
func (c Config) validateServices() error {
	var store *storage.Store // Only compared with nil.
	if err := c.Storage.Options("data", 0).Validate(); err != nil {
		return fmt.Errorf("storage: %w", err)
	}
	w, err := c.WriteOptions(0)
	if err != nil {
		return err
	}
	w.Pipeline = new(pipeline.Pipeline) // Only compared with nil.
	if err := w.Validate(); err != nil {
		return fmt.Errorf("remote_write: %w", err)
	}
	if _, err := c.RelabelRules(); err != nil {
		return err
	}
	q := c.Query.Options()
	q.Source = store
	if err := q.Validate(); err != nil {
		return fmt.Errorf("query: %w", err)
	}
	if err := errors.Join(c.Tenants.validate(), c.validateTokens(), c.validateOIDC(), c.Forward.validate()); err != nil {
		return err
	}
	if err := c.validateRelabelling(); err != nil {
		return err
	}
	if err := c.Tracing.validate(); err != nil {
		return err
	}
	if err := c.Catalog.validate(); err != nil {
		return err
	}
	if err := c.Bucket.validate(); err != nil {
		return err
	}
	if err := c.validateCluster(); err != nil {
		return err
	}
	if err := c.validateBackup(); err != nil {
		return err
	}
	return c.checkCompaction()
}

func (s StorageConfig) checks() []check {
	return []check{
		{s.Retention == 0 || s.Retention >= Duration(time.Hour), "storage.retention", "0 or at least 1h", s.Retention},
		{s.RetentionSize == 0 || s.RetentionSize >= 16<<20, "storage.retention_size", "0 or at least 16MiB", s.RetentionSize},
		{s.RetentionSize <= 0 || s.MaxLog <= s.RetentionSize/4, "storage.max_log", "at most 25% of storage.retention_size", s.MaxLog},
		{s.Memory == 0 || s.Memory >= 16<<20, "storage.memory", "0 or at least 16MiB", s.Memory},
		{s.MemoryPerGeneration == 0 || s.MemoryPerGeneration >= 1<<20, "storage.memory_per_generation", "0 or at least 1MiB", s.MemoryPerGeneration},
		{s.MaxLog == 0 || s.MaxLog >= 1<<20, "storage.max_log", "0 or at least 1MiB", s.MaxLog},
		{s.SeriesIdle >= Duration(time.Minute), "storage.series_idle", "at least 1m", s.SeriesIdle},
		{s.FlushInterval >= Duration(time.Second), "storage.flush_interval", "at least 1s", s.FlushInterval},
		{s.IndexCache >= 0, "storage.index_cache", "0 or more", s.IndexCache},
		{s.MaxFormatVersion == 0 || s.MaxFormatVersion >= 2, "storage.max_format_version", "0 or at least 2", s.MaxFormatVersion},
		{s.PageCache >= 0, "storage.page_cache", "0 or more", s.PageCache},
		{s.MaxOpenFiles == 0 || s.MaxOpenFiles >= 16, "storage.max_open_files", "0 or at least 16", s.MaxOpenFiles},
		{s.Limits.LabelsPerSeries >= 0, "storage.limits.labels_per_series", "0 or more", s.Limits.LabelsPerSeries},
		{s.Limits.LabelNameLength >= 0, "storage.limits.label_name_length", "0 or more", s.Limits.LabelNameLength},
		{s.Limits.LabelValueLength >= 0, "storage.limits.label_value_length", "0 or more", s.Limits.LabelValueLength},
	}
}

func (r RemoteWriteConfig) checks() []check {
	request := r.Options(0).LargestRequest()
	return []check{
		{r.MaxBody > 0, "remote_write.max_body", "greater than 0", r.MaxBody},
		{r.MaxDecodedBody > 0, "remote_write.max_decoded_body", "greater than 0", r.MaxDecodedBody},
		{r.MaxRequestsInFlight > 0, "remote_write.max_requests_in_flight", "greater than 0", r.MaxRequestsInFlight},
		{r.MaxBytesInFlight == 0 || int64(r.MaxBytesInFlight) >= request, "remote_write.max_bytes_in_flight", fmt.Sprintf("0 or at least %v (max_body plus twice max_decoded_body)", Size(request)), r.MaxBytesInFlight},
		{r.MaxFuture > 0, "remote_write.max_future", "greater than 0", r.MaxFuture},
		{r.HATracker.ClusterLabel != "", "remote_write.ha_tracker.cluster_label", "a label name", r.HATracker.ClusterLabel},
		{r.HATracker.ReplicaLabel != "" && r.HATracker.ReplicaLabel != r.HATracker.ClusterLabel && r.HATracker.ReplicaLabel != "__name__", "remote_write.ha_tracker.replica_label", "a label name other than cluster_label and __name__", r.HATracker.ReplicaLabel},
		{r.HATracker.FailoverTimeout >= Duration(time.Second), "remote_write.ha_tracker.failover_timeout", "at least 1s", r.HATracker.FailoverTimeout},
	}
}

func (q QueryConfig) checks() []check {
	return []check{
		{q.Memory == 0 || q.Memory >= budget.MinMemory, "query.memory", "0 or at least 16MiB", q.Memory},
		{q.ResultsMemory >= 0, "query.results_memory", "0 or more", q.ResultsMemory},
		{q.MaxSamples > 0, "query.max_samples", "greater than 0", q.MaxSamples},
		{q.MaxLength >= 0, "query.max_length", "0 or more", q.MaxLength},
		{q.MaxNodes >= 0, "query.max_nodes", "0 or more", q.MaxNodes},
		{q.SplitMinSamples >= 0, "query.split_min_samples", "0 or more", q.SplitMinSamples},
		{q.Timeout > 0, "query.timeout", "greater than 0", q.Timeout},
		{q.MaxConcurrency >= 0, "query.max_concurrency", "0 or more", q.MaxConcurrency},
		{q.LookbackDelta > 0, "query.lookback_delta", "greater than 0", q.LookbackDelta},
		{q.ReadMaxSamples > 0, "query.remote_read_max_samples", "greater than 0", q.ReadMaxSamples},
		{q.ReadMaxConcurrent > 0, "query.remote_read_max_concurrency", "greater than 0", q.ReadMaxConcurrent},
	}
}

// maxBuckets keeps a day from being cut into more files than a directory or a
// catalog query should hold.
const maxBuckets = 1024

func validatePartitionTags(tags map[string][]PartitionTag) error {
	for tenant, list := range tags {
		key := "storage.partition_tags." + tenant
		if _, err := series.ParseTenant(tenant); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		if len(list) == 0 {
			return fmt.Errorf("%s is empty, but must list at least one label", key)
		}
		for i, tag := range list {
			again := slices.ContainsFunc(list[:i], func(t PartitionTag) bool { return t.Label == tag.Label })
			switch {
			case tag.Label == "":
				return fmt.Errorf("%s[%d].label is empty", key, i)
			case again:
				return fmt.Errorf("%s[%d].label: duplicate label %q", key, i, tag.Label)
			case tag.Buckets < 0 || tag.Buckets > maxBuckets:
				return fmt.Errorf("%s[%d].buckets is %d, but must be between 0 and %d", key, i, tag.Buckets, maxBuckets)
			}
		}
	}
	return nil
}

func defaultTracingConfig() TracingConfig {
	return TracingConfig{ClientType: telemetry.ClientGRPC, Timeout: Duration(10 * time.Second)}
}

// Options are the tracer's.
func (t TracingConfig) Options() telemetry.TraceOptions {
	o := telemetry.TraceOptions{
		Client: t.ClientType, Endpoint: t.Endpoint, SamplingFraction: t.SamplingFraction, Insecure: t.Insecure,
		TLS: t.TLSConfig.options(), Compression: t.Compression, Timeout: time.Duration(t.Timeout),
	}
	for name, value := range t.Headers {
		if o.Headers == nil {
			o.Headers = map[string]string{}
		}
		o.Headers[name] = string(value)
	}
	return o
}

func (t TLSConfig) options() promconfig.TLSConfig {
	return promconfig.TLSConfig{
		CA: t.CA, Cert: t.Cert, Key: promconfig.Secret(t.Key), CAFile: t.CAFile, CertFile: t.CertFile, KeyFile: t.KeyFile,
		ServerName: t.ServerName, InsecureSkipVerify: t.InsecureSkipVerify,
		MinVersion: promconfig.TLSVersions[t.MinVersion], MaxVersion: promconfig.TLSVersions[t.MaxVersion],
	}
}

// Severity returns the level as slog's type. Validate has checked that there is one.
func (l LogConfig) Severity() slog.Level {
	var level slog.Level
	_ = level.UnmarshalText([]byte(l.Level))
	return level
}

// processChecks are those of sections about the process.
func (c Config) processChecks() []check {
	t := c.Tracing
	const versions = "TLS10, TLS11, TLS12, TLS13 or unset"
	return []check{
		{c.Web.MaxConnections == 0 || c.Web.MaxConnections >= 16, "web.max_connections", "0 or at least 16", c.Web.MaxConnections},
		{c.SelfMonitoring.Interval >= Duration(time.Second), "self_monitoring.interval", "at least 1s", c.SelfMonitoring.Interval},
		{c.Runtime.GCPercent >= 10, "runtime.gc_percent", "at least 10", c.Runtime.GCPercent},
		{c.Runtime.MemoryLimit == 0 || c.Runtime.MemoryLimit >= 64<<20, "runtime.memory_limit", "0 or at least 64MiB", c.Runtime.MemoryLimit},
		{slices.Contains([]string{"debug", "info", "warn", "error"}, c.Log.Level), "log.level", "debug, info, warn or error", c.Log.Level},
		{t.Endpoint != "" || len(t.Headers) == 0 && t.SamplingFraction == 0 && !t.Insecure, "tracing.endpoint", "set if any other tracing setting is used", `""`},
		{isTLSVersion(t.TLSConfig.MinVersion), "tracing.tls_config.min_version", versions, t.TLSConfig.MinVersion},
		{isTLSVersion(t.TLSConfig.MaxVersion), "tracing.tls_config.max_version", versions, t.TLSConfig.MaxVersion},
	}
}

func isTLSVersion(name string) bool {
	_, ok := promconfig.TLSVersions[name]
	return ok || name == ""
}

func (t TracingConfig) validate() error {
	if err := t.Options().Validate(); err != nil {
		return fmt.Errorf("tracing: %w", err)
	}
	return nil
}
