package read

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file finds the combinations of label values that have a sample, for SQL. It uses the test of exact.go, but SQL does not show
// staleness markers, so they do not count. Each file can still be judged alone, because a marker never replaces a value.

// ErrTooManyWitnesses means that the witnesses would exceed their MaxBytes.
var ErrTooManyWitnesses = errors.New("too many combinations of label values")

// witnessBytes is the memory of a witness, without its labels.
const witnessBytes = 400

// Witnesses groups series by some labels, and represents all samples of a group by one series with at most two. For every time range
// that includes Certain, that series has a sample in the range if and only if the group has one. It is safe for concurrent use.
type Witnesses struct {
	Labels   []string
	Certain  series.TimeRange // It must not be empty.
	MaxBytes int64

	mu     sync.RWMutex // Guards what follows.
	groups map[string]*witness
	bytes  int64
}

// witness has the labels of one series of its group, and no meaningful values. If the group has a sample in Witnesses.Certain, both
// times are one time in that range. Otherwise they are those of the nearest samples on either side, or math.MinInt64 and MaxInt64.
type witness struct {
	labels        labels.Labels
	before, after int64
}

func (w *witness) isCertain() bool { return w.before == w.after }

func (w *witness) Labels() labels.Labels { return w.labels }

func (w *witness) Read(dst *series.Samples) error {
	dst.Reset()
	if w.before != math.MinInt64 {
		dst.AppendFloat(w.before, 0, 0)
	}
	if w.after != math.MaxInt64 && !w.isCertain() {
		dst.AppendFloat(w.after, 0, 0)
	}
	return nil
}

// List returns the series, in an order that does not depend on which file was searched first.
func (w *Witnesses) List() (list []series.Series) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, key := range slices.Sorted(maps.Keys(w.groups)) {
		list = append(list, w.groups[key])
	}
	return list
}

func (w *Witnesses) appendKey(key []byte, valueOf func(label string) string) []byte {
	for _, name := range w.Labels {
		key = series.AppendKeyLabel(key, "", valueOf(name))
	}
	return key
}

// needs reports whether the samples of a series could change the witness of its group.
func (w *Witnesses) needs(valueOf func(label string) string) bool {
	key := w.appendKey(make([]byte, 0, 128), valueOf)
	w.mu.RLock()
	defer w.mu.RUnlock()
	found := w.groups[string(key)]
	return found == nil || !found.isCertain()
}

// Add adds the samples of a series. It reads them only if they matter.
func (w *Witnesses) Add(ctx context.Context, s series.Series) error {
	ls := s.Labels()
	if !w.needs(ls.Get) {
		return nil
	}
	samples := samplesPool.Get().(*series.Samples)
	defer samplesPool.Put(samples)
	if err := s.Read(samples); err != nil {
		return err
	}
	return w.addTimes(ctx, ls, valueTimes(samples)...)
}

// valueTimes returns the times of the samples that are not staleness markers. It overwrites s.Times.
func valueTimes(s *series.Samples) []int64 {
	times := s.Times[:0]
	for i, t := range s.Times {
		if !s.IsStale(i) {
			times = append(times, t)
		}
	}
	return times
}

func (w *Witnesses) addTimes(ctx context.Context, ls labels.Labels, times ...int64) error {
	if len(times) == 0 {
		return nil
	}
	key, added := string(w.appendKey(nil, ls.Get)), int64(0)
	w.mu.Lock()
	found := w.groups[key]
	if found == nil {
		if w.groups == nil {
			w.groups = map[string]*witness{}
		}
		found, added = &witness{ls, math.MinInt64, math.MaxInt64}, witnessBytes+int64(len(key))+int64(ls.ByteSize())
		w.groups[key], w.bytes = found, w.bytes+added
	}
	for i := 0; i < len(times) && !found.isCertain(); i++ {
		switch t := times[i]; {
		case t < w.Certain.MinT:
			found.before = max(found.before, t)
		case t > w.Certain.MaxT:
			found.after = min(found.after, t)
		default:
			found.before, found.after = t, t
		}
	}
	tooMany := w.bytes > w.MaxBytes
	w.mu.Unlock()
	if tooMany {
		return ErrTooManyWitnesses
	}
	return budget.Reserve(ctx, added) // It may wait, so the lock must not be held.
}

// AddWitnesses adds the visible samples that a query selects from some raw files of a snapshot.
func (r *Reader) AddWitnesses(ctx context.Context, w *Witnesses, snapshot *manifest.Snapshot, files []*manifest.File, q series.Query) error {
	trace := series.TraceOf(ctx).Begin(q)
	matched := make([]int64, len(files))
	err := r.files.EachFile(ctx, files, func(ctx context.Context, i int) error {
		open, err := r.files.Acquire(ctx, files[i])
		if err != nil {
			return err
		}
		defer r.files.Release(open)
		search := gapSearch{open: open, mask: snapshot.Mask(files[i]), query: &q, reads: trace.Reads()}
		matched[i], err = search.addWitnesses(ctx, w)
		return err
	})
	for i, f := range files {
		trace.Opened(series.TracedFile{Name: f.Name, Level: f.Level, Rows: f.Rows, MinT: f.MinT, MaxT: f.MaxT, Series: matched[i]})
	}
	return err
}

// addWitnesses reads rows only where the index cannot tell, and the group still needs them. It returns the number of matching series.
func (g *gapSearch) addWitnesses(ctx context.Context, w *Witnesses) (matched int64, err error) {
	var failed error
	err = g.open.WithMask(g.mask).Match(ctx, g.query, func(e block.Entry) bool {
		matched++
		if !w.needs(e.Label) {
			return true
		}
		ls, ref := e.TemporaryLabels(), e.Ref()
		if provesValue(&ref, g.mask.Of(ls), w.Certain) {
			failed = w.addTimes(ctx, ls, max(ref.MinT, w.Certain.MinT)) // Any time in that range will do.
			return failed == nil
		}
		g.add(ref)
		if g.isFull() {
			failed = g.readWitnesses(ctx, w)
		}
		return failed == nil && ctx.Err() == nil
	})
	if err = cmp.Or(err, failed, ctx.Err()); err != nil {
		return matched, err
	}
	return matched, g.readWitnesses(ctx, w)
}

// provesValue reports whether the index shows a visible row of a series in a range, other than a staleness marker.
func provesValue(ref *block.Ref, mask manifest.Mask, in series.TimeRange) bool {
	last := ref.MaxT
	if endsStale, _ := ref.Presence.EndsStale(); endsStale {
		last--
	}
	values := gapSearch{query: &series.Query{MinT: max(ref.MinT, in.MinT), MaxT: min(last, in.MaxT)}}
	hasNoOtherMarker := ref.Presence.Continuous(math.MaxInt64)
	return hasNoOtherMarker && values.query.MinT <= values.query.MaxT && values.indexProves(ref, mask)
}

// readWitnesses reads each pending series until its group has a sample in w.Certain.
func (g *gapSearch) readWitnesses(ctx context.Context, w *Witnesses) error {
	pending, pages := g.pending, g.pages
	g.pending, g.pages = nil, block.PagePlan{}
	if err := pages.Fetch(ctx, g.reads); err != nil || len(pending) == 0 {
		return err
	}
	scan := g.open.Reader.Scan(g.query.MinT, g.query.MaxT)
	defer scan.Close()
	scan.Count(g.reads)
	for _, ref := range pending {
		ls := ref.Labels()
		if !w.needs(ls.Get) {
			continue
		}
		var failed error
		_, err := scan.Until(ref, g.mask.Of(ls), func(part *series.Samples) bool {
			failed = cmp.Or(w.addTimes(ctx, ls, valueTimes(part)...), ctx.Err())
			return failed != nil || !w.needs(ls.Get)
		})
		if err = cmp.Or(err, failed); err != nil {
			return err
		}
	}
	return nil
}
