package head

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// tableIndex lists the tables of a tenant's series in memory, with their columns. Like
// the label index it is updated when somebody asks; a write only notes, once a series,
// that the series has a histogram or a start timestamp.
type tableIndex struct {
	mu      sync.Mutex // Guards what follows.
	seen    int        // Series that were looked at.
	waiting []*Chunks
	tables  map[string]*manifest.Table
	sorted  []manifest.Table // The tables by metric; nil: to be made again.
}

// all returns the tables by metric.
func (x *tableIndex) all() []manifest.Table {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.sorted == nil {
		x.sorted = make([]manifest.Table, 0, len(x.tables))
		for _, t := range x.tables {
			x.sorted = append(x.sorted, *t)
		}
		slices.SortFunc(x.sorted, func(a, b manifest.Table) int { return cmp.Compare(a.Metric, b.Metric) })
	}
	return x.sorted
}

// of returns the table of one metric; ok is false if there is none.
func (x *tableIndex) of(metric string) (t manifest.Table, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if found := x.tables[metric]; found != nil {
		return *found, true
	}
	return manifest.Table{}, false
}

// update looks at those of the tenant's series that are new, and at what kinds of
// samples were noted. A series without samples is being written, or has exemplars
// only: it is looked at again the next time.
func (x *tableIndex) update(tenant series.Tenant, all []*Chunks, kinds *notedKinds) {
	x.mu.Lock()
	defer x.mu.Unlock()
	waiting, added := x.waiting[:0], newNames{}
	look := func(ms *Chunks) {
		if _, _, ok := ms.TimeRange(); ok {
			x.look(ms.Labels(), added)
		} else {
			waiting = append(waiting, ms)
		}
	}
	for _, ms := range x.waiting {
		look(ms)
	}
	for ; x.seen < len(all); x.seen++ {
		look(all[x.seen])
	}
	clear(x.waiting[min(len(waiting), len(x.waiting)):])
	x.waiting = waiting
	x.add(tenant, added)
	x.addKinds(kinds)
}

// newNames has, by metric, the label names that its table lacks. They are merged once per update, because a table that was
// handed out is never changed, and so each merge copies all names.
type newNames map[string]map[string]bool

// look adds to added what the tables lack for a series.
func (x *tableIndex) look(ls promlabels.Labels, added newNames) {
	metric := ls.Get(promlabels.MetricName)
	var known []string
	if t := x.tables[metric]; t != nil {
		known = t.Labels
	} else if added[metric] == nil {
		added[metric] = map[string]bool{} // It gets a table even without labels.
	}
	ls.Range(func(l promlabels.Label) {
		if _, found := slices.BinarySearch(known, l.Name); found || l.Name == promlabels.MetricName {
			return
		}
		if added[metric] == nil {
			added[metric] = map[string]bool{}
		}
		added[metric][l.Name] = true
	})
}

// add merges new names into their tables.
func (x *tableIndex) add(tenant series.Tenant, added newNames) {
	for metric, names := range added {
		t := manifest.Table{Tenant: tenant, Metric: strings.Clone(metric)}
		for name := range names {
			t.Labels = append(t.Labels, strings.Clone(name))
		}
		slices.Sort(t.Labels)
		if known := x.tables[metric]; known != nil {
			t = known.Union(&t)
		}
		x.put(&t)
	}
}

// addKinds applies what series have noted.
func (x *tableIndex) addKinds(kinds *notedKinds) {
	for metric, kind := range kinds.take() {
		t := x.tables[metric]
		if t == nil { // Its series had no sample when we looked.
			kinds.note(metric, kind)
			continue
		}
		histograms, starts := t.Histograms || kind&kindHistogram != 0, t.Starts || kind&kindStart != 0
		if histograms != t.Histograms || starts != t.Starts {
			changed := *t
			changed.Histograms, changed.Starts = histograms, starts
			x.put(&changed)
		}
	}
}

func (x *tableIndex) put(t *manifest.Table) {
	if x.tables == nil {
		x.tables = map[string]*manifest.Table{}
	}
	x.tables[t.Metric], x.sorted = t, nil
}

// sampleKind is a set of what samples there are. It must fit below groupShift.
type sampleKind uint8

const (
	kindHistogram sampleKind = 1 << iota
	kindStart
)

// notedKinds are the kinds of samples that series got and that the tables do not
// know of yet.
type notedKinds struct {
	mu       sync.Mutex // Guards byMetric; no other lock is taken while it is held.
	byMetric map[string]sampleKind
}

// note is called by a series that got its first sample of a kind.
func (k *notedKinds) note(metric string, kind sampleKind) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.byMetric == nil {
		k.byMetric = map[string]sampleKind{}
	}
	k.byMetric[metric] |= kind
}

// take returns what was noted since the last call.
func (k *notedKinds) take() map[string]sampleKind {
	k.mu.Lock()
	defer k.mu.Unlock()
	taken := k.byMetric
	k.byMetric = nil
	return taken
}

// Days returns the days that the series has samples of.
func (m *Chunks) Days() []int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if first, last := series.Day(m.oldest), series.Day(m.newest); m.last != 0 && first == last {
		return []int64{first}
	}
	var days []int64
	for c := range m.chunks(m.oldest) {
		minT, maxT, _ := m.span(c)
		if maxT < minT {
			continue
		}
		if first, last := series.Day(minT), series.Day(maxT); first == last {
			days = addDay(days, first)
			continue
		}
		for _, t := range m.times(nil, c) {
			days = addDay(days, series.Day(t))
		}
	}
	slices.Sort(days)
	return slices.Compact(days)
}

// addDay adds a day, unless it is the one before: neighbours mostly are.
func addDay(days []int64, d int64) []int64 {
	if n := len(days); n > 0 && days[n-1] == d {
		return days
	}
	return append(days, d)
}

// labelValues remembers the values of labels while no series are added. All lists together are no
// longer than there are series, each of which takes some hundred bytes: a list takes 16 for a value.
type labelValues struct {
	mu     sync.Mutex          // Guards what follows.
	series int                 // How many there were.
	lists  map[string][]string // By the label's name; not changed any more.
	length int                 // Of all lists.
}

// get returns the values that were put when there were as many series.
func (v *labelValues) get(name string, series int) (list []string, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.series != series {
		return nil, false
	}
	list, ok = v.lists[name]
	return list, ok
}

// put takes a list that was made after there were so many series. Empty ones are not kept: anybody can
// ask for any name.
func (v *labelValues) put(name string, series int, list []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if series < v.series || len(list) == 0 {
		return
	}
	if cap(list) > 2*len(list) { // It has space for the values of all series that are known.
		list = slices.Clone(list)
	}
	if v.lists == nil || series > v.series || v.length+len(list) > series {
		v.series, v.lists, v.length = series, map[string][]string{}, 0
	}
	if _, twice := v.lists[name]; !twice && len(list) <= series {
		v.lists[name] = list
		v.length += len(list)
	}
}
