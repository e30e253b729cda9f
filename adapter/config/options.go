package config

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"herringbone/compactor"
	"herringbone/compactor/gc"
	"herringbone/compactor/plan"
	"herringbone/compactor/scrub"
	"herringbone/promql"
	"herringbone/remote"
	"herringbone/remote/pipeline"
	"herringbone/sql"
	"herringbone/sql/worker"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/catalog"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

func defaultStorageConfig() StorageConfig {
	o := storage.DefaultOptions()
	return StorageConfig{
		SeriesIdle:    Duration(o.SeriesIdle),
		FlushInterval: Duration(o.FlushInterval),
		AppendWait:    Duration(o.AppendWait),
		Limits: LabelLimits{
			LabelsPerSeries:  o.Limits.Labels,
			LabelNameLength:  o.Limits.NameLength,
			LabelValueLength: o.Limits.ValueLength,
		},
	}
}

// Parts of the process' memory that series and unflushed samples take by default: where
// queries need some too, and where they do not.
const (
	storageShare      = 0.4
	storageShareAlone = 0.7
)

// Parts that the indexes and the decoded pages of files may take by default. The index
// of a million series takes 350 MB.
const (
	indexesShare = 0.03
	pagesShare   = 0.03
	cacheShare   = 0.08 // Of each of the two where nothing is written.
)

// StorageOptions are the store's, as those of StorageConfig. Where a role is missing, the
// others have its memory.
func (c Config) StorageOptions(dir string, limit int64) storage.Options {
	o := c.Storage.Options(dir, limit)
	o.FlushWorkers = backgroundWorkers(c.SizingLimit(limit))
	if !c.Roles.Has(Query) && c.Storage.Memory == 0 {
		o.MemoryBytes = int64(storageShareAlone * float64(limit))
		if c.Compacts() { // That share leaves no room for more jobs.
			o.MemoryBytes -= c.addedCompactionBytes(limit)
		}
	}
	if !c.Roles.Has(Ingest) {
		o.ReadOnly = true
		o.IndexCacheBytes = cacheSize(c.Storage.IndexCache, cacheShare, limit, o.IndexCacheBytes)
		o.PageCacheBytes = cacheSize(c.Storage.PageCache, cacheShare, limit, o.PageCacheBytes)
	}
	return o
}

// Format returns the highest format version that the configuration allows and this binary supports.
func (s StorageConfig) Format() series.StoreFormat {
	if s.MaxFormatVersion == 0 {
		return series.LatestFormat
	}
	return min(series.StoreFormat(s.MaxFormatVersion), series.LatestFormat)
}

// Options are the store's, for the data directory dir, in a process that may use
// limit bytes of memory; 0 is no limit.
func (s StorageConfig) Options(dir string, limit int64) storage.Options {
	o := storage.DefaultOptions()
	o.Dir = dir
	if s.MemoryPerGeneration > 0 {
		o.GenerationBytes, o.GenerationBytesPerSeries = int64(s.MemoryPerGeneration), 0
	}
	o.MemoryBytes = int64(s.Memory)
	if s.Memory == 0 {
		o.MemoryBytes = int64(storageShare * float64(limit))
	}
	o.MaxLogBytes = int64(s.MaxLog)
	o.SeriesIdle = time.Duration(s.SeriesIdle)
	o.FlushInterval = time.Duration(s.FlushInterval)
	o.AppendWait = time.Duration(s.AppendWait)
	o.IndexCacheBytes = cacheSize(s.IndexCache, indexesShare, limit, o.IndexCacheBytes)
	o.PageCacheBytes = cacheSize(s.PageCache, pagesShare, limit, o.PageCacheBytes)
	o.Limits = series.Limits{
		Labels:      s.Limits.LabelsPerSeries,
		NameLength:  s.Limits.LabelNameLength,
		ValueLength: s.Limits.LabelValueLength,
	}
	o.Templates = templates(s.PartitionTags)
	return o
}

// workShare is the part that writes on their way, and that compaction, may each take at most by
// default.
const workShare = 0.15

// workSize returns the configured size. If that is 0, it is usual, or a share of limit if that
// is less; a limit of 0 is none.
func workSize(configured Size, limit, usual int64) int64 {
	switch {
	case configured > 0:
		return int64(configured)
	case limit > 0:
		return min(usual, int64(workShare*float64(limit)))
	}
	return usual
}

// cacheSize returns the configured size. If that is 0, it is a share of limit, but not less
// than least.
func cacheSize(configured Size, share float64, limit, least int64) int64 {
	if configured > 0 {
		return int64(configured)
	}
	return max(least, int64(share*float64(limit)))
}

func templates(tags map[string][]PartitionTag) map[series.Tenant]series.Template {
	out := make(map[series.Tenant]series.Template, len(tags))
	for tenant, list := range tags {
		t := make(series.Template, 0, len(list))
		for _, tag := range list {
			t = append(t, series.Tag{Label: tag.Label, Buckets: tag.Buckets})
		}
		out[series.Tenant(tenant)] = t
	}
	return out
}

func defaultRemoteWriteConfig() RemoteWriteConfig {
	o, ha := remote.DefaultOptions(), pipeline.DefaultHATracker()
	return RemoteWriteConfig{
		MaxBody:             Size(o.MaxBodyBytes),
		MaxDecodedBody:      Size(o.MaxDecodedBytes),
		MaxRequestsInFlight: o.MaxInFlightRequests,
		MaxWait:             Duration(o.MaxWait),
		MaxFuture:           Duration(o.FutureLimit),
		HATracker: HATrackerConfig{
			ClusterLabel:    ha.ClusterLabel,
			ReplicaLabel:    ha.ReplicaLabel,
			FailoverTimeout: Duration(ha.FailoverTimeout),
		},
	}
}

// Options are the write handler's, without what it writes to, in a process that may use limit
// bytes of memory; 0 is no limit.
func (r RemoteWriteConfig) Options(limit int64) remote.Options {
	o := remote.DefaultOptions()
	o.MaxBodyBytes = int64(r.MaxBody)
	o.MaxDecodedBytes = int64(r.MaxDecodedBody)
	o.MaxInFlightRequests = r.MaxRequestsInFlight
	if o.MaxInFlightBytes = workSize(r.MaxBytesInFlight, limit, o.MaxInFlightBytes); r.MaxBytesInFlight == 0 {
		o.MaxInFlightBytes = max(o.MaxInFlightBytes, o.LargestRequest())
	}
	o.MaxWait = time.Duration(r.MaxWait)
	o.FutureLimit = time.Duration(r.MaxFuture)
	return o
}

// Limits are those of a tenant.
func (l LimitsConfig) Limits() *limits.Limits {
	out := &limits.Limits{
		LabelsPerSeries: l.LabelsPerSeries, LabelNameLength: l.LabelNameLength, LabelValueLength: l.LabelValueLength, SQLMemoryPerQuery: int64(l.SQLMemoryPerQuery),
		SamplesPerSecond: l.SamplesPerSecond, BytesPerSecond: int64(l.BytesPerSecond), ExemplarsPerSecond: l.ExemplarsPerSecond,
		RequestsInFlight: l.RequestsInFlight, ActiveSeries: l.ActiveSeries, ActiveSeriesPerMetric: l.ActiveSeriesPerMetric, StoredBytes: int64(l.StoredBytes),
		ConcurrentQueries: l.ConcurrentQueries, SamplesPerQuery: l.SamplesPerQuery, SeriesPerQuery: l.SeriesPerQuery, MemoryPerQuery: int64(l.MemoryPerQuery),
		RowsPerQuery: l.RowsPerQuery, TimePerQuery: time.Duration(l.TimePerQuery), RangePerQuery: time.Duration(l.RangePerQuery),
		RuleGroups: l.RuleGroups, RulesPerGroup: l.RulesPerGroup, AlertsPerRule: l.AlertsPerRule,
		Teams: l.ActiveSeriesPerTeam.teamLimits(),
	}
	for _, s := range l.Selectors {
		if matchers, err := promql.ParseSelector(s.Match); err == nil { // It was checked.
			out.AddSelector(matchers, limits.Selector{Text: s.Match, ActiveSeries: s.ActiveSeries})
		}
	}
	return out
}

// RelabelRules returns receive_relabel_configs, validated.
func (c Config) RelabelRules() ([]*relabel.Config, error) {
	rules := make([]*relabel.Config, len(c.ReceiveRelabelConfigs))
	for i, r := range c.ReceiveRelabelConfigs {
		if r == nil {
			return nil, fmt.Errorf("receive_relabel_configs[%d] is empty", i)
		}
		own := *r // Validate changes it, and a reload compares what was read.
		if err := own.Validate(model.UTF8Validation); err != nil {
			return nil, fmt.Errorf("receive_relabel_configs[%d]: %w", i, err)
		}
		rules[i] = &own
	}
	return rules, nil
}

func (l LimitsConfig) checks() (list []check) {
	section := reflect.ValueOf(l)
	for i := range section.NumField() {
		v := section.Field(i)
		if !v.CanInt() {
			continue
		}
		list = append(list, check{v.Int() >= 0, "limits." + section.Type().Field(i).Tag.Get("yaml"), "0 or more", v})
	}
	list = append(list, l.ActiveSeriesPerTeam.checks()...)
	for i, s := range l.Selectors {
		key := fmt.Sprintf("limits.selectors[%d].", i)
		_, err := promql.ParseSelector(s.Match)
		list = append(list, check{err == nil, key + "match", "a selector such as {namespace=\"a\"}", strconv.Quote(s.Match)},
			check{s.ActiveSeries > 0, key + "active_series", "at least 1", s.ActiveSeries})
	}
	return append(list, check{l.SQLMemoryPerQuery == 0 || l.SQLMemoryPerQuery >= 32<<20, "limits.sql_memory_per_query", "0 or at least 32MiB", l.SQLMemoryPerQuery})
}

func defaultQueryConfig() QueryConfig {
	o := promql.DefaultOptions()
	return QueryConfig{
		LogSlowerThan:       Duration(queries.DefaultSlow),
		MaxSamples:          o.MaxSamples,
		MaxLength:           Size(o.MaxLength),
		MaxNodes:            o.MaxNodes,
		Timeout:             Duration(o.Timeout),
		LookbackDelta:       Duration(o.LookbackDelta),
		MaxSourceResolution: "exact",
		Columnar:            o.Columnar,
		KeepResults:         true,
		SplitMinSamples:     o.SplitMinSamples,
		ReadMaxSamples:      o.ReadSampleLimit,
		ReadMaxConcurrent:   o.ReadConcurrency,
	}
}

// EnableFeatures adds the features of a flag, whose values may be several with
// commas between.
func (q *QueryConfig) EnableFeatures(flag []string) {
	for _, list := range flag {
		for name := range strings.SplitSeq(list, ",") {
			if name = strings.TrimSpace(name); name != "" && !slices.Contains(q.Features, name) {
				q.Features = append(q.Features, name)
			}
		}
	}
}

// Options are the query API's, without what it reads from.
func (q QueryConfig) Options() promql.Options {
	o := promql.DefaultOptions()
	o.MaxSamples = q.MaxSamples
	o.MaxLength, o.MaxNodes = int(q.MaxLength), q.MaxNodes
	o.Timeout = time.Duration(q.Timeout)
	o.MaxConcurrency = q.Slots(0)
	o.LookbackDelta = time.Duration(q.LookbackDelta)
	o.MaxSourceResolution = q.MaxSourceResolution
	o.Columnar = q.Columnar
	o.SplitMinSamples = q.SplitMinSamples
	o.ReadSampleLimit = q.ReadMaxSamples
	o.ReadConcurrency = q.ReadMaxConcurrent
	o.Features = q.Features
	return o
}

func defaultCompactionConfig() CompactionConfig {
	o := compactor.DefaultOptions()
	l := o.Levels
	return CompactionConfig{
		Enabled: true, Interval: Duration(o.Interval),
		ReadRate: Size(o.ReadBytesPerSecond), WriteRate: Size(o.WriteBytesPerSecond), Duty: o.Duty, DutyUnderLoad: o.DutyUnderLoad,
		Level0Files: l.Level0Files, Level0Age: Duration(l.Level0Age), Window: Duration(l.Window), Lateness: Duration(l.Lateness),
		Settle: Duration(l.Settle), MaxWait: Duration(l.MaxWait), Units: slices.Clone(knownUnits), MaxFileSize: Size(l.MaxFileBytes), MaxInputs: l.MaxInputs,
		LateShare: l.LateShare, LateAge: Duration(l.LateAge), CleanAfter: Duration(l.CleanAge),
	}
}

func defaultRetentionConfig() RetentionConfig {
	o := compactor.DefaultOptions()
	return RetentionConfig{Interval: Duration(o.RetentionInterval), Delay: Duration(o.RetentionDelay), MaxShare: o.MaxExpireShare}
}

func defaultCollectionConfig() CollectionConfig {
	o := compactor.DefaultOptions()
	return CollectionConfig{
		Interval: Duration(o.Collect.Interval), Grace: Duration(o.Collect.Grace), MaxShare: o.Collect.MaxShare, MinFiles: o.Collect.MinFiles,
		OrphanInterval: Duration(o.Orphans.Interval), OrphanAge: Duration(o.Orphans.Age),
	}
}

func defaultScrubConfig() ScrubConfig {
	return ScrubConfig{Interval: Duration(scrub.DefaultSchedule().Interval)}
}

func (s ScrubConfig) schedule() scrub.Schedule {
	o := scrub.DefaultSchedule()
	o.Interval = time.Duration(s.Interval)
	o.LongestPass = max(o.LongestPass, o.Interval/2) // A short interval does not raise the rate.
	if s.Rate != nil {
		o.BytesPerSecond, o.LongestPass = int64(*s.Rate), 0
	}
	return o
}

// CompactorOptions are the compactor's, without what it works on, in a process that may use
// limit bytes of memory; 0 is no limit.
func (c Config) CompactorOptions(limit int64) (compactor.Options, error) {
	o := compactor.DefaultOptions()
	s := c.Compaction
	o.Interval, o.Concurrency, o.MemoryBytes = time.Duration(s.Interval), c.compactionJobs(limit), c.compactionBytes(limit)
	o.ReadBytesPerSecond, o.WriteBytesPerSecond = int64(s.ReadRate), int64(s.WriteRate)
	o.Duty, o.DutyUnderLoad = s.Duty, s.DutyUnderLoad
	o.Levels = s.levels()
	o.UseStartTimestamps = len(c.deltaFeatures()) > 0
	o.DefaultKeep, o.TenantKeep = time.Duration(c.Storage.Retention), c.Tenants.keep()
	o.SizeLimits = c.sizeLimits()
	o.RetentionInterval, o.MaxExpireShare = time.Duration(c.Retention.Interval), c.Retention.MaxShare
	o.RetentionDelay = time.Duration(c.Retention.Delay)
	o.LongestQuery = time.Duration(max(c.Query.Timeout, c.SQL.MaxTimeout))
	o.Collect = gc.CollectorOptions{
		Interval: time.Duration(c.Collection.Interval), Grace: time.Duration(c.Collection.Grace),
		MaxShare: c.Collection.MaxShare, MinFiles: c.Collection.MinFiles, IcebergHold: time.Duration(c.Iceberg.Hold),
	}
	o.Orphans = gc.OrphanOptions{Interval: time.Duration(c.Collection.OrphanInterval), Age: time.Duration(c.Collection.OrphanAge)}
	o.Scrub = c.Scrub.schedule()
	o.Node = c.Storage.Options("data", 0).Node
	var err error
	if o.Retention, err = c.Storage.retain(); err != nil {
		return o, err
	}
	o.Rules, err = c.downsampling()
	return o, err
}

func (s CompactionConfig) levels() plan.Levels {
	l := plan.DefaultLevels()
	l.Level0Files, l.Level0Age, l.Window = s.Level0Files, time.Duration(s.Level0Age), time.Duration(s.Window)
	l.Lateness, l.Settle, l.MaxWait = time.Duration(s.Lateness), time.Duration(s.Settle), time.Duration(s.MaxWait)
	l.Week, l.Month, l.Year = slices.Contains(s.Units, "week"), slices.Contains(s.Units, "month"), slices.Contains(s.Units, "year")
	l.Decade, l.Century = slices.Contains(s.Units, "decade"), slices.Contains(s.Units, "century")
	l.MaxFileBytes, l.MaxInputs = int64(s.MaxFileSize), s.MaxInputs
	l.LateShare, l.LateAge, l.CleanAge = s.LateShare, time.Duration(s.LateAge), time.Duration(s.CleanAfter)
	return l
}

// retain reads the rules of retention.
func (s StorageConfig) retain() ([]plan.RetentionRule, error) {
	var rules []plan.RetentionRule
	had := map[string]int{}
	for i, r := range s.RetentionRules {
		key := fmt.Sprintf("storage.retention_rules[%d]", i)
		rule, err := r.retain(key)
		if err != nil {
			return nil, err
		}
		same := sameRule(rule.Tenant, rule.Matchers)
		if first, again := had[same]; again {
			return nil, fmt.Errorf("%s has the same tenant and match as storage.retention_rules[%d]: remove one of them", key, first)
		}
		had[same] = i
		rules = append(rules, rule)
	}
	return rules, nil
}

// minKeep is the shortest time for which a rule may keep samples. It catches a mistyped
// unit, which would delete them at once.
const minKeep = Duration(time.Hour)

func (r RetentionRule) retain(key string) (plan.RetentionRule, error) {
	none := plan.RetentionRule{}
	if r.Match == "" {
		return none, fmt.Errorf("%s.match is missing", key)
	}
	matchers, err := promql.ParseSelector(r.Match)
	switch {
	case err != nil:
		return none, fmt.Errorf("%s.match: %w", key, err)
	case len(matchers) == 0:
		return none, fmt.Errorf("%s.match is %s, but must have at least one matcher; use storage.retention to set the default retention", key, r.Match)
	case r.Keep < minKeep:
		return none, fmt.Errorf("%s.keep is %v, but must be at least %v", key, r.Keep, minKeep)
	}
	if _, err := series.ParseTenant(r.Tenant); err != nil && r.Tenant != "" {
		return none, fmt.Errorf("%s.tenant: %w", key, err)
	}
	return plan.RetentionRule{Tenant: series.Tenant(r.Tenant), Matchers: matchers, Keep: time.Duration(r.Keep)}, nil
}

// sameRule returns the same text for rules about the same series.
func sameRule(t series.Tenant, matchers []*labels.Matcher) string {
	parts := make([]string, 0, len(matchers))
	for _, m := range matchers {
		parts = append(parts, m.String())
	}
	slices.Sort(parts)
	return fmt.Sprintf("%q %q", t, slices.Compact(parts))
}

// downsampling reads the rules of downsampling.
func (c Config) downsampling() ([]plan.Rule, error) {
	var rules []plan.Rule
	had := map[string]int{}
	for i, r := range c.Downsampling {
		key := fmt.Sprintf("downsampling[%d]", i)
		rule, err := r.rule(key)
		if err != nil {
			return nil, err
		}
		same := fmt.Sprint(rule.Resolution, " ", sameRule(rule.Tenant, rule.Matchers))
		if first, again := had[same]; again {
			return nil, fmt.Errorf("%s has the same tenant, match and resolution as downsampling[%d]", key, first)
		}
		had[same] = i
		rules = append(rules, rule)
	}
	if err := checkKeepFiner(rules); err != nil {
		return nil, err
	}
	for i, r := range c.Downsampling {
		if r.KeepSamples != nil && *r.KeepSamples {
			keepSamplesOf(rules, rules[i])
		}
	}
	return rules, nil
}

// keepSamplesOf makes a rule with an explicit keep_samples: true override the tenant's rules at other resolutions.
// A rule that omits the key does not, so that a coarser rule can drop the raw samples later.
func keepSamplesOf(rules []plan.Rule, keep plan.Rule) {
	for i := range rules {
		switch r := &rules[i]; {
		case !overridable(*r, keep):
		case len(keep.Matchers) == 0:
			r.KeepSamples = true
		default:
			r.KeepSamplesOf = append(r.KeepSamplesOf, keep.Matchers)
		}
	}
}

// overridable reports whether r drops raw samples of keep's tenant at another resolution.
func overridable(r, keep plan.Rule) bool {
	return !r.KeepSamples && r.Tenant == keep.Tenant && r.Resolution != keep.Resolution
}

func (r DownsamplingRule) rule(key string) (plan.Rule, error) {
	rule := plan.Rule{
		Tenant: series.Tenant(r.Tenant), Resolution: time.Duration(r.Resolution).Milliseconds(), After: time.Duration(r.After).Milliseconds(),
		KeepSamples: r.KeepSamples == nil || *r.KeepSamples, DropFiner: r.KeepFiner != nil && !*r.KeepFiner,
	}
	if rule.Tenant == "" {
		rule.Tenant = series.DefaultTenant
	}
	if _, err := series.ParseTenant(string(rule.Tenant)); err != nil {
		return rule, fmt.Errorf("%s.tenant: %w", key, err)
	}
	if r.Match != "" {
		matchers, err := promql.ParseSelector(r.Match)
		if err != nil {
			return rule, fmt.Errorf("%s.match: %w", key, err)
		}
		rule.Matchers = matchers
	}
	// Otherwise a forgotten key would mean at once, and with keep_samples: false all samples
	// would be lost.
	if r.After <= 0 {
		return rule, fmt.Errorf("%s.after is %v, but must be greater than 0", key, r.After)
	}
	if err := rule.Validate(); err != nil { // Only the resolution is left.
		return rule, fmt.Errorf("%s.resolution: %w", key, err)
	}
	return rule, nil
}

// checkCompaction asks the compactor whether it accepts its options. Validate calls it.
func (c Config) checkCompaction() error {
	o, err := c.CompactorOptions(0)
	if err != nil {
		return err
	}
	o.Catalog, o.Bucket = new(catalog.Catalog), new(bucket.Directory) // Only compared with nil.
	if err := o.Validate(); err != nil {
		return fmt.Errorf("compaction: %w", err)
	}
	return nil
}

// knownUnits are what days can be merged to.
var knownUnits = []string{"week", "month", "year", "decade", "century"}

// minFileSize is below every size of use: files are cut at it.
const minFileSize = Size(64 << 10)

func (s CompactionConfig) checks() []check {
	const day = Duration(24 * time.Hour)
	return []check{
		{s.Interval > 0, "compaction.interval", "greater than 0", s.Interval},
		{s.Concurrency >= 0, "compaction.concurrency", "0 or more", s.Concurrency},
		{s.Memory == 0 || s.Memory >= leastCompaction, "compaction.memory", "0 or at least 16MiB", s.Memory},
		{s.ReadRate >= 0, "compaction.read_rate", "0 or more", s.ReadRate},
		{s.WriteRate >= 0, "compaction.write_rate", "0 or more", s.WriteRate},
		{s.Duty > 0 && s.Duty <= 1, "compaction.duty", "greater than 0 and at most 1", s.Duty},
		{s.DutyUnderLoad > 0 && s.DutyUnderLoad <= 1, "compaction.duty_under_load", "greater than 0 and at most 1", s.DutyUnderLoad},
		{s.Level0Files >= 2, "compaction.level0_files", "at least 2", s.Level0Files},
		{s.Window >= Duration(time.Minute) && s.Window <= day && day%s.Window == 0, "compaction.window", "at least 1m and divide 24h evenly", s.Window},
		{s.MaxWait >= s.Settle, "compaction.max_wait", fmt.Sprintf("at least compaction.settle (%v)", s.Settle), s.MaxWait},
		{!slices.ContainsFunc(s.Units, func(u string) bool { return !slices.Contains(knownUnits, u) }), "compaction.units", "a subset of week, month, year, decade and century", s.Units},
		{s.MaxFileSize >= minFileSize, "compaction.max_file_size", "at least " + minFileSize.String(), s.MaxFileSize},
		{s.MaxInputs >= max(2, s.Level0Files), "compaction.max_inputs", fmt.Sprintf("at least 2 and at least compaction.level0_files (%d)", s.Level0Files), s.MaxInputs},
		{isShare(s.LateShare), "compaction.late_share", "between 0 and 1", s.LateShare},
	}
}

func (r RetentionConfig) checks() []check {
	return []check{
		{r.Interval > 0, "retention.interval", "greater than 0", r.Interval},
		{r.Delay >= 0, "retention.delay", "0s or more", r.Delay},
		{isShare(r.MaxShare), "retention.max_share", "between 0 and 1", r.MaxShare},
	}
}

// collectionChecks are of the section collection.
func (c Config) collectionChecks() []check {
	s := c.Collection
	queries := fmt.Sprintf("longer than query.timeout (%v) and sql.max_timeout (%v), so that files are not deleted while a query reads them", c.Query.Timeout, c.SQL.MaxTimeout)
	return []check{
		{s.Interval > 0, "collection.interval", "greater than 0", s.Interval},
		{s.Grace > max(c.Query.Timeout, c.SQL.MaxTimeout), "collection.grace", queries, s.Grace},
		{isShare(s.MaxShare), "collection.max_share", "between 0 and 1", s.MaxShare},
		{s.MinFiles >= 0, "collection.min_files", "0 or more", s.MinFiles},
		{s.OrphanInterval == 0 || s.OrphanAge >= Duration(time.Hour), "collection.orphan_age", "at least 1h, so that a newly uploaded object is not mistaken for an orphan", s.OrphanAge},
	}
}

func (s ScrubConfig) checks() []check {
	rate := Size(s.schedule().BytesPerSecond)
	return []check{
		{rate >= 0, "scrub.rate", "0 or more", rate},
		{rate == 0 || s.Interval > 0, "scrub.interval", "greater than 0", s.Interval},
	}
}

// isShare is false for NaN.
func isShare(f float64) bool { return f >= 0 && f <= 1 }

func defaultSQLConfig() SQLConfig {
	e, w := sql.DefaultOptions(), worker.Default()
	return SQLConfig{
		Enabled:    true,
		MaxQueue:   w.Queue,
		Timeout:    Duration(e.Timeout),
		MaxTimeout: Duration(e.Longest),
		MaxMemory:  Size(w.MemoryBytes),
		MaxTemp:    Size(w.TempBytes),
		MaxRows:    e.MaxRows,
		MaxBytes:   Size(e.MaxBytes),
		MaxFiles:   e.MaxFiles,
	}
}

// Children are the pool's options, in the data directory dir. unconfined runs SQL
// where the kernel cannot confine its processes. limit is the memory of the node and its workers together.
func (s SQLConfig) Children(dir string, unconfined bool, limit int64) worker.Options {
	o := worker.Default()
	o.Dir = filepath.Join(dir, "sql")
	o.Children, o.Queue = s.workers(limit), s.MaxQueue
	o.MemoryBytes, o.TempBytes = int64(s.MaxMemory), int64(s.MaxTemp)
	o.Threads = s.Threads
	// The last resort if a query escapes its deadline: all its threads for all its time.
	o.CPUSeconds = int64(time.Duration(s.MaxTimeout).Seconds()+60) * int64(o.ThreadsFor(o.MemoryBytes))
	o.Prepare = sql.Prepare()
	o.AllowNoLandlock = unconfined
	return o
}

func (s SQLConfig) Options() sql.EngineOptions {
	o := sql.DefaultOptions()
	o.Timeout, o.Longest = time.Duration(s.Timeout), time.Duration(s.MaxTimeout)
	o.MaxRows, o.MaxBytes, o.MaxFiles = s.MaxRows, int64(s.MaxBytes), s.MaxFiles
	return o
}

func (s SQLConfig) checks() []check {
	return []check{
		{s.MaxConcurrency >= 0, "sql.max_concurrency", "0 or more", s.MaxConcurrency},
		{s.MaxQueue >= 0, "sql.max_queue", "0 or more", s.MaxQueue},
		{s.Timeout > 0, "sql.timeout", "greater than 0", s.Timeout},
		{s.MaxTimeout >= s.Timeout, "sql.max_timeout", "at least sql.timeout", s.MaxTimeout},
		{s.MaxMemory >= 32<<20, "sql.max_memory", "at least 32MiB", s.MaxMemory},
		{s.MaxTemp >= 0, "sql.max_temp", "0 or more", s.MaxTemp},
		{s.Threads >= 0, "sql.threads", "0 or more", s.Threads},
		{s.MaxRows >= 0, "sql.max_rows", "0 or more", s.MaxRows},
		{s.MaxBytes >= 0, "sql.max_bytes", "0 or more", s.MaxBytes},
		{s.MaxFiles >= 0, "sql.max_files", "0 or more", s.MaxFiles},
	}
}

// Embedded reports whether the catalog is in the data directory.
func (c CatalogConfig) Embedded() bool { return c.URL == "" }

// Address returns the URL with the password, which may be in a file. It is a secret.
func (c CatalogConfig) Address() (string, error) {
	if c.Embedded() {
		return "", nil
	}
	u, err := splitCatalogURL(string(c.URL))
	if err != nil {
		return "", errCatalogURL
	}
	if c.PasswordFile != "" {
		text, err := os.ReadFile(c.PasswordFile)
		if err != nil {
			return "", fmt.Errorf("read catalog.password_file: %w", err)
		}
		u.User = url.UserPassword(u.User.Username(), strings.TrimSpace(string(text)))
	}
	return u.String(), nil
}

// Connection returns the URL for a process that connects again and again. It names the file of the
// password, which may have another one by then. It is a secret, too.
func (c CatalogConfig) Connection() (string, error) {
	address, err := c.Address() // The file has to be there now.
	if err != nil || c.PasswordFile == "" {
		return address, err
	}
	u, err := splitCatalogURL(string(c.URL))
	if err != nil {
		return "", errCatalogURL
	}
	// In PostgreSQL's URLs a plus sign is no space.
	file := "password_file=" + strings.ReplaceAll(url.QueryEscape(c.PasswordFile), "+", "%20")
	u.RawQuery = strings.TrimPrefix(u.RawQuery+"&"+file, "&")
	return u.String(), nil
}

// Name returns the node's name in a shared catalog, by default the host's name.
func (c CatalogConfig) Name() (string, error) {
	if c.Node != "" {
		return c.Node, nil
	}
	name, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("get the hostname for catalog.node: %w", err)
	}
	return name, nil
}

func (c CatalogConfig) validate() error {
	name := strings.ContainsFunc(c.Node, func(r rune) bool { return !unicode.IsPrint(r) || r == ' ' || r == '/' })
	if name || len(c.Node) > 253 { // As long as a name in DNS.
		return fmt.Errorf("catalog.node is %.300q, but must be at most 253 printable characters, without spaces or slashes", c.Node)
	}
	if c.Embedded() {
		return nil
	}
	u, err := splitCatalogURL(string(c.URL))
	if err != nil || u.Scheme != "postgres" && u.Scheme != "postgresql" {
		return errCatalogURL
	}
	if u.Query().Has("password") {
		return errors.New("catalog.url cannot have a password parameter: put the password after the user, or in catalog.password_file")
	}
	if _, has := u.User.Password(); has && c.PasswordFile != "" {
		return fmt.Errorf("catalog.password_file cannot be set when catalog.url contains a password")
	}
	return nil
}

func defaultBucketConfig() BucketConfig {
	o := objectstore.Default()
	return BucketConfig{Timeout: Duration(o.Patience), MaxConcurrency: o.Requests}
}

// Directory reports whether the files are in the data directory.
func (b BucketConfig) Directory() bool { return b.URL == "" }

// Options are those of requests to an object store.
func (b BucketConfig) Options() objectstore.Options {
	o := objectstore.Default()
	o.Patience, o.Requests = time.Duration(b.Timeout), b.MaxConcurrency
	return o
}

// StoreOptions are objectstore.S3Options, objectstore.AzureOptions or objectstore.GCSOptions.
type StoreOptions interface{ Validate() error }

// Store returns the options of the configured object store. It reads the secret's file.
func (b BucketConfig) Store() (StoreOptions, error) {
	secret, err := b.secret()
	if err != nil {
		return nil, err
	}
	b.SecretKey = Secret(secret)
	return b.store()
}

// secret is that of the access key, which may be in a file.
func (b BucketConfig) secret() (string, error) {
	if b.SecretKeyFile == "" {
		return string(b.SecretKey), nil
	}
	text, err := os.ReadFile(b.SecretKeyFile)
	if err != nil {
		return "", fmt.Errorf("read bucket.secret_key_file: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// store returns the options without what is in files.
func (b BucketConfig) store() (StoreOptions, error) {
	u, err := url.Parse(b.URL)
	if err != nil || u.Host == "" || u.RawQuery != "" || u.User != nil {
		return nil, errBucketURL
	}
	prefix, secret := strings.Trim(u.Path, "/"), string(b.SecretKey)
	switch u.Scheme {
	case "s3":
		return objectstore.S3Options{
			Bucket: u.Host, Prefix: prefix, Endpoint: b.Endpoint, Region: b.Region, Addressing: b.addressing(),
			AccessKey: b.AccessKey, SecretKey: secret, CAFile: b.CAFile, SkipVerify: b.InsecureSkipVerify,
		}, nil
	case "azure":
		return objectstore.AzureOptions{
			Container: u.Host, Prefix: prefix, Endpoint: b.Endpoint, Account: b.AccessKey, Key: secret,
			CAFile: b.CAFile, SkipVerify: b.InsecureSkipVerify,
		}, b.onlyS3(b.Region != "", b.addressing() == objectstore.PathStyle)
	case "gs":
		return objectstore.GCSOptions{
			Bucket: u.Host, Prefix: prefix, Endpoint: b.Endpoint, Credentials: secret,
			CAFile: b.CAFile, SkipVerify: b.InsecureSkipVerify,
		}, b.onlyS3(b.Region != "", b.addressing() == objectstore.PathStyle, b.AccessKey != "")
	}
	return nil, errBucketURL
}

func (b BucketConfig) addressing() objectstore.Addressing {
	switch {
	case b.PathStyle == nil:
		return objectstore.AutoAddressing
	case *b.PathStyle:
		return objectstore.PathStyle
	}
	return objectstore.VirtualHosted
}

// Equal reports whether two blocks have the same settings. The == operator would compare the addresses of path_style.
func (b BucketConfig) Equal(other BucketConfig) bool { return reflect.DeepEqual(b, other) }

// WritesBucket is false for a node that only reads the files and the catalog log that other nodes write.
func (c Config) WritesBucket() bool {
	return c.Catalog.Embedded() || c.Roles.Has(Ingest) || c.Compacts()
}

var errBucketURL = errors.New("bucket.url must have the form s3://bucket/prefix, azure://container/prefix or gs://bucket/prefix")

// onlyS3 returns an error if one of the keys region, path_style and access_key is set.
func (b BucketConfig) onlyS3(set ...bool) error {
	if i := slices.Index(set, true); i >= 0 {
		return fmt.Errorf("bucket.%s does not apply to %s", []string{"region", "path_style", "access_key"}[i], b.URL)
	}
	return nil
}

func (c Config) bucketChecks() []check {
	b := c.Bucket
	return []check{
		{b.Timeout >= Duration(time.Second), "bucket.timeout", "at least 1s", b.Timeout},
		{b.MaxConcurrency >= 1, "bucket.max_concurrency", "at least 1", b.MaxConcurrency},
		{b.SecretKey == "" || b.SecretKeyFile == "", "bucket.secret_key_file", "unset when bucket.secret_key is set", b.SecretKeyFile},
		{c.Cache.Size == 0 || c.Cache.Size >= 64<<20, "cache.size", "0 or at least 64MiB", c.Cache.Size},
		{c.Cache.Prefetch >= 0, "cache.prefetch", "0s or more", c.Cache.Prefetch},
	}
}

func (b BucketConfig) validate() error {
	if b.Directory() {
		return nil
	}
	if b.SecretKeyFile != "" {
		b.SecretKey = "in the file"
	}
	o, err := b.store()
	if err != nil {
		return err
	}
	if err := o.Validate(); err != nil {
		return fmt.Errorf("bucket: %w", err)
	}
	return nil
}

// mostReplicas is more than any disk needs: each write waits for more than half of them.
const mostReplicas = 7

func (c Config) validateCluster() error {
	k := c.Cluster
	if k.Replicas < 1 || k.Replicas > mostReplicas {
		return fmt.Errorf("cluster.replicas is %d, but must be between 1 and %d", k.Replicas, mostReplicas)
	}
	if err := c.validateQueryPool(); err != nil {
		return err
	}
	if err := k.validateShard(); err != nil || k.Replicas == 1 {
		return err
	}
	switch {
	case c.Catalog.Embedded() || c.Bucket.URL == "":
		return errors.New("cluster.replicas greater than 1 requires a shared catalog and bucket: set catalog.url and bucket.url")
	case (k.CertFile == "") != (k.KeyFile == "") || (k.CertFile == "") != (k.CAFile == ""):
		return errors.New("cluster.cert_file, key_file and ca_file must be set together")
	}
	if _, _, err := net.SplitHostPort(k.Listen); err != nil {
		return fmt.Errorf("cluster.listen must have the form host:port: %w", err)
	}
	host, port, err := net.SplitHostPort(k.Address())
	if err != nil || everywhere(host) || port == "0" {
		return fmt.Errorf("cluster.advertise is %q, but must be a host:port that other nodes can connect to", k.Address())
	}
	return nil
}

// Address is what other nodes are told.
func (k ClusterConfig) Address() string {
	if host, port, err := net.SplitHostPort(k.Advertise); err == nil {
		return net.JoinHostPort(host, port) // A template can put any IP address in brackets.
	}
	if k.Advertise != "" {
		return k.Advertise
	}
	host, port, err := net.SplitHostPort(k.Listen)
	if err != nil || !everywhere(host) {
		return k.Listen
	}
	name, err := os.Hostname()
	if err != nil {
		return k.Listen
	}
	return net.JoinHostPort(name, port)
}

// everywhere reports whether a host to listen on means all addresses of the machine.
func everywhere(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}
