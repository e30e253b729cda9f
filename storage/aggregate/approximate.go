package aggregate

import (
	"context"
	"errors"
	"time"

	"herringbone/storage/series"
)

// ErrApproximate is wrapped by the warning of a query whose windows do not align with the downsampled data that it read.
var ErrApproximate = errors.New("approximate result")

// ErrSamplesDropped is wrapped by the error of a query that needs raw samples which have been dropped.
var ErrSamplesDropped = series.Errorf(series.ErrInvalid, "the raw samples were dropped")

type backfillKey struct{}

// WithBackfill marks the queries under ctx as those of a rule backfill, which evaluates the rule from one interval before its start.
// Their results are stored without a warning, so they must not estimate the detail within an aggregate.
func WithBackfill(ctx context.Context, interval time.Duration) context.Context {
	return context.WithValue(ctx, backfillKey{}, interval)
}

// BackfillOf returns the interval that was passed to WithBackfill, if any.
func BackfillOf(ctx context.Context) (interval time.Duration, ok bool) {
	interval, ok = ctx.Value(backfillKey{}).(time.Duration)
	return interval, ok
}
