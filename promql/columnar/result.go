package columnar

import (
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/schema"
)

// result makes the answer of the rows of the whole expression.
type result struct {
	evaluator *Evaluator
	instant   bool
	distinct  distinct // Filled if names are dropped now.

	matrix prom.Matrix
	vector prom.Vector
	arena  []prom.FPoint // What is left of the points that were allocated last.
}

const (
	seriesBytes = 96
	arenaPoints = 4096
)

func (r *result) add(one Row) error {
	if r.evaluator.Options.LateNames {
		if one.DropName {
			one.Metric = one.Metric.DropReserved(schema.IsMetadataLabel)
		}
		if err := r.distinct.Add(one.Metric); err != nil {
			return err
		}
	}
	if one.Histograms != nil {
		return r.addHistograms(one)
	}
	n := present(one.Values)
	if err := r.evaluator.Hold(n); err != nil {
		return err
	}
	if r.instant {
		if len(r.vector) == cap(r.vector) {
			if err := r.evaluator.Grow(int64(max(len(r.vector), 16)) * seriesBytes); err != nil {
				return err
			}
		}
		r.vector = append(r.vector, prom.Sample{Metric: one.Metric, F: one.Values[0], T: r.evaluator.Grid.Start, DropName: one.DropName})
		return nil
	}
	points, err := r.points(n)
	if err != nil {
		return err
	}
	for i, v := range one.Values {
		if !isAbsent(v) {
			points = append(points, prom.FPoint{T: r.evaluator.Grid.At(one.First + i), F: v})
		}
	}
	r.matrix = append(r.matrix, prom.Series{Metric: one.Metric, Floats: points, DropName: one.DropName})
	return nil
}

// addHistograms counts histograms against the limit of samples by their size, as Prometheus does.
func (r *result) addHistograms(one Row) error {
	bytes, samples := seriesBytes, 0
	for _, h := range one.Histograms {
		if h != nil {
			bytes += pointBytes + h.Size()
			samples += (8 + h.Size()) / pointBytes
		}
	}
	if err := r.evaluator.Hold(samples); err != nil {
		return fallback("the result may exceed the query's sample limit") // Prometheus' count depends on the expression.
	}
	if err := r.evaluator.Grow(int64(bytes)); err != nil {
		return err
	}
	points := make([]prom.HPoint, 0, present(one.Values))
	for i, h := range one.Histograms {
		if h != nil {
			points = append(points, prom.HPoint{T: r.evaluator.Grid.At(one.First + i), H: h.Copy()})
		}
	}
	if r.instant {
		r.vector = append(r.vector, prom.Sample{Metric: one.Metric, H: points[0].H, T: points[0].T, DropName: one.DropName})
	} else {
		r.matrix = append(r.matrix, prom.Series{Metric: one.Metric, Histograms: points, DropName: one.DropName})
	}
	return nil
}

// points returns an empty slice for n points.
func (r *result) points(n int) ([]prom.FPoint, error) {
	if n > len(r.arena) {
		// The arena doubles up to arenaPoints. With series of equal length, nothing is left over.
		size := n * max(min(arenaPoints/n, len(r.matrix)), 1)
		if err := r.evaluator.Grow(int64(size)*pointBytes + seriesBytes*int64(size/n)); err != nil {
			return nil, err
		}
		r.arena = make([]prom.FPoint, size)
	}
	points := r.arena[:0:n]
	r.arena = r.arena[n:]
	return points, nil
}

func (r *result) value() parser.Value {
	if r.instant {
		if r.vector == nil {
			return prom.Vector{}
		}
		return r.vector
	}
	if r.matrix == nil {
		return prom.Matrix{}
	}
	return r.matrix
}
