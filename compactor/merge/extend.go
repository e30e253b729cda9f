package merge

import (
	"cmp"
	"math"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file drops raw samples that arrived after others of their unit were dropped, or that overlap files of another partitioning.
// It rewrites only the files that change, and each keeps its partition, its unit and its place in the order of writes:
//
//  1. Intervals that no file has yet are written to new files.
//  2. An interval that a file has stays there, and gets the samples before its first and after its last. PromQL ignores the others.
//  3. The partition's raw files lose the dropped series. Those of other partitions may be much larger, and are left to their own
//     jobs. Their samples are within the aggregates by then.

// markOutdated keeps queries from using aggregates instead of the originals that the job changes, by making them seem older.
func markOutdated(t *target) {
	if t.samplesDropped {
		t.seq = max(t.seq, 2)
	} else {
		t.seq = 1
	}
}

// extender is the state of a job for which plan.Job.Extends is true.
type extender struct {
	dropper
	raw     []*source
	before  []*source          // See plan.Job.Compared.
	dropped map[*source][]bool // By the number of a series: its samples, or its aggregates of them, give way to new aggregates.
	changed map[*source]bool

	old, scratch aggregate.Buckets
}

func (w *task) extendAggregates() error {
	sources, err := w.openInputs(slices.Clone(w.job.Inputs))
	if err != nil {
		return err
	}
	raw := slices.DeleteFunc(slices.Clone(sources), func(s *source) bool { return s.Kind != manifest.Samples })
	x := &extender{dropper: *w.newDropper(raw), raw: raw, dropped: map[*source][]bool{}, changed: map[*source]bool{}}
	for _, s := range sources {
		x.dropped[s] = make([]bool, s.Series)
		if s.SamplesDropped && !slices.ContainsFunc(x.alone, func(one *downsampler) bool { return one.to.kind == s.Kind }) {
			one := w.newDownsampler(s.Kind.Resolution(), raw)
			one.to.samplesDropped, x.alone = true, append(x.alone, one)
		}
	}
	for _, one := range slices.Concat(x.beside, x.alone) {
		markOutdated(&one.to.target)
	}
	if err := w.eachSeries(sources, x.addIntervals); err != nil {
		return err
	}
	if err := slices.Concat(x.beside, x.alone).finish(); err != nil {
		return err
	}
	if x.before, err = w.openOriginals(); err != nil {
		return err
	}
	w.job.Inputs = nil
	for _, s := range sources {
		s.Remove = x.changed[s]
		w.job.Inputs = append(w.job.Inputs, s.Input)
	}
	for _, s := range sources {
		if s.Remove && s.Kind == manifest.Samples {
			err = w.rewriteSamples(s, w.inPlace(s.File), x.dropped[s])
		} else if s.Remove {
			err = x.amend(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// resolutionOf returns the resolution that replaces the samples of a series, or 0 if they stay. A series that has been reduced
// keeps its resolution, whatever the rules say now. Samples that extend beyond the job's unit are in a longer unit of another
// partitioning, whose job goes first.
func (x *extender) resolutionOf(parts []part) int64 {
	u, own, reduced := x.w.job.Unit, false, int64(0)
	for _, p := range parts {
		switch resolution := p.Kind.Resolution(); {
		case resolution > 0 && p.mask.Covers(p.ref.MinT, p.ref.MaxT):
		case resolution == 0 && (p.ref.MinT < u.First() || p.ref.MaxT >= u.End()), p.SamplesDropped && reduced > 0 && reduced != resolution:
			return 0
		case p.SamplesDropped:
			reduced = resolution
		case resolution == 0:
			own = own || p.Partition == x.w.job.Partition
		}
	}
	if instead := plan.KeptInstead(x.w.job.Rules, parts[0].ref.Labels()); own && instead > 0 {
		return cmp.Or(reduced, instead)
	}
	return 0
}

// givesWay reports whether aggregates were made of samples that the job drops, and would repeat the new ones: they have the same
// resolution, or are in a partition that the series leaves.
func (x *extender) givesWay(p part, all []part, resolution int64) bool {
	stays := p.Partition == x.w.job.Partition || slices.ContainsFunc(all, func(o part) bool { return o.SamplesDropped && o.Partition == p.Partition })
	return !p.SamplesDropped && (p.Kind.Resolution() == resolution || !stays)
}

// addIntervals writes the new intervals of a series, and notes the files that it changes.
func (x *extender) addIntervals(parts []part) error {
	ls := parts[0].ref.Labels()
	parts = slices.DeleteFunc(parts, func(p part) bool {
		return p.Kind == manifest.Samples && (p.ref.MaxT < x.w.job.Unit.First() || p.ref.MinT >= x.w.job.Unit.End())
	})
	samples, aggregates := splitParts(parts, x.raw)
	if len(samples) == 0 {
		return nil
	}
	instead := x.resolutionOf(parts)
	if instead == 0 {
		return nil
	}
	down, err := x.aggregate(samples, instead)
	if down == nil {
		return err
	}
	minT, maxT := samples[0].ref.MinT, samples[0].ref.MaxT
	for _, p := range samples {
		minT, maxT = min(minT, p.ref.MinT), max(maxT, p.ref.MaxT)
		x.dropped[p.source][p.ref.Number], x.changed[p.source] = true, p.Partition == x.w.job.Partition
	}
	var beside []*source
	var news bool // The series has samples that PromQL does not ignore.
	for _, p := range aggregates {
		resolution := p.Kind.Resolution()
		x.old.Reset()
		if err := p.buckets.Read(p.ref, minT, maxT+resolution-1, &x.old); err != nil {
			return damaged(p.File, err)
		}
		n := x.old.Len()
		new(ledger).cutBuckets(&p.Input, p.mask, &x.old, 0)
		x.changed[p.source] = x.changed[p.source] || x.old.Len() < n
		if n > 0 && x.givesWay(p, aggregates, instead) {
			x.dropped[p.source][p.ref.Number], x.changed[p.source] = true, true
			continue
		}
		for _, one := range down {
			if one.resolution == resolution && one.to.samplesDropped == p.SamplesDropped {
				if p.SamplesDropped && exceeds(&one.buckets, &x.old) {
					x.changed[p.source], news = true, true
				}
				rest := intervals(&one.buckets, x.old.Ends, false)
				if p.SamplesDropped { // Until amend adds some of them.
					x.w.ignored += totalOf(one.buckets.Counts) - totalOf(rest.Counts)
				}
				one.buckets = rest
			}
		}
		if n > 0 && !p.SamplesDropped {
			beside = append(beside, p.source)
		}
	}
	for _, one := range down {
		news = news || one.to.samplesDropped && one.buckets.Len() > 0
		if err := one.write(ls); err != nil {
			return err
		}
	}
	for _, s := range beside {
		x.changed[s] = x.changed[s] || news
	}
	return nil
}

func (x *extender) isDropped(p part) bool {
	return x.dropped[p.source] != nil && x.dropped[p.source][p.ref.Number]
}

// amend rewrites a file of aggregates with the dropped samples that belong to its intervals.
func (x *extender) amend(s *source) error {
	w, resolution := x.w, s.Kind.Resolution()
	defer func(counted ledger) { w.rows = counted }(w.rows.clone())
	t := w.inPlace(s.File)
	markOutdated(&t)
	to := w.newOutputs(t, []*source{s})
	to.maxBytes = 0 // The output has no more rows than the input.
	var all aggregate.Buckets
	sources := []*source{s}
	err := w.eachSeries(slices.Concat(sources, x.raw, x.before), func(parts []part) error {
		own, samples := splitParts(parts, sources)
		if len(own) == 0 {
			return nil
		}
		ls := own[0].ref.Labels()
		if err := cmp.Or(w.combine(&x.old, &x.scratch, own, resolution), to.begin()); err != nil {
			return err
		}
		if !slices.ContainsFunc(samples, x.isDropped) {
			return to.addBuckets(ls, &x.old)
		}
		base, replaced := &x.old, x.isDropped(own[0])
		minT, maxT := max(t.unit.First(), w.job.Unit.First()), min(t.unit.End(), w.job.Unit.End())-1
		if replaced {
			base = &aggregate.Buckets{}
		} else if minT > t.unit.First() && slices.ContainsFunc(samples, func(p part) bool { return p.ref.MinT == minT }) {
			minT -= resolution - 1 // The sample at midnight would make its row span raw samples of the day before.
		}
		if _, err := x.m.fold(&all, base, samples, minT, maxT, resolution); err != nil {
			return err
		}
		rows := intervals(&all, x.old.Ends, true)
		if replaced {
			rows = intervals(&x.old, all.Ends, false)
		}
		if s.SamplesDropped {
			w.ignored -= totalOf(rows.Counts) - totalOf(x.old.Counts)
		}
		w.buckets.dropped += int64(x.old.Len() - rows.Len())
		return to.addBuckets(ls, &rows)
	})
	if err != nil {
		return err
	}
	return to.finish()
}

// exceeds reports whether a row of a begins before or ends after the row that old has for the same interval.
func exceeds(a, old *aggregate.Buckets) bool {
	for i, end := range a.Ends {
		if k, found := slices.BinarySearch(old.Ends, end); found {
			first, last := a.Times(i)
			if oldFirst, oldLast := old.Times(k); first < oldFirst || last > oldLast {
				return true
			}
		}
	}
	return false
}

// intervals returns the rows of a whose ends are, or are not, in a sorted list.
func intervals(a *aggregate.Buckets, ends []int64, listed bool) (rows aggregate.Buckets) {
	for i, end := range a.Ends {
		if _, found := slices.BinarySearch(ends, end); found == listed {
			rows.AppendRange(a, i, i+1)
		}
	}
	return rows
}

// fold sets dst to the aggregates of old, which may be finer, and of the float samples in a time range, as PromQL combines
// them. It reports whether there are histograms too.
func (m *merger) fold(dst, old *aggregate.Buckets, samples []part, minT, maxT, resolution int64) (histograms bool, err error) {
	dst.Reset()
	next := 0 // In old.
	pass := func(t int64) {
		from := next
		for ; next < old.Len(); next++ {
			if _, last := old.Times(next); last >= t {
				break
			}
		}
		rows := old.Slice(from, next)
		aggregate.Coarsen(dst, &rows, resolution)
	}
	err = m.stream(slices.Clone(samples), func(s *series.Samples) error {
		m.w.rows.aggregated += int64(s.Len())
		if hasHistogram(s) {
			s, histograms = floatsOf(s), true
		}
		for from, end := s.Range(minT, maxT); from < end; {
			pass(s.Times[from])
			inside, after := end, end
			if next < old.Len() {
				inside, after = s.Range(old.Times(next))
			}
			if inside = min(inside, end); from < inside {
				before := view(s, from, inside)
				aggregate.Append(dst, &before, resolution)
			}
			from = after
		}
		return nil
	})
	pass(math.MaxInt64)
	return histograms, err
}

func floatsOf(s *series.Samples) *series.Samples {
	var floats series.Samples
	for i, t := range s.Times {
		if s.HistogramAt(i) == nil {
			floats.AppendFloat(t, s.Values[i], 0)
		}
	}
	return &floats
}
