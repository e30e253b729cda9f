package catalog

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// Names of rows in the bucket table.
const (
	epochNote    = "epoch"
	restoredNote = "restored"
)

// ErrWrongHistory means that a catalog is not the continuation of the one that a node has been using.
var ErrWrongHistory = series.Errorf(series.ErrInvalid, "the catalog does not match the data directory")

// Position is a point in the history of a store.
type Position struct {
	Store string `json:"store"` // Empty until the catalog has claimed a bucket.
	// Restored is the epoch that the last restore started, or 0.
	Restored int64 `json:"restored"`
	// Epoch increases whenever an administrator's command makes the catalog continue from an earlier version.
	Epoch   int64 `json:"epoch"`
	Version int64 `json:"version"`
}

// Before reports whether p is an earlier state of the same store than q.
func (p Position) Before(q Position) bool {
	return p.Store == q.Store && cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Version, q.Version)) < 0
}

// Position reads the current position from the database.
func (c *Catalog) Position(ctx context.Context) (p Position, err error) {
	err = c.db.Look(ctx, func(t *transaction) error {
		p, err = readHistoryPosition(ctx, t)
		return err
	})
	if err != nil {
		return p, fmt.Errorf("read the catalog's position: %w", err)
	}
	return p, nil
}

func readHistoryPosition(ctx context.Context, t *transaction) (p Position, err error) {
	st, err := readState(ctx, t)
	if err != nil {
		return p, err
	}
	p.Version = st.Version
	for name, to := range map[string]*int64{epochNote: &p.Epoch, restoredNote: &p.Restored} {
		text, err := bucketNote(ctx, t, name)
		if err != nil {
			return p, err
		}
		if *to, err = strconv.ParseInt(cmp.Or(text, "0"), 10, 64); err != nil {
			return p, series.Errorf(series.ErrCorrupt, "catalog is corrupt: bucket property %s: %w", name, err)
		}
	}
	p.Store, err = bucketNote(ctx, t, owner.IdentityNote)
	return p, err
}

// StartEpoch makes nodes accept the catalog even if they have seen a higher version. An epoch is a time in
// milliseconds, so that it also follows the epochs that an outdated catalog does not know.
func (c *Catalog) StartEpoch(ctx context.Context) error {
	_, err := c.startEpoch(ctx)
	return err
}

func (c *Catalog) startEpoch(ctx context.Context) (string, error) {
	return c.NoteBucket(ctx, epochNote, func(old string) string {
		previous, _ := strconv.ParseInt(old, 10, 64) // A missing or corrupt value counts as 0.
		return strconv.FormatInt(max(previous+1, time.Now().UnixMilli()), 10)
	})
}

// MarkRestored starts an epoch in which no earlier WAL may be replayed.
func (c *Catalog) MarkRestored(ctx context.Context) error {
	epoch, err := c.startEpoch(ctx)
	if err == nil {
		_, err = c.NoteBucket(ctx, restoredNote, func(string) string { return epoch })
	}
	return err
}

// verify calls Options.Verify.
func (c *Catalog) verify(ctx context.Context, t *transaction) error {
	if c.opts.Verify == nil {
		return nil
	}
	p, err := readHistoryPosition(ctx, t)
	if err != nil {
		return err
	}
	return c.opts.Verify(p)
}
