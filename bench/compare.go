package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"time"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// compareOptions say what to run against all peers of this machine.
type compareOptions struct {
	// Write and Query hold what the two programs need; their targets are filled in.
	Write writeOptions
	Query QueryOptions
	// ShowWrite and ShowQuery choose what is reported. Without ShowWrite the load
	// is still written, or there would be nothing to ask for.
	ShowWrite, ShowQuery bool
	serverOptions
	Root string // Directory for all files; empty is a temporary one.
	Keep bool   // Leave the files there.
	JSON string // File for all results; empty is none.
}

func defaultCompareOptions() compareOptions {
	o := compareOptions{Write: defaultWriteOptions(), Query: defaultQueryOptions(), ShowWrite: true, ShowQuery: true}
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
	// Dashboards are there if they were asked for.
	Dashboards []dashboardResult `json:"dashboards,omitempty"`
}

// compare starts the peers and our own binary on free loopback ports, writes the
// load to each, asks each the questions, prints the tables and stops exactly the
// processes it started, whatever happened. Errors are those of Write and Query.
func compare(ctx context.Context, o compareOptions, out io.Writer) error {
	if !o.ShowWrite && !o.ShowQuery {
		return series.Errorf(series.ErrInvalid, "nothing to compare: enable --write, --query or both")
	}
	fmt.Fprintln(out, machine())
	return o.withServers(ctx, o.Root, o.Keep, out, func(servers []*workload.Server) error { return o.run(ctx, servers, out) })
}

func (o compareOptions) run(ctx context.Context, servers []*workload.Server, out io.Writer) error {
	found := comparison{CPUs: runtime.NumCPU(), Versions: map[string]string{}, Sync: map[string]string{}}
	for _, s := range servers {
		found.Versions[s.Peer.Name], found.Sync[s.Peer.Name] = s.Version, s.Peer.Sync
		o.Write.Targets = append(o.Write.Targets, s.WriteTarget())
		o.Query.Targets = append(o.Query.Targets, s.QueryTarget())
		if s.Peer.Name != victoriaServer { // It extrapolates rates differently.
			o.Query.MustMatch = append(o.Query.MustMatch, s.Peer.Name)
		}
	}
	var errs []error
	var err error
	found.Writes, err = measureWrites(ctx, &o.Write, out)
	errs = append(errs, err)
	found.Load, o.Query.Load = o.Write.Load, o.Write.Load
	if o.ShowWrite && len(found.Writes) > 0 {
		printWrites(out, o.Write, found.Writes)
	}
	if o.ShowQuery && ctx.Err() == nil {
		found.Queries, err = measureQueries(ctx, &o.Query, out)
		errs = append(errs, err)
		if len(found.Queries) > 0 {
			printQueries(out, o.Query, found.Queries)
		}
	}
	if o.Query.Dashboards.Enabled && ctx.Err() == nil {
		found.Dashboards, err = askDashboards(ctx, &o.Query, out)
		errs = append(errs, err)
	}
	if len(found.Writes) > 0 && ctx.Err() == nil {
		errs = append(errs, checkStored(ctx, servers, found.Load, out))
	}
	return errors.Join(append(errs, workload.WriteJSON(o.JSON, found))...)
}
