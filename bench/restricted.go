package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// This file measures the CPU time of an SQL scan that is restricted by label, in the node and its workers together.

type restrictedOptions struct {
	serverOptions
	Versitygw    string
	Series, Runs int
}

// restrictedScan has integer results, so all responses for one team must be equal.
const restrictedScan = "SELECT team, count(*), sum(value)::BIGINT, max(time) FROM requests_total GROUP BY team ORDER BY team"

// restrictedSamples is the number of samples of each series, which cover one day.
const restrictedSamples = 2880

// restrictedShares starts with the unrestricted scan, with which the others are compared.
var restrictedShares = []struct{ name, selector string }{
	{"unrestricted", ""}, {"1%", `{team="a"}`}, {"30%", `{team=~"a|b"}`}, {"90%", `{team=~"a|b|c"}`},
}

// teamOfPod spreads the series of each team over the whole file.
func teamOfPod(pod int) string {
	i, _ := slices.BinarySearch([]int{1, 30, 90}, pod*37%100+1)
	return []string{"a", "b", "c", "d"}[i]
}

func restrictedCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("restricted", "Measure the CPU time of SQL scans by teams that may read 1%, 30% and 90% of a table.")
	var o restrictedOptions
	o.herringboneFlags(c)
	c.Flag("versitygw", "Path to the versitygw binary. Without it, object storage is not measured.").StringVar(&o.Versitygw)
	c.Flag("series", "Number of series, each with one day of samples.").Default("2000").IntVar(&o.Series)
	c.Flag("runs", "Number of repetitions after the first scan.").Default("3").IntVar(&o.Runs)
	return c, func(ctx context.Context) error { return o.run(ctx, os.Stdout) }
}

func (o restrictedOptions) run(ctx context.Context, out io.Writer) error {
	if o.Series < 100 || o.Runs < 1 {
		return series.Errorf(series.ErrInvalid, "--series (%d) must be at least 100, and --runs (%d) at least 1", o.Series, o.Runs)
	}
	if _, err := fmt.Fprintf(out, "%s\n%d rows: %s\n", machine(), o.Series*restrictedSamples, restrictedScan); err != nil {
		return err
	}
	table := newTable(out, "CPU ms\tshare\tserver\tfirst\trepeated\tfirst/baseline\trepeated/baseline\tfirst/unrestricted\trepeated/unrestricted\t")
	err := o.measure(ctx, table, "local", func(*workload.Peer) {})
	if err == nil {
		err = o.measure(ctx, table, "partitioned", func(p *workload.Peer) {
			p.Config = "storage: {partition_tags: {default: [{label: team, buckets: 0}]}}\n"
		})
	}
	if err == nil && o.Versitygw != "" {
		err = o.measureBucket(ctx, table)
	}
	return errors.Join(err, table.Flush())
}

func (o restrictedOptions) measureBucket(ctx context.Context, table io.Writer) (err error) {
	root, err := os.MkdirTemp("", "herringbone-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	s3, err := workload.StartS3(ctx, o.Versitygw, root)
	if err != nil {
		return err
	}
	err = o.measure(ctx, table, "bucket", func(p *workload.Peer) { p.Config = workload.BucketConfig(s3.Base, p.Name) })
	return errors.Join(err, s3.Stop())
}

// measure adds the rows for one kind of storage to the table.
func (o restrictedOptions) measure(ctx context.Context, table io.Writer, storage string, configure func(*workload.Peer)) error {
	o.configure = configure
	return o.withServers(ctx, "", false, io.Discard, func(servers []*workload.Server) error {
		if err := o.load(ctx, servers); err != nil {
			return fmt.Errorf("write load: %w", err)
		}
		unrestricted := make([]*scanCost, len(servers))
		for _, share := range restrictedShares {
			var baseline *scanCost
			for i, s := range servers {
				c, err := o.scan(ctx, s, share.selector)
				if err != nil {
					return err
				}
				baseline, unrestricted[i] = cmp.Or(baseline, c), cmp.Or(unrestricted[i], c)
				if !bytes.Equal(c.response, baseline.response) {
					return fmt.Errorf("results for %s differ: %s and %s", share.name, baseline.response, c.response)
				}
				_, err = fmt.Fprintf(table, "%s\t%s\t%s\t%.0f\t%.0f\t%s\t%s\t\n", storage, share.name, s.Peer.Name,
					c.first, c.repeated, c.ratios(baseline), c.ratios(unrestricted[i]))
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// load imports the same counters into all servers, and compacts them.
func (o restrictedOptions) load(ctx context.Context, servers []*workload.Server) error {
	client, rng := workload.NewClient(1, 5*time.Minute), rand.New(rand.NewPCG(1, 1))
	defer client.CloseIdleConnections()
	start := time.Now().Add(-48 * time.Hour).Truncate(24 * time.Hour).UnixMilli()
	var body []byte
	for pod := range o.Series {
		body = appendCounter(body, rng, pod, start)
		if len(body) < 4<<20 && pod < o.Series-1 {
			continue
		}
		for _, s := range servers {
			if err := workload.Fetch(ctx, client, http.MethodPost, s.Base+"/api/v1/import", bytes.NewReader(body), io.Discard); err != nil {
				return err
			}
		}
		body = nil
	}
	for _, s := range servers {
		if err := s.WaitIdle(ctx); err != nil {
			return err
		}
	}
	return nil
}

// appendCounter appends one series as a line of the JSON import format.
func appendCounter(b []byte, rng *rand.Rand, pod int, start int64) []byte {
	const step = series.DayMillis / restrictedSamples
	b = fmt.Appendf(b, `{"metric":{"__name__":"requests_total","pod":"pod-%06d","team":%q},"timestamps":[`, pod, teamOfPod(pod))
	start += rng.Int64N(step)
	for i := range int64(restrictedSamples) {
		b = append(strconv.AppendInt(b, start+i*step, 10), ',')
	}
	b = append(b[:len(b)-1], `],"values":[`...)
	var value int64
	for range restrictedSamples {
		value += rng.Int64N(100)
		b = append(strconv.AppendInt(b, value, 10), ',')
	}
	return append(b[:len(b)-1], "]}\n"...)
}

// scanCost has CPU times in milliseconds.
type scanCost struct {
	first, repeated float64 // With empty caches, and the median of the repetitions.
	response        []byte
}

// ratios returns two cells of the table.
func (c *scanCost) ratios(to *scanCost) string {
	return fmt.Sprintf("%.2f\t%.2f", workload.Ratio(c.first, to.first), workload.Ratio(c.repeated, to.repeated))
}

// scan restarts a server with empty caches, and measures restrictedScan.
func (o restrictedOptions) scan(ctx context.Context, s *workload.Server, selector string) (*scanCost, error) {
	s.Kill()
	if err := os.RemoveAll(filepath.Join(s.Dir, "data", "cache")); err != nil {
		return nil, err
	}
	if _, err := s.Restart(ctx); err != nil {
		return nil, err
	}
	for range 3 { // Starting the workers is not part of a scan.
		if _, err := s.Get(ctx, "/api/v1/sql?query=SELECT+1"); err != nil {
			return nil, err
		}
	}
	if err := awaitQuiet(ctx, 300*time.Millisecond, s); err != nil {
		return nil, err
	}
	params := url.Values{"query": {restrictedScan}, "format": {"csv"}}
	if selector != "" {
		params.Set("extra_filters[]", selector)
	}
	c := &scanCost{}
	var times []float64
	for range 1 + o.Runs {
		var cost workload.Cost
		err := cost.Measure(workload.CPUTimeWithChildren, s.PID(), func() error {
			response, err := s.Get(ctx, "/api/v1/sql?"+params.Encode())
			c.response = append(c.response, response...)
			return err
		})
		if err != nil {
			return nil, err
		}
		times = append(times, workload.Millis(cost.CPU))
	}
	slices.Sort(times[1:])
	c.first, c.repeated = times[0], times[1+o.Runs/2]
	return c, nil
}
