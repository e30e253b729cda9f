package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/internal/work"
)

// serverOptions select the servers of a comparison. Each field is a path, or a name to look up in PATH.
type serverOptions struct {
	Prometheus, VictoriaMetrics string // Skipped if empty or not found.
	Baseline                    string // Skipped if empty.
	Adapter                     string
	Iceberg                     bool // Adds a second Adapter, with Iceberg enabled.

	configure func(*workload.Peer) // If set, it changes the settings of each server.
}

const baselineServer, icebergServer, victoriaServer = "baseline", "iceberg", "victoria-metrics"

const herringboneServer, prometheusServer = "herringbone", "prometheus"

func isHerringbone(server string) bool { return server != prometheusServer && server != victoriaServer }

// victoriaLimits keep VictoriaMetrics from rejecting queries over many series, and from evaluating queries at an earlier time.
var victoriaLimits = []string{"-search.maxUniqueTimeseries=20000000", "-search.maxSeries=20000000", "-search.maxTagValues=20000000", "-search.latencyOffset=0s"}

func (o *serverOptions) flags(c *kingpin.CmdClause, prometheus bool) {
	if prometheus {
		o.prometheusFlag(c)
	}
	c.Flag("victoria-metrics", "Path to the VictoriaMetrics binary. Skipped if empty or not found.").Default("victoria-metrics").StringVar(&o.VictoriaMetrics)
	o.herringboneFlags(c)
}

func (o *serverOptions) prometheusFlag(c *kingpin.CmdClause) {
	c.Flag("prometheus", "Path to the Prometheus binary. Skipped if empty or not found.").Default("prometheus").StringVar(&o.Prometheus)
}

func (o *serverOptions) herringboneFlags(c *kingpin.CmdClause) {
	c.Flag("baseline", "Path to another herringbone binary to include, such as the previous release.").StringVar(&o.Baseline)
	adapterFlag(c, &o.Adapter)
}

// peers returns the servers in the order of the reports. The first is the reference for results, and the last is Adapter.
func (o serverOptions) peers(out io.Writer) (peers []workload.Peer, err error) {
	for _, p := range []workload.Peer{workload.Prometheus(o.Prometheus), workload.VictoriaMetrics(o.VictoriaMetrics)} {
		if _, err := exec.LookPath(p.Binary); err == nil {
			peers = append(peers, p)
		} else if p.Binary != "" {
			fmt.Fprintf(out, "%s: skipped: %s %v\n", p.Name, p.Binary, workload.ErrAbsent)
		}
	}
	if o.Baseline != "" {
		p := workload.Herringbone(o.Baseline, "")
		p.Name = baselineServer
		peers = append(peers, p)
	}
	if o.Iceberg {
		p := workload.Herringbone(o.Adapter, "")
		p.Name = icebergServer
		peers = append(peers, p)
	}
	peers = append(peers, workload.Herringbone(o.Adapter, ""))
	for i, p := range peers {
		if _, err := exec.LookPath(p.Binary); err != nil {
			return nil, fmt.Errorf("start %s: %s %w", p.Name, p.Binary, workload.ErrAbsent)
		}
		if o.configure != nil {
			o.configure(&peers[i])
		}
	}
	return peers, nil
}

// withServers runs f with all selected servers, as workload.WithServers does.
func (o serverOptions) withServers(ctx context.Context, parent string, keep bool, out io.Writer, f func([]*workload.Server) error) error {
	peers, err := o.peers(out)
	if err != nil {
		return err
	}
	return workload.WithServers(ctx, parent, keep, peers, func(servers []*workload.Server) error {
		for _, s := range servers {
			fmt.Fprintf(out, "%s: %s; %s\n", s.Peer.Name, s.Version, s.Peer.Sync)
			if s.Peer.Name != icebergServer {
				continue
			}
			if err := enableIceberg(ctx, s); err != nil {
				return err
			}
		}
		if keep {
			fmt.Fprintf(out, "files are in %s\n", filepath.Dir(servers[0].Dir))
		}
		return f(servers)
	})
}

func enableIceberg(ctx context.Context, s *workload.Server) error {
	setting := strings.NewReader(`{"settings": {"iceberg": true}}`)
	if err := workload.Fetch(ctx, workload.NewClient(1, time.Minute), http.MethodPatch, s.Base+"/api/v1/admin/tenants/default", setting, io.Discard); err != nil {
		return fmt.Errorf("enable Iceberg: %w", err)
	}
	return nil
}

// awaitQuiet waits until each server has had a period in which it used less than a tenth of a core. It need not be the same
// period, because one of many nodes is usually busy with a heartbeat.
func awaitQuiet(ctx context.Context, period time.Duration, servers ...*workload.Server) error {
	before := map[*workload.Server]time.Duration{}
	for {
		var busy []*workload.Server
		for _, s := range servers {
			cpu, err := workload.CPUTime(s.PID())
			if err != nil {
				return err
			}
			if before[s] == 0 || cpu-before[s] >= period/10 {
				busy = append(busy, s)
			}
			before[s] = cpu
		}
		if len(busy) == 0 {
			return nil
		}
		servers = busy
		if err := work.Sleep(ctx, period); err != nil {
			return fmt.Errorf("wait for background work to finish: %w", err)
		}
	}
}

// dashboardConnections is the number of connections that a browser opens to one server.
const dashboardConnections = 6

// sendQueries sends queries concurrently, as a dashboard does. It adds their cost to c and returns the responses.
func sendQueries(ctx context.Context, client *http.Client, s *workload.Server, queries []question, c *workload.Cost) ([][]byte, error) {
	return standalone(s).query(ctx, client, pageLoad{[][]question{queries}, dashboardConnections}, c)
}

// checkStored returns an error unless every server has as many samples as the load. It reads all samples, so call it
// after the measurements.
func checkStored(ctx context.Context, servers []*workload.Server, l workload.Load, out io.Writer) error {
	from, to := l.Start, l.End()
	if l.Recording != nil {
		from, to = from.Add(-l.Step), to.Add(l.Step) // Recorded timestamps have jitter.
	}
	return checkSampleCount(ctx, servers, from, to, l.Samples(), out)
}

// checkSampleCount is checkStored for a time range. Staleness markers do not count.
func checkSampleCount(ctx context.Context, servers []*workload.Server, from, to time.Time, expected int64, out io.Writer) (failed error) {
	for _, s := range servers {
		n, err := countSamples(ctx, s, from, to)
		if err == nil && n != expected {
			err = fmt.Errorf("found %d samples, expected %d", n, expected)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("check the samples in %s: %w", s.Peer.Name, err))
		} else {
			fmt.Fprintf(out, "%s: stored all %d samples\n", s.Peer.Name, n)
		}
	}
	return failed
}

// countSamples queries one metric at a time, because count_over_time drops the name that distinguishes the series.
func countSamples(ctx context.Context, s *workload.Server, from, to time.Time) (n int64, err error) {
	client := workload.NewClient(1, 5*time.Minute)
	defer client.CloseIdleConnections()
	ask := func(q question) (answer, error) {
		var text bytes.Buffer
		if err := workload.Fetch(ctx, client, http.MethodGet, q.address(s.Base), nil, &text); err != nil {
			return nil, err
		}
		return parseAnswer(text.Bytes())
	}
	names, err := ask(listQuery("/api/v1/label/__name__/values", "", from, to))
	if err != nil {
		return 0, err
	}
	for name := range names {
		query := fmt.Sprintf("sum(count_over_time({__name__=%q}[%dms]))", name, to.Sub(from).Milliseconds())
		count, err := ask(instantQuery(query, to.Add(-time.Millisecond)).uncached())
		if err != nil {
			return 0, err
		}
		n += int64(count.sum())
	}
	return n, nil
}

func machine() string {
	return fmt.Sprintf("machine: %d CPUs, %s/%s", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH)
}
