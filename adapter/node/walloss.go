package node

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"herringbone/adapter/config"
	"herringbone/internal/work"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
)

// walUseTimeout bounds how long startup and shutdown wait for setWALInUse.
const walUseTimeout = 3 * time.Second

// replayWAL replays the WAL. An unreplicated node first records a loss if its WAL is missing.
func (n *node) replayWAL(ctx context.Context) error {
	if n.ring.Alone() {
		if err := backup.RecordMissingWAL(ctx, n.dir.Catalog, n.options.DataDir, n.dir.Node); err != nil {
			return fmt.Errorf("check for a missing WAL: %w", err)
		}
	}
	return n.store.Replay(ctx)
}

// recordWALUse records whether this node writes to a private WAL. The returned loop retries after a failure, because
// a node accepts writes without the catalog.
func (n *node) recordWALUse(ctx context.Context) func(context.Context) error {
	use := ""
	if n.ring.Alone() && n.cfg.Roles.Has(config.Ingest) {
		use = rand.Text()
	}
	err := n.setWALInUse(ctx, use)
	return func(ctx context.Context) error {
		for err != nil { // An unavailable catalog is reported elsewhere.
			if work.Sleep(ctx, time.Second) != nil {
				return nil
			}
			err = n.setWALInUse(ctx, use)
		}
		return nil
	}
}

func (n *node) setWALInUse(ctx context.Context, use string) error {
	if !n.dir.Catalog.Known() {
		return catalog.ErrUnavailable
	}
	if err := n.dir.Catalog.LogUnread(); err != nil { // Catching up could replace the record with an older one.
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, walUseTimeout)
	defer cancel()
	return backup.SetWALInUse(ctx, n.dir.Catalog, n.dir.Node, use)
}
