package journal

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// Names of rows in the bucket table.
const (
	EpochProperty    = "epoch"
	RestoredProperty = "restored"
	StaleProperty    = "stale"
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
func (j *Journal) Position(ctx context.Context) (p Position, err error) {
	err = j.Read(ctx, func(t *Tx) error {
		p, err = readHistoryPosition(ctx, t)
		return err
	})
	if err != nil {
		return p, fmt.Errorf("read the catalog's position: %w", err)
	}
	return p, nil
}

func readHistoryPosition(ctx context.Context, t *Tx) (p Position, err error) {
	const note = `coalesce((SELECT value FROM bucket WHERE name = ?), '')`
	var log, epoch, restored string
	err = t.QueryRow(ctx, `SELECT version, `+note+`, `+note+`, `+note+`, `+note+`, `+note+` FROM catalog_state WHERE id = 1`,
		owner.IdentityProperty, StaleProperty, PositionProperty, EpochProperty, RestoredProperty).Scan(&p.Version, &p.Store, &p.stale, &log, &epoch, &restored)
	if errors.Is(err, sql.ErrNoRows) {
		return p, series.Errorf(series.ErrCorrupt, "catalog is corrupt: its state is missing")
	}
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal([]byte(cmp.Or(log, "{}")), &p.Log); err != nil {
		return p, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s: %w", PositionProperty, err)
	}
	if p.Epoch, err = strconv.ParseInt(cmp.Or(epoch, "0"), 10, 64); err == nil {
		p.Restored, err = strconv.ParseInt(cmp.Or(restored, "0"), 10, 64)
	}
	if err != nil {
		return p, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s or %s: %w", EpochProperty, RestoredProperty, err)
	}
	return p, nil
}
