package head

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"math/bits"
	"slices"
	"sort"
	"strings"
	"sync"

	promlabels "github.com/prometheus/prometheus/model/labels"
	promstorage "github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/index"

	"herringbone/storage/series"
)

// postings finds series by label: for each name and value the series that have it,
// in the order of their IDs. It does what Prometheus' MemPostings does at a third of
// the cost for each new series, because neighbours have most labels in common.
//
// Series are added by one goroutine at a time, in the order of their IDs. Whatever
// else is called from any goroutine: lists only grow at their ends, or are replaced,
// so readers keep what they have after the lock is let go of.
type postings struct {
	removing sync.Mutex // Held during remove, before mu.

	mu     sync.RWMutex // Guards what follows.
	names  map[string]*labelPostings
	before []*labelPostings // Of the labels of the series that was added last: the next one mostly has the same names.
}

// labelPostings are the values of one label.
type labelPostings struct {
	name   string
	lists  map[string]*valueList
	order  valueOrder
	newest *valueList // Which a series was added to last, or nil.
}

func newPostings() *postings { return &postings{names: map[string]*labelPostings{}} }

// posting is the number of a series in the label index: 0 is none there.
func posting(id uint64) promstorage.SeriesRef { return promstorage.SeriesRef(id + 1) }

// addPortion is the number of series that are added before readers have a turn.
const addPortion = 512

// add indexes series, whose IDs are above those of all that were added before. It returns how
// many values of labels were new.
func (p *postings) add(list []*Series) (values int) {
	for len(list) > 0 {
		n := min(addPortion, len(list))
		values += p.addLocking(list[:n])
		list = list[n:]
	}
	return values
}

func (p *postings) addLocking(list []*Series) (values int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range list {
		if s.Left() {
			continue
		}
		ref, i := posting(s.ID), 0
		s.Labels.Range(func(l promlabels.Label) {
			list := p.valuesLocked(i, l.Name).listOf(l.Value, ref)
			if list.refs.empty() {
				values++
			}
			list.refs.add(ref)
			i++
		})
	}
	return values
}

// valuesLocked returns the values of a series' label number i, and makes them if the
// name is new.
func (p *postings) valuesLocked(i int, name string) *labelPostings {
	if i < len(p.before) && p.before[i].name == name {
		return p.before[i]
	}
	v := p.names[name]
	if v == nil {
		v = &labelPostings{name: name, lists: map[string]*valueList{}}
		p.names[name] = v
	}
	p.before = append(p.before[:min(i, len(p.before))], v)
	return v
}

// listOf returns the list of a value, and makes it for the series ref if there is none. It is nearly
// always that of the series before, or the one that came after it earlier: senders
// write metric by metric or host by host.
func (v *labelPostings) listOf(value string, ref promstorage.SeriesRef) *valueList {
	before := v.newest
	if before != nil && before.value == value {
		return before
	}
	if before != nil && before.next != nil && before.next.value == value && !before.next.refs.empty() {
		v.newest = before.next
		return v.newest
	}
	list := v.lists[value]
	if list == nil {
		list = &valueList{postingList: postingList{value: value}}
		v.lists[value] = list
		v.order.add(orderedValue{value: value, first: ref, list: list})
	}
	if v.newest = list; before != nil {
		before.next = list
	}
	return list
}

// remove takes series out of the lists of labels, and returns how many values no series has
// any more.
//
// A label such as cluster has a list of nearly all series, so lists are filtered without p.mu. That is safe because nothing else
// replaces a list meanwhile, and additions go to its end.
func (p *postings) remove(refs map[promstorage.SeriesRef]struct{}, labels map[promlabels.Label]struct{}) (values int) {
	p.removing.Lock()
	defer p.removing.Unlock()
	emptied := map[string]struct{}{}
	for l := range labels {
		before := p.refsOf(l)
		if !before.empty() && p.replace(l, before.without(refs), before.last) {
			emptied[l.Name] = struct{}{}
			values++
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.forgetLocked(emptied)
	return values
}

// refsOf returns the series that have a label now.
func (p *postings) refsOf(l promlabels.Label) refList {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if v := p.names[l.Name]; v != nil && v.lists[l.Value] != nil {
		return v.lists[l.Value].refs
	}
	return refList{}
}

// forgetLocked takes emptied lists out of the order of some labels.
func (p *postings) forgetLocked(names map[string]struct{}) {
	for name := range names {
		if v := p.names[name]; v != nil {
			v.order.removeEmpty()
		}
	}
}

// replace puts left in the place of a label's series up to and including upTo, and keeps those that were added since. It reports
// whether the list was emptied. It then stays in the order until forgetLocked. p.removing is held, so the list exists.
func (p *postings) replace(l promlabels.Label, left refList, upTo promstorage.SeriesRef) (emptied bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.names[l.Name]
	list := v.lists[l.Value]
	added := list.refs.iterator()
	for more := added.Seek(upTo + 1); more; more = added.Next() {
		left.add(added.at)
	}
	if list.refs = left; !left.empty() {
		return false
	}
	list.next = nil // Else removed lists could hold on to one another.
	delete(v.lists, l.Value)
	if v.newest == list {
		v.newest = nil
	}
	if len(v.lists) == 0 {
		delete(p.names, l.Name)
		p.before = nil
	}
	return true
}

// labelNames returns all names, in no order.
func (p *postings) labelNames() []string {
	p.mu.RLock()
	defer p.mu.RUnlock()
	out := make([]string, 0, len(p.names))
	for name := range p.names {
		out = append(out, name)
	}
	return out
}

// valuePortion is the number of lists that are copied before writers have a turn.
const valuePortion = 1024

// values returns copies of the lists of a label, in no order.
func (p *postings) values(name string) iter.Seq[postingList] {
	return func(yield func(postingList) bool) {
		left := p.order(name).values
		portion := make([]postingList, 0, min(valuePortion, len(left)))
		for len(left) > 0 {
			n := min(valuePortion, len(left))
			portion, left = p.copyLists(portion[:0], left[:n]), left[n:]
			for _, l := range portion {
				if !yield(l) {
					return
				}
			}
		}
	}
}

// copyLists appends copies of the lists that are not empty.
func (p *postings) copyLists(to []postingList, from []orderedValue) []postingList {
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, v := range from {
		if !v.list.refs.empty() {
			to = append(to, v.list.postingList)
		}
	}
	return to
}

// refs returns the series of a list as they are now.
func (p *postings) refs(l *valueList) refList {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return l.refs
}

// order returns the values of a label; there may be emptied ones among them.
func (p *postings) order(name string) valueOrder {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if v := p.names[name]; v != nil {
		return v.order
	}
	return valueOrder{}
}

// sorted is like order, by value. What was sorted stays so: the next caller sorts only
// what came since.
func (p *postings) sorted(name string) []orderedValue {
	p.mu.RLock()
	v := p.names[name]
	if v == nil {
		p.mu.RUnlock()
		return nil
	}
	order := v.order
	p.mu.RUnlock()
	sorted := order.sort()
	if sorted.changes != order.changes {
		p.mu.Lock()
		defer p.mu.Unlock()
		v.order.replace(order, sorted) // Not that of the name: all its values may have left and others come.
	}
	return sorted.values
}

// matching returns the series that have a label with a value that match is true of;
// nil is any.
func (p *postings) matching(ctx context.Context, name string, match func(string) bool) index.Postings {
	var lists []index.Postings
	for l := range p.values(name) {
		if len(lists)%valuePortion == 0 && ctx.Err() != nil {
			return index.ErrPostings(ctx.Err())
		}
		if match == nil || match(l.value) {
			lists = append(lists, l.refs.iterator())
		}
	}
	return index.Merge(ctx, lists...)
}

// of returns the series that have a label with one of some values.
func (p *postings) of(ctx context.Context, name string, values ...string) index.Postings {
	p.mu.RLock()
	defer p.mu.RUnlock()
	v := p.names[name]
	if v == nil {
		return index.EmptyPostings()
	}
	var lists []index.Postings
	for _, value := range values {
		if l := v.lists[value]; l != nil {
			lists = append(lists, l.refs.iterator())
		}
	}
	return index.Merge(ctx, lists...)
}

// Match calls fn with the series whose labels match, in the order of their IDs,
// until it returns false. All series that were made before the call are asked.
func (t *Index) Match(ctx context.Context, matchers []*promlabels.Matcher, fn func(*Series) (more bool)) error {
	matchers = selective(matchers)
	if len(matchers) == 0 {
		t.byID.All(func(_ uint64, s *Series) bool { return fn(s) })
		return nil
	}
	t.indexAll()
	p, err := tsdb.PostingsForMatchers(ctx, postingsReader{tenant: t}, matchers...)
	if err != nil {
		return fmt.Errorf("match active series: %w", err)
	}
	if err := t.each(p, fn); err != nil {
		return fmt.Errorf("match active series: %w", err)
	}
	return nil
}

// each calls fn with the series of p until it returns false.
func (t *Index) each(p index.Postings, fn func(*Series) (more bool)) error {
	for p.Next() {
		if s := t.byID.Get(uint64(p.At()) - 1); s != nil && !fn(s) {
			return nil
		}
	}
	return p.Err()
}

// selective returns the matchers without those that every series matches: every
// series has a name.
func selective(matchers []*promlabels.Matcher) []*promlabels.Matcher {
	var out []*promlabels.Matcher
	for _, m := range matchers {
		anything := m.Type == promlabels.MatchRegexp && m.Value == ".*"
		named := m.Name == promlabels.MetricName &&
			(m.Type == promlabels.MatchRegexp && m.Value == ".+" || m.Type == promlabels.MatchNotEqual && m.Value == "")
		if !anything && !named {
			out = append(out, m)
		}
	}
	return out
}

// LabelNames returns the label names of the series with an ID that holds is true of,
// sorted.
func (t *Index) LabelNames(ctx context.Context, holds func(id uint64) bool) ([]string, error) {
	t.indexAll()
	var out []string
	for _, name := range t.postings.labelNames() {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		anyHeld := func(v orderedValue) bool { return t.anyHeld(v, holds) } // Nearly always those of the first value are.
		if slices.ContainsFunc(t.postings.order(name).values, anyHeld) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out, nil
}

// LabelValues returns the values of one label of the series with an ID that holds is
// true of, sorted. It stops at limit, unless that is 0.
func (t *Index) LabelValues(ctx context.Context, name string, limit int, holds func(id uint64) bool) ([]string, error) {
	t.indexAll()
	values := t.postings.sorted(name)
	if limit == 0 || limit > len(values) {
		limit = len(values)
	}
	out := make([]string, 0, limit)
	for i, v := range values {
		if len(out) == limit {
			break
		}
		if i%valuePortion == 0 && ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if t.anyHeld(v, holds) {
			out = append(out, v.value)
		}
	}
	return out, nil
}

// anyHeld looks for one series with a value. It is nearly always the first.
func (t *Index) anyHeld(v orderedValue, holds func(id uint64) bool) bool {
	if holds(uint64(v.first) - 1) {
		return true
	}
	for ref := range t.postings.refs(v.list).all() {
		if holds(uint64(ref) - 1) {
			return true
		}
	}
	return false
}

// postingsReader is as much of an IndexReader as PostingsForMatchers uses.
type postingsReader struct {
	tsdb.IndexReader
	tenant *Index
}

func (r postingsReader) Postings(ctx context.Context, name string, values ...string) (index.Postings, error) {
	if all, _ := index.AllPostingsKey(); name == all {
		return r.tenant.allPostings(), nil
	}
	return r.tenant.postings.of(ctx, name, values...), nil
}

func (r postingsReader) PostingsForLabelMatching(ctx context.Context, name string, match func(string) bool) index.Postings {
	return r.tenant.postings.matching(ctx, name, match)
}

func (r postingsReader) PostingsForAllLabelValues(ctx context.Context, name string) index.Postings {
	return r.tenant.postings.matching(ctx, name, nil)
}

// allPostings returns every series. Few questions need them, so no list is kept.
func (t *Index) allPostings() index.Postings {
	refs := make([]promstorage.SeriesRef, 0, t.Len())
	t.byID.All(func(id uint64, _ *Series) bool {
		refs = append(refs, posting(id))
		return true
	})
	return index.NewListPostings(refs)
}

// refList is the series that have one label, ascending, none of them 0. Neighbours mostly have most
// labels in common, so it is a byte or two for each. A copy stays as it is: what it has is not
// changed, only added to at the end. The zero value is empty.
type refList struct {
	distances []byte // Of each series from the one before, as varints.
	last      promstorage.SeriesRef
	portions  []portion // matchesAll but the first.
}

// portion is where some of the distances begin, so that a search need not read all before them.
type portion struct {
	before promstorage.SeriesRef // The last series before it.
	at     uint32
	count  uint32 // Of the series before it.
}

// portionBytes is the size of a portion from which the next one begins.
const portionBytes = 128

func (l refList) empty() bool { return l.last == 0 }

// lastPortion returns the portion that series are added to.
func (l *refList) lastPortion() portion {
	if n := len(l.portions); n > 0 {
		return l.portions[n-1]
	}
	return portion{}
}

// continuationBits are the bits of eight bytes that are set unless the byte ends a varint.
const continuationBits = 0x8080808080808080

// len returns the number of series. It counts those of the last portion, because a field would enlarge every value's list.
func (l *refList) len() int {
	last := l.lastPortion()
	rest := l.distances[last.at:]
	n := int(last.count) + len(rest)
	for ; len(rest) >= 8; rest = rest[8:] {
		n -= bits.OnesCount64(binary.LittleEndian.Uint64(rest) & continuationBits)
	}
	for _, b := range rest {
		n -= int(b >> 7)
	}
	return n
}

// add puts a series at the end.
func (l *refList) add(ref promstorage.SeriesRef) {
	if len(l.distances)-int(l.lastPortion().at) >= portionBytes {
		l.portions = append(l.portions, portion{before: l.last, at: uint32(len(l.distances)), count: uint32(l.len())})
	}
	if len(l.distances) == cap(l.distances) {
		l.distances = slices.Grow(l.distances, max(8, len(l.distances))) // append copies long lists four times as often.
	}
	l.distances = binary.AppendUvarint(l.distances, uint64(ref-l.last))
	l.last = ref
}

// all returns the series.
func (l refList) all() iter.Seq[promstorage.SeriesRef] {
	return func(yield func(promstorage.SeriesRef) bool) {
		for it := l.iterator(); it.Next(); {
			if !yield(it.at) {
				return
			}
		}
	}
}

// without returns a new list that lacks some series.
func (l refList) without(refs map[promstorage.SeriesRef]struct{}) (left refList) {
	for ref := range l.all() {
		if _, removed := refs[ref]; !removed {
			left.add(ref)
		}
	}
	return left
}

// iterator returns what tsdb/index combines.
func (l refList) iterator() *refIterator { return &refIterator{list: l} }

// refIterator is an index.Postings.
type refIterator struct {
	list refList
	next int // Where in the distances.
	at   promstorage.SeriesRef
}

func (it *refIterator) Next() bool {
	if it.next == len(it.list.distances) {
		it.at = 0
		return false
	}
	d := uint64(it.list.distances[it.next])
	if it.next++; d >= 0x80 {
		var n int
		d, n = binary.Uvarint(it.list.distances[it.next-1:])
		it.next += n - 1
	}
	it.at += promstorage.SeriesRef(d)
	return true
}

func (it *refIterator) Seek(ref promstorage.SeriesRef) bool {
	if it.at >= ref {
		return true
	}
	if ref > it.list.last {
		it.at, it.next = 0, len(it.list.distances)
		return false
	}
	if it.Next() && it.at < ref {
		it.skipPortions(ref)
	}
	for it.at != 0 && it.at < ref {
		it.skipShortDistances(ref)
		it.Next()
	}
	return it.at != 0
}

// skipPortions moves ahead to the portion that would have ref.
func (it *refIterator) skipPortions(ref promstorage.SeriesRef) {
	portions := it.list.portions
	i := sort.Search(len(portions), func(i int) bool { return portions[i].before >= ref }) - 1
	if i >= 0 && int(portions[i].at) > it.next {
		it.at, it.next = portions[i].before, int(portions[i].at)
	}
}

// skipShortDistances passes series before ref, eight at a time, for as long as their distances are single bytes.
func (it *refIterator) skipShortDistances(ref promstorage.SeriesRef) {
	const evenBytes = 0x00ff00ff00ff00ff
	for rest := it.list.distances[it.next:]; len(rest) >= 8; rest = rest[8:] {
		word := binary.LittleEndian.Uint64(rest)
		pairs := word&evenBytes + word>>8&evenBytes
		sum := promstorage.SeriesRef(pairs * 0x0001000100010001 >> 48) // The top 16 bits of the product are the sum of all four pairs.
		if word&continuationBits != 0 || it.at+sum >= ref {
			return
		}
		it.at, it.next = it.at+sum, it.next+8
	}
}

func (it *refIterator) At() promstorage.SeriesRef { return it.at }

func (it *refIterator) Err() error { return nil }

// postingList is the series that have one label.
type postingList struct {
	value string
	refs  refList
}

// valueList is a postingList in its place.
type valueList struct {
	postingList
	next *valueList // Which a series was added to after this one, at last; nil: none. It may be emptied.
}

// valueOrder is the values of a label in an order: those that somebody wanted sorted,
// then the others as they came. A copy of it stays as it is: what is in values is not
// changed, only added to at the end.
type valueOrder struct {
	values  []orderedValue
	sorted  int // How many are.
	changes int // How often it was made anew.
}

// orderedValue has beside a list what mostly is enough to know of it, so that going
// through all values reads memory in order.
type orderedValue struct {
	value string
	first promstorage.SeriesRef // Which the list was made for; it may have left.
	list  *valueList            // It may be emptied.
}

// add puts a value at the end.
func (o *valueOrder) add(v orderedValue) { o.values = append(o.values, v) }

// removeEmpty makes it anew without the values that no series has any more.
func (o *valueOrder) removeEmpty() {
	left, sorted := make([]orderedValue, 0, len(o.values)), 0
	for i, v := range o.values {
		if v.list.refs.empty() {
			continue
		}
		if left = append(left, v); i < o.sorted {
			sorted++
		}
	}
	*o = valueOrder{values: left, sorted: sorted, changes: o.changes + 1}
}

// sort returns it with all values sorted: itself, if they are.
func (o valueOrder) sort() valueOrder {
	if o.sorted == len(o.values) {
		return o
	}
	added := series.SortRuns(slices.Clone(o.values[o.sorted:]), compareValues) // Senders mostly have an order.
	return valueOrder{values: mergeValues(o.values[:o.sorted], added), sorted: len(o.values), changes: o.changes + 1}
}

// replace puts what was made of before, an earlier copy, in its place, and keeps what
// was added since. If it was made anew meanwhile, it stays as it is.
func (o *valueOrder) replace(before, made valueOrder) {
	if o.changes == before.changes {
		made.values = append(made.values, o.values[len(before.values):]...)
		*o = made
	}
}

func compareValues(a, b orderedValue) int { return strings.Compare(a.value, b.value) }

func mergeValues(a, b []orderedValue) []orderedValue {
	if len(a) == 0 {
		return b
	}
	out := make([]orderedValue, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if compareValues(b[0], a[0]) < 0 {
			out, b = append(out, b[0]), b[1:]
		} else {
			out, a = append(out, a[0]), a[1:]
		}
	}
	return append(append(out, a...), b...)
}
