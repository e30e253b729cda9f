package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file compares the space that servers need for the samples of real TSDB blocks.

type sizeOptions struct {
	serverOptions
	Blocks, Root, JSON string
	S3                 string // The path of versitygw. If it is empty, files are local.
	DashboardLabel     string
	Rounds             int
	Timeout            time.Duration
}

func sizeCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("size", "Load the float samples of Prometheus TSDB blocks, and compare the size of day files, aggregates and Iceberg-compatible files.")
	o := sizeOptions{Timeout: 2 * time.Hour}
	c.Arg("blocks", "Directory that contains the blocks, such as a snapshot of Prometheus. It is only read.").Required().StringVar(&o.Blocks)
	o.flags(c, false)
	c.Flag("rounds", "Number of timed dashboard loads, without a page cache. 0 measures no dashboards.").Default("0").IntVar(&o.Rounds)
	c.Flag("dashboard-label", "A dashboard shows a day of all metrics with one value of this label.").Default("instance").StringVar(&o.DashboardLabel)
	c.Flag("versitygw", "Path to the versitygw binary. If set, files are stored in S3, and the bytes that a dashboard fetches are counted.").StringVar(&o.S3)
	c.Flag("root", "Directory in which to keep data and logs. By default, they are temporary.").StringVar(&o.Root)
	runFlags(c, &o.Timeout, &o.JSON)
	return c, func(ctx context.Context) error { return runSize(ctx, o, os.Stdout) }
}

// sizeConfig takes further settings for the compaction block. Compaction stops at day files, as it does in a large store.
// Windows are short, because a day whose samples are in a single window would stay at level 1.
const sizeConfig = `
scrub: {rate: 0B}
storage: {page_cache: 1B}
compaction: {units: [], window: 1h, duty_under_load: 1, %s}
`

const sizeAggregates = "downsampling: [{resolution: 5m, after: 1h}]\n"

type sizeRun struct {
	sizeOptions
	serverTable
	blocks *workload.Blocks
	client *http.Client
	proxy  *workload.Proxy // nil without S3.

	samples int64
	byDay   map[time.Time]int64 // Samples.
}

func runSize(ctx context.Context, o sizeOptions, out io.Writer) (err error) {
	if o.Rounds < 0 {
		return series.Errorf(series.ErrInvalid, "--rounds must not be negative")
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	r := &sizeRun{sizeOptions: o, client: workload.NewClient(dashboardConnections, 10*time.Minute), byDay: map[time.Time]int64{}}
	defer r.client.CloseIdleConnections()
	if r.blocks, err = workload.OpenBlocks(o.Blocks, time.Now()); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.blocks.Close()) }()
	fmt.Fprintln(out, machine())
	o.configure = func(p *workload.Peer) {
		if isHerringbone(p.Name) {
			p.Config = r.config(p.Name, "interval: 24h")
		}
	}
	err = r.withBucket(ctx, func() error {
		return o.withServers(ctx, o.Root, o.Root != "", out, func(servers []*workload.Server) error {
			r.servers = servers
			return r.measure(ctx)
		})
	})
	if len(r.rows) == 0 {
		return err
	}
	r.print(out)
	return errors.Join(err, workload.WriteJSON(o.JSON, r.rows))
}

func (r *sizeRun) config(server, compaction string) string {
	config := fmt.Sprintf(sizeConfig, compaction)
	if r.proxy != nil {
		config += workload.BucketConfig(r.proxy.URL, server) + "cache: {prefetch: 0s}\n"
	}
	return config
}

// withBucket runs f with an S3 server behind r.proxy, if one is wanted.
func (r *sizeRun) withBucket(ctx context.Context, f func() error) (err error) {
	if r.S3 == "" {
		return f()
	}
	root, err := os.MkdirTemp("", "herringbone-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	s3, err := workload.StartS3(ctx, r.S3, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s3.Stop()) }()
	if r.proxy, err = workload.StartProxy(s3.Base); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.proxy.Close()) }()
	return f()
}

func (r *sizeRun) measure(ctx context.Context) error {
	for _, step := range []func(context.Context) error{r.ingest, r.addDayFiles, r.addDashboards, r.addAggregates, r.addIceberg} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// ingest sends each request to all servers in turn, and flushes after each hour of samples. A shorter recording is flushed
// twice, because a single file is not compacted.
func (r *sizeRun) ingest(ctx context.Context) error {
	start, end := r.blocks.Range()
	step := min(time.Hour, end.Sub(start)/2+time.Millisecond)
	for from := start; from.Before(end); from = from.Add(step) {
		before := r.samples
		err := r.blocks.Send(ctx, from, from.Add(step), func(request workload.Request) error {
			r.samples += int64(request.Samples)
			return r.eachServer(func(s *workload.Server) error {
				return workload.NewSender(r.client, s.WriteTarget().URL, workload.DefaultShape()).Send(ctx, request)
			})
		})
		if err == nil && r.samples > before {
			r.byDay[from.Truncate(workload.Day)] += r.samples - before
			err = r.eachServer(func(s *workload.Server) error { return errors.Join(s.Flush(ctx), s.Compact(ctx)) })
		}
		if err != nil {
			return err
		}
	}
	if r.samples == 0 {
		return series.Errorf(series.ErrInvalid, "the blocks in %s have no float samples", r.Blocks)
	}
	return nil
}

func (r *sizeRun) eachServer(f func(*workload.Server) error) error {
	for _, s := range r.servers {
		if err := f(s); err != nil {
			return fmt.Errorf("%s: %w", s.Peer.Name, err)
		}
	}
	return nil
}

// addNodeRow adds a row that applies only to Herringbone.
func (r *sizeRun) addNodeRow(name string, value func(*workload.Server) (float64, error)) error {
	row := tableRow{Name: name, Values: map[string]float64{}}
	err := r.eachServer(func(s *workload.Server) (err error) {
		if isHerringbone(s.Peer.Name) {
			row.Values[s.Peer.Name], err = value(s)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	r.rows = append(r.rows, row)
	return nil
}

// dayLevel is the compaction level of day files.
const dayLevel = 2

// bytesPerSample returns the size of a node's live files of one kind and from one level on, divided by the number of raw samples.
func (r *sizeRun) bytesPerSample(ctx context.Context, s *workload.Server, kind string, minLevel int) (float64, error) {
	const levels = 8 // Sparse data is in longer files than days.
	var names []string
	for level := minLevel; level < levels; level++ {
		names = append(names, fmt.Sprintf(`herringbone_compactor_level_bytes{level="%d",rows=%q}`, level, kind))
	}
	size, err := s.Metric(ctx, names...)
	return size / float64(r.samples), err
}

func (r *sizeRun) addDayFiles(ctx context.Context) error {
	err := r.eachServer(func(s *workload.Server) error {
		if isHerringbone(s.Peer.Name) {
			return s.Reload(ctx, r.config(s.Peer.Name, "level0_age: 0s, settle: 0s, late_age: 0s"))
		}
		return errors.Join(s.WaitIdle(ctx), s.Post(ctx, "/internal/force_merge"))
	})
	if err != nil {
		return err
	}
	return errors.Join(
		r.addDiskUse(ctx, "Bytes per sample", 0, r.samples),
		r.addNodeRow("Of these, in day files", func(s *workload.Server) (float64, error) { return r.bytesPerSample(ctx, s, "samples", dayLevel) }),
		r.addRow("CPU for ingestion and compaction (s)", 0, cpuSeconds),
		r.addRow("Samples stored", 0, func(_ int, s *workload.Server) (float64, error) {
			if !isHerringbone(s.Peer.Name) { // It drops NaN.
				return s.Metric(ctx, `vm_rows{type="storage/small"}`, `vm_rows{type="storage/big"}`)
			}
			n, err := s.Metric(ctx, "herringbone_storage_flushed_samples_total")
			if err == nil && int64(n) != r.samples {
				err = fmt.Errorf("found %.0f samples, expected %d", n, r.samples)
			}
			return n, err
		}),
	)
}

func (r *sizeRun) addAggregates(ctx context.Context) error {
	return r.addNodeRow("Bytes per sample, as 5m aggregates", func(s *workload.Server) (float64, error) {
		if err := errors.Join(s.Reload(ctx, s.Peer.Config+sizeAggregates), s.Compact(ctx)); err != nil {
			return 0, err
		}
		size, err := r.bytesPerSample(ctx, s, "aggregates-5m", 0)
		if err == nil && size == 0 {
			err = errors.New("compaction wrote no aggregates")
		}
		return size, err
	})
}

func (r *sizeRun) addIceberg(ctx context.Context) error {
	return r.addNodeRow("Bytes per sample, Iceberg-compatible", func(s *workload.Server) (float64, error) {
		if err := enableIceberg(ctx, s); err != nil {
			return 0, err
		}
		for {
			if err := s.Compact(ctx); err != nil {
				return 0, err
			}
			pending, err := s.Metric(ctx, "herringbone_compactor_iceberg_pending_files")
			if err != nil {
				return 0, err
			}
			if pending == 0 {
				return r.bytesPerSample(ctx, s, "samples", 0)
			}
			if err := work.Sleep(ctx, time.Second); err != nil {
				return 0, err
			}
		}
	})
}
