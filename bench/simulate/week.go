package simulate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/adapter/terminal"
	"herringbone/bench/workload"
)

// Options are what all simulations need.
type Options struct {
	Dir  string // For the data; "" is a temporary one.
	Load workload.Load
}

// pour writes a load and calls after at the end of every simulated interval.
func (w *week) pour(ctx context.Context, l workload.Load, every time.Duration, after func(context.Context) error) error {
	if err := l.Validate(); err != nil {
		return err
	}
	feed := l.Feeds(workload.Shape{Connections: 1, SamplesPerRequest: weekRequest})[0]
	defer terminal.Show(os.Stderr, "simulated time", func() (int64, int64) {
		return w.clock.now().Sub(l.Start).Milliseconds(), l.Duration.Milliseconds()
	})()
	steps := max(1, int(every/l.Step))
	for until := steps; until <= l.Steps(); until += steps {
		// Making the requests does not count.
		for r, ok := feed.Next(until); ok; r, ok = feed.Next(until) {
			w.received += int64(len(r.Bytes))
			w.samples += int64(r.Samples)
			if err := measure(&w.write, func() error { return w.send(ctx, r.Bytes) }); err != nil {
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

// tickInterval is how often the compactor looks, in simulated time.
const tickInterval = 10 * time.Minute

// weekRequest is the number of samples a request, as Prometheus sends them.
const weekRequest = 2000

// Week ingests steadily for a week, flushing each hour and compacting whenever
// there is something to compact, then lets time pass until the week is one file a
// bucket, and says what all of that cost.
func Week(ctx context.Context, o Options, out io.Writer) error {
	return onNode(ctx, o.Dir, o.Load.Start, func(n *node) error {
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

// Commands adds week and churn to app and returns what to run for each, by name.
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
	monday := time.Date(2026, 9, 28, 0, 0, 0, 0, time.UTC)
	add("week", "Ingest for a simulated week with all compaction, and report bytes written, CPU time and files.",
		workload.Load{Series: 1000, Start: monday, Duration: 7 * day, Step: 15 * time.Second, Seed: 1}, Week)

	churn := &ChurnOptions{}
	add("churn", "Write steady and short-lived series for a simulated day, and report memory after each hour.",
		workload.Load{Series: 30_000, Start: monday, Duration: day, Step: time.Minute},
		func(ctx context.Context, o Options, out io.Writer) error {
			churn.Options = o
			return Churn(ctx, *churn, out)
		}).Flag("fresh", "Number of additional series that are replaced every 10 minutes.").Default("20000").IntVar(&churn.Fresh)
	return commands
}
