package read

import (
	"context"
	"errors"
	"math"

	"golang.org/x/sync/semaphore"

	"herringbone/internal/work"
	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file searches many files at the same time.

// EachFile calls fn with the position of each file, concurrently, and returns the error for the first file that fails. fn must
// use the context that it gets: while it waits for an object store, other files are searched. See work.EachWaiting.
func (f *FileCache) EachFile(ctx context.Context, files []*manifest.File, fn func(ctx context.Context, i int) error) error {
	parsing := semaphore.NewWeighted(2 * largeIndexBytes)
	return work.EachWaiting(ctx, work.Cores(), f.concurrency(ctx), len(files), func(ctx context.Context, i int) error {
		n, err := f.wholeIndexBytes(ctx, files[i])
		if err != nil {
			return err
		}
		n = min(n, largeIndexBytes)
		if n > 0 {
			if err := acquire(ctx, parsing, n); err != nil {
				return err
			}
			defer parsing.Release(n)
		}
		return f.reportCorrupt(fn(ctx, i))
	})
}

// acquire gives up its core if it has to wait, because the holders of the semaphore may need one to finish.
func acquire(ctx context.Context, s *semaphore.Weighted, n int64) error {
	if s.TryAcquire(n) {
		return nil
	}
	return work.Wait(ctx, func() error { return s.Acquire(ctx, n) })
}

// minConcurrentFiles are searched at a time however little space there is.
const minConcurrentFiles = 2

// concurrency returns how many files a query searches at a time. That is one per core, or in an object store as many as the
// node may make requests, if what they read fits in half of the query's remaining memory and in the local cache.
func (f *FileCache) concurrency(ctx context.Context) int {
	useful, space := work.Cores(), int64(math.MaxInt64)
	if f.remote != nil {
		useful, space = max(useful, f.remote.Concurrency()), f.remote.CacheBytes()
	}
	if memory := budget.ReservationOf(ctx); memory != nil {
		space = min(space, memory.Left()/2)
	}
	return min(useful, max(int(space/block.LookupFetchBytes), minConcurrentFiles))
}

// An index that is not split is parsed as a whole, and a scan of exemplars holds a page of each column. That reserves far more
// memory than their size.
const (
	// largeIndexBytes is the size from which a query parses only two of them at a time.
	largeIndexBytes = 1 << 20
	// smallIndexBytes is the size up to which they are not worth limiting.
	smallIndexBytes = 16 << 10
)

// wholeIndexBytes returns how much of a file a lookup has to parse as a whole, or 0 if that is little.
func (f *FileCache) wholeIndexBytes(ctx context.Context, file *manifest.File) (int64, error) {
	if file.Tail <= smallIndexBytes {
		return 0, nil
	}
	if file.Kind == manifest.Exemplars {
		return file.Size, nil // Not parsed whole, but this limits a query to two scans of large files at a time.
	}
	o, err := f.Acquire(ctx, file)
	whole := false
	if err == nil {
		defer f.Release(o)
		whole, err = o.NeedsWholeIndex(ctx)
	}
	switch {
	case errors.Is(err, series.ErrCorrupt):
		return 0, nil // The lookup finds that too, and its caller may be able to skip the file.
	case whole:
		return file.Tail, err
	}
	return 0, err
}

const (
	// firstLimitedRound is the number of files that a lookup with a limit searches at first. It covers a day of a large store.
	firstLimitedRound = 32
	roundGrowth       = 8
)

// eachFileUntil is EachFile for a lookup that may not need all files. It searches them in growing rounds, until enough returns true
// for the number of files that have been searched. The result therefore does not depend on which request was faster.
func (f *FileCache) eachFileUntil(ctx context.Context, files []*manifest.File, firstRound int, enough func(searched int) bool,
	fn func(ctx context.Context, i int) error,
) error {
	for from, size := 0, firstRound; from < len(files); from, size = from+size, size*roundGrowth {
		if from > 0 && enough(from) {
			break
		}
		round := files[from:min(from+size, len(files))]
		if err := f.EachFile(ctx, round, func(ctx context.Context, i int) error { return fn(ctx, from+i) }); err != nil {
			return err
		}
	}
	return nil
}
