package node

import (
	"context"
	"slices"
	"time"

	"herringbone/ring"
	"herringbone/storage/series"
)

const (
	// formatInterval is how often a node checks whether the store's format version can rise.
	formatInterval = 10 * time.Second
	// formatPatience is how long a node that has stopped still holds the format version back, so that it can be restarted.
	formatPatience = time.Hour
)

// followFormat returns a loop that runs until the store has the latest format version. allowed is the highest version that
// this node's configuration allows.
func (n *node) followFormat(allowed series.StoreFormat) func(context.Context) error {
	return func(ctx context.Context) error {
		var reported []string
		for n.dir.Catalog.Format() < series.LatestFormat {
			waitingFor, err := n.raiseFormat(ctx, allowed)
			if err != nil {
				n.log.Debug("could not check the format version of the store", "err", err)
			} else if len(waitingFor) > 0 && !slices.Equal(waitingFor, reported) {
				n.log.Info("the format version of the store will rise when all nodes are upgraded and none holds it",
					"version", n.dir.Catalog.Format(), "nodes", waitingFor)
				reported = waitingFor
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(formatInterval):
			}
		}
		if format := n.dir.Catalog.Format(); format > allowed {
			n.log.Warn("storage.max_format_version has no effect, because the format version of the store is already higher and cannot fall", "version", format)
		}
		<-ctx.Done()
		return nil
	}
}

// raiseFormat raises the store's format version as far as all nodes allow, and returns the other nodes that hold it back.
func (n *node) raiseFormat(ctx context.Context, allowed series.StoreFormat) (waitingFor []string, err error) {
	c := n.dir.Catalog
	if err := c.RefreshFormat(ctx); err != nil {
		return nil, err
	}
	nodes, err := n.ring.Statuses(ctx)
	if err != nil {
		return nil, err
	}
	target, waitingFor := commonFormat(nodes, allowed, time.Now())
	if target <= c.Format() {
		return waitingFor, nil
	}
	if err := c.RaiseFormat(ctx, target); err != nil {
		return nil, err
	}
	n.log.Info("raised the format version of the store; older releases can no longer open it", "version", target)
	return waitingFor, nil
}

// commonFormat returns the highest version up to allowed that all recently running nodes accept, and the nodes that accept less
// than allowed.
func commonFormat(nodes []ring.Status, allowed series.StoreFormat, now time.Time) (common series.StoreFormat, lower []string) {
	common = allowed
	for _, other := range nodes {
		if accepts := max(other.StoreFormat, series.BaseFormat); accepts < allowed && now.Sub(other.Heartbeat) < formatPatience {
			common, lower = min(common, accepts), append(lower, other.Name)
		}
	}
	return common, lower
}
