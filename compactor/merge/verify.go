package merge

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"math/bits"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// verify reads an output again, all of it: its bytes against the SHA-256, its
// pages against their checksums, its rows against what was written. What it
// finds right is counted as come out.
func (w *task) verify(f *manifest.File, want Digest) error {
	if err := f.Validate(); err != nil {
		return differ("output %s: %v", f.Name, err)
	}
	o, err := w.openObject(w.ctx, f)
	if err != nil {
		return wrong(f, err)
	}
	err = w.verifyBytes(io.NewSectionReader(o, 0, f.Size), f)
	var got Digest
	if err == nil {
		got, err = w.digestOf(o, f)
	}
	if err = errors.Join(err, o.Close()); err != nil {
		return err
	}
	if f.Rows != want.Rows || f.Series != want.Series || f.MinT != want.MinT || f.MaxT != want.MaxT {
		return differ("output %s has %d rows and %d series from %d to %d, expected %d rows and %d series from %d to %d", f.Name,
			f.Rows, f.Series, f.MinT, f.MaxT, want.Rows, want.Series, want.MinT, want.MaxT)
	}
	if got != want {
		return differ("output %s reads back as %+v, expected %+v", f.Name, got, want)
	}
	w.count(f)
	return nil
}

// count counts an output's rows as come out.
func (w *task) count(f *manifest.File) {
	if f.Kind.Resolution() == 0 {
		w.rows.out += f.Rows
	} else {
		w.buckets.out += f.Rows
	}
}

func (w *task) verifyBytes(r io.Reader, f *manifest.File) error {
	sum := sha256.New()
	buf := make([]byte, 256<<10)
	for {
		n, err := r.Read(buf)
		sum.Write(buf[:n])
		switch {
		case errors.Is(err, io.EOF):
			if !bytes.Equal(sum.Sum(nil), f.SHA256[:]) {
				return differ("output %s does not match the bytes that were written", f.Name)
			}
			return nil
		case err != nil:
			return fmt.Errorf("verify output %s: %w", f.Name, err)
		}
		if err := w.pace.Step(); err != nil {
			return err
		}
	}
}

// digestOf reads all rows of a file.
func (w *task) digestOf(r io.ReaderAt, f *manifest.File) (Digest, error) {
	switch f.Kind {
	case manifest.Samples:
		return w.digestOfSamples(r, f)
	case manifest.Exemplars:
		return w.digestOfExemplars(r, f)
	default:
		return w.digestOfBuckets(r, f)
	}
}

// wrong is an error of reading the output f again.
func wrong(f *manifest.File, err error) error {
	if errors.Is(err, series.ErrCorrupt) {
		return differ("output %s: %v", f.Name, err)
	}
	return fmt.Errorf("verify output %s: %w", f.Name, err)
}

func (w *task) digestOfExemplars(r io.ReaderAt, f *manifest.File) (d Digest, err error) {
	x, err := block.OpenExemplars(w.ctx, r, f.Size, f.Name, f.Size-f.Tail, f.TailCRC, nil)
	if err != nil {
		return d, wrong(f, err)
	}
	var read output
	err = x.Each(w.ctx, block.AllExemplars(), func(s series.ExemplarSeries) error {
		read.begin(s.Labels)
		read.digest.AddExemplars(s.Exemplars)
		return w.pace.Step()
	})
	if err != nil {
		return d, wrong(f, err)
	}
	return read.digest, nil
}

func (w *task) digestOfSamples(r io.ReaderAt, f *manifest.File) (d Digest, err error) {
	b, err := block.Open(r, f.Size, f.Name, f.Size-f.Tail, f.TailCRC)
	if err != nil {
		return d, wrong(f, err)
	}
	scan := b.Scan(math.MinInt64, math.MaxInt64)
	defer scan.Close()
	var s series.Samples
	all := b.Cursor(w.ctx)
	for all.Next() {
		ref := all.Entry().Ref()
		d.AddSeries(ref.Labels())
		for end := ref.FirstRow + ref.Rows; ref.FirstRow < end; ref.FirstRow += ref.Rows {
			ref.Rows = min(streamRows, end-ref.FirstRow)
			s.Reset()
			if err := scan.Read(ref, &s); err != nil {
				return d, wrong(f, err)
			}
			d.AddSamples(&s)
		}
		if err := w.pace.Step(); err != nil {
			return d, err
		}
	}
	if err := cmp.Or(all.Err(), b.Verify(w.ctx)); err != nil {
		return d, wrong(f, err)
	}
	return d, nil
}

func (w *task) digestOfBuckets(r io.ReaderAt, f *manifest.File) (d Digest, err error) {
	b, err := block.OpenAggregates(r, f.Size, f.Name, f.Size-f.Tail, f.TailCRC)
	if err != nil {
		return d, wrong(f, err)
	}
	var a aggregate.Buckets
	all := b.Cursor(w.ctx)
	for all.Next() {
		ref := all.Entry().Ref()
		d.AddSeries(ref.Labels())
		a.Reset()
		if err := b.Read(ref, math.MinInt64, math.MaxInt64, &a); err != nil {
			return d, wrong(f, err)
		}
		d.AddBuckets(&a)
		if err := w.pace.Step(); err != nil {
			return d, err
		}
	}
	if err := cmp.Or(all.Err(), b.Verify(w.ctx)); err != nil {
		return d, wrong(f, err)
	}
	return d, nil
}

// What follows tells whether a file holds what was written to it.

// Digest is the fingerprint of what is in a file, row by row in order: one is
// made of what goes into a writer, another of what a reader finds. It does not
// depend on how samples are cut into parts.
type Digest struct {
	Series, Rows int64
	MinT, MaxT   int64

	Names, Times, Values, Rest uint64
}

// mix puts v to a fingerprint.
func mix(h, v uint64) uint64 {
	const odd = 0x9e3779b97f4a7c15
	return bits.RotateLeft64((h^v)*odd, 29)
}

// AddSeries begins a series.
func (d *Digest) AddSeries(ls labels.Labels) {
	d.Series++
	d.Names = mix(mix(d.Names, ls.Hash()), uint64(d.Rows))
}

func (d *Digest) addTimes(first, last int64, rows int) {
	if d.Rows == 0 {
		d.MinT, d.MaxT = first, last
	}
	d.MinT, d.MaxT = min(d.MinT, first), max(d.MaxT, last)
	d.Rows += int64(rows)
}

// AddSamples adds samples of the series that was begun.
func (d *Digest) AddSamples(s *series.Samples) {
	n := s.Len()
	if n == 0 {
		return
	}
	times, values := d.Times, d.Values
	for i, t := range s.Times {
		times = mix(times, uint64(t))
		values = mix(values, math.Float64bits(s.Values[i]))
	}
	d.Times, d.Values = times, values
	if s.Starts != nil || s.Histograms != nil {
		d.addRest(s)
	}
	d.addTimes(s.Times[0], s.Times[n-1], n)
}

// addRest adds what few samples have; those that have none add nothing.
func (d *Digest) addRest(s *series.Samples) {
	for i := range s.Times {
		if start := s.StartAt(i); start != 0 {
			d.Rest = mix(mix(d.Rest, uint64(start)), uint64(d.Rows)+uint64(i))
		}
		if s.IsHistogram(i) {
			d.addWords(uint64(d.Rows)+uint64(i), xxhash.Sum64String(string(s.Histograms[i])))
		}
	}
}

func (d *Digest) addWords(words ...uint64) {
	for _, v := range words {
		d.Rest = mix(d.Rest, v)
	}
}

func (d *Digest) addFloats(values ...float64) {
	for _, v := range values {
		d.Rest = mix(d.Rest, math.Float64bits(v))
	}
}

// AddBuckets adds aggregates of the series that was begun.
func (d *Digest) AddBuckets(a *aggregate.Buckets) {
	for i := range a.Len() {
		d.Times = mix(mix(mix(d.Times, uint64(a.Ends[i])), uint64(a.FirstTimes[i])), uint64(a.LastTimes[i]))
		d.Values = mix(mix(d.Values, math.Float64bits(a.Firsts[i])), math.Float64bits(a.Lasts[i]))
		d.Values = mix(mix(d.Values, uint64(a.Counts[i])), uint64(a.Stales[i]))
		d.addFloats(a.Mins[i], a.Maxs[i], a.Sums[i], a.Increases[i])
		first, last := a.Times(i)
		d.addTimes(first, last, 1)
	}
}

// AddExemplars adds exemplars of the series that was begun.
func (d *Digest) AddExemplars(list []series.Exemplar) {
	for _, e := range list {
		d.Times, d.Values = mix(d.Times, uint64(e.T)), mix(d.Values, math.Float64bits(e.V))
		d.Rest = mix(d.Rest, e.Labels.Hash())
		d.addTimes(e.T, e.T, 1)
	}
}
