package node

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"herringbone/adapter/telemetry"
	"herringbone/storage/catalog"
	"herringbone/storage/instrument"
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

// mayBackfill applies the compactor's reserve of disk space. The pipeline is opened before the compactor.
func (n *node) mayBackfill() error {
	if n.compactor == nil {
		return nil
	}
	return n.compactor.MayBackfill()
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
