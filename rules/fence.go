package rules

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// maxFenced is how long a fenced node keeps evaluating. It allows for nodes that lose or regain the database at slightly
// different times, and ends before the node's report expires in the catalog.
const maxFenced = reportTerm / 2

var errFenced = errors.New("this node has lost the catalog database, and other nodes may still have it")

// ServeStatus returns 204 if this node evaluates rules and has the catalog, and 503 otherwise. m is nil while the node starts.
// A 204 fences a caller that has lost the catalog, so evaluating without the catalog does not count. See checkFence.
func (m *Manager) ServeStatus(w http.ResponseWriter, _ *http.Request) {
	if m != nil && m.evaluating.Load() && m.exchanged.Load().current() {
		w.WriteHeader(http.StatusNoContent)
	} else {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

func (p *peers) current() bool { return p != nil && time.Since(p.read) < unavailableAfter }

// checkFence decides whether a node that has lost the catalog may keep its groups and renew their alerts. It may if a majority
// of the nodes has lost it too, and none is known that evaluates with it. Otherwise it would fire the alerts again that a new
// owner resolves.
func (m *Manager) checkFence(ctx context.Context) {
	if m.offline() && len(m.view.Load().groups) > 0 && !m.outageIsShared(ctx) {
		now := time.Now()
		m.fencedAt.CompareAndSwap(nil, &now)
	} else {
		m.fencedAt.Store(nil)
	}
}

func (m *Manager) outageIsShared(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	var with, without atomic.Int64
	var calls sync.WaitGroup
	// The nodes are counted as they were before the outage. Later, reports expire, and an isolated node would be a majority.
	p := m.exchanged.Load()
	for node := range p.reports {
		if node == p.self {
			without.Add(1)
			continue
		}
		calls.Go(func() {
			switch connected, err := m.opts.Peers.Connected(ctx, node); {
			case connected:
				with.Add(1)
			case err == nil:
				without.Add(1)
			}
		})
	}
	calls.Wait()
	return with.Load() == 0 && 2*without.Load() > int64(len(p.reports))
}
