package bucket

import (
	"context"
	"errors"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"herringbone/storage/series"
)

// deletesAtOnce is half of an object store's default request limit, which leaves the rest for flushes and queries.
const deletesAtOnce = 16

// DeleteAll deletes a batch of objects concurrently, and reports which of them are gone. One object's error does not stop the
// others, unless the context has ended or the process is out of resources.
func DeleteAll(ctx context.Context, b Bucket, names []string) (deleted []bool, err error) {
	deleted = make([]bool, len(names))
	errs := make([]error, len(names))
	var stop atomic.Bool
	var g errgroup.Group
	g.SetLimit(deletesAtOnce)
	for i, name := range names {
		g.Go(func() error {
			if stop.Load() {
				return nil
			}
			errs[i] = b.Delete(ctx, name)
			if deleted[i] = errs[i] == nil; !deleted[i] && (series.Exhausted(errs[i]) || ctx.Err() != nil) {
				stop.Store(true)
			}
			return nil
		})
	}
	_ = g.Wait()
	return deleted, errors.Join(errs...)
}
