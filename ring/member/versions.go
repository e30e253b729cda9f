package member

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/catalog"
)

// Only consecutive releases can run together, so no other code needs to ask what an older node supports.

// The previous release, which is the oldest that may run beside this one.
const previousMajor, previousMinor = 0, 11

// incompatibility returns why this node cannot run beside a node with the given description, or "".
func (m *Member) incompatibility(other About) string {
	var major, minor int
	_, err := fmt.Sscanf(other.Version, "%d.%d", &major, &minor)
	hasVersion := err == nil // A starting node has no description yet.
	if hasVersion && slices.Compare([]int{major, minor}, []int{previousMajor, previousMinor}) < 0 {
		return fmt.Sprintf("runs version %s: upgrade it to %d.%d first, or stop all older nodes", other.Version, previousMajor, previousMinor)
	}
	if m.servesAlone() && other.serves() {
		return "already serves this store: " + oneServingNode
	}
	return ""
}

// incompatibleNode is another node whose lease has not expired.
type incompatibleNode struct {
	catalog.Description
	reason string
}

func (m *Member) incompatibleNodes(ctx context.Context) (found []incompatibleNode, err error) {
	nodes, err := m.catalog.Descriptions(ctx, NamePrefix, 0)
	for _, d := range nodes {
		var about About
		_ = json.Unmarshal([]byte(d.About), &about) // Another version may have other fields.
		if reason := m.incompatibility(about); reason != "" && d.Name != NamePrefix+m.name {
			found = append(found, incompatibleNode{d, reason})
		}
	}
	return found, err
}

// checkPeers returns an error that names the incompatible nodes, if one of them is running.
//
// A lease with an old description does not prove that. A killed process leaves it behind for nameTerm, and an upgraded one
// holds it for a moment before it describes itself. Both happen when all nodes are upgraded at once. So this waits until
// such leases have expired or have a new description, and fails only when one is renewed.
func (m *Member) checkPeers(ctx context.Context) error {
	for {
		nodes, err := m.incompatibleNodes(ctx)
		if err != nil || len(nodes) == 0 {
			return err
		}
		var reasons []string
		for _, n := range nodes {
			reasons = append(reasons, fmt.Sprintf("node %s %s", strings.TrimPrefix(n.Name, NamePrefix), n.reason))
		}
		renewed, err := m.watchIncompatibleNodes(ctx, time.Second)
		if err != nil {
			return fmt.Errorf("wait for incompatible nodes to stop (%s): %w", strings.Join(reasons, "; "), err)
		}
		if renewed {
			return fmt.Errorf("cannot join the running nodes: %s", strings.Join(reasons, "; "))
		}
	}
}

// watchIncompatibleNodes reports whether an incompatible node renews its lease during a period.
// A takeover extends a lease too, but changes its fence. The fences are therefore read first and last.
func (m *Member) watchIncompatibleNodes(ctx context.Context, period time.Duration) (renewed bool, err error) {
	heldBefore, err := m.catalog.Leases(ctx, NamePrefix)
	if err != nil {
		return false, err
	}
	before, err := m.incompatibleNodes(ctx)
	if err != nil {
		return false, err
	}
	if err := work.Sleep(ctx, period); err != nil {
		return false, err
	}
	after, err := m.incompatibleNodes(ctx)
	if err != nil {
		return false, err
	}
	heldAfter, err := m.catalog.Leases(ctx, NamePrefix)
	if err != nil {
		return false, err
	}
	for _, n := range after {
		extended := slices.ContainsFunc(before, func(b incompatibleNode) bool { return b.Name == n.Name && b.Left < n.Left })
		sameProcess := slices.ContainsFunc(heldAfter, func(l catalog.Lease) bool { return l.Name == n.Name && slices.Contains(heldBefore, l) })
		if extended && sameProcess {
			return true, nil
		}
	}
	return false, nil
}
