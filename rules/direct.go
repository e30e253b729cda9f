package rules

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"time"

	"herringbone/internal/work"
	"herringbone/rules/runner"
)

// This file lets the nodes of a cluster divide the groups without the catalog database. A node requests the report of a peer
// directly whenever the catalog has no fresh one. That covers a database that is down or read-only, for some nodes or all,
// and also its return, when it has only expired reports. Nodes therefore need not agree on whether there is an outage.
//
// Owners are chosen as always (peers.go), and without a vote. A node is available only while it can query and write, which
// takes a quorum of replicas. If two nodes still evaluate the same group, both see the same samples.

const (
	// staleAfter is the delay beyond which the catalog is assumed to miss an update of a report or a checkpoint.
	staleAfter    = 3 * saveEvery
	reportTimeout = 2 * time.Second
	// maxPeerRequestBytes is far above the size of a request for groupsPerRequest checkpoints.
	maxPeerRequestBytes = 1 << 20
)

// Peers reaches the rule managers of a cluster without the catalog database. It identifies nodes by their Options.Node.
type Peers interface {
	// List returns the other nodes that may evaluate rules, including those that are down.
	List(context.Context) []string
	// Connected reports whether a node's ServeStatus returns 204.
	Connected(ctx context.Context, node string) (bool, error)
	// Send calls a node's ServeState.
	Send(ctx context.Context, node string, request []byte) (io.ReadCloser, error)
}

// peerRequest is for the checkpoints of Groups or, if there are none, for the report.
type peerRequest struct {
	Groups map[string]string `json:"groups,omitempty"` // From the ID to Group.Deletion.
}

type peerResponse struct {
	Report      report                        `json:"report,omitzero"`
	Slots       map[string]time.Time          `json:"slots,omitempty"` // The last slot of each running group.
	Checkpoints map[string]*runner.Checkpoint `json:"checkpoints,omitempty"`
}

// ServeState responds to a peer from memory. m is nil while the node starts.
func (m *Manager) ServeState(w http.ResponseWriter, r *http.Request) {
	if m == nil {
		http.Error(w, "the node is starting", http.StatusServiceUnavailable)
		return
	}
	var req peerRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxPeerRequestBytes)).Decode(&req); err != nil {
		http.Error(w, "invalid request: "+err.Error(), http.StatusBadRequest)
		return
	}
	res := peerResponse{Checkpoints: map[string]*runner.Checkpoint{}}
	if len(req.Groups) == 0 {
		res.Report, res.Slots = *m.report(), m.runningSlots()
	}
	for id, deletion := range req.Groups {
		if c := m.localState(id, deletion); c != nil {
			res.Checkpoints[id] = c
		}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(res) // The peer cannot decode a truncated response.
}

func (m *Manager) callPeer(ctx context.Context, node string, req peerRequest, timeout time.Duration) (res peerResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	text, err := json.Marshal(req)
	if err != nil {
		return res, err
	}
	body, err := m.opts.Peers.Send(ctx, node, text)
	if err != nil {
		return res, err
	}
	defer body.Close()
	if text, err = io.ReadAll(body); err == nil {
		err = json.Unmarshal(text, &res)
	}
	return res, err
}

// followPeers requests the reports that the catalog lacks, until ctx ends.
func (m *Manager) followPeers(ctx context.Context) {
	for work.Sleep(ctx, pollEvery) == nil {
		if len(m.view.Load().groups) == 0 {
			continue
		}
		m.requestReports(ctx)
		if m.offline() { // Otherwise, exchange does it.
			m.applyReports()
		}
	}
}

// observePeers is followPeers for a node that evaluates nothing. It needs only the slots, and to know who runs a group.
func (m *Manager) observePeers(ctx context.Context) {
	for work.Sleep(ctx, staleAfter) == nil {
		// List is also called while all is well, so that the peers are known when an outage begins.
		if len(m.view.Load().groups) == 0 || len(m.opts.Peers.List(ctx)) == 0 {
			continue
		}
		if m.slotsStale.Load() || m.databaseDown() {
			m.requestReports(ctx)
		}
	}
}

// requestReports calls the peers that have no fresh report in the catalog, and waits for them.
func (m *Manager) requestReports(ctx context.Context) {
	if !m.opts.Cluster {
		return
	}
	var calls sync.WaitGroup
	offline := m.offline()
	for _, node := range m.opts.Peers.List(ctx) {
		if !offline && m.reports.freshInCatalog(node) {
			continue
		}
		calls.Go(func() {
			sent := time.Now()
			res, err := m.callPeer(ctx, node, peerRequest{}, reportTimeout)
			switch {
			case ctx.Err() != nil: // That says nothing about the peer.
			case err != nil:
				m.reports.failed(node, sent)
			default:
				m.reports.received(node, sent, &res.Report)
				m.noteSlots(res.Slots)
			}
		})
	}
	calls.Wait()
}

// offline reports whether this node is part of a cluster, and can no longer read or write its reports in the catalog.
func (m *Manager) offline() bool {
	last := m.exchanged.Load()
	return m.opts.Cluster && last != nil && !last.current()
}

// databaseDown implies more than offline, which also holds if the database is read-only or slow.
func (m *Manager) databaseDown() bool { return m.opts.CatalogOutage() != nil }

// withoutDatabase reports whether a call to the catalog is known to be pointless.
func (m *Manager) withoutDatabase() bool { return m.offline() || m.databaseDown() }

// cancelWhen returns a context for catalog calls that ends after a timeout, or once they have become pointless.
func cancelWhen(ctx context.Context, pointless func() bool, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	if pointless() {
		cancel()
		return ctx, cancel
	}
	go func() {
		for work.Sleep(ctx, pollEvery/2) == nil {
			if pointless() {
				cancel()
			}
		}
	}()
	return ctx, cancel
}
