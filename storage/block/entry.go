package block

import (
	"context"
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// Entry is one series of a file. It is smaller than its Ref, and stays valid after the file is closed.
type Entry struct {
	index *Index
	at    int32
}

// Sizes in memory.
const (
	entryBytes        = 16
	refBytes          = 64
	labelCacheBytes   = 24 // For a series whose label set has not been built.
	copiedSeriesBytes = 96 // In the arrays of an Index.
	pooledBytes       = 48 // In a LabelPool.
)

// Ref returns the rows and times of the series.
func (e Entry) Ref() Ref {
	x, i := e.index, e.at
	ref := Ref{labelled: x, at: i, FirstRow: x.firstRow[i], Rows: x.endRow[i] - x.firstRow[i], MinT: x.minT[i], MaxT: x.maxT[i], Number: e.Number()}
	if x.presence != nil {
		ref.Presence = Presence(x.presence[i])
	}
	return ref
}

// Number returns the position of the series in its file.
func (e Entry) Number() int32 {
	if e.index.numbers != nil {
		return e.index.numbers[e.at]
	}
	return e.index.firstSeries + e.at
}

// SharesBlock reports whether two entries keep the same part of an index in memory.
func (e Entry) SharesBlock(other Entry) bool { return e.index == other.index }

// Labels returns the labels of the series.
func (e Entry) Labels() labels.Labels { return e.index.Labels(int(e.at)) }

// TemporaryLabels is Labels for a caller that does not keep the result. It adds nothing to the memory of the block.
func (e Entry) TemporaryLabels() labels.Labels {
	if x := e.index; x.labels != nil && x.labels[e.at].Load() == nil {
		return x.makeLabels(int(e.at))
	}
	return e.Labels()
}

// Label returns the value of one label of a series from File.Match, without building the others.
func (e Entry) Label(name string) string {
	x := e.index
	k := x.position(x.shapes[x.shape[e.at]], name)
	if k < 0 {
		return ""
	}
	return x.symbols[x.values[int(x.firstVal[e.at])+k]]
}

// LabelBytes estimates the memory that Labels may have to allocate.
func (e Entry) LabelBytes() int64 { return e.index.labelBytes / int64(max(e.index.series(), 1)) }

// Identity returns the identity of the series.
func (e Entry) Identity() series.Identity { return e.index.Identity(int(e.at)) }

// groupsOf returns the page groups with rows of series i.
func (x *Index) groupsOf(i int) []Group {
	return x.Groups[x.GroupAt(x.firstRow[i]) : x.GroupAt(x.endRow[i]-1)+1]
}

// readableRange returns the times at which a caller of Find may read samples. Readers of aggregates look beyond the query's range.
func (f *form) readableRange(q *series.Query) series.TimeRange {
	switch {
	case f != &samples:
		return series.TimeRange{MinT: minTime, MaxT: maxTime}
	case q.NoSamples:
		return series.TimeRange{MinT: maxTime, MaxT: minTime}
	}
	return series.TimeRange{MinT: q.MinT, MaxT: q.MaxT}
}

func (g *Group) overlaps(r series.TimeRange) bool { return g.MinT <= r.MaxT && g.MaxT >= r.MinT }

// hasLongSeries reports whether page groups are most of the memory of x. A month of one native histogram has about 300.
func (x *Index) hasLongSeries() bool { return len(x.Groups) > 4*x.series() }

// isMostlyNeeded reports whether a query needs at least half of a block: of its series and, if those are long, of its page groups.
func (x *Index) isMostlyNeeded(matches []int32, readable series.TimeRange) bool {
	if 2*len(matches) < x.series() {
		return false
	}
	return !x.hasLongSeries() || 2*x.countGroups(matches, readable) >= len(x.Groups)
}

// countGroups returns how many page groups of some series overlap a time range. A group that they share counts for each.
// Reads and copies may need fewer; see Ref.narrowedGroups.
func (x *Index) countGroups(some []int32, r series.TimeRange) (n int) {
	for _, i := range some {
		groups := x.groupsOf(int(i))
		for k := range groups {
			if groups[k].overlaps(r) {
				n++
			}
		}
	}
	return n
}

// groupBytes returns the memory of the page groups that copies of some series have. For short series, it is an estimate from the
// average number per row.
func (x *Index) groupBytes(some []int32, readable series.TimeRange) int64 {
	if x.hasLongSeries() {
		return int64(x.countGroups(some, readable)) * x.form.groupBytes()
	}
	var rows int64
	for _, i := range some {
		rows += x.endRow[i] - x.firstRow[i]
	}
	groups := int64(len(some)) + int64(float64(len(x.Groups))*float64(rows)/float64(x.rows()-x.firstRow[0]))
	return min(groups, int64(len(x.Groups))) * x.form.groupBytes()
}

// grow makes room for n calls of copySeries.
func (x *Index) grow(n int) {
	x.numbers, x.presence, x.copied = slices.Grow(x.numbers, n), slices.Grow(x.presence, n), slices.Grow(x.copied, n)
	x.firstRow, x.endRow = slices.Grow(x.firstRow, n), slices.Grow(x.endRow, n)
	x.minT, x.maxT = slices.Grow(x.minT, n), slices.Grow(x.maxT, n)
}

// copySeries adds a series of another index, which must follow the series that x has.
func (x *Index) copySeries(e Entry, shared copiedSeries) Entry {
	ref := e.Ref()
	x.numbers, x.presence = append(x.numbers, ref.Number), append(x.presence, byte(ref.Presence))
	x.firstRow, x.endRow = append(x.firstRow, ref.FirstRow), append(x.endRow, ref.FirstRow+ref.Rows)
	x.minT, x.maxT = append(x.minT, ref.MinT), append(x.maxT, ref.MaxT)
	x.copied = append(x.copied, shared)
	for _, g := range ref.narrowedGroups(*x.readable) {
		n := len(x.Groups)
		if isNew := n == 0 || x.Groups[n-1].Key < g.Key; isNew && g.overlaps(*x.readable) {
			g.Pages = slices.Clone(g.Pages)
			x.Groups = append(x.Groups, g)
		}
	}
	return Entry{x, int32(len(x.numbers) - 1)}
}

type copiedSeries struct {
	labels   labels.Labels
	identity series.Identity
}

// LabelPool gives each series one label set, however many files of a query have it. The zero value is ready for concurrent use.
type LabelPool struct {
	mu   sync.Mutex
	sets map[series.Identity]labels.Labels
}

// get reserves memory for a series that is new to the pool.
func (p *LabelPool) get(ctx context.Context, e Entry) (copiedSeries, error) {
	id := e.Identity()
	p.mu.Lock()
	ls, found := p.sets[id]
	if !found {
		if p.sets == nil {
			p.sets = map[series.Identity]labels.Labels{}
		}
		ls = e.Labels()
		p.sets[id] = ls
	}
	p.mu.Unlock()
	if found {
		return copiedSeries{ls, id}, nil
	}
	return copiedSeries{ls, id}, budget.Reserve(ctx, pooledBytes+e.LabelBytes())
}

// Cursor visits all series of a file in order, and holds one block at a time. It is used by one goroutine.
type Cursor struct {
	ctx   context.Context
	file  *File
	root  *root
	block int // The next one to read.
	entry Entry
	err   error
}

// Cursor returns a cursor that is before the first series.
func (f *File) Cursor(ctx context.Context) *Cursor { return &Cursor{ctx: ctx, file: f} }

// Next advances to the next series. It returns false at the end and after an error.
func (c *Cursor) Next() bool {
	if c.root == nil && c.err == nil {
		c.root, _, c.err = c.file.root(c.ctx) // Its memory stays reserved until the query ends.
	}
	for c.err == nil {
		if x := c.entry.index; x != nil && int(c.entry.at)+1 < x.series() {
			c.entry.at++
			return true
		}
		if c.block == len(c.root.blocks) {
			break
		}
		var x *Index
		if x, c.err = c.file.block(c.ctx, c.root, c.block); c.err == nil {
			c.block, c.entry = c.block+1, Entry{x.withLabelCache(), -1}
		}
	}
	return false
}

// Entry returns the current series.
func (c *Cursor) Entry() Entry { return c.entry }

// Err returns the error that ended the iteration, if any.
func (c *Cursor) Err() error { return c.err }

// EachRef calls fn for every series in file order, and stops at the first error.
func (f *File) EachRef(ctx context.Context, fn func(Ref) error) error {
	c := f.Cursor(ctx)
	for c.Next() {
		if err := fn(c.Entry().Ref()); err != nil {
			return err
		}
	}
	return c.Err()
}
