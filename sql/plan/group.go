package plan

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Group is a set of sources in which some series has samples of one time range
// in more than one: that range, MinT … MaxT, must be deduplicated.
type Group struct {
	Sources    []int // Sorted: oldest written first.
	MinT, MaxT int64
}

// Overlap is what two sources share.
type Overlap struct {
	Any        bool
	MinT, MaxT int64
}

// maxGroups bounds the conditions in a view. More groups are taken as one, which is
// correct too, and slower.
const maxGroups = 16

// Groups finds the groups among sources, which are in the order of writing.
// overlap says what sources i and j, whose times meet, share. A source that shares nothing with any other is in no group.
func Groups(sources []*Source, overlap func(i, j int) Overlap) []Group {
	group := make([]int, len(sources)) // Of union-find.
	for i := range group {
		group[i] = i
	}
	root := func(i int) int {
		for group[i] != i {
			i = group[i]
		}
		return i
	}
	type edge struct {
		i int
		Overlap
	}
	var edges []edge
	eachPair(sources, func(i, j int) {
		o := overlap(i, j)
		if !o.Any {
			return
		}
		edges = append(edges, edge{i, o})
		group[max(root(i), root(j))] = min(root(i), root(j))
	})
	byRoot := map[int]*Group{}
	for _, e := range edges {
		g := byRoot[root(e.i)]
		if g == nil {
			g = &Group{MinT: e.MinT, MaxT: e.MaxT}
			byRoot[root(e.i)] = g
		}
		g.MinT, g.MaxT = min(g.MinT, e.MinT), max(g.MaxT, e.MaxT)
	}
	for i := range sources {
		if g := byRoot[root(i)]; g != nil {
			g.Sources = append(g.Sources, i)
		}
	}
	return fewer(byRoot)
}

// eachPair calls fn for the pairs whose times meet and that may hold the same
// series, i before j in the order of writing.
func eachPair(sources []*Source, fn func(i, j int)) {
	byStart := make([]int, len(sources))
	for i := range byStart {
		byStart[i] = i
	}
	slices.SortStableFunc(byStart, func(a, b int) int { return cmp.Compare(sources[a].MinT, sources[b].MinT) })
	for k, i := range byStart {
		for _, j := range byStart[k+1:] {
			if sources[j].MinT > sources[i].MaxT {
				break
			}
			if sources[i].meets(sources[j]) && sources[i].maySharePartition(sources[j]) {
				fn(min(i, j), max(i, j))
			}
		}
	}
}

func fewer(byRoot map[int]*Group) []Group {
	groups := make([]Group, 0, len(byRoot))
	for _, g := range byRoot {
		groups = append(groups, *g)
	}
	slices.SortFunc(groups, func(a, b Group) int { return cmp.Compare(a.Sources[0], b.Sources[0]) })
	if len(groups) <= maxGroups {
		return groups
	}
	all := Group{MinT: MaxTime, MaxT: MinTime}
	for _, g := range groups {
		all.Sources = append(all.Sources, g.Sources...)
		all.MinT, all.MaxT = min(all.MinT, g.MinT), max(all.MaxT, g.MaxT)
	}
	slices.Sort(all.Sources)
	return []Group{all}
}

// shared is the time that series of both sources have in common, from the times
// of their first and last samples: nothing where every series' samples in one
// are older than all it has in the other, which is how data in motion looks.
func shared(ctx context.Context, a, b *Source) (Overlap, error) {
	o := Overlap{MinT: MaxTime, MaxT: MinTime}
	minT, maxT := max(a.MinT, b.MinT), min(a.MaxT, b.MaxT)
	if minT > maxT {
		return o, nil
	}
	if a.Index != nil && b.Index != nil { // Compaction cuts a large metric into ranges of series.
		if overlap, err := block.SeriesRangesOverlap(ctx, a.Index, b.Index); err != nil || !overlap {
			return o, err
		}
	}
	if a.Rows > b.Rows {
		a, b = b, a
	}
	times := map[series.Identity]series.TimeRange{}
	const batch, entryBytes = 256, 80
	memory, reserved := budget.ReservationOf(ctx), int64(0)
	defer func() { memory.Shrink(reserved) }()
	var refused error
	err := a.Each(minT, maxT, func(r block.Ref) bool {
		if len(times)%batch == 0 {
			if refused = memory.Grow(ctx, batch*entryBytes); refused != nil {
				return false
			}
			reserved += batch * entryBytes
		}
		times[r.Identity()] = series.TimeRange{MinT: r.MinT, MaxT: r.MaxT}
		return true
	})
	if err = cmp.Or(err, refused); err != nil || len(times) == 0 {
		return o, err
	}
	err = b.Each(minT, maxT, func(r block.Ref) bool {
		other, found := times[r.Identity()]
		if from, to := max(r.MinT, other.MinT), min(r.MaxT, other.MaxT); found && from <= to {
			o.Any, o.MinT, o.MaxT = true, min(o.MinT, from), max(o.MaxT, to)
		}
		return true
	})
	return o, err
}

// Overlaps remembers what pairs of files share: the answer never changes. Its
// methods may be called from any goroutine.
type Overlaps struct {
	mu    sync.Mutex
	known map[overlapKey]Overlap
}

type overlapKey struct{ a, b, metric string }

const maxOverlaps = 200_000

// NewOverlaps remembers nothing yet.
func NewOverlaps() *Overlaps { return &Overlaps{known: map[overlapKey]Overlap{}} }

// Of is Shared of two sources of a metric. It answers from memory where all of the
// metric in whole files is asked for. What tombstones hide may change.
func (o *Overlaps) Of(ctx context.Context, metric string, all bool, a, b *Source) (Overlap, error) {
	if a.Masked != nil || b.Masked != nil || a.Memory() || b.Memory() || a.Unflushed || b.Unflushed || !all {
		return shared(ctx, a, b)
	}
	key := overlapKey{a.File.ID, b.File.ID, metric}
	o.mu.Lock()
	found, ok := o.known[key]
	o.mu.Unlock()
	if ok {
		return found, nil
	}
	found, err := shared(ctx, a, b)
	if err != nil {
		return found, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.known) >= maxOverlaps {
		clear(o.known)
	}
	o.known[key] = found
	return found, nil
}

// Masked is what tombstones hide of a file. nil hides nothing.
type Masked struct {
	hidden []hidden
	of     map[int32]manifest.Mask // By the series' number in the file.
	asked  map[string]bool         // Names of the labels that the tombstones match on.
}

// hidden is a series of which tombstones hide something.
type hidden struct {
	labels labels.Labels
	mask   manifest.Mask
}

// NewMasked finds what the tombstones of mask hide of the series all.
func NewMasked(mask manifest.Mask, all iter.Seq[block.Ref]) *Masked {
	m := &Masked{of: map[int32]manifest.Mask{}, asked: map[string]bool{}}
	f, hiding := newFinder(mask), map[*manifest.Tombstone]bool{}
	for r := range all {
		ls := r.Labels()
		if own := f.find(ls, r.MinT, r.MaxT); own != nil {
			m.hidden, m.of[r.Number] = append(m.hidden, hidden{ls, own}), own
			for _, t := range own {
				hiding[t] = true
			}
		}
	}
	if len(m.hidden) == 0 {
		return nil
	}
	for t := range hiding {
		for _, matchers := range slices.Concat([][]*labels.Matcher{t.Matchers}, t.Except) {
			for _, matcher := range matchers {
				m.asked[matcher.Name] = true
			}
		}
	}
	return m
}

// Shows reports whether a series may have visible samples in minT … maxT.
func (m *Masked) Shows(r block.Ref, minT, maxT int64) bool {
	return m == nil || !m.of[r.Number].Covers(max(r.MinT, minT), min(r.MaxT, maxT))
}

// finder finds the tombstones that hide a series. Many tombstones name a label's value
// each: they are found by it, so that their number hardly counts.
type finder struct {
	named map[string]map[string]manifest.Mask // By label and value.
	rest  manifest.Mask
}

func newFinder(mask manifest.Mask) *finder {
	f := &finder{named: map[string]map[string]manifest.Mask{}}
	for _, t := range mask {
		i := slices.IndexFunc(t.Matchers, func(m *labels.Matcher) bool {
			return m.Type == labels.MatchEqual && m.Name != labels.MetricName
		})
		if i < 0 {
			f.rest = append(f.rest, t)
			continue
		}
		m := t.Matchers[i]
		if f.named[m.Name] == nil {
			f.named[m.Name] = map[string]manifest.Mask{}
		}
		f.named[m.Name][m.Value] = append(f.named[m.Name][m.Value], t)
	}
	return f
}

// find returns the tombstones that hide something of a series in minT … maxT.
func (f *finder) find(ls labels.Labels, minT, maxT int64) (own manifest.Mask) {
	add := func(mask manifest.Mask) {
		for _, t := range mask {
			if t.MinT <= maxT && t.MaxT >= minT && t.HidesSeries(ls) {
				own = append(own, t)
			}
		}
	}
	add(f.rest)
	for name, values := range f.named {
		add(values[ls.Get(name)])
	}
	return own
}

// hiddenRows are those of some of a scan's files whose labels have these values.
type hiddenRows struct {
	values      string // Of the labels that tombstones ask for, as SQL, with separator between them.
	minT, maxT  int64
	first, last int // Files, both included.
}

// shown leaves out what tombstones hide of scan, which reads files. Its rows are from
// the column from to the column to, and the column of ranks counts the files from first
// on. Hidden rows are found by a join: it costs the same for one delete and for
// thousands.
func (v *View) shown(scan string, files []*Source, first int, from, to string) string {
	columns, list := v.hiddenRows(files)
	if len(list) == 0 {
		return scan
	}
	conditions := []string{"m." + to + " >= h.a", "m." + from + " <= h.b"}
	for _, c := range columns {
		conditions = append(conditions, "m."+c+" IS NOT DISTINCT FROM h."+c)
	}
	names := append([]string{"a", "b"}, columns...)
	if slices.ContainsFunc(list, func(r hiddenRows) bool { return r.first > 0 || r.last < len(files)-1 }) {
		names = append(names, "f", "g")
		conditions = append(conditions, "m."+colRank+" >= h.f", "m."+colRank+" <= h.g")
	}
	cells := make([][]string, len(names)) // By column: DuckDB reads long lists ten times as fast as rows of VALUES.
	for _, r := range list {
		row := []string{literal(r.minT), literal(r.maxT)}
		if len(columns) > 0 {
			row = append(row, strings.Split(r.values, separator)...)
		}
		row = append(row, fmt.Sprint(first+r.first), fmt.Sprint(first+r.last))
		for i := range cells {
			cells[i] = append(cells[i], row[i])
		}
	}
	for i, column := range cells {
		names[i] = unnest(column) + " AS " + names[i]
	}
	return fmt.Sprintf("SELECT * FROM (%s) m ANTI JOIN (SELECT %s) h ON %s", scan, strings.Join(names, ", "), strings.Join(conditions, " AND "))
}

// unnest makes a column of its cells.
func unnest(cells []string) string {
	if !slices.ContainsFunc(cells, func(c string) bool { return c != cells[0] }) {
		return cells[0]
	}
	return "unnest([" + strings.Join(cells, ", ") + "])"
}

// hiddenRows lists what tombstones hide of files, and the columns of the view that tell
// it from other rows: those of the labels that the tombstones ask for.
func (v *View) hiddenRows(files []*Source) (columns []string, list []hiddenRows) {
	var names []string
	for i, c := range v.Table.Columns {
		if c.Kind == Name {
			c.Label = labels.MetricName
		}
		if tombstonesTest(files, c.Label) {
			columns, names = append(columns, v.inner(i)), append(names, c.Label)
		}
	}
	last := map[hiddenRows]int{} // Where rows are in list, by what they are without their files.
	for i, f := range files {
		if f.Masked == nil {
			continue
		}
		for _, h := range f.Masked.hidden {
			values := h.values(names)
			for _, t := range h.mask {
				r := hiddenRows{values: values, minT: t.MinT, maxT: t.MaxT}
				if at, ok := last[r]; ok && list[at].last >= i-1 {
					list[at].last = i
					continue
				}
				last[r] = len(list)
				r.first, r.last = i, i
				list = append(list, r)
			}
		}
	}
	return columns, list
}

// tombstonesTest reports whether a tombstone on one of the files has a matcher for the label.
func tombstonesTest(files []*Source, label string) bool {
	return slices.ContainsFunc(files, func(s *Source) bool { return s.Masked != nil && s.Masked.asked[label] })
}

// separator is between the values of hiddenRows: no expression of SQL holds it.
const separator = "\x00"

// values are those of the labels called names, as SQL.
func (h *hidden) values(names []string) string {
	list := make([]string, len(names))
	for i, name := range names {
		list[i] = "NULL::VARCHAR"
		if value := h.labels.Get(name); value != "" {
			list[i] = Text(value)
		}
	}
	return strings.Join(list, separator)
}
