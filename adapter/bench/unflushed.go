package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"text/tabwriter"
	"time"

	"herringbone/adapter/bench/workload"
	"herringbone/storage/series"
)

// This file measures what SQL over unflushed samples costs beside SQL over the same samples in files.
//
// Life story: run writes a load to a node of its own. Each question is asked once for the first time,
// then some times in a row, then each time after another scrape was written, and, when all is flushed,
// some times more. CPU is that of the node and its SQL processes. Answers that differ are an error.
//
// Or clients look at dashboards: while all is in files but the newest hour, and then after a flush.

// unflushedOptions say what bench unflushed measures.
type unflushedOptions struct {
	Write   writeOptions // Without targets.
	Adapter string       // Our binary; empty is the one that workload.Adapter finds.
	Runs    int
	JSON    string
	// Dashboards are looked at instead of the questions, if they are enabled.
	Dashboards DashboardOptions
}

func defaultUnflushedOptions() unflushedOptions {
	o := unflushedOptions{Write: defaultWriteOptions(), Runs: 5, Dashboards: defaultDashboardOptions()}
	o.Write.Load.Duration = time.Hour
	return o
}

// unflushedQuestions count and group all samples, then those of one metric, and list tables.
var unflushedQuestions = []string{
	"SELECT count(*) AS n FROM samples",
	"SELECT __name__, count(*) AS n FROM samples GROUP BY ALL",
	"SELECT instance, count(*) AS n, avg(value) AS v FROM samples GROUP BY ALL",
	"SELECT mode, avg(value) AS v FROM " + workload.MetricCPU + " GROUP BY ALL",
	"SELECT time, value, cpu, mode FROM " + workload.MetricCPU + " ORDER BY time DESC, value DESC, cpu, mode LIMIT 10",
	"SHOW TABLES",
	"SELECT name, series FROM system.metrics",
}

// unflushedResult is what a question cost: ms of CPU, each time.
type unflushedResult struct {
	Question string  `json:"question"`
	First    float64 `json:"first_ms"`        // In memory, nothing like it asked before.
	Memory   float64 `json:"memory_ms"`       // Asked again.
	Scraped  float64 `json:"after_scrape_ms"` // Asked again after another scrape.
	Files    float64 `json:"files_ms"`        // After a flush.
	answer   *sqlAnswer
}

// unflushedBench is one run.
type unflushedBench struct {
	unflushedOptions
	node   *workload.Server
	client *sqlClient
}

func runUnflushed(ctx context.Context, o unflushedOptions, out io.Writer) (err error) {
	if o.Runs < 1 || o.Write.Load.Steps() <= o.Runs {
		return series.Errorf(series.ErrInvalid, "--runs (%d) must be at least 1 and less than the number of scrapes in the load (%d)", o.Runs, o.Write.Load.Steps())
	}
	if err := o.Dashboards.validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Write.Timeout)
	defer cancel()
	binary, err := workload.Adapter(o.Adapter)
	if err != nil {
		return err
	}
	root, err := os.MkdirTemp("", "herringbone-bench-")
	if err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	b := &unflushedBench{unflushedOptions: o}
	if b.node, err = sqlPeer(binary, 512).Start(ctx, root); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.node.Stop()) }()
	b.client = &sqlClient{http: workload.NewClient(2, 0), base: b.node.Base}
	defer b.client.http.CloseIdleConnections()
	w, err := b.writer(ctx, out)
	if err != nil {
		return err
	}
	defer w.client.CloseIdleConnections()
	if o.Dashboards.Enabled {
		results, err := b.lookAtDashboards(ctx, w)
		printDashboards(out, o.Dashboards, results)
		return errors.Join(err, workload.WriteJSON(o.JSON, results))
	}
	results, err := b.measure(ctx, w)
	if err != nil {
		return err
	}
	printUnflushed(out, results)
	return workload.WriteJSON(o.JSON, results)
}

// writer returns what writes the load to the node.
func (b *unflushedBench) writer(ctx context.Context, out io.Writer) (*writeRun, error) {
	o := &b.Write
	o.Targets = []workload.Target{{Name: "herringbone", URL: b.node.Base + b.node.Peer.Write}}
	o.Load = o.Load.Aligned(time.Now())
	if err := o.Validate(); err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "machine: %d CPUs\n", runtime.NumCPU())
	o.Load.Print(out)
	feeds, err := workload.NewFeeds(ctx, o.Load, o.Shape)
	if err != nil {
		return nil, err
	}
	return newWriteRun(*o, o.Targets[0], feeds)
}

// lookAtDashboards measures with the newest hour in memory, and with the same in files.
func (b *unflushedBench) lookAtDashboards(ctx context.Context, w *writeRun) (results []dashboardResult, err error) {
	load := b.Write.Load
	o := QueryOptions{Load: load, Deadline: defaultQueryOptions().Deadline, Dashboards: b.Dashboards}
	flush := func() error { return workload.Post(ctx, w.client, b.node.Base+b.node.Peer.After) }
	older := max(0, load.Steps()-int(time.Hour/load.Step))
	w.load(ctx, 0, older)
	if err := errors.Join(w.err, flush()); err != nil {
		return nil, fmt.Errorf("write load: %w", err)
	}
	w.load(ctx, older, load.Steps())
	if w.err != nil {
		return nil, fmt.Errorf("write load: %w", w.err)
	}
	for _, place := range []string{"newest hour in memory", "all in files"} {
		r, err := lookAt(ctx, o, workload.Target{Name: place, URL: b.node.Base, PID: b.node.PID()})
		if err == nil {
			err = flush()
		}
		if err != nil {
			return results, fmt.Errorf("dashboards, %s: %w", place, err)
		}
		results = append(results, r)
	}
	return results, nil
}

func (b *unflushedBench) measure(ctx context.Context, w *writeRun) ([]unflushedResult, error) {
	written := b.Write.Load.Steps() - b.Runs
	w.load(ctx, 0, written)
	if w.err != nil {
		return nil, fmt.Errorf("write load: %w", w.err)
	}
	results := make([]unflushedResult, len(unflushedQuestions))
	for i, question := range unflushedQuestions {
		results[i].Question = question
	}
	ask := func(times int, to func(*unflushedResult) *float64) error {
		for range times {
			for i := range results {
				spent, err := b.ask(ctx, &results[i])
				if err != nil {
					return err
				}
				*to(&results[i]) += spent / float64(times)
			}
		}
		return nil
	}
	err := ask(1, func(r *unflushedResult) *float64 { return &r.First })
	if err == nil {
		err = ask(b.Runs, func(r *unflushedResult) *float64 { return &r.Memory })
	}
	for i := range b.Runs {
		w.load(ctx, written+i, written+i+1)
		for k := range results {
			results[k].answer = nil // There are more samples now.
		}
		if err = errors.Join(err, w.err); err == nil {
			err = ask(1, func(r *unflushedResult) *float64 { return &r.Scraped })
		}
	}
	if err == nil {
		err = workload.Post(ctx, w.client, b.node.Base+b.node.Peer.After)
	}
	if err == nil {
		var warm float64
		err = ask(1, func(*unflushedResult) *float64 { return &warm }) // Checksums of files are verified once.
	}
	if err == nil {
		err = ask(b.Runs, func(r *unflushedResult) *float64 { return &r.Files })
	}
	for i := range results {
		results[i].Scraped /= float64(b.Runs)
	}
	return results, err
}

// ask returns the CPU time of one question, in ms. Its answer must be that of the last time.
func (b *unflushedBench) ask(ctx context.Context, r *unflushedResult) (float64, error) {
	before, err := workload.CPUTimeWithChildren(b.node.PID())
	if err != nil {
		return 0, err
	}
	a, err := b.client.answer(ctx, r.Question, true, false)
	if err != nil {
		return 0, err
	}
	after, err := workload.CPUTimeWithChildren(b.node.PID())
	if err != nil {
		return 0, err
	}
	if r.answer != nil {
		if d := sqlDifference(r.answer, a); d != "" {
			return 0, fmt.Errorf("results for query %s differ: %s", r.Question, d)
		}
	}
	r.answer = a
	return workload.Millis(after - before), nil
}

func printUnflushed(out io.Writer, results []unflushedResult) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "CPU ms\tfirst\tagain\tafter a scrape\tin files\tagain/files\t")
	for _, r := range results {
		fmt.Fprintf(w, "%s\t%.1f\t%.1f\t%.1f\t%.1f\t%.2f\t\n", r.Question, r.First, r.Memory, r.Scraped, r.Files, workload.Ratio(r.Memory, r.Files))
	}
	_ = w.Flush() // Of a report.
}
