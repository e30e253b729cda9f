package catalog

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file orders deletes against samples that they cannot flush first: those of nodes that missed them, and of WAL recoveries.

// ErrUnknownDelete means that the catalog has a request which is not among the KnownDeletes.
var ErrUnknownDelete = series.Errorf(manifest.ErrConflict, "a delete request has not been applied to the unflushed samples")

// CheckDeletes returns ErrUnknownDelete unless all requests are known.
func (c *Catalog) CheckDeletes(ctx context.Context, known *KnownDeletes) error {
	return c.journal.Read(ctx, func(t *transaction) error { return checkDeletes(ctx, t, known) })
}

func checkDeletes(ctx context.Context, t *transaction, k *KnownDeletes) error {
	if k == nil {
		return nil
	}
	state, err := readTombstonesState(ctx, t)
	if err != nil || state.Version <= k.Through {
		return err
	}
	dropped, err := readAllDropped(ctx, t)
	if err != nil {
		return err
	}
	for _, last := range dropped {
		if last.Seq > k.Through { // The request is gone, so nothing shows that it was known.
			return ErrUnknownDelete
		}
	}
	return eachTombstone(ctx, t, func(request *Tombstone, err error) error {
		if err != nil || k.FlushedFor(*request) {
			return err
		}
		return ErrUnknownDelete
	}, `WHERE cause = ? AND seq > ?`, string(manifest.Deleted), k.Through)
}

// DeletesAfter returns the delete requests that apply to the samples at a position, and whether that list is complete.
// The tenant "" selects all tenants. Every WAL that may have missed a delete is read with this list.
func (c *Catalog) DeletesAfter(ctx context.Context, tenant series.Tenant, p manifest.DeletePosition) (missed manifest.MissedDeletes, err error) {
	// One transaction reads both, so a request that is being dropped is seen as either listed or dropped.
	err = c.journal.Read(ctx, func(t *transaction) error {
		dropped, err := readAllDropped(ctx, t)
		if err != nil {
			return err
		}
		missed = manifest.MissedDeletes{Incomplete: map[series.Tenant]bool{}}
		for of, last := range dropped {
			selected := tenant == "" || of == tenant
			if selected && last.mayFollow(p) {
				missed.Incomplete[of] = true
			}
		}
		return eachTombstone(ctx, t, func(request *Tombstone, err error) error {
			if err == nil && p.Precedes(request.Seq, request.Created) {
				missed.Requests = append(missed.Requests, *request)
			}
			return err
		}, `WHERE cause = ? AND ? IN ('', tenant) AND (seq > ? OR created >= ?)`, string(manifest.Deleted), string(tenant), p.Version, p.Time)
	})
	if err != nil {
		return manifest.MissedDeletes{}, fmt.Errorf("list missed delete requests: %w", err)
	}
	return missed, nil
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
	}, `WHERE (done = 0 OR done >= ?) AND cause = ? AND min_t = ?`, oldest-series.DayMillis, string(manifest.Deleted), int64(math.MinInt64)) // done has an index, but another clock.
	return list, err
}

// ErrRecovering means that a recovery is running, or has run since Edit.Recoveries was read.
var ErrRecovering = series.Errorf(series.ErrNotReady, "a node is recovering an old WAL")

// Recoveries returns a number that rises whenever a recovery starts, or ErrRecovering.
func (c *Catalog) Recoveries(ctx context.Context) (started int64, err error) {
	err = c.journal.Read(ctx, func(t *transaction) error {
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
	if err := checkDeletes(ctx, t, w.edit.Deletes); err != nil || w.edit.Recoveries == nil {
		return err
	}
	started, err := readRecoveries(ctx, t)
	if err == nil && started != *w.edit.Recoveries {
		return ErrRecovering
	}
	return err
}
