package node

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"herringbone/adapter/datadir"
	"herringbone/adapter/telemetry"
	"herringbone/internal/fsys"
	"herringbone/internal/instrument"
	"herringbone/storage/manifest"
)

// walBytes returns the size of the WAL directories. Files that disappear meanwhile do not count.
func (n *node) walBytes() (bytes int64) {
	dirs, _ := os.ReadDir(n.options.DataDir)
	for _, dir := range dirs {
		if dir.Name() != "wal" && !strings.HasPrefix(dir.Name(), manifest.ShardDir(0)) {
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
	return fsys.Space(n.options.DataDir)
}

// checkSpace applies the compactor's reserve of disk space. The pipeline is opened before the compactor.
func (n *node) checkSpace(backfill bool) error {
	if n.compactor == nil {
		return nil
	} else if backfill {
		return n.compactor.Retention().MayBackfill()
	}
	return n.compactor.Retention().MayIngest()
}

// localFileBytes returns the size of the data files in the data directory, including those that await deletion.
func (n *node) localFileBytes(ctx context.Context) (int64, error) {
	if n.dir.Objects.Remote {
		return 0, nil
	}
	totals, err := n.dir.Catalog.Totals(ctx)
	return totals.LiveBytes + totals.RemovedBytes, err
}

// forecastDisk registers the time until the disk is full, and returns the loop that observes the disk.
func (n *node) forecastDisk() func(context.Context) error {
	var forecast telemetry.DiskForecast
	instrument.New(n.registry, "herringbone_disk_").GaugeFunc("time_until_full_seconds",
		"Predicted time until the filesystem that holds the data directory is full, from up to 24 hours since startup. It assumes that flushes succeed, and that the data files stop growing at storage.retention_size. +Inf if it is not filling. NaN for the first 10 minutes, and until it has seen a whole flush cycle if the WAL causes most of the growth.",
		func() float64 {
			if n.compactor == nil || n.dir.Objects.Remote {
				return forecast.SecondsLeft(0)
			}
			return forecast.SecondsLeft(n.compactor.Retention().StoreSize().LimitBytes)
		})
	return func(ctx context.Context) error {
		return forecast.Run(ctx, telemetry.Disk{Space: n.diskSpace, WALBytes: n.walBytes, FileBytes: n.localFileBytes}, n.log)
	}
}

// leastLog is the least that the log may take by default.
const leastLog = 1 << 30

// defaultWALLimit returns the default size limit of the WAL in the data directory dir.
func defaultWALLimit(dir string) (int64, error) {
	size, err := datadir.TenthOfDisk(dir)
	return max(size, leastLog), err
}
