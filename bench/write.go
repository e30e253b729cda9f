package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/adapter/terminal"
	"herringbone/bench/workload"
	"herringbone/internal/work"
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
		feeds, err := k.Open()
		if err != nil {
			return nil, err
		}
		runs[i] = newWriteRun(t, o.Shape, o.Load.Step, feeds)
	}
	return takeTurns(ctx, *o, runs, out)
}

// takeTurns loads the targets and lets them settle. In one slice each target
// settles before the next begins, so that no two are ever busy at once. finish reports the errors of load.
func takeTurns(ctx context.Context, o writeOptions, runs []*writeRun, out io.Writer) ([]writeResult, error) {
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
		fmt.Fprintf(out, "write %s\n", r.target.Name)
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

func printWrites(out io.Writer, o writeOptions, results []writeResult) {
	s := o.Shape
	fmt.Fprintf(out, "\nwrite: remote-write %s, %d connections, %d samples a request, prepared before: %t, slices: %d\n",
		s.Protocol, s.Connections, s.SamplesPerRequest, s.Pregenerate, o.Slices)
	t := newTable(out, "target\tsamples/s\tCPU µs/sample\tof it under load\tclient CPU\tpeak MB\tanon MB\tack p50 ms\tp90\tp99\tmax\tdisk MB\tbytes/sample\t answers\t")
	for _, r := range results {
		fmt.Fprintf(t, "%s\t%.0f\t%s\t%s\t%.2f\t%s\t%s\t%.1f\t%.1f\t%.1f\t%.1f\t%s\t%s\t%s\t\n", r.Target, r.SamplesPerSecond,
			known("%.2f", r.TotalCPU), known("%.2f", r.LoadCPU), r.ClientCPU, megabytes(r.PeakBytes), megabytes(r.AnonBytes),
			r.Ack.P50, r.Ack.P90, r.Ack.P99, r.Ack.Max, megabytes(r.DiskBytes), known("%.2f", r.BytesPerSample), counted(r.Statuses))
	}
	t.Flush()
	fmt.Fprintf(out, "CPU: user and system time of the server process from the first request to the end of the settle time (%v after load and flush).\n", o.Settle)
	fmt.Fprintln(out, "samples/s: wall time from first request to last answer, client on the same cores. peak: VmHWM since the process began. disk: lengths of the files.")
	for _, r := range results {
		if r.Error != "" {
			fmt.Fprintf(out, "%s: after %d samples: %s\n", r.Target, r.Samples, r.Error)
		}
	}
}

// counted lists answers by status, as "204:7200 503:3".
func counted(statuses map[string]int) string {
	var parts []string
	for _, s := range slices.Sorted(maps.Keys(statuses)) {
		parts = append(parts, fmt.Sprintf("%s:%d", s, statuses[s]))
	}
	return strings.Join(parts, " ")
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
	times, err := concurrently(arrivingConnections, func(i int) ([]time.Duration, error) {
		return a.connection(ctx, i, workload.NewSender(client, t.URL+"/api/v1/write", a.shape))
	})
	return workload.Summarise(times), err
}

// concurrently runs n clients and collects their latencies and errors.
func concurrently(n int, client func(i int) ([]time.Duration, error)) ([]time.Duration, error) {
	times, errs := make([][]time.Duration, n), make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { times[i], errs[i] = client(i) })
	}
	all.Wait()
	return slices.Concat(times...), errors.Join(errs...)
}

// connection sends its share of the series by the clock.
func (a *arriving) connection(ctx context.Context, i int, s *workload.Sender) (times []time.Duration, err error) {
	due := time.Now()
	for {
		request, more := a.feeds[i].Next(a.load.Steps())
		if !more || work.Sleep(ctx, time.Until(due)) != nil {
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
