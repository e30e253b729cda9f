package main

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"herringbone/bench/workload"
)

// This file computes the results of the Kubernetes benchmark's queries from the generator. It shares no code with any server.

// dialect is a query language. The two define rate differently.
type dialect int

const (
	promQL dialect = iota
	metricsQL
)

// checkedQuery is a request and its correct result.
type checkedQuery struct {
	question question
	expected func(dialect) answer
	exact    bool // Only VictoriaMetrics may round the values.
}

// check requires exactly the expected series and timestamps, and values that differ only by rounding.
func (q checkedQuery) check(response []byte, d dialect) error {
	got, err := parseAnswer(response)
	if err != nil {
		return fmt.Errorf("%v: %w", q.question, err)
	}
	if len(got) == 0 {
		return fmt.Errorf("%v: empty result", q.question)
	}
	if d == metricsQL { // Its raw samples include staleness markers.
		for key, points := range got {
			got[key] = slices.DeleteFunc(points, func(p point) bool { return math.IsNaN(p.v) })
		}
	}
	expected := q.expected(d)
	if text := difference(expected, got); text != "" {
		return fmt.Errorf("%v: %s", q.question, text)
	}
	if q.exact && d == promQL && !maps.EqualFunc(expected, got, slices.Equal) {
		return fmt.Errorf("%v: values were rounded", q.question)
	}
	return nil
}

// evaluation evaluates panels over one range.
type evaluation struct {
	cluster workload.Cluster
	timeRange
	dialect dialect
}

// steps has a value for each step of a range, or NaN if there is none.
type steps []float64

func (e evaluation) newSteps() steps {
	return slices.Repeat(steps{math.NaN()}, (e.to-e.from)/e.step+1)
}

func (e evaluation) panel(p panel, pods iter.Seq[*workload.Pod]) answer {
	sums, result := e.sums(p, pods), answer{}
	if p.quantile != 0 {
		e.add(result, canonical(nil), e.quantiles(p.quantile, sums))
		return result
	}
	for key, values := range sums {
		if p.by != "" {
			key = canonical(map[string]string{p.by: key})
		}
		e.add(result, key, values)
	}
	return result
}

// add adds a series to a result, unless it has no values.
func (e evaluation) add(result answer, key string, values steps) {
	for i, v := range values {
		if !math.IsNaN(v) {
			result[key] = append(result[key], point{float64(e.cluster.Time(e.from + i*e.step).Unix()), v})
		}
	}
}

// sums evaluates a panel without its quantile. The keys are values of the label p.by, or label sets if there is none.
func (e evaluation) sums(p panel, pods iter.Seq[*workload.Pod]) map[string]steps {
	sums := map[string]steps{}
	for pod := range pods {
		for labels, samples := range pod.Series(p.metric) {
			key := labels[p.by]
			if p.by == "" {
				key = canonical(labels)
			}
			if sums[key] == nil {
				sums[key] = e.newSteps()
			}
			sum := sums[key]
			for i := range sum {
				if v := e.value(p, pod, samples, e.from+i*e.step); math.IsNaN(sum[i]) {
					sum[i] = v
				} else if !math.IsNaN(v) {
					sum[i] += v
				}
			}
		}
	}
	return sums
}

// value is the value or rate of one series at the time of a scrape.
func (e evaluation) value(p panel, pod *workload.Pod, samples []workload.Sample, scrape int) float64 {
	// scrapes returns the samples of the last n scrapes.
	scrapes := func(n int) []workload.Sample {
		index := func(scrape int) int { return min(max(scrape-pod.First, 0), len(samples)) }
		return samples[index(scrape+1-n):index(scrape+1)]
	}
	switch window := time.Duration(e.window) * e.cluster.Interval; {
	case p.rate && e.dialect == promQL:
		return extrapolatedRate(scrapes(e.window), e.cluster.Time(scrape).UnixMilli(), window.Milliseconds())
	case p.rate:
		return slope(scrapes(e.window + 1))
	case len(scrapes(1)) == 0: // The pod has not started, or a staleness marker has ended the series.
		return math.NaN()
	default:
		return scrapes(1)[0].V
	}
}

// extrapolatedRate is PromQL's rate for the samples in a window, of a counter without resets. Times are in milliseconds.
func extrapolatedRate(samples []workload.Sample, end, window int64) float64 {
	if len(samples) < 2 {
		return math.NaN()
	}
	first, last := samples[0], samples[len(samples)-1]
	increase, covered := last.V-first.V, float64(last.T-first.T)
	// The series is extended to an edge of the window if that is about one interval away, and otherwise by half an interval.
	interval := covered / float64(len(samples)-1)
	extend := func(gap int64) float64 {
		if float64(gap) < 1.1*interval {
			return float64(gap)
		}
		return interval / 2
	}
	before, after := extend(first.T-(end-window)), extend(end-last.T)
	if increase > 0 {
		before = min(before, covered*first.V/increase) // A counter is not extended below zero.
	}
	return increase * (before + covered + after) / covered * 1000 / float64(window)
}

// slope is MetricsQL's rate. The samples include the last one before the start of the window.
func slope(samples []workload.Sample) float64 {
	if len(samples) < 2 {
		return math.NaN()
	}
	first, last := samples[0], samples[len(samples)-1]
	return (last.V - first.V) * 1000 / float64(last.T-first.T)
}

// quantiles is histogram_quantile for buckets by their label le.
func (e evaluation) quantiles(q float64, buckets map[string]steps) steps {
	byBound := map[float64]steps{}
	for le, values := range buckets {
		bound, _ := strconv.ParseFloat(le, 64) // The generator formatted it.
		byBound[bound] = values
	}
	bounds, result := slices.Sorted(maps.Keys(byBound)), e.newSteps()
	counts := make([]float64, len(bounds))
	for i := range result {
		most := 0.0
		for n, bound := range bounds {
			most = max(most, byBound[bound][i]) // Extrapolation can leave a bucket smaller than the previous one.
			counts[n] = most
		}
		if most > 0 {
			result[i] = interpolate(q*most, bounds, counts)
		}
	}
	return result
}

// interpolate returns the value with a rank in a cumulative histogram whose last bound is +Inf.
func interpolate(rank float64, bounds, counts []float64) float64 {
	var lower, below float64
	for n, upper := range bounds[:len(bounds)-1] {
		if counts[n] >= rank {
			return lower + (upper-lower)*(rank-below)/(counts[n]-below)
		}
		lower, below = upper, counts[n]
	}
	return lower
}

func allSamples(pods iter.Seq[*workload.Pod]) answer {
	result := answer{}
	for pod := range pods {
		for labels, samples := range pod.Series("") {
			key := canonical(labels)
			for _, s := range samples {
				result[key] = append(result[key], point{float64(s.T) / 1000, s.V})
			}
		}
	}
	return result
}

func podNames(pods iter.Seq[*workload.Pod]) answer {
	result := answer{}
	for pod := range pods {
		result[pod.Name] = nil
	}
	return result
}

func labelSets(pods iter.Seq[*workload.Pod]) answer {
	result := answer{}
	for pod := range pods {
		for _, labels := range pod.LabelSets() {
			result[canonical(labels)] = nil
		}
	}
	return result
}

// metricAndLabelNames reads only the first pod of each slot, because its replacements export the same metrics.
func metricAndLabelNames(c workload.Cluster) (metrics, labelNames answer) {
	metrics, labelNames = answer{}, answer{}
	for slot := range c.Pods {
		for _, labels := range c.PodAt(slot, 0).LabelSets() {
			metrics[labels["__name__"]] = nil
			for name := range labels {
				labelNames[name] = nil
			}
		}
	}
	return metrics, labelNames
}
