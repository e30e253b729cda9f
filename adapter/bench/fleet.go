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
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/alecthomas/kingpin/v2"
	"golang.org/x/sync/errgroup"

	"herringbone/adapter/bench/workload"
	"herringbone/storage/series"
)

// This file compares servers on real data: a recording of exporters, and a fleet of hosts derived from it.

type fleetOptions struct {
	Recording                          string
	Hosts, Rounds                      int
	Duration, Settle                   time.Duration
	VictoriaMetrics, Adapter, Baseline string
	Root, JSON                         string
}

func fleetCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("fleet", "Compare Herringbone with VictoriaMetrics on a fleet of hosts derived from a recording: disk usage, ingestion, a host dashboard and alerts.")
	var o fleetOptions
	c.Arg("recording", "File from the record command, or any export in that format that includes a node exporter.").Required().StringVar(&o.Recording)
	c.Flag("hosts", "Number of hosts.").Default("100").IntVar(&o.Hosts)
	c.Flag("duration", "Time range of the fleet's samples.").Default("6h").DurationVar(&o.Duration)
	c.Flag("rounds", "Number of timed dashboard loads and alert evaluations. Each load is for a different host.").Default("15").IntVar(&o.Rounds)
	c.Flag("settle", "Time allowed for flushes and compactions after the load, included in the measurements.").Default("60s").DurationVar(&o.Settle)
	c.Flag("victoria-metrics", "Path to the VictoriaMetrics binary. Skipped if not found.").Default("victoria-metrics").StringVar(&o.VictoriaMetrics)
	c.Flag("adapter", "Path to the herringbone binary. By default, it is looked up next to this binary and then in PATH.").StringVar(&o.Adapter)
	c.Flag("baseline", "Path to another herringbone binary to include, such as the previous release.").StringVar(&o.Baseline)
	c.Flag("root", "Directory in which to keep data and logs. By default, they are temporary.").StringVar(&o.Root)
	c.Flag("json", "Write the results to this file as JSON.").StringVar(&o.JSON)
	return c, func(ctx context.Context) error { return runFleet(ctx, o, os.Stdout) }
}

// fleetRow is one measurement of all servers.
type fleetRow struct {
	Name   string             `json:"name"`
	Values map[string]float64 `json:"values"` // By server.
}

type fleetRun struct {
	fleetOptions
	recording *workload.Recording
	peers     []workload.Peer
	client    *http.Client
	out       io.Writer
	rows      []fleetRow
}

func runFleet(ctx context.Context, o fleetOptions, out io.Writer) (err error) {
	if o.Rounds < 1 || o.Rounds*2+2 > o.Hosts {
		return series.Errorf(series.ErrInvalid, "--rounds must be at least 1, and --hosts at least %d so that no dashboard is loaded twice", max(o.Rounds, 1)*2+2)
	}
	r := &fleetRun{fleetOptions: o, client: workload.NewClient(dashboardConnections, time.Minute), out: out}
	if r.recording, err = workload.ReadRecording(o.Recording); err != nil {
		return err
	}
	if r.Adapter, err = workload.Adapter(o.Adapter); err != nil {
		return err
	}
	all := workload.All("", o.VictoriaMetrics, r.Adapter)
	r.peers = []workload.Peer{all[2], all[1]}
	if o.Baseline != "" {
		all[2].Name, all[2].Binary = "baseline", o.Baseline
		r.peers = append(r.peers, all[2])
	}
	fmt.Fprintf(out, "recording: %v\n", r.recording)
	if err := r.withServers(ctx, r.storeRecording); err != nil {
		return err
	}
	if err := r.withServers(ctx, r.loadAndQuery); err != nil {
		return err
	}
	r.print()
	return workload.WriteJSON(o.JSON, r.rows)
}

// withServers runs f with empty servers.
func (r *fleetRun) withServers(ctx context.Context, f func(context.Context, []*workload.Server) error) (err error) {
	root, err := os.MkdirTemp(r.Root, "herringbone-bench-")
	if err != nil {
		return err
	}
	var servers []*workload.Server
	defer func() {
		for _, s := range servers {
			err = errors.Join(err, s.Stop())
		}
		if r.Root == "" {
			err = errors.Join(err, os.RemoveAll(root))
		}
	}()
	for _, p := range r.peers {
		s, err := p.Start(ctx, root)
		if p.Binary != r.Baseline && leftOut(r.out, p, r.Adapter, err) {
			continue
		}
		if err != nil {
			return err
		}
		fmt.Fprintf(r.out, "%s: %s at %s\n", p.Name, s.Version, s.Base)
		servers = append(servers, s)
	}
	return f(ctx, servers)
}

func (r *fleetRun) set(row, server string, v float64) {
	i := slices.IndexFunc(r.rows, func(r fleetRow) bool { return r.Name == row })
	if i < 0 {
		i, r.rows = len(r.rows), append(r.rows, fleetRow{Name: row, Values: map[string]float64{}})
	}
	r.rows[i].Values[server] = v
}

// storeRecording measures the disk usage of the recording itself.
func (r *fleetRun) storeRecording(ctx context.Context, servers []*workload.Server) error {
	for _, s := range servers {
		f, err := os.Open(r.Recording)
		if err != nil {
			return err
		}
		if _, err := request(ctx, r.client, http.MethodPost, s.Base+"/api/v1/import", f); err != nil { // It closes f.
			return fmt.Errorf("import into %s: %w", s.Peer.Name, err)
		}
		if err := workload.Post(ctx, r.client, s.WriteTarget().After); err != nil {
			return err
		}
	}
	if err := workload.Pause(ctx, r.Settle/4); err != nil {
		return err
	}
	return r.diskUse(ctx, servers, "Bytes per sample, recording", int64(r.recording.Samples))
}

// diskUse measures the live files with samples and indexes. The directories also hold files that compaction has
// replaced, so the sizes come from the servers' metrics.
func (r *fleetRun) diskUse(ctx context.Context, servers []*workload.Server, row string, samples int64) error {
	for _, s := range servers {
		size, err := r.sumOfMetric(ctx, s, s.Peer.Size)
		if err != nil {
			return fmt.Errorf("disk usage of %s: %w", s.Peer.Name, err)
		}
		r.set(row, s.Peer.Name, size/float64(samples))
	}
	return nil
}

func (r *fleetRun) sumOfMetric(ctx context.Context, s *workload.Server, name string) (sum float64, err error) {
	page, err := get(ctx, r.client, s.Base+"/metrics")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(page)) {
		if fields := strings.Fields(line); strings.HasPrefix(line, name+"{") {
			v, err := strconv.ParseFloat(fields[len(fields)-1], 64)
			if err != nil {
				return 0, err
			}
			sum += v
		}
	}
	if sum == 0 {
		return 0, fmt.Errorf("%s is 0; try a longer --settle", name)
	}
	return sum, nil
}

func (r *fleetRun) loadAndQuery(ctx context.Context, servers []*workload.Server) error {
	w := defaultWriteOptions()
	w.Load = workload.Load{Series: r.Hosts * r.recording.SeriesPerHost(), Duration: r.Duration, Step: r.recording.Interval, Seed: 1, Recording: r.recording}
	w.Shape.Connections, w.Shape.Pregenerate, w.Settle, w.Timeout = 4, false, r.Settle, 2*time.Hour
	for _, s := range servers {
		w.Targets = append(w.Targets, s.WriteTarget())
	}
	written, err := measureWrites(ctx, &w, io.Discard)
	if err != nil {
		return err
	}
	if err := r.diskUse(ctx, servers, "Bytes per sample, fleet", w.Load.Samples()); err != nil {
		return err
	}
	for _, result := range written {
		row := fmt.Sprintf("Ingest CPU, %d hosts × %d series × %v (s)", r.Hosts, r.recording.SeriesPerHost(), r.Duration)
		r.set(row, result.Target, result.TotalCPU*float64(result.Samples)/1e6)
		r.set("Peak memory after ingest (MB)", result.Target, float64(result.PeakBytes)/1e6)
	}
	if err := r.query(ctx, servers, w.Load.End()); err != nil {
		return err
	}
	for _, s := range servers {
		m, err := workload.ReadMemory(s.PID())
		if err != nil {
			return err
		}
		r.set("Peak memory after the queries (MB)", s.Peer.Name, float64(m.Peak)/1e6)
	}
	return nil
}

// query measures dashboards and alerts. No request is repeated, so results caches stay enabled.
func (r *fleetRun) query(ctx context.Context, servers []*workload.Server, end time.Time) error {
	metrics := r.recording.MetricNames()
	for i, span := range []time.Duration{time.Hour, 6 * time.Hour} {
		row := fmt.Sprintf("CPU for a %d-query host dashboard, %.0f h (ms)", len(hostDashboard(metrics, "")), span.Hours())
		err := r.measure(ctx, servers, row, func(round int) (requests []string) {
			for _, q := range hostDashboard(metrics, workload.HostName(2*round+i)) {
				requests = append(requests, "/api/v1/query_range?"+url.Values{
					"query": {q}, "start": {workload.UnixSeconds(end.Add(-span))}, "end": {workload.UnixSeconds(end)}, "step": {fmt.Sprint((span / 240).Seconds())},
				}.Encode())
			}
			return requests
		})
		if err != nil {
			return err
		}
	}
	return r.measure(ctx, servers, fmt.Sprintf("CPU for %d alert expressions over all hosts (ms)", len(fleetAlerts)), func(round int) (requests []string) {
		at := workload.UnixSeconds(end.Add(time.Duration(round-r.Rounds-1) * time.Minute))
		for _, q := range fleetAlerts {
			requests = append(requests, "/api/v1/query?"+url.Values{"query": {q}, "time": {at}}.Encode())
		}
		return requests
	})
}

// dashboardConnections is the number of connections that a browser opens to one server.
const dashboardConnections = 6

// measure records the median CPU time of a round of requests. The servers take turns, and round 0 is not timed.
func (r *fleetRun) measure(ctx context.Context, servers []*workload.Server, row string, requests func(round int) []string) error {
	times := make([][]time.Duration, len(servers))
	for round := range r.Rounds + 1 {
		for i, s := range servers {
			before, err := workload.CPUTime(s.PID())
			if err != nil {
				return err
			}
			if err := r.send(ctx, s, requests(round)); err != nil {
				return err
			}
			after, err := workload.CPUTime(s.PID())
			if err != nil {
				return err
			}
			times[i] = append(times[i], after-before)
		}
	}
	for i, s := range servers {
		r.set(row, s.Peer.Name, workload.Summarise(times[i][1:]).P50)
	}
	return nil
}

// send fails if a request fails, or if no request returns any series.
func (r *fleetRun) send(ctx context.Context, s *workload.Server, requests []string) error {
	found := make([]bool, len(requests))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(dashboardConnections)
	for i, path := range requests {
		g.Go(func() error {
			body, err := get(ctx, r.client, s.Base+path)
			if err != nil {
				return fmt.Errorf("%s: %s: %w", s.Peer.Name, path, err)
			}
			found[i] = bytes.Contains(body, []byte(`"metric"`))
			return nil
		})
	}
	if err := g.Wait(); err != nil || slices.Contains(found, true) {
		return err
	}
	return fmt.Errorf("%s returned no series for any of %d queries", s.Peer.Name, len(requests))
}

func (r *fleetRun) print() {
	t := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	fmt.Fprint(t, "\nWorkload")
	for _, p := range r.peers {
		fmt.Fprint(t, "\t", p.Name)
	}
	fmt.Fprintf(t, "\t%s / %s\n", r.peers[0].Name, r.peers[1].Name)
	for _, row := range r.rows {
		fmt.Fprint(t, row.Name)
		for _, p := range r.peers {
			fmt.Fprint(t, "\t", known("%.4g", row.Values[p.Name]))
		}
		fmt.Fprintf(t, "\t%s\n", known("%.2f", workload.Ratio(row.Values[r.peers[0].Name], row.Values[r.peers[1].Name])))
	}
	_ = t.Flush()
}
