// Command herringbone-bench puts load on Prometheus-compatible stores and measures them:
// remote-write in, PromQL out. Users need it to plan capacity, we for every comparison
// with another store. It is a program of its own, because no node needs it; herringbone bench
// starts it.
//
// Life story: a workload.Load describes the samples. Write sends them to each target in
// turn, every series in time order, reads the server's CPU time and memory from the
// operating system, waits until flushes and compactions had their time, and measures the
// directory. Query asks all targets the same questions about the same Load in
// alternation, compares the answers and reports times. Compare starts the peers it finds
// on PATH and our own binary, runs both, and stops what it started. Cardinality writes
// very many series to each of them. Package simulate runs weeks in minutes. The flags of all
// commands are in flags.go.
//
// What is written is made by package workload, stores are started and reached by peers,
// and what they cost is read by measure.
//
// Units: latencies are milliseconds of wall time, CPU is microseconds a sample
// or milliseconds a query, sizes are bytes. Nothing here retries or waits without
// a bound, and only loopback targets are taken unless told otherwise.
package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/adapter/bench/workload"
	"herringbone/adapter/simulate"
	"herringbone/storage/series"
)

// register adds the commands to app and returns what to run for each, by name. Tables go
// to standard output.
func register(app *kingpin.Application) map[string]func(ctx context.Context) error {
	commands := simulate.Commands(app)
	for _, add := range []func(*kingpin.Application) (*kingpin.CmdClause, func(context.Context) error){
		writeCommand, queryCommand, compareCommand, sqlCommand, besideCommand, cardinalityCommand, unflushedCommand,
	} {
		clause, run := add(app)
		commands[clause.FullCommand()] = run
	}
	return commands
}

// targetFlags are what the commands that ask running servers have in common.
type targetFlags struct {
	targets []string
	start   *string
}

// afterFlags adds the flags that come last in the help.
func (t *targetFlags) afterFlags(c *kingpin.CmdClause, allowRemote *bool, json *string) {
	c.Flag("allow-remote", "Take targets that are not on this machine.").BoolVar(allowRemote)
	c.Flag("json", "File to write the results to.").StringVar(json)
}

// parse reads the flags' texts.
func (t *targetFlags) parse(l *workload.Load, targets *[]workload.Target) (err error) {
	if l.Start, err = parseStart(*t.start); err != nil {
		return err
	}
	*targets, err = parseTargets(t.targets)
	return err
}

func writeCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("write", "Send remote-write requests and report speed, CPU, memory, latency and disk use.")
	o := defaultWriteOptions()
	var t targetFlags
	c.Flag("target", "name=URL of a remote-write endpoint, then optionally ,pid=N ,data=DIR ,after=URL (posted to after the load; its work counts) ,disk-after=URL (posted to before DIR is measured; does not count). Can be repeated.").
		Required().StringsVar(&t.targets)
	t.start = loadFlags(c, &o.Load)
	writeFlags(c, &o)
	t.afterFlags(c, &o.AllowRemote, &o.JSON)
	return c, func(ctx context.Context) error {
		if err := t.parse(&o.Load, &o.Targets); err != nil {
			return err
		}
		return write(ctx, o, os.Stdout)
	}
}

func queryCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("query", "Ask about what write wrote, compare answers and times.")
	o := defaultQueryOptions()
	var t targetFlags
	c.Flag("target", "name=URL, the base of a query API, then optionally ,pid=N. Can be repeated; the first is the reference.").
		Required().StringsVar(&t.targets)
	t.start = loadFlags(c, &o.Load)
	queryFlags(c, &o)
	c.Flag("timeout", "Bound of the whole run.").Default(o.Timeout.String()).DurationVar(&o.Timeout)
	t.afterFlags(c, &o.AllowRemote, &o.JSON)
	return c, func(ctx context.Context) error {
		if err := t.parse(&o.Load, &o.Targets); err != nil {
			return err
		}
		if o.Dashboards.Enabled {
			return dashboards(ctx, o, os.Stdout)
		}
		return query(ctx, o, os.Stdout)
	}
}

func compareCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("compare", "Start Prometheus, VictoriaMetrics and Herringbone side by side, run write and query against all, stop them.")
	o := defaultCompareOptions()
	c.Flag("write", "Report writes.").Default("true").BoolVar(&o.ShowWrite)
	c.Flag("query", "Run and report queries.").Default("true").BoolVar(&o.ShowQuery)
	c.Flag("prometheus", "Its binary; left out if not found.").Default(o.Prometheus).StringVar(&o.Prometheus)
	c.Flag("victoria-metrics", "Its binary; left out if not found.").Default(o.VictoriaMetrics).StringVar(&o.VictoriaMetrics)
	c.Flag("adapter", "Our binary; by default the one beside this program, or else in PATH.").StringVar(&o.Adapter)
	c.Flag("root", "Directory for data and logs; a temporary one by default.").StringVar(&o.Root)
	c.Flag("keep", "Leave data and logs there.").BoolVar(&o.Keep)
	start := loadFlags(c, &o.Write.Load)
	writeFlags(c, &o.Write)
	queryFlags(c, &o.Query)
	c.Flag("json", "File to write the results to.").StringVar(&o.JSON)
	return c, func(ctx context.Context) (err error) {
		if o.Write.Load.Start, err = parseStart(*start); err != nil {
			return err
		}
		o.Query.Timeout = o.Write.Timeout
		return compare(ctx, o, os.Stdout)
	}
}

func sqlCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("sql", "Write a load to a node of its own and ask it and DuckDB alone the same questions in SQL.")
	o := DefaultOptions()
	l := &o.Load
	c.Flag("rows", "Number of rows, about.").Default(fmt.Sprint(l.Rows)).Int64Var(&l.Rows)
	c.Flag("series", "Number of series without those of the year.").Default(fmt.Sprint(l.Series)).IntVar(&l.Series)
	c.Flag("days", "Days that they span.").Default(fmt.Sprint(l.Days)).IntVar(&l.Days)
	c.Flag("year-series", "Number of series that span a year, at one sample a minute.").Default(fmt.Sprint(l.YearSeries)).IntVar(&l.YearSeries)
	c.Flag("year-days", "Days of that year.").Default(fmt.Sprint(l.YearDays)).IntVar(&l.YearDays)
	c.Flag("seed", "Of the random values.").Default(fmt.Sprint(l.Seed)).Uint64Var(&l.Seed)
	c.Flag("data", "Directory that is kept; a load that is in it already is used again. A temporary one by default.").StringVar(&o.Data)
	c.Flag("adapter", "Our binary; by default the one beside this program, or else in PATH.").StringVar(&o.Adapter)
	c.Flag("memory", "The node's memory of a generation, in MiB: more makes fewer files.").Default(fmt.Sprint(o.MemoryMiB)).IntVar(&o.MemoryMiB)
	c.Flag("only", "Ask only questions with this text in their name.").StringVar(&o.Only)
	c.Flag("runs", "Timed repetitions of each question.").Default(fmt.Sprint(o.Runs)).IntVar(&o.Runs)
	c.Flag("last-runs", "Timed repetitions of each question for a last value.").Default(fmt.Sprint(o.LastRuns)).IntVar(&o.LastRuns)
	c.Flag("answer-bytes", "Size of the answer in whose course the node's memory is watched; 0 is none.").Default(fmt.Sprint(o.AnswerBytes)).Int64Var(&o.AnswerBytes)
	c.Flag("read-rate", "Bytes a second at which it is read.").Default(fmt.Sprint(o.ReadRate)).Int64Var(&o.ReadRate)
	c.Flag("timeout", "Bound of the whole run.").Default(o.Timeout.String()).DurationVar(&o.Timeout)
	c.Flag("json", "File to write the results to.").StringVar(&o.JSON)
	return c, func(ctx context.Context) error { return runSQL(ctx, o, os.Stdout) }
}

func unflushedCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("unflushed", "Write a load to a node of its own and compare the CPU time of SQL, or dashboards, over memory with that over the same samples in files.")
	o := defaultUnflushedOptions()
	start := loadFlags(c, &o.Write.Load)
	c.Flag("adapter", "Our binary; by default the one beside this program, or else in PATH.").StringVar(&o.Adapter)
	c.Flag("runs", "Repetitions of each question.").Default(fmt.Sprint(o.Runs)).IntVar(&o.Runs)
	c.Flag("dashboards", "Instead of SQL, let clients look at dashboards: with the newest hour in memory, then with all in files.").BoolVar(&o.Dashboards.Enabled)
	viewerFlags(c, &o.Dashboards)
	c.Flag("timeout", "Bound of the whole run.").Default(o.Write.Timeout.String()).DurationVar(&o.Write.Timeout)
	c.Flag("json", "File to write the results to.").StringVar(&o.JSON)
	return c, func(ctx context.Context) (err error) {
		if o.Write.Load.Start, err = parseStart(*start); err != nil {
			return err
		}
		return runUnflushed(ctx, o, os.Stdout)
	}
}

func besideCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("beside", "Write to and ask a node of its own at a steady rate while compaction is off and on in turn, and compare the latencies.")
	o := defaultOptions()
	l := &o.Backlog
	c.Flag("series", "Number of series of the backlog.").Default(fmt.Sprint(l.Series)).IntVar(&l.Series)
	c.Flag("duration", "Time that the backlog spans, in whole hours; each is a file a metric bucket.").Default(l.Duration.String()).DurationVar(&l.Duration)
	c.Flag("step", "Time between two samples of its series.").Default(l.Step.String()).DurationVar(&l.Step)
	c.Flag("rate", "Samples a second that are written while the clock runs.").Default(fmt.Sprint(o.Rate)).IntVar(&o.Rate)
	c.Flag("samples-per-request", "Samples in one request.").Default(fmt.Sprint(o.Request)).IntVar(&o.Request)
	c.Flag("window", "How long compaction is off, then on.").Default(o.Window.String()).DurationVar(&o.Window)
	c.Flag("windows", "How often each.").Default(fmt.Sprint(o.Windows)).IntVar(&o.Windows)
	c.Flag("compaction", "A line for the section compaction of the node's configuration, as 'duty: 0.5'. Can be repeated.").StringsVar(&o.Compaction)
	c.Flag("adapter", "Our binary; by default the one beside this program, or else in PATH.").StringVar(&o.Adapter)
	c.Flag("timeout", "Bound of the whole run.").Default(o.Timeout.String()).DurationVar(&o.Timeout)
	c.Flag("json", "File to write the results to.").StringVar(&o.JSON)
	return c, func(ctx context.Context) error { return runBeside(ctx, o, os.Stdout) }
}

func cardinalityCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("cardinality", "Scrape very many series into Prometheus, VictoriaMetrics and Herringbone in turn, ask questions about all of them, kill and restart each, and compare.")
	o := defaultCardinalityOptions()
	c.Flag("series", "Number of series.").Default(fmt.Sprint(o.Series)).IntVar(&o.Series)
	c.Flag("scrapes", "How often all of them are scraped.").Default(fmt.Sprint(o.Scrapes)).IntVar(&o.Scrapes)
	c.Flag("step", "Time between two scrapes in the samples' time.").Default(o.Step.String()).DurationVar(&o.Step)
	c.Flag("pace", "Time between two scrapes on the clock; 0s is as fast as they are taken.").Default(o.Pace.String()).DurationVar(&o.Pace)
	c.Flag("flushed", "Scrape half of the series once only, and make files of them in so many flushes.").Default(fmt.Sprint(o.Flushed)).IntVar(&o.Flushed)
	c.Flag("churn", "Share of the series that each scrape replaces by new ones.").Default(fmt.Sprint(o.Churn)).Float64Var(&o.Churn)
	c.Flag("connections", "Number of connections; series are dealt out to them.").Default(fmt.Sprint(o.Connections)).IntVar(&o.Connections)
	c.Flag("samples-per-request", "Samples in one request.").Default(fmt.Sprint(o.Request)).IntVar(&o.Request)
	c.Flag("rounds", "Timed repetitions of each question, after the first.").Default(fmt.Sprint(o.Rounds)).IntVar(&o.Rounds)
	c.Flag("restart", "Kill and restart each.").Default(fmt.Sprint(o.Restart)).BoolVar(&o.Restart)
	c.Flag("prometheus", "Its binary; left out if not found.").Default(o.Prometheus).StringVar(&o.Prometheus)
	c.Flag("victoria-metrics", "Its binary; left out if not found.").Default(o.VictoriaMetrics).StringVar(&o.VictoriaMetrics)
	c.Flag("adapter", "Our binary; by default the one beside this program, or else in PATH.").StringVar(&o.Adapter)
	c.Flag("timeout", "Bound of the whole run.").Default(o.Timeout.String()).DurationVar(&o.Timeout)
	c.Flag("json", "File to write the results to.").StringVar(&o.JSON)
	return c, func(ctx context.Context) error { return cardinality(ctx, o, os.Stdout) }
}

// loadFlags returns the start as text; it has two forms and a default that
// depends on the time of day.
func loadFlags(c *kingpin.CmdClause, l *workload.Load) *string {
	c.Flag("series", "Number of series.").Default(fmt.Sprint(l.Series)).IntVar(&l.Series)
	c.Flag("duration", "Time that the samples span.").Default(l.Duration.String()).DurationVar(&l.Duration)
	c.Flag("step", "Time between two samples of a series.").Default(l.Step.String()).DurationVar(&l.Step)
	c.Flag("seed", "Of the random values.").Default(fmt.Sprint(l.Seed)).Uint64Var(&l.Seed)
	return c.Flag("start", "Time of the first samples, as 2006-01-02T15:04:05Z; now less the duration by default.").String()
}

func writeFlags(c *kingpin.CmdClause, o *writeOptions) {
	s := &o.Shape
	c.Flag("protocol", "Version of remote-write, 1.0 or 2.0.").Default(string(s.Protocol)).StringVar((*string)(&s.Protocol))
	c.Flag("connections", "Number of connections; series are dealt out to them.").Default(fmt.Sprint(s.Connections)).IntVar(&s.Connections)
	c.Flag("samples-per-request", "Samples in one request.").Default(fmt.Sprint(s.SamplesPerRequest)).IntVar(&s.SamplesPerRequest)
	c.Flag("pregenerate", "Make all requests before the clock starts and keep them in memory.").Default(fmt.Sprint(s.Pregenerate)).BoolVar(&s.Pregenerate)
	c.Flag("pregenerate-bytes", "Most memory for them.").Default(fmt.Sprint(s.MaxPrepared)).Int64Var(&s.MaxPrepared)
	c.Flag("max-skew", "How far a connection may run ahead of the slowest, in the samples' time.").Default(s.MaxSkew.String()).DurationVar(&s.MaxSkew)
	c.Flag("retries", "Of one request, after 429, 5xx or a broken connection.").Default(fmt.Sprint(s.Retries)).IntVar(&s.Retries)
	c.Flag("interleave", "Cut the load in so many pieces and let the targets take turns; 1 is one after the other.").Default(fmt.Sprint(o.Slices)).IntVar(&o.Slices)
	c.Flag("settle", "Time for flushes and compactions after the load; their work counts.").Default(o.Settle.String()).DurationVar(&o.Settle)
	c.Flag("timeout", "Bound of the whole run.").Default(o.Timeout.String()).DurationVar(&o.Timeout)
}

func queryFlags(c *kingpin.CmdClause, o *QueryOptions) {
	c.Flag("only", "Ask only questions with this text in their name.").StringVar(&o.Only)
	c.Flag("rounds", "Timed repetitions of each question.").Default(fmt.Sprint(o.Rounds)).IntVar(&o.Rounds)
	c.Flag("deadline", "Bound of one question.").Default(o.Deadline.String()).DurationVar(&o.Deadline)
	c.Flag("strict", "End with an error if answers differ.").BoolVar(&o.Strict)
	d := &o.Dashboards
	c.Flag("dashboards", "Let clients look at dashboards: a mix of eight range queries. With the command query instead of the questions.").BoolVar(&d.Enabled)
	viewerFlags(c, d)
	c.Flag("refresh", "Ask each time for a range one step later, and let servers keep answers.").BoolVar(&d.Refresh)
	c.Flag("dashboard-writes", "Samples a second that are written meanwhile, to /api/v1/write of each target: those that follow the load. With --refresh, ranges reach to the newest.").Default(fmt.Sprint(d.Writes)).IntVar(&d.Writes)
}

func viewerFlags(c *kingpin.CmdClause, d *DashboardOptions) {
	c.Flag("clients", "How many do so at once.").Default(fmt.Sprint(d.Clients)).IntVar(&d.Clients)
	c.Flag("dashboard-time", "For how long, each target.").Default(d.Time.String()).DurationVar(&d.Time)
}

func parseStart(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return time.Time{}, series.Errorf(series.ErrInvalid, "start: %w", err)
	}
	return t, nil
}

func parseTargets(texts []string) ([]workload.Target, error) {
	targets := make([]workload.Target, len(texts))
	for i, text := range texts {
		t, err := workload.ParseTarget(text)
		if err != nil {
			return nil, err
		}
		targets[i] = t
	}
	return targets, nil
}

func printWrites(out io.Writer, o writeOptions, results []writeResult) {
	s := o.Shape
	fmt.Fprintf(out, "\nwrite: remote-write %s, %d connections, %d samples a request, prepared before: %t, slices: %d\n",
		s.Protocol, s.Connections, s.SamplesPerRequest, s.Pregenerate, o.Slices)
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "target\tsamples/s\tCPU µs/sample\tof it under load\tclient CPU\tpeak MB\tanon MB\tack p50 ms\tp90\tp99\tmax\tdisk MB\tbytes/sample\t answers\t")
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

// known shows a dash for what could not be measured.
func known(format string, v float64) string {
	if v == 0 {
		return "-"
	}
	return fmt.Sprintf(format, v)
}

func megabytes(n int64) string { return known("%.1f", float64(n)/1e6) }

// counted lists answers by status, as "204:7200 503:3".
func counted(statuses map[string]int) string {
	var parts []string
	for _, s := range slices.Sorted(maps.Keys(statuses)) {
		parts = append(parts, fmt.Sprintf("%s:%d", s, statuses[s]))
	}
	return strings.Join(parts, " ")
}
