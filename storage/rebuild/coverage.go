package rebuild

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// span is a raw sample or a downsampled interval: count samples between two times.
type span struct {
	first, last, count int64
	sequence           int64 // For an interval, the highest sequence number among its file's inputs.
}

// coverage says which of a file's samples other files hold as well.
type coverage struct {
	raw    bool // Some exist as raw samples.
	unique bool // Some exist in no other file.
	// differs is set if a finer resolution is older, or has other samples or boundaries for an interval. That interval counts as unique.
	differs bool
}

// part is one series in one open file.
type part struct {
	file *openedFile
	ref  block.Ref
}

// openedFile keeps the page that was read last, because series are read in file order.
type openedFile struct {
	*read.OpenFile
	samples  *block.Scan // nil for downsampled data.
	sequence int64
}

// withParts calls use for each series of f, with the parts of that series in others that overlap its time range.
func (w *rebuilder) withParts(ctx context.Context, f *foundFile, others []*foundFile, use func(own part, others []part) error) error {
	files := []*foundFile{f}
	for _, other := range others {
		if other != f && f.mayOverlap(&other.File) && f.MinName <= other.MaxName && other.MinName <= f.MaxName {
			files = append(files, other)
		}
	}
	var all [][]part // By series, starting with the part in f.
	numbers := map[series.Identity]int{}
	var open func(next int) error
	open = func(next int) error {
		if next == len(files) {
			for _, parts := range all {
				if err := use(parts[0], parts[1:]); err != nil {
					return err
				}
			}
			return nil
		}
		return w.withFile(ctx, files[next], func(o *read.OpenFile) error {
			file := &openedFile{OpenFile: o, sequence: files[next].sequence}
			if o.Reader != nil {
				file.samples = o.Reader.Scan(f.MinT, f.MaxT)
				defer file.samples.Close()
			}
			refs, err := o.Select(ctx, &series.Query{MinT: f.MinT, MaxT: f.MaxT})
			if err != nil {
				return err
			}
			for _, ref := range refs {
				id := ref.Identity()
				if next == 0 {
					numbers[id], all = len(all), append(all, []part{{file, ref}})
				} else if n, ok := numbers[id]; ok && ref.MinT <= all[n][0].ref.MaxT && ref.MaxT >= all[n][0].ref.MinT {
					all[n] = append(all[n], part{file, ref})
				}
			}
			return open(next + 1)
		})
	}
	return open(0)
}

// sharesSeries reports whether one of others has an interval of a series that overlaps one in f. A file of late samples can lie
// between the intervals of an older one.
func (w *rebuilder) sharesSeries(ctx context.Context, f *foundFile, others []*foundFile) (shared bool, err error) {
	err = w.withParts(ctx, f, others, func(own part, parts []part) error {
		for _, p := range parts {
			if shared {
				break
			}
			ours, err := own.spans()
			theirs, otherErr := p.spans()
			if err := errors.Join(err, otherErr); err != nil {
				return err
			}
			shared = slices.ContainsFunc(ours, func(s span) bool { return s.total(theirs).count > 0 })
		}
		return nil
	})
	return shared, err
}

// coverageOf compares every sample or interval of f with others.
func (w *rebuilder) coverageOf(ctx context.Context, f *foundFile, others []*foundFile) (c coverage, err error) {
	err = w.withParts(ctx, f, others, func(own part, parts []part) error {
		// Each resolution is counted separately, because several can describe the same samples.
		byKind := map[manifest.Kind][]span{}
		for _, p := range parts {
			spans, err := p.spans()
			if err != nil {
				return err
			}
			byKind[p.file.Entry.Kind] = append(byKind[p.file.Entry.Kind], spans...)
		}
		for kind, spans := range byKind {
			slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.first, b.first) })
			byKind[kind] = slices.CompactFunc(spans, func(a, b span) bool { return a.first == b.first })
		}
		withLate := map[manifest.Kind][]span{}
		for kind, spans := range byKind {
			late := slices.DeleteFunc(slices.Clone(byKind[manifest.Samples]), func(s span) bool { return s.total(spans).count > 0 })
			withLate[kind] = slices.SortedFunc(slices.Values(append(late, spans...)), func(a, b span) int { return cmp.Compare(a.first, b.first) })
		}
		spans, err := own.spans()
		for _, s := range spans {
			c.add(s, f.Kind.Resolution(), byKind, withLate)
		}
		return errors.Join(err, ctx.Err())
	})
	return c, err
}

// add looks for a span of the given resolution among sorted spans. withLate adds the raw samples between them, which coarser
// intervals may include.
func (c *coverage) add(s span, resolution int64, byKind, withLate map[manifest.Kind][]span) {
	// Raw samples with other values, or more of them, were written later.
	if raw := s.total(byKind[manifest.Samples]); raw.count >= s.count && raw.first == s.first && raw.last == s.last {
		c.raw = true
		return
	}
	differs := false
	for kind, spans := range byKind {
		other, t := kind.Resolution(), s.total(spans)
		switch {
		case other == 0 || t.count == 0:
		case resolution <= other:
			return // A replaced file, whose samples have been downsampled or merged.
		case resolution%other != 0 || !t.includes(s) && !s.total(withLate[kind]).includes(s):
			differs = true
		default:
			return
		}
	}
	c.unique, c.differs = true, c.differs || differs
}

// includes reports whether s has all writes that t has. Values cannot show that, because different samples can have the same statistics.
func (s span) includes(t span) bool {
	return s.first == t.first && s.last == t.last && s.count == t.count && s.sequence >= t.sequence
}

// total combines those of others, which are sorted, that overlap the time range of s.
func (s span) total(others []span) (t span) {
	i, _ := slices.BinarySearchFunc(others, s.first, func(o span, t int64) int { return cmp.Compare(o.last, t) })
	for ; i < len(others) && others[i].first <= s.last; i++ {
		if o := others[i]; t.count == 0 {
			t = o
		} else {
			t.last, t.count, t.sequence = o.last, t.count+o.count, max(t.sequence, o.sequence)
		}
	}
	return t
}

// spans reads the samples or intervals of the series, without staleness markers.
func (p part) spans() (spans []span, err error) {
	if p.file.samples == nil {
		var b aggregate.Buckets
		err = p.file.Aggregates.Read(p.ref, math.MinInt64, math.MaxInt64, &b)
		for i, n := range b.Counts {
			if n > 0 {
				spans = append(spans, span{b.FirstTimes[i], b.LastTimes[i], n, p.file.sequence})
			}
		}
		return spans, err
	}
	var s series.Samples
	err = p.file.samples.Read(p.ref, &s)
	for i, t := range s.Times {
		if !value.IsStaleNaN(s.Values[i]) {
			spans = append(spans, span{first: t, last: t, count: 1})
		}
	}
	return spans, err
}
