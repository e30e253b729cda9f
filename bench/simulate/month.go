package simulate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/adapter/terminal"
	"herringbone/bench/workload"
	"herringbone/compactor"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Options are what all simulations need.
type Options struct {
	Dir  string // For the data; "" is a temporary one.
	Load workload.Load
}

// Month writes a month of hourly files without compacting, compacts them to the
// fixed point, and compares how long queries take before and after.
func Month(ctx context.Context, o Options, out io.Writer) error {
	return onNode(ctx, o.Dir, o.Load.Start, nil, func(n *node) error { return monthOn(ctx, o, n, out) })
}

func monthOn(ctx context.Context, o Options, n *node, out io.Writer) error {
	w := week{node: n}
	if err := w.pour(ctx, o.Load, time.Hour, w.flushAll); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d samples in hourly files\n", w.samples)
	w.printLevels(out)
	questions := monthQuestions(o.Load)
	before, err := n.askAll(ctx, questions)
	if err != nil {
		return err
	}
	if err := w.compactAll(ctx); err != nil {
		return err
	}
	fmt.Fprintf(out, "\ncompacted as far as it goes at the end of the month, %.3f µs CPU a sample\n", w.micros(w.compact))
	w.printLevels(out)
	after, err := n.askAll(ctx, questions)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "\n%-44s %10s %10s\n", "range query of 30 days, ms", "hourly", "compacted")
	for i, q := range questions {
		fmt.Fprintln(out, q.line(before[i], after[i]))
		if before[i].answer != after[i].answer {
			return fmt.Errorf("%s: the answers differ", q.expr)
		}
	}
	n.clock.set(o.Load.End().Add(72 * time.Hour))
	if err := n.settle(ctx); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nthree days later\n")
	w.printLevels(out)
	return nil
}

// pour writes a load and calls after at the end of every simulated interval.
func (w *week) pour(ctx context.Context, l workload.Load, every time.Duration, after func(context.Context) error) error {
	requests, err := workload.NewRequests(l, weekRequest)
	if err != nil {
		return err
	}
	defer terminal.Show(os.Stderr, "simulated time", func() (int64, int64) {
		return w.clock.now().Sub(l.Start).Milliseconds(), l.Duration.Milliseconds()
	})()
	steps := max(1, int(every/l.Step))
	for until := steps; until <= l.Steps(); until += steps {
		// Making the requests does not count.
		for body, samples, ok := requests.Next(until); ok; body, samples, ok = requests.Next(until) {
			w.received += int64(len(body))
			w.samples += int64(samples)
			if err := measure(&w.write, func() error { return w.send(ctx, body) }); err != nil {
				return err
			}
		}
		w.clock.set(l.Start.Add(time.Duration(until) * l.Step))
		if err := after(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (w *week) flushAll(ctx context.Context) error {
	return measure(&w.flush, func() error { return w.store.Flush(ctx) })
}

func (w *week) compactAll(ctx context.Context) error {
	return measure(&w.compact, func() error { return w.settle(ctx) })
}

// tick flushes at full hours and compacts.
func (w *week) tick(ctx context.Context) error {
	if now := w.clock.now(); now.Truncate(time.Hour).Equal(now) {
		if err := w.flushAll(ctx); err != nil {
			return err
		}
	}
	return w.compactAll(ctx)
}

// micros is the CPU time per sample of some stages.
func (w *week) micros(stages ...usage) (sum float64) {
	for _, u := range stages {
		sum += float64(u.cpu.Nanoseconds()) / 1000 / float64(w.samples)
	}
	return sum
}

func (n *node) askAll(ctx context.Context, questions []question) (all []took, err error) {
	for _, q := range questions {
		t, err := n.measure(ctx, q, nil)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", q.expr, err)
		}
		all = append(all, t)
	}
	return all, nil
}

func monthQuestions(l workload.Load) []question {
	to := l.End()
	from := to.Add(-30 * 24 * time.Hour)
	q := func(name, expr string) question { return question{name, expr, from, to, time.Hour} }
	return []question{
		q("one series", `node_load1{instance="node-0000:9100"}`),
		q("rate of one series", `rate(node_cpu_seconds_total{instance="node-0000:9100",cpu="0",mode="user"}[1h])`),
		q("sum by (mode) (rate()), 320 series", `sum by (mode) (rate(node_cpu_seconds_total[1h]))`),
		q("max by (instance) of 5 series", `max by (instance) (node_load1)`),
	}
}

// tickInterval is how often the compactor looks, in simulated time.
const tickInterval = 10 * time.Minute

// weekRequest is the number of samples a request, as Prometheus sends them.
const weekRequest = 2000

// Week ingests steadily for a week, flushing each hour and compacting whenever
// there is something to compact, then lets time pass until the week is one file a
// bucket, and says what all of that cost.
func Week(ctx context.Context, o Options, out io.Writer) error {
	return onNode(ctx, o.Dir, o.Load.Start, nil, func(n *node) error {
		w := week{node: n}
		if err := w.pour(ctx, o.Load, tickInterval, w.tick); err != nil {
			return err
		}
		w.print(out, "at the end of the week", o)
		for range 12 * 6 { // Twelve days more, four hours at a time.
			n.clock.set(n.clock.now().Add(4 * time.Hour))
			if err := w.compactAll(ctx); err != nil {
				return err
			}
		}
		w.print(out, "at the fixed point, twelve days later", o)
		return nil
	})
}

// week counts while it runs.
type week struct {
	*node
	received, samples     int64
	write, flush, compact usage
}

func (w *week) print(out io.Writer, when string, o Options) {
	each := func(n int64) float64 { return float64(n) / float64(w.samples) }
	fmt.Fprintf(out, "\n%s: %d samples of %d series, %.2f bytes per sample received (snappy)\n", when, w.samples, o.Load.Series, each(w.received))
	fmt.Fprintf(out, "%-22s %12s %14s\n", "", "written B/s.", "CPU µs/sample")
	var all usage
	for _, part := range []struct {
		name string
		usage
	}{{"write (decode, log)", w.write}, {"flush", w.flush}, {"compaction", w.compact}} {
		fmt.Fprintf(out, "%-22s %12.2f %14.3f\n", part.name, each(part.written), w.micros(part.usage))
		all = all.add(usage{}, part.usage)
	}
	fmt.Fprintf(out, "%-22s %12.2f %14.3f\n", "all", each(all.written), w.micros(all))
	fmt.Fprintf(out, "write amplification: %.2f (bytes written / compressed bytes received)\n", float64(all.written)/float64(w.received))
	hours := w.clock.now().Sub(o.Load.Start).Hours()
	fmt.Fprintf(out, "objects made an hour: %.1f\n", float64(w.objects.created.Load())/hours)
	w.printLevels(out)
}

func (w *week) printLevels(out io.Writer) {
	var bytes int64
	sums := w.levels()
	for _, key := range slices.Sorted(maps.Keys(sums)) {
		l := sums[key]
		bytes += l.bytes
		fmt.Fprintf(out, "%-22s %6d files %12d rows %8.2f bytes a row\n", key, l.files, l.rows, float64(l.bytes)/float64(l.rows))
	}
	fmt.Fprintf(out, "size: %.2f bytes per sample; at most %d files per partition and month\n", float64(bytes)/float64(w.samples), w.mostFiles())
}

// yearRules are what docs/operating/downsampling.md shows: 5m after 30 days, 1h after 180 days.
func yearRules() []plan.Rule {
	const day = 24 * time.Hour
	return []plan.Rule{
		{Tenant: series.DefaultTenant, Resolution: (5 * time.Minute).Milliseconds(), After: (30 * day).Milliseconds(), KeepSamples: true},
		{Tenant: series.DefaultTenant, Resolution: time.Hour.Milliseconds(), After: (180 * day).Milliseconds(), KeepSamples: true},
	}
}

// Year writes a year, a file a day, compacts and downsamples it as the time
// passes, and compares queries of aggregates with those of samples: a year later,
// when all of it is old. A directory that Year filled before is reused.
func Year(ctx context.Context, o Options, out io.Writer) error {
	rules := func(o *compactor.Options) { o.Rules = yearRules() }
	return onNode(ctx, o.Dir, o.Load.Start, rules, func(n *node) error { return yearOn(ctx, o, n, out) })
}

func yearOn(ctx context.Context, o Options, n *node, out io.Writer) error {
	w := week{node: n}
	if filled := n.samples(); filled > 0 {
		w.samples = filled
	} else if err := w.pour(ctx, o.Load, 24*time.Hour, w.flushAll); err != nil {
		return err
	}
	n.clock.set(o.Load.End().Add(200 * 24 * time.Hour))
	if err := w.compactAll(ctx); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d samples; compaction and downsampling %.3f µs CPU a sample\n", w.samples, w.micros(w.compact))
	w.printLevels(out)
	fmt.Fprintf(out, "\n%-44s %10s %10s\n", "range query of a year, ms", "samples", "default")
	for _, q := range yearQuestions(o.Load) {
		samples, err := n.measure(ctx, q, url.Values{"max_source_resolution": {"raw"}})
		if err != nil {
			return err
		}
		aggregates, err := n.measure(ctx, q, nil)
		if err != nil {
			return err
		}
		fmt.Fprintln(out, q.line(samples, aggregates))
	}
	return nil
}

func yearQuestions(l workload.Load) []question {
	q := func(name, expr string, step time.Duration) question {
		return question{name, expr, l.Start.Add(24 * time.Hour), l.End(), step}
	}
	const day = 24 * time.Hour
	return []question{
		q("sum by (mode) (rate([1d])), 64 series, 1d", `sum by (mode) (rate(node_cpu_seconds_total[1d]))`, day),
		q("sum by (mode) (rate([1h])), 64 series, 1h", `sum by (mode) (rate(node_cpu_seconds_total[1h]))`, time.Hour),
		q("avg_over_time([1d]) of 4 series, 1d", `avg_over_time(node_filesystem_free_bytes[1d])`, day),
		q("max_over_time([1d]) of one series, 1d", `max_over_time(node_load1[1d])`, day),
		q("one series, instant, 1h", `node_load1`, time.Hour),
		q("rate([5m]) of 64 series, 1h", `sum(rate(node_cpu_seconds_total[5m]))`, time.Hour),
	}
}

// samples is how many there are in files.
func (n *node) samples() (rows int64) {
	for f := range n.catalog.Snapshot().All() {
		if f.Kind == manifest.Samples {
			rows += f.Rows
		}
	}
	return rows
}

// Commands adds week, month, year, churn and shared to app and returns what to run for each, by
// name.
func Commands(app *kingpin.Application) map[string]func(ctx context.Context) error {
	const day = 24 * time.Hour
	commands := map[string]func(ctx context.Context) error{}
	// l is the load of the published figures. A flag with the value 0 keeps the default.
	add := func(name, help string, l workload.Load, run func(context.Context, Options, io.Writer) error) *kingpin.CmdClause {
		c := app.Command(name, help)
		dir := c.Flag("dir", "Directory for the data, which is kept after the run. Defaults to a temporary directory.").String()
		series := c.Flag("series", "Number of series.").Default(fmt.Sprint(l.Series)).Int()
		duration := c.Flag("duration", "Simulated time.").Default(l.Duration.String()).Duration()
		step := c.Flag("step", "Interval between the samples of a series.").Default(l.Step.String()).Duration()
		commands[name] = func(ctx context.Context) error {
			l.Series, l.Duration, l.Step = cmp.Or(max(*series, 0), l.Series), cmp.Or(max(*duration, 0), l.Duration), cmp.Or(max(*step, 0), l.Step)
			return run(ctx, Options{*dir, l}, os.Stdout)
		}
		return c
	}
	september := time.Date(2026, 9, 1, 0, 0, 0, 0, time.UTC)
	monday := september.Add(27 * day)
	add("week", "Ingest for a simulated week with all compaction, and report bytes written, CPU time and files.",
		workload.Load{Series: 1000, Start: monday, Duration: 7 * day, Step: 15 * time.Second, Seed: 1}, Week)
	add("month", "Compare queries over a simulated month before and after compaction.",
		workload.Load{Series: 1000, Start: september, Duration: 30 * day, Step: 30 * time.Second, Seed: 1}, Month)
	add("year", "Compare queries over a simulated year with and without downsampling.",
		workload.Load{Series: 200, Start: time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC), Duration: 365 * day, Step: time.Minute, Seed: 1}, Year)

	churn := &ChurnOptions{}
	add("churn", "Write steady and short-lived series for a simulated day, and report memory after each hour.",
		workload.Load{Series: 30_000, Start: monday, Duration: day, Step: time.Minute},
		func(ctx context.Context, o Options, out io.Writer) error {
			churn.Options = o
			return Churn(ctx, *churn, out)
		}).Flag("fresh", "Number of additional series that are replaced every 10 minutes.").Default("20000").IntVar(&churn.Fresh)

	shared := &SharedOptions{Steady: workload.Load{Series: 10_000, Start: september, Step: 15 * time.Second, Seed: 1}}
	c := add("shared", "Compare a local S3 server with local disk, count object store requests under a steady load, and benchmark a PostgreSQL catalog.",
		workload.Load{Series: 2000, Start: september, Duration: 30 * day, Step: 5 * time.Minute, Seed: 1},
		func(ctx context.Context, o Options, out io.Writer) error {
			shared.Options = o
			return Shared(ctx, *shared, out)
		})
	c.Flag("versitygw", "The S3 server's binary.").Default("versitygw").StringVar(&shared.S3)
	c.Flag("postgres", "URL of an empty PostgreSQL database. If omitted, the catalog benchmark is skipped.").StringVar(&shared.Postgres)
	c.Flag("steady", "Duration of the steady load (10,000 series) for which requests are counted.").Default("24h").DurationVar(&shared.Steady.Duration)
	c.Flag("files", "Number of files in the catalog at the end of the benchmark.").Default("100000").IntVar(&shared.Files)
	c.Flag("adapter", "Path to the herringbone binary. By default, it is looked up next to this binary and then in PATH.").StringVar(&shared.Adapter)
	return commands
}
