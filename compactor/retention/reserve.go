package retention

import (
	"cmp"
	"fmt"
	"math"
	"syscall"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file reserves the last part of a local disk for live writes and compaction while a size limit applies. Without a limit,
// only optional merges respect the reserve.

// reserve returns the reserved space of a disk. Only the store's limit lowers it.
func reserve(diskBytes, storeLimit int64) int64 {
	return min(diskBytes/10, cmp.Or(storeLimit/5, diskBytes))
}

// spareBytes returns the free space beyond the reserve. It is unlimited for an object store. If the disk has failed, writes report it.
func (m *Manager) spareBytes(storeLimit int64) int64 {
	if m.opts.DiskSpace != nil {
		if free, total, err := m.opts.DiskSpace(); err == nil {
			return free - reserve(total, storeLimit)
		}
	}
	return math.MaxInt64
}

// diskIsNearlyFull reports whether less is free on a local disk than the reserve under a limit.
func (m *Manager) diskIsNearlyFull(limit int64) bool {
	if m.opts.DiskSpace == nil {
		return false
	}
	free, total, err := m.opts.DiskSpace()
	return err == nil && free < reserve(total, limit)
}

// endangeredReserve returns a part of the reserved space if the reserve applies, and a write of some bytes would leave less.
// Otherwise it returns 0.
func (m *Manager) endangeredReserve(bytes int64, part func(all int64) int64) int64 {
	size := m.StoreSize()
	if m.opts.DiskSpace == nil || size.LimitBytes == 0 {
		return 0
	}
	free, total, err := m.opts.DiskSpace()
	reserved := part(reserve(total, size.LimitBytes))
	if err != nil || free-bytes >= reserved || !m.reserveApplies(size.LimitBytes) { // If the disk has failed, the write reports it.
		return 0
	}
	return reserved
}

// reserveApplies reports whether the store has a limit, and its files use more than half of it.
func (m *Manager) reserveApplies(storeLimit int64) bool {
	used := m.StoreSize().GarbageBytes
	for f := range m.opts.Catalog.Snapshot().All() { // The last measurement may predate an import.
		if used += f.Size; used > storeLimit/2 {
			return storeLimit > 0
		}
	}
	return false
}

// MayBackfill keeps backfills, which can outrun garbage collection, out of the reserved space. The error wraps
// series.ErrBackfillPaused.
func (m *Manager) MayBackfill() error {
	reserved := m.endangeredReserve(0, func(all int64) int64 { return all })
	if reserved == 0 {
		return nil
	}
	err := fmt.Errorf("%w while less than %s of disk space is free; add space if garbage collection does not free any within collection.grace", series.ErrBackfillPaused, human.Bytes(reserved))
	m.pauseWarning.Do(func() { m.opts.Log.Warn("the disk is almost full", "err", err) })
	return err
}

// maxFlushReserve bounds the space that MayIngest keeps free.
const maxFlushReserve = 64 << 20

// MayIngest keeps clients' writes out of the last eighth of the reserved space, so that flushes still have room.
// The error wraps series.ErrNotReady.
func (m *Manager) MayIngest() error {
	if reserved := m.endangeredReserve(0, func(all int64) int64 { return min(all/8, maxFlushReserve) }); reserved > 0 {
		return series.Errorf(series.ErrNotReady, "writes are paused while less than %s of disk space is free; add space or lower the size limit if this outlasts collection.grace", human.Bytes(reserved))
	}
	return nil
}

// MayWrite leaves a quarter of the reserved space to live writes.
func (m *Manager) MayWrite(bytes int) error {
	if reserved := m.endangeredReserve(int64(bytes), func(all int64) int64 { return all / 4 }); reserved > 0 {
		return fmt.Errorf("the last %s are reserved for live writes; add space if this persists: %w", human.Bytes(reserved), syscall.ENOSPC)
	}
	return nil
}

// CheckRoom fails a split that would only fill the disk, before it writes. A size limit plans splits whether or not they fit, and
// MayWrite protects live writes only under the store's limit. A file with hidden rows may shrink enough, so it is tried.
func (m *Manager) CheckRoom(s *manifest.Snapshot, j plan.Job) error {
	if !j.Split || m.opts.DiskSpace == nil {
		return nil
	}
	f := j.Inputs[0].File
	if free, _, err := m.opts.DiskSpace(); err == nil && f.Size > free && len(s.Mask(f)) == 0 {
		return fmt.Errorf("splitting %s needs %s of free disk space: %w", f.Name, human.Bytes(f.Size), syscall.ENOSPC)
	}
	return nil
}
