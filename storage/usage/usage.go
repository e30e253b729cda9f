// Package usage is the words for what tenants use, by day, and counts what no file and no log tells.
//
// Samples are counted where they are written to files, so a crash changes no count, but a sample in two flushes counts twice.
// Series and bytes are read from the files themselves: see package storage. A Meter has the rest, which is queries and what
// was refused or received, until it is written to the catalog.
package usage

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/storage/series"
)

// Figure is one thing that is counted.
type Figure int

// The figures. Their order is that of the catalog's rows: new ones go to the end.
const (
	// Samples that were stored, native histograms included, of the day that they are of. One that came twice
	// between two flushes is one.
	Samples Figure = iota
	// Refused are samples that were read and not stored: of wrong labels or times, because of a limit, or with their
	// whole request. One that is sent again counts again.
	Refused
	ActiveSeries  // With a sample of that day.
	CreatedSeries // Of them, those without one of the day before.
	ReceivedBytes // Labels and samples without compression, see series.Batch.Bytes.
	StoredBytes   // Of files, when they were last looked at on that day.
	Queries       // PromQL and SQL, and other questions for series.
	ReadSamples   // By queries.
	CPU           // Of queries, in microseconds.
	MetricReads   // How often a metric was asked for by its name. A query may ask for several.
	DayBytes      // What the samples of that day take in files.

	figures
)

// Names are those of the figures, as columns.
var Names = [figures]string{"samples", "refused_samples", "active_series", "created_series", "received_bytes", "stored_bytes", "queries", "read_samples", "cpu_seconds", "metric_reads", "day_bytes"}

// Figures are what was used, by Figure.
type Figures [figures]int64

// Add adds n times o.
func (f *Figures) Add(o *Figures, n int64) {
	for i := range f {
		f[i] += n * o[i]
	}
}

// Text is a figure as a number, CPU in seconds.
func (f *Figures) Text(i Figure) string {
	if i == CPU {
		return strconv.FormatFloat(f.Seconds(), 'f', -1, 64)
	}
	return strconv.FormatInt(f[i], 10)
}

// Seconds is CPU in seconds.
func (f *Figures) Seconds() float64 { return float64(f[CPU]) / 1e6 }

// MarshalJSON leaves out zeros at the end: most figures of most metrics are.
func (f Figures) MarshalJSON() ([]byte, error) {
	n := len(f)
	for n > 0 && f[n-1] == 0 {
		n--
	}
	return json.Marshal(f[:n])
}

// Day is what a tenant has used on one day (UTC).
type Day struct {
	Tenant series.Tenant      `json:"-"`
	Day    int64              `json:"-"` // See series.Day.
	All    Figures            `json:"all"`
	Metric map[string]Figures `json:"metrics,omitempty"` // Of All, what is known by metric.
	// Patterns are regular expressions by which metrics were asked for, and how often.
	Patterns map[string]int64 `json:"patterns,omitempty"`
	// ObservedFrom is when a node first served the tenant on that day, in Unix seconds. It is 0 if the day has only samples
	// that were imported later, and for releases up to 0.6.0, which did not record all patterns.
	ObservedFrom int64 `json:"observed_from,omitempty"`
	// Counted is how many samples there were when the series were counted.
	Counted int64 `json:"counted,omitempty"`
	// Incomplete: something was damaged, and the figures are too low.
	Incomplete bool `json:"incomplete,omitempty"`
	// Deleted is set by Meter.Retire: the tenant was deleted before these figures were saved.
	Deleted bool `json:"-"`
}

// Detail is how much of a Day a caller needs.
type Detail int

const (
	// ByMetric is all of it.
	ByMetric Detail = iota
	// Totals omits Metric and Patterns, which are nearly all of a Day's size.
	Totals
)

// Decode reads a Day from its JSON encoding.
func (d *Day) Decode(text []byte, detail Detail) error {
	if detail == ByMetric {
		return json.Unmarshal(text, d)
	}
	// The outer fields hide those of Day that have the same name.
	return json.Unmarshal(text, &struct {
		*Day
		Metric   skipped `json:"metrics"`
		Patterns skipped `json:"patterns"`
	}{Day: d})
}

// skipped discards a JSON value.
type skipped struct{}

func (*skipped) UnmarshalJSON([]byte) error { return nil }

// Bounds of one Day. What is beyond them counts for the tenant only.
const (
	maxMetrics       = 10_000
	maxPatterns      = 500
	maxPatternLength = 4 << 10
	maxNameLength    = 200
)

// AddMetric adds the usage of one metric. The caller must also include it in d.All.
func (d *Day) AddMetric(metric string, f *Figures) {
	if metric == "" || len(metric) > maxNameLength {
		return
	}
	now, known := d.Metric[metric]
	if !known {
		if len(d.Metric) >= maxMetrics {
			return
		}
		if d.Metric == nil {
			d.Metric = map[string]Figures{}
		}
		metric = strings.Clone(metric) // Else it may hold on to much more.
	}
	now.Add(f, 1)
	d.Metric[metric] = now
}

func (d *Day) pattern(text string, n int64) {
	if _, known := d.Patterns[text]; len(text) > maxPatternLength || !known && len(d.Patterns) >= maxPatterns {
		d.All[MetricReads] += n // See MissesReads.
		return
	}
	if d.Patterns == nil {
		d.Patterns = map[string]int64{}
	}
	d.Patterns[text] += n
}

// MissesReads reports whether some metric reads were not recorded by name or pattern, because there were too many.
func (d *Day) MissesReads() bool {
	reads := d.All[MetricReads]
	for _, f := range d.Metric {
		reads -= f[MetricReads]
	}
	return reads > 0
}

// Add adds another part of the same day.
func (d *Day) Add(o *Day) {
	d.All.Add(&o.All, 1)
	for name, f := range o.Metric {
		d.AddMetric(name, &f)
	}
	for text, n := range o.Patterns {
		d.pattern(text, n)
	}
	if o.ObservedFrom != 0 && (d.ObservedFrom == 0 || o.ObservedFrom < d.ObservedFrom) {
		d.ObservedFrom = o.ObservedFrom
	}
	d.Counted += o.Counted
	d.Incomplete = d.Incomplete || o.Incomplete
}

// Each calls fn with the figures of each metric by name, and at last, with "", those that are of none: together they
// are d.All. Received bytes are shared out by samples: to count them by metric would slow down each write.
func (d *Day) Each(fn func(metric string, f *Figures)) {
	rest := d.All
	perSample := float64(d.All[ReceivedBytes]) / float64(max(1, d.All[Samples]+d.All[Refused]))
	for _, name := range slices.Sorted(maps.Keys(d.Metric)) {
		f := d.Metric[name]
		f[ReceivedBytes] = int64(perSample * float64(f[Samples]+f[Refused]))
		rest.Add(&f, -1)
		fn(name, &f)
	}
	if rest != (Figures{}) || len(d.Metric) == 0 {
		fn("", &rest)
	}
}

// Meter counts what files and logs do not tell, until it is taken. Methods of nil do nothing.
//
// Concurrency: all methods may be called from any goroutine.
type Meter struct {
	// Exists, if not nil, reports whether a tenant exists. It is set before the first query.
	Exists func(series.Tenant) bool

	crowded atomic.Bool // At least half of maxDays is in use.

	mu   sync.Mutex // Guards what follows.
	days map[dayKey]*Day
	// unsaved is what Unsaved has returned and Saved has not confirmed. It is replaced, never modified.
	unsaved []Day
}

type dayKey struct {
	tenant  series.Tenant
	day     int64
	deleted bool
}

// maxDays bounds the unsaved days of a Meter. In header mode, clients can make up any number of tenant names.
const maxDays = 50_000

// today returns today's counts of a tenant. Beyond maxDays, they are discarded. m.mu is held.
func (m *Meter) today(t series.Tenant) *Day {
	key := dayKey{tenant: t, day: series.Day(time.Now().UnixMilli())}
	d := m.days[key]
	if d == nil {
		if m.days == nil {
			m.days = map[dayKey]*Day{}
		}
		key.tenant = series.Tenant(strings.Clone(string(t)))
		d = &Day{Tenant: key.tenant, Day: key.day, ObservedFrom: time.Now().Unix()}
		if len(m.days) < maxDays {
			m.days[key] = d
		}
		m.crowded.Store(len(m.days) >= maxDays/2)
	}
	return d
}

// ignoresQueries reports whether t does not exist and the remaining room is reserved for tenants that do. m.mu is not held.
func (m *Meter) ignoresQueries(t series.Tenant) bool {
	return m.crowded.Load() && m.Exists != nil && !m.Exists(t)
}

// RecordWrite counts the size of a write and its rejected samples.
func (m *Meter) RecordWrite(t series.Tenant, bytes int, w *series.Written) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	d := m.today(t)
	d.All[ReceivedBytes] += int64(bytes)
	for _, r := range w.Rejected {
		if !r.Reason.Tolerated() {
			d.All[Refused] += int64(r.Count)
		}
	}
	for name, n := range w.RejectedOf {
		d.AddMetric(name, &Figures{Refused: int64(n)})
	}
}

// RecordRejected counts the samples of a write that was rejected entirely.
func (m *Meter) RecordRejected(t series.Tenant, samples int) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.today(t).All[Refused] += int64(samples)
}

// RecordQuery counts a finished query. A query across several tenants counts for each of them, with its cost
// divided equally.
func (m *Meter) RecordQuery(all series.TenantSet, samples int64, cpu time.Duration) {
	if m == nil {
		return
	}
	n := int64(len(all))
	for _, t := range all {
		if m.ignoresQueries(t) {
			continue
		}
		m.mu.Lock()
		m.today(t).All.Add(&Figures{Queries: 1, ReadSamples: samples / n, CPU: cpu.Microseconds() / n}, 1)
		m.mu.Unlock()
	}
}

// RecordMetricRead counts a read of a metric, or of all metrics that match a regular expression.
func (m *Meter) RecordMetricRead(t series.Tenant, name string, pattern bool) {
	if m == nil || m.ignoresQueries(t) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(name) <= maxPatternLength {
		name = strings.Clone(name) // It is part of a query's text, and each map assignment stores the key again.
	}
	d := m.today(t)
	if pattern {
		d.pattern(name, 1)
		return
	}
	one := Figures{MetricReads: 1}
	d.All.Add(&one, 1)
	d.AddMetric(name, &one)
}

// Retire marks everything that has been counted for a tenant and not saved yet as Deleted.
func (m *Meter) Retire(t series.Tenant) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var retired []Day
	current := func(d Day) bool { return d.Tenant == t && !d.Deleted }
	for _, d := range m.unsaved {
		if current(d) {
			retired = append(retired, d)
		}
	}
	m.unsaved = slices.DeleteFunc(slices.Clone(m.unsaved), current)
	for key, d := range m.days {
		if current(*d) {
			retired = append(retired, *d)
			delete(m.days, key)
		}
	}
	for _, d := range retired {
		key := dayKey{tenant: t, day: d.Day, deleted: true}
		if m.days == nil {
			m.days = map[dayKey]*Day{}
		}
		if m.days[key] == nil {
			m.days[key] = &Day{Tenant: t, Day: d.Day, Deleted: true}
		}
		m.days[key].Add(&d)
	}
}

// Unsaved returns figures to be saved, which the caller must not modify. Until Saved is called, it returns the same figures
// again, and retry is true.
func (m *Meter) Unsaved() (list []Day, retry bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if retry = len(m.unsaved) > 0; !retry {
		m.unsaved = m.drainLocked()
	}
	return m.unsaved, retry
}

// Saved confirms that the result of Unsaved has been saved.
func (m *Meter) Saved() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unsaved = nil
}

// Drain returns and resets what was counted since the last call, in no particular order.
func (m *Meter) Drain() []Day {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.drainLocked()
}

func (m *Meter) drainLocked() []Day {
	list := make([]Day, 0, len(m.days))
	for _, d := range m.days {
		list = append(list, *d)
	}
	m.days = nil
	m.crowded.Store(false)
	return list
}
