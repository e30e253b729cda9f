package senders

import (
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// Rules run on schedule, whatever a single sender does. They wait only after an interruption that affects all senders of
// a tenant: an outage, in which no node is available for longer than MinOutage, or a silence of the whole tenant. Each
// sender is in one of three states:
//
//	ignored -> steady   it has been on time for the length of the query offset
//	steady  -> awaited  an interruption, if the sender was on time when that began
//	awaited -> awaited  another outage, which starts the wait again
//	awaited -> steady   it has caught up, and stayed so for the retry window
//	awaited -> ignored  MaxWait has passed; it is not awaited again before it has caught up or is steady again
//	any     -> (gone)   it has been silent for MaxWait, not counting outages
//
// The states follow from timestamps that only grow. Every node merges those of the others and applies the same
// transitions, so it does not matter which node receives the samples and which evaluates the groups.

// maxSenders is the number of senders that are told apart per tenant. Any others count as one.
const maxSenders = 1000

// senderState is what nodes tell each other about a sender, in Unix milliseconds. Every field only grows, so states are
// merged by taking the maximum.
type senderState struct {
	Newest   int64 `json:"newest"`             // The timestamp of its newest sample.
	Ended    int64 `json:"ended,omitempty"`    // The timestamp of its newest staleness marker.
	Floor    int64 `json:"floor,omitempty"`    // Older samples are not a backlog: it has been on time since, or only repeats them.
	Heard    int64 `json:"heard"`              // When it last made progress, moved forward by the length of each outage since.
	OnTime   int64 `json:"onTime,omitempty"`   // When it was last sending steadily and on time.
	WaitFrom int64 `json:"waitFrom,omitempty"` // When the latest wait for it began.
	CaughtUp int64 `json:"caughtUp,omitempty"` // When it had last been within its usual lag for the retry window.
	// The last time that it advanced while it was steady and not awaited, and Newest at that time. They differ by its usual lag.
	UsualAt     int64 `json:"usualAt,omitempty"`
	UsualNewest int64 `json:"usualNewest,omitempty"`
}

// senderReport adds how far the backlog that one node is receiving has got, or 0.
type senderReport struct {
	senderState
	Backlog int64 `json:"backlog,omitempty"`
}

// sender is the source of all series that agree in Settings.SenderLabels. It can be several clients or queues, so a
// current sample does not prove that it has caught up while late ones are still arriving.
type sender struct {
	senderState
	name        string
	steadyFrom  int64       // Newest, when it was first seen on time.
	behindAt    int64       // When it was last seen beyond its usual lag.
	late        []lateWrite // Recent ones, ascending in both fields.
	tail        lateWrite   // The oldest of them, and when that timestamp first arrived.
	peerBacklog int64
}

type lateWrite struct{ second, newest int64 }

func (s *sender) backlog() int64 {
	if len(s.late) == 0 {
		return 0
	}
	return s.late[0].newest
}

// earliest returns the smaller timestamp, where 0 stands for none.
func earliest(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

func (s *sender) receive(newest, ended, now int64, set *spec.Settings) {
	if s.Ended = max(s.Ended, ended); newest > s.Newest {
		s.Newest, s.Heard = newest, now
	}
	if s.OnTime == 0 || newest < s.Floor || newest >= now-s.usualLag(set) {
		return
	}
	if newest == s.tail.newest && now-s.tail.second*1000 > (set.RetryWindow()+time.Second).Milliseconds() {
		s.Floor = newest + 1 // A backlog would have advanced. This is a client that repeats a sample.
		return
	}
	s.Heard = now
	s.late = slices.DeleteFunc(s.late, func(w lateWrite) bool { return w.newest >= newest })
	if len(s.late) == 0 && newest != s.tail.newest {
		s.tail = lateWrite{now / 1000, newest}
	}
	if n := len(s.late); n == 0 || s.late[n-1].second < now/1000 {
		s.late = append(s.late, lateWrite{now / 1000, newest})
	}
}

func (s *sender) position() int64 { return earliest(s.Newest, earliest(s.backlog(), s.peerBacklog)) }

// check notes whether the sender is on time. It must keep that up for the length of the query offset before rules wait for
// it, so occasional pushes and sources that are always late hold up nothing.
func (s *sender) check(now int64, set *spec.Settings) {
	s.late = slices.DeleteFunc(s.late, func(w lateWrite) bool { return now-w.second*1000 > (set.RetryWindow() + time.Second).Milliseconds() })
	if s.position() < now-max(s.usualLag(set), set.AllowedLag().Milliseconds()) {
		s.behindAt = now
	} else if now-max(s.behindAt, s.WaitFrom) >= set.RetryWindow().Milliseconds() { // Its other queues have had time to retry.
		s.CaughtUp = now
	}
	allowed := (set.QueryOffset + set.Tolerance()).Milliseconds()
	if s.position() < now-allowed {
		s.steadyFrom = 0
		return
	}
	s.steadyFrom = earliest(s.steadyFrom, s.Newest)
	if s.Newest-s.steadyFrom >= max(set.QueryOffset, spec.PausedAfter).Milliseconds() {
		s.OnTime, s.Floor = now, max(s.Floor, s.position()-allowed)
		if s.Newest > s.UsualNewest && !s.waiting(now, set) {
			s.UsualAt, s.UsualNewest = now, s.Newest
		}
	}
}

// usualLag is the lag in milliseconds up to which the sender has no backlog. A steady sender can always be somewhat later
// than the query offset, and then only has to return to that lag. The retry window allows for the pauses between its writes.
func (s *sender) usualLag(set *spec.Settings) int64 {
	usual := s.UsualAt - s.UsualNewest + set.RetryWindow().Milliseconds()
	return min(max(usual, set.QueryOffset.Milliseconds()), (set.QueryOffset + set.Tolerance()).Milliseconds())
}

// waiting reports whether a wait for the sender has begun and has not ended.
func (s *sender) waiting(now int64, set *spec.Settings) bool {
	return s.CaughtUp < s.WaitFrom && now-s.WaitFrom < set.MaxWait.Milliseconds()
}

// awaited reports whether the sender holds up rules. One that ends with staleness markers was removed on purpose.
func (s *sender) awaited(now int64, set *spec.Settings) bool {
	ended := s.Ended > s.Newest && s.position() == s.Newest
	return s.waiting(now, set) && !ended
}

// steadyAt reports whether the sender was steady and on time when an interruption began.
func (s *sender) steadyAt(began int64, set *spec.Settings) bool {
	recovered := s.CaughtUp >= s.WaitFrom || s.OnTime > s.WaitFrom+set.MaxWait.Milliseconds()
	upToDate := s.position() >= began-(set.QueryOffset+set.Tolerance()).Milliseconds()
	return s.OnTime != 0 && recovered && upToDate
}

// tenantSenders are the senders of one tenant.
type tenantSenders struct {
	mu   sync.Mutex
	byID map[uint64]*sender
	late lateSamples
}

// beginWait starts a wait if there has been an interruption. outage is the length of one that has just ended, or 0.
func (t *tenantSenders) beginWait(now, outage int64, set *spec.Settings) {
	var heard int64
	for _, s := range t.byID {
		heard = max(heard, s.Heard)
	}
	silent := now-heard > set.AllowedLag().Milliseconds()
	if outage == 0 && !silent {
		return
	}
	began := min(heard, now-outage)
	for _, s := range t.byID {
		if s.steadyAt(began, set) || outage > 0 && s.waiting(now-outage, set) {
			s.WaitFrom = now
		}
	}
}

func (t *tenantSenders) get(id uint64) *sender {
	if t.byID[id] == nil && len(t.byID) >= maxSenders {
		id = 0
	}
	if t.byID[id] == nil {
		t.byID[id] = &sender{}
	}
	return t.byID[id]
}

// Tracker tracks up to what time the samples of each tenant with rules have arrived. It is safe for concurrent use.
type Tracker struct {
	log     *slog.Logger
	tenants sync.Map     // series.Tenant to *tenantSenders.
	Ticked  atomic.Int64 // When the node was last known to be available, in Unix milliseconds.
	resumed atomic.Int64 // When its last outage ended.
}

// New returns a Tracker without tenants.
func New(log *slog.Logger) *Tracker { return &Tracker{log: log} }

func (s *Tracker) with(t series.Tenant, f func(*tenantSenders)) {
	if found, ok := s.tenants.Load(t); ok {
		ts := found.(*tenantSenders)
		ts.mu.Lock()
		defer ts.mu.Unlock()
		f(ts)
	}
}

func (s *Tracker) each(f func(series.Tenant, *tenantSenders)) {
	for key := range s.tenants.Range {
		t := key.(series.Tenant)
		s.with(t, func(ts *tenantSenders) { f(t, ts) })
	}
}

// Add starts to track a tenant.
func (s *Tracker) Add(t series.Tenant) {
	s.tenants.LoadOrStore(t, &tenantSenders{byID: map[uint64]*sender{}, late: lateSamples{}})
}

// Forget drops what is known about a tenant, and stops tracking it.
func (s *Tracker) Forget(t series.Tenant) { s.tenants.Delete(t) }

// Track restricts tracking to the tenants of these groups.
func (s *Tracker) Track(groups []*spec.Group) {
	wanted := map[series.Tenant]bool{}
	for _, g := range groups {
		wanted[g.Tenant] = true
	}
	for t := range wanted {
		s.Add(t)
	}
	for t := range s.tenants.Range {
		if !wanted[t.(series.Tenant)] {
			s.tenants.Delete(t)
		}
	}
}

// delivery is what one write contains from one sender.
type delivery struct {
	key           []byte // Of one of its series.
	newest, ended int64
	oldest        int64 // Among the samples since repairFrom, or 0.
}

func (d *delivery) add(t int64, v float64, repairFrom int64) {
	if t >= repairFrom {
		d.oldest = earliest(d.oldest, t)
	}
	if value.IsStaleNaN(v) {
		d.ended = max(d.ended, t)
	} else {
		d.newest = max(d.newest, t)
	}
}

// senderID hashes the sender labels of a series. It runs for every series that is written, so it reads short labels in the
// usual encoding (see series.AppendKeyLabel) directly.
func senderID(key []byte, senderLabels []string) (id uint64) {
	hash := func(name, value []byte) uint64 {
		for i, l := range senderLabels {
			if l == string(name) {
				return xxhash.Sum64(value) * uint64(2*i+1)
			}
		}
		return 0
	}
	for len(key) > 4 && key[1] < 0x80 && key[2] == 0x0a {
		end, nameEnd := 2+int(key[1]), 4+int(key[3])
		if end > len(key) || nameEnd+2 >= end || nameEnd+2+int(key[nameEnd+1]) != end {
			break
		}
		id += hash(key[4:nameEnd], key[nameEnd+2:end])
		key = key[end:]
	}
	return id + series.HashLabels(key, hash)
}

func deliveries(b *series.Batch, senderLabels []string, repairFrom int64) map[uint64]*delivery {
	found, samples, histograms := map[uint64]*delivery{}, b.Samples, b.Histograms
	for _, e := range b.Entries {
		id := senderID(e.Key, senderLabels)
		d := found[id]
		if d == nil && len(found) >= maxSenders {
			id, d = 0, found[0]
		}
		if d == nil {
			d = &delivery{key: e.Key}
			found[id] = d
		}
		for _, s := range samples[:e.Samples] {
			d.add(s.T, s.V, repairFrom)
		}
		for _, h := range histograms[:e.Histograms] {
			if h.H != nil {
				d.add(h.T, h.H.Sum, repairFrom)
			} else {
				d.add(h.T, h.FH.Sum, repairFrom)
			}
		}
		samples, histograms = samples[e.Samples:], histograms[e.Histograms:]
	}
	return found
}

// Observe notes the samples that a write has stored. Other nodes hear of them within reportTerm. It does not retain the batch.
func (s *Tracker) Observe(t series.Tenant, b *series.Batch, set *spec.Settings, reportTerm time.Duration) {
	if _, tracked := s.tenants.Load(t); !tracked || b.Origin != series.OriginLive {
		return
	}
	now := time.Now().UnixMilli()
	// Samples from just before the limit count too, so that a repair knows when it leaves out a part of a backlog.
	repairFrom := now - (set.MaxCatchUp + RepairEvery).Milliseconds()
	found := deliveries(b, set.SenderLabels, repairFrom)
	s.with(t, func(ts *tenantSenders) {
		for id, d := range found {
			if d.oldest != 0 && d.oldest < now-set.AllowedLag().Milliseconds() {
				ts.late.add(t, d.oldest, time.UnixMilli(now), reportTerm)
			}
			one := ts.get(id)
			if one.receive(min(d.newest, now), min(d.ended, now), now, set); one.name == "" {
				name := labels.NewBuilder(labels.EmptyLabels())
				for _, l := range set.SenderLabels {
					v, _, _ := series.FindLabel(d.key, l)
					name.Set(l, string(v[:min(len(v), spec.MaxNameBytes)]))
				}
				one.name = name.Labels().String()
			}
		}
	})
}

// Tick is called every second while the node is available. It applies the transitions that depend on time.
func (s *Tracker) Tick(set *spec.Settings) {
	now, previous := time.Now().UnixMilli(), s.Ticked.Load()
	var outage int64
	if now-previous > set.MinOutage().Milliseconds() {
		outage = now - previous
	}
	if outage > 0 || now < s.resumed.Load() { // The clock may have been set back.
		s.resumed.Store(now)
	}
	reconnected := now-s.resumed.Load() >= set.RetryWindow().Milliseconds()
	s.each(func(t series.Tenant, ts *tenantSenders) {
		ts.beginWait(now, outage, set)
		for id, one := range ts.byID {
			one.Heard = min(one.Heard+outage, now)
			if reconnected || one.OnTime == 0 {
				one.check(now, set)
			}
			gone := now-one.Heard >= set.MaxWait.Milliseconds()
			timedOut := one.CaughtUp < one.WaitFrom && !one.waiting(now, set)
			if (gone || timedOut) && one.awaited(previous, set) && one.name != "" {
				s.log.Warn("rules no longer wait for a sender that has not caught up within rules.max_wait", "tenant", t, "sender", one.name)
			}
			if gone {
				delete(ts.byID, id)
			}
		}
	})
	s.Ticked.Store(now)
}

// Reconnecting reports whether an outage of the node has ended so recently that a backlog may not have shown itself yet.
// That does not concern a group that was created afterwards, and delays no group by more than its query offset.
func (s *Tracker) Reconnecting(at, created time.Time, offset time.Duration, set *spec.Settings) bool {
	now := at.UnixMilli()
	if now-s.Ticked.Load() > set.MinOutage().Milliseconds() { // The next tick will find an outage.
		return true
	}
	resumed := s.resumed.Load()
	return created.UnixMilli() < resumed && now < resumed+min(set.RetryWindow(), offset).Milliseconds()
}

// OldestLate returns the timestamp of the tenant's oldest late sample for the repair rounds in (after, until], or 0.
func (s *Tracker) OldestLate(t series.Tenant, after, until time.Time) (timestamp int64) {
	s.with(t, func(ts *tenantSenders) { timestamp = ts.late.oldest(after, until) })
	return timestamp
}

// Slowest returns how far the slowest awaited sender of a tenant is behind, and its labels if this node knows them.
func (s *Tracker) Slowest(t series.Tenant, set *spec.Settings, at time.Time) (delay time.Duration, name string) {
	now, oldest := at.UnixMilli(), int64(math.MaxInt64)
	s.with(t, func(ts *tenantSenders) {
		for _, one := range ts.byID {
			if one.awaited(now, set) && one.position() <= oldest {
				oldest, name = one.position()-1, one.name // More samples with the same timestamp may follow.
			}
		}
	})
	if oldest >= now {
		return 0, ""
	}
	return at.Sub(time.UnixMilli(oldest)), name
}

// Summary is the part of a node's report that is about senders. storage/catalog/FORMAT.md describes the JSON.
type Summary struct {
	Senders map[series.Tenant]map[uint64]senderReport `json:"senders"`
	Late    map[series.Tenant]lateSamples             `json:"late,omitempty"`
}

// Report returns what other nodes need to know.
func (s *Tracker) Report() Summary {
	all, late := map[series.Tenant]map[uint64]senderReport{}, map[series.Tenant]lateSamples{}
	s.each(func(t series.Tenant, ts *tenantSenders) {
		all[t] = make(map[uint64]senderReport, len(ts.byID))
		for id, one := range ts.byID {
			all[t][id] = senderReport{one.senderState, one.backlog()}
		}
		if len(ts.late) > 0 {
			late[t] = maps.Clone(ts.late)
		}
	})
	return Summary{all, late}
}

// Merge adds what other nodes have received, or this node before a restart.
func (s *Tracker) Merge(reports []Summary, set *spec.Settings) {
	expired := s.Ticked.Load() - set.MaxWait.Milliseconds()
	s.each(func(t series.Tenant, ts *tenantSenders) {
		for _, one := range ts.byID {
			one.peerBacklog = 0
		}
		for _, r := range reports {
			ts.late.merge(r.Late[t])
			for id, theirs := range r.Senders[t] {
				if theirs.Heard <= expired {
					continue
				}
				one := ts.get(id)
				one.senderState = senderState{
					max(one.Newest, theirs.Newest), max(one.Ended, theirs.Ended), max(one.Floor, theirs.Floor),
					max(one.Heard, theirs.Heard), max(one.OnTime, theirs.OnTime),
					max(one.WaitFrom, theirs.WaitFrom), max(one.CaughtUp, theirs.CaughtUp),
					max(one.UsualAt, theirs.UsualAt), max(one.UsualNewest, theirs.UsualNewest),
				}
				one.peerBacklog = earliest(one.peerBacklog, theirs.Backlog)
			}
		}
		ts.late.expire(time.Now().Add(-set.MaxCatchUp))
	})
}
