package merge

import (
	"cmp"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// DeduplicateToken is the prefix of the commit tokens of plan.Deduplicate jobs. It tells garbage collection why a file has no successor.
const DeduplicateToken = "deduplicate/"

// deduplicate runs a plan.Deduplicate job.
func (w *task) deduplicate() error {
	own, err := w.openSource(w.job.Inputs[0])
	if err != nil {
		return err
	}
	to := w.newOutputs(w.target(catalog.Samples, w.inputs()), w.sources)
	to.maxBytes = 0 // The output has no more rows than the input.
	for _, f := range w.job.Compared {
		s, err := w.openSource(plan.Input{File: f})
		if err != nil {
			return err
		}
		s.close()
	}
	w.from = own.first
	m, walk, d := newMerger(w), newWalk(w, w.sources), deduplicator{}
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
		if err := to.begin(); err != nil {
			return err
		}
		ls := parts[at].ref.Labels()
		d.begin(parts, at)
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
	return to.finish()
}

// deduplicator compares the samples that one file has of a series with those of other files.
type deduplicator struct {
	others              []lookup // In the order of writes.
	older               int      // How many of them were written before the file.
	before, after, kept series.Samples
}

// begin starts a series. parts are in the order of writes, and own is the index of the file's.
func (d *deduplicator) begin(parts []part, own int) {
	d.others, d.older = slices.Grow(d.others[:0], len(parts))[:len(parts)-1], own
	for i, p := range slices.Concat(parts[:own], parts[own+1:]) {
		l := &d.others[i]
		l.part, l.read, l.from = p, 0, 0
		l.buf.Reset()
	}
}

// filter returns what a query sees at the times of s, except where the older files alone give the same result.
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

// at returns the samples at some times, which must be later than those of the previous call.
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
