package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"time"

	"herringbone/bench/workload"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file measures what compaction costs the writes and queries beside it: it gives
// a node a backlog to compact and compares what requests at a steady rate take while
// compaction is off and on in turn.

// runBeside writes a backlog of hourly files to a node of its own, then keeps
// writing and asking at a steady rate while compaction is off and on in turn, and
// prints the latencies of both. A request that fails is an error.
func runBeside(ctx context.Context, o besideOptions, out io.Writer) error {
	if err := o.Validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	o.Backlog = o.Backlog.Aligned(time.Now().Truncate(time.Hour))
	fmt.Fprintf(out, "%s; compaction: %s\n", machine(), strings.Join(o.Compaction, ", "))
	o.Backlog.Print(out)
	config := nodeConfig
	for _, line := range o.Compaction {
		config += "  " + line + "\n"
	}
	return workload.WithServer(ctx, workload.Herringbone(o.Adapter, config), func(node *workload.Server) error {
		if err := o.fill(ctx, node); err != nil {
			return fmt.Errorf("write backlog: %w", err)
		}
		r, err := o.measure(ctx, node, out)
		if err != nil {
			return err
		}
		printResults(out, r)
		return workload.WriteJSON(o.JSON, r)
	})
}

// connections bounds what is under way at once.
const connections = 64

// nodeConfig keeps the node from compacting by itself: at its start there is nothing to
// do, the next look is a day later, and the hourly files of a day are not so many that
// flushes call for one. On request it merges the whole backlog but for today, although
// that was written just now.
const nodeConfig = `storage:
  flush_interval: 24h
compaction:
  interval: 24h
  level0_files: 25
  lateness: 0s
  settle: 0s
`

// fill writes the backlog and flushes after each hour of it.
func (o besideOptions) fill(ctx context.Context, node *workload.Server) error {
	shape := workload.DefaultShape()
	shape.Connections, shape.SamplesPerRequest, shape.Pregenerate = 1, o.Request, false
	w, err := newServerWriteRun(ctx, node, o.Backlog, shape)
	hour := max(1, int(time.Hour/o.Backlog.Step))
	for from := 0; from < o.Backlog.Steps() && err == nil; from += hour {
		err = errors.Join(w.load(ctx, from, from+hour), node.Flush(ctx))
	}
	return err
}

func (o besideOptions) measure(ctx context.Context, node *workload.Server, out io.Writer) (*results, error) {
	runtime.GC() // What preparing left behind is not collected while the clock runs.
	r := &results{CPUs: runtime.NumCPU(), Backlog: o.Backlog, Rate: o.Rate, Compaction: o.Compaction}
	client, steady := workload.NewClient(connections, time.Minute), workload.NewSteady()
	defer client.CloseIdleConnections()
	streams, err := o.startStreams(ctx, steady, client, node)
	var off, on workload.Cost
	window := func(phase string, c *workload.Cost, f func() error) error {
		return cmp.Or(steady.Enter(phase), c.Measure(workload.CPUTime, node.PID(), f), steady.Enter(""))
	}
	for i := 0; i < o.Windows && err == nil; i++ {
		if err = window("off", &off, func() error { return work.Sleep(ctx, o.Window) }); err == nil {
			err = window("on", &on, func() error { return o.compact(ctx, node, &r.Work) })
		}
		if errors.Is(err, errNothingLeft) {
			fmt.Fprintf(out, "everything is compacted in window %d of %d; a larger backlog takes longer\n", i+1, o.Windows)
			err = nil
			break
		}
	}
	if err := cmp.Or(err, steady.Stop()); err != nil {
		return nil, err
	}
	r.Off = phaseResult{off.Wall.Seconds(), workload.Ratio(off.CPU.Seconds(), off.Wall.Seconds())}
	r.On = phaseResult{on.Wall.Seconds(), workload.Ratio(on.CPU.Seconds(), on.Wall.Seconds())}
	for _, name := range streams {
		off, on := steady.Latencies("off", name), steady.Latencies("on", name)
		r.Streams = append(r.Streams, streamResult{name, timesResult{len(off), workload.Summarise(off)}, timesResult{len(on), workload.Summarise(on)}})
	}
	r.Work.Seconds = r.On.Seconds
	r.Work.Bytes, err = node.Metric(ctx, "herringbone_compactor_read_bytes_total")
	return r, err
}

// startStreams starts the writes and queries, and returns their names.
func (o besideOptions) startStreams(ctx context.Context, s *workload.Steady, client *http.Client, node *workload.Server) ([]string, error) {
	names := []string{fmt.Sprintf("write of %d samples", o.Request)}
	hosts := max(1, o.Backlog.Series/len(workload.Exporter())) // With all of their series.
	// A query without a span is an instant query for the current time.
	start := func(name string, every, span time.Duration, selector string) {
		names = append(names, name)
		s.Start(name, every, func(n int) func() error {
			expr := `sum by (mode) (rate(node_cpu_seconds_total` + strings.ReplaceAll(selector, "HOST", workload.HostName(n%hosts)) + `))`
			q := instantQuery(expr, time.Now())
			if span > 0 {
				// Steps of 7 hours reach every hour of the backlog in turn.
				from := o.Backlog.Start.Add(time.Duration(n) * 7 * time.Hour % (o.Backlog.Duration - span + 1))
				q = rangeQuery(expr, from, from.Add(span), time.Minute)
			}
			return func() error {
				return workload.Fetch(ctx, client, http.MethodGet, q.address(node.Base), nil, io.Discard)
			}
		})
	}
	start("query, newest values of one host", 100*time.Millisecond, 0, `{instance="HOST"}[1m]`)
	start("query, an hour of one host", 100*time.Millisecond, time.Hour, `{instance="HOST"}[5m]`)
	start("query, an hour of all hosts", 500*time.Millisecond, time.Hour, `{mode=~"user|system"}[5m]`)
	return names, s.StartWrites(ctx, names[0], client, node.WriteTarget().URL, workload.Load{Series: o.Rate, Duration: o.Timeout, Seed: 2}, o.Request)
}

var errNothingLeft = errors.New("nothing is left to compact")

// compact asks for one job after the other until a window has passed.
func (o besideOptions) compact(ctx context.Context, node *workload.Server, did *merges) error {
	for begin := time.Now(); time.Since(begin) < o.Window; {
		if err := node.Post(ctx, "/-/compact?jobs=1"); err != nil {
			return err
		}
		jobs, err := node.Metric(ctx, "herringbone_compactor_jobs_total")
		if err != nil || int(jobs) == did.Jobs {
			return cmp.Or(err, errNothingLeft)
		}
		did.Jobs = int(jobs)
	}
	return nil
}

// besideOptions say what runs beside compaction and how long it is watched.
type besideOptions struct {
	// Backlog is written first, in hourly files: it is what there is to compact.
	Backlog workload.Load
	// Rate is how many samples a second are written while the clock runs, in
	// requests of Request samples; each of Rate series has one a second.
	Rate, Request int
	// Window is how long compaction is off, then on, then off …; Windows is how many
	// there are of each.
	Window  time.Duration
	Windows int
	// Compaction are lines of the node's section compaction, such as "duty: 0.5".
	Compaction []string
	Adapter    string // Our binary; empty is the one that workload.Herringbone finds.
	Timeout    time.Duration
	JSON       string // File for the results; empty is none.
}

// defaultOptions are those of the published figures: 116 M samples to
// compact, 50,000 samples a second beside that.
func defaultOptions() besideOptions {
	return besideOptions{
		Backlog: workload.Load{Series: 10_000, Duration: 48 * time.Hour, Step: 15 * time.Second, Seed: 1},
		Rate:    50_000, Request: 2000, Window: 5 * time.Second, Windows: 6, Timeout: 30 * time.Minute,
	}
}

// Validate checks the bounds. Errors wrap series.ErrInvalid.
func (o besideOptions) Validate() error {
	switch {
	case o.Request < 1 || o.Rate < o.Request || o.Rate > workload.MaxSeries:
		return series.Errorf(series.ErrInvalid, "rate of %d samples per second with %d per request: must be between one request and %d samples per second", o.Rate, o.Request, workload.MaxSeries)
	case o.Window < time.Second || o.Windows < 1 || o.Window*time.Duration(o.Windows) > time.Hour:
		return series.Errorf(series.ErrInvalid, "%d windows of %v: need at least one window, each at least 1s, and at most 1h in total", o.Windows, o.Window)
	case o.Backlog.Duration%time.Hour != 0:
		return series.Errorf(series.ErrInvalid, "backlog duration %v must be a whole number of hours", o.Backlog.Duration)
	case o.Timeout <= 0:
		return series.Errorf(series.ErrInvalid, "timeout %v must be positive", o.Timeout)
	}
	return o.Backlog.Validate()
}

// results is what the JSON file holds.
type results struct {
	CPUs       int            `json:"cpus"`
	Backlog    workload.Load  `json:"backlog"`
	Rate       int            `json:"samples_per_second"`
	Compaction []string       `json:"compaction"`
	Off        phaseResult    `json:"off"`
	On         phaseResult    `json:"on"`
	Streams    []streamResult `json:"streams"`
	Work       merges         `json:"work"`
}

// streamResult are the latencies of one kind of request.
type streamResult struct {
	Name string      `json:"name"`
	Off  timesResult `json:"off"`
	On   timesResult `json:"on"`
}

// merges is what compaction did.
type merges struct {
	Jobs    int     `json:"jobs"`
	Seconds float64 `json:"seconds"`
	Bytes   float64 `json:"read_bytes"`
}

// phaseResult is what the server did while compaction was off, or on.
type phaseResult struct {
	Seconds float64 `json:"seconds"`
	Cores   float64 `json:"cores"` // On average.
}

type timesResult struct {
	Requests int `json:"requests"`
	workload.Latency
}

func printResults(out io.Writer, r *results) {
	fmt.Fprintf(out, "\n%d samples a second are written; compaction off %.0f s (the server uses %.2f cores), on %.0f s (%.2f cores): %d jobs, %.1f MB/s of input\n",
		r.Rate, r.Off.Seconds, r.Off.Cores, r.On.Seconds, r.On.Cores, r.Work.Jobs, workload.Ratio(r.Work.Bytes/1e6, r.Work.Seconds))
	t := newTable(out, "ms\toff: n\tp50\tp90\tp99\tmax\ton: n\tp50\tp90\tp99\tmax\ton/off: p50\tp90\tp99\t")
	for _, s := range r.Streams {
		fmt.Fprintf(t, "%s\t", s.Name)
		for _, l := range []timesResult{s.Off, s.On} {
			fmt.Fprintf(t, "%d\t%.1f\t%.1f\t%.1f\t%.1f\t", l.Requests, l.P50, l.P90, l.P99, l.Max)
		}
		fmt.Fprintf(t, "%.2f\t%.2f\t%.2f\t\n", workload.Ratio(s.On.P50, s.Off.P50), workload.Ratio(s.On.P90, s.Off.P90), workload.Ratio(s.On.P99, s.Off.P99))
	}
	t.Flush()
	fmt.Fprintln(out, "A request counts where it was sent; its time is from then to the last byte of the answer, the client on the same cores.")
}
