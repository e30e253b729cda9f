package columnar

import (
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
)

// This file records the steps at which histogram_quantile corrected non-monotonic buckets, and turns them into Prometheus' info.

// correction summarises the histograms that one call corrected at one step. Its fields are exported for gob.
type correction struct {
	Time                          int64
	Histograms                    int
	MinBucket, MaxBucket, MaxDiff float64
}

const correctionBytes = 40

func (c *correction) merge(other correction) {
	if c.Histograms == 0 {
		*c = other
		return
	}
	c.Histograms += other.Histograms
	// Unlike min and max, these comparisons treat NaN as Prometheus does.
	if other.MinBucket < c.MinBucket {
		c.MinBucket = other.MinBucket
	}
	if other.MaxBucket > c.MaxBucket {
		c.MaxBucket = other.MaxBucket
	}
	if other.MaxDiff > c.MaxDiff {
		c.MaxDiff = other.MaxDiff
	}
}

// noteCorrection records the correction of one histogram.
func (e *Evaluator) noteCorrection(call *parser.Call, metric labels.Labels, step int, c correction) error {
	key := infoKey{Call: e.calls[call]}
	if e.Options.LateNames {
		key.Name = metric.Get(model.MetricNameLabel)
	}
	if e.corrections[key] == nil {
		if err := e.Grow(rowBytes + correctionBytes*int64(e.Grid.Steps)); err != nil {
			return err
		}
		key.Name = strings.Clone(key.Name) // The cache must not retain all the labels.
		e.corrections[key] = make([]correction, e.Grid.Steps)
	}
	e.corrections[key][step].merge(c)
	if e.nested {
		e.Totals.NestedInfo = true
	}
	return nil
}

// foundCorrections returns only the steps that have a correction. It must be called once, after the evaluation.
func (e *Evaluator) foundCorrections() map[infoKey][]correction {
	found := map[infoKey][]correction{}
	for key, steps := range e.corrections {
		found[key] = slices.Clone(slices.DeleteFunc(steps, func(c correction) bool { return c.Histograms == 0 }))
	}
	return found
}

// maxMerges bounds the work of a refresh. Each merge after the first doubles a 64-bit count, so further ones leave it at 0.
const maxMerges = 65

// correctionInfo returns the info for a call that was evaluated on g. At each step, Prometheus merges all infos so far again,
// and the number of samples in the text counts those merges. Repeating them gives the same text.
func correctionInfo(call *parser.Call, name string, corrections []correction, g Grid) annotations.Annotations {
	position := call.Args[1].PositionRange()
	var soFar, merged annotations.Annotations
	for i, c := range corrections {
		for range c.Histograms {
			soFar.Add(annotations.NewHistogramQuantileForcedMonotonicityInfo(name, position, c.Time, c.MinBucket, c.MaxBucket, c.MaxDiff))
		}
		next := g.At(g.Steps)
		if i+1 < len(corrections) {
			next = corrections[i+1].Time
		}
		for range min((next-c.Time)/g.Step, maxMerges) {
			merged.Merge(soFar)
		}
	}
	return merged
}
