package compactor

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"herringbone/compactor/scrub"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// This file finds the files that a delete request really matches. The catalog knows only times, metric names and partitions, by
// which a request for one pod concerns every file.
//
// A file that has not been checked yet is not rewritten, and keeps the request open. One that cannot be read counts as matching.
// A request is complete when every live file that it concerns is known not to match. That is safe although those files keep their
// old manifest.File.Clean: they never change, and a job that is still running can only derive rows from its inputs. If one of
// those matched, it has been replaced by now, and the job's commit fails.
//
// The answers are kept in memory, apart from the index cache, which may be too small for them. After a restart the files are
// checked again.

const (
	// matchCheckers is how many files are checked at a time. Reads from an object store mostly wait.
	matchCheckers = 16
	// matchIndexBytes is the memory for parts of indexes during a check.
	matchIndexBytes = 8 << 20
	// matchTailBytes bounds the tails that are parsed at a time. An index that is not split takes far more memory than its size.
	matchTailBytes = 2 << 20
)

// deleteMatches remembers which pending delete requests match which live files. It is safe for concurrent use.
//
// Requests are numbered as they are first seen, so a file needs only one number to say which it has been checked against.
type deleteMatches struct {
	checking chan struct{} // Holds one during a check.
	wake     chan struct{} // Asks checkDeletesLoop for a check; holds one.

	mu      sync.Mutex // Guards what follows.
	last    int64
	numbers map[revision]int64
	files   map[revision]fileMatches
}

// revision identifies a file or a tombstone together with its place in the order of commits, which a recovery can change.
type revision struct {
	id  string
	seq int64
}

func revisionOfFile(f *manifest.File) revision { return revision{f.ID, max(f.Seq, f.Clean)} }

func revisionOfDelete(t *manifest.Tombstone) revision { return revision{t.ID, t.Seq} }

type fileMatches struct {
	checkedUpTo int64
	matching    []int64
}

func newDeleteMatches() *deleteMatches {
	return &deleteMatches{checking: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
}

// lookUp reports whether f has been checked against a delete request that concerns it, and if so whether they match.
func (m *deleteMatches) lookUp(t *manifest.Tombstone, f *manifest.File) (checked, matches bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	number, known := m.numbers[revisionOfDelete(t)]
	file := m.files[revisionOfFile(f)]
	return known && number <= file.checkedUpTo, known && slices.Contains(file.matching, number)
}

// mayHide reports whether a delete request hides rows of f, or that is not known yet.
func (m *deleteMatches) mayHide(t *manifest.Tombstone, f *manifest.File) bool {
	if !t.Hides(f) {
		return false
	}
	checked, matches := m.lookUp(t, f)
	return !checked || matches
}

// hides reports whether a delete request is known to hide rows of f.
func (m *deleteMatches) hides(t *manifest.Tombstone, f *manifest.File) bool {
	_, matches := m.lookUp(t, f)
	return matches
}

// maskWith returns the masks of a snapshot with only those delete requests that pass a test, for a plan. Jobs still apply all.
func maskWith(s *manifest.Snapshot, test func(*manifest.Tombstone, *manifest.File) bool) func(*manifest.File) manifest.Mask {
	return func(f *manifest.File) manifest.Mask {
		return slices.DeleteFunc(s.Mask(f), func(t *manifest.Tombstone) bool { return t.Cause == manifest.Deleted && !test(t, f) })
	}
}

// uncheckedFile is a file and the requests that it has yet to be checked against.
type uncheckedFile struct {
	*manifest.File
	requests manifest.Mask
}

// follow numbers the new requests of a snapshot, forgets the requests and files that are gone, and returns the files to check.
func (m *deleteMatches) follow(s *manifest.Snapshot) (unchecked []uncheckedFile) {
	m.mu.Lock()
	defer m.mu.Unlock()
	numbers, files := map[revision]int64{}, map[revision]fileMatches{}
	for _, tenant := range s.Tenants() {
		requests := manifest.Mask(s.Tombstones(tenant)).Deletes()
		if len(requests) == 0 {
			continue
		}
		var newest int64
		for _, t := range requests {
			number, known := m.numbers[revisionOfDelete(t)]
			if !known {
				m.last++
				number = m.last
			}
			numbers[revisionOfDelete(t)], newest = number, max(newest, number)
		}
		for _, kind := range s.Kinds(tenant) {
			for _, f := range s.Files(tenant, kind, math.MinInt64, math.MaxInt64) {
				file := m.files[revisionOfFile(f)]
				var open manifest.Mask
				if file.checkedUpTo < newest {
					open = slices.DeleteFunc(s.Mask(f).Deletes(), func(t *manifest.Tombstone) bool { return numbers[revisionOfDelete(t)] <= file.checkedUpTo })
				}
				if len(open) > 0 {
					unchecked = append(unchecked, uncheckedFile{f, open})
				} else {
					file.checkedUpTo = max(file.checkedUpTo, newest)
				}
				files[revisionOfFile(f)] = file
			}
		}
	}
	m.numbers, m.files = numbers, files
	return unchecked
}

// record notes the result for a file from the latest call of follow.
func (m *deleteMatches) record(f *manifest.File, matching manifest.Mask) {
	m.mu.Lock()
	defer m.mu.Unlock()
	file := m.files[revisionOfFile(f)]
	file.checkedUpTo = m.last
	for _, t := range matching {
		file.matching = append(file.matching, m.numbers[revisionOfDelete(t)])
	}
	m.files[revisionOfFile(f)] = file
}

// check compares the live files with the pending requests, except where that has been done. It reports whether there was anything
// to compare. The error is about one of the files that remain unchecked.
func (m *deleteMatches) check(ctx context.Context, b bucket.Bucket, snapshot func() *manifest.Snapshot) (checked bool, err error) {
	select {
	case m.checking <- struct{}{}:
		defer func() { <-m.checking }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	unchecked := m.follow(snapshot())
	if len(unchecked) == 0 {
		return false, nil
	}
	indexes := read.NewFileCache(b, matchIndexBytes, 0)
	tails := semaphore.NewWeighted(matchTailBytes)
	var outage atomic.Bool
	var g errgroup.Group
	g.SetLimit(matchCheckers)
	for _, f := range unchecked {
		tail := min(f.Tail, matchTailBytes/2)
		if outage.Load() || tails.Acquire(ctx, tail) != nil {
			break
		}
		g.Go(func() error {
			defer tails.Release(tail)
			err := guarded("check "+f.Name, func() error { return m.checkFile(ctx, indexes, f) })
			if scrub.IsOutage(ctx, b, err) {
				outage.Store(true)
			}
			return err
		})
	}
	return true, errors.Join(g.Wait(), indexes.Close(), ctx.Err())
}

func (m *deleteMatches) checkFile(ctx context.Context, indexes *read.FileCache, f uncheckedFile) error {
	matching, err := indexes.NarrowMask(ctx, f.File, f.requests)
	switch {
	case errors.Is(err, series.ErrCorrupt), errors.Is(err, syscall.EIO):
		matching = f.requests // The job that rewrites the file will report it.
	case err != nil:
		return err
	}
	m.record(f.File, matching)
	return nil
}

// checkDeletes finds the files that pending delete requests match, and completes the requests that match none.
func (c *Compactor) checkDeletes(ctx context.Context) error {
	checked, err := c.deletes.check(ctx, c.opts.Bucket, c.opts.Catalog.Snapshot)
	if err != nil {
		err = fmt.Errorf("find the files that delete requests match: %w", err)
	}
	if !checked || ctx.Err() != nil {
		return err
	}
	c.Poke()
	s := c.opts.Catalog.Snapshot()
	return errors.Join(err, c.lift(c.leased(ctx), s, s.Tenants()))
}

// checkDeletesLoop runs beside compaction, so that a plan never waits for the indexes of old files.
func (c *Compactor) checkDeletesLoop(ctx context.Context) {
	const name = "check of delete requests"
	tries := c.retry(name)
	for ctx.Err() == nil {
		switch err := guarded(name, func() error { return c.checkDeletes(ctx) }); {
		case err == nil:
			tries.Succeeded()
			wait(ctx, c.tuned().Interval, c.deletes.wake)
		case ctx.Err() == nil:
			c.metrics.failures.WithLabelValues(name).Inc()
			wait(ctx, tries.Failed(err), nil)
		}
	}
}
