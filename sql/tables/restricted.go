package tables

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/limits"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file gives a statement with a label filter the tables and columns of the series that it may read. For its rows, see package scan.

// storeFor returns the store as an admitted statement sees it.
func (n *Node) storeFor(ctx context.Context) tableStore {
	store, f := n.opts.Store, limits.FilterOf(ctx)
	if !f.Restricts() {
		return wholeStore{store, ctx}
	}
	return &restrictedStore{
		Source: restrict.Source{Filter: func(context.Context) restrict.Filter { return f }, Series: store, Exemplars: store, Metadatas: store},
		ctx:    ctx, store: store, filter: f.String(), cache: &n.visible,
	}
}

// wholeStore is the tableStore of a statement without a filter.
type wholeStore struct {
	Store
	ctx context.Context
}

func (s wholeStore) Tables(t series.Tenant) ([]manifest.Table, error) {
	return s.Store.Tables(s.ctx, t)
}

func (s wholeStore) Table(t series.Tenant, metric string) (manifest.Table, bool, error) {
	return s.Store.Table(s.ctx, t, metric)
}

func (s wholeStore) SamplesColumns(t series.Tenant) ([]manifest.Table, error) { return s.Tables(t) }

// restrictedStore is the tableStore of one statement with a filter.
type restrictedStore struct {
	restrict.Source
	ctx    context.Context
	store  Store
	filter string
	cache  *visibleCache
}

func (s *restrictedStore) Snapshot() *manifest.Snapshot { return s.store.Snapshot() }

func (s *restrictedStore) Table(t series.Tenant, metric string) (manifest.Table, bool, error) {
	table, ok, err := s.store.Table(s.ctx, t, metric)
	if ok && err == nil {
		ok, err = s.lookup(t).narrow(&table)
	}
	if !ok || err != nil {
		return manifest.Table{}, false, err
	}
	return table, true, nil
}

func (s *restrictedStore) Tables(t series.Tenant) ([]manifest.Table, error) {
	l := s.lookup(t)
	tables, err := l.metrics()
	if err != nil {
		return nil, err
	}
	visible := tables[:0]
	for _, table := range tables {
		if ok, err := l.narrow(&table); err != nil {
			return nil, err
		} else if ok {
			visible = append(visible, table)
		}
	}
	return visible, nil
}

func (s *restrictedStore) SamplesColumns(t series.Tenant) ([]manifest.Table, error) {
	l := s.lookup(t)
	tables, err := l.metrics()
	if err != nil {
		return nil, err
	}
	var all manifest.Table
	for i := range tables {
		all = all.Union(&tables[i])
	}
	all.Metric = ""
	_, err = l.narrow(&all)
	return []manifest.Table{all}, err
}

// schemaLookup is one call of a restrictedStore.
type schemaLookup struct {
	*restrictedStore
	tenant  series.Tenant
	version func() (series.Version, error)
}

func (s *restrictedStore) lookup(t series.Tenant) schemaLookup {
	return schemaLookup{s, t, sync.OnceValues(func() (series.Version, error) { return s.store.VersionOf(s.ctx, t) })}
}

// metrics returns the tables that have a visible series, still with all of their labels.
func (l schemaLookup) metrics() ([]manifest.Table, error) {
	tables, err := l.store.Tables(l.ctx, l.tenant)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(tables))
	for i := range tables {
		names[i] = tables[i].Metric
	}
	visible, err := l.visible(visibleKey{metricNames: true}, names)
	return slices.DeleteFunc(tables, func(t manifest.Table) bool { return visible.lacks(t.Metric) }), err
}

// narrow removes the labels that no visible series of a table has, and reports whether there is such a series.
func (l schemaLookup) narrow(t *manifest.Table) (bool, error) {
	visible, err := l.visible(visibleKey{metric: t.Metric}, append(slices.Clip(t.Labels), labels.MetricName))
	t.Labels = slices.DeleteFunc(slices.Clone(t.Labels), visible.lacks)
	return len(visible.names) > 0, err
}

// visible finds out which of the candidates occur in visible series. It searches only while a candidate is missing: first
// recent data, then the history. Once it has searched everything, later calls search only the times that have changed.
func (l schemaLookup) visible(key visibleKey, candidates []string) (visibleNames, error) {
	key.tenant, key.filter = l.tenant, l.filter
	known := l.cache.get(key)
	if !slices.ContainsFunc(candidates, known.lacks) {
		return known, nil
	}
	version, err := l.version()
	if err != nil {
		return visibleNames{}, err
	}
	q := series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64, NoSamples: true}
	if key.metric != "" {
		q.Matchers = []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, key.metric)}
	}
	ranges := restrict.RecentFirst()
	if known.complete {
		_, changed, err := l.store.ChangedSince(l.ctx, l.tenant, known.version, q)
		if err != nil {
			return visibleNames{}, err
		}
		ranges = changed[0]
	}
	if n := len(ranges); n > 2 { // Every scrape can be a range of its own.
		ranges = []series.TimeRange{ranges[0], {MinT: ranges[1].MinT, MaxT: ranges[n-1].MaxT}}
	}
	for _, r := range ranges {
		if !slices.ContainsFunc(candidates, known.lacks) {
			l.cache.put(key, known) // Its version does not advance, because r was not searched.
			return known, nil
		}
		var found []string
		if q.MinT, q.MaxT = r.MinT, r.MaxT; key.metricNames {
			found, err = l.LabelValues(l.ctx, l.tenant, labels.MetricName, q)
		} else {
			found, err = l.LabelNames(l.ctx, l.tenant, q)
		}
		if err != nil {
			return visibleNames{}, err
		}
		known.add(found)
	}
	known.version, known.complete = version, true
	l.cache.put(key, known)
	return known, nil
}

// visibleKey identifies the metric names, or the label names of one or all metrics, that a filter reveals.
type visibleKey struct {
	tenant         series.Tenant
	filter, metric string
	metricNames    bool
}

// visibleNames are the names that were found up to a version. Like the columns of a table, they outlive their series.
type visibleNames struct {
	names    []string // Sorted, and shared between copies.
	bytes    int
	version  series.Version
	complete bool // All data up to version has been searched.
}

func (v *visibleNames) lacks(name string) bool {
	_, found := slices.BinarySearch(v.names, name)
	return !found
}

func (v *visibleNames) add(found []string) {
	names := slices.Clone(v.names)
	for _, name := range found {
		if v.lacks(name) {
			names, v.bytes = append(names, strings.Clone(name)), v.bytes+len(name)+visibleNameBytes
		}
	}
	slices.Sort(names)
	v.names = names
}

// The size of a visibleCache, and the overhead of an entry and of a name.
const maxVisibleBytes, visibleEntryBytes, visibleNameBytes = 16 << 20, 200, 24

// visibleCache is safe for concurrent use. It evicts arbitrary entries when it is full.
type visibleCache struct {
	mu      sync.Mutex
	entries map[visibleKey]visibleNames
	bytes   int
}

func entryBytes(key visibleKey, v visibleNames) int {
	return visibleEntryBytes + len(key.filter) + len(key.metric) + len(v.version.Others) + v.bytes
}

func (c *visibleCache) get(key visibleKey) visibleNames {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[key]
}

func (c *visibleCache) put(key visibleKey, v visibleNames) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[visibleKey]visibleNames{}
	}
	c.remove(key)
	c.entries[key], c.bytes = v, c.bytes+entryBytes(key, v)
	for victim := range c.entries {
		if c.bytes <= maxVisibleBytes {
			break
		}
		c.remove(victim)
	}
}

// remove requires c.mu.
func (c *visibleCache) remove(key visibleKey) {
	if v, ok := c.entries[key]; ok {
		c.bytes -= entryBytes(key, v)
		delete(c.entries, key)
	}
}

func (c *visibleCache) forget(t series.Tenant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.entries {
		if key.tenant == t {
			c.remove(key)
		}
	}
}
