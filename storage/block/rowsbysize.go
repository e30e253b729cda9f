package block

import (
	"context"
	"math"
	"math/bits"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// SamplesAt calls fn with the sample that accounts for each of some ascending byte positions in a file of the given size. It reads
// the whole index, and the pages of those samples. The samples are valid until fn returns.
//
// Series share the bytes outside the pages evenly. Rows share their page by an estimate of how well they compress.
func (r *Reader) SamplesAt(ctx context.Context, size int64, positions []int64, fn func(ls labels.Labels, s *series.Samples, i int)) error {
	all, err := r.Summary(ctx)
	if err != nil {
		return err
	}
	for _, m := range all.Metrics {
		size -= m.Bytes
	}
	d := sizeDraw{scan: r.Scan(minTime, maxTime), positions: positions, fn: fn}
	defer d.scan.Close()
	err = r.EachRef(ctx, func(ref Ref) error {
		for g := range ref.groups(minTime, maxTime) {
			if len(d.parts) > 0 && g.FirstRow != d.group.FirstRow {
				if err := d.finishGroup(); err != nil {
					return err
				}
			}
			part := ref
			part.FirstRow = max(ref.FirstRow, g.FirstRow)
			part.Rows = min(ref.FirstRow+ref.Rows, g.FirstRow+int64(g.Rows)) - part.FirstRow
			d.group, d.parts = g, append(d.parts, seriesPart{part, float64(max(size, 0)) / float64(all.Series) / float64(ref.Rows)})
		}
		return ctx.Err()
	})
	if err != nil || len(d.parts) == 0 {
		return err
	}
	return d.finishGroup()
}

// sizeDraw is the state of SamplesAt.
type sizeDraw struct {
	scan      *Scan
	positions []int64
	fn        func(labels.Labels, *series.Samples, int)

	passed float64 // The bytes of the finished groups.
	group  *Group
	parts  []seriesPart
}

// seriesPart is the rows that a series has in one page group.
type seriesPart struct {
	Ref
	overhead float64 // Bytes outside the pages, per row.
}

func (d *sizeDraw) finishGroup() error {
	var pages, overhead, weights float64
	for _, p := range d.group.Pages {
		pages += float64(p.Size)
	}
	for _, p := range d.parts {
		overhead += p.overhead * float64(p.Rows)
	}
	parts, at := d.parts, d.passed
	d.parts, d.passed = d.parts[:0], at+pages+overhead
	if len(d.positions) == 0 || float64(d.positions[0]) >= d.passed {
		return nil
	}
	samples := make([]series.Samples, len(parts))
	for k, p := range parts {
		if err := d.scan.Read(p.Ref, &samples[k]); err != nil {
			return err
		}
		for i := range samples[k].Len() {
			weights += encodedBits(&samples[k], i)
		}
	}
	for k, p := range parts {
		for i := range samples[k].Len() {
			at += p.overhead + pages*encodedBits(&samples[k], i)/weights
			for ; len(d.positions) > 0 && float64(d.positions[0]) < at; d.positions = d.positions[1:] {
				d.fn(p.Labels(), &samples[k], i)
			}
		}
	}
	return nil
}

// encodedBits roughly estimates the compressed size of a sample. For a float, that is the bits in which it differs from the previous one.
func encodedBits(s *series.Samples, i int) float64 {
	switch {
	case !s.IsHistogram(i):
		changed := math.Float64bits(s.Values[i]) ^ math.Float64bits(s.Values[max(i-1, 0)])
		return 0.25 + float64(max(bits.Len64(changed)-bits.TrailingZeros64(changed), 0))
	case s.Histograms[i].HasFloatCounts():
		return 64 + 4*float64(s.Histograms[i].BucketBytes())
	default:
		return 64 + float64(s.Histograms[i].BucketBytes())
	}
}
