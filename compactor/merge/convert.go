package merge

import (
	"math"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
)

// convert makes a copy of each input, which takes its place in every respect: it has the same rows, so the same
// tombstones apply to it, and the same age, by which the planner judges downsampled files.
func (w *task) convert() error {
	for _, in := range w.job.Inputs {
		err := w.convertFile(in)
		w.closeSources()
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *task) convertFile(in plan.Input) error {
	s, err := w.openSource(in)
	if err != nil {
		return err
	}
	s.mask = nil
	t := target{
		kind: in.Kind, partition: in.Partition, level: in.Level, unit: plan.UnitOfFile(in.File),
		seq: in.Seq, clean: in.Clean, samplesDropped: in.SamplesDropped, created: in.Created,
	}
	if in.Kind == manifest.Samples {
		return w.rewriteSamples(s, t)
	}
	to := w.newOutputs(t, []*source{s})
	var buckets aggregate.Buckets
	all := s.index.Cursor(w.ctx)
	for all.Next() {
		ref := all.Entry().Ref()
		buckets.Reset()
		if err := s.buckets.Read(ref, math.MinInt64, math.MaxInt64, &buckets); err != nil {
			return damaged(in.File, err)
		}
		w.buckets.in += ref.Rows
		if err := to.addBuckets(ref.Labels(), &buckets); err != nil {
			return err
		}
		if err := w.pace.Step(); err != nil {
			return err
		}
	}
	if err := all.Err(); err != nil {
		return damaged(in.File, err)
	}
	return to.finish()
}

// register gives the labels of an output their Iceberg columns.
func (w *task) register(labels []string) (err error) {
	w.fields, err = w.fields.Register(w.ctx, w.x.opts.Catalog, w.job.Tenant, labels, append(w.removed(), w.needed()...)...)
	return err
}
