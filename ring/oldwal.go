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

// WrapRecoverySink puts a check in front of the samples that are recovered from old WALs. It is called between Serve and Run.
func (r *Ring) WrapRecoverySink(wrap func(series.Sink) series.Sink) {
	r.recovery.Sink = wrap(r.recovery.Sink)
}

// watermarkInterval is how often the catalog's snapshot, which is in memory, is checked for deletes.
const watermarkInterval = 200 * time.Millisecond

// updateWatermark records next to this replica's WAL which deletes it has seen, until ctx ends. See oldwal.WriteWatermark.
func (r *Ring) updateWatermark(ctx context.Context) error {
	tries := work.Retry{What: "recording the latest delete next to the WAL", First: time.Second, Most: time.Minute, Log: r.log}
	var saved int64 // A Snapshot.TombstonesVersion.
	for {
		pause := watermarkInterval
		s := r.opts.Catalog.Snapshot()
		outdated := r.opts.Catalog.Known() && s.TombstonesVersion() != saved
		if outdated && !r.left.Load() {
			if err := r.writeWatermark(ctx, s); err == nil {
				saved = s.TombstonesVersion()
				tries.Succeeded()
			} else if ctx.Err() == nil {
				pause = tries.Failed(err)
			}
		}
		if work.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

func (r *Ring) writeWatermark(ctx context.Context, s *manifest.Snapshot) error {
	if _, err := r.Confirm(ctx); err != nil { // It still has its slot, so it had it when the snapshot was taken.
		return err
	}
	return oldwal.WriteWatermark(ctx, r.opts.Catalog, s, r.opts.Dir, r.self.Shard)
}
