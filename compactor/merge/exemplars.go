package merge

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// mergeExemplars writes the exemplars of all inputs that no tombstone hides. It holds one part of one series of each input, so its
// memory depends only on the number of inputs.
func (w *task) mergeExemplars(inputs []plan.Input, t target) error {
	var open []*exemplarInput
	defer func() {
		for _, in := range open {
			in.close()
		}
	}()
	for _, in := range inputs {
		x, err := w.openExemplars(in)
		if err != nil {
			return err
		}
		open = append(open, x)
	}
	to := &exemplarOutputs{w: w, target: t, maxBytes: cmp.Or(w.job.MaxFileBytes, w.x.opts.MaxFileBytes)}
	for next := (series.ExemplarSeries{}); ; {
		for _, in := range open {
			if err := cmp.Or(w.refill(in), w.pace.Step()); err != nil {
				return err
			}
		}
		if next = takeEarliest(open, next.Exemplars[:0]); len(next.Exemplars) == 0 {
			return to.end()
		}
		// Two copies stay if they fall into different batches, or files. Queries remove them.
		taken := len(next.Exemplars)
		next.Exemplars = series.SortExemplars(next.Exemplars)
		w.rows.duplicates += int64(taken - len(next.Exemplars))
		if err := to.add(next); err != nil {
			return err
		}
	}
}

// exemplarInput is an open input.
type exemplarInput struct {
	plan.Input
	mask   manifest.Mask
	object bucket.Object
	scan   *block.ExemplarScan
	part   series.ExemplarSeries // What is left of the scan's current part.
	rows   int64                 // Read so far.
	ended  bool
}

func (w *task) openExemplars(in plan.Input) (*exemplarInput, error) {
	o, err := w.openObject(w.ctx, in.File)
	if err != nil {
		return nil, damaged(in.File, err)
	}
	x, err := block.OpenExemplars(w.ctx, w.reader(o), in.Size, in.Name, in.Size-in.Tail, in.TailCRC, nil)
	if err != nil {
		_ = o.Close() // It was only read.
		return nil, damaged(in.File, err)
	}
	return &exemplarInput{Input: in, mask: w.snapshot.Mask(in.File), object: o, scan: x.Scan(w.ctx, block.AllExemplars())}, nil
}

func (in *exemplarInput) close() {
	in.scan.Close()
	_ = in.object.Close() // It was only read, and its bytes are checksummed.
}

// refill reads until the input has exemplars that no tombstone hides, or has ended.
func (w *task) refill(in *exemplarInput) error {
	for len(in.part.Exemplars) == 0 && !in.ended {
		if !in.scan.Next() {
			in.ended = true
			return damaged(in.File, in.checkEnd())
		}
		in.part = in.scan.At()
		in.rows += int64(len(in.part.Exemplars))
		w.rows.in += int64(len(in.part.Exemplars))
		for _, by := range in.mask.Of(in.part.Labels) {
			before := len(in.part.Exemplars)
			in.part.Exemplars = slices.DeleteFunc(in.part.Exemplars, func(e series.Exemplar) bool { return by.MinT <= e.T && e.T <= by.MaxT })
			w.rows.hide(&in.Input, by, int64(before-len(in.part.Exemplars)))
		}
		if err := w.pace.Step(); err != nil {
			return err
		}
	}
	return nil
}

func (in *exemplarInput) checkEnd() error {
	if err := in.scan.Err(); err != nil || in.rows == in.Rows {
		return err
	}
	return series.Errorf(series.ErrCorrupt, "file has %d exemplars, but the catalog records %d", in.rows, in.Rows)
}

// takeEarliest moves exemplars of the first series from the inputs to dst: all up to the time at which one of its parts ends, so
// that nothing earlier can follow. It uses up that part, even if the part is not sorted by time.
func takeEarliest(inputs []*exemplarInput, dst []series.Exemplar) series.ExemplarSeries {
	var first labels.Labels
	var having []*exemplarInput
	for _, in := range inputs {
		switch ls := in.part.Labels; {
		case len(in.part.Exemplars) == 0:
		case len(having) > 0 && labels.Equal(ls, first):
			having = append(having, in)
		case len(having) == 0 || series.Compare(ls, first) < 0:
			first, having = ls, append(having[:0], in)
		}
	}
	end := int64(math.MaxInt64)
	for _, in := range having {
		end = min(end, in.part.Exemplars[len(in.part.Exemplars)-1].T)
	}
	for _, in := range having {
		list := in.part.Exemplars
		n := len(list)
		if list[n-1].T > end {
			n = slices.IndexFunc(list, func(e series.Exemplar) bool { return e.T > end })
		}
		dst, in.part.Exemplars = append(dst, list[:n]...), list[n:]
	}
	return series.ExemplarSeries{Labels: first, Exemplars: dst}
}

// exemplarOutputs writes files of at least maxBytes, and a last one with the rest. A series can continue in the next file.
type exemplarOutputs struct {
	target
	w        *task
	maxBytes int64

	file   *output // nil between files.
	writer *block.ExemplarWriter
}

func (o *exemplarOutputs) add(s series.ExemplarSeries) error {
	if o.file == nil {
		if err := o.create(); err != nil {
			return fmt.Errorf("create output: %w", err)
		}
	}
	o.file.begin(s.Labels)
	o.file.digest.AddExemplars(s.Exemplars)
	if err := o.writer.Append(s); err != nil {
		return fmt.Errorf("write output %s: %w", o.file.name, err)
	}
	if o.writer.Size() < o.maxBytes {
		return nil
	}
	return o.end()
}

func (o *exemplarOutputs) create() (err error) {
	f, w := &output{id: ulid.Make().String()}, o.w
	f.name = series.ObjectName(w.job.Tenant, o.kind, o.unit.Day, o.unit.Days, o.partition, o.level, f.id)
	if f.object, err = w.x.opts.Bucket.Create(w.ctx, f.name); err != nil {
		return err
	}
	w.writing = append(w.writing, f.object)
	o.file, o.writer = f, block.NewExemplarWriter(w.pace.Writer(checkedWriter{f.object, w.x.opts.MayWrite}), block.Options{Sequence: o.seq})
	return nil
}

// end completes the current file, if there is one.
func (o *exemplarOutputs) end() error {
	f := o.file
	if f == nil {
		return nil
	}
	meta, err := o.writer.Close()
	if err != nil {
		return fmt.Errorf("write output %s: %w", f.name, err)
	}
	o.file, o.writer = nil, nil
	return o.w.settle(f, o.target, meta)
}
