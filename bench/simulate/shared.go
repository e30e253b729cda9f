package simulate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"herringbone/bench/workload"
	"herringbone/compactor"
)

// Shared starts an S3 server on loopback and compares a node whose files are there with
// one whose files are in a directory. Then it counts the requests of a node in steady
// state, and measures a catalog in PostgreSQL with many files.
func Shared(ctx context.Context, o SharedOptions, out io.Writer) (err error) {
	dir, remove, err := directory(o.Dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove()) }()
	server, err := workload.StartS3(ctx, o.S3, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Stop()) }()
	if err := compareSides(ctx, o, server.Base, dir, out); err != nil {
		return err
	}
	if err := countSteady(ctx, o.Steady, server.Base, filepath.Join(dir, "steady"), out); err != nil {
		return err
	}
	if o.Postgres == "" {
		return nil
	}
	return sharedCatalog(ctx, o, server.Base, dir, out)
}

func compareSides(ctx context.Context, o SharedOptions, server, dir string, out io.Writer) (err error) {
	remote, err := openObjects(server, comparedPrefix)
	if err != nil {
		return err
	}
	local, s3 := &side{dir: filepath.Join(dir, "directory")}, &side{dir: filepath.Join(dir, "s3"), objects: remote}
	sides := []*side{local, s3}
	for _, s := range sides {
		if err := s.open(ctx, newClock(o.Load.Start)); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.close()) }()
		if err := s.pour(ctx, o.Load, time.Hour, s.tick); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "%d samples of %d series over %v\n\n%-52s %10s %10s %7s\n", local.samples, o.Load.Series, o.Load.Duration, "", "directory", "S3", "ratio")
	line := func(name string, a, b float64) { fmt.Fprintf(out, "%-52s %10.2f %10.2f %7.2f\n", name, a, b, b/a) }
	line("CPU a sample written, flushed and merged, µs", local.micros(local.write, local.flush, local.compact), s3.micros(s3.write, s3.flush, s3.compact))
	questions := sharedQuestions(o.Load)
	for _, q := range questions {
		for _, cold := range []bool{true, false} {
			t, err := q.times(ctx, sides, map[bool]int{true: 5, false: 20}[cold], cold)
			if err != nil {
				return err
			}
			line(q.name+map[bool]string{true: ", no local copies, ms", false: ", with copies, ms"}[cold], t[0], t[1])
		}
	}
	if err := s3.countAll(ctx, questions, out); err != nil {
		return err
	}
	// The last days are merged with the others when no late samples are expected any more.
	fmt.Fprintln(out, "two weeks later:")
	s3.clock.set(o.Load.End().Add(14 * 24 * time.Hour))
	if err := s3.settle(ctx); err != nil {
		return err
	}
	return s3.countAll(ctx, questions, out)
}

func (s *side) countAll(ctx context.Context, questions []question, out io.Writer) error {
	for _, q := range questions {
		if err := s.count(ctx, q, out); err != nil {
			return err
		}
	}
	return nil
}

// count says what q asks the store for when there are no copies.
func (s *side) count(ctx context.Context, q question, out io.Writer) error {
	if err := s.reopen(ctx, false); err != nil {
		return err
	}
	before, err := s.objects.traffic()
	if err != nil {
		return err
	}
	if _, err := s.ask(ctx, q, nil); err != nil {
		return err
	}
	after, err := s.objects.traffic()
	requests, bytes := after.since(before).all()
	fmt.Fprintf(out, "%s: %.0f requests, %.2f MB\n", q.name, requests, bytes/1e6)
	return err
}

// What Amazon asks for in us-east-1, S3 Standard, in US dollars, as of December 2026.
// Deleting costs nothing.
const (
	priceWrites  = 0.005 / 1000  // A request that writes or lists.
	priceReads   = 0.0004 / 1000 // Any other one.
	priceStorage = 0.023         // A GB and month.
)

func (t traffic) price() float64 {
	return priceWrites*(t.requests["put"]+t.requests["list"]) + priceReads*(t.requests["get"]+t.requests["head"])
}

const month = 730 * time.Hour

// countSteady writes a load at its pace, with all that a node does beside, and says what
// the store is asked for.
func countSteady(ctx context.Context, l workload.Load, server, dir string, out io.Writer) (err error) {
	o, err := openObjects(server, "steady")
	if err != nil {
		return err
	}
	s := &side{dir: dir, objects: o}
	if err := s.open(ctx, newClock(l.Start)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.pour(ctx, l, tickInterval, func(ctx context.Context) error {
		return errors.Join(s.tick(ctx), s.compactor.RunOnce(ctx, compactor.OnceOptions{Expire: true, Collect: true}))
	}); err != nil {
		return err
	}
	fmt.Fprintf(out, "\n%d series every %v for %v, files in S3: requests\n%-52s %8s %8s %8s %8s %8s\n", l.Series, l.Step, l.Duration, "", "put", "get", "head", "list", "delete")
	var before traffic
	var all float64
	for _, step := range []struct {
		name           string
		run            compactor.OnceOptions
		share, monthly float64 // What the line shows, and how often that occurs in a month.
	}{
		{"an hour", compactor.OnceOptions{}, 1 / l.Duration.Hours(), month.Hours()},
		{"each search for orphans, daily", compactor.OnceOptions{Orphans: true}, 1, month.Hours() / 24},
		{"each check of the files of this time, monthly", compactor.OnceOptions{Scrub: true}, 1, month.Hours() / l.Duration.Hours()},
	} {
		if err := s.compactor.RunOnce(ctx, step.run); err != nil {
			return err
		}
		after, err := s.objects.traffic()
		if err != nil {
			return err
		}
		all += step.monthly * after.since(before).print(out, step.name, step.share)
		before = after
	}
	var bytes int64
	for _, level := range s.levels() {
		bytes += level.bytes
	}
	stored := priceStorage * float64(bytes) / 1e9 * month.Hours() / l.Duration.Hours()
	fmt.Fprintf(out, "a month of requests: %.2f $; storage of a month's samples: %.3f $ a month\n", all, stored)
	return nil
}

// print writes a share of t as a line and returns its price.
func (t traffic) print(out io.Writer, name string, share float64) float64 {
	fmt.Fprintf(out, "%-52s", name)
	for _, kind := range []string{"put", "get", "head", "list", "delete"} {
		fmt.Fprintf(out, " %8.1f", t.requests[kind]*share)
	}
	fmt.Fprintln(out)
	return t.price() * share
}

// SharedOptions are the options of Shared.
type SharedOptions struct {
	Options               // Load is that of the comparison.
	Steady  workload.Load // Whose requests to the store are counted.
	S3      string        // The binary of versitygw.
	// Postgres is the URL of an empty database. Without one no catalog is measured.
	Postgres string
	Files    int    // Of the catalog, in the end.
	Adapter  string // Our binary; "" is the one that workload.Herringbone finds.
}

// comparedPrefix is where the files of the comparison are.
const comparedPrefix = "compared"

// sharedQuestions are one about most files and one about a series.
func sharedQuestions(l workload.Load) []question {
	q := func(name, expr string) question { return question{name, expr, l.Start, l.End(), time.Hour} }
	return []question{
		q("sum by (mode) (rate()), all files", `sum by (mode) (rate(node_cpu_seconds_total[1h]))`),
		q("rate of one series", `rate(node_cpu_seconds_total{instance="node-0000:9100",cpu="0",mode="user"}[1h])`),
	}
}
