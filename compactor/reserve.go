package compactor

import (
	"fmt"
	"syscall"

	"herringbone/storage/human"
	"herringbone/storage/series"
)

// This file reserves the last part of a local disk for live writes and compaction while a size limit applies.

// endangeredReserve returns the reserved space, divided by parts, if a write of some bytes would leave less. Otherwise it
// returns 0. Nothing is reserved without a size limit, or while the files use at most half of it.
func (c *Compactor) endangeredReserve(bytes, parts int64) int64 {
	size := c.StoreSize()
	if c.opts.DiskSpace == nil || size.LimitBytes == 0 {
		return 0
	}
	free, total, err := c.opts.DiskSpace()
	reserved := min(total/10, size.LimitBytes/5) / parts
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

// MayBackfill keeps backfills, which can outrun garbage collection, out of the reserved space. The error wraps series.ErrBackfillPaused.
func (c *Compactor) MayBackfill() error {
	reserved := c.endangeredReserve(0, 1)
	if reserved == 0 {
		return nil
	}
	err := fmt.Errorf("%w while less than %s of disk space is free; add space if garbage collection does not free any within collection.grace", series.ErrBackfillPaused, human.Bytes(reserved))
	c.pauseWarning.Do(func() { c.opts.log().Warn("the disk is almost full", "err", err) })
	return err
}

// mayWrite leaves a quarter of the reserved space to live writes. The rest is more than the largest unit that compaction makes.
func (c *Compactor) mayWrite(bytes int) error {
	if reserved := c.endangeredReserve(int64(bytes), 4); reserved > 0 {
		return fmt.Errorf("the last %s are reserved for live writes; add space if this persists: %w", human.Bytes(reserved), syscall.ENOSPC)
	}
	return nil
}
