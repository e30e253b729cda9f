package ring

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"herringbone/ring/peer"
)

// The routes with which the rule managers of a cluster call each other.
const (
	// RuleStatusPath returns 204 if a replica evaluates rules and has the catalog database, and 503 otherwise.
	RuleStatusPath = "/cluster/v1/rule-status"
	// RuleStatePath returns a replica's report or checkpoints.
	RuleStatePath = "/cluster/v1/rule-state"
)

// listReplicasTimeout is short, because rule managers need each other when the database does not respond.
const listReplicasTimeout = 200 * time.Millisecond

// RulePeers implements rules.Peers.
type RulePeers struct {
	ring *Ring
}

// RulePeers returns the peers of any node of a cluster.
func (r *Ring) RulePeers() *RulePeers { return &RulePeers{r} }

// List returns the IDs of the other replicas of all shards, as last known.
func (p *RulePeers) List(ctx context.Context) (ids []string) {
	if !p.ring.keeps() { // Only replicas follow the membership in the background.
		ctx, cancel := context.WithTimeout(ctx, listReplicasTimeout)
		defer cancel()
		_, _ = p.ring.known(ctx, func(Node) bool { return true }) // After an error, the previous list remains.
	}
	for _, n := range p.ring.members.Load().all {
		if n.ID != p.ring.opts.Self.ID {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Connected calls RuleStatusPath. It ignores health, because the responses decide whether this node may keep evaluating.
func (p *RulePeers) Connected(ctx context.Context, id string) (bool, error) {
	resp, err := p.call(ctx, id, http.MethodGet, RuleStatusPath, nil, peer.Policy{IgnoreHealth: true})
	if err != nil {
		return false, err
	}
	if resp.StatusCode != http.StatusNoContent && resp.StatusCode != http.StatusServiceUnavailable {
		return false, refusal(resp)
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusNoContent, nil
}

// Send calls RuleStatePath, and returns the body of the response.
func (p *RulePeers) Send(ctx context.Context, id string, request []byte) (io.ReadCloser, error) {
	resp, err := p.call(ctx, id, http.MethodPost, RuleStatePath, request, peer.Policy{})
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, refusal(resp)
	}
	return resp.Body, nil
}

func (p *RulePeers) call(ctx context.Context, id, method, path string, body []byte, policy peer.Policy) (*http.Response, error) {
	all := p.ring.members.Load().all
	i := slices.IndexFunc(all, func(n Node) bool { return n.ID == id })
	if i < 0 {
		return nil, fmt.Errorf("node %s is not a replica of this cluster", id)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+all[i].Address+path, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("invalid address: %w", err)
	}
	req.Header.Set(headerTo, id)
	return p.ring.peerOf(all[i]).Do(req, policy)
}
