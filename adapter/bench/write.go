package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/adapter/bench/workload"
	"herringbone/adapter/terminal"
	"herringbone/storage/series"
)

// write runs the load against every target and prints a table to out. A target
// that refuses samples or gives up is reported in its row, the others go on, and
// the error says so. Errors wrap series.ErrInvalid for wrong options and for
// requests that a server refused.
func write(ctx context.Context, o writeOptions, out io.Writer) error {
	results, err := measureWrites(ctx, &o, out)
	if len(results) == 0 {
		return err
	}
	printWrites(out, o, results)
	return errors.Join(err, workload.WriteJSON(o.JSON, results))
}

// measureWrites fills in o.Load.Start and returns a result for each target it
// came to.
func measureWrites(ctx context.Context, o *writeOptions, out io.Writer) ([]writeResult, error) {
	o.Load = o.Load.Aligned(time.Now())
	if err := o.Validate(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	o.Load.Print(out)
	k, err := workload.NewFeeds(ctx, o.Load, o.Shape)
	if err != nil {
		return nil, err
	}
	runs := make([]*writeRun, len(o.Targets))
	for i, t := range o.Targets {
		if runs[i], err = newWriteRun(*o, t, k); err != nil {
			return nil, err
		}
	}
	return takeTurns(ctx, *o, runs, out)
}

// takeTurns loads the targets and lets them settle. In one slice each target
// settles before the next begins, so that no two are ever busy at once.
func takeTurns(ctx context.Context, o writeOptions, runs []*writeRun, out io.Writer) ([]writeResult, error) {
	if o.Slices > 1 {
		for i := range o.Slices {
			for _, r := range runs {
				r.load(ctx, i*o.Load.Steps()/o.Slices, (i+1)*o.Load.Steps()/o.Slices)
			}
		}
	}
	var results []writeResult
	var errs []error
	for _, r := range runs {
		fmt.Fprintf(out, "write %s\n", r.target.Name)
		if o.Slices == 1 {
			r.load(ctx, 0, o.Load.Steps())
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
	shape   workload.Shape
	lead    int // Steps a connection may be ahead.
	client  *http.Client
	feeds   []workload.Feed
	senders []*workload.Sender
	steps   atomic.Int64 // That connections have sent, together.

	begun   bool
	err     error // The first; nothing is sent after it.
	elapsed time.Duration
	cpu0    time.Duration // Of the server, before the load.
	cpu1    time.Duration // … after the load.
	own     time.Duration // Our own CPU time in the load.
	anon    int64
}

func newWriteRun(o writeOptions, t workload.Target, k *workload.Feeds) (*writeRun, error) {
	feeds, err := k.Open()
	if err != nil {
		return nil, err
	}
	r := &writeRun{
		target: t, shape: o.Shape, feeds: feeds,
		lead:   max(1, int(o.Shape.MaxSkew/o.Load.Step)),
		client: workload.NewClient(o.Shape.Connections, 5*time.Minute),
	}
	for range feeds {
		r.senders = append(r.senders, workload.NewSender(r.client, t.URL, o.Shape))
	}
	return r, nil
}

// load sends what begins in steps from up to, not including, to.
func (r *writeRun) load(ctx context.Context, from, to int) {
	if r.err != nil {
		return
	}
	r.err = r.begin()
	if r.err == nil {
		r.err = r.watched(ctx, func(ctx context.Context) error { return r.sendAll(ctx, from, to) })
	}
}

// begin reads the clocks before the first request.
func (r *writeRun) begin() (err error) {
	if r.begun || r.target.PID == 0 {
		return nil
	}
	r.begun = true
	r.cpu0, err = workload.CPUTime(r.target.PID)
	return err
}

// watched runs f while the server's memory is watched.
func (r *writeRun) watched(ctx context.Context, f func(context.Context) error) error {
	if r.target.PID == 0 {
		return f(ctx)
	}
	watchCtx, stop := context.WithCancel(ctx)
	seen := make(chan int64)
	go func() { seen <- workload.Watch(watchCtx, r.target.PID) }()
	err := f(ctx)
	stop()
	r.anon = max(r.anon, <-seen)
	return err
}

func (r *writeRun) sendAll(ctx context.Context, from, to int) (err error) {
	own, ownErr := workload.CPUTime(os.Getpid())
	p := workload.NewPace(len(r.feeds), r.lead, from)
	begin := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	r.steps.Store(0)
	defer terminal.Show(os.Stderr, "write "+r.target.Name, func() (int64, int64) { return r.steps.Load(), int64((to - from) * len(r.feeds)) })()
	for i := range r.feeds {
		g.Go(func() error {
			defer p.Done(i)
			return r.sendOne(ctx, p, i, from, to)
		})
	}
	err = g.Wait()
	r.elapsed += time.Since(begin)
	if now, nowErr := workload.CPUTime(os.Getpid()); ownErr == nil && nowErr == nil {
		r.own += now - own
	}
	if r.target.PID != 0 {
		var cpuErr error
		r.cpu1, cpuErr = workload.CPUTime(r.target.PID)
		err = errors.Join(err, cpuErr)
	}
	return err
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
	if r.err == nil {
		r.err = r.watched(ctx, func(ctx context.Context) error { return r.settle(ctx, settle) })
	}
	result := r.result()
	if r.err == nil {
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
	return workload.Pause(ctx, d)
}

func (r *writeRun) result() writeResult {
	w := writeResult{Target: r.target.Name, Seconds: r.elapsed.Seconds(), Statuses: map[string]int{}, AnonBytes: r.anon}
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
		w.ClientCPU = micros(r.own, w.Samples)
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
	w.LoadCPU = micros(r.cpu1-r.cpu0, w.Samples)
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
	Settle      time.Duration
	Timeout     time.Duration // For the whole run.
	AllowRemote bool
	JSON        string // File for the results; empty is none.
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
	case o.Slices < 1 || o.Slices > 10_000:
		return series.Errorf(series.ErrInvalid, "--interleave is %d, but must be between 1 and 10000", o.Slices)
	case o.Settle < 0 || o.Settle > time.Hour:
		return series.Errorf(series.ErrInvalid, "--settle is %v, but must be between 0s and 1h", o.Settle)
	case o.Timeout <= 0:
		return series.Errorf(series.ErrInvalid, "timeout %v must be positive", o.Timeout)
	}
	return errors.Join(o.Load.Validate(), o.Shape.Validate(), workload.Validate(o.Targets, o.AllowRemote))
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

// arriving writes samples at a steady rate while dashboards are looked at: those that follow
// the load, with the same time between two of a series, but faster than in life.
type arriving struct {
	load  workload.Load
	shape workload.Shape
	rate  int // Samples a second.
	feeds []workload.Feed
	steps []atomic.Int64 // By connection: all before it are acknowledged.
}

// arrivingConnections share the rate.
const arrivingConnections = 4

// newArriving is for samples that arrive for a time. They must not be of the future, which
// servers refuse. Errors wrap series.ErrInvalid.
func newArriving(l workload.Load, rate int, during time.Duration) (*arriving, error) {
	steps := math.Ceil(during.Seconds()*float64(rate)/float64(l.Series)) + 1
	follows := l
	follows.Start, follows.Duration = l.End(), time.Duration(steps)*l.Step
	if ahead := time.Until(follows.End()); ahead > 0 {
		return nil, series.Errorf(series.ErrInvalid, "live samples would be %v in the future: use an earlier --start", ahead.Round(time.Second))
	}
	a := &arriving{load: follows, shape: workload.DefaultShape(), rate: rate, steps: make([]atomic.Int64, arrivingConnections)}
	a.shape.Connections, a.shape.Pregenerate = arrivingConnections, false
	feeds, err := workload.NewFeeds(context.Background(), follows, a.shape)
	if err != nil {
		return nil, err
	}
	a.feeds, err = feeds.Open()
	return a, err
}

// newest is a time before which all samples were acknowledged.
func (a *arriving) newest() time.Time {
	least := int64(math.MaxInt64)
	for i := range a.steps {
		least = min(least, a.steps[i].Load())
	}
	return a.load.Start.Add(time.Duration(least) * a.load.Step)
}

// write sends until ctx ends, and returns how long it took from when each request was due
// until it was acknowledged.
func (a *arriving) write(ctx context.Context, t workload.Target) (workload.Latency, error) {
	client := workload.NewClient(arrivingConnections, time.Minute)
	defer client.CloseIdleConnections()
	var mu sync.Mutex
	var times []time.Duration
	var errs []error
	var all sync.WaitGroup
	for i := range arrivingConnections {
		all.Go(func() {
			own, err := a.connection(ctx, i, workload.NewSender(client, t.URL+"/api/v1/write", a.shape))
			mu.Lock()
			defer mu.Unlock()
			times, errs = append(times, own...), append(errs, err)
		})
	}
	all.Wait()
	return workload.Summarise(times), errors.Join(errs...)
}

// connection sends its share of the series by the clock.
func (a *arriving) connection(ctx context.Context, i int, s *workload.Sender) (times []time.Duration, err error) {
	due := time.Now()
	for {
		request, more := a.feeds[i].Next(a.load.Steps())
		if !more || workload.Pause(ctx, time.Until(due)) != nil {
			return times, nil
		}
		a.steps[i].Store(int64(request.Step))
		if err := s.Send(context.WithoutCancel(ctx), request); err != nil {
			return times, fmt.Errorf("write: %w", err)
		}
		times = append(times, time.Since(due))
		due = due.Add(time.Duration(request.Samples) * arrivingConnections * time.Second / time.Duration(a.rate))
	}
}
