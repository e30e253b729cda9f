package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/adapter/terminal"
	"herringbone/bench/workload"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// writeLoad sends o.Load to all targets. It fills in o.Load.Start.
func writeLoad(ctx context.Context, o *writeOptions) error {
	o.Load = o.Load.Aligned(time.Now())
	if err := o.Validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	runs := make([]*writeRun, len(o.Targets))
	for i, t := range o.Targets {
		runs[i] = newWriteRun(t, o.Shape, o.Load.Step, o.Load.Feeds(o.Shape))
	}
	return takeTurns(ctx, *o, runs)
}

// takeTurns loads the targets and lets them settle. In one slice each target
// settles before the next begins, so that no two are ever busy at once. finish reports the errors of load.
func takeTurns(ctx context.Context, o writeOptions, runs []*writeRun) error {
	if o.Slices > 1 {
		for i := range o.Slices {
			for _, r := range runs {
				_ = r.load(ctx, i*o.Load.Steps()/o.Slices, (i+1)*o.Load.Steps()/o.Slices)
			}
		}
	}
	var errs []error
	for _, r := range runs {
		if o.Slices == 1 {
			_ = r.load(ctx, 0, o.Load.Steps())
		}
		if err := r.finish(ctx, o.Settle); err != nil {
			errs = append(errs, fmt.Errorf("write to %s: %w", r.target.Name, err))
		}
	}
	return errors.Join(errs...)
}

// writeRun is the state of one target.
type writeRun struct {
	target  workload.Target
	lead    int // Steps a connection may be ahead.
	client  *http.Client
	feeds   []workload.Feed
	senders []*workload.Sender
	steps   atomic.Int64 // That connections have sent, together.

	err  error         // The first; nothing is sent after it.
	own  workload.Cost // Of this process, during the load.
	anon int64
}

// newWriteRun sends feeds whose steps are step apart.
func newWriteRun(t workload.Target, shape workload.Shape, step time.Duration, feeds []workload.Feed) *writeRun {
	r := &writeRun{target: t, feeds: feeds, lead: max(1, int(shape.MaxSkew/step)), client: workload.NewClient(len(feeds), 5*time.Minute)}
	for range feeds {
		r.senders = append(r.senders, workload.NewSender(r.client, t.URL, shape))
	}
	return r
}

// load sends what begins in steps from up to, not including, to. It returns the first error of the run.
func (r *writeRun) load(ctx context.Context, from, to int) error {
	if r.err != nil {
		return r.err
	}
	var m workload.Memory
	m, r.err = workload.WatchMemory(r.target.PID, 200*time.Millisecond, func() error {
		return r.own.Measure(optionalCPUTime, os.Getpid(), func() error { return r.sendAll(ctx, from, to) })
	})
	r.anon = max(r.anon, m.Anon)
	return r.err
}

// optionalCPUTime is 0 on systems where CPU time cannot be read.
func optionalCPUTime(pid int) (time.Duration, error) {
	cpu, _ := workload.CPUTime(pid)
	return cpu, nil
}

func (r *writeRun) sendAll(ctx context.Context, from, to int) error {
	p := workload.NewPace(len(r.feeds), r.lead, from)
	g, ctx := errgroup.WithContext(ctx)
	r.steps.Store(0)
	if to-from > 1 { // Progress is counted in whole steps.
		defer terminal.Show(os.Stderr, "write "+r.target.Name, func() (int64, int64) { return r.steps.Load(), int64((to - from) * len(r.feeds)) })()
	}
	for i := range r.feeds {
		g.Go(func() error {
			defer p.Done(i)
			return r.sendOne(ctx, p, i, from, to)
		})
	}
	return g.Wait()
}

func (r *writeRun) sendOne(ctx context.Context, p *workload.Pace, connection, from, to int) error {
	for sent := from; ; {
		b, ok := r.feeds[connection].Next(to)
		if !ok {
			return nil
		}
		if err := p.Wait(ctx, connection, b.Step); err != nil {
			return err
		}
		if err := r.senders[connection].Send(ctx, b); err != nil {
			return err
		}
		r.steps.Add(int64(b.Step - sent))
		sent = b.Step
	}
}

// finish lets the server flush and settle, unless the run has failed.
func (r *writeRun) finish(ctx context.Context, settle time.Duration) error {
	defer r.client.CloseIdleConnections()
	if r.err != nil {
		return r.err
	}
	if r.target.After != "" {
		if err := workload.Post(ctx, r.client, r.target.After); err != nil {
			return err
		}
	}
	return work.Sleep(ctx, settle)
}

// slowest returns the longest time that an acknowledged request took.
func (r *writeRun) slowest() (d time.Duration) {
	for _, s := range r.senders {
		d = max(d, s.Slowest)
	}
	return d
}

// writeOptions say what to write where.
type writeOptions struct {
	Load    workload.Load
	Shape   workload.Shape
	Targets []workload.Target // URLs of remote-write endpoints.
	// Slices is in how many pieces the load is cut. With 1, targets are loaded one
	// after the other; with more, they take turns, which evens out a noisy machine.
	Slices int
	// Settle is how long a server may flush and compact after the load; what it
	// does in that time counts as its cost.
	Settle  time.Duration
	Timeout time.Duration // For the whole run.
}

// defaultWriteOptions have no load and no target.
func defaultWriteOptions() writeOptions {
	return writeOptions{
		Shape: workload.DefaultShape(), Slices: 1, Settle: 30 * time.Second, Timeout: 30 * time.Minute,
	}
}

// Validate checks the bounds. Errors wrap series.ErrInvalid.
func (o writeOptions) Validate() error {
	switch {
	case o.Settle < 0 || o.Settle > time.Hour:
		return series.Errorf(series.ErrInvalid, "--settle is %v, but must be between 0s and 1h", o.Settle)
	case o.Timeout <= 0:
		return series.Errorf(series.ErrInvalid, "timeout %v must be positive", o.Timeout)
	}
	return o.Load.Validate()
}
