package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"herringbone/internal/work"
	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/db"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const (
	// formatInterval is how often a node checks whether the store's format version can rise.
	formatInterval = 10 * time.Second
	// formatPatience is how long a silent node holds the format version back, so that it can be restarted.
	formatPatience = time.Hour
	// lowestFormat is the lowest format version at which this release writes files. Every store starts below it.
	lowestFormat = series.SplitIndexFormat
)

// followFormat returns a loop that raises the store's format version when all nodes allow it. allowed is the highest version that
// this node's configuration allows. It keeps running at the latest version, because a failover can lose that change.
func (n *node) followFormat(allowed series.StoreFormat) func(context.Context) error {
	return func(ctx context.Context) error {
		var reported string
		report := func(level slog.Level, message string, args ...any) {
			if text := fmt.Sprint(message, args); text != reported {
				n.log.Log(ctx, level, message, append(args, "version", n.dir.Catalog.Format())...)
				reported = text
			}
		}
		for connected := time.Now(); ; {
			waitingFor, err := n.raiseFormat(ctx, allowed, time.Since(connected))
			switch {
			case errors.Is(err, series.ErrOverload), ctx.Err() != nil:
				connected = time.Now()
			case err != nil:
				report(slog.LevelWarn, "could not raise the format version of the store", "err", err)
			case len(waitingFor) > 0 && !n.storeIsNew(): // In a new cluster, they may only be starting.
				report(slog.LevelInfo, "the format version of the store will rise when all nodes are upgraded and none holds it", "nodes", waitingFor)
			case n.dir.Catalog.Format() > allowed:
				report(slog.LevelWarn, "storage.max_format_version has no effect, because the format version of the store is already higher")
			}
			if work.Sleep(ctx, formatInterval) != nil {
				return nil
			}
		}
	}
}

// raiseFormat raises the store's format version as far as all nodes allow, and returns the other nodes that hold it back. This
// node has been connected to the catalog for the given time.
func (n *node) raiseFormat(ctx context.Context, allowed series.StoreFormat, connected time.Duration) (waitingFor []string, err error) {
	c := n.dir.Catalog
	if !c.Known() {
		return nil, c.Away()
	}
	if err := c.RefreshFormat(ctx); err != nil || c.Format() >= allowed {
		return nil, err
	}
	nodes, err := n.ring.Registered(ctx)
	if err != nil {
		return nil, err
	}
	target, waitingFor := commonFormat(nodes, allowed, connected)
	if target <= c.Format() {
		return waitingFor, nil
	}
	if err := n.ring.ExcludeOlder(ctx, target); err != nil {
		return nil, err
	}
	if err := c.RaiseFormat(ctx, target); err != nil {
		return nil, err
	}
	if n.storeIsNew() {
		n.log.Info("set the format version of the store", "version", target)
	} else {
		n.log.Info("raised the format version of the store; older releases can no longer open it", "version", target)
	}
	return waitingFor, nil
}

// raisingCatalog is the catalog for flushes and compaction. It commits nothing until the store has lowestFormat, so no
// commit bypasses the log, and no release opens a catalog whose files it cannot read. It raises the format itself, because
// a flush can precede followFormat: during the replay of the WAL, and at the end of an outage or of a full disk.
type raisingCatalog struct {
	*catalog.Catalog
	node *node
}

func (n *node) raisingCatalog() raisingCatalog { return raisingCatalog{n.dir.Catalog, n} }

// Commit is catalog.Catalog.Commit.
func (c raisingCatalog) Commit(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error) {
	if c.Format() < lowestFormat {
		waitingFor, err := c.node.raiseFormat(ctx, lowestFormat, 0)
		if err == nil && c.Format() < lowestFormat {
			err = series.Errorf(series.ErrOverload, "%w: the store has format version %d, which these nodes hold: %v", catalog.ErrUnavailable, c.Format(), waitingFor)
		}
		if err != nil {
			return nil, db.Unchanged(err)
		}
	}
	return c.Catalog.Commit(ctx, e)
}

// storeIsNew reports whether the store has no files yet. Every store starts at the base format, so its first rise is not an upgrade.
func (n *node) storeIsNew() bool { return n.dir.Catalog.Snapshot().Len() == 0 }

// commonFormat returns the highest version up to allowed that all nodes accept, and the nodes that accept less than allowed.
// A node's silence counts only for as long as this node has been connected, because an outage of the catalog silences all nodes.
// Only a running node can hold a store below lowestFormat, because this node cannot flush meanwhile.
func commonFormat(nodes []member.Status, allowed series.StoreFormat, connected time.Duration) (common series.StoreFormat, lower []string) {
	common = allowed
	for _, other := range nodes {
		silent := min(time.Since(other.Heartbeat), connected)
		accepts := max(other.AllowedFormat, series.BaseFormat)
		if !other.Up {
			accepts = max(accepts, lowestFormat)
		}
		if accepts < allowed && silent < formatPatience {
			common, lower = min(common, accepts), append(lower, other.Name)
		}
	}
	return common, lower
}
