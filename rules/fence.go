package rules

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// StatusPath is where a node tells the others of its cluster whether it can evaluate rules.
const StatusPath = "/cluster/v1/rule-status"

// ServeStatus returns 204 if this node can take groups over, and 503 otherwise. m is nil while the node starts.
func (m *Manager) ServeStatus(w http.ResponseWriter, _ *http.Request) {
	if m != nil && m.evaluating.Load() && m.peers.Load().current() {
		w.WriteHeader(http.StatusNoContent)
	} else {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

func (p *peers) current() bool { return p != nil && time.Since(p.read) < unavailableAfter }

// checkFence decides whether a node that has lost the catalog may renew its alerts. It may if a majority of the nodes
// cannot evaluate rules and none is known that can. Otherwise it would fire the alerts again that a new owner resolves.
func (m *Manager) checkFence(ctx context.Context) {
	p := m.peers.Load()
	if !m.opts.Cluster || p == nil || p.current() || len(m.view.Load().groups) == 0 {
		m.fenced.Store(false)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	var able, unable atomic.Int64
	var calls sync.WaitGroup
	for node, r := range p.reports {
		if node == p.self {
			unable.Add(1)
			continue
		}
		calls.Go(func() {
			switch m.statusOf(ctx, r.Address) {
			case http.StatusNoContent:
				able.Add(1)
			case http.StatusServiceUnavailable:
				unable.Add(1)
			}
		})
	}
	calls.Wait()
	m.fenced.Store(able.Load() > 0 || 2*unable.Load() <= int64(len(p.reports)))
}

// statusOf returns 0 if a node does not respond.
func (m *Manager) statusOf(ctx context.Context, address string) int {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+StatusPath, nil)
	if err != nil {
		return 0
	}
	res, err := m.opts.Peers.Do(req)
	if err != nil {
		return 0
	}
	_ = res.Body.Close()
	return res.StatusCode
}
