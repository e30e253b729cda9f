package node

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"herringbone/adapter/telemetry"
	"herringbone/storage/catalog"
	"herringbone/storage/instrument"
	"herringbone/storage/work"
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

// diskUsage measures the data directory's file system. The files of an object store are not on it.
func (n *node) diskUsage(ctx context.Context) (u telemetry.DiskUsage, err error) {
	if !n.dir.Objects.Remote {
		totals, err := n.dir.Catalog.Totals(ctx)
		if err != nil {
			return u, err
		}
		u.Files = totals.LiveBytes + totals.RemovedBytes
	}
	u.WAL = n.walBytes()
	u.Free, _, err = n.diskSpace()
	return u, err
}

// forecastDisk registers the time until the disk is full, and returns the loop that observes the disk.
func (n *node) forecastDisk() func(context.Context) error {
	var forecast telemetry.DiskForecast
	instrument.New(n.registry, "herringbone_disk_").GaugeFunc("time_until_full_seconds",
		"Predicted time until the filesystem that holds the data directory is full, from up to 24 hours since startup. The data files count only until they reach storage.retention_size. +Inf if it is not filling. NaN for the first 10 minutes, and until a growing WAL is first flushed.",
		func() float64 {
			if n.compactor == nil || n.dir.Objects.Remote {
				return forecast.SecondsLeft(0)
			}
			return forecast.SecondsLeft(n.compactor.StoreSize().LimitBytes)
		})
	return func(ctx context.Context) error {
		retry := work.Retry{What: "measuring disk usage", Log: n.log}
		for tick := time.Tick(time.Minute); ; {
			if usage, err := n.diskUsage(ctx); err == nil {
				forecast.Observe(time.Now(), usage)
				retry.Succeeded()
			} else if ctx.Err() == nil {
				retry.Failed(err)
			}
			select {
			case <-ctx.Done():
				return nil
			case <-tick:
			}
		}
	}
}
