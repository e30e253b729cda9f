package node

import (
	"context"
	"time"

	"herringbone/adapter/datadir"
)

// finalBackupTimeout is the part of the shutdown timeout that the last restore point may use.
func (n *node) finalBackupTimeout() time.Duration { return n.options.ShutdownTimeout / 4 }

// drain flushes a replica's shard at shutdown, while the loops still run.
func (n *node) drain(ctx context.Context) {
	if deadline, ok := ctx.Deadline(); ok && n.applied.Load().Backup.To != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-n.finalBackupTimeout()))
		defer cancel()
	}
	if err := n.ring.Drain(ctx); err != nil {
		n.log.Warn("flush failed at shutdown; keep the data directory, which may hold the only copy of unflushed samples", "dir", datadir.Absolute(n.options.DataDir), "err", err)
		return
	}
	if err := n.ring.RecordCleanStop(ctx); err != nil {
		n.log.Warn("all samples are flushed, but the clean stop could not be recorded in the catalog", "err", err)
	}
}
