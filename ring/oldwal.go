package ring

import (
	"context"
	"time"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/ring/member"
	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
)

// newRecovery returns the recovery of this node's old WALs, which writes to sink.
func (r *Ring) newRecovery(s *storage.Store, sink series.Sink) *oldwal.Recovery {
	instrument.New(r.opts.Registerer, "herringbone_wal_").GaugeFunc("kept_segments",
		"Number of old WAL segments that were renamed to *.kept, because they may have writes that recovery did not restore.",
		func() float64 { return float64(oldwal.CountKept(r.opts.Dir)) })
	return &oldwal.Recovery{
		Files: r.opts.Files, Dir: r.opts.Dir, Limits: r.opts.Limits, Catalog: r.opts.Catalog,
		Source: s, Exemplars: s, Sink: sink, Log: r.log, Node: r.self.ID, Standalone: !r.keeps(), More: s.SetAside(),
		Lease: member.NewDuty(r.opts.Catalog, catalog.RecoveryLeasePrefix+r.self.ID, r.self.ID),
	}
}

// checkpointEvery is how often the catalog's snapshot, which is in memory, is checked for deletes.
const checkpointEvery = 200 * time.Millisecond

// keepCheckpoint updates the checkpoint of this node's WAL until ctx ends.
func (r *Ring) keepCheckpoint(ctx context.Context) error {
	tries := work.Retry{What: "writing the WAL checkpoint", First: time.Second, Most: time.Minute, Log: r.log}
	for saved := int64(0); ; {
		pause := checkpointEvery
		if s := r.opts.Catalog.Snapshot(); r.opts.Catalog.Known() && s.TombstonesVersion() != saved && !r.left.Load() {
			if err := r.writeCheckpoint(ctx, s); err == nil {
				saved = s.TombstonesVersion()
				tries.Succeeded()
			} else if ctx.Err() == nil {
				pause = tries.Failed(err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

func (r *Ring) writeCheckpoint(ctx context.Context, s *manifest.Snapshot) error {
	if _, err := r.Confirm(ctx); err != nil {
		return err
	}
	return oldwal.WriteCheckpoint(ctx, r.opts.Catalog, s, r.opts.Dir, r.self.Shard)
}
