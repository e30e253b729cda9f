package block

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/work"
)

var errInconsistentIndex = errors.New("the parts of the series index contradict each other")

// Verify reads the whole index and the footer, and checks that the root and the postings describe the series. It reads no samples.
func (f *File) Verify(ctx context.Context) error {
	t, release, err := f.root(ctx)
	if err != nil {
		return err
	}
	defer release()
	if t.whole == nil {
		v := verifier{seed: maphash.MakeSeed()}
		if err := v.addSeries(ctx, f, t); err != nil {
			return err
		}
		if err := v.subtractPostings(ctx, f, t); err != nil {
			return err
		}
		if v.balance != 0 {
			return f.corrupt(f.tail.offset, errInconsistentIndex)
		}
	}
	_, err = f.Layout(ctx)
	return err
}

// verifier compares two lists of the labels of all series, which come in different orders.
type verifier struct {
	seed maphash.Seed
	// balance is the sum of hash(name) × hash(value) × (series number + 1) over one list, minus that over the other.
	balance uint64
}

func (v *verifier) hash(s string) uint64 { return maphash.String(v.seed, s) | 1 }

func (v *verifier) addSeries(ctx context.Context, f *File, t *root) error {
	var row int64
	var hashes []uint64
	for n, b := range t.blocks {
		if err := work.AwaitCollection(ctx); err != nil { // Every block is garbage at once.
			return err
		}
		x, err := f.block(ctx, t, n)
		if err != nil {
			return err
		}
		if x.firstRow[0] != row || slices.Min(x.minT) != b.minT || slices.Max(x.maxT) != b.maxT {
			return f.corrupt(b.offset, errInconsistentIndex)
		}
		row, hashes = x.rows(), hashes[:0]
		for _, s := range x.symbols {
			hashes = append(hashes, v.hash(s))
		}
		for i, shape := range x.shape {
			var sum uint64
			for k, name := range x.shapes[shape] {
				sum += hashes[name] * hashes[x.values[int(x.firstVal[i])+k]]
			}
			v.balance += sum * (uint64(b.series.first) + uint64(i) + 1)
		}
	}
	if row != t.rows {
		return f.corrupt(f.tail.offset, errInconsistentIndex)
	}
	return nil
}

func (v *verifier) subtract(name, value string, series spans) {
	var numbers uint64
	for _, s := range series {
		numbers += (uint64(s.first) + 1 + uint64(s.end)) * uint64(s.end-s.first) / 2
	}
	v.balance -= v.hash(name) * v.hash(value) * numbers
}

func (v *verifier) subtractPostings(ctx context.Context, f *File, t *root) error {
	for _, m := range t.metrics {
		v.subtract(labels.MetricName, m.name, spans{m.series})
	}
	for _, l := range t.labels {
		for n, b := range l.blocks {
			p, err := f.postings(ctx, t, b.location)
			if err != nil {
				return err
			}
			if len(p.values) == 0 || l.blockOf(p.values[0]) != n || l.blockOf(p.values[len(p.values)-1]) != n {
				return f.corrupt(b.offset, errInconsistentIndex)
			}
			for i, value := range p.values {
				v.subtract(l.name, value, p.seriesOf(i))
			}
		}
	}
	return nil
}
