package compactor

import (
	"context"
	"errors"
	"fmt"
	"math"
	"syscall"

	"herringbone/storage/human"
	"herringbone/storage/series"
)

// This file reserves the last part of a local disk for live writes and compaction while a size limit applies.

func reserve(diskBytes, limit int64) int64 { return min(diskBytes/10, limit/5) }

// roomForFiles returns the bytes that files may take on the disk without using the reserved space. It is math.MaxInt64 for an object
// store, and after an error.
func (c *Compactor) roomForFiles(ctx context.Context, limit int64) (int64, error) {
	if c.opts.DiskSpace == nil {
		return math.MaxInt64, nil
	}
	temporary := c.roundBytes.Load() + c.walBytes()
	files, err := c.opts.Catalog.Totals(ctx)
	free, total, diskErr := c.opts.DiskSpace() // Last, so that it includes whatever garbage collection has taken from the totals.
	if err = errors.Join(diskErr, err); err != nil {
		return math.MaxInt64, fmt.Errorf("measure the disk space for samples that await downsampling: %w", err)
	}
	return free + temporary + files.LiveBytes + files.RemovedBytes - reserve(total, limit), nil
}

// endangeredReserve returns the reserved space, divided by parts, if a write of some bytes would leave less. Otherwise it
// returns 0. Nothing is reserved without a size limit, or while the files use at most half of it.
func (c *Compactor) endangeredReserve(bytes, parts int64) int64 {
	size := c.StoreSize()
	if c.opts.DiskSpace == nil || size.LimitBytes == 0 {
		return 0
	}
	free, total, err := c.opts.DiskSpace()
	reserved := reserve(total, size.LimitBytes) / parts
	if err != nil || free-bytes >= reserved { // If the disk has failed, the write reports it.
		return 0
	}
	used := size.GarbageBytes
	for f := range c.opts.Catalog.Snapshot().All() { // The last measurement may predate an import.
		if used += f.Size; used > size.LimitBytes/2 {
			return reserved
		}
	}
	return 0
}

// MayBackfill keeps backfills, which can outrun garbage collection, out of the reserved space. While their samples await
// downsampling, it stops them up to a tenth of the limit earlier, which leaves space for the aggregates. The error wraps
// series.ErrBackfillPaused.
func (c *Compactor) MayBackfill() error {
	aggregates := min(c.awaitingBytes.Load(), c.StoreSize().LimitBytes/10)
	reserved := c.endangeredReserve(aggregates, 1)
	if reserved == 0 {
		return nil
	}
	advice := "add space if garbage collection does not free any within collection.grace"
	if aggregates > 0 {
		advice = "downsampling is due to free space after compaction.settle and collection.grace"
	}
	err := fmt.Errorf("%w while less than %s of disk space is free; %s", series.ErrBackfillPaused, human.Bytes(reserved+aggregates), advice)
	c.pauseWarning.Do(func() { c.opts.log().Warn("the disk is almost full", "err", err) })
	return err
}

// mayWrite leaves a quarter of the reserved space to live writes. The rest is more than the largest unit that compaction makes.
func (c *Compactor) mayWrite(bytes int) error {
	if reserved := c.endangeredReserve(int64(bytes), 4); reserved > 0 {
		return fmt.Errorf("the last %s are reserved for live writes; add space if this persists: %w", human.Bytes(reserved), syscall.ENOSPC)
	}
	c.roundBytes.Add(int64(bytes))
	return nil
}
