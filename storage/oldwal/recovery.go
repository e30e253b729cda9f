package oldwal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"strings"
	"time"

	"herringbone/internal/fsys"
	"herringbone/internal/work"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// pollInterval is how often a node looks for files that others have added: restored WALs and approved segments.
const pollInterval = 5 * time.Second

// Catalog is the part of the catalog that a recovery uses.
type Catalog interface {
	CatchUp(ctx context.Context) error
	Current(ctx context.Context) error
	Snapshot() *manifest.Snapshot
	BucketProperty(ctx context.Context, name string) (value string, err error)
	Flushes(ctx context.Context, wal string) (*catalog.Flushes, error)
	DeletesAfter(ctx context.Context, tenant series.Tenant, p manifest.DeletePosition) (missed manifest.MissedDeletes, err error)
	Receipts(ctx context.Context, tenant series.Tenant, limit int) ([]manifest.Tombstone, error)
}

// Recovery writes the samples of a node's old WALs that the store is missing. One goroutine uses it at a time.
type Recovery struct {
	Files   fsys.FS
	Dir     string // The node's data directory.
	Node    string // The name of the node's private WAL in the catalog.
	Catalog Catalog
	Lease   Lease
	Limits  series.Limits
	Log     *slog.Logger

	// Source and Exemplars are what the store has. Sink receives what it is missing.
	Source    series.Source
	Exemplars series.ExemplarSource
	Sink      series.Sink

	// Standalone means that the node is not a replica. The WALs of its former slots wait until it is one again.
	Standalone bool
	// More receives a value when the store has moved segments to UnflushedDir.
	More <-chan struct{}
	// FlushFrozen is set on an unreplicated node. Newer samples can be in its newest superseded segment, which a flush sets
	// aside. The recovery must not mistake them for gaps.
	FlushFrozen func(context.Context) error
}

// Lease is the node's lease with catalog.RecoveryLeasePrefix. Deletes wait while it is held.
type Lease interface {
	Acquire(context.Context) error
	Kept() bool // Reports whether it has lasted since Acquire.
	Release()
}

// Run recovers segments as they appear, until ctx ends.
func (r *Recovery) Run(ctx context.Context) error {
	tries := work.Retry{What: "recovery of an old WAL", First: time.Second, Most: time.Minute, Log: r.Log}
	for {
		pause := pollInterval
		if err := r.recoverAll(ctx); err == nil {
			tries.Succeeded()
		} else if ctx.Err() == nil {
			pause = tries.Failed(err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-r.More:
		case <-time.After(pause):
		}
	}
}

// recoverAll makes one pass over every old WAL. An error in one does not hold up the others.
func (r *Recovery) recoverAll(ctx context.Context) error {
	entries, err := r.Files.ReadDir(r.Dir)
	if err != nil {
		return fmt.Errorf("list old WAL directories: %w", err)
	}
	var errs []error
	for _, entry := range entries {
		switch {
		case entry.Name == UnflushedDir:
			errs = append(errs, r.recoverUnflushed(ctx, withheldDir, ""), r.recoverUnflushed(ctx, "wal", r.Node))
			for shard := range manifest.MostShards {
				errs = append(errs, r.recoverUnflushed(ctx, manifest.ShardDir(shard), manifest.ShardLog(shard)))
			}
		case entry.Dir && r.recovers(entry.Name):
			errs = append(errs, r.RecoverWAL(ctx, filepath.Join(r.Dir, entry.Name)))
		}
	}
	return errors.Join(errs...)
}

// recovers reports whether a directory is a whole old WAL that this node can recover.
func (r *Recovery) recovers(name string) bool {
	fromBackup := strings.HasPrefix(name, restoredPrefix)
	return strings.Contains(name, earlierInfix) && (fromBackup || !r.Standalone)
}

// RecoverWAL recovers a whole WAL directory, and removes it once it is empty. Samples that the store rejects, for example
// at a series limit, leave their segment in place and cause an error, but do not hold up other series.
func (r *Recovery) RecoverWAL(ctx context.Context, dir string) error {
	segments, err := r.pending(ctx, dir)
	if err != nil {
		return err
	}
	if len(segments) == 0 {
		r.removeIfEmpty(dir)
		return nil
	}
	mark, err := readWatermark(dir)
	if err != nil {
		return err
	}
	if err := r.checkStore(ctx, dir, mark); err != nil {
		return err
	}
	p := newPass(r)
	for _, s := range segments {
		s.position, s.located = mark.position(), mark != watermark{}
		if s.number <= mark.FlushedSegment {
			err = s.remove(r.Files)
		} else {
			err = p.finish(ctx, s)
		}
		if err != nil {
			return err
		}
	}
	r.removeIfEmpty(dir)
	return p.rejection
}

// checkStore rejects a WAL that was restored from the backup of another store.
func (r *Recovery) checkStore(ctx context.Context, dir string, mark watermark) error {
	if mark.Store == "" {
		return nil
	}
	store, err := r.Catalog.BucketProperty(ctx, owner.IdentityProperty)
	if err != nil {
		return err
	}
	if store != mark.Store {
		return series.Errorf(series.ErrInvalid, "%s was restored from the backup of another store: remove it", dir)
	}
	return nil
}

// removeIfEmpty removes a WAL directory that has nothing but its watermark. The watermark stays as long as any other file,
// because a kept segment needs it when it is approved. The next pass retries after an error.
func (r *Recovery) removeIfEmpty(dir string) {
	entries, err := r.Files.ReadDir(dir)
	if err == nil && len(entries) == 1 && entries[0].Name == watermarkFile {
		_ = r.Files.Remove(filepath.Join(dir, watermarkFile))
	}
	_ = r.Files.Remove(dir) // This fails unless it is empty.
}

// recoverUnflushed recovers a subdirectory of UnflushedDir. The flushes of the WAL named walName have superseded its
// segments, and say which frames are in files. walName is "" for withheld segments, whose flushes left samples out.
func (r *Recovery) recoverUnflushed(ctx context.Context, subdir, walName string) error {
	segments, err := r.pending(ctx, filepath.Join(r.Dir, UnflushedDir, subdir))
	if err != nil || len(segments) == 0 {
		return err
	}
	flushes := &catalog.Flushes{}
	if walName != "" {
		flushes, err = r.Catalog.Flushes(ctx, walName)
		if err != nil {
			return err
		}
	}
	p := newPass(r)
	for _, s := range segments {
		flush, known := flushes.Of(s.number)
		if known {
			// A delete flushes what it covers, so only those after the flush apply.
			s.position = manifest.DeletePosition{Version: flush.Version, Time: math.MaxInt64}
			s.located, s.flushed = true, flush.Frames
		}
		if known || s.approved {
			err = p.finish(ctx, s)
		} else {
			err = r.keepUnidentified(s)
		}
		if err != nil {
			return err
		}
	}
	return p.rejection
}

func (r *Recovery) keepUnidentified(s segment) error {
	kept, err := s.keep(r.Files)
	if err == nil {
		r.Log.Warn("a WAL segment is too old to tell which of its writes were flushed; the segment was kept", "saved_to", kept)
	}
	return err
}

// pending returns the segments of a directory that await recovery, newest first, and prepares the store if there are any.
func (r *Recovery) pending(ctx context.Context, dir string) ([]segment, error) {
	segments, err := listSegments(r.Files, dir)
	if err != nil || len(segments) == 0 {
		return nil, err
	}
	if err := r.Catalog.CatchUp(ctx); err != nil { // Otherwise the recovery could write deleted samples again.
		return nil, err
	}
	if r.FlushFrozen == nil {
		return segments, nil
	}
	if err := r.FlushFrozen(ctx); err != nil {
		return nil, err
	}
	return listSegments(r.Files, dir) // The flush may have added one.
}
