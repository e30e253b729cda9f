package node

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"herringbone/adapter/telemetry"
	"herringbone/storage/catalog"
	"herringbone/storage/human"
	"herringbone/storage/instrument"
	"herringbone/storage/series"
)

// walBytes returns the size of the WAL directories. Files that disappear meanwhile do not count.
func (n *node) walBytes() (bytes int64) {
	dirs, _ := os.ReadDir(n.options.DataDir)
	for _, dir := range dirs {
		if dir.Name() != "wal" && !strings.HasPrefix(dir.Name(), catalog.ShardDir(0)) {
			continue
		}
		files, _ := os.ReadDir(filepath.Join(n.options.DataDir, dir.Name()))
		for _, f := range files {
			if info, err := f.Info(); err == nil {
				bytes += info.Size()
			}
		}
	}
	return bytes
}

// diskSpace returns the free and total bytes of the data directory's file system.
func (n *node) diskSpace() (free, total int64, err error) {
	var disk unix.Statfs_t
	err = unix.Statfs(n.options.DataDir, &disk)
	return int64(disk.Bavail) * disk.Bsize, int64(disk.Blocks) * disk.Bsize, err
}

// endangeredReserve returns the space that is reserved for live writes and compaction, divided by parts, if a write of some bytes would
// leave less. Otherwise it returns 0. Nothing is reserved without a size limit, or while the files use at most half of it.
func (n *node) endangeredReserve(bytes, parts int64) int64 {
	if n.compactor == nil || n.dir.Objects.Remote || n.compactor.StoreSize().LimitBytes == 0 {
		return 0
	}
	size := n.compactor.StoreSize()
	free, total, err := n.diskSpace()
	reserved := min(total/10, size.LimitBytes/5) / parts
	if err != nil || free-bytes >= reserved {
		return 0
	}
	used := size.GarbageBytes
	for f := range n.dir.Catalog.Snapshot().All() { // The last measurement may predate an import.
		if used += f.Size; used > size.LimitBytes/2 {
			return reserved
		}
	}
	return 0
}

// mayBackfill returns the check that keeps backfills, which can outrun garbage collection, out of the reserved space.
func (n *node) mayBackfill() func() error {
	sometimes := &rate.Sometimes{Interval: time.Minute}
	return func() error {
		reserved := n.endangeredReserve(0, 1)
		if reserved == 0 {
			return nil
		}
		err := fmt.Errorf("%w while less than %s of disk space is free; add space if garbage collection does not free any within collection.grace", series.ErrBackfillPaused, human.Bytes(reserved))
		sometimes.Do(func() { n.log.Warn("the disk is almost full", "err", err) })
		return err
	}
}

// mayCompact leaves a quarter of the reserved space to live writes. The rest is more than the largest unit that compaction makes.
func (n *node) mayCompact(bytes int) error {
	if reserved := n.endangeredReserve(int64(bytes), 4); reserved > 0 {
		return fmt.Errorf("the last %s are reserved for live writes; add space if this persists: %w", human.Bytes(reserved), unix.ENOSPC)
	}
	return nil
}

// forecastDisk registers the time until the disk is full, and returns the loop that observes the disk.
func (n *node) forecastDisk() func(context.Context) error {
	var forecast telemetry.DiskForecast
	instrument.New(n.registry, "herringbone_disk_").GaugeFunc("time_until_full_seconds",
		"Predicted time until the filesystem that holds the data directory is full, from up to 24 hours since startup. +Inf if it is not filling or storage.retention_size is reached first, otherwise NaN for the first 10 minutes.",
		func() float64 {
			free, _, err := n.diskSpace()
			if err != nil {
				return math.NaN()
			}
			maxGrowth := int64(math.MaxInt64)
			if n.compactor != nil && !n.dir.Objects.Remote {
				if size := n.compactor.StoreSize(); size.LimitBytes > size.UsedBytes {
					maxGrowth = size.LimitBytes - size.UsedBytes
				}
			}
			return forecast.SecondsLeft(free, maxGrowth)
		})
	return func(ctx context.Context) error {
		for tick := time.Tick(time.Minute); ; {
			select {
			case <-ctx.Done():
				return nil
			case now := <-tick:
				if free, _, err := n.diskSpace(); err == nil {
					forecast.Observe(now, free+n.walBytes()) // The WAL's growth is undone by every flush.
				}
			}
		}
	}
}
