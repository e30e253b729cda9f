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
	Scope            Scope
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
		s.heard = m.now
		if s.Report.Outcome != Rejected && s.phase(m) >= overdue {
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

// call returns the catalog call on behalf of a replica, and whether to make it now. outcome is that of the replica's write,
// or pending before the write. A call does one of three things:
//
//   - For the elected replica, it renews the entry and publishes the node's Report.
//   - For a standby, it usually only reads the entry. Silence is never, so it cannot replace the elected replica.
//   - For a standby that may take over, it asks to replace the elected replica. The catalog checks the silence again,
//     because another node may have renewed the entry since this one read it.
func (s state) call(m moment, replica, outcome string) (c catalog.Candidate, due bool) {
	c = catalog.Candidate{Name: replica, Silence: never, Pause: m.timeout}
	if replica == s.Elected {
		c.Report = s.Report
		return c, s.renewalDue(m, outcome)
	}
	c.Report = catalog.Report{Outcome: pending, Interval: s.Report.Interval}
	if !s.mayTakeOver(m, outcome) {
		return c, s.refreshDue(m)
	}
	c.Silence = s.patience(m) + m.syncInterval()
	c.Floor = s.successorFloor(m)
	return c, true
}

// mayTakeOver reports whether a standby whose write has this outcome may ask to be elected.
func (s state) mayTakeOver(m moment, outcome string) bool {
	if s.offline || s.phase(m) != vacant {
		return false
	}
	if s.Report.Outcome == Rejected {
		// The replicas scrape the same targets, so the standby's samples may be invalid too. A failover would then gain nothing.
		return outcome == Stored
	}
	return true
}

// successorFloor returns the timestamp up to which the elected replica may have been stored. Its successor is stored only
// after that, because interleaved samples of two replicas would look like counter resets.
func (s state) successorFloor(m moment) int64 {
	floor := max(s.Floor, s.Report.Progress)
	wasAdvancing := s.Report.Outcome == Stored && s.Report.Progress != 0
	if wasAdvancing { // Other nodes can be this far ahead of the catalog: see renewalDue.
		floor = max(floor, s.shared.Progress+m.syncInterval().Milliseconds())
	}
	return floor
}

// refreshDue reports whether a standby's request should read the entry again.
func (s state) refreshDue(m moment) bool {
	if m.since(s.heard) < m.syncInterval() {
		return false // The elected replica writes to this node, and its own calls keep the copy current.
	}
	age := m.since(s.synced)
	if s.phase(m) == overdue && !s.offline {
		// The standby has to retry until this node sees a renewal, so it looks more often.
		return age >= min(time.Second, m.syncInterval())
	}
	return age >= m.syncInterval()
}

// renewalDue reports whether a write of the elected replica should call the catalog.
func (s state) renewalDue(m moment, outcome string) bool {
	local, shared, interval := s.Report, s.shared, m.syncInterval()
	switch {
	case s.offline: // Each attempt can delay a write by callTimeout.
		return m.since(s.synced) >= interval
	case local.Outcome == Stored && shared.Outcome == Failed:
		// Outcomes can alternate with every request. Good news can wait, because standbys only retry meanwhile.
		return m.since(s.recovered) >= min(time.Second, interval)
	case local.Outcome != shared.Outcome: // Other nodes decide by it whether to acknowledge a standby.
		return true
	case local.Outcome == Rejected: // It counts as silence, so the entry must expire.
		return false
	case local.Outcome == Failed && outcome != Failed: // Only another failure shows that the replica is still blocked.
		return false
	case outcome == pending: // The renewal normally follows the write, when the outcome is known.
		return m.since(s.renewed) >= m.timeout
	}
	entryIsOld := m.since(s.renewed) >= interval
	mustWaitLonger := local.RetryAfter-shared.RetryAfter >= interval       // The entry would expire while the replica waits.
	isFarAhead := local.Progress-shared.Progress > interval.Milliseconds() // successorFloor relies on this bound.
	return entryIsOld || mustWaitLonger || isFarAhead
}

// onReply handles the catalog's entry. asked is the node's Report at the start of the call.
func (s state) onReply(m moment, asked catalog.Report, e catalog.Election) state {
	if s.shared.Outcome == Failed && e.Report.Outcome == Stored {
		s.recovered = m.now
	}
	s.shared = e.Report
	if e.Elected != s.Elected {
		s.heard = time.Time{}
	} else {
		if s.Report != asked { // Another write has finished meanwhile.
			e.Report = s.Report
		}
		e.Report.Progress = max(s.shared.Progress, s.Report.Progress)
	}
	s.Election = e
	if s.offline { // The entry could not be renewed.
		s.grace = later(s.grace, m.now.Add(s.patience(m)))
	}
	s.renewed, s.synced, s.offline = m.now.Add(-e.Silent), m.now, false
	return s
}

// onError handles a failed call on behalf of a replica.
func (s state) onError(m moment, replica string) state {
	s.synced = m.now
	s.offline = true
	replacesSilentReplica := replica != s.Elected && s.phase(m) == vacant
	if s.Elected == "" || replacesSilentReplica { // Guess, so that the cluster is stored without the catalog.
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
