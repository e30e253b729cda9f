package election

import (
	"cmp"
	"time"
)

// maxInterval is the longest supported scrape interval. It is assumed until the real one has been measured.
const maxInterval = 5 * time.Minute

// probe follows one series to measure the scrape interval. Times are in milliseconds.
type probe struct {
	series     uint64
	last, step int64
}

// Observe adds a sample of the series with the given hash. The series with the highest hash becomes the request's probe,
// so the same few series recur however the client batches them.
func (r *Request) Observe(series uint64, t int64) {
	if r.probe.series == 0 {
		r.Oldest, r.Newest = t, t
	}
	r.Oldest, r.Newest, r.probe = min(r.Oldest, t), max(r.Newest, t), r.probe.with(probe{series: series, last: t})
}

func (p probe) with(next probe) probe {
	switch {
	case next.series == p.series && next.last > p.last:
		return probe{p.series, next.last, cmp.Or(next.step, next.last-p.last)}
	case next.series > p.series, next.last-p.last > 2*maxInterval.Milliseconds():
		return next
	}
	return p
}

// probes has one half for standbys, so that the series of a dead elected replica cannot keep theirs out.
type probes [16]probe

func (ps probes) with(next probe, standby bool) probes {
	slot := int(next.series % uint64(len(ps)/2))
	if standby {
		slot += len(ps) / 2
	}
	for i, p := range ps {
		if i == slot {
			ps[i] = p.with(next)
		} else if next.last-p.last > 2*maxInterval.Milliseconds() { // The series has ended.
			ps[i] = probe{}
		}
	}
	return ps
}

// interval returns the shortest step, or 0 if there is none. Steps are too long if other nodes received some samples.
func (ps probes) interval() (shortest time.Duration) {
	for _, p := range ps {
		if p.step > 0 {
			shortest = min(cmp.Or(shortest, maxInterval), time.Duration(min(p.step, maxInterval.Milliseconds()))*time.Millisecond)
		}
	}
	return shortest
}
