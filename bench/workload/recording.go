package workload

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/storage/series"
)

// This file derives a fleet of hosts from the recording of one node exporter.
//
// Each host replays the recorded scrapes in its own random order of runs, with the recorded timestamp jitter. Changing series
// start from a different value on each host and move by scaled amounts, rounded to the precision of the recorded values.
// Constant series stay constant: small values such as flags are the same everywhere, and large ones differ between hosts.

// Recording holds the samples of real exporters.
type Recording struct {
	Series, Samples int           // Of all exporters.
	Interval        time.Duration // The scrape interval of the node exporter.
	host            []recorded    // The node exporter's series that have a finite value in every successful scrape.
	jitter          []int64       // For each scrape, in milliseconds.
}

// recorded is one series of the node exporter.
type recorded struct {
	labels  map[string]string
	values  []float64
	counter bool    // It changes and never decreases.
	scale   float64 // All values times scale are integers. 0 if there is no such power of ten.
	unit    float64 // The greatest common divisor of these integers.
}

// exportedSeries is a line of /api/v1/export.
type exportedSeries struct {
	Metric     map[string]string
	Values     []any // Special values are strings or null.
	Timestamps []int64
}

// keep replaces the samples with those for which wanted returns true.
func (s *exportedSeries) keep(wanted func(t int64, v any) bool) {
	all := *s
	s.Values, s.Timestamps = nil, nil
	for i, v := range all.Values[:min(len(all.Values), len(all.Timestamps))] {
		if t := all.Timestamps[i]; wanted(t, v) {
			s.Values, s.Timestamps = append(s.Values, v), append(s.Timestamps, t)
		}
	}
}

// ReadRecording reads a file in the JSON lines format of /api/v1/export. The node exporter is the target that has node_load1.
func ReadRecording(path string) (*Recording, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := &Recording{}
	var all []exportedSeries
	for lines := json.NewDecoder(f); ; r.Series++ {
		var s exportedSeries
		if err := lines.Decode(&s); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, series.Errorf(series.ErrInvalid, "%s: series %d: %w", path, r.Series+1, err)
		}
		r.Samples += len(s.Values)
		s.keep(func(_ int64, v any) bool { _, finite := v.(float64); return finite }) // A failed scrape leaves staleness markers.
		all = append(all, s)
	}
	i := slices.IndexFunc(all, func(s exportedSeries) bool { return s.Metric["__name__"] == "node_load1" })
	if i < 0 || len(all[i].Timestamps) < 3 {
		return nil, series.Errorf(series.ErrInvalid, "%s: the recording needs at least 3 scrapes of a node exporter", path)
	}
	target, times := all[i].Metric, all[i].Timestamps
	var gaps []int64
	for n, t := range times[1:] {
		gaps = append(gaps, t-times[n])
	}
	slices.Sort(gaps)
	r.Interval = (time.Duration(gaps[(len(gaps)-1)/2]) * time.Millisecond).Round(time.Second)
	for _, t := range times {
		since := time.Duration(t-times[0]) * time.Millisecond
		r.jitter = append(r.jitter, (since - since.Round(r.Interval)).Milliseconds())
	}
	for _, s := range all {
		if s.Metric["job"] == target["job"] && s.Metric["instance"] == target["instance"] {
			s.keep(func(t int64, _ any) bool { _, scraped := slices.BinarySearch(times, t); return scraped })
			if len(s.Values) == len(times) {
				r.host = append(r.host, newRecorded(s.Metric, finite(s.Values)))
			}
		}
	}
	return r, nil
}

func finite(values []any) (numbers []float64) {
	for _, v := range values {
		if n, ok := v.(float64); ok {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

func newRecorded(labels map[string]string, values []float64) recorded {
	s := recorded{labels: labels, values: values, counter: slices.IsSorted(values) && values[0] != values[len(values)-1]}
	decimals := 0
	for _, v := range values {
		_, fraction, _ := strings.Cut(strconv.FormatFloat(v, 'f', -1, 64), ".")
		decimals = max(decimals, len(fraction))
	}
	if largest := max(slices.Max(values), -slices.Min(values)); decimals <= 9 && largest*math.Pow10(decimals) < 1<<50 {
		s.scale = math.Pow10(decimals)
		for _, v := range values {
			for n := math.Abs(math.Round(v * s.scale)); n != 0; {
				s.unit, n = n, math.Mod(s.unit, n)
			}
		}
		s.unit = max(s.unit, 1)
	}
	return s
}

// SeriesPerHost returns the number of series that each host of the fleet has.
func (r *Recording) SeriesPerHost() int { return len(r.host) }

// MetricNames returns the sorted metric names of a host.
func (r *Recording) MetricNames() []string {
	names := map[string]bool{}
	for _, s := range r.host {
		names[s.labels["__name__"]] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// members is fleet for a load with a recording.
func (r *Recording) members(l Load, shard, shards int) (members []*Member) {
	var scrapes []int
	var jitter []int64
	for i, last := shard, -1; i < l.Series; i += shards {
		host, s := i/len(r.host), &r.host[i%len(r.host)]
		if host != last {
			last = host
			scrapes, jitter = r.schedule(l, host)
		}
		labels := maps.Clone(s.labels)
		labels["instance"], labels["job"] = HostName(host), "node"
		m := &Member{jitter: jitter, offset: time.Duration(hash(l.Seed, host, "scrape")%uint64(l.Step.Milliseconds())) * time.Millisecond}
		for _, name := range slices.Sorted(maps.Keys(labels)) {
			m.labels, m.Key = append(m.labels, name, labels[name]), series.AppendKeyLabel(m.Key, name, labels[name])
		}
		// The series of one metric share their factor, so that histogram buckets stay in order.
		m.signal = s.replay(scrapes, rand.New(rand.NewPCG(l.Seed, hash(l.Seed, host, labels["__name__"]))))
		members = append(members, m)
	}
	return members
}

// schedule returns the recorded scrape and the jitter for each step of a host. It never picks the first scrape, which has no
// increase.
func (r *Recording) schedule(l Load, host int) (scrapes []int, jitter []int64) {
	const meanRun = 20
	rng := rand.New(rand.NewPCG(l.Seed, hash(l.Seed, host, "schedule")))
	for at := len(r.jitter); len(scrapes) < l.Steps(); at++ {
		if at >= len(r.jitter) || rng.IntN(meanRun) == 0 {
			at = 1 + rng.IntN(len(r.jitter)-1)
		}
		scrapes, jitter = append(scrapes, at), append(jitter, r.jitter[at])
	}
	return scrapes, jitter
}

// replayed is the signal of a recorded series on one host.
type replayed struct {
	*recorded
	scrapes []int
	factor  float64
	total   float64 // Of a counter.
}

func (s *recorded) replay(scrapes []int, rng *rand.Rand) signal {
	r := &replayed{recorded: s, scrapes: scrapes, factor: 0.7 + 0.6*rng.Float64()}
	r.total = s.values[0] * (0.5 + rng.Float64())
	const largestFlag = 1000
	switch {
	case slices.Min(s.values) != slices.Max(s.values):
		return r
	case math.Abs(s.values[0]) > largestFlag:
		return constant(math.Round(s.values[0] * r.factor))
	}
	return constant(s.values[0])
}

func (r *replayed) Next() float64 {
	at := r.scrapes[0]
	r.scrapes = r.scrapes[1:]
	v := r.values[at] * r.factor
	if r.counter {
		r.total += (r.values[at] - r.values[at-1]) * r.factor
		v = r.total
	}
	if r.scale == 0 {
		return v
	}
	return math.Round(v*r.scale/r.unit) * r.unit / r.scale
}

// String describes the recording.
func (r *Recording) String() string {
	return fmt.Sprintf("%d series and %d samples over %v", r.Series, r.Samples, time.Duration(len(r.jitter))*r.Interval)
}
