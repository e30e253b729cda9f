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

// measureWrites fills in o.Load.Start and returns a result for each target it
// came to.
func measureWrites(ctx context.Context, o *writeOptions) ([]writeResult, error) {
	o.Load = o.Load.Aligned(time.Now())
	if err := o.Validate(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	k, err := workload.NewFeeds(ctx, o.Load, o.Shape)
	if err != nil {
		return nil, err
	}
	runs := make([]*writeRun, len(o.Targets))
	for i, t := range o.Targets {
		feeds, err := k.Open()
		if err != nil {
			return nil, err
		}
		runs[i] = newWriteRun(t, o.Shape, o.Load.Step, feeds)
	}
	return takeTurns(ctx, *o, runs)
}

// takeTurns loads the targets and lets them settle. In one slice each target
// settles before the next begins, so that no two are ever busy at once. finish reports the errors of load.
func takeTurns(ctx context.Context, o writeOptions, runs []*writeRun) ([]writeResult, error) {
	if o.Slices > 1 {
		for i := range o.Slices {
			for _, r := range runs {
				_ = r.load(ctx, i*o.Load.Steps()/o.Slices, (i+1)*o.Load.Steps()/o.Slices)
			}
		}
	}
	var results []writeResult
	var errs []error
	for _, r := range runs {
		if o.Slices == 1 {
			_ = r.load(ctx, 0, o.Load.Steps())
		}
		result, err := r.finish(ctx, o.Settle)
		results = append(results, result)
		if err != nil {
			errs = append(errs, fmt.Errorf("write to %s: %w", r.target.Name, err))
		}
	}
	return results, errors.Join(errs...)
}

// writeRun is the state of one target.
type writeRun struct {
	target  workload.Target
	lead    int // Steps a connection may be ahead.
	client  *http.Client
	feeds   []workload.Feed
	senders []*workload.Sender
	steps   atomic.Int64 // That connections have sent, together.

	err    error         // The first; nothing is sent after it.
	own    workload.Cost // Of this process, during the load.
	server workload.Cost // Of the server, during the load.
	cpu0   time.Duration // Of the server, before the load.
	anon   int64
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
	if r.own.Wall == 0 && r.target.PID != 0 && r.err == nil {
		r.cpu0, r.err = workload.CPUTime(r.target.PID)
	}
	return r.watched(func() error {
		return r.server.Measure(workload.CPUTime, r.target.PID, func() error {
			return r.own.Measure(optionalCPUTime, os.Getpid(), func() error { return r.sendAll(ctx, from, to) })
		})
	})
}

// optionalCPUTime is 0 on systems where CPU time cannot be read.
func optionalCPUTime(pid int) (time.Duration, error) {
	cpu, _ := workload.CPUTime(pid)
	return cpu, nil
}

// watched runs f while the server's memory is watched, unless the run has failed.
func (r *writeRun) watched(f func() error) error {
	if r.err == nil {
		var m workload.Memory
		m, r.err = workload.WatchMemory(r.target.PID, 200*time.Millisecond, f)
		r.anon = max(r.anon, m.Anon)
	}
	return r.err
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

// finish lets the server flush and settle, and measures.
func (r *writeRun) finish(ctx context.Context, settle time.Duration) (writeResult, error) {
	defer r.client.CloseIdleConnections()
	err := r.watched(func() error { return r.settle(ctx, settle) })
	result := r.result()
	if err == nil {
		r.err = errors.Join(r.measureProcess(&result), r.measureDisk(ctx, &result))
	}
	if r.err != nil {
		result.Error = r.err.Error()
	}
	return result, r.err
}

func (r *writeRun) settle(ctx context.Context, d time.Duration) error {
	if r.target.After != "" {
		if err := workload.Post(ctx, r.client, r.target.After); err != nil {
			return err
		}
	}
	return work.Sleep(ctx, d)
}

func (r *writeRun) result() writeResult {
	w := writeResult{Target: r.target.Name, Seconds: r.own.Wall.Seconds(), Statuses: map[string]int{}, AnonBytes: r.anon}
	var latencies []time.Duration
	for _, s := range r.senders {
		w.Samples += s.Samples
		latencies = append(latencies, s.Latencies...)
		for status, n := range s.Statuses {
			w.Statuses[status] += n
		}
	}
	w.Ack = workload.Summarise(latencies)
	if w.Samples > 0 {
		w.SamplesPerSecond = float64(w.Samples) / w.Seconds
		w.ClientCPU = micros(r.own.CPU, w.Samples)
	}
	return w
}

func (r *writeRun) measureProcess(w *writeResult) error {
	if r.target.PID == 0 {
		return nil
	}
	cpu, err := workload.CPUTime(r.target.PID)
	if err != nil {
		return err
	}
	m, err := workload.ReadMemory(r.target.PID)
	if err != nil {
		return err
	}
	w.LoadCPU = micros(r.server.CPU, w.Samples)
	w.TotalCPU = micros(cpu-r.cpu0, w.Samples)
	w.PeakBytes = m.Peak
	return nil
}

func (r *writeRun) measureDisk(ctx context.Context, w *writeResult) (err error) {
	if r.target.DiskAfter != "" {
		if err := workload.Post(ctx, r.client, r.target.DiskAfter); err != nil {
			return err
		}
	}
	if r.target.Dir == "" {
		return nil
	}
	w.DiskBytes, w.DiskEntries, err = workload.DiskUse(r.target.Dir)
	w.BytesPerSample = float64(w.DiskBytes) / float64(w.Samples)
	return err
}

func micros(d time.Duration, samples int64) float64 {
	return float64(d.Nanoseconds()) / 1000 / float64(max(samples, 1))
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

// defaultWriteOptions have no target.
func defaultWriteOptions() writeOptions {
	return writeOptions{
		Load: workload.DefaultLoad(), Shape: workload.DefaultShape(), Slices: 1, Settle: 30 * time.Second, Timeout: 30 * time.Minute,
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
	return errors.Join(o.Load.Validate(), o.Shape.Validate())
}

// writeResult is what one target did. Fields that need a process id or a
// directory are 0 without.
type writeResult struct {
	Target           string  `json:"target"`
	Samples          int64   `json:"samples"` // Acknowledged.
	Seconds          float64 `json:"seconds"` // Of load, without settling.
	SamplesPerSecond float64 `json:"samples_per_second"`
	// CPU of the server a sample: while the load ran, and all in, with flush and
	// settle time. ClientCPU is our own.
	LoadCPU   float64 `json:"cpu_us_per_sample_load"`
	TotalCPU  float64 `json:"cpu_us_per_sample"`
	ClientCPU float64 `json:"client_cpu_us_per_sample"`
	// PeakBytes is VmHWM, AnonBytes the greatest RssAnon seen.
	PeakBytes      int64            `json:"peak_bytes"`
	AnonBytes      int64            `json:"peak_anon_bytes"`
	Ack            workload.Latency `json:"ack"`
	Statuses       map[string]int   `json:"statuses"`
	DiskBytes      int64            `json:"disk_bytes"`
	DiskEntries    map[string]int64 `json:"disk_entries,omitempty"`
	BytesPerSample float64          `json:"bytes_per_sample"`
	Error          string           `json:"error,omitempty"`
}
