package scrub

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"herringbone/storage/catalog"
)

// This file schedules the passes of the scrubber. Their progress is stored in the catalog, so that a pass continues after a
// restart and on the next leader. If two nodes lead for a moment, or the catalog goes back, some files are only read again.

const (
	// scrubProperty is the bucket property that holds scrubProgress as JSON.
	scrubProperty = catalog.ScrubProperties + "progress"
	// scrubSaveInterval keeps a pass over many small files from writing to the catalog for each.
	scrubSaveInterval = time.Second
	// scrubPollInterval is how often an idle leader reloads the progress, in case another node has taken over.
	scrubPollInterval = time.Hour
	// scrubRetryDelay is how long after its end a pass returns to the first file that it could not read.
	scrubRetryDelay = 24 * time.Hour
)

// scrubProgress is the state of the latest pass. The zero value says that there has been none.
type scrubProgress struct {
	Began time.Time `json:"began"`
	// Running is set until the pass is complete. It has read the files with IDs up to After.
	Running bool   `json:"running,omitempty"`
	After   string `json:"after,omitempty"`
	// Skipped counts the files that it could not read. The first of them follows the ID in RetryAfter.
	Skipped    int    `json:"skipped,omitempty"`
	RetryAfter string `json:"retry_after,omitempty"`
	// RetryAt is when a pass that has ended with skipped files tries that file again.
	RetryAt time.Time `json:"retry_at,omitzero"`
	// Completed is when a pass last ended without skipping any.
	Completed time.Time `json:"completed,omitzero"`
}

// due returns when the pass that is running began, or when the next one should begin.
func (p scrubProgress) due(interval time.Duration, now time.Time) time.Time {
	switch {
	case p.Began.IsZero(), p.Began.After(now): // A clock that was wrong must not postpone the scrub.
		return now
	case p.Running:
		return p.Began
	}
	return p.Began.Add(interval)
}

// overdue returns by how long a pass has missed its deadline, which is one interval after it was due.
func (p scrubProgress) overdue(interval time.Duration, now time.Time) time.Duration {
	return max(0, now.Sub(p.due(interval, now).Add(interval)))
}

// ended returns the state after the last file of the pass.
func (p scrubProgress) ended(now time.Time) scrubProgress {
	p.Running, p.After = false, ""
	if p.Skipped == 0 {
		p.Completed = now
	} else {
		p.RetryAt = now.Add(scrubRetryDelay)
	}
	return p
}

// scrubOverdueSeconds is the value of a metric.
func (x *Scrubber) scrubOverdueSeconds() float64 {
	p := x.progress.Load()
	if p == nil {
		return 0
	}
	return p.overdue(x.opts.Interval, x.opts.Now()).Seconds()
}

func (x *Scrubber) loadScrubProgress(ctx context.Context) (scrubProgress, error) {
	text, err := x.catalog.BucketProperty(ctx, scrubProperty)
	if err != nil {
		return scrubProgress{}, err
	}
	var p scrubProgress
	if json.Unmarshal([]byte(text), &p) != nil {
		p = scrubProgress{} // Starting over is always safe.
	}
	x.showScrubProgress(p)
	return p, nil
}

func (x *Scrubber) saveScrubProgress(ctx context.Context, p scrubProgress) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if _, err := x.catalog.UpdateBucketProperty(ctx, scrubProperty, func(string) string { return string(text) }); err != nil {
		return err
	}
	x.showScrubProgress(p)
	return nil
}

func (x *Scrubber) showScrubProgress(p scrubProgress) {
	x.progress.Store(&p)
	x.metrics.skipped.Set(float64(p.Skipped))
	if p.Completed.After(x.LastSuccess()) {
		x.setLastSuccess(p.Completed)
	}
}

// RunIfDue begins or continues a pass if that is this node's task now. If this node leads and nothing is due, idle is how long
// the next call can wait. Otherwise it is 0.
func (x *Scrubber) RunIfDue(ctx context.Context, walk *Walk) (idle time.Duration, err error) {
	p, err := x.loadScrubProgress(ctx)
	if err != nil || !x.opts.Leads() {
		return 0, err
	}
	if err := x.catalog.Refresh(ctx); err != nil {
		return 0, err
	}
	if !walk.rechecked {
		if err := x.recheckQuarantined(x.opts.Leased(ctx), walk); err != nil {
			return 0, err
		}
		walk.rechecked = true
	}
	now := x.opts.Now()
	until := p.due(x.opts.Interval, now).Sub(now)
	switch {
	case p.Running:
		return 0, x.scrubPass(ctx, walk, p)
	case until <= 0:
		return 0, x.scrubPass(ctx, walk, scrubProgress{Began: now, Running: true, Completed: p.Completed})
	case p.Skipped > 0 && !now.Before(p.RetryAt):
		return 0, x.retrySkipped(ctx, walk, p)
	}
	return min(until, scrubPollInterval), nil
}

// retrySkipped continues a pass that has ended from its first skipped file, if that file is readable again. A lasting fault
// therefore costs one attempt per scrubRetryDelay.
func (x *Scrubber) retrySkipped(ctx context.Context, walk *Walk, p scrubProgress) error {
	walk.after, walk.skipped = p.RetryAfter, 0
	leased := x.opts.Leased(ctx)
	_, err := x.One(leased, walk)
	if transient(leased, err) {
		return err
	}
	if err != nil {
		x.scrubFailed(err)
	}
	if walk.skipped > 0 {
		return x.saveScrubProgress(ctx, p.ended(x.opts.Now()))
	}
	return x.scrubPass(ctx, walk, scrubProgress{Began: p.Began, Running: true, After: walk.after, Completed: p.Completed})
}

func (x *Scrubber) scrubFailed(err error) {
	x.CountError()
	x.opts.Log.Error("failed to scrub a file", "err", err)
}

// recheckQuarantined releases the files that were restored while the node was stopped. A pass may not reach them for weeks.
func (x *Scrubber) recheckQuarantined(ctx context.Context, walk *Walk) error {
	quarantined, err := x.Quarantined(ctx)
	if err != nil || len(quarantined) == 0 {
		return err
	}
	for f := range x.catalog.Snapshot().All() {
		if !quarantined[f.ID] {
			continue
		}
		verdict, err := walk.Read(ctx, x.bucket, f)
		err = ofObjectAlone(ctx, x.bucket, err)
		if err == nil {
			err = x.Pass(ctx, f, verdict)
		}
		if transient(ctx, err) { // After any other error the file stays in quarantine.
			return err
		}
	}
	return nil
}

// scrubPass reads the files after the position of p, until the pass is complete or this node no longer leads.
func (x *Scrubber) scrubPass(ctx context.Context, walk *Walk, p scrubProgress) error {
	walk.after, walk.skipped = p.After, p.Skipped
	if walk.limit != nil {
		walk.limit.SetLimit(rate.Limit(x.opts.rateFor(x.catalog.Snapshot().All())))
	}
	x.metrics.scrubBegan(x.catalog.Snapshot(), p.After)
	var saved time.Time
	for x.opts.Leads() {
		if time.Since(saved) >= scrubSaveInterval {
			if err := x.saveScrubProgress(ctx, p); err != nil {
				return err
			}
			saved = time.Now()
		}
		leased := x.opts.Leased(ctx)
		more, err := x.One(leased, walk)
		switch {
		case transient(leased, err):
			return errors.Join(err, x.saveScrubProgress(ctx, p))
		case err != nil:
			x.scrubFailed(err)
		case !more:
			return x.saveScrubProgress(ctx, p.ended(x.opts.Now()))
		}
		if p.Skipped == 0 && walk.skipped > 0 {
			p.RetryAfter = p.After
		}
		p.After, p.Skipped = walk.after, walk.skipped
	}
	return x.saveScrubProgress(ctx, p)
}

// Scrub reads every live file once, at the rate of the options, apart from the scheduled passes. Damage is put in
// quarantine; what was not known is returned as an error that names the files.
func (x *Scrubber) Scrub(ctx context.Context) error {
	if err := x.catalog.Refresh(ctx); err != nil {
		return fmt.Errorf("scrub: %w", err)
	}
	walk := NewWalk(x.opts.rateFor(x.catalog.Snapshot().All()))
	x.metrics.scrubBegan(x.catalog.Snapshot(), "")
	var errs []error
	for {
		more, err := x.One(ctx, walk)
		if err != nil {
			errs = append(errs, err)
		}
		if !more && walk.skipped == 0 {
			x.setLastSuccess(x.opts.Now())
		}
		if !more || transient(ctx, err) {
			return errors.Join(errs...)
		}
	}
}
