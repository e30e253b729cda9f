package pipeline

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
)

// This file compares an import with the samples that its series already have. The rules are in overlaprules.go, the reads in
// overlapread.go, and what keeps HA replicas apart in overlapreplicas.go.
//
// Nothing is locked between the read and the write. Two imports of the same series and period must therefore not run at once.

// Overlap says what a write does where it meets stored samples. In all cases, the later of two values for one timestamp wins.
type Overlap uint8

const (
	// OverlapIgnore reads nothing.
	OverlapIgnore Overlap = iota
	// OverlapCount stores the batch as it is, and counts the values that it replaces. So do the others.
	OverlapCount
	// OverlapSkip is for scraped samples, which another replica may have stored too. See Covered.
	OverlapSkip
	// OverlapUnround is for sources that round values. See unrounded.
	OverlapUnround
	// OverlapReject is OverlapUnround, and rejects what OverlapSkip would skip. It is for sources whose samples need not be
	// scrapes, so that only the user knows whether they are duplicates.
	OverlapReject
)

func (o Overlap) unrounds() bool { return o == OverlapUnround || o == OverlapReject }

func (o Overlap) keepsReplicasApart() bool { return o == OverlapSkip || o == OverlapReject }

// importedSeries is one series of a batch. It can have several entries.
type importedSeries struct {
	series.Identified
	key     []byte
	entries []entryRange
	times   series.TimeRange // Of its samples and histograms.
	// For counters with OverlapUnround, the times of the first and last stored sample in the range that has been searched.
	// The first is after the last while none is known.
	firstStored, lastStored int64
	// isSparse is set if the batch has too few samples to show alternation, until enough stored ones have been found near them.
	isSparse bool
}

// entryRange locates the samples and histograms of an entry in the batch, or of consecutive entries that have one each.
type entryRange struct {
	samples, sampleEnd, histograms, histogramEnd int32
	isList                                       bool // It is one entry with several floats, or several histograms.
}

// importedSeriesBytes is the memory of an importedSeries with one entry, including its places in a map and in a selector.
const importedSeriesBytes = 384

// overlapCheck is the comparison of one batch.
type overlapCheck struct {
	w      *pendingWrite
	reader storedReader
	items  []item // Scratch.

	covered   marks // By index in w.batch, as are the next three.
	undecided marks // See cover and mayBeCovered.
	distant   marks // The undecided samples without a stored sample within OverlapMargin.
	merged    marks // See markMerged.
	replacing marks // By index in Write.Batch, because later stages filter w.batch.
}

// marks is a set of samples and histograms of a batch.
type marks struct{ samples, histograms []bool }

func (m *marks) add(b *series.Batch, it item) {
	if m.isEmpty() {
		m.samples, m.histograms = make([]bool, len(b.Samples)), make([]bool, len(b.Histograms))
	}
	if it.kind == kindSample {
		m.samples[it.index] = true
	} else {
		m.histograms[it.index] = true
	}
}

func (m *marks) isEmpty() bool { return m.samples == nil }

func (m *marks) count() (n int) {
	for _, list := range [][]bool{m.samples, m.histograms} {
		for _, isMarked := range list {
			if isMarked {
				n++
			}
		}
	}
	return n
}

func (m *marks) has(it item) bool {
	switch {
	case m.isEmpty(), it.kind == kindExemplar:
		return false
	case it.kind == kindSample:
		return m.samples[it.index]
	}
	return m.histograms[it.index]
}

// checkOverlap implements Write.Overlap. It must follow every stage that changes labels. The result marks the samples of
// Write.Batch that replace a stored value, for countReplaced.
func (p *Pipeline) checkOverlap(ctx context.Context, w *pendingWrite) (marks, error) {
	if w.Overlap == OverlapIgnore || p.opts.Stored.Samples == nil || len(w.batch.Samples)+len(w.batch.Histograms) == 0 {
		return marks{}, nil
	}
	if err := w.Reserve(importedSeriesBytes * int64(len(w.batch.Entries))); err != nil {
		return marks{}, err
	}
	c := &overlapCheck{w: w, reader: storedReader{Stored: p.opts.Stored, tenant: w.Tenant}}
	err := c.run(series.NewReadScope(ctx), p.opts.Now().UnixMilli())
	switch {
	case err == nil:
		return c.replacing, c.removeMarked()
	case w.Overlap == OverlapCount && ctx.Err() == nil:
		// Only a count depends on the read. Scripts push current values this way, and must not fail along with queries.
		w.result.ReplacedUnknown = OneLine(err.Error())
		return c.replacing, nil
	default:
		return marks{}, series.Errorf(series.ErrNotReady, "compare the import with stored samples: %w", err)
	}
}

func (c *overlapCheck) run(ctx context.Context, now int64) error {
	all, times := groupSeries(c.w.batch)
	for _, s := range all {
		s.isSparse = s.count() < minForAlternation
	}
	var err error
	switch {
	case c.w.Overlap == OverlapSkip:
		err = c.readAround(ctx, all, times, OverlapMargin, c.compare)
	case c.w.Overlap.unrounds():
		err = c.unroundCounters(ctx, all, times, now)
	default:
		err = c.reader.read(ctx, selectionOf(all), times, c.compare)
	}
	if err != nil || !c.w.Overlap.keepsReplicasApart() {
		return err
	}
	var sparse []*importedSeries
	sparseTimes := noTimes
	for _, s := range all {
		c.markMerged(s)
		if s.isSparse {
			sparse, sparseTimes = append(sparse, s), spanOf(sparseTimes, s.times)
		}
	}
	if len(sparse) == 0 {
		return nil
	}
	return c.readAround(ctx, sparse, sparseTimes, sparseMargin, c.markUndecided)
}

// readAround visits the series with their stored samples up to a margin around times, unless the batch only extends them.
func (c *overlapCheck) readAround(ctx context.Context, all []*importedSeries, times series.TimeRange, margin int64, visit storedVisitor) error {
	// A series whose stored samples all precede the batch is only extended, so nothing is skipped or replaced. That is the usual case,
	// and the first read spares it from reading the end of the previous block.
	times.MaxT += margin
	meets := map[*importedSeries]bool{}
	err := c.reader.read(ctx, selectionOf(all), times, func(s *importedSeries, _ *series.Samples) error {
		meets[s] = true
		return nil
	})
	if err != nil || len(meets) == 0 {
		return err
	}
	times.MinT -= margin
	return c.reader.read(ctx, selectionOf(slices.DeleteFunc(slices.Clone(all), func(s *importedSeries) bool { return !meets[s] })), times, visit)
}

// unroundCounters compares the batch, and applies unrounded to its counters.
func (c *overlapCheck) unroundCounters(ctx context.Context, all []*importedSeries, times series.TimeRange, now int64) error {
	times.MinT, times.MaxT = times.MinT-OverlapMargin, times.MaxT+OverlapMargin
	selection := selectionOf(all)
	if err := c.reader.read(ctx, selection, times, c.compare); err != nil {
		return err
	}
	// An idle counter repeats its rounded value for days. If only the samples near a stored one got the exact value, the false
	// reset would just move. So the neighbours of the batch are looked up however far away they are.
	var lackNext, lackPrevious []*importedSeries
	for _, s := range all {
		if !s.isCounter() {
			continue
		}
		if s.lastStored < s.times.MaxT {
			lackNext = append(lackNext, s)
		}
		if s.firstStored > s.times.MinT {
			lackPrevious = append(lackPrevious, s)
		}
	}
	err := c.reader.readNearest(ctx, selection.subset(lackNext), windowsAfter(times.MaxT, now), func(s *importedSeries, stored *series.Samples) error {
		return c.unround(s, stored, s.lastStored+1, math.MaxInt64)
	})
	if err != nil {
		return err
	}
	return c.reader.readNearest(ctx, selection.subset(lackPrevious), windowsBefore(times.MinT), func(s *importedSeries, stored *series.Samples) error {
		return c.unround(s, stored, math.MinInt64, s.firstStored-1)
	})
}

// groupSeries returns the series of a batch that have samples or histograms, and the time range of those.
func groupSeries(b *series.Batch) (all []*importedSeries, times series.TimeRange) {
	runs := 0 // Text formats have an entry for each sample, and those of a series follow each other.
	for i := range b.Entries {
		if !continuesSeries(b.Entries, i) {
			runs++
		}
	}
	times = noTimes
	byID := make(map[series.Identity]*importedSeries, runs)
	slots, firstEntries := make([]importedSeries, 0, runs), make([]entryRange, runs) // Two allocations for all series.
	var at entryRange
	var identifier series.Identifier
	for i := 0; i < len(b.Entries); {
		key := b.Entries[i].Key
		at.samples, at.histograms = at.sampleEnd, at.histogramEnd
		at.isList = isList(&b.Entries[i])
		for first := i; i < len(b.Entries) && (i == first || continuesSeries(b.Entries, i)); i++ {
			at.sampleEnd, at.histogramEnd = at.sampleEnd+b.Entries[i].Samples, at.histogramEnd+b.Entries[i].Histograms
		}
		if at.samples == at.sampleEnd && at.histograms == at.histogramEnd {
			continue
		}
		id := identifier.Identify(key)
		s := byID[id.Identity]
		if s == nil {
			n := len(slots)
			slots = append(slots, importedSeries{
				Identified: id, key: key, entries: firstEntries[n : n : n+1], times: noTimes, firstStored: math.MaxInt64, lastStored: math.MinInt64,
			})
			s = &slots[n]
			byID[id.Identity], all = s, append(all, s)
		}
		own := timeRangeOf(b.Samples[at.samples:at.sampleEnd], b.Histograms[at.histograms:at.histogramEnd])
		s.entries, s.times, times = append(s.entries, at), spanOf(s.times, own), spanOf(times, own)
	}
	return all, times
}

func continuesSeries(entries []series.Entry, i int) bool {
	if i == 0 || isList(&entries[i]) || isList(&entries[i-1]) {
		return false
	}
	return bytes.Equal(entries[i].Key, entries[i-1].Key)
}

func isList(e *series.Entry) bool { return e.Samples > 1 || e.Histograms > 1 }

// noTimes is the empty time range.
var noTimes = series.TimeRange{MinT: math.MaxInt64, MaxT: math.MinInt64}

func spanOf(a, b series.TimeRange) series.TimeRange {
	return series.TimeRange{MinT: min(a.MinT, b.MinT), MaxT: max(a.MaxT, b.MaxT)}
}

func timeRangeOf(samples []series.Sample, histograms []series.Histogram) series.TimeRange {
	r := noTimes
	for i := range samples {
		r.MinT, r.MaxT = min(r.MinT, samples[i].T), max(r.MaxT, samples[i].T)
	}
	for i := range histograms {
		r.MinT, r.MaxT = min(r.MinT, histograms[i].T), max(r.MaxT, histograms[i].T)
	}
	return r
}

func (s *importedSeries) isCounter() bool {
	return bytes.HasSuffix(s.Metric, []byte("_total")) || bytes.HasSuffix(s.Metric, []byte("_sum"))
}

// workingBytes is the memory that compare needs for the imported samples, including that of Covered.
func (s *importedSeries) workingBytes() int64 {
	const bytesPerSample = 64
	return bytesPerSample * s.count()
}

func (s *importedSeries) count() (n int64) {
	for _, e := range s.entries {
		n += int64(e.sampleEnd - e.samples + e.histogramEnd - e.histograms)
	}
	return n
}

// compare applies the rules to one series, given its stored samples around the batch. A second call changes nothing.
func (c *overlapCheck) compare(s *importedSeries, stored *series.Samples) error {
	needsContext := c.w.Overlap.keepsReplicasApart() && s.isSparse
	if needsContext && hasContext(stored, s.times.MinT) && hasContext(stored, s.times.MaxT) {
		s.isSparse = false
		if err := c.markUndecided(s, stored); err != nil {
			return err
		}
	}
	if c.w.Overlap.unrounds() && s.isCounter() {
		s.firstStored, s.lastStored = stored.Times[0], stored.Times[stored.Len()-1]
		if err := c.unround(s, stored, math.MinInt64, math.MaxInt64); err != nil {
			return err
		}
	}
	if s.times.MinT > stored.Times[stored.Len()-1] || s.times.MaxT < stored.Times[0] { // The import only extends the series.
		return nil
	}
	own := c.sortedItems(s.entries...)
	c.markReplacing(own, stored)
	if c.w.Overlap.keepsReplicasApart() {
		c.markCovered(own, stored)
	}
	return nil
}

// sortedItems returns the samples and histograms of entries in the order of time. They are valid until the next call.
func (c *overlapCheck) sortedItems(entries ...entryRange) []item {
	own := c.items[:0]
	for _, e := range entries {
		for i := int(e.samples); i < int(e.sampleEnd); i++ {
			own = append(own, item{kind: kindSample, index: i, t: c.w.batch.Samples[i].T})
		}
		for i := int(e.histograms); i < int(e.histogramEnd); i++ {
			own = append(own, item{kind: kindHistogram, index: i, t: c.w.batch.Histograms[i].T})
		}
	}
	c.items = own
	slices.SortFunc(own, func(a, b item) int { return cmp.Compare(a.t, b.t) })
	return own
}

// unround applies unrounded to the floats of a series from minT to maxT.
func (c *overlapCheck) unround(s *importedSeries, stored *series.Samples, minT, maxT int64) error {
	w := c.w
	// Usually only one stored sample is a neighbour of any imported one, which makes the search for each of them cheap.
	from, to := stored.Range(s.times.MinT, s.times.MaxT)
	from, to = max(from-1, 0), min(to+1, stored.Len())
	near := &series.Samples{Times: stored.Times[from:to], Values: stored.Values[from:to]}
	if stored.Histograms != nil {
		near.Histograms = stored.Histograms[from:to]
	}
	for _, e := range s.entries {
		for i := e.samples; i < e.sampleEnd; i++ {
			sample := w.batch.Samples[i]
			if sample.T < minT || sample.T > maxT {
				continue
			}
			v := unrounded(near, sample.T, sample.V)
			if math.Float64bits(v) == math.Float64bits(sample.V) {
				continue
			}
			if w.batch != &w.filtered { // The caller's batch must not be modified. The copy has the same indexes.
				if err := w.filter(nil, nil); err != nil {
					return err
				}
			}
			w.batch.Samples[i].V = v
		}
	}
	return nil
}

// markReplacing marks the samples that change a stored value. own is sorted by time.
func (c *overlapCheck) markReplacing(own []item, stored *series.Samples) {
	i := 0
	for _, it := range own {
		for i < stored.Len() && stored.Times[i] < it.t {
			i++
		}
		if i < stored.Len() && stored.Times[i] == it.t && replaces(c.w.batch, it, stored, i) {
			c.replacing.add(c.w.Batch, c.w.original(it))
		}
	}
}

// replaces reports whether a sample of a batch changes the value of stored sample i. A staleness marker never does.
func replaces(b *series.Batch, it item, stored *series.Samples, i int) bool {
	if it.kind == kindSample {
		v, old := b.Samples[it.index].V, stored.Values[i]
		isSame := v == old || math.IsNaN(v) && math.IsNaN(old)
		return !value.IsStaleNaN(v) && (stored.IsHistogram(i) || !isSame)
	}
	h := asFloatHistogram(b.Histograms[it.index])
	if value.IsStaleNaN(h.Sum) {
		return false
	}
	// Prometheus' chunks add empty buckets to a histogram.
	return !stored.IsHistogram(i) || !h.Copy().Compact(0).Equals(stored.Histograms[i].DecodeFloat().Compact(0))
}

// original returns a sample or histogram of w.batch with its index in Write.Batch.
func (w *pendingWrite) original(it item) item {
	switch {
	case w.batch != &w.filtered:
	case it.kind == kindSample:
		it.index = int(w.sampleIndex[it.index])
	default:
		it.index = int(w.histogramIndex[it.index])
	}
	return it
}

// countReplaced counts the marked samples that were stored. Later stages may have rejected the others.
func (w *pendingWrite) countReplaced(replacing marks) {
	if replacing.isEmpty() {
		return
	}
	for i := range w.batch.Samples {
		if replacing.samples[w.original(item{kind: kindSample, index: i}).index] {
			w.result.Replaced++
		}
	}
	for i := range w.batch.Histograms {
		if replacing.histograms[w.original(item{kind: kindHistogram, index: i}).index] {
			w.result.Replaced++
		}
	}
}
