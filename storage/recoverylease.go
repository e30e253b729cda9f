package storage

import (
	"context"
	"strings"
	"time"

	"herringbone/storage/series"
)

// The recovery of an old WAL applies the deletes that it finds in the catalog, and then writes the remaining samples to memory.
// A delete in progress would miss those, so it runs again if any node has held a recovery lease since it began.

// RecoveryLeasePrefix is followed by the ID of a node. The node holds that lease while it recovers a segment.
const RecoveryLeasePrefix = "recovery/"

const (
	// maxRecoveryWait is how long a delete waits for recoveries. The lease of a node that has crashed expires before.
	maxRecoveryWait = 40 * time.Second
	recoveryPoll    = 100 * time.Millisecond
)

// withoutRecovery calls fn until one call has overlapped no recovery.
func (s *Store) withoutRecovery(ctx context.Context, fn func() error) error {
	for deadline := time.Now().Add(maxRecoveryWait); ; {
		began := time.Now()
		node, err := s.recoveredSince(ctx, began)
		if err == nil && node == "" {
			if err = fn(); err == nil {
				node, err = s.recoveredSince(ctx, began)
			}
		}
		if err != nil || node == "" {
			return err
		}
		if time.Now().After(deadline) {
			return series.Errorf(series.ErrNotReady, "node %s is recovering an old WAL: retry when it has finished", node)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(recoveryPoll):
		}
	}
}

// recoveredSince returns the ID of a node that has held a recovery lease at or after a time, or "".
func (s *Store) recoveredSince(ctx context.Context, since time.Time) (string, error) {
	leases, err := s.catalog.Descriptions(ctx, RecoveryLeasePrefix, time.Since(since)+time.Hour)
	for _, l := range leases {
		if -l.Left <= time.Since(since) { // The database's clock is used only for durations.
			return strings.TrimPrefix(l.Name, RecoveryLeasePrefix), err
		}
	}
	return "", err
}
