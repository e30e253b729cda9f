package merge

import (
	"cmp"
	"math"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file drops raw samples that arrived after others of their unit were dropped, or that overlap files of another partitioning.
// It rewrites only the files that change, and each keeps its unit and its place in the order of writes:
//
//  1. Intervals that no file has yet are written to new files.
//  2. An interval that a file has stays there, and gets the samples before its first and after its last. PromQL ignores the others.
//  3. Raw files lose the dropped series.

// outdatedSeq marks aggregates that are not the only copy, and that queries must not use instead of their originals.
const outdatedSeq = 1

// extender is the state of a job for which plan.Job.Extends is true.
type extender struct {
	dropper
	raw     []*source
	dropped map[*source][]bool // For raw files, by the number of the series.
	changed map[*source]bool

	old, scratch aggregate.Buckets
}

func (w *task) extendAggregates() error {
	sources, err := w.openInputs(slices.Clone(w.job.Inputs))
	if err != nil {
		return err
	}
	raw := slices.DeleteFunc(slices.Clone(sources), func(s *source) bool { return s.Kind != catalog.Samples })
	x := &extender{dropper: *w.newDropper(raw), raw: raw, dropped: map[*source][]bool{}, changed: map[*source]bool{}}
	for _, s := range raw {
		x.dropped[s] = make([]bool, s.Series)
	}
	for _, one := range x.beside {
		one.to.seq = outdatedSeq
	}
	foreign, err := w.openOriginals()
	if err != nil {
		return err
	}
	if err := w.eachSeries(slices.Concat(sources, foreign), x.addIntervals); err != nil {
		return err
	}
	if err := slices.Concat(x.beside, x.alone).finish(); err != nil {
		return err
	}
	w.job.Inputs = nil
	for _, s := range sources {
		s.Remove = x.changed[s]
		w.job.Inputs = append(w.job.Inputs, s.Input)
	}
	for _, s := range sources {
		if s.Remove && s.Kind == catalog.Samples {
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

// staysRaw reports whether another part of a series keeps some samples from being reduced to a resolution: it has been reduced to
// a different one, or it is in another partition and may have the same intervals.
func (x *extender) staysRaw(samples []part, other part, resolution int64) bool {
	if other.Partition == x.w.job.Partition {
		return other.SamplesDropped && other.Kind.Resolution() != resolution
	}
	return slices.ContainsFunc(samples, func(p part) bool {
		return p.ref.MinT-resolution < other.ref.MaxT && other.ref.MinT-resolution < p.ref.MaxT
	})
}

// addIntervals writes the new intervals of a series, and notes the files that it changes.
func (x *extender) addIntervals(parts []part) error {
	ls := parts[0].ref.Labels()
	samples, aggregates := splitParts(parts, x.raw)
	instead := plan.KeptInstead(x.w.job.Rules, ls)
	if len(samples) == 0 || instead == 0 || slices.ContainsFunc(aggregates, func(p part) bool { return x.staysRaw(samples, p, instead) }) {
		return nil
	}
	aggregates = slices.DeleteFunc(aggregates, func(p part) bool { return p.Partition != x.w.job.Partition })
	down, err := x.aggregate(samples, instead)
	if down == nil {
		return err
	}
	minT, maxT := samples[0].ref.MinT, samples[0].ref.MaxT
	for _, p := range samples {
		minT, maxT = min(minT, p.ref.MinT), max(maxT, p.ref.MaxT)
		x.dropped[p.source][p.ref.Number], x.changed[p.source] = true, true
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
		if x.old.Len() < n || n > 0 && !p.SamplesDropped && resolution == instead { // These rows give way to new ones.
			x.changed[p.source] = true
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

// amend rewrites a file of aggregates with the dropped samples that belong to its intervals.
func (x *extender) amend(s *source) error {
	w, resolution := x.w, s.Kind.Resolution()
	defer func(counted ledger) { w.rows = counted }(w.rows.clone())
	t := w.inPlace(s.File)
	if !s.SamplesDropped {
		t.seq = outdatedSeq
	}
	to := w.newOutputs(t, []*source{s})
	to.maxBytes = 0 // The output has no more rows than the input.
	var all aggregate.Buckets
	err := w.eachSeries(append([]*source{s}, x.raw...), func(parts []part) error {
		samples, own := splitParts(parts, x.raw)
		if len(own) == 0 {
			return nil
		}
		ls := own[0].ref.Labels()
		if err := cmp.Or(w.combine(&x.old, &x.scratch, own, resolution), to.begin()); err != nil {
			return err
		}
		if len(samples) == 0 || !x.dropped[samples[0].source][samples[0].ref.Number] {
			return to.addBuckets(ls, &x.old)
		}
		base, replaced := &x.old, !s.SamplesDropped && plan.KeptInstead(w.job.Rules, ls) == resolution
		if replaced {
			base = &aggregate.Buckets{}
		}
		if _, err := x.m.fold(&all, base, samples, t.unit, resolution); err != nil {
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

// fold sets dst to the aggregates of old, which may be finer, and of a unit's samples, as PromQL combines them. The result is
// invalid if there are histograms.
func (m *merger) fold(dst, old *aggregate.Buckets, samples []part, u plan.Unit, resolution int64) (histograms bool, err error) {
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
		histograms = histograms || hasHistogram(s)
		for from, end := s.Range(u.First(), u.End()-1); from < end; {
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
