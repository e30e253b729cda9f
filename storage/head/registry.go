package head

import (
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"
	promstorage "github.com/prometheus/prometheus/storage"

	"herringbone/storage/series"
)

// Registry is the series of all tenants of a node.
type Registry struct {
	limits atomic.Pointer[series.Limits]
	count  counters
	// MayAdd returns an error if a tenant may not have a series of these labels, or no more series: then
	// Index.Resolve makes none. It wraps series.ErrLimit. nil: it may. It is set before the first use, is called
	// for each series that is new, and returns at once.
	MayAdd func(t series.Tenant, ls promlabels.Labels, has Counts) error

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

// SetMost bounds the memory of all series: from so many bytes on, Tenant.Resolve makes no more.
func (r *Registry) SetMost(bytes int64) { r.count.most.Store(bytes) }

// Index returns the series of a tenant, nil if there are none.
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
			m.mayAdd = func(ls promlabels.Labels) error { return r.MayAdd(t, ls, counts{m}) }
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
	limits *atomic.Pointer[series.Limits] // Of the whole registry.
	count  *counters                      // Of the whole registry.
	mayAdd func(promlabels.Labels) error  // See Registry.MayAdd; nil: it may. t.mu is held.
	live   atomic.Int64
	exempt atomic.Int64 // Of live; see Exempt.
	// forgotten is the ID below which series leave as soon as nothing holds them; see Forget.
	forgotten atomic.Uint64

	shards [64]shard
	others otherKeys
	byID   hashTable[Series]
	order  order

	mu     sync.Mutex // Guards what follows; of other locks only byID's is taken while it is held.
	nextID uint64
	fresh  []*Series // Not in the label index yet, in the order of their IDs.
	// ofMetric is how many series each metric has; nil until somebody asks.
	ofMetric map[string]int
	matching matchingCounts

	indexing sync.Mutex // Held while the label index is changed.
	postings *postings
}

// shard finds aliases by their identity.
type shard struct {
	mu      sync.RWMutex // Guards aliases.
	aliases aliasTable
}

// counters are sums over all tenants.
type counters struct {
	most    atomic.Int64 // Not a sum: see Registry.SetMost.
	bytes   atomic.Int64
	series  atomic.Int64
	created atomic.Int64
	removed atomic.Int64
}

func newIndex(lim *atomic.Pointer[series.Limits], count *counters) *Index {
	return &Index{limits: lim, count: count, postings: newPostings()}
}

// Len is about how many series there are.
func (t *Index) Len() int { return int(t.live.Load()) }

// Limited is about how many series count towards the tenant's limit on active series.
func (t *Index) Limited() int { return t.Len() - int(t.exempt.Load()) }

// Exempt excludes a series from Limited.
func (t *Index) Exempt(s *Series) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !s.exempt && !s.Left() {
		s.exempt = true
		t.exempt.Add(1)
	}
}

// Forget removes all series of a deleted tenant. Those that a generation still holds are removed by a later Purge.
func (t *Index) Forget() {
	t.mu.Lock()
	t.forgotten.Store(t.nextID)
	t.mu.Unlock()
	t.purge(math.MinInt64)
}

func (t *Index) shard(id identity) *shard { return &t.shards[id.Second%uint64(len(t.shards))] }

// Scratch is the memory of one caller of Resolve, reused.
type Scratch struct {
	Exempt bool // Registry.MayAdd is not asked: the series are the node's own.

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

func (t *Index) lookup(id identity, key []byte, scratch *Scratch, now int64) (*Alias, error) {
	s := t.shard(id)
	s.mu.RLock()
	found := s.aliases.find(id)
	s.mu.RUnlock()
	if found != nil && !found.series.Left() {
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
	within := ofTenant
	if scratch.Exempt {
		within = ofMemory
	}
	known, err := t.ensure(ls, ownID, now, within)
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
// there is no memory for more: it was taken once. now is the time in Unix seconds.
func (t *Index) Ensure(ls promlabels.Labels, scratch *Scratch, now int64) *Series {
	scratch.key = canonical(scratch.key, ls)
	known, _ := t.ensure(ls, series.IdentityOf(scratch.key), now, unbounded)
	return known
}

// bounds say what a series that is not known can be refused for.
type bounds int

const (
	unbounded bounds = iota
	ofMemory         // See Registry.SetMost.
	ofTenant         // See Registry.MayAdd; also for those of memory.
)

// ensure is Ensure for the labels whose own key has the identity id. Errors are those of Resolve.
func (t *Index) ensure(ls promlabels.Labels, id identity, now int64, within bounds) (*Series, error) {
	known, waiting, err := t.put(ls, id, now, within)
	if waiting >= indexFrom {
		t.indexWaiting()
	}
	return known, err
}

// put returns how many series wait for the label index, 0 if it made none.
func (t *Index) put(ls promlabels.Labels, id identity, now int64, within bounds) (known *Series, waiting int, err error) {
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.aliases.find(id); a != nil {
		if !a.series.Left() {
			return a.series, 0, nil
		}
		s.aliases.remove(id) // Purge is about to.
	}
	if within >= ofMemory && t.count.bytes.Load() >= t.count.most.Load() {
		return nil, 0, ErrFull
	}
	if known, waiting, err = t.register(ls, id, now, within); err != nil {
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
func (t *Index) register(ls promlabels.Labels, id identity, now int64, within bounds) (s *Series, waiting int, err error) {
	t.mu.Lock()
	if within == ofTenant && t.mayAdd != nil {
		if err := t.mayAdd(ls); err != nil {
			t.mu.Unlock()
			return nil, 0, err
		}
	}
	s = &Series{Labels: ls, ID: t.nextID, group: metricGroup(ls.Get(promlabels.MetricName))}
	s.own.id, s.own.series = id, s
	s.silent.Store(now)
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

// Counts are the series that a tenant has. They are exact while Registry.MayAdd is asked.
type Counts interface {
	All() int
	OfMetric(name string) int
	// Matching is how many match each of several selectors. They are counted anew when another slice is given.
	Matching(selectors [][]*promlabels.Matcher) []int
}

// matchingCounts are how many series match some selectors.
type matchingCounts struct {
	selectors [][]*promlabels.Matcher
	counts    []int
}

func (c *matchingCounts) add(ls promlabels.Labels, n int) {
	for i, matchers := range c.selectors {
		if series.Matches(ls, matchers) {
			c.counts[i] += n
		}
	}
}

type counts struct{ *Index }

func (c counts) All() int { return c.Limited() }

// OfMetric counts all series when it is first asked: without a limit nobody needs it.
func (c counts) OfMetric(name string) int {
	if c.ofMetric == nil {
		c.ofMetric = map[string]int{}
		c.byID.All(func(_ uint64, s *Series) bool {
			c.countMetric(s, 1)
			return true
		})
	}
	return c.ofMetric[name]
}

// Matching implements Counts.
func (c counts) Matching(selectors [][]*promlabels.Matcher) []int {
	if now := c.matching.selectors; len(now) != len(selectors) || len(now) > 0 && &now[0] != &selectors[0] {
		c.matching = matchingCounts{selectors, make([]int, len(selectors))}
		c.byID.All(func(_ uint64, s *Series) bool {
			c.matching.add(s.Labels, 1)
			return true
		})
	}
	return c.matching.counts
}

// countSeries is for those that hold t.mu.
func (t *Index) countSeries(s *Series, n int) {
	t.countMetric(s, n)
	t.matching.add(s.Labels, n)
}

// countMetric is for those that hold t.mu.
func (t *Index) countMetric(s *Series, n int) {
	if t.ofMetric == nil {
		return
	}
	name := s.Labels.Get(promlabels.MetricName)
	before, known := t.ofMetric[name]
	switch {
	case before+n == 0:
		delete(t.ofMetric, name)
	case known:
		t.ofMetric[name] = before + n
	default:
		t.ofMetric[strings.Clone(name)] = n // Else it would hold on to the series.
	}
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

// Ordered returns the series that were known when it was called, by series.Compare;
// of those that are made while it runs none or some. The slice is not to be changed.
func (t *Index) Ordered() []*Series {
	o := &t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	t.mu.Lock()
	next := t.nextID
	t.mu.Unlock()
	if o.sorted == next {
		return o.list
	}
	var added []*Series
	for id, s := range t.byID.From(o.sorted) {
		if id >= next {
			break
		}
		added = append(added, s)
	}
	slices.SortFunc(added, compareSeries)
	o.list, o.sorted = mergeOrdered(o.list, added), next
	return o.list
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

// Series is one known series. Its labels, ID and identity never change.
type Series struct {
	Labels promlabels.Labels
	ID     uint64 // In its tenant; greater than those of series that came before.

	own Alias // That of the key which series.AppendKey makes of the labels.

	group  uint8         // Of its metric, see MetricGroup.
	exempt bool          // See Index.Exempt. Guarded by Index.mu.
	rank   atomic.Uint32 // Its place in Index.Ordered, from 1; 0: it has none yet.

	// holders is how many generations hold samples of the series, or left.
	holders atomic.Int32
	silent  atomic.Int64 // When its last sample came, as far as released holders know; Unix seconds.
}

// MetricGroup puts metrics into 64 groups and returns the one of a name as a bit.
func MetricGroup(name string) uint64 { return 1 << metricGroup(name) }

func metricGroup(name string) uint8 { return uint8(series.Bucket(name, 64)) }

// left is the value of holders once the series has left the registry.
const left = -1

// Identity is that of the series, see series.Identity.
func (s *Series) Identity() identity { return s.own.id }

// Hold counts one more holder. It is false if the series has left the registry:
// then its labels must be resolved again.
func (s *Series) Hold() bool {
	for {
		n := s.holders.Load()
		if n == left {
			return false
		}
		if s.holders.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Release counts one holder less. heard is when the holder last had a sample of the
// series, in Unix seconds.
func (s *Series) Release(heard int64) {
	s.silent.Store(max(heard, s.silent.Load()))
	s.holders.Add(-1)
}

// Left reports whether the series has left the registry.
func (s *Series) Left() bool { return s.holders.Load() == left }

// leave makes a series that nothing holds leave, if it was silent at least since
// before.
func (s *Series) leave(before int64) bool {
	return s.silent.Load() <= before && s.holders.CompareAndSwap(0, left)
}

// Alias is one key of a series: its labels in the order that a sender wrote them.
type Alias struct {
	id     identity
	series *Series

	// follower is the alias that came after this one in an earlier batch. Senders
	// repeat their order, so it is nearly always the right guess, and the map need not
	// be asked.
	follower atomic.Pointer[Alias]
}

// Series returns the series that the alias is of.
func (a *Alias) Series() *Series { return a.series }

// aliasTable finds aliases by their identity. It is an open hash table with linear
// probing: looking for a key that is new, which a map does in three places of memory,
// is one here. The zero value is empty.
type aliasTable struct {
	slots []aliasSlot // None, or a power of two; at most three quarters are used.
	used  int
}

type aliasSlot struct {
	first uint64 // Half of the identity, so that the alias need not be looked at.
	alias *Alias // nil: the slot is free.
}

// firstSlots is the size of a table that is not empty.
const firstSlots = 16

func (t *aliasTable) find(id identity) *Alias {
	if len(t.slots) == 0 {
		return nil
	}
	return t.slots[t.slot(id)].alias
}

// slot returns where the alias of id is or, if there is none, would be put.
func (t *aliasTable) slot(id identity) uint64 {
	mask := uint64(len(t.slots) - 1)
	for i := id.First & mask; ; i = (i + 1) & mask {
		s := &t.slots[i]
		if s.alias == nil || s.first == id.First && s.alias.id == id {
			return i
		}
	}
}

// put adds an alias whose identity is not in the table.
func (t *aliasTable) put(a *Alias) {
	if 4*(t.used+1) > 3*len(t.slots) {
		t.resize(max(firstSlots, 2*len(t.slots)))
	}
	t.slots[t.slot(a.id)] = aliasSlot{a.id.First, a}
	t.used++
}

func (t *aliasTable) resize(slots int) {
	old := t.slots
	t.slots = make([]aliasSlot, slots)
	for _, s := range old {
		if s.alias != nil {
			t.slots[t.slot(s.alias.id)] = s
		}
	}
}

// remove takes out the alias of an identity, if there is one.
func (t *aliasTable) remove(id identity) {
	if t.find(id) == nil {
		return
	}
	t.used--
	mask := uint64(len(t.slots) - 1)
	hole := t.slot(id)
	// What follows may have been pushed on by the alias that goes: no search may end at
	// the hole that belongs behind it.
	for i := (hole + 1) & mask; t.slots[i].alias != nil; i = (i + 1) & mask {
		if home := t.slots[i].first & mask; (i-home)&mask >= (i-hole)&mask {
			t.slots[hole], hole = t.slots[i], i
		}
	}
	t.slots[hole] = aliasSlot{}
	if len(t.slots) > firstSlots && 8*t.used < len(t.slots) {
		t.resize(len(t.slots) / 4) // Many series have left.
	}
}

// otherKeys are the aliases of series beside their own: of senders that write
// labels in another order.
type otherKeys struct {
	mu sync.Mutex // Guards of; no other lock is taken while it is held.
	of map[*Series][]identity
}

// mostKeys is how many other keys of a series are remembered. Senders keep to one order;
// of those that do not, each write is parsed.
const mostKeys = 4

// add remembers a key of a series, and returns the oldest one if it is to be forgotten for
// that. ok is false if the series has left: then nobody would take the key out.
func (o *otherKeys) add(s *Series, id identity) (oldest identity, forget, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s.Left() {
		return oldest, false, false
	}
	if o.of == nil {
		o.of = map[*Series][]identity{}
	}
	ids := o.of[s]
	if len(ids) == mostKeys {
		oldest, forget = ids[0], true
		copy(ids, ids[1:])
		ids = ids[:mostKeys-1]
	}
	o.of[s] = append(ids, id)
	return oldest, forget, true
}

// take returns the identities of a series and forgets them.
func (o *otherKeys) take(s *Series) []identity {
	o.mu.Lock()
	defer o.mu.Unlock()
	ids := o.of[s]
	delete(o.of, s)
	return ids
}

// identity is what tells two keys apart.
type identity = series.Identity

// canonical returns the key of labels in their own order, written to scratch.
func canonical(scratch []byte, ls promlabels.Labels) []byte {
	return series.AppendKey(scratch[:0], ls)
}

// Purge takes out the series that nothing holds and that were silent since before
// now less silence, and returns how many. Writers are not held up: a series leaves
// under the lock of its shard, and the label index is changed a few lists at a time.
//
// A caller who found a series earlier can go on reading its labels.
func (r *Registry) Purge(now time.Time, silence time.Duration) (removed int) {
	for _, t := range r.all() {
		removed += t.purge(now.Add(-silence).Unix())
	}
	return removed
}

func (t *Index) purge(before int64) (removed int) {
	deleted, affected := t.leaveSilent(before)
	if len(deleted) > 0 {
		t.count.bytes.Add(-int64(t.postings.remove(deleted, affected)) * valueBytes)
		t.order.forget()
	}
	return len(deleted)
}

// leaveSilent takes silent series out of everything but the label index, and returns
// what is to be taken out of that: queries need not wait for it.
func (t *Index) leaveSilent(before int64) (deleted map[promstorage.SeriesRef]struct{}, affected map[promlabels.Label]struct{}) {
	t.indexing.Lock()
	defer t.indexing.Unlock()
	t.indexLocked() // What leaves from now on is not indexed any more.
	deleted, affected = map[promstorage.SeriesRef]struct{}{}, map[promlabels.Label]struct{}{}
	t.byID.All(func(_ uint64, s *Series) bool {
		if s.leave(before) || s.ID < t.forgotten.Load() && s.leave(math.MaxInt64) {
			t.remove(s)
			deleted[posting(s.ID)] = struct{}{}
			s.Labels.Range(func(l promlabels.Label) { affected[l] = struct{}{} })
		}
		return true
	})
	return deleted, affected
}

// remove takes a series that has left out of everything but the label index.
func (t *Index) remove(s *Series) {
	t.unlist(s.own.id, s)
	for _, id := range t.others.take(s) {
		t.unlist(id, s)
		t.count.bytes.Add(-aliasBytes)
	}
	s.own.follower.Store(nil) // It may be the last that holds on to one that has left as well.
	t.mu.Lock()
	shrunk := t.byID.Remove(s.ID)
	t.countSeries(s, -1)
	t.live.Add(-1)
	if s.exempt {
		t.exempt.Add(-1)
	}
	t.mu.Unlock()
	t.count.series.Add(-1)
	t.count.removed.Add(1)
	t.count.bytes.Add(-shrunk - indexedSeriesBytes(s))
}

// unlist takes an alias out of its shard, unless it is another series' by now.
func (t *Index) unlist(id identity, of *Series) {
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.aliases.find(id); a != nil && a.series == of {
		s.aliases.remove(id)
		a.follower.Store(nil) // Else those that are forgotten could hold on to one another.
	}
}

// pageSize is the number of entries of a page. IDs are given in order, so the
// series that one sender writes share pages.
const pageSize = 4096

// hashTable finds entries by the ID of a series. Get needs no lock. IDs that are not
// used take no memory but where others of their page are.
type hashTable[T any] struct {
	mu    sync.Mutex // Held by who changes something. Guards live.
	live  []int32    // Entries of each page.
	pages atomic.Pointer[[][]atomic.Pointer[T]]
}

// firstEntries is the size of the first page: a node may have thousands of tenants with few series.
const firstEntries = 32

// Get returns the entry of id, nil if there is none.
func (t *hashTable[T]) Get(id uint64) *T {
	if p, i := t.page(id), id%pageSize; i < uint64(len(p)) {
		return p[i].Load()
	}
	return nil
}

func (t *hashTable[T]) page(id uint64) []atomic.Pointer[T] {
	pages := t.pages.Load()
	if pages == nil || id/pageSize >= uint64(len(*pages)) {
		return nil
	}
	return (*pages)[id/pageSize]
}

// Set puts the entry of an ID that has none, and returns the bytes of memory that
// it took.
func (t *hashTable[T]) Set(id uint64, entry *T) (bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, i, p := int(id/pageSize), int(id%pageSize), t.page(id)
	if i >= len(p) {
		size := pageSize
		if n == 0 {
			size = min(pageSize, max(firstEntries, 2*len(p), i+1))
		}
		grown := make([]atomic.Pointer[T], size) // Readers may still have the old one.
		for j := range p {
			grown[j].Store(p[j].Load())
		}
		bytes = int64(size-len(p)) * 8
		grown[i].Store(entry)
		t.putPage(n, grown)
	} else {
		p[i].Store(entry)
	}
	t.live[n]++
	return bytes
}

// Remove takes the entry of an ID away, and returns the bytes of memory that this
// gives back.
func (t *hashTable[T]) Remove(id uint64) (bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, i, p := int(id/pageSize), int(id%pageSize), t.page(id)
	if i >= len(p) || p[i].Swap(nil) == nil {
		return 0
	}
	if t.live[n]--; t.live[n] > 0 {
		return 0
	}
	t.putPage(n, nil)
	return int64(len(p)) * 8
}

// putPage is for those that hold t.mu. Readers keep the list that they have: it is
// copied, which is 24 bytes for every 4,096 IDs.
func (t *hashTable[T]) putPage(n int, p []atomic.Pointer[T]) {
	var list [][]atomic.Pointer[T]
	if old := t.pages.Load(); old != nil {
		list = *old
	}
	copied := make([][]atomic.Pointer[T], max(len(list), n+1))
	copy(copied, list)
	copied[n] = p
	t.live = append(t.live, make([]int32, len(copied)-len(t.live))...)
	t.pages.Store(&copied)
}

// matchesAll calls yield with the entries in the order of their IDs.
func (t *hashTable[T]) All(yield func(id uint64, entry *T) bool) { t.From(0)(yield) }

// From is All without the entries of IDs below first.
func (t *hashTable[T]) From(first uint64) func(yield func(id uint64, entry *T) bool) {
	return func(yield func(id uint64, entry *T) bool) {
		pages := t.pages.Load()
		if pages == nil {
			return
		}
		for n := first / pageSize; n < uint64(len(*pages)); n++ {
			p := (*pages)[n]
			for i := range p {
				id := n*pageSize + uint64(i)
				if e := p[i].Load(); e != nil && id >= first && !yield(id, e) {
					return
				}
			}
		}
	}
}
