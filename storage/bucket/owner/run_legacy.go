package owner

import (
	"context"
	"errors"
	"time"

	"herringbone/internal/work"
)

const (
	// pollInterval is the interval between checks for changes.
	pollInterval = time.Second
	// finalCopyTimeout limits the copy that is written at shutdown.
	finalCopyTimeout = 5 * time.Second
)

// Run copies the catalog to the bucket until ctx ends or the catalog has a log: every few minutes, and soon after each change
// that a rebuild could not recover from the files. changes returns a number that grows with each such
// change. leads reports whether this node writes the copies for all nodes that share the catalog.
//
// It returns an error only if the bucket turns out not to be the catalog's, or if the catalog was stale from the start.
func (o *Owner) Run(ctx context.Context, changes func() int64, leads func() bool) error {
	tries := work.Retry{What: "copying the catalog to the bucket", First: time.Second, Most: time.Minute, Log: o.Log}
	saved := int64(-1)            // The value of changes at the last copy.
	var soonest, latest time.Time // For the next copy.
	for {
		err := o.Check(ctx)
		if err == nil && o.Catalog.Logged() {
			return nil
		}
		if err == nil && leads() {
			if began, count := time.Now(), changes(); began.After(latest) || count != saved && began.After(soonest) {
				if err = o.Save(ctx); err == nil {
					saved = count
					soonest, latest = began.Add(10*time.Since(began)), began.Add(copyInterval)
					tries.Succeeded()
				}
			}
		}
		if IsOwnershipError(err) || saved < 0 && errors.Is(err, ErrNewerCopy) {
			return err
		}
		pause := pollInterval
		if err != nil && ctx.Err() == nil {
			pause = tries.Failed(err)
		}
		if work.Sleep(ctx, pause) != nil {
			if o.Catalog.Logged() || !leads() || changes() == saved {
				return nil
			}
			bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCopyTimeout)
			defer cancel()
			if err := o.Save(bounded); err != nil {
				o.Log.Warn("failed to copy the catalog to the bucket; a rebuilt catalog would lack the latest deletes and changes to tenants and tokens", "err", err)
			}
			return nil
		}
	}
}
