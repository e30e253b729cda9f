package election

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

const (
	// MaxClusters is how many clusters a node tracks per tenant and scope, so one team cannot use up those of another.
	MaxClusters = 1000
	// forgetAfter is how long a cluster that sends nothing stays in memory, unless its tenant needs the room.
	forgetAfter = 3 * maxInterval
	// callTimeout is how long a write waits for the catalog before the node decides alone.
	callTimeout = 2 * time.Second
)

// ElectFunc is catalog.Catalog.Elect.
type ElectFunc func(ctx context.Context, name string, c catalog.Candidate) (catalog.Election, error)

// Tracker runs a node's elections. It is safe for concurrent use.
type Tracker struct {
	elect     ElectFunc
	log       *slog.Logger
	failovers prometheus.Counter

	mu      sync.Mutex // Guards all tenants and clusters. It is never held during a call to the catalog.
	tenants map[series.Tenant]*tenant
	swept   time.Time
}

type tenant struct {
	scopes     map[Scope]*scopeClusters
	overloaded time.Time
}

type scopeClusters struct {
	clusters map[string]*cluster
	swept    time.Time
}

type cluster struct {
	state
	name    string
	calling chan struct{} // Closed when the call in progress ends; nil without one.

	standbys []Standby // The least recently seen first.
}

// NewTracker returns a tracker that knows no clusters.
func NewTracker(elect ElectFunc, log *slog.Logger, failovers prometheus.Counter) *Tracker {
	return &Tracker{elect: elect, log: log, failovers: failovers, tenants: map[series.Tenant]*tenant{}}
}

// Vote is the part of one write in an election.
type Vote struct {
	Verdict
	cluster *cluster
	replica string
	timeout time.Duration
}

func (v Vote) now() moment { return moment{time.Now(), v.timeout} }

// Vote decides about a request. It returns false if its scope has too many clusters.
func (t *Tracker) Vote(ctx context.Context, name series.Tenant, r Request, timeout time.Duration) (Vote, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := Vote{replica: r.Replica, timeout: timeout}
	of, c := t.find(v.now(), name, r)
	if c == nil {
		return v, false
	}
	v.cluster, c.state = c, c.onRequest(v.now(), r, of.overloaded)
	if done := c.calling; done != nil && !c.offline && c.phase(v.now()) >= overdue { // The copy is too old to decide from.
		t.unlocked(func() { <-done })
	}
	t.sync(ctx, v, pending)
	v.Verdict = c.verdict(v.now(), r, of.overloaded)
	return v, true
}

// Report records the outcome of a write whose verdict was Elected, unless ctx is done.
func (t *Tracker) Report(ctx context.Context, v Vote, r catalog.Report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if v.replica != v.cluster.Elected && r.Outcome == Stored {
		t.sync(ctx, v, Stored)
	}
	if ctx.Err() == nil {
		v.cluster.state = v.cluster.onResult(v.now(), v.replica, r)
		t.sync(ctx, v, r.Outcome)
	}
}

// sync makes the call that is due, and one more if the reply requires it. A cluster has one call at a time.
func (t *Tracker) sync(ctx context.Context, v Vote, outcome string) {
	c := v.cluster
	for range 2 {
		candidate, due := c.call(v.now(), v.replica, outcome)
		if !due || c.calling != nil {
			return
		}
		before := c.state
		var entry catalog.Election
		var err error
		c.calling = make(chan struct{})
		t.unlocked(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
			defer cancel()
			entry, err = t.elect(ctx, c.name, candidate)
			if err != nil && !before.offline {
				t.log.Warn("cannot read the elected HA replica from the catalog, using the last known state", "cluster", c.name, "err", err)
			}
		})
		close(c.calling)
		c.calling = nil
		if err == nil {
			c.state = c.onReply(v.now(), before.Report, entry)
		} else {
			c.state = c.onError(v.now(), v.replica)
		}
		if c.Elected != before.Elected {
			t.log.Info("elected HA replica changed", "cluster", c.name, "elected", c.Elected, "previous", before.Elected)
			if before.Elected != "" {
				t.failovers.Inc()
			}
		}
	}
}

func (t *Tracker) unlocked(f func()) {
	t.mu.Unlock()
	defer t.mu.Lock()
	f()
}

// find returns a nil cluster if the request's scope has too many.
func (t *Tracker) find(m moment, name series.Tenant, r Request) (*tenant, *cluster) {
	if m.since(t.swept) > forgetAfter {
		t.swept = m.now
		maps.DeleteFunc(t.tenants, func(_ series.Tenant, of *tenant) bool {
			maps.DeleteFunc(of.scopes, func(_ Scope, s *scopeClusters) bool {
				s.forgetIdle(m, max(forgetAfter, 2*m.timeout))
				return len(s.clusters) == 0
			})
			return len(of.scopes) == 0
		})
	}
	if t.tenants[name] == nil {
		t.tenants[name] = &tenant{scopes: map[Scope]*scopeClusters{}}
	}
	of := t.tenants[name]
	if of.scopes[r.Scope] == nil {
		of.scopes[r.Scope] = &scopeClusters{clusters: map[string]*cluster{}}
	}
	s := of.scopes[r.Scope]
	if s.clusters[r.Cluster] == nil {
		if len(s.clusters) >= MaxClusters && m.since(s.swept) >= time.Second {
			s.forgetIdle(m, m.timeout)
		}
		if len(s.clusters) < MaxClusters {
			s.clusters[r.Cluster] = &cluster{name: catalogName(name, r)}
		}
	}
	return of, s.clusters[r.Cluster]
}

// forgetIdle removes the clusters that have been silent. The catalog still knows their elected replicas.
func (s *scopeClusters) forgetIdle(m moment, idle time.Duration) {
	s.swept = m.now
	maps.DeleteFunc(s.clusters, func(_ string, c *cluster) bool { return m.since(c.contact) > idle })
}

// Forget removes what this node knows about a tenant's elections.
func (t *Tracker) Forget(name series.Tenant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.tenants, name)
}

// Tracks reports whether a tenant has HA clusters.
func (t *Tracker) Tracks(name series.Tenant) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.tenants[name] != nil
}

// Overloaded records that a request was turned away before it could vote.
func (t *Tracker) Overloaded(name series.Tenant) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if of := t.tenants[name]; of != nil {
		of.overloaded = time.Now()
	}
}
