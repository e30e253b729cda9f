package catalog

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// This file orders deletes against samples that they cannot flush first: those of nodes that missed them, and of WAL recoveries.

// KnownDeletes are the delete requests that some unflushed samples are known not to undo.
type KnownDeletes struct {
	Through int64                // All up to this version.
	Flushed map[string]time.Time // When the samples were flushed for later ones, by Tombstone.Key.
}

// Key identifies a request. Version 0.4.0 asks for a flush without the ID, so the key is then what the request selects.
func (t *Tombstone) Key() string {
	if t.ID != "" {
		return t.ID
	}
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %d %d %v", t.Tenant, t.MinT, t.MaxT, t.Matchers)))
}

// FlushedFor reports whether a request is in Flushed.
func (k *KnownDeletes) FlushedFor(t Tombstone) bool {
	_, found := k.Flushed[t.ID]
	t.ID = ""
	return found || k.Flushed[t.Key()].UnixMilli() >= t.Created
}

// ErrUnknownDelete means that the catalog has a request which is not among the KnownDeletes.
var ErrUnknownDelete = series.Errorf(ErrConflict, "a delete request has not been applied to the unflushed samples")

// CheckDeletes returns ErrUnknownDelete unless all requests are known.
func (c *Catalog) CheckDeletes(ctx context.Context, known *KnownDeletes) error {
	return c.look(ctx, func(t *transaction) error { return known.check(ctx, t) })
}

func (k *KnownDeletes) check(ctx context.Context, t *transaction) error {
	if k == nil {
		return nil
	}
	if state, err := readTombstonesState(ctx, t); err != nil || state.Version <= k.Through {
		return err
	}
	return eachTombstone(ctx, t, func(request *Tombstone, err error) error {
		if err != nil || k.FlushedFor(*request) {
			return err
		}
		return ErrUnknownDelete
	}, `WHERE cause = ? AND seq > ?`, string(Deleted), k.Through)
}

// ReceiptsSince returns the delete requests that were created at or after a time in Unix milliseconds.
func (c *Catalog) ReceiptsSince(ctx context.Context, created int64) ([]Tombstone, error) {
	return c.receipts(ctx, `WHERE cause = ? AND created >= ?`, string(Deleted), created)
}

// AllSeries is the only matcher of the request that erases a tenant.
var AllSeries = labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "")

// Erases reports whether t is the request that erases its tenant, or equivalent to it.
func (t *Tombstone) Erases() bool {
	return t.MinT == math.MinInt64 && t.MaxT == math.MaxInt64 && len(t.Matchers) == 1 && t.Matchers[0].String() == AllSeries.String()
}

// withoutErased returns the metadata that no later erasure of its tenant covers. A node that missed one may still have some waiting.
func (c *Catalog) withoutErased(ctx context.Context, t *transaction, list []observedMetadata) ([]observedMetadata, error) {
	if len(list) == 0 {
		return nil, nil
	}
	oldest := slices.MinFunc(list, func(a, b observedMetadata) int { return cmp.Compare(a.last, b.last) }).last
	err := eachTombstone(ctx, t, func(request *Tombstone, err error) error {
		if err == nil && request.Created >= oldest && request.Erases() {
			list = slices.DeleteFunc(slices.Clone(list), func(m observedMetadata) bool { return m.key.tenant == request.Tenant && m.last <= request.Created })
			c.ForgetMetadata(request.Tenant)
		}
		return err
	}, `WHERE (done = 0 OR done >= ?) AND cause = ? AND min_t = ?`, oldest-series.DayMillis, string(Deleted), int64(math.MinInt64)) // done has an index, but another clock.
	return list, err
}

// RecoveryLeasePrefix is followed by the ID of a node. The node holds that lease while it writes the samples of an old WAL, after
// applying the deletes that it has found. A delete in progress would miss those samples.
const RecoveryLeasePrefix = "recovery/"

// ErrRecovering means that a recovery is running, or has run since Edit.Recoveries was read.
var ErrRecovering = series.Errorf(series.ErrNotReady, "a node is recovering an old WAL")

// Recoveries returns a number that rises whenever a recovery starts, or ErrRecovering.
func (c *Catalog) Recoveries(ctx context.Context) (started int64, err error) {
	err = c.look(ctx, func(t *transaction) error {
		started, err = readRecoveries(ctx, t)
		return err
	})
	return started, err
}

func readRecoveries(ctx context.Context, t *transaction) (started int64, err error) {
	var running int64
	err = t.QueryRow(ctx, `SELECT CAST(coalesce(sum(fence), 0) AS BIGINT), count(CASE WHEN expires_at > `+t.Now()+` THEN 1 END) FROM leases WHERE name LIKE ?`,
		RecoveryLeasePrefix+"%").Scan(&started, &running)
	if err != nil {
		return 0, fmt.Errorf("look up WAL recoveries: %w", err)
	}
	if running > 0 {
		return 0, ErrRecovering
	}
	return started, nil
}

// checkDeleteOrder applies Edit.Deletes and Edit.Recoveries.
func (w *edition) checkDeleteOrder(ctx context.Context, t *transaction) error {
	if err := w.edit.Deletes.check(ctx, t); err != nil || w.edit.Recoveries == nil {
		return err
	}
	started, err := readRecoveries(ctx, t)
	if err == nil && started != *w.edit.Recoveries {
		return ErrRecovering
	}
	return err
}
