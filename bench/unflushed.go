package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"herringbone/bench/workload"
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
	Adapter string       // Our binary; empty is the one that workload.Herringbone finds.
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
}

// unflushedBench is one run.
type unflushedBench struct {
	unflushedOptions
	node   *workload.Server
	client *sqlClient
}

func runUnflushed(ctx context.Context, o unflushedOptions, out io.Writer) error {
	if o.Runs < 1 || o.Write.Load.Steps() <= o.Runs {
		return series.Errorf(series.ErrInvalid, "--runs (%d) must be at least 1 and less than the number of scrapes in the load (%d)", o.Runs, o.Write.Load.Steps())
	}
	o.Write.Load = o.Write.Load.Aligned(time.Now())
	if err := errors.Join(o.Write.Load.Validate(), o.Dashboards.validate()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Write.Timeout)
	defer cancel()
	fmt.Fprintln(out, machine())
	o.Write.Load.Print(out)
	return workload.WithServer(ctx, sqlPeer(o.Adapter, 512), func(node *workload.Server) error {
		b := &unflushedBench{unflushedOptions: o, node: node, client: &sqlClient{http: workload.NewClient(2, 0), base: node.Base}}
		defer b.client.http.CloseIdleConnections()
		w, err := newServerWriteRun(ctx, node, o.Write.Load, o.Write.Shape)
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
	})
}

// lookAtDashboards measures with the newest hour in memory, and with the same in files.
func (b *unflushedBench) lookAtDashboards(ctx context.Context, w *writeRun) (results []dashboardResult, err error) {
	load := b.Write.Load
	o := QueryOptions{Load: load, Deadline: defaultQueryOptions().Deadline, Dashboards: b.Dashboards}
	older := max(0, load.Steps()-int(time.Hour/load.Step))
	if err := cmp.Or(w.load(ctx, 0, older), b.node.Flush(ctx), w.load(ctx, older, load.Steps())); err != nil {
		return nil, fmt.Errorf("write load: %w", err)
	}
	for _, place := range []string{"newest hour in memory", "all in files"} {
		o.Targets = []workload.Target{{Name: place, URL: b.node.Base, PID: b.node.PID()}}
		r, lookErr := lookAt(ctx, o, o.Targets[0])
		if lookErr != nil {
			return results, errors.Join(err, fmt.Errorf("dashboards, %s: %w", place, lookErr))
		}
		results, err = append(results, r), errors.Join(err, checkDashboards(ctx, o), b.node.Flush(ctx))
	}
	return results, err
}

func (b *unflushedBench) measure(ctx context.Context, w *writeRun) ([]unflushedResult, error) {
	written := b.Write.Load.Steps() - b.Runs
	if err := w.load(ctx, 0, written); err != nil {
		return nil, fmt.Errorf("write load: %w", err)
	}
	results := make([]unflushedResult, len(unflushedQuestions))
	cpu := map[string][]workload.Cost{} // By phase and question.
	answers := make([]*sqlAnswer, len(results))
	var err error
	ask := func(phase string, times int) {
		if cpu[phase] == nil {
			cpu[phase] = make([]workload.Cost, len(results))
		}
		for n := 0; n < times*len(results) && err == nil; n++ {
			i := n % len(results)
			answers[i], err = b.ask(ctx, unflushedQuestions[i], answers[i], &cpu[phase][i])
		}
	}
	ask("first", 1)
	ask("memory", b.Runs)
	for i := range b.Runs {
		err = cmp.Or(err, w.load(ctx, written+i, written+i+1))
		clear(answers) // There are more samples now.
		ask("scraped", 1)
	}
	err = cmp.Or(err, b.node.Flush(ctx))
	ask("warm-up", 1) // Checksums of files are verified once.
	ask("files", b.Runs)
	for i, q := range unflushedQuestions {
		mean := func(phase string, n int) float64 { return workload.Millis(cpu[phase][i].CPU) / float64(n) }
		results[i] = unflushedResult{q, mean("first", 1), mean("memory", b.Runs), mean("scraped", b.Runs), mean("files", b.Runs)}
	}
	return results, err
}

// ask adds the cost of one query to c. The result must equal the previous result, if there is one.
func (b *unflushedBench) ask(ctx context.Context, query string, previous *sqlAnswer, c *workload.Cost) (a *sqlAnswer, err error) {
	err = c.Measure(workload.CPUTimeWithChildren, b.node.PID(), func() (err error) {
		a, err = b.client.answer(ctx, query, true, false)
		return err
	})
	if err == nil && previous != nil {
		if d := sqlDifference(previous, a); d != "" {
			err = fmt.Errorf("results for query %s differ: %s", query, d)
		}
	}
	return a, err
}

func printUnflushed(out io.Writer, results []unflushedResult) {
	w := newTable(out, "CPU ms\tfirst\tagain\tafter a scrape\tin files\tagain/files\t")
	for _, r := range results {
		fmt.Fprintf(w, "%s\t%.1f\t%.1f\t%.1f\t%.1f\t%.2f\t\n", r.Question, r.First, r.Memory, r.Scraped, r.Files, workload.Ratio(r.Memory, r.Files))
	}
	_ = w.Flush() // Of a report.
}
