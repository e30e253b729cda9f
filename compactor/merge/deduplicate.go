package merge

import (
	"cmp"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// deduplicate runs a plan.Deduplicate job.
func (w *task) deduplicate() error {
	own, err := w.openSource(w.job.Inputs[0])
	if err != nil {
		return err
	}
	to := w.newOutputs(w.target(manifest.Samples, w.inputs()), w.sources)
	to.maxBytes = 0 // The output has no more rows than the input.
	for _, f := range w.job.Compared {
		s, err := w.openSource(plan.Input{File: f})
		if err != nil {
			return err
		}
		s.close()
	}
	w.from = own.first
	m, walk, d := newMerger(w), newWalk(w, w.sources), deduplicator{job: w.job}
	for w.rows.in < own.Rows {
		parts, err := walk.next()
		if err = cmp.Or(err, w.pace.Step()); err != nil {
			return err
		}
		if len(parts) == 0 {
			return differ("read %d of %d samples", w.rows.in, own.Rows)
		}
		slices.SortFunc(parts, func(a, b part) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.ID, b.ID)) })
		at := slices.IndexFunc(parts, func(p part) bool { return p.source == own })
		if at < 0 {
			continue
		}
		if err := cmp.Or(to.begin(), d.begin(parts, at)); err != nil {
			return err
		}
		ls := parts[at].ref.Labels()
		err = m.stream(parts[at:at+1], func(s *series.Samples) error {
			kept, err := d.filter(s)
			if err != nil {
				return err
			}
			w.rows.duplicates += int64(s.Len() - kept.Len())
			return to.samples(ls, kept)
		})
		if err != nil {
			return err
		}
	}
	w.ignored = d.ignored
	return to.finish()
}

// deduplicator compares the samples that one file has of a series with those of other files.
type deduplicator struct {
	job                 *plan.Job
	others              []lookup   // In the order of writes.
	older               int        // How many of them were written before the file.
	aggregated          [][2]int64 // The times of the first and last samples of aggregates, sorted.
	ignored             int64      // Samples within those times.
	before, after, kept series.Samples
}

// begin starts a series. parts are in the order of writes, and own is the index of the file's.
func (d *deduplicator) begin(parts []part, own int) error {
	d.others, d.aggregated = slices.Grow(d.others[:0], len(parts)), d.aggregated[:0]
	for i, p := range parts {
		switch {
		case i == own:
			d.older = len(d.others)
		case p.Kind == manifest.Samples:
			d.others = d.others[:len(d.others)+1] // Reuses the buffers.
			l := &d.others[len(d.others)-1]
			l.part, l.read, l.from = p, 0, 0
			l.buf.Reset()
		default:
			var a aggregate.Buckets
			if err := p.buckets.Read(p.ref, d.job.From, d.job.To+p.Kind.Resolution()-1, &a); err != nil {
				return damaged(p.File, err)
			}
			for k := range a.Len() {
				if first, last := a.Times(k); !p.mask.Meets(first, last) {
					d.aggregated = append(d.aggregated, [2]int64{max(first, d.job.From), min(last, d.job.To)})
				}
			}
		}
	}
	slices.SortFunc(d.aggregated, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	return nil
}

// isAggregated reports whether PromQL ignores a float sample at t, which must be later than in the previous call.
func (d *deduplicator) isAggregated(t int64) bool {
	for len(d.aggregated) > 0 && d.aggregated[0][1] < t {
		d.aggregated = d.aggregated[1:]
	}
	return len(d.aggregated) > 0 && d.aggregated[0][0] <= t
}

// filter returns what a query sees at the times of s, except where the older files alone give the same result, or have only
// an aggregate.
func (d *deduplicator) filter(s *series.Samples) (*series.Samples, error) {
	found := make([]*series.Samples, len(d.others))
	for i := range d.others {
		var err error
		if found[i], err = d.others[i].at(s.Times); err != nil {
			return nil, err
		}
	}
	series.Merge(&d.before, found[:d.older]...)
	series.Merge(&d.after, slices.Concat([]*series.Samples{&d.before, s}, found[d.older:])...)
	d.kept.Reset()
	k := 0
	for i, t := range d.after.Times {
		if k < d.before.Len() && d.before.Times[k] == t {
			if k++; d.after.Same(i, &d.before, k-1) {
				continue
			}
		} else if s.HistogramAt(i) == nil && d.isAggregated(t) {
			d.ignored++
			continue
		}
		d.kept.AppendRange(&d.after, i, i+1)
	}
	return &d.kept, nil
}

// lookup finds visible samples of a part by time, in one pass.
type lookup struct {
	head
	found series.Samples
}

// at returns the samples with the given timestamps, which must be later than those of the previous call.
func (l *lookup) at(times []int64) (*series.Samples, error) {
	l.found.Reset()
	first, end := series.Between(times, l.ref.MinT, l.ref.MaxT)
	for times = times[first:end]; len(times) > 0; {
		switch {
		case l.from == l.buf.Len() && l.read == l.ref.Rows:
			times = nil
		case l.from == l.buf.Len():
			ref := l.ref
			ref.FirstRow, ref.Rows = ref.FirstRow+l.read, min(leastRows, ref.Rows-l.read)
			l.read, l.from = l.read+ref.Rows, 0
			l.buf.Reset()
			if err := l.scan.Read(ref, &l.buf); err != nil {
				return nil, damaged(l.File, err)
			}
			l.mask.Cut(&l.buf)
		case l.buf.Times[l.from] > times[0]:
			times = times[1:]
		default:
			if l.buf.Times[l.from] == times[0] {
				l.found.AppendRange(&l.buf, l.from, l.from+1)
			}
			l.from++
		}
	}
	return &l.found, nil
}
