package catalog

import (
	"context"
	"strconv"
	"time"

	"herringbone/storage/catalog/journal"
)

// This file starts the epochs with which an administrator's command continues from an earlier state.

// StartEpoch makes nodes accept the catalog even if it is stale. An epoch is a time in
// milliseconds, so that it also follows the epochs that an outdated catalog does not know.
func (c *Catalog) StartEpoch(ctx context.Context) error {
	_, err := c.startEpoch(ctx)
	return err
}

func (c *Catalog) startEpoch(ctx context.Context) (string, error) {
	epoch, err := c.UpdateBucketProperty(ctx, journal.EpochProperty, func(old string) string {
		previous, _ := strconv.ParseInt(old, 10, 64) // A missing or corrupt value counts as 0.
		return strconv.FormatInt(max(previous+1, time.Now().UnixMilli()), 10)
	})
	if err != nil {
		return "", err
	}
	return epoch, c.DeleteBucketProperties(ctx, journal.StaleProperty)
}

// MarkRestored starts an epoch in which no earlier WAL may be replayed.
func (c *Catalog) MarkRestored(ctx context.Context) error {
	epoch, err := c.startEpoch(ctx)
	if err == nil {
		_, err = c.UpdateBucketProperty(ctx, RestoredProperty, func(string) string { return epoch })
	}
	return err
}
