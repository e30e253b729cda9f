// Package limits keeps one tenant from taking the part of others: how much it may write, keep and ask for.
//
// Life story: a node makes one Limiter (limiter.go), which knows what each tenant may do (Limits) and what it does. Writes
// pass Limiter.Sink before they reach the store (writes.go), reads pass Admitter.Admit (admission.go). What a tenant may do can change at any time: it is asked
// for again at each request. What it does is remembered from its first request with a limit on, and forgotten some
// minutes after its last one.
//
// Units: bytes are those of labels and samples without compression, times are those of the clock.
package limits

import (
	"time"

	"github.com/prometheus/prometheus/model/labels"
)

// Limits are what one tenant may do. A field that is 0 is no limit.
type Limits struct {
	// Of all nodes together that take writes.

	SamplesPerSecond   int64 // Floats and histograms.
	BytesPerSecond     int64 // See series.Batch.Bytes.
	ExemplarsPerSecond int64

	RequestsInFlight int64 // Writes that one node stores at once.

	ActiveSeries          int64 // That are written to: see storage.Options.SeriesIdle.
	ActiveSeriesPerMetric int64
	Teams                 TeamLimits
	// Selectors bound the active series that match some labels.
	Selectors   []Selector          // See AddSelector.
	matchers    [][]*labels.Matcher // Of each.
	StoredBytes int64               // Of files.

	// Of one series that is new.
	LabelsPerSeries  int64
	LabelNameLength  int64 // Bytes.
	LabelValueLength int64 // Bytes.

	// Of rules. The first two apply to groups that are stored through the API.

	RuleGroups    int64
	RulesPerGroup int64
	AlertsPerRule int64
	Alertmanager  string // The name of the set that receives the alerts. Empty for the default set.

	// Of one node.

	ConcurrentQueries int64 // That run at once.

	// Of one query.

	BlockedQueries []BlockedQuery

	SamplesPerQuery int64 // That it reads. Does not apply to SQL.
	SeriesPerQuery  int64 // That its selectors find, likewise.
	MemoryPerQuery  int64 // Bytes, without those of SQL's processes.
	RowsPerQuery    int64 // That SQL answers.
	// SQLMemoryPerQuery is the memory in bytes of SQL's process.
	SQLMemoryPerQuery int64
	TimePerQuery      time.Duration
	RangePerQuery     time.Duration // Between the ends of what it asks for.
}

// Selector bounds the active series that match.
type Selector struct {
	Text         string // For people.
	ActiveSeries int64
}

// AddSelector adds a limit on the active series that match. It must be called before the limits are in use.
func (l *Limits) AddSelector(matchers []*labels.Matcher, s Selector) {
	l.Selectors, l.matchers = append(l.Selectors, s), append(l.matchers, matchers)
}
