package head

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Registry is the series of all tenants of a node.
type Registry struct {
	limits atomic.Pointer[series.Limits]
	count  counters
	// MayAdd returns an error if a tenant may not have a series of these labels, or no more series: then
	// Index.Resolve makes none. It wraps series.ErrLimit. nil: it may. It is set before the first use, is called
	// for each series that is new or stops being history, and returns at once.
	MayAdd func(t series.Tenant, ls promlabels.Labels, from series.Origin, has Counts) error

	mu      sync.RWMutex // Guards tenants.
	tenants map[series.Tenant]*Index
}

// NewRegistry returns an empty registry; lim bounds the labels of its series.
func NewRegistry(lim series.Limits) *Registry {
	r := &Registry{tenants: map[series.Tenant]*Index{}}
	r.SetLimits(lim)
	r.SetMost(math.MaxInt64)
	return r
}

// SetLimits changes the bounds of labels. Series that are known stay so.
func (r *Registry) SetLimits(lim series.Limits) { r.limits.Store(&lim) }

// SetMost bounds the memory of all series: from so many bytes on, Index.Resolve makes no more.
func (r *Registry) SetMost(bytes int64) { r.count.maxBytes.Store(bytes) }

// Tenant returns the series of a tenant, nil if there are none.
func (r *Registry) Tenant(t series.Tenant) *Index {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.tenants[t]
}

// EnsureTenant is Tenant, but makes what is not there.
func (r *Registry) EnsureTenant(t series.Tenant) *Index {
	if m := r.Tenant(t); m != nil {
		return m
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.tenants[t]
	if m == nil {
		m = newIndex(&r.limits, &r.count)
		if r.MayAdd != nil {
			m.mayAdd = func(ls promlabels.Labels, from series.Origin, has Counts) error { return r.MayAdd(t, ls, from, has) }
		}
		r.tenants[t] = m
	}
	return m
}

// all returns the tenants in the order of their names.
func (r *Registry) all() []*Index {
	r.mu.RLock()
	defer r.mu.RUnlock()
	out := make([]*Index, 0, len(r.tenants))
	for _, t := range slices.Sorted(maps.Keys(r.tenants)) {
		out = append(out, r.tenants[t])
	}
	return out
}

// Lengths returns about how many series each tenant has.
func (r *Registry) Lengths() map[series.Tenant]int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	all := make(map[series.Tenant]int, len(r.tenants))
	for name, t := range r.tenants {
		all[name] = t.Len()
	}
	return all
}

// Bytes is an estimate of the memory held.
func (r *Registry) Bytes() int64 { return r.count.bytes.Load() }

// Len is the number of series.
func (r *Registry) Len() int64 { return r.count.series.Load() }

// Created and Removed count the series that came and went since the start.
func (r *Registry) Created() int64 { return r.count.created.Load() }

// Removed: see Created.
func (r *Registry) Removed() int64 { return r.count.removed.Load() }

// Index is the series of one tenant.
type Index struct {
	limits *atomic.Pointer[series.Limits]                       // Of the whole registry.
	count  *counters                                            // Of the whole registry.
	mayAdd func(promlabels.Labels, series.Origin, Counts) error // See Registry.MayAdd; nil: it may. t.mu is held.
	live   atomic.Int64
	exempt atomic.Int64 // Of live; see Exempt.
	// forgotten is the ID below which series leave as soon as nothing holds them; see Forget.
	forgotten atomic.Uint64
	evictable atomic.Bool // See Registry.EvictHistory.

	shards [64]shard
	others otherKeys
	byID   idTable[Series]
	order  order

	mu     sync.Mutex // Guards what follows; of other locks only byID's is taken while it is held.
	nextID uint64
	fresh  []*Series // Not in the label index yet, in the order of their IDs.
	// The limits of a live series apply to active, so that an import cannot use them up.
	active, withHistory counts

	purging  sync.Mutex // Held while series leave, so that Forget also waits for those that another purge is removing.
	indexing sync.Mutex // Held while series are added to the label index.
	postings *postings
}

// shard finds aliases by their identity.
type shard struct {
	mu      sync.RWMutex // Guards aliases.
	aliases aliasTable
}

// counters are sums over all tenants.
type counters struct {
	maxBytes atomic.Int64 // Not a sum: see Registry.SetMost.
	bytes    atomic.Int64
	series   atomic.Int64
	created  atomic.Int64
	removed  atomic.Int64

	historyBytes atomic.Int64 // Of bytes.
}

func newIndex(lim *atomic.Pointer[series.Limits], count *counters) *Index {
	t := &Index{limits: lim, count: count, postings: newPostings()}
	t.active, t.withHistory = counts{index: t, activeOnly: true}, counts{index: t}
	return t
}

// Len is about how many series there are.
func (t *Index) Len() int { return int(t.live.Load()) }

func (t *Index) shard(id identity) *shard { return &t.shards[id.Second%uint64(len(t.shards))] }

// Scratch is the memory of one caller of Resolve, reused.
type Scratch struct {
	Exempt  bool          // Registry.MayAdd is not asked: the series are the node's own.
	History bool          // A new series is history.
	Origin  series.Origin // Passed to Registry.MayAdd.

	labels promlabels.ScratchBuilder
	key    []byte
}

// NewScratch returns one.
func NewScratch() *Scratch { return &Scratch{labels: promlabels.NewScratchBuilder(16)} }

// Resolve returns the alias of a raw key, as series.ParseKey describes it; before is
// that of the key before it in the batch, or nil. A key of labels that are not known
// makes a series. The series may have left the registry by the time that it is used:
// see Series.Hold.
//
// Errors that wrap series.ErrInvalid speak of the key. ErrFull: it is of a series that is not
// known, and there is no memory for more. Those of Registry.MayAdd: its tenant may have no more.
func (t *Index) Resolve(before *Alias, key []byte, scratch *Scratch, now int64) (*Alias, error) {
	first := series.FirstOf(key)
	if before != nil {
		if a := before.follower.Load(); a != nil && a.id.First == first && !a.series.Left() {
			return a, nil
		}
	}
	a, err := t.lookup(identity{First: first, Second: series.SecondOf(key)}, key, scratch, now)
	if err == nil && before != nil {
		before.follower.Store(a)
	}
	return a, err
}

// find returns the alias with an identity, or nil if there is none or its series has left.
func (t *Index) find(id identity) *Alias {
	s := t.shard(id)
	s.mu.RLock()
	found := s.aliases.find(id)
	s.mu.RUnlock()
	if found == nil || found.series.Left() {
		return nil
	}
	return found
}

func (t *Index) lookup(id identity, key []byte, scratch *Scratch, now int64) (*Alias, error) {
	if found := t.find(id); found != nil {
		return found, nil
	}
	ls, own, err := series.ParseOwnKey(key, &scratch.labels, *t.limits.Load())
	if err != nil {
		return nil, err
	}
	ownID := id
	if !own {
		scratch.key = canonical(scratch.key, ls)
		ownID = series.IdentityOf(scratch.key)
	}
	within := tenantLimits
	if scratch.Exempt {
		within = memoryLimit
	} else if scratch.History {
		within = historyLimits
	}
	known, err := t.ensure(ls, ownID, now, within, scratch.Origin)
	switch {
	case err != nil:
		return nil, err
	case own:
		return &known.own, nil
	}
	return t.alias(id, known), nil
}

// ErrFull: series that are not known are refused, see Registry.SetMost.
var ErrFull = series.Errorf(series.ErrOverload, "no memory for more series")

// Ensure returns the series of a label set, which it makes if it is not known, also if
// there is no memory for more: it was taken once. now is the time in Unix seconds. It does not retain ls.
func (t *Index) Ensure(ls promlabels.Labels, scratch *Scratch, now int64) *Series {
	scratch.key = canonical(scratch.key, ls)
	id := series.IdentityOf(scratch.key)
	if found := t.find(id); found != nil {
		return found.series
	}
	known, _ := t.ensure(ls.Copy(), id, now, unbounded, scratch.Origin)
	return known
}

// bounds say what a series that is not known can be refused for.
type bounds int

const (
	unbounded     bounds = iota
	memoryLimit          // See Registry.SetMost.
	tenantLimits         // See Registry.MayAdd; also for those of memory.
	historyLimits        // Also those of history.
)

// ensure is Ensure for the labels whose own key has the identity id. Errors are those of Resolve.
func (t *Index) ensure(ls promlabels.Labels, id identity, now int64, within bounds, from series.Origin) (*Series, error) {
	known, waiting, err := t.put(ls, id, now, within, from)
	if waiting >= indexFrom {
		t.indexWaiting()
	}
	return known, err
}

// put returns how many series wait for the label index, 0 if it made none.
func (t *Index) put(ls promlabels.Labels, id identity, now int64, within bounds, from series.Origin) (known *Series, waiting int, err error) {
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.aliases.find(id); a != nil {
		if !a.series.Left() {
			return a.series, 0, nil
		}
		s.aliases.remove(id) // Purge is about to.
	}
	if within >= memoryLimit && t.count.bytes.Load() >= t.count.maxBytes.Load() || within == historyLimits && !t.count.admitsHistory() {
		return nil, 0, ErrFull
	}
	if known, waiting, err = t.register(ls, id, now, within, from); err != nil {
		return nil, 0, err
	}
	s.aliases.put(&known.own)
	return known, waiting, nil
}

// alias returns the alias of another key of a series. It is remembered, unless the series
// has left.
func (t *Index) alias(id identity, of *Series) *Alias {
	a, oldest, forget := t.putAlias(id, of)
	if forget {
		t.unlist(oldest, of)
		t.count.bytes.Add(-aliasBytes)
	}
	return a
}

func (t *Index) putAlias(id identity, of *Series) (a *Alias, oldest identity, forget bool) {
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.aliases.find(id); a != nil {
		if a.series == of {
			return a, oldest, false
		}
		s.aliases.remove(id) // Of a series that has left.
	}
	a = &Alias{id: id, series: of}
	oldest, forget, ok := t.others.add(of, id)
	if ok {
		s.aliases.put(a)
		t.count.bytes.Add(aliasBytes)
	}
	return a, oldest, forget
}

// register makes a series with an ID, unless its tenant may have no more, and returns how many wait for the
// label index.
func (t *Index) register(ls promlabels.Labels, id identity, now int64, within bounds, from series.Origin) (s *Series, waiting int, err error) {
	t.mu.Lock()
	if within >= tenantLimits && t.mayAdd != nil {
		has := &t.active
		if within == historyLimits {
			has = &t.withHistory
		}
		if err := t.mayAdd(ls, from, has); err != nil {
			t.mu.Unlock()
			return nil, 0, err
		}
	}
	s = &Series{Labels: ls, ID: t.nextID}
	s.own.id, s.own.series = id, s
	s.silent.Store(uint32(max(now, 0)))
	metric := ls.Get(promlabels.MetricName)
	traits := uint32(metricGroup(metric))
	// The origin is unknown in a replay and on another replica. Only a node can write a series of that name.
	if within == unbounded && metric == series.RuleResultMetric {
		traits |= traitExempt
		t.exempt.Add(1)
	}
	if within == historyLimits || within == unbounded {
		traits |= traitHistory
	}
	s.traits.Store(traits)
	t.nextID++
	if t.fresh == nil && t.live.Load() >= indexFrom { // Else it is one of many small tenants, maybe.
		t.fresh = make([]*Series, 0, indexFrom)
	}
	t.fresh = append(t.fresh, s)
	waiting = len(t.fresh)
	grown := t.byID.Set(s.ID, s) // Whoever reads nextID finds all series below it.
	t.countSeries(s, 1)
	t.live.Add(1)
	t.mu.Unlock()
	t.count.series.Add(1)
	t.count.created.Add(1)
	t.count.bytes.Add(grown + indexedSeriesBytes(s))
	return s, waiting, nil
}

// indexFrom is the number of new series from which a writer indexes them: a few
// milliseconds of work. Queries index what is left.
const indexFrom = 4096

// indexWaiting indexes the new series, unless somebody does so already.
func (t *Index) indexWaiting() {
	if t.indexing.TryLock() {
		defer t.indexing.Unlock()
		t.indexLocked()
	}
}

// indexAll returns when every series that was made before the call is indexed.
func (t *Index) indexAll() {
	t.indexing.Lock()
	defer t.indexing.Unlock()
	t.indexLocked()
}

// indexLocked is for those that hold t.indexing.
func (t *Index) indexLocked() {
	t.mu.Lock()
	fresh := t.fresh
	t.fresh = nil
	t.mu.Unlock()
	t.count.bytes.Add(int64(t.postings.add(fresh)) * valueBytes)
}

// Estimates of memory, in bytes: what the runtime adds is part of them.
const (
	aliasBytes    = 80
	postingBytes  = 4   // One label in the index.
	valueBytes    = 160 // A value of a label there, whatever number of series have it.
	registryBytes = 200
)

func indexedSeriesBytes(s *Series) int64 {
	return registryBytes + int64(s.Labels.ByteSize()) + int64(s.Labels.Len())*postingBytes
}
