package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"herringbone/adapter/bench/workload"
	"herringbone/adapter/terminal"
	"herringbone/storage/series"
)

// This file measures what compaction costs the writes and queries beside it: it gives
// a node a backlog to compact and compares what requests at a steady rate take while
// compaction is off and on in turn.

// runBeside writes a backlog of hourly files to a node of its own, then keeps
// writing and asking at a steady rate while compaction is off and on in turn, and
// prints the latencies of both. A request that fails is an error.
func runBeside(ctx context.Context, o besideOptions, out io.Writer) (err error) {
	if err := o.Validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	root, err := os.MkdirTemp("", "herringbone-bench-")
	if err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	if o.Adapter, err = workload.Adapter(o.Adapter); err != nil {
		return err
	}
	o.Backlog = o.Backlog.Aligned(time.Now().Truncate(time.Hour))
	node, err := peer(o).Start(ctx, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Stop()) }()
	b := &run{besideOptions: o, node: node, client: workload.NewClient(connections, time.Minute), slow: workload.NewClient(1, 10*time.Minute), out: out}
	defer b.client.CloseIdleConnections()
	defer b.slow.CloseIdleConnections()
	r, err := b.measure(ctx)
	if err != nil {
		return err
	}
	printResults(out, r)
	return workload.WriteJSON(o.JSON, r)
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

func peer(o besideOptions) workload.Peer {
	return workload.Peer{
		Name: "herringbone", Binary: o.Adapter, Version: []string{"version"}, Ready: "/-/ready", Write: "/api/v1/write", After: "/-/flush",
		Args: func(dir, address string) ([]string, error) {
			config := filepath.Join(filepath.Dir(dir), "config.yml")
			text := nodeConfig
			for _, line := range o.Compaction {
				text += "  " + line + "\n"
			}
			if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
				return nil, fmt.Errorf("write configuration: %w", err)
			}
			return []string{
				"--config.file=" + config, "--data.dir=" + dir, "--web.listen-address=" + address,
				"--web.enable-admin-api", "--self-monitoring=false",
			}, nil
		},
	}
}

func (b *run) measure(ctx context.Context) (*results, error) {
	fmt.Fprintf(b.out, "machine: %d CPUs, %s/%s; compaction: %s\n", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, strings.Join(b.Compaction, ", "))
	b.Backlog.Print(b.out)
	if err := b.fill(ctx); err != nil {
		return nil, fmt.Errorf("write backlog: %w", err)
	}
	streams, err := b.streams()
	if err != nil {
		return nil, err
	}
	runtime.GC() // What preparing left behind is not collected while the clock runs.
	r := &results{CPUs: runtime.NumCPU(), Backlog: b.Backlog, Rate: b.Rate, Compaction: b.Compaction}
	steady := newSteady(b.client, streams)
	defer func() { _ = steady.stop() }() // After an error, which is the cause.
	steady.start(ctx)
	for i := range b.Windows {
		if err := b.window(ctx, steady, off, b.idle); err != nil {
			return nil, err
		}
		err := b.window(ctx, steady, on, func(ctx context.Context) error { return b.compact(ctx, &r.Work) })
		if errors.Is(err, errNothingLeft) {
			fmt.Fprintf(b.out, "everything is compacted in window %d of %d; a larger backlog takes longer\n", i+1, b.Windows)
			break
		}
		if err != nil {
			return nil, err
		}
	}
	if err := steady.stop(); err != nil {
		return nil, err
	}
	r.Off, r.On = steady.of(off).phase(), steady.of(on).phase()
	for _, each := range streams {
		r.Streams = append(r.Streams, streamResult{each.name, steady.of(off).times(each.name), steady.of(on).times(each.name)})
	}
	return r, nil
}

// fill writes the backlog and flushes after each hour of it.
func (b *run) fill(ctx context.Context) error {
	s, err := workload.NewShard(b.Backlog, workload.Protocol1, b.Request, 0, 1)
	if err != nil {
		return err
	}
	var written atomic.Int64 // Steps.
	defer terminal.Show(os.Stderr, "write backlog", func() (int64, int64) { return written.Load(), int64(b.Backlog.Steps()) })()
	to := workload.NewSender(b.slow, b.node.Base+b.node.Peer.Write, workload.DefaultShape())
	for until := 0; until < b.Backlog.Steps(); {
		until += int(time.Hour / b.Backlog.Step)
		for {
			body, ok := s.Next(until)
			if !ok {
				break
			}
			if err := to.Send(ctx, body); err != nil {
				return err
			}
		}
		if err := workload.Post(ctx, b.slow, b.node.Base+b.node.Peer.After); err != nil {
			return err
		}
		written.Store(int64(until))
	}
	return nil
}

// window does something for as long as a window at least, and notes which one it
// is. What compaction began is waited for.
func (b *run) window(ctx context.Context, s *steady, phase string, do func(context.Context) error) error {
	before, err := workload.CPUTime(b.node.PID())
	if err != nil {
		return err
	}
	s.enter(phase)
	err = do(ctx)
	took := s.enter("")
	after, cpuErr := workload.CPUTime(b.node.PID())
	s.used(phase, took, after-before)
	if err := errors.Join(err, cpuErr); err != nil {
		return err
	}
	return s.failed()
}

func (b *run) idle(ctx context.Context) error { return workload.Pause(ctx, b.Window) }

var errNothingLeft = errors.New("nothing is left to compact")

// compact asks for one job after the other until a window has passed.
func (b *run) compact(ctx context.Context, did *merges) error {
	begin := time.Now()
	defer func() { did.Seconds += time.Since(begin).Seconds() }()
	for time.Since(begin) < b.Window {
		before, err := b.compacted(ctx)
		if err != nil {
			return err
		}
		if err := workload.Post(ctx, b.slow, b.node.Base+"/-/compact?jobs=1"); err != nil {
			return err
		}
		after, err := b.compacted(ctx)
		if err != nil {
			return err
		}
		if after.Jobs == before.Jobs {
			return errNothingLeft
		}
		did.Jobs += after.Jobs - before.Jobs
		did.Bytes += after.Bytes - before.Bytes
	}
	return nil
}

// compacted reads the node's counters.
func (b *run) compacted(ctx context.Context) (m merges, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, b.node.Base+"/metrics", nil)
	if err != nil {
		return m, err
	}
	resp, err := b.slow.Do(req)
	if err != nil {
		return m, err
	}
	defer resp.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	if err != nil {
		return m, fmt.Errorf("read metrics: %w", err)
	}
	for _, c := range families["herringbone_compactor_jobs_total"].GetMetric() {
		m.Jobs += int(c.GetCounter().GetValue())
	}
	for _, c := range families["herringbone_compactor_read_bytes_total"].GetMetric() {
		m.Bytes += c.GetCounter().GetValue()
	}
	return m, nil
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
	Adapter    string // Our binary; empty is the one that workload.Adapter finds.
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
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "ms\toff: n\tp50\tp90\tp99\tmax\ton: n\tp50\tp90\tp99\tmax\ton/off: p50\tp90\tp99\t")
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

// stream is one kind of request, made at a steady rate whether or not the ones
// before have been answered.
type stream struct {
	name  string
	every time.Duration
	// request makes the n'th. It is called by one goroutine.
	request func(ctx context.Context, n int) (*http.Request, error)
}

// run is the state of one measurement.
type run struct {
	besideOptions
	node   *workload.Server
	client *http.Client // Of what is timed.
	slow   *http.Client // Of flushes and compactions.
	out    io.Writer
}

// streams are what is asked and written while compaction is off and on.
func (b *run) streams() ([]stream, error) {
	write, err := b.writes()
	if err != nil {
		return nil, err
	}
	hosts := max(1, b.Backlog.Series/len(workload.Exporter())) // With all of their series.
	host := func(n int) string { return strconv.Quote(workload.HostName(n % hosts)) }
	return []stream{
		write,
		b.ask("query, newest values of one host", 100*time.Millisecond, 0, func(n int) string {
			return `sum by (mode) (rate(node_cpu_seconds_total{instance=` + host(n) + `}[1m]))`
		}),
		b.ask("query, an hour of one host", 100*time.Millisecond, time.Hour, func(n int) string {
			return `sum by (mode) (rate(node_cpu_seconds_total{instance=` + host(n) + `}[5m]))`
		}),
		b.ask("query, an hour of all hosts", 500*time.Millisecond, time.Hour, func(int) string {
			return `sum by (mode) (rate(node_cpu_seconds_total{mode=~"user|system"}[5m]))`
		}),
	}, nil
}

// writes makes requests of now for as long as the run may last.
func (b *run) writes() (stream, error) {
	l := workload.Load{Series: b.Rate, Start: time.Now().Truncate(time.Second), Duration: b.Timeout.Truncate(time.Second), Step: time.Second, Seed: 2}
	s, err := workload.NewShard(l, workload.Protocol1, b.Request, 0, 1)
	if err != nil {
		return stream{}, err
	}
	address := b.node.Base + b.node.Peer.Write
	every := time.Second * time.Duration(b.Request) / time.Duration(b.Rate)
	return stream{"write of " + strconv.Itoa(b.Request) + " samples", every, func(ctx context.Context, _ int) (*http.Request, error) {
		body, _ := s.Next(l.Steps()) // It reaches to the end of the run.
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(slices.Clone(body.Bytes)))
		if err != nil {
			return nil, err
		}
		for name, value := range workload.Protocol1.Headers() {
			req.Header.Set(name, value)
		}
		return req, nil
	}}, nil
}

// ask is a stream of range queries over a span somewhere in the backlog, or with
// no span of instant queries for now.
func (b *run) ask(name string, every, span time.Duration, expr func(n int) string) stream {
	return stream{name, every, func(ctx context.Context, n int) (*http.Request, error) {
		path, form := "/api/v1/query", url.Values{"query": {expr(n)}}
		if span > 0 {
			// Steps of 7 hours reach every hour of the backlog in turn.
			from := b.Backlog.Start.Add(time.Duration(n) * 7 * time.Hour % (b.Backlog.Duration - span + 1))
			path = "/api/v1/query_range"
			form.Set("start", workload.UnixSeconds(from))
			form.Set("end", workload.UnixSeconds(from.Add(span)))
			form.Set("step", "60")
		}
		return http.NewRequestWithContext(ctx, http.MethodGet, b.node.Base+path+"?"+form.Encode(), nil)
	}}
}

// The phases.
const (
	off = "off"
	on  = "on"
)

// steady keeps streams going and notes how long their requests take. Latencies
// are those of requests that were sent in a phase, from the first byte out to the
// last one in.
type steady struct {
	client  *http.Client
	streams []stream
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // Guards the rest.
	now     string     // The phase; empty: what is sent is not noted.
	entered time.Time
	phases  map[string]*seen
	err     error // The first.
}

// seen is what was noted in one phase.
type seen struct {
	took, cpu time.Duration
	latencies map[string][]time.Duration // By stream.
}

func newSteady(c *http.Client, s []stream) *steady {
	return &steady{client: c, streams: s, phases: map[string]*seen{}, cancel: func() {}}
}

// start begins all streams. They go on until stop.
func (s *steady) start(ctx context.Context) {
	ctx, s.cancel = context.WithCancel(ctx)
	for _, each := range s.streams {
		s.running.Go(func() { s.send(ctx, each) })
	}
}

// stop ends the streams, waits for what is under way, and returns the first
// error.
func (s *steady) stop() error {
	s.cancel()
	s.running.Wait()
	return s.failed()
}

// send makes the requests of one stream by the clock.
func (s *steady) send(ctx context.Context, each stream) {
	tick := time.NewTicker(each.every)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		// Not ctx: what is under way when the run ends is waited for.
		req, err := each.request(context.WithoutCancel(ctx), n)
		if err != nil {
			s.fail(fmt.Errorf("%s: %w", each.name, err))
			return
		}
		s.running.Go(func() { s.clock(each.name, req) })
	}
}

// clock does one request by the clock.
func (s *steady) clock(name string, req *http.Request) {
	phase := s.phaseNow()
	begin := time.Now()
	err := complete(s.client, req)
	took := time.Since(begin)
	if err != nil {
		s.fail(fmt.Errorf("%s: %w", name, err))
		return
	}
	if phase == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	latencies := s.of(phase).latencies
	latencies[name] = append(latencies[name], took)
}

// complete does a request, wants a 2xx and reads the answer to its end.
func complete(c *http.Client, req *http.Request) error {
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s: %s", resp.Status, workload.Excerpt(resp.Body))
	}
	_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, workload.MaxAnswer))
	return err
}

// enter begins a phase and returns how long the one before was.
func (s *steady) enter(phase string) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	took := time.Since(s.entered)
	s.now, s.entered = phase, time.Now()
	return took
}

func (s *steady) phaseNow() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now
}

// of returns what was noted in a phase; s.mu is held.
func (s *steady) of(phase string) *seen {
	if s.phases[phase] == nil {
		s.phases[phase] = &seen{latencies: map[string][]time.Duration{}}
	}
	return s.phases[phase]
}

// used notes the time and the server's CPU time of a window.
func (s *steady) used(phase string, took, cpu time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.of(phase)
	p.took, p.cpu = p.took+took, p.cpu+cpu
}

func (s *steady) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
}

func (s *steady) failed() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// phase sums up; nothing may run any more.
func (s *seen) phase() phaseResult {
	p := phaseResult{Seconds: s.took.Seconds()}
	if s.took > 0 {
		p.Cores = s.cpu.Seconds() / s.took.Seconds()
	}
	return p
}

// times sums up a stream; nothing may run any more.
func (s *seen) times(stream string) timesResult {
	return timesResult{len(s.latencies[stream]), workload.Summarise(s.latencies[stream])}
}
