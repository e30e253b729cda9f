package rules

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/config"
	"golang.org/x/sync/semaphore"

	"herringbone/internal/work"
	"herringbone/rules/notify"
	"herringbone/rules/runner"
	"herringbone/rules/senders"
	"herringbone/rules/spec"
	"herringbone/storage/aggregate"
	"herringbone/storage/catalog"
	"herringbone/storage/limits"
	"herringbone/storage/reason"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Catalog is the part of catalog.Catalog that holds rules.
type Catalog interface {
	RuleGroups(context.Context, catalog.RuleGroupsVersion) ([]catalog.RuleGroup, catalog.RuleGroupsVersion, error)
	ChangeRuleGroups(context.Context, series.Tenant, func([]catalog.RuleGroup) ([]catalog.RuleGroup, error)) error
	RuleCheckpoints(context.Context, []string) (map[string]catalog.RuleCheckpoint, error)
	SaveRuleCheckpoints(context.Context, []catalog.RuleCheckpoint) error
	ExpireRuleCheckpoints(context.Context) error
	RuleSlots(context.Context) (map[string]int64, error)
	DeleteRules(context.Context, series.Tenant) error
	Receipts(ctx context.Context, t series.Tenant, limit int) ([]catalog.Tombstone, error) // Delete requests, newest first.
	DeleteMayBeRunning(context.Context, series.Tenant) (bool, error)
	Descriptions(ctx context.Context, prefix string, ago time.Duration) ([]catalog.Description, error)
	Report(ctx context.Context, name, node, text string, term time.Duration) error
}

// Options connect a Manager to the rest of the node.
type Options struct {
	Catalog Catalog
	Engine  func() runner.QueryFunc // Returns the current query engine, which a reload can replace.
	// RestrictedEngine is like Engine, for a caller who may read only some series.
	RestrictedEngine func(restrict.Filter) runner.QueryFunc
	Explain          func() reason.Func // If it is nil, rules are not checked, and ReplayHandler must not be used.
	Sink             series.Sink        // If nil, the node serves the API but evaluates nothing.
	// RepairSink stores results that replace earlier ones. It must not forward them, because most destinations reject a
	// second value for a timestamp. It is required if Sink is set.
	RepairSink series.Sink
	RecordSink series.Sink // Stores series.RuleResultMetric. If it is nil, evaluations leave no record.
	// Retained returns the age up to which all samples of a tenant are certain to remain as raw samples, or 0 for any age.
	Retained func(series.Tenant) time.Duration
	Node     string // The name under which the node publishes its report.
	Cluster  bool   // The node has peers, with which it keeps evaluating during a database outage.
	Zone     string // Nodes of one zone may fail together.
	Peers    Peers  // Required in a cluster.
	// CatalogOutage returns an error while the catalog database is known to be unavailable. It does no I/O.
	CatalogOutage func() error
	// Available returns an error if the node cannot query or cannot write. It may block beyond its deadline.
	Available func(context.Context) error
	Limits    func(series.Tenant) *limits.Limits
	// Deletions does no I/O. It may be out of date until ConfirmDeletions has returned nil.
	Deletions        func() series.Deletions
	ConfirmDeletions func(context.Context) error
	// MultiTenant reports whether notifications need a label that identifies the tenant.
	MultiTenant    func() bool
	MaxConcurrency int // The number of rules that are evaluated at the same time. Catch-up and repair get another quarter.
	Registerer     prometheus.Registerer
	Logger         *slog.Logger
	// Aggregates lets a backfill check that its output will be visible. It may be nil.
	Aggregates aggregate.Source
}

// Manager knows all rule groups, and evaluates those that are assigned to this node. It is safe for concurrent use.
type Manager struct {
	opts        Options
	env         *runner.Env
	settings    atomic.Pointer[spec.Settings]
	view        atomic.Pointer[view]
	parsed      sync.Map // A cache, from catalog.RuleGroup to *Group, for rows that are newer than view. refresh clears it.
	metrics     *metrics
	notifier    *notify.Notifier
	checkpoints *checkpoints
	parsing     *work.FairSemaphore[series.Tenant] // See Manager.parse.
	replaying   *work.FairSemaphore[series.Tenant] // One request per tenant.
	senders     *senders.Tracker
	deleteTimes deleteTimes
	reports     reportTable
	exchanged   atomic.Pointer[peers]     // At the last successful exchange through the catalog, or nil.
	reported    time.Time                 // Belongs to exchange.
	evaluating  atomic.Bool               // The node is available.
	fencedAt    atomic.Pointer[time.Time] // nil unless the node is fenced. See checkFence.
	pausedAt    atomic.Pointer[time.Time] // When it stopped evaluating, or nil. See handoverOverdue.
	slotsStale  atomic.Bool               // The catalog lacks the latest slot of a group.

	checking   *semaphore.Weighted // Held while Options.Available runs.
	refreshing *semaphore.Weighted // Held while view is replaced.
	assigning  sync.Mutex          // Held while runners are started and stopped.
	reporting  *semaphore.Weighted // Held while a report is published, so that an older one cannot overwrite a claim.

	mu         sync.Mutex
	runners    map[string]*runner.Runner  // By group ID. Changed only with assigning held too.
	suspended  map[string]suspendedRunner // Stopped, but not known to be taken over. Their alerts are still renewed.
	claimed    []string                   // The groups that are starting or running, or whose last checkpoint is still being saved.
	savedSlots map[string]time.Time       // By group ID: the checkpoint in the catalog, or when the group was first seen.
	peerSlots  map[string]time.Time       // By group ID: the last slot that is known without the catalog.
	copies     map[string]*stateCopy      // By group ID.
}

// view is the set of groups at one time. It is immutable.
type view struct {
	settings  *spec.Settings
	version   catalog.RuleGroupsVersion
	stored    map[catalog.RuleGroup]*spec.Group // nil for a group that this version cannot parse.
	complete  bool                              // The stored groups have been read at least once.
	deletions series.Deletions
	storedAt  series.Deletions // When stored was last confirmed.
	groups    []*spec.Group    // Sorted by namespace. Groups in files keep their order.
	byID      map[string]*spec.Group
	graph     *runner.Graph
	remote    sync.Map // A cache, from group ID to *remoteProgress.
}

// New returns a Manager that does nothing until Run is called.
func New(o Options, s spec.Settings) (*Manager, error) {
	m := &Manager{
		opts: o, runners: map[string]*runner.Runner{}, suspended: map[string]suspendedRunner{}, notifier: notify.New(o.Registerer, o.Logger),
		parsing: work.NewFairSemaphore(maxParsing, func(series.Tenant) int64 { return 1 }), senders: senders.New(o.Logger),
		replaying: work.NewFairSemaphore(work.Unbounded, func(series.Tenant) int64 { return 1 }),
		checking:  semaphore.NewWeighted(1), refreshing: semaphore.NewWeighted(1), reporting: semaphore.NewWeighted(1),
		reports: reportTable{direct: map[string]directReport{}}, copies: map[string]*stateCopy{}, peerSlots: map[string]time.Time{},
		deleteTimes: deleteTimes{catalog: o.Catalog, latest: map[series.Tenant]observedDelete{}},
	}
	m.checkpoints = &checkpoints{catalog: o.Catalog, checkTenant: m.checkTenant, saving: semaphore.NewWeighted(1), unsaved: map[string]*unsavedCheckpoint{}}
	m.view.Store(&view{})
	m.metrics = newMetrics(m)
	m.env = &runner.Env{
		Engine: o.Engine, Sink: o.Sink, RepairSink: o.RepairSink, Retained: o.Retained, Limits: o.Limits,
		MultiTenant: o.MultiTenant, Aggregates: o.Aggregates, Logger: o.Logger,
		LiveCapacity: runner.NewCapacity(o.MaxConcurrency), BackgroundCapacity: runner.NewCapacity(o.MaxConcurrency / 4),
		Memory: runner.NewStateMemory(runner.MaxStateBytes), Senders: m.senders, SenderFor: m.notifier.Sender, Metrics: m.metrics.runners,
		RestrictedEngine: o.RestrictedEngine, Explain: o.Explain, Recorder: runner.NewRecorder(o.RecordSink, host{m}),
	}
	return m, m.Configure(s)
}

// Configure applies new settings. Rules that keep their name and labels keep their state.
func (m *Manager) Configure(s spec.Settings) error {
	sets := map[string]config.AlertingConfig{"": s.Alerting}
	maps.Copy(sets, s.NamedAlerting)
	if err := m.notifier.Configure(sets, s.ExternalLabels); err != nil {
		return err
	}
	m.settings.Store(&s)
	return nil
}

// HasAlertmanager reports whether a named set of Alertmanagers is configured.
func (m *Manager) HasAlertmanager(name string) bool { return m.notifier.Has(name) }

// Observe notes the samples that a write has stored. It does not retain the batch.
func (m *Manager) Observe(t series.Tenant, b *series.Batch) {
	// A replica that has started without the database does not know which tenants have rules. Unless it reports them all, those
	// that write to it would seem silent to its peers.
	if m.opts.Cluster && !m.view.Load().complete {
		m.senders.Add(t)
	}
	m.senders.Observe(t, b, m.settings.Load(), reportTerm)
}

// SetFiles replaces only Settings.Files, and reports whether any group has changed. It must not run concurrently with Configure.
func (m *Manager) SetFiles(groups []*spec.Group) (changed bool) {
	s := *m.settings.Load()
	if slices.EqualFunc(s.Files, groups, func(a, b *spec.Group) bool { return a.ID == b.ID && a.Definition() == b.Definition() }) {
		return false
	}
	s.Files = groups
	m.settings.Store(&s)
	return true
}

// refresh updates the view. If the catalog cannot be read, the view has the stored groups that were known before.
func (m *Manager) refresh(ctx context.Context) (*view, error) {
	if err := m.refreshing.Acquire(ctx, 1); err != nil {
		return m.view.Load(), err
	}
	defer m.refreshing.Release(1)
	defer m.parsed.Clear()
	old := m.view.Load()
	// A tenant's groups are deleted before its deletion finishes, so the deletions have to be read first.
	v := &view{settings: m.settings.Load(), deletions: m.opts.Deletions(), version: old.version, stored: old.stored, storedAt: old.storedAt}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	rows, version, err := m.opts.Catalog.RuleGroups(ctx, old.version)
	v.complete = old.complete || err == nil
	if err == nil {
		v.storedAt = v.deletions
	}
	switch {
	case err == nil && version != old.version:
		v.version, v.stored = version, m.parseStored(rows, old.stored)
	case v.settings == old.settings && v.complete == old.complete && maps.Equal(v.deletions, old.deletions) && maps.Equal(v.storedAt, old.storedAt):
		return old, err
	}
	stored := slices.DeleteFunc(slices.Collect(maps.Values(v.stored)), func(g *spec.Group) bool { return g == nil || v.storedAt[g.Tenant] != v.deletions[g.Tenant] })
	slices.SortFunc(stored, func(a, b *spec.Group) int { return cmp.Compare(a.Name, b.Name) })
	v.groups = ofCurrentTenants(slices.Concat(v.settings.Files, stored), v.deletions)
	slices.SortStableFunc(v.groups, func(a, b *spec.Group) int { return cmp.Compare(a.Namespace, b.Namespace) })
	v.graph = runner.NewGraph(v.groups, v.settings)
	v.byID = make(map[string]*spec.Group, len(v.groups))
	for _, g := range v.groups {
		v.byID[g.ID] = g
	}
	for t, id := range v.deletions {
		if id != old.deletions[t] {
			m.senders.Forget(t)
		}
	}
	m.senders.Track(v.groups)
	m.view.Store(v)
	m.dropUnusedCopies(m.peers()) // A group that is created again starts from scratch.
	return v, err
}

func (m *Manager) parseStored(rows []catalog.RuleGroup, known map[catalog.RuleGroup]*spec.Group) map[catalog.RuleGroup]*spec.Group {
	parsed := make(map[catalog.RuleGroup]*spec.Group, len(rows))
	for _, row := range rows {
		g, found := known[row]
		if !found {
			g = m.parseRow(row)
		}
		parsed[row] = g
	}
	return parsed
}

// parseRow returns nil for a group that this version cannot parse.
func (m *Manager) parseRow(row catalog.RuleGroup) *spec.Group {
	if g, found := m.parsed.Load(row); found {
		return g.(*spec.Group)
	}
	g, err := spec.ParseGroup([]byte(row.Definition), row.Tenant, row.Namespace, spec.LenientParser{Parser: spec.StoredParser})
	if err != nil {
		m.opts.Logger.Error("ignoring a stored rule group that this version cannot parse", "tenant", row.Tenant, "file", row.Namespace, "group", row.Name, "err", err)
	}
	m.parsed.Store(row, g)
	return g
}

// groupsOf returns the current groups of one or more tenants.
func (m *Manager) groupsOf(ctx context.Context, tenants ...series.Tenant) ([]*spec.Group, error) {
	if err := m.opts.CatalogOutage(); err != nil {
		return nil, err
	}
	v, err := m.refresh(ctx)
	return v.groupsOf(tenants), err
}

// evaluatedGroupsOf is like groupsOf, but during a database outage it returns the groups that remain in effect.
func (m *Manager) evaluatedGroupsOf(ctx context.Context, tenants []series.Tenant) ([]*spec.Group, error) {
	v, err := m.view.Load(), m.opts.CatalogOutage()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
		defer cancel()
		v, err = m.refresh(ctx)
	}
	if v.complete && runner.Temporary(err) {
		err = nil
	}
	return slices.DeleteFunc(v.groupsOf(tenants), m.deleted), err
}

func (v *view) groupsOf(tenants []series.Tenant) (groups []*spec.Group) {
	for _, g := range v.groups {
		if slices.Contains(tenants, g.Tenant) {
			groups = append(groups, g)
		}
	}
	return groups
}

// Tenants returns the tenants that have stored rule groups.
func (m *Manager) Tenants() (list []series.Tenant) {
	for row := range m.view.Load().stored {
		list = append(list, row.Tenant)
	}
	slices.Sort(list)
	return slices.Compact(list)
}
