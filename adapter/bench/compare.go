package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"herringbone/adapter/bench/workload"
	"herringbone/storage/series"
)

// compareOptions say what to run against all peers of this machine.
type compareOptions struct {
	// write and Query hold what the two programs need; their targets are filled in.
	Write writeOptions
	Query QueryOptions
	// ShowWrite and ShowQuery choose what is reported. Without ShowWrite the load
	// is still written, or there would be nothing to ask for.
	ShowWrite, ShowQuery bool
	// Binaries: paths, or names to look for on PATH. A peer that is not there is
	// left out; Adapter must be there.
	Prometheus, VictoriaMetrics, Adapter string
	Root                                 string // Directory for all files; empty is a temporary one.
	Keep                                 bool   // Leave the files there.
	JSON                                 string // File for all results; empty is none.
}

// defaultCompareOptions compare our binary with the peers on PATH.
func defaultCompareOptions() compareOptions {
	o := compareOptions{
		Write: defaultWriteOptions(), Query: defaultQueryOptions(), ShowWrite: true, ShowQuery: true,
		Prometheus: "prometheus", VictoriaMetrics: "victoria-metrics",
	}
	o.Write.Settle = 75 * time.Second // Prometheus looks once a minute whether to compact.
	return o
}

// comparison is what the JSON file holds.
type comparison struct {
	CPUs     int               `json:"cpus"`
	Load     workload.Load     `json:"load"`
	Versions map[string]string `json:"versions"`
	Sync     map[string]string `json:"sync"`
	Writes   []writeResult     `json:"writes"`
	Queries  []queryResult     `json:"queries,omitempty"`
	// dashboards are there if they were asked for.
	Dashboards []dashboardResult `json:"dashboards,omitempty"`
}

// compare starts the peers and our own binary on free loopback ports, writes the
// load to each, asks each the questions, prints the tables and stops exactly the
// processes it started, whatever happened. Errors are those of Write and Query.
func compare(ctx context.Context, o compareOptions, out io.Writer) (err error) {
	if !o.ShowWrite && !o.ShowQuery {
		return series.Errorf(series.ErrInvalid, "nothing to compare: enable --write, --query or both")
	}
	root, err := os.MkdirTemp(o.Root, "herringbone-bench-")
	if err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	defer func() {
		if o.Keep {
			fmt.Fprintf(out, "files are in %s\n", root)
			return
		}
		err = errors.Join(err, os.RemoveAll(root))
	}()
	servers, err := startAll(ctx, o, root, out)
	defer func() {
		for _, s := range servers {
			err = errors.Join(err, s.Stop())
		}
	}()
	if err != nil {
		return err
	}
	return o.run(ctx, servers, out)
}

// startAll starts what is there. On an error the servers that run are returned
// too, to be stopped.
func startAll(ctx context.Context, o compareOptions, root string, out io.Writer) ([]*workload.Server, error) {
	var err error
	if o.Adapter, err = workload.Adapter(o.Adapter); err != nil {
		return nil, err
	}
	fmt.Fprintf(out, "machine: %d CPUs, %s/%s\n", runtime.NumCPU(), runtime.GOOS, runtime.GOARCH)
	var servers []*workload.Server
	for _, p := range workload.All(o.Prometheus, o.VictoriaMetrics, o.Adapter) {
		s, err := p.Start(ctx, root)
		if leftOut(out, p, o.Adapter, err) {
			continue
		}
		if err != nil {
			return servers, err
		}
		fmt.Fprintf(out, "%s: %s; %s\n", p.Name, s.Version, p.Sync)
		servers = append(servers, s)
	}
	return servers, nil
}

// leftOut reports whether a store could not be started because its binary is not on this
// machine, and writes so to out. Our own binary, adapter, must be there.
func leftOut(out io.Writer, p workload.Peer, adapter string, err error) bool {
	if !errors.Is(err, workload.ErrAbsent) || p.Binary == adapter {
		return false
	}
	fmt.Fprintf(out, "%s: skipped: %v\n", p.Name, err)
	return true
}

func (o compareOptions) run(ctx context.Context, servers []*workload.Server, out io.Writer) error {
	found := comparison{CPUs: runtime.NumCPU(), Versions: map[string]string{}, Sync: map[string]string{}}
	for _, s := range servers {
		found.Versions[s.Peer.Name], found.Sync[s.Peer.Name] = s.Version, s.Peer.Sync
		o.Write.Targets = append(o.Write.Targets, s.WriteTarget())
		o.Query.Targets = append(o.Query.Targets, s.QueryTarget())
	}
	var errs []error
	var err error
	found.Writes, err = measureWrites(ctx, &o.Write, out)
	errs = append(errs, err)
	found.Load = o.Write.Load
	if o.ShowWrite && len(found.Writes) > 0 {
		printWrites(out, o.Write, found.Writes)
	}
	if o.ShowQuery && ctx.Err() == nil {
		o.Query.Load = o.Write.Load
		found.Queries, err = measureQueries(ctx, &o.Query, out)
		errs = append(errs, err)
		if len(found.Queries) > 0 {
			printQueries(out, o.Query, found.Queries)
		}
	}
	if o.Query.Dashboards.Enabled && ctx.Err() == nil {
		o.Query.Load = o.Write.Load
		found.Dashboards, err = askDashboards(ctx, &o.Query, out)
		errs = append(errs, err)
	}
	return errors.Join(append(errs, workload.WriteJSON(o.JSON, found))...)
}
