package head

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Generation is the memory between two flushes: what each tenant wrote. Its
// samples are freed together. The labels are the registry's: a generation holds on
// to the series that it has samples of until it is retired and no View shows it.
type Generation struct {
	// Number is that of the generation on all nodes that have it; 0 if only this one has. It
	// is set before anybody reads.
	Number uint64

	arena arena
	known *Registry
	bytes atomic.Int64 // An estimate of the memory held.

	mu      sync.RWMutex // Guards what follows.
	tenants map[series.Tenant]*Tenant
	views   int
	retired time.Time // Zero: it is not.
}

// NewGeneration returns an empty generation of series that r knows.
func NewGeneration(r *Registry) *Generation {
	return &Generation{known: r, tenants: map[series.Tenant]*Tenant{}}
}

// Tenant returns what the generation holds of a tenant, nil if nothing.
func (g *Generation) Tenant(t series.Tenant) *Tenant {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.tenants[t]
}

// EnsureTenant is Tenant, but makes what is not there.
func (g *Generation) EnsureTenant(t series.Tenant) *Tenant {
	if m := g.Tenant(t); m != nil {
		return m
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.tenants[t]
	if m == nil {
		m = newTenant(t, g.known.EnsureTenant(t), &g.arena, &g.bytes)
		g.tenants[t] = m
	}
	return m
}

// Holds reports whether a matching series of a tenant has a sample or an exemplar
// in the query's range.
func (g *Generation) Holds(ctx context.Context, t series.Tenant, q series.Query) (bool, error) {
	m := g.Tenant(t)
	if m == nil {
		return false, nil
	}
	return m.holds(ctx, q)
}

// Tenants returns all tenants' memories in the order of their names.
func (g *Generation) Tenants() []*Tenant {
	g.mu.RLock()
	defer g.mu.RUnlock()
	out := make([]*Tenant, 0, len(g.tenants))
	for _, t := range slices.Sorted(maps.Keys(g.tenants)) {
		out = append(out, g.tenants[t])
	}
	return out
}

// Bytes is an estimate of the memory held, without that of the registry.
func (g *Generation) Bytes() int64 { return g.bytes.Load() }

// Empty reports whether nothing was written.
func (g *Generation) Empty() bool { return g.bytes.Load() == 0 }

// Grow counts bytes that samples and exemplars took.
func (g *Generation) Grow(bytes int64) { g.bytes.Add(bytes) }

// Tables returns the tables of all tenants.
func (g *Generation) Tables() []manifest.Table {
	var tables []manifest.Table
	for _, m := range g.Tenants() {
		tables = append(tables, m.Tables()...)
	}
	return tables
}

// Retire lets go of the generation's series, once no View shows it any more.
// Nothing is appended to it from now on.
func (g *Generation) Retire(now time.Time) {
	g.mu.Lock()
	g.retired = now
	unseen := g.views == 0
	g.mu.Unlock()
	if unseen {
		g.release(now)
	}
}

func (g *Generation) release(now time.Time) {
	for _, m := range g.Tenants() {
		m.release(now.Unix())
	}
}

// View is the generations that a reader looks at, oldest first. While it is not
// closed, their series stay in the registry and are found by their labels. What
// was found stays readable after that.
type View struct {
	Generations []*Generation
	// Unloaded describes the generations that are not in memory. The reader does not need their samples.
	Unloaded []*Summary
}

// NewView returns a view of generations that are not retired yet, or of which
// another view is open.
func NewView(generations []*Generation) *View {
	for _, g := range generations {
		g.mu.Lock()
		g.views++
		g.mu.Unlock()
	}
	return &View{Generations: generations}
}

// Close ends the view. It is called once.
func (v *View) Close() {
	for _, g := range v.Generations {
		g.unview()
	}
}

// DropFlushed takes the generations out of the view that other nodes have flushed, up to
// the one with a number.
func (v *View) DropFlushed(number uint64) {
	if number == 0 {
		return
	}
	left := make([]*Generation, 0, len(v.Generations))
	for _, g := range v.Generations {
		if g.Number == 0 || g.Number > number {
			left = append(left, g)
			continue
		}
		g.unview()
	}
	v.Generations = left
	v.Unloaded = slices.DeleteFunc(v.Unloaded, func(s *Summary) bool { return s.number <= number })
}

func (g *Generation) unview() {
	g.mu.Lock()
	g.views--
	last, now := g.views == 0 && !g.retired.IsZero(), g.retired
	g.mu.Unlock()
	if last {
		g.release(now)
	}
}

// Tenant is what a generation holds of one tenant: columns of samples, found by
// the ID of their series.
type Tenant struct {
	ID    series.Tenant
	known *Index
	bytes *atomic.Int64 // Of the whole generation.

	shared shared

	times timeRange
	byID  idTable[Chunks]

	mu     sync.RWMutex         // Guards series and seen; held while new ones are defined.
	series []*Chunks            // By ref.
	seen   map[*Series]struct{} // Used within makeSeries.

	tables tableIndex
	values labelValues
}

func newTenant(t series.Tenant, known *Index, a *arena, bytes *atomic.Int64) *Tenant {
	m := &Tenant{ID: t, known: known, bytes: bytes, shared: shared{arena: a}}
	m.times.reset()
	return m
}

// Known returns the registry of the tenant's series.
func (m *Tenant) Known() *Index { return m.known }

// Series returns what the generation holds of a series, nil if nothing.
func (m *Tenant) Series(s *Series) *Chunks { return m.byID.Get(s.ID) }

// ErrLeft: a series has left the registry since it was resolved.
var ErrLeft = errors.New("series was removed from memory")

// Define makes those of the series that the generation does not hold yet. ErrLeft: resolve the
// keys again.
func (m *Tenant) Define(list []*Series) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	made, err := m.makeSeries(list)
	if err != nil {
		for _, s := range made {
			s.Known.Release(0)
		}
		return err
	}
	bytes := int64(len(made)) * seriesBytes
	for _, s := range made {
		bytes += m.byID.Set(s.Known.ID, s)
	}
	m.series = append(m.series, made...)
	m.bytes.Add(bytes)
	return nil
}

// Announced reports whether this process has defined the series in the log.
func (m *Chunks) Announced() bool { return m.flags.Load()&flagAnnounced != 0 }

// Announce is Define for series that this process will refer to in the log. announce is called
// with those that are not Announced, also if other nodes have defined them, and has to put their
// definitions there. After an error they are not.
//
// No lock is held meanwhile, because after a flush every write of the tenant comes here. A series counts as announced only once its
// definition is in the log, so a second writer either finds it there or logs it again. Readers ignore repeated definitions.
func (m *Tenant) Announce(list []*Series, announce func([]*Chunks) error) error {
	if err := m.Define(list); err != nil {
		return err
	}
	var news []*Chunks
	for _, known := range list {
		if s := m.Series(known); !s.Announced() {
			news = append(news, s)
		}
	}
	slices.SortFunc(news, func(a, b *Chunks) int { return cmp.Compare(a.Ref, b.Ref) })
	if news = slices.Compact(news); len(news) == 0 {
		return nil
	}
	if err := announce(news); err != nil {
		return err
	}
	for _, s := range news {
		s.flags.Or(flagAnnounced)
	}
	return nil
}

const (
	// slabSeries is how many series are allocated at once. With the header of Go's allocator, they fit in 4 KiB.
	slabSeries = 63
	// maxSeen is the size above which the set of seen series is not used again.
	maxSeen = 1 << 14
)

// makeSeries returns also those that it made before it failed. Tenant.mu is held.
func (m *Tenant) makeSeries(list []*Series) (made []*Chunks, err error) {
	if m.seen == nil || len(list) > maxSeen {
		m.seen = make(map[*Series]struct{}, len(list))
	}
	defer func() {
		if clear(m.seen); len(list) > maxSeen {
			m.seen = nil
		}
	}()
	var slab []Chunks // They are freed together in any case.
	for i, known := range list {
		if m.Series(known) != nil {
			continue
		}
		if _, twice := m.seen[known]; twice {
			continue
		}
		m.seen[known] = struct{}{}
		if !known.Hold() {
			return made, ErrLeft
		}
		if len(slab) == 0 {
			slab = make([]Chunks, min(len(list)-i, slabSeries))
		}
		s := &slab[0]
		slab = slab[1:]
		s.Known, s.shared, s.Ref = known, &m.shared, uint32(len(m.series)+len(made))
		s.flags.Store(known.traits.Load() & groupMask << groupShift)
		made = append(made, s)
	}
	return made, nil
}

// release lets go of the series. Each counts as silent since its newest sample, not
// since now.
func (m *Tenant) release(now int64) {
	history := false
	for _, s := range m.All() {
		_, newest, _ := s.TimeRange()
		history = history || s.Known.isHistory()
		s.Known.Release(min(now, newest/1000))
	}
	if history {
		m.known.evictable.Store(true)
	}
}

// All returns the series by ref; the slice is not to be changed.
func (m *Tenant) All() []*Chunks {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.series
}

// Ordered returns the series by series.Compare. No more are defined any more.
func (m *Tenant) Ordered() []*Chunks {
	out := make([]*Chunks, 0, len(m.All()))
	for _, id := range m.known.Ordered() {
		if ms := m.byID.Get(id); ms != nil {
			out = append(out, ms)
		}
	}
	return out
}

// holds reports whether a matching series has a sample or an exemplar in the
// range.
func (m *Tenant) holds(ctx context.Context, q series.Query) (found bool, err error) {
	err = m.eachMatch(ctx, q.Matchers, func(ms *Chunks) (more bool) {
		found = ms.Holds(q.MinT, q.MaxT) || ms.holdsExemplar(q.MinT, q.MaxT)
		return !found
	})
	return found, err
}

// eachMatch calls fn with matching series, in any order, until it returns false.
func (m *Tenant) eachMatch(ctx context.Context, matchers []*promlabels.Matcher, fn func(*Chunks) (more bool)) error {
	return m.known.Match(ctx, matchers, func(s *Series) bool {
		ms := m.Series(s)
		return ms == nil || fn(ms)
	})
}

// LabelNames returns the names of the labels that the generation's series have, sorted.
func (m *Tenant) LabelNames(ctx context.Context) ([]string, error) {
	return m.known.LabelNames(ctx, m.has)
}

// LabelValues returns the values of one label, likewise. It may stop at a limit that is not 0. The slice is not to be changed.
func (m *Tenant) LabelValues(ctx context.Context, name string, limit int) ([]string, error) {
	count := len(m.All())
	if list, ok := m.values.get(name, count); ok {
		return list, nil
	}
	list, err := m.known.LabelValues(ctx, name, limit, m.has)
	if complete := limit == 0 || len(list) < limit; err == nil && complete {
		m.values.put(name, count, list)
	}
	return list, err
}

func (m *Tenant) has(id uint64) bool { return m.byID.Get(id) != nil }

// Include widens the range of the tenant's samples. It must come before they can
// be seen.
func (m *Tenant) Include(minT, maxT int64) { m.times.include(minT, maxT) }

// Meets reports whether there may be samples in minT … maxT.
func (m *Tenant) Meets(minT, maxT int64) bool { return m.times.meets(minT, maxT) }

// TimeRange returns a range that no sample is outside of; minT is above maxT if
// there are none. It only grows.
func (m *Tenant) TimeRange() (minT, maxT int64) { return m.times.minT.Load(), m.times.maxT.Load() }

// Tables returns the tables of series that have samples, by metric. It is
// shared: do not modify it.
func (m *Tenant) Tables() []manifest.Table {
	m.updateTables()
	return m.tables.all()
}

// Table returns the table of one metric; ok is false if there are no samples of
// it. It is shared: do not modify it.
func (m *Tenant) Table(metric string) (t manifest.Table, ok bool) {
	m.updateTables()
	return m.tables.of(metric)
}

func (m *Tenant) updateTables() { m.tables.update(m.ID, m.All(), &m.shared.kinds) }

// timeRange is the range of all samples that a memory was given. It only grows.
type timeRange struct{ minT, maxT atomic.Int64 }

func (r *timeRange) reset() {
	r.minT.Store(math.MaxInt64)
	r.maxT.Store(math.MinInt64)
}

func (r *timeRange) include(minT, maxT int64) {
	for old := r.minT.Load(); minT < old && !r.minT.CompareAndSwap(old, minT); old = r.minT.Load() {
	}
	for old := r.maxT.Load(); maxT > old && !r.maxT.CompareAndSwap(old, maxT); old = r.maxT.Load() {
	}
}

func (r *timeRange) meets(minT, maxT int64) bool {
	return r.minT.Load() <= maxT && r.maxT.Load() >= minT
}
