package ring

import (
	"context"
	"time"
)

// A quorum has every acknowledged write, which is enough for a read. A write that failed can be in the WAL of a single
// replica, and arrive later. A delete must cover it too, so it needs the records of all replicas. If it cannot get
// them, it flushes every generation that they can be in. Each such record is then either in a file that is older than
// the tombstone, or in a superseded segment. A running node drops its unacknowledged records from such a segment, and a
// restarted one applies the deletes that follow its flush.

// allRecordsTimeout is how long a delete waits for the other replicas before it flushes instead.
const allRecordsTimeout = time.Second

// Unseen implements storage.Peers.
func (r *Ring) Unseen(ctx context.Context) (through uint64, err error) {
	if r.idle() {
		return 0, nil
	}
	own, err := r.localStore()
	if err != nil {
		return 0, err
	}
	reports, complete := r.collectAllRecords(ctx, own)
	if complete {
		return 0, nil
	}
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	current, err := own.Generation()
	if err != nil {
		return 0, err
	}
	current = max(current, own.Flushed()+1) // This node may have missed the end of some generations.
	for _, report := range reports {
		for _, p := range report.positions {
			current = max(current, p.Generation)
		}
	}
	return current + begunAlone, nil
}

// collectAllRecords asks all other replicas for their positions, and reports whether this node has reached them in time.
// It does not wait for later records, because some are always in flight under steady writes.
func (r *Ring) collectAllRecords(ctx context.Context, own localStore) (_ []report, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, allRecordsTimeout)
	defer cancel()
	// A vacant slot counts as no response: a node that was forgotten can return with its WAL.
	reports, err := r.askFor(ctx, r.self.Size-1, 0, r.direct.askPositions)
	if err != nil {
		return nil, false
	}
	late, err := awaitStreams(ctx, own, reports, new(time.Time))
	if err == nil && len(late) > 0 { // No stream brings the records of an ended generation, or of an earlier process.
		err = r.repair(ctx, own, late)
	}
	return reports, err == nil && len(missing(own, reports)) == 0
}
