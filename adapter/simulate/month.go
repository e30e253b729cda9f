package simulate

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/adapter/bench/workload"
	"herringbone/adapter/terminal"
	"herringbone/compactor"
	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// MonthOptions are the options of Month.
type MonthOptions struct {
	Dir  string // For the data; "" is a temporary one.
	Load workload.Load
}

// DefaultMonthOptions are a calendar month of 1,000 series.
func DefaultMonthOptions() MonthOptions {
	return MonthOptions{
		Load: workload.Load{Series: 1000, Start: time.Date(2026, 9, 1, 0, 0, 0, 0, time.UTC), Duration: 30 * 24 * time.Hour, Step: 30 * time.Second, Seed: 1},
	}
}

// Month writes a month of hourly files without compacting, compacts them to the
// fixed point, and compares how long queries take before and after.
func Month(ctx context.Context, o MonthOptions, out io.Writer) error {
	return onNode(ctx, o.Dir, o.Load.Start, nil, func(n *node, c *clock) error { return monthOn(ctx, o, n, c, out) })
}

func monthOn(ctx context.Context, o MonthOptions, n *node, c *clock, out io.Writer) error {
	w := week{node: n, out: out}
	if err := w.pour(ctx, o.Load, time.Hour); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d samples in hourly files\n", w.samples)
	printLevels(out, n, w.samples)
	questions := monthQuestions(o.Load)
	before, err := n.askAll(ctx, questions)
	if err != nil {
		return err
	}
	if err := measure(&w.compact, func() error { return n.settle(ctx) }); err != nil {
		return err
	}
	fmt.Fprintf(out, "\ncompacted as far as it goes at the end of the month, %.3f µs CPU a sample\n", float64(w.compact.cpu.Nanoseconds())/1000/float64(w.samples))
	printLevels(out, n, w.samples)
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
	c.set(o.Load.End().Add(72 * time.Hour))
	if err := n.settle(ctx); err != nil {
		return err
	}
	fmt.Fprintf(out, "\nthree days later\n")
	printLevels(out, n, w.samples)
	return nil
}

// pour writes a load and flushes at every simulated interval; nothing is
// compacted.
func (w *week) pour(ctx context.Context, l workload.Load, every time.Duration) error {
	requests, err := workload.NewRequests(l, weekRequest)
	if err != nil {
		return err
	}
	defer w.showProgress(l)()
	steps := int(every / l.Step)
	for until := steps; until <= l.Steps(); until += steps {
		if err := w.sendUntil(ctx, requests, until); err != nil {
			return err
		}
		w.clock.set(l.Start.Add(time.Duration(until) * l.Step))
		if err := measure(&w.flush, func() error { return w.store.Flush(ctx) }); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) askAll(ctx context.Context, questions []question) (all []took, err error) {
	for _, q := range questions {
		t, err := n.measure(ctx, q, nil)
		if err == nil {
			err = t.check()
		}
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

// WeekOptions are the options of Week.
type WeekOptions struct {
	Dir  string // For the data; "" is a temporary one.
	Load workload.Load
	// Tick is how often the compactor looks, in simulated time.
	Tick time.Duration
}

// DefaultWeekOptions are those of the published figures: 40 M samples.
func DefaultWeekOptions() WeekOptions {
	return WeekOptions{
		Load: workload.Load{Series: 1000, Start: time.Date(2026, 9, 28, 0, 0, 0, 0, time.UTC), Duration: 7 * 24 * time.Hour, Step: 15 * time.Second, Seed: 1},
		Tick: 10 * time.Minute,
	}
}

// weekRequest is the number of samples a request, as Prometheus sends them.
const weekRequest = 2000

// Week ingests steadily for a week, flushing each hour and compacting whenever
// there is something to compact, then lets time pass until the week is one file a
// bucket, and says what all of that cost.
func Week(ctx context.Context, o WeekOptions, out io.Writer) error {
	return onNode(ctx, o.Dir, o.Load.Start, nil, func(n *node, c *clock) error { return weekOn(ctx, o, n, c, out) })
}

func weekOn(ctx context.Context, o WeekOptions, n *node, c *clock, out io.Writer) error {
	w := week{node: n, out: out}
	if err := w.ingest(ctx, o); err != nil {
		return err
	}
	w.print("at the end of the week", o)
	for range 12 * 6 { // Twelve days more, four hours at a time.
		c.set(c.now().Add(4 * time.Hour))
		if err := measure(&w.compact, func() error { return n.settle(ctx) }); err != nil {
			return err
		}
	}
	w.print("at the fixed point, twelve days later", o)
	return nil
}

// week counts while it runs.
type week struct {
	*node
	out                   io.Writer
	received, samples     int64
	write, flush, compact usage
}

func (w *week) ingest(ctx context.Context, o WeekOptions) error {
	requests, err := workload.NewRequests(o.Load, weekRequest)
	if err != nil {
		return err
	}
	defer w.showProgress(o.Load)()
	steps := int(o.Tick / o.Load.Step)
	for until := steps; until <= o.Load.Steps(); until += steps {
		if err := w.tick(ctx, o.Load, requests, until); err != nil {
			return err
		}
	}
	return nil
}

// tick sends what there is before a step, flushes at full hours and compacts.
func (w *week) tick(ctx context.Context, l workload.Load, r *workload.Requests, until int) error {
	if err := w.sendUntil(ctx, r, until); err != nil {
		return err
	}
	w.clock.set(l.Start.Add(time.Duration(until) * l.Step))
	if w.clock.now().Truncate(time.Hour).Equal(w.clock.now()) {
		if err := measure(&w.flush, func() error { return w.store.Flush(ctx) }); err != nil {
			return err
		}
	}
	return measure(&w.compact, func() error { return w.settle(ctx) })
}

// showProgress shows how much of a load's time has passed, until the returned function is
// called.
func (w *week) showProgress(l workload.Load) (stop func()) {
	return terminal.Show(os.Stderr, "simulated time", func() (int64, int64) {
		return w.clock.now().Sub(l.Start).Milliseconds(), l.Duration.Milliseconds()
	})
}

// sendUntil sends what there is before a step. Making the requests does not count.
func (w *week) sendUntil(ctx context.Context, r *workload.Requests, until int) error {
	for {
		body, samples, ok := r.Next(until)
		if !ok {
			return nil
		}
		w.received += int64(len(body))
		w.samples += int64(samples)
		if err := measure(&w.write, func() error { return w.send(ctx, r, body) }); err != nil {
			return err
		}
	}
}

func (w *week) print(when string, o WeekOptions) {
	each := func(n int64) float64 { return float64(n) / float64(w.samples) }
	micros := func(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 / float64(w.samples) }
	fmt.Fprintf(w.out, "\n%s: %d samples of %d series, %.2f bytes a sample received (snappy)\n", when, w.samples, o.Load.Series, each(w.received))
	fmt.Fprintf(w.out, "%-22s %12s %14s\n", "", "written B/s.", "CPU µs/sample")
	var all usage
	for _, part := range []struct {
		name string
		usage
	}{{"write (decode, log)", w.write}, {"flush", w.flush}, {"compaction", w.compact}} {
		fmt.Fprintf(w.out, "%-22s %12.2f %14.3f\n", part.name, each(part.written), micros(part.cpu))
		all = all.add(usage{}, part.usage)
	}
	fmt.Fprintf(w.out, "%-22s %12.2f %14.3f\n", "all", each(all.written), micros(all.cpu))
	fmt.Fprintf(w.out, "write amplification: %.2f (bytes written / compressed bytes received)\n", float64(all.written)/float64(w.received))
	hours := w.clock.now().Sub(o.Load.Start).Hours()
	fmt.Fprintf(w.out, "objects made an hour: %.1f\n", float64(w.objects.created.Load())/hours)
	printLevels(w.out, w.node, w.samples)
}

func printLevels(out io.Writer, n *node, samples int64) {
	var bytes int64
	sums := n.levels()
	for _, key := range sortedKeys(sums) {
		l := sums[key]
		bytes += l.bytes
		fmt.Fprintf(out, "%-22s %6d files %12d rows %8.2f bytes a row\n", key, l.files, l.rows, float64(l.bytes)/float64(l.rows))
	}
	fmt.Fprintf(out, "size: %.2f bytes a sample; at most %d files a bucket and month\n", float64(bytes)/float64(samples), n.mostFiles())
}

// YearOptions are the options of Year.
type YearOptions struct {
	// Dir is for the data; "" is a temporary one. One that Year filled before is
	// taken as it is.
	Dir  string
	Load workload.Load
}

// DefaultYearOptions are a year of 200 series, one sample a minute: 105 M samples.
func DefaultYearOptions() YearOptions {
	return YearOptions{
		Load: workload.Load{Series: 200, Start: time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC), Duration: 365 * 24 * time.Hour, Step: time.Minute, Seed: 1},
	}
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
// when all of it is old.
func Year(ctx context.Context, o YearOptions, out io.Writer) error {
	rules := func(o *compactor.Options) { o.Rules = yearRules() }
	return onNode(ctx, o.Dir, o.Load.Start, rules, func(n *node, c *clock) error { return yearOn(ctx, o, n, c, out) })
}

func yearOn(ctx context.Context, o YearOptions, n *node, c *clock, out io.Writer) error {
	w := week{node: n, out: out}
	if filled := n.samples(); filled > 0 {
		w.samples = filled
	} else if err := w.pour(ctx, o.Load, 24*time.Hour); err != nil {
		return err
	}
	c.set(o.Load.End().Add(200 * 24 * time.Hour))
	if err := measure(&w.compact, func() error { return n.settle(ctx) }); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d samples; compaction and downsampling %.3f µs CPU a sample\n", w.samples, float64(w.compact.cpu.Nanoseconds())/1000/float64(w.samples))
	printLevels(out, n, w.samples)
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
		if err := aggregates.check(); err != nil {
			return fmt.Errorf("%s: %w", q.expr, err)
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
		if f.Kind == catalog.Samples {
			rows += f.Rows
		}
	}
	return rows
}

// Commands adds week, month, year, churn and shared to app and returns what to run for each, by
// name.
func Commands(app *kingpin.Application) map[string]func(ctx context.Context) error {
	week, month, year := DefaultWeekOptions(), DefaultMonthOptions(), DefaultYearOptions()
	commands := map[string]func(ctx context.Context) error{}
	add := func(name, help string, dir *string, l *workload.Load, run func(context.Context) error) {
		c := app.Command(name, help)
		c.Flag("dir", "Directory for the data, which is kept after the run. Defaults to a temporary directory.").StringVar(dir)
		c.Flag("series", "Number of series.").Default("0").IntVar(&l.Series)
		c.Flag("duration", "Simulated time.").DurationVar(&l.Duration)
		c.Flag("step", "Interval between the samples of a series.").DurationVar(&l.Step)
		commands[c.FullCommand()] = run
	}
	was := []workload.Load{week.Load, month.Load, year.Load}
	add("week", "Ingest for a simulated week with all compaction, and report bytes written, CPU time and files.", &week.Dir, &week.Load,
		func(ctx context.Context) error {
			week.Load = overlaid(was[0], week.Load)
			return Week(ctx, week, os.Stdout)
		})
	add("month", "Compare queries over a simulated month before and after compaction.", &month.Dir, &month.Load,
		func(ctx context.Context) error {
			month.Load = overlaid(was[1], month.Load)
			return Month(ctx, month, os.Stdout)
		})
	add("year", "Compare queries over a simulated year with and without downsampling.", &year.Dir, &year.Load,
		func(ctx context.Context) error {
			year.Load = overlaid(was[2], year.Load)
			return Year(ctx, year, os.Stdout)
		})
	churn := DefaultChurnOptions()
	steady := churn.Load
	add("churn", "Write steady and short-lived series for a simulated day, and report memory after each hour.", &churn.Dir, &churn.Load,
		func(ctx context.Context) error {
			churn.Load = overlaid(steady, churn.Load)
			return Churn(ctx, churn, os.Stdout)
		})
	app.GetCommand("churn").Flag("fresh", "Number of additional series that are replaced every 10 minutes.").Default("20000").IntVar(&churn.Fresh)
	shared := DefaultSharedOptions()
	load := shared.Load
	add("shared", "Compare a local S3 server with local disk, count object store requests under a steady load, and benchmark a PostgreSQL catalog.", &shared.Dir, &shared.Load,
		func(ctx context.Context) error {
			shared.Load = overlaid(load, shared.Load)
			return Shared(ctx, shared, os.Stdout)
		})
	c := app.GetCommand("shared")
	c.Flag("versitygw", "The S3 server's binary.").Default(shared.S3).StringVar(&shared.S3)
	c.Flag("postgres", "URL of an empty PostgreSQL database. If omitted, the catalog benchmark is skipped.").StringVar(&shared.Postgres)
	c.Flag("steady", "Duration of the steady load (10,000 series) for which requests are counted.").Default(shared.Steady.Duration.String()).DurationVar(&shared.Steady.Duration)
	c.Flag("files", "Number of files in the catalog at the end of the benchmark.").Default(fmt.Sprint(shared.Files)).IntVar(&shared.Files)
	c.Flag("adapter", "Path to the herringbone binary. By default, it is looked up next to this binary and then in PATH.").StringVar(&shared.Adapter)
	return commands
}

// overlaid is l with what was given on the command line.
func overlaid(l, given workload.Load) workload.Load {
	if given.Series > 0 {
		l.Series = given.Series
	}
	if given.Duration > 0 {
		l.Duration = given.Duration
	}
	if given.Step > 0 {
		l.Step = given.Step
	}
	return l
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
