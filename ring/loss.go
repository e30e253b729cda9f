package ring

import (
	"context"
	"fmt"
	"slices"

	"herringbone/storage/backup"
	"herringbone/storage/manifest"
)

// recordShardLoss is called before a flush without a quorum, with the other replicas that take part. It records a loss
// if a quorum of the slots may have held writes that the flush cannot reach. A clean shutdown of their nodes does not rule
// that out: they can have started again and accepted writes without the catalog.
func (r *Ring) recordShardLoss(ctx context.Context, generation uint64, present []Node) error {
	all, err := r.read(ctx)
	if err != nil {
		return err
	}
	loss := backup.Loss{WAL: manifest.ShardLog(r.self.Shard), Cause: fmt.Sprintf("shard %d was flushed without a quorum", r.self.Shard), Tenures: map[string]int64{}}
	missing := r.self.Size
	for _, n := range all {
		if n.ID != r.self.ID && !slices.ContainsFunc(present, func(p Node) bool { return p.ID == n.ID }) {
			continue
		}
		if loss.Tenures[n.ID] = n.Tenure; !n.New {
			missing--
		}
	}
	if missing <= r.quorum.need {
		return nil
	}
	r.log.Warn("too many replicas are missing or have lost their disks; flushing without a quorum, acknowledged samples may be lost", "segment", generation)
	return backup.RecordLoss(ctx, r.opts.Catalog, loss)
}
