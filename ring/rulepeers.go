package ring

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"herringbone/ring/member"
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
	to, err := p.endpoint(id)
	if err != nil {
		return false, err
	}
	resp, err := callNode(ctx, p.ring.peers, to, nodeCall{method: http.MethodGet, path: RuleStatusPath, policy: peer.Policy{IgnoreHealth: true}})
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
	to, err := p.endpoint(id)
	if err != nil {
		return nil, err
	}
	return callForBody(ctx, p.ring.peers, to, nodeCall{method: http.MethodPost, path: RuleStatePath, body: request})
}

func (p *RulePeers) endpoint(id string) (member.QueryEndpoint, error) {
	for _, n := range p.ring.members.Load().all {
		if n.ID == id {
			return member.QueryEndpoint{ID: id, Address: n.Address}, nil
		}
	}
	return member.QueryEndpoint{}, fmt.Errorf("node %s is not a replica of this cluster", id)
}
