package pipeline

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// Stored gives access to the samples that imports are compared with. Its sources must not apply query limits, or count reads as
// uses of a metric.
type Stored struct {
	// Samples may be nil. Write.Overlap then has no effect.
	Samples series.Source
	// Downsampled may be nil.
	Downsampled aggregate.Source
	// MayHave returns the indexes of the wanted series that a read of a time range may find. It is much cheaper than a read that
	// finds nothing, which is the usual case. It may be nil.
	MayHave func(context.Context, series.Tenant, series.TimeRange, []series.Identified) ([]int, error)
	// Memory opens a reservation of query memory. It may be nil.
	Memory func() *budget.Reservation
}

// storedReader reads the stored samples of the series of one batch.
type storedReader struct {
	Stored
	tenant series.Tenant
}

// storedVisitor receives the stored samples of a series, without staleness markers. There is at least one. They are valid until
// it returns. It can be called twice with the same samples.
type storedVisitor func(*importedSeries, *series.Samples) error

// storedSelection is the selector for some series of a batch. It can match others too.
type storedSelection struct {
	wanted []*importedSeries
	key    []byte // Scratch.

	// These are built on first use, because most series need no read, and most reads find nothing.
	ids      []series.Identified
	matchers func() []*labels.Matcher
	byID     map[series.Identity]*importedSeries
}

func selectionOf(wanted []*importedSeries) *storedSelection {
	return &storedSelection{wanted: wanted, matchers: sync.OnceValue(func() []*labels.Matcher {
		var selector series.Selector
		for _, s := range wanted {
			selector.Add(s.key)
		}
		return selector.Matchers()
	})}
}

// subset returns the selection of some of the wanted series. Building matchers costs about as much as a read that finds nothing,
// so they are reused if most series remain.
func (x *storedSelection) subset(wanted []*importedSeries) *storedSelection {
	switch {
	case len(wanted) == len(x.wanted):
		return x
	case 2*len(wanted) > len(x.wanted):
		return &storedSelection{wanted: wanted, matchers: x.matchers}
	default:
		return selectionOf(wanted)
	}
}

func (x *storedSelection) identified() []series.Identified {
	if x.ids == nil {
		x.ids = make([]series.Identified, len(x.wanted))
		for i, s := range x.wanted {
			x.ids[i] = s.Identified
		}
	}
	return x.ids
}

// find returns the wanted series with the given labels, or nil.
func (x *storedSelection) find(ls labels.Labels) *importedSeries {
	if x.byID == nil {
		x.byID = make(map[series.Identity]*importedSeries, len(x.wanted))
		for _, s := range x.wanted {
			x.byID[s.Identity] = s
		}
	}
	x.key = series.AppendKey(x.key[:0], ls)
	return x.byID[series.IdentityOf(x.key)]
}

// read calls visit for each of the series that has samples in a time range. Where raw samples were dropped, the first and the
// last sample of each downsampled interval are all that is left, and count as stored.
func (r *storedReader) read(ctx context.Context, selection *storedSelection, times series.TimeRange, visit storedVisitor) error {
	if r.MayHave == nil {
		return r.readInParts(ctx, selection, times, visit)
	}
	indexes, err := r.MayHave(ctx, r.tenant, times, selection.identified())
	if err != nil || len(indexes) == 0 {
		return err
	}
	candidates := make([]*importedSeries, len(indexes))
	for n, i := range indexes {
		candidates[n] = selection.wanted[i]
	}
	return r.readInParts(ctx, selection.subset(candidates), times, visit)
}

// readInParts selects all series at once, unless that needs more memory than a query may have.
func (r *storedReader) readInParts(ctx context.Context, selection *storedSelection, times series.TimeRange, visit storedVisitor) error {
	err := r.readAtOnce(ctx, selection, times, visit)
	if _, tooLarge := errors.AsType[*budget.TooLargeError](err); !tooLarge || len(selection.wanted) == 1 {
		return err
	}
	half := len(selection.wanted) / 2
	if err := r.readInParts(ctx, selectionOf(selection.wanted[:half]), times, visit); err != nil {
		return err
	}
	return r.readInParts(ctx, selectionOf(selection.wanted[half:]), times, visit)
}

func (r *storedReader) readAtOnce(ctx context.Context, selection *storedSelection, times series.TimeRange, visit storedVisitor) (err error) {
	if r.Memory != nil {
		memory := r.Memory()
		defer memory.Close()
		ctx = budget.WithReservation(ctx, memory)
	}
	q := series.Query{Matchers: selection.matchers(), MinT: times.MinT, MaxT: times.MaxT, Unsorted: true, AnyOrder: true}
	// Raw samples are selected first. If they are dropped in the meantime, they are then seen twice rather than never.
	set, err := r.Samples.Select(ctx, r.tenant, q)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	edges, err := r.readDropped(ctx, q, selection)
	if err != nil {
		return err
	}
	var raw, merged series.Samples
	var reserved int64 // The buffers are reused, so the largest series counts.
	deliver := func(s *importedSeries, stored *series.Samples) error {
		if removeStale(stored); stored.Len() == 0 {
			return nil
		}
		if need := storedSampleBytes*int64(stored.Len()) + stored.HistogramBytes() + s.workingBytes(); need > reserved {
			if err := budget.Reserve(ctx, need-reserved); err != nil {
				return err
			}
			reserved = need
		}
		return visit(s, stored)
	}
	for set.Next() {
		found := set.At()
		s := selection.find(found.Labels())
		if s == nil {
			continue
		}
		if err := found.Read(&raw); err != nil {
			return err
		}
		stored := &raw
		if dropped := edges[s]; dropped != nil {
			series.Merge(&merged, &raw, dropped)
			stored = &merged
			delete(edges, s)
		}
		if err := deliver(s, stored); err != nil {
			return err
		}
	}
	if err := set.Err(); err != nil { // The remaining series may have raw samples too, and a visitor's marks cannot be undone.
		return err
	}
	for s, dropped := range edges {
		if err := deliver(s, dropped); err != nil {
			return err
		}
	}
	return nil
}

// storedSampleBytes is the memory of a stored sample, including the working memory of Covered.
const storedSampleBytes = 48

// readDropped returns the first and last samples of the downsampled intervals whose raw samples were dropped.
func (r *storedReader) readDropped(ctx context.Context, q series.Query, selection *storedSelection) (map[*importedSeries]*series.Samples, error) {
	if r.Downsampled == nil {
		return nil, nil
	}
	resolutions, err := aggregate.DroppedResolutions(ctx, r.Downsampled, r.tenant, q)
	if err != nil {
		return nil, err
	}
	edges := map[*importedSeries]*series.Samples{}
	isWanted := func(ls labels.Labels) bool { return selection.find(ls) != nil }
	addEdges := func(ls labels.Labels, rows *aggregate.Buckets) error {
		if err := budget.Reserve(ctx, 2*storedSampleBytes*int64(rows.Len())); err != nil {
			return err
		}
		s := selection.find(ls)
		if edges[s] == nil {
			edges[s] = &series.Samples{}
		}
		series.MergeInto(edges[s], edgesOf(rows, q.MinT, q.MaxT))
		return nil
	}
	for _, resolution := range resolutions {
		dropped := aggregate.DroppedQuery{Query: q, Resolution: resolution, Wanted: isWanted}
		if err := aggregate.EachDropped(ctx, r.Downsampled, r.tenant, dropped, addEdges); err != nil {
			return nil, err
		}
	}
	return edges, nil
}

// edgesOf returns those first and last samples of rows that are in a time range.
func edgesOf(rows *aggregate.Buckets, minT, maxT int64) *series.Samples {
	edges := &series.Samples{}
	add := func(t int64, v float64) {
		if t >= minT && t <= maxT {
			edges.AppendFloat(t, v, 0)
		}
	}
	for i := range rows.Len() {
		if rows.Counts[i] > 0 {
			add(rows.FirstTimes[i], rows.Firsts[i])
		}
		if rows.Counts[i] > 1 {
			add(rows.LastTimes[i], rows.Lasts[i])
		}
	}
	return edges
}

// removeStale removes the staleness markers from s, and the start timestamps.
func removeStale(s *series.Samples) {
	n := 0
	for i := range s.Len() {
		if s.IsStale(i) {
			continue
		}
		s.Times[n], s.Values[n] = s.Times[i], s.Values[i]
		if s.Histograms != nil {
			s.Histograms[n] = s.Histograms[i]
		}
		n++
	}
	s.Times, s.Values, s.Starts = s.Times[:n], s.Values[:n], nil
	if s.Histograms != nil {
		s.Histograms = s.Histograms[:n]
	}
}

// readNearest calls visit with the samples of each series in the first of the windows that has any.
//
// Query.Newest cannot replace the windows. It only looks back, may return a staleness marker, and can read a whole series.
func (r *storedReader) readNearest(ctx context.Context, selection *storedSelection, windows iter.Seq[series.TimeRange], visit storedVisitor) error {
	for window := range windows {
		if len(selection.wanted) == 0 {
			break
		}
		found := map[*importedSeries]bool{}
		err := r.read(ctx, selection, window, func(s *importedSeries, stored *series.Samples) error {
			found[s] = true
			return visit(s, stored)
		})
		if err != nil {
			return err
		}
		if len(found) > 0 {
			selection = selectionOf(slices.DeleteFunc(slices.Clone(selection.wanted), func(s *importedSeries) bool { return found[s] }))
		}
	}
	return nil
}

// The search for a neighbour starts with a window of an hour, and the windows grow. So a near one is cheap to read, and six
// selects cover several years.
const firstWindow, windowGrowth = 60 * 60 * 1000, 8

// windowsAfter yields consecutive ranges for all times after t. The one that reaches the present is the last.
func windowsAfter(t, now int64) iter.Seq[series.TimeRange] {
	return func(yield func(series.TimeRange) bool) {
		for size := int64(firstWindow); t+size < now; size *= windowGrowth {
			if !yield(series.TimeRange{MinT: t + 1, MaxT: t + size}) {
				return
			}
			t += size
		}
		yield(series.TimeRange{MinT: t + 1, MaxT: series.MaxStoredTime})
	}
}

// windowsBefore yields consecutive ranges for all times before t, newest first. The one that reaches 1970 is the last.
func windowsBefore(t int64) iter.Seq[series.TimeRange] {
	return func(yield func(series.TimeRange) bool) {
		for size := int64(firstWindow); t-size > 0; size *= windowGrowth {
			if !yield(series.TimeRange{MinT: t - size, MaxT: t - 1}) {
				return
			}
			t -= size
		}
		yield(series.TimeRange{MinT: -series.MaxStoredTime, MaxT: t - 1})
	}
}
