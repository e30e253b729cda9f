package compactor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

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
func (c *Compactor) scrubOverdueSeconds() float64 {
	p := c.scrubber.progress.Load()
	if p == nil {
		return 0
	}
	return p.overdue(c.opts.Scrub.Interval, c.now()).Seconds()
}

func (c *Compactor) loadScrubProgress(ctx context.Context) (scrubProgress, error) {
	text, err := c.opts.Catalog.BucketProperty(ctx, scrubProperty)
	if err != nil {
		return scrubProgress{}, err
	}
	var p scrubProgress
	if json.Unmarshal([]byte(text), &p) != nil {
		p = scrubProgress{} // Starting over is always safe.
	}
	c.showScrubProgress(p)
	return p, nil
}

func (c *Compactor) saveScrubProgress(ctx context.Context, p scrubProgress) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	if _, err := c.opts.Catalog.UpdateBucketProperty(ctx, scrubProperty, func(string) string { return string(text) }); err != nil {
		return err
	}
	c.showScrubProgress(p)
	return nil
}

func (c *Compactor) showScrubProgress(p scrubProgress) {
	c.scrubber.progress.Store(&p)
	c.scrubber.metrics.skipped.Set(float64(p.Skipped))
	if p.Completed.After(c.journal.LastSuccess(stepScrub)) {
		c.journal.Done(stepScrub, p.Completed)
	}
}

// scrubLoop runs a pass whenever one is due and this node leads, until ctx ends.
func (c *Compactor) scrubLoop(ctx context.Context) {
	walk, tries := newWalk(c.opts.Scrub.BytesPerSecond), c.retry("scrub")
	for ctx.Err() == nil {
		var pause time.Duration
		err := guarded("scrub", func() (err error) {
			pause, err = c.scrubIfDue(ctx, walk)
			return err
		})
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.scrubber.CountError()
			pause = tries.Failed(err)
		default:
			tries.Succeeded()
		}
		wait(ctx, pause, nil)
	}
}

// scrubIfDue begins or continues a pass if that is this node's task now, and returns how long to wait before the next call.
func (c *Compactor) scrubIfDue(ctx context.Context, walk *Walk) (pause time.Duration, err error) {
	pause = c.tuned().Interval
	p, err := c.loadScrubProgress(ctx)
	if err != nil || !c.leads() {
		return pause, err
	}
	if err := c.opts.Catalog.Refresh(ctx); err != nil {
		return pause, err
	}
	if !walk.rechecked {
		if err := c.recheckQuarantined(c.leased(ctx), walk); err != nil {
			return pause, err
		}
		walk.rechecked = true
	}
	now := c.now()
	until := p.due(c.opts.Scrub.Interval, now).Sub(now)
	switch {
	case p.Running:
		return pause, c.scrubPass(ctx, walk, p)
	case until <= 0:
		return pause, c.scrubPass(ctx, walk, scrubProgress{Began: now, Running: true, Completed: p.Completed})
	case p.Skipped > 0 && !now.Before(p.RetryAt):
		return pause, c.retrySkipped(ctx, walk, p)
	}
	return max(pause, min(until, scrubPollInterval)), nil
}

// retrySkipped continues a pass that has ended from its first skipped file, if that file is readable again. A lasting fault
// therefore costs one attempt per scrubRetryDelay.
func (c *Compactor) retrySkipped(ctx context.Context, walk *Walk, p scrubProgress) error {
	walk.after, walk.skipped = p.RetryAfter, 0
	leased := c.leased(ctx)
	_, err := c.scrubber.One(leased, walk)
	if transient(leased, err) {
		return err
	}
	if err != nil {
		c.scrubFailed(err)
	}
	if walk.skipped > 0 {
		return c.saveScrubProgress(ctx, p.ended(c.now()))
	}
	return c.scrubPass(ctx, walk, scrubProgress{Began: p.Began, Running: true, After: walk.after, Completed: p.Completed})
}

func (c *Compactor) scrubFailed(err error) {
	c.scrubber.CountError()
	c.opts.log().Error("failed to scrub a file", "err", err)
}

// recheckQuarantined releases the files that were restored while the node was stopped. A pass may not reach them for weeks.
func (c *Compactor) recheckQuarantined(ctx context.Context, walk *Walk) error {
	quarantined, err := c.scrubber.Quarantined(ctx)
	if err != nil || len(quarantined) == 0 {
		return err
	}
	for f := range c.opts.Catalog.Snapshot().All() {
		if !quarantined[f.ID] {
			continue
		}
		verdict, err := walk.Read(ctx, c.scrubber.bucket, f)
		err = ofObjectAlone(ctx, c.scrubber.bucket, err)
		if err == nil {
			err = c.scrubber.Pass(ctx, f, verdict)
		}
		if transient(ctx, err) { // After any other error the file stays in quarantine.
			return err
		}
	}
	return nil
}

// scrubPass reads the files after the position of p, until the pass is complete or this node no longer leads.
func (c *Compactor) scrubPass(ctx context.Context, walk *Walk, p scrubProgress) error {
	walk.after, walk.skipped = p.After, p.Skipped
	c.scrubber.metrics.scrubBegan(c.opts.Catalog.Snapshot(), p.After)
	var saved time.Time
	for c.leads() {
		if time.Since(saved) >= scrubSaveInterval {
			if err := c.saveScrubProgress(ctx, p); err != nil {
				return err
			}
			saved = time.Now()
		}
		leased := c.leased(ctx)
		more, err := c.scrubber.One(leased, walk)
		switch {
		case transient(leased, err):
			return errors.Join(err, c.saveScrubProgress(ctx, p))
		case err != nil:
			c.scrubFailed(err)
		case !more:
			return c.saveScrubProgress(ctx, p.ended(c.now()))
		}
		if p.Skipped == 0 && walk.skipped > 0 {
			p.RetryAfter = p.After
		}
		p.After, p.Skipped = walk.after, walk.skipped
	}
	return c.saveScrubProgress(ctx, p)
}

// Scrub reads every live file once, at the rate of the options, apart from the scheduled passes. Damage is put in
// quarantine; what was not known is returned as an error that names the files.
func (c *Compactor) Scrub(ctx context.Context) error {
	if err := c.opts.Catalog.Refresh(ctx); err != nil {
		return fmt.Errorf("scrub: %w", err)
	}
	walk := newWalk(c.opts.Scrub.BytesPerSecond)
	c.scrubber.metrics.scrubBegan(c.opts.Catalog.Snapshot(), "")
	var errs []error
	for {
		more, err := c.scrubber.One(ctx, walk)
		if err != nil {
			errs = append(errs, err)
		}
		if !more && walk.skipped == 0 {
			c.journal.Done(stepScrub, c.now())
		}
		if !more || transient(ctx, err) {
			return errors.Join(errs...)
		}
	}
}
