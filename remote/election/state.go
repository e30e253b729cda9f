// Package election decides which replica of an HA cluster is stored.
//
// The catalog has one entry per cluster, which the writes of the elected replica renew five times per failover timeout.
// Between calls, a node decides from its copy. Replicas discard what is acknowledged, so in doubt a standby must retry:
//
//	Phase    Condition                                                     A standby
//	active   the entry is recent, and the last write was stored            is acknowledged
//	blocked  the entry is recent, and the last write was not stored        retries
//	overdue  the entry has expired, but Herringbone may be the cause       retries
//	vacant   it has expired, and this node has listened for a timeout      takes over
//
// A failover divides the timestamps: the successor is stored after the entry's Floor, and its predecessor before Start.
// Without the catalog, a node may guess which replica to store. A guess is never active, because nodes can disagree.
//
// The functions of state.go are pure. The Tracker adds the clock, the locks and the catalog calls.
package election

import (
	"cmp"
	"math"
	"time"

	"herringbone/storage/catalog"
)

// Outcomes of the elected replica's last write, as the catalog records them.
const (
	Stored   = ""
	Failed   = "failed"   // It will be retried, or is stalled.
	Rejected = "rejected" // All its samples were invalid, which counts as silence.
	Dropped  = "dropped"  // Nothing reached the store. This one is never recorded.
	pending  = "pending"
)

const never = 100 * 365 * 24 * time.Hour

type phase uint8

const (
	active phase = iota
	blocked
	overdue
	vacant
)

// Request describes the samples of one replica in a write.
type Request struct {
	Cluster, Replica string
	Oldest, Newest   int64
	probe            probe
}

// Verdict says what to do with a Request. Samples with After < timestamp < Before are stored, and the others are dropped.
type Verdict struct {
	After, Before int64
	Retry         bool // The request must not be acknowledged.
	Elected       bool // The outcome of the write matters.
}

// moment is the time of an event, and the failover timeout at that time.
type moment struct {
	now     time.Time
	timeout time.Duration
}

func (m moment) since(t time.Time) time.Duration { return m.now.Sub(t) }
func (m moment) syncInterval() time.Duration     { return m.timeout / 5 }

// state is what a node knows about one cluster. The zero value knows nothing.
type state struct {
	catalog.Election                // Its Report includes this node's writes since the last call.
	shared           catalog.Report // What the catalog has.
	offline          bool           // The last call failed.
	probes           probes

	renewed   time.Time // When the entry was renewed. Zero for a guess.
	synced    time.Time // The last call to the catalog.
	heard     time.Time // The last sign of the elected replica on this node.
	contact   time.Time // The last request of any replica.
	grace     time.Time // No replica takes over before this time.
	recovered time.Time // When the catalog last went from Failed to Stored.
}

// patience is how long a healthy replica can be silent: for a scrape interval, unless it has sent for that long without a pause.
func (s state) patience(m moment) time.Duration {
	interval := min(cmp.Or(s.probes.interval(), maxInterval), cmp.Or(s.Report.Interval, maxInterval))
	if s.Steady >= interval || s.Report.Outcome == Rejected {
		return m.timeout
	}
	return max(m.timeout, interval+m.timeout/2)
}

func (s state) expiry(m moment) time.Time { return s.renewed.Add(s.patience(m) + m.syncInterval()) }

func (s state) phase(m moment) phase {
	late := m.since(s.expiry(m))
	switch {
	case late < 0 && s.Report.Outcome == Stored:
		return active
	case late < s.Report.RetryAfter:
		return blocked
	case m.now.Before(s.grace), s.Report.Outcome != Rejected && m.since(s.heard) < s.patience(m):
		return overdue
	case s.offline && s.renewed.Sub(s.heard) >= m.syncInterval(): // It was writing to another node.
		return overdue
	}
	return vacant
}

// onRequest handles the arrival of a request. overloaded is when one of the tenant was last turned away unread.
func (s state) onRequest(m moment, r Request, overloaded time.Time) state {
	// If no replica got through, this node may have been the cause. A short gap is normal unless it has delayed samples.
	gap, delay := m.since(s.contact), m.since(time.UnixMilli(r.Oldest))
	if s.contact.Before(s.expiry(m)) && (gap > m.timeout || min(gap, delay) > m.syncInterval()) {
		overloaded = m.now
	}
	s.contact, s.grace = m.now, later(s.grace, overloaded.Add(m.timeout))
	if longest := m.now.Add(s.patience(m)); s.grace.After(longest) { // A reload can shorten the timeout.
		s.grace = longest
	}
	s.probes = s.probes.with(r.probe, s.Elected != "" && r.Replica != s.Elected)
	if r.Replica == s.Elected {
		if s.heard = m.now; s.Report.Outcome != Rejected && s.phase(m) >= overdue {
			s.Report.Outcome = pending // The standby must keep its backlog until this write is stored.
		}
	}
	return s
}

// onResult handles the outcome of a write.
func (s state) onResult(m moment, replica string, r catalog.Report) state {
	if replica != s.Elected {
		return s
	}
	if r.Outcome == Dropped {
		if s.Report.Outcome == Failed || s.Report.Outcome == Rejected {
			return s
		}
		r.Outcome = Stored
	}
	if s.offline && r.Outcome == Stored && s.phase(m) < overdue { // It has not been silent, so it is still elected.
		s.renewed = m.now
	}
	r.Progress, r.Interval = max(s.Report.Progress, min(r.Progress, m.now.UnixMilli())), cmp.Or(s.probes.interval(), s.Report.Interval)
	s.Report, s.heard = r, m.now
	return s
}

// call returns the catalog call that is due on behalf of a replica, if any. outcome is pending before its write.
func (s state) call(m moment, replica, outcome string) (c catalog.Candidate, due bool) {
	c = catalog.Candidate{Name: replica, Silence: never, Pause: m.timeout, Report: s.Report}
	r, every, idle, p := s.Report, m.syncInterval(), m.since(s.synced), s.phase(m)
	if replica != s.Elected {
		c.Report = catalog.Report{Outcome: pending, Interval: r.Interval}
		if p == vacant && !s.offline && (r.Outcome != Rejected || outcome == Stored) {
			c.Silence, c.Floor = s.patience(m)+every, max(s.Floor, r.Progress)
			if r.Outcome == Stored && r.Progress != 0 { // Other nodes can be this far ahead of the catalog.
				c.Floor = max(c.Floor, s.shared.Progress+every.Milliseconds())
			}
			return c, true
		}
		return c, m.since(s.heard) >= every && (idle >= every || p == overdue && !s.offline && idle >= time.Second)
	}
	switch {
	case s.offline:
		return c, idle >= every
	case r.Outcome != s.shared.Outcome: // Outcomes can alternate with every request, so good news can wait.
		return c, r.Outcome != Stored || s.shared.Outcome != Failed || m.since(s.recovered) >= min(time.Second, every)
	case r.Outcome == Rejected, r.Outcome == Failed && outcome != Failed:
		return c, false
	case outcome == pending:
		return c, m.since(s.renewed) >= m.timeout
	}
	return c, m.since(s.renewed) >= every || r.RetryAfter-s.shared.RetryAfter >= every || r.Progress-s.shared.Progress > every.Milliseconds()
}

// onReply handles the catalog's entry. asked is the node's Report at the start of the call.
func (s state) onReply(m moment, asked catalog.Report, e catalog.Election) state {
	if s.shared.Outcome == Failed && e.Report.Outcome == Stored {
		s.recovered = m.now
	}
	if s.shared = e.Report; e.Elected != s.Elected {
		s.heard = time.Time{}
	} else {
		if s.Report != asked { // Another write has finished meanwhile.
			e.Report = s.Report
		}
		e.Report.Progress = max(s.shared.Progress, s.Report.Progress)
	}
	if s.Election = e; s.offline { // The entry could not be renewed.
		s.grace = later(s.grace, m.now.Add(s.patience(m)))
	}
	s.renewed, s.synced, s.offline = m.now.Add(-e.Silent), m.now, false
	return s
}

// onError handles a failed call on behalf of a replica.
func (s state) onError(m moment, replica string) state {
	if s.synced, s.offline = m.now, true; s.Elected == "" || replica != s.Elected && s.phase(m) == vacant {
		s.Election = catalog.Election{Elected: replica, Report: catalog.Report{Outcome: pending}}
		s.renewed, s.heard = time.Time{}, m.now
	}
	return s
}

func (s state) verdict(m moment, r Request, overloaded time.Time) Verdict {
	all, p := Verdict{After: math.MinInt64, Before: math.MaxInt64, Elected: true}, s.phase(m)
	covered := p == overdue && !s.offline && r.Newest < s.Report.Progress // A lagging standby can catch up meanwhile.
	switch {
	case r.Replica == s.Elected:
		if s.Floor != 0 && s.Report.Progress < s.Floor+m.timeout.Milliseconds() { // Later, an old sample is just a late one.
			all.After = s.Floor
		}
		return all
	case p == vacant && s.Report.Outcome == Rejected: // Its samples may be invalid too, so it takes over once one is stored.
		return all
	case p != active && !covered, overloaded.After(s.heard) && m.since(overloaded) < m.syncInterval():
		return Verdict{Retry: true}
	case r.Replica == s.Previous:
		return Verdict{After: math.MinInt64, Before: max(s.Start, s.Floor+1)}
	}
	return Verdict{}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
