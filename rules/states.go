package rules

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// This file finds the latest checkpoint of a group that this node does not run. It is normally in the catalog. During and just
// after a database outage, it is in the memory of the group's node, or in a copy (copies.go).

const (
	groupsPerRequest  = 32
	checkpointTimeout = 5 * time.Second // Of one request to a peer.
)

var errOffline = series.Errorf(series.ErrNotReady, "the state of some rule groups is unknown because the catalog database is unavailable")

// stateSet has checkpoints by group ID.
type stateSet map[string]*runner.Checkpoint

// offer adds a checkpoint, which may be nil, unless the set has one that is as far on.
func (s stateSet) offer(id string, c *runner.Checkpoint) {
	if c != nil && c.Format == runner.CheckpointFormat && (s[id] == nil || c.Newer(s[id])) {
		s[id] = c
	}
}

// lateBy reports whether a group has no checkpoint, or its next one has been due for longer than d.
func (m *Manager) lateBy(g *spec.Group, c *runner.Checkpoint, d time.Duration) bool {
	return c == nil || time.Since(g.Schedule(m.settings.Load()).After(c.Slot)) > d
}

// knownStates returns the checkpoints in the catalog and in this node's memory. With an error, it still returns the latter.
func (m *Manager) knownStates(ctx context.Context, groups []*spec.Group) (found stateSet, unreadable []*spec.Group, err error) {
	found, err = stateSet{}, errOffline
	if !m.withoutDatabase() {
		ctx, cancel := cancelWhen(ctx, m.withoutDatabase, runner.WriteTimeout)
		defer cancel()
		var saved map[string]*runner.Checkpoint
		saved, unreadable, err = m.checkpoints.load(ctx, groups)
		maps.Copy(found, saved)
		if errors.Is(err, context.Canceled) {
			err = errOffline
		}
	}
	for _, g := range groups {
		found.offer(g.ID, m.localState(g.ID, g.Deletion))
	}
	return found, unreadable, err
}

// findStates returns the latest checkpoints without waiting for a database or a peer that is known to be down. An error
// means that some are missing.
func (m *Manager) findStates(ctx context.Context, groups []*spec.Group) (stateSet, error) {
	found, _, err := m.knownStates(ctx, groups)
	wanted := slices.DeleteFunc(slices.Clone(groups), func(g *spec.Group) bool {
		upToDate := found[g.ID] == nil || !m.lateBy(g, found[g.ID], staleAfter)
		return err == nil && upToDate
	})
	if len(wanted) == 0 {
		return found, nil
	}
	p, responded := m.peers(), map[string]bool{}
	if m.opts.Cluster {
		responded = m.requestStates(ctx, p.holders(wanted, m.opts.Peers.List(ctx)), found)
	}
	// A group has no checkpoint before its first slot, but only its own node can confirm that.
	unknown := func(g *spec.Group) bool {
		return found[g.ID] == nil && !responded[p.claimant(g)] && !p.lacksEverywhere(g)
	}
	if slices.ContainsFunc(wanted, unknown) {
		return found, err
	}
	return found, nil
}

// holders returns the groups to request from each node: those that it runs, and those whose node is unknown or silent.
func (p *peers) holders(groups []*spec.Group, nodes []string) map[string][]*spec.Group {
	byNode := map[string][]*spec.Group{}
	for _, g := range groups {
		candidates := nodes
		if node := p.claimant(g); node != "" && !p.silent[node] {
			candidates = []string{node}
		}
		for _, node := range candidates {
			if !p.silent[node] {
				byNode[node] = append(byNode[node], g)
			}
		}
	}
	return byNode
}

// statesForTakeover calls all running peers even if the catalog responds, because it may lack the progress of an outage.
// After an error, only the groups whose checkpoint was found may start.
func (m *Manager) statesForTakeover(ctx context.Context, groups []*spec.Group) (found stateSet, unreadable []*spec.Group, err error) {
	found, unreadable, err = m.knownStates(ctx, groups)
	if err != nil && !m.offline() {
		return nil, nil, err
	}
	byNode := map[string][]*spec.Group{}
	for node, r := range m.peers().reports {
		if node != m.opts.Node && r.Direct {
			byNode[node] = groups
		}
	}
	if m.opts.Cluster {
		m.requestStates(ctx, byNode, found)
	}
	isFound := func(g *spec.Group) bool { return found[g.ID] != nil }
	if err != nil {
		unreadable, err = m.loadUncopied(ctx, slices.DeleteFunc(slices.Clone(groups), isFound), found)
	}
	return found, slices.DeleteFunc(unreadable, isFound), err
}

// loadUncopied adds checkpoints from the catalog to found although the node is offline. Only if the database is down do the
// groups start from scratch, which is better than not at all.
func (m *Manager) loadUncopied(ctx context.Context, groups []*spec.Group, found stateSet) (unreadable []*spec.Group, err error) {
	if len(groups) == 0 {
		return nil, nil
	}
	ctx, cancel := cancelWhen(ctx, m.databaseDown, runner.WriteTimeout)
	defer cancel()
	saved, unreadable, err := m.checkpoints.load(ctx, groups)
	maps.Copy(found, saved)
	if err != nil && m.databaseDown() {
		m.opts.Logger.Warn("starting rule groups from scratch because the catalog database is unavailable and no node has their state", "groups", len(groups))
		return nil, nil
	}
	return unreadable, err
}

// requestStates adds the checkpoints that peers have in memory to found. It returns the nodes that have responded in full.
func (m *Manager) requestStates(ctx context.Context, byNode map[string][]*spec.Group, found stateSet) (responded map[string]bool) {
	var calls sync.WaitGroup
	var mu sync.Mutex // Guards found and responded.
	responded = map[string]bool{}
	for node, groups := range byNode {
		calls.Go(func() {
			theirs, err := m.statesOf(ctx, node, groups)
			mu.Lock()
			defer mu.Unlock()
			responded[node] = err == nil
			for _, g := range groups {
				found.offer(g.ID, theirs[g.ID])
			}
		})
	}
	calls.Wait()
	return responded
}

// statesOf returns the checkpoints that a peer has sent before any error.
func (m *Manager) statesOf(ctx context.Context, node string, groups []*spec.Group) (stateSet, error) {
	found := stateSet{}
	for page := range slices.Chunk(groups, groupsPerRequest) {
		req := peerRequest{Groups: map[string]string{}}
		for _, g := range page {
			req.Groups[g.ID] = g.Deletion
		}
		res, err := m.callPeer(ctx, node, req, checkpointTimeout)
		if err != nil {
			return found, err
		}
		maps.Copy(found, res.Checkpoints)
	}
	return found, nil
}
