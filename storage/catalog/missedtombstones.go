package catalog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A refresh tells results caches which tenants and times other nodes have deleted. Comparing the live tombstones is not
// enough for that: one may have been added, applied to the files and lifted since the last refresh. Its row remains, unless
// it was dropped in one of three ways:
//
//   - It was a delete request. Then droppedReceipts has its sequence number, or a later one.
//   - It was lifted by retention long ago. That cannot be if all commits since the last refresh are recent.
//   - Its tenant was erased. Then catchUp starts from an empty snapshot, which has no history.

// recentCommits is far below the age at which lifted tombstones are dropped, so that a clock that jumps does no harm.
const recentCommits = time.Hour

// missedTombstones returns the tombstones that were both added and lifted after a version. If complete is false, there may
// have been others.
func missedTombstones(ctx context.Context, t *transaction, after int64, st TombstonesState) (missed []*Tombstone, complete bool, err error) {
	if st.Version <= after+1 { // Adding and lifting takes two commits.
		return nil, true, nil
	}
	complete, err = noneDroppedAfter(ctx, t, after)
	if err == nil && complete {
		err = eachTombstone(ctx, t, func(found *Tombstone, err error) error {
			missed = append(missed, found)
			return err
		}, `WHERE done > 0 AND seq > ? LIMIT ?`, after, manifest.MaxHistory)
	}
	if errors.Is(err, series.ErrCorrupt) { // These rows hide nothing, so reads can continue. Check reports them.
		return nil, false, nil
	}
	return missed, complete && len(missed) < manifest.MaxHistory, err
}

// noneDroppedAfter reports whether every tombstone that was added after a version certainly still has its row.
func noneDroppedAfter(ctx context.Context, t *transaction, version int64) (bool, error) {
	dropped, err := readAllDropped(ctx, t)
	if err != nil {
		return false, err
	}
	for _, d := range dropped {
		if d.Seq > version {
			return false, nil
		}
	}
	var recent bool
	err = t.QueryRow(ctx, `SELECT count(*) > 0 FROM commits WHERE version = ? AND committed_at >= (SELECT max(committed_at) FROM commits) - ?`,
		version+1, recentCommits.Milliseconds()).Scan(&recent)
	if err != nil {
		return false, fmt.Errorf("look up recent commits: %w", err)
	}
	return recent, nil
}
