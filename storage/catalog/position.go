package catalog

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// Names of rows in the bucket table.
const (
	epochProperty    = "epoch"
	RestoredProperty = "restored"
	staleProperty    = "stale"
	// recoveredProperty was written by version 0.4.0. Nothing reads it.
	recoveredProperty = "recovered"
)

// ErrWrongHistory means that a catalog is not the continuation of the one that a node has been using.
var ErrWrongHistory = db.ErrWrongHistory

// Position is a point in the history of a store.
type Position struct {
	Store string `json:"store"` // Empty until the catalog has claimed a bucket.
	// Restored is the epoch that the last restore started, or 0.
	Restored int64 `json:"restored"`
	// Epoch increases whenever an administrator's command makes the catalog continue from an earlier version.
	Epoch   int64       `json:"epoch"`
	Version int64       `json:"version"`
	Log     LogPosition `json:"log,omitzero"`

	stale string // Why a node marked the catalog as stale. Empty if none did.
}

// Before reports whether p is an earlier state of the same store than q.
func (p Position) Before(q Position) bool {
	return p.Store == q.Store && cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Version, q.Version)) < 0
}

// Position reads the current position from the database.
func (c *Catalog) Position(ctx context.Context) (p Position, err error) {
	err = c.look(ctx, func(t *transaction) error {
		p, err = readHistoryPosition(ctx, t)
		return err
	})
	if err != nil {
		return p, fmt.Errorf("read the catalog's position: %w", err)
	}
	return p, nil
}

func readHistoryPosition(ctx context.Context, t *transaction) (p Position, err error) {
	const note = `coalesce((SELECT value FROM bucket WHERE name = ?), '')`
	var log, epoch, restored string
	err = t.QueryRow(ctx, `SELECT version, `+note+`, `+note+`, `+note+`, `+note+`, `+note+` FROM catalog_state WHERE id = 1`,
		owner.IdentityProperty, staleProperty, positionProperty, epochProperty, RestoredProperty).Scan(&p.Version, &p.Store, &p.stale, &log, &epoch, &restored)
	if errors.Is(err, sql.ErrNoRows) {
		return p, series.Errorf(series.ErrCorrupt, "catalog is corrupt: its state is missing")
	}
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal([]byte(cmp.Or(log, "{}")), &p.Log); err != nil {
		return p, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s: %w", positionProperty, err)
	}
	if p.Epoch, err = strconv.ParseInt(cmp.Or(epoch, "0"), 10, 64); err == nil {
		p.Restored, err = strconv.ParseInt(cmp.Or(restored, "0"), 10, 64)
	}
	if err != nil {
		return p, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s or %s: %w", epochProperty, RestoredProperty, err)
	}
	return p, nil
}

// StartEpoch makes nodes accept the catalog even if it is stale. An epoch is a time in
// milliseconds, so that it also follows the epochs that an outdated catalog does not know.
func (c *Catalog) StartEpoch(ctx context.Context) error {
	_, err := c.startEpoch(ctx)
	return err
}

func (c *Catalog) startEpoch(ctx context.Context) (string, error) {
	epoch, err := c.UpdateBucketProperty(ctx, epochProperty, func(old string) string {
		previous, _ := strconv.ParseInt(old, 10, 64) // A missing or corrupt value counts as 0.
		return strconv.FormatInt(max(previous+1, time.Now().UnixMilli()), 10)
	})
	if err != nil {
		return "", err
	}
	return epoch, c.DeleteBucketProperties(ctx, staleProperty)
}

// MarkRestored starts an epoch in which no earlier WAL may be replayed.
func (c *Catalog) MarkRestored(ctx context.Context) error {
	epoch, err := c.startEpoch(ctx)
	if err == nil {
		_, err = c.UpdateBucketProperty(ctx, RestoredProperty, func(string) string { return epoch })
	}
	return err
}
