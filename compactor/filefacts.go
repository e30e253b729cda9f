package compactor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// fileFacts caches a property of files that the planner needs and the catalog does not record.
type fileFacts[T any] struct {
	mu    sync.Mutex
	facts map[string]fileFact[T] // By fileCheck.key.
	// published is facts after the last update. Its readers do not wait for mu, which is held while files are read.
	published atomic.Pointer[map[string]fileFact[T]]
}

type fileFact[T any] struct {
	known    bool
	value    T
	failures int
}

// unread reports whether there has been no attempt to read the file.
func (f fileFact[T]) unread() bool { return !f.known && f.failures == 0 }

// fileCheck is a file to read. Its key changes whenever the result may change.
type fileCheck struct {
	*manifest.File
	key string
}

// cached returns what update has found out about a file.
func (c *fileFacts[T]) cached(f fileCheck) fileFact[T] {
	if facts := c.published.Load(); facts != nil {
		return (*facts)[f.key]
	}
	return fileFact[T]{}
}

// update reads up to limit unknown files, and returns the known results by file ID. It forgets files that are not in checks.
//
// It stops at the first error, so that an outage does not delay the plan. A file that has failed goes behind all others. Corrupt
// and missing files yield the zero value without an error, because reporting them is the scrubber's job.
func (c *fileFacts[T]) update(ctx context.Context, checks []fileCheck, limit int, load func(*manifest.File) (T, error)) (_ map[string]T, failed error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	facts := make(map[string]fileFact[T], len(checks))
	var unknown []fileCheck
	for _, f := range checks {
		if facts[f.key] = c.facts[f.key]; !facts[f.key].known {
			unknown = append(unknown, f)
		}
	}
	c.facts = facts
	slices.SortStableFunc(unknown, func(a, b fileCheck) int { // Low levels are merged soonest, and large files matter most.
		return cmp.Or(cmp.Compare(facts[a.key].failures, facts[b.key].failures), cmp.Compare(a.Level, b.Level), cmp.Compare(b.Series, a.Series))
	})
	for _, f := range unknown[:min(limit, len(unknown))] {
		value, err := load(f.File)
		if ctx.Err() != nil {
			break
		}
		if err != nil && !errors.Is(err, series.ErrCorrupt) {
			if facts[f.key].failures == 0 { // Each file is reported once.
				failed = err
			}
			facts[f.key] = fileFact[T]{failures: facts[f.key].failures + 1}
			break
		}
		if facts[f.key] = (fileFact[T]{known: true}); err == nil {
			facts[f.key] = fileFact[T]{known: true, value: value}
		}
	}
	c.published.Store(&facts)
	results := map[string]T{}
	for _, f := range checks {
		if fact := facts[f.key]; fact.known {
			results[f.ID] = fact.value
		}
	}
	return results, failed
}

func hasIndex(f *manifest.File) bool { return f.Kind == manifest.Samples || f.Kind.Resolution() > 0 }

// openIndex opens the series index of a file of samples or aggregates.
func openIndex(ctx context.Context, b bucket.Bucket, f *manifest.File) (index *read.OpenFile, closeIndex func(), err error) {
	o, err := bucket.OpenSized(ctx, b, f.Name, f.Size)
	if err != nil {
		return nil, nil, err
	}
	closeIndex = func() { _ = o.Close() } // It was only read.
	opened, err := read.OpenObject(o, f)
	if err != nil {
		closeIndex()
		return nil, nil, err
	}
	return opened, closeIndex, nil
}
