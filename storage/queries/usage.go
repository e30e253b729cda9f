package queries

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// The sums are kept in slots of time, each within these bounds.
const (
	slotLength = 5 * time.Minute
	slots      = 12
	mostTexts  = 1000
	mostBytes  = 512 << 10 // Of texts.
	maxText    = 4 << 10   // Longer texts are cut; those with the same beginning count as one.
)

// Window is the longest time that Top looks back.
const Window = slots * slotLength

// Order is what Top sorts by.
type Order string

// The orders.
const (
	byCount   Order = "count"
	bySeconds Order = "seconds"
	byLongest Order = "longest"
	bySamples Order = "samples"
	byMemory  Order = "memory"
)

// Sum is what the queries of one text took. Those of a range query with another length
// or step are queries of their own. The sum of a source has no kind or text.
type Sum struct {
	tenants series.TenantSet
	Tenant  string `json:"tenant,omitempty"` // Set if it differs from the tenant of the request.

	Source Source `json:"source"` // Of the latest query.

	Kind  Kind   `json:"kind,omitempty"`
	Query string `json:"query,omitempty"`
	// Range and Step are those of range queries, in seconds.
	Range float64 `json:"range_seconds,omitempty"`
	Step  float64 `json:"step_seconds,omitempty"`

	Count   int64   `json:"count"`
	Failed  int64   `json:"failed"`
	Seconds float64 `json:"seconds"`
	Longest float64 `json:"longest_seconds"`
	Samples int64   `json:"samples"`       // Read by PromQL.
	Rows    int64   `json:"rows"`          // Returned by SQL.
	Memory  int64   `json:"memory_bytes"`  // The most that one had reserved.
	Last    float64 `json:"last_finished"` // In seconds since 1970.
}

func (s *Sum) add(o *Sum) {
	if o.Last >= s.Last {
		s.Source, s.Last = o.Source, o.Last
	}
	s.Count += o.Count
	s.Failed += o.Failed
	s.Seconds += o.Seconds
	s.Longest = max(s.Longest, o.Longest)
	s.Samples += o.Samples
	s.Rows += o.Rows
	s.Memory = max(s.Memory, o.Memory)
}

// by returns the figure that is sorted by.
func (s *Sum) by(o Order) float64 {
	switch o {
	case byCount:
		return float64(s.Count)
	case byLongest:
		return s.Longest
	case bySamples:
		return float64(s.Samples)
	case byMemory:
		return float64(s.Memory)
	}
	return s.Seconds
}

// sums are guarded by the Tracker's lock.
type sums struct{ slots []*slot } // Oldest first.

// slot is the queries that ended in one part of the window.
type slot struct {
	begins time.Time
	sums   map[sumKey]*Sum
	bytes  int
	pruned prunedTenants // Their cheapest ones are missing.
}

type sumKey struct {
	tenants     string
	kind        Kind
	text        string
	width, step int64
	owner       Source // Replaces kind, text, width and step in sums by source.
}

// add counts what a query took that has ended.
func (s *sums) add(now time.Time, q *Query, took *Sum) {
	key := sumKey{tenants: q.Tenants.String(), kind: q.Kind, text: TruncateText(q.Text)}
	if q.Step > 0 {
		key.width, key.step = q.To-q.From, q.Step
	}
	s.at(now).add(key, q.Tenants, took)
}

// TruncateText returns the part of a query's text that is retained after the query has ended. The result does
// not reference the rest of the text.
func TruncateText(text string) string {
	if len(text) <= maxText {
		return text
	}
	n := maxText
	for n > 0 && !utf8.RuneStart(text[n]) {
		n--
	}
	return strings.Clone(text[:n])
}

// at is the slot of now; those that are too old are dropped.
func (s *sums) at(now time.Time) *slot {
	begins := now.Truncate(slotLength)
	if n := len(s.slots); n > 0 && !begins.After(s.slots[n-1].begins) {
		return s.slots[n-1]
	}
	s.slots = slices.DeleteFunc(s.slots, func(old *slot) bool { return now.Sub(old.begins) > Window })
	s.slots = append(s.slots, &slot{begins: begins, sums: map[sumKey]*Sum{}})
	return s.slots[len(s.slots)-1]
}

func (s *slot) add(key sumKey, tenants series.TenantSet, one *Sum) {
	sum := s.sums[key]
	if sum == nil {
		key.text = string(append([]byte(nil), key.text...)) // Not the rest of a long text.
		sum = &Sum{tenants: tenants, Kind: key.kind, Query: key.text, Range: seconds(key.width), Step: seconds(key.step)}
		s.sums[key] = sum
		s.bytes += len(key.text) + len(key.tenants)
	}
	sum.add(one)
	if len(s.sums) > mostTexts || s.bytes > mostBytes {
		s.prune()
	}
}

// prune frees half of the slot. Each tenant keeps the queries that took the most time.
func (s *slot) prune() {
	keys := slices.SortedFunc(maps.Keys(s.sums), func(a, b sumKey) int { return cmp.Compare(s.sums[b].Seconds, s.sums[a].Seconds) })
	describe := func(k sumKey) (string, int) {
		return k.tenants, max(len(k.text)+len(k.tenants), mostBytes/mostTexts)
	}
	for _, k := range evictFairly(keys, mostBytes/2, describe) {
		s.pruned.add(s.sums[k].tenants...)
		s.bytes -= len(k.text) + len(k.tenants)
		delete(s.sums, k)
	}
}

func seconds(ms int64) float64 { return float64(ms) / 1000 }

// Top is the answer of Tracker.Top.
type Top struct {
	// Since is when the slots of time begin that the sums are of, in seconds.
	Since int64 `json:"since"`
	// Pruned says that there were more texts than are kept: some that took little time
	// are missing or counted too low.
	Pruned  bool   `json:"pruned"`
	Queries []*Sum `json:"queries"`
}

// top is Tracker.Top.
func (s *sums) top(v Viewer, by Order, window time.Duration, n int, mergePanels bool) Top {
	now := time.Now()
	top, all := Top{Since: now.Unix(), Queries: []*Sum{}}, map[sumKey]*Sum{}
	for _, slot := range s.slots {
		if now.Sub(slot.begins) >= window+slotLength {
			continue
		}
		top.Since = min(top.Since, slot.begins.Unix())
		top.Pruned = top.Pruned || slot.pruned.affects(v)
		for k, one := range slot.sums {
			if !v.sees(one.tenants) {
				continue
			}
			if mergePanels {
				k.owner.Panel = ""
			}
			if all[k] == nil {
				all[k] = &Sum{Tenant: v.label(one.tenants), Kind: one.Kind, Query: one.Query, Range: one.Range, Step: one.Step}
				top.Queries = append(top.Queries, all[k])
			}
			all[k].add(one)
			if mergePanels {
				all[k].Source.Panel = ""
			}
		}
	}
	top.keepGreatest(by, n)
	return top
}

// Bounds of what is kept, of all tenants. Beyond them, the tenants with the most entries
// lose those that were asked for longest ago.
const (
	mostNames    = 50_000
	mostPatterns = 100 // Each is compared with each name.
	longestKey   = 200
)

// Names records which metrics were asked for since it was made, by name or by a regular expression.
// notCounted lists what it cannot see.
//
// Concurrency: all methods may be called from any goroutine.
type Names struct {
	Meter *usage.Meter // Is told of all questions. It is set before the first one; nil: nobody is.

	since time.Time

	mu       sync.Mutex // Guards what follows.
	names    map[nameKey]*use
	patterns map[nameKey]*use
	pruned   prunedTenants
}

type nameKey struct {
	tenant series.Tenant
	name   string // Or pattern. See keyOf.
}

// keyOf replaces a long name with its hash, so that the size of a key is bounded.
func keyOf(tenant series.Tenant, name string) nameKey {
	if len(name) > longestKey {
		sum := sha256.Sum256([]byte(name))
		name = string(sum[:])
	}
	return nameKey{tenant, name}
}

// use is how often something was asked for, and when last.
type use struct {
	reads   int64
	last    time.Time
	pattern *labels.Matcher // nil: a name.
}

// NewNames makes a Names that has seen nothing.
func NewNames() *Names {
	return &Names{since: time.Now(), names: map[nameKey]*use{}, patterns: map[nameKey]*use{}}
}

// Asked records a question for the series that match.
func (n *Names) Asked(tenant series.Tenant, matchers []*labels.Matcher) {
	if slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return m.Name == ignoreUsageLabel }) {
		return
	}
	for _, m := range matchers {
		switch {
		case m.Name != labels.MetricName:
		case m.Type == labels.MatchEqual && m.Value != "":
			n.AskedFor(tenant, m.Value)
		case m.Type == labels.MatchRegexp && len(m.SetMatches()) > 0:
			n.AskedFor(tenant, m.SetMatches()...)
		case m.Type == labels.MatchRegexp && !selectsEveryName(m.Value):
			n.add(n.patterns, mostPatterns, nameKey{tenant, m.Value}, m)
		}
	}
}

// ignoreUsageLabel marks the selectors of tools that browse metrics, such as Grafana's Metrics Drilldown and our Explore view.
const ignoreUsageLabel = "__ignore_usage__"

// selectsEveryName recognises .* and .+, and the forms that Grafana's variables and SQL's LIKE give them.
func selectsEveryName(pattern string) bool {
	pattern = strings.Trim(pattern, "^$()")
	rest := strings.ReplaceAll(pattern, ".*", "")
	return rest == "" || rest == ".+"
}

// read is Asked, except for the cardinality API: looking at what an unused metric costs must not make it a used one.
func (n *Names) read(ctx context.Context, tenant series.Tenant, matchers []*labels.Matcher) {
	if r := Of(ctx); r == nil || r.Kind != Cardinality {
		n.Asked(tenant, matchers)
	}
}

// AskedFor records a question for these metrics.
func (n *Names) AskedFor(tenant series.Tenant, names ...string) {
	for _, name := range names {
		n.add(n.names, mostNames, nameKey{tenant, name}, nil)
	}
}

func (n *Names) add(to map[nameKey]*use, most int, key nameKey, pattern *labels.Matcher) {
	n.Meter.RecordMetricRead(key.tenant, key.name, pattern != nil)
	n.mu.Lock()
	defer n.mu.Unlock()
	if pattern != nil && len(key.name) > maxText {
		n.pruned.add(key.tenant)
		return
	}
	key = keyOf(key.tenant, key.name)
	u := to[key]
	if u == nil {
		if len(to) >= most {
			n.prune(to)
		}
		key = nameKey{series.Tenant(strings.Clone(string(key.tenant))), strings.Clone(key.name)}
		u = &use{pattern: pattern}
		to[key] = u
	}
	u.reads++
	u.last = time.Now()
}

func (n *Names) prune(from map[nameKey]*use) {
	keys := slices.SortedFunc(maps.Keys(from), func(a, b nameKey) int { return from[b].last.Compare(from[a].last) })
	for _, k := range evictFairly(keys, len(keys)/2, func(k nameKey) (series.Tenant, int) { return k.tenant, 1 }) {
		n.pruned.add(k.tenant)
		delete(from, k)
	}
}

// Forget drops what a deleted tenant has queried.
func (n *Names) Forget(tenant series.Tenant) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ofTenant := func(k nameKey, _ *use) bool { return k.tenant == tenant }
	maps.DeleteFunc(n.names, ofTenant)
	maps.DeleteFunc(n.patterns, ofTenant)
	delete(n.pruned.tenants, tenant)
}

// Usage is how often one metric was read.
type Usage struct {
	Metric string `json:"metric"`
	Reads  int64  `json:"reads"`
	// Last is when it was last read, in seconds; 0 is never.
	Last int64 `json:"last_read"`

	// The cost is known only in a report over days.
	Series  int64 `json:"series,omitempty"`  // Of today or yesterday, whichever has more.
	Samples int64 `json:"samples,omitempty"` // Of all days of the report.
	Bytes   int64 `json:"bytes,omitempty"`   // The estimated size of those samples in files.
}

// Usage returns how often each of these metrics was read, the least read first. If
// pruned is true, reads of long ago may have been forgotten.
func (n *Names) Usage(tenant series.Tenant, metrics []string) (list []Usage, pruned bool) {
	list = make([]Usage, len(metrics))
	patterns, pruned := n.named(tenant, metrics, list)
	for i := range list {
		for _, p := range patterns { // Without the lock, which every query takes.
			if p.pattern.Matches(list[i].Metric) {
				list[i].add(&p)
			}
		}
	}
	sortUsage(list)
	return list, pruned
}

func sortUsage(list []Usage) {
	slices.SortStableFunc(list, func(a, b Usage) int {
		return cmp.Or(cmp.Compare(a.Reads, b.Reads), cmp.Compare(a.Metric, b.Metric))
	})
}

// named fills list with what was asked for by name, and returns the patterns.
func (n *Names) named(tenant series.Tenant, metrics []string, list []Usage) (patterns []use, pruned bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, name := range metrics {
		list[i].Metric = name
		if u := n.names[keyOf(tenant, name)]; u != nil {
			list[i].add(u)
		}
	}
	for k, u := range n.patterns {
		if k.tenant == tenant {
			patterns = append(patterns, *u)
		}
	}
	return patterns, n.pruned.affects(ViewerOf(tenant))
}

func (u *Usage) add(o *use) {
	u.Reads += o.reads
	u.Last = max(u.Last, o.last.Unix())
}

// Source returns one that answers as s does and records what it is asked for.
func (n *Names) Source(s series.Source) series.Source { return &source{s, n} }

// Aggregates is Source for aggregates.
func (n *Names) Aggregates(s aggregate.Source) aggregate.Source { return &aggregates{s, n} }

type source struct {
	series.Source
	names *Names
}

func (s *source) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	s.names.read(ctx, t, q.Matchers)
	return s.Source.Select(ctx, t, q)
}

func (s *source) LabelValues(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error) {
	if name != labels.MetricName { // A metric picker searches for names as the user types.
		s.names.read(ctx, t, q.Matchers)
	}
	return s.Source.LabelValues(ctx, t, name, q)
}

func (s *source) LabelNames(ctx context.Context, t series.Tenant, q series.Query) ([]string, error) {
	s.names.read(ctx, t, q.Matchers)
	return s.Source.LabelNames(ctx, t, q)
}

// Exemplars is Source for exemplars.
func (n *Names) Exemplars(s series.ExemplarSource) series.ExemplarSource { return &exemplars{s, n} }

type exemplars struct {
	series.ExemplarSource
	names *Names
}

func (e *exemplars) SelectExemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*labels.Matcher) ([]series.ExemplarSeries, error) {
	for _, matchers := range sets {
		e.names.Asked(t, matchers)
	}
	return e.ExemplarSource.SelectExemplars(ctx, t, minT, maxT, sets...)
}

type aggregates struct {
	aggregate.Source
	names *Names
}

func (a *aggregates) SelectAggregates(ctx context.Context, t series.Tenant, q aggregate.Query) (aggregate.Set, error) {
	a.names.read(ctx, t, q.Matchers)
	return a.Source.SelectAggregates(ctx, t, q)
}
