package senders

import (
	"maps"
	"time"

	"github.com/cespare/xxhash/v2"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// RepairEvery is the time between the rounds in which recording rules are repaired after late samples.
const RepairEvery = 10 * time.Minute

// RepairRounds returns the times of a tenant's rounds. They differ between tenants, which spreads the load.
func RepairRounds(t series.Tenant) spec.Schedule {
	seconds := xxhash.Sum64String(string(t)) % uint64(RepairEvery/time.Second)
	return spec.Schedule{Interval: RepairEvery, Phase: time.Duration(seconds) * time.Second}
}

// lateSamples has the timestamp of a tenant's oldest late sample for each round that has one, both in Unix milliseconds.
// Past rounds are retained for groups that were not running at the time.
type lateSamples map[int64]int64

// add notes a sample for the first round that all other nodes will hear of in time.
func (l lateSamples) add(t series.Tenant, timestamp int64, now time.Time, reportTerm time.Duration) {
	round := RepairRounds(t).After(now.Add(reportTerm)).UnixMilli()
	l[round] = earliest(l[round], timestamp)
}

func (l lateSamples) merge(other lateSamples) {
	for round, oldest := range other {
		l[round] = earliest(l[round], oldest)
	}
}

// expire removes the rounds before a time.
func (l lateSamples) expire(before time.Time) {
	maps.DeleteFunc(l, func(round, _ int64) bool { return round < before.UnixMilli() })
}

// oldest returns the oldest timestamp of the rounds in (after, until], or 0.
func (l lateSamples) oldest(after, until time.Time) (timestamp int64) {
	for round, oldest := range l {
		if round > after.UnixMilli() && round <= until.UnixMilli() {
			timestamp = earliest(timestamp, oldest)
		}
	}
	return timestamp
}
