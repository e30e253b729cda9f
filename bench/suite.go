package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// A suite is generated data, and the views of it that users load. It has these rows, which --only selects by name:
//
//	SUITE/ingest   the cost of writing the data to an empty server (suitestore.go)
//	VIEW/first     the CPU time of a load without a results cache (suiteviews.go)
//	VIEW/refresh   the CPU time of a repeated load after new samples have arrived
//	VIEW/plan      the queries that Herringbone does not cache, or leaves to Prometheus' engine (suiteplans.go)
//	VIEW/cold      the CPU time of a first load after a restart (suitecold.go)
//	SUITE/viewers  the CPU time of many first loads at once
//
// The servers take turns in each round, and Herringbone must return the same results as Prometheus. A cluster must return
// the same results as one node (suitetopologies.go).
type suite struct {
	name     string
	generate workload.Generator
	hourly   bool // Herringbone has hourly aggregates of all but the last day.
	views    []suiteView

	// ingestChecks are instant queries that verify what was ingested. Only a suite with some has an ingest row.
	ingestChecks []string

	hasViewers  bool                    // It has a viewers row.
	forClusters func([]suiteView) suite // If set, it returns the suite to run with --topology.
}

// suiteView is a dashboard with its time range, or a set of rules.
type suiteView struct {
	dashboard
	name string
	span time.Duration

	withoutViewers bool // It is not part of the viewers row.
	hasCold        bool // It has a cold row. It must have no variables, because choosing them would warm a server.
}

type suiteOptions struct {
	serverOptions
	topologyOptions
	Extent               workload.Extent
	Only                 *regexp.Regexp
	Rounds               int
	Variables            map[string]string
	Store, Profile, JSON string
	Timeout              time.Duration
}

// newSuiteOptions adds the flags of all suites, except for those that select servers and the number of pods or series.
func newSuiteOptions(c *kingpin.CmdClause, duration, interval time.Duration) *suiteOptions {
	o := &suiteOptions{Extent: workload.Extent{Interval: interval}, Variables: map[string]string{}, Timeout: 2 * time.Hour}
	c.Flag("duration", "Time range of the samples.").Default(duration.String()).DurationVar(&o.Extent.Duration)
	c.Flag("only", "Measure only the rows whose name contains a match of this regular expression. Names end in /ingest, /first, /refresh, /plan, /cold or /viewers.").Default(".").RegexpVar(&o.Only)
	c.Flag("rounds", "Number of timed loads per row and server. Their median and range are reported.").Default("5").IntVar(&o.Rounds)
	c.Flag("store", "Directory in which to keep each server's data for later runs. Queries use a copy. By default, it is temporary.").StringVar(&o.Store)
	c.Flag("profile", "Directory for a CPU profile of Herringbone for each row. Profiles come from additional loads, which are not timed.").StringVar(&o.Profile)
	runFlags(c, &o.Timeout, &o.JSON)
	return o
}

// suiteRun is the state of one suite's measurements.
type suiteRun struct {
	suiteOptions
	suite
	*suiteReport
	client *http.Client

	printedVersions bool

	// While views are measured:
	deployments []*deployment
	feed        workload.Feed // Of the scrapes after the stored ones. It is created on first use.
	scrapes     int           // That the servers have.
}

// writable returns the deployments that need their own copy of each write.
func (r *suiteRun) writable() []*deployment {
	return slices.DeleteFunc(slices.Clone(r.deployments), func(d *deployment) bool { return d.readOnly })
}

// nodes returns each server once.
func (r *suiteRun) nodes() (all []*workload.Server) {
	for _, d := range r.deployments {
		all = append(all, d.backends...)
	}
	return all
}

func (s suite) rowNames() (names []string) {
	if len(s.ingestChecks) > 0 {
		names = append(names, s.name+"/ingest")
	}
	for _, v := range s.views {
		names = append(names, v.rowNames()...)
		if v.hasCold {
			names = append(names, v.coldRow())
		}
	}
	if s.hasViewers {
		names = append(names, s.name+"/viewers")
	}
	return names
}

func (o suiteOptions) validate(rows []string) error {
	switch {
	case o.Rounds < 1 || o.Rounds > 100:
		return series.Errorf(series.ErrInvalid, "--rounds is %d, but must be between 1 and 100", o.Rounds)
	case !slices.ContainsFunc(rows, o.Only.MatchString):
		return series.Errorf(series.ErrInvalid, "--only=%v matches none of the rows %v", o.Only, rows)
	}
	return errors.Join(o.Extent.Validate(), o.validateTopologies(o.Extent))
}

func runSuites(ctx context.Context, o suiteOptions, out io.Writer, suites ...suite) (err error) {
	var rows []string
	for _, s := range suites {
		rows = append(rows, s.rowNames()...)
	}
	if err := o.validate(rows); err != nil {
		return err
	}
	peers, err := o.peers(out)
	if err != nil {
		return err
	}
	if o.Store == "" {
		if o.Store, err = os.MkdirTemp("", "herringbone-bench-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(o.Store)) }()
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	client := workload.NewClient(max(1, o.Viewers)*dashboardConnections, 10*time.Minute)
	defer client.CloseIdleConnections()

	fmt.Fprintf(out, "%s; median (range) of %d rounds\n", machine(), o.Rounds)
	if peers[0].Name != prometheusServer && !o.hasClusters() {
		fmt.Fprintln(out, "warning: results are not checked without --prometheus")
	}
	report := &suiteReport{out: out, Plans: map[string]planCounts{}, clusters: o.measuredTopologies()}
	for _, s := range suites {
		r := &suiteRun{suiteOptions: o, suite: s, suiteReport: report, client: client}
		if err = r.run(ctx, peers); err != nil {
			break
		}
	}
	return errors.Join(err, report.finish(), workload.WriteJSON(o.JSON, report))
}

func (r *suiteRun) run(ctx context.Context, peers []workload.Peer) error {
	if r.hasClusters() {
		return r.runTopologies(ctx, peers)
	}
	if err := r.openStore(); err != nil {
		return fmt.Errorf("open the store: %w", err)
	}
	if row := r.name + "/ingest"; len(r.ingestChecks) > 0 && r.Only.MatchString(row) {
		if err := r.measureIngestion(ctx, row, peers); err != nil {
			return fmt.Errorf("%s: %w", row, err)
		}
	}
	for _, v := range r.views {
		if v.hasCold && r.Only.MatchString(v.coldRow()) {
			if err := r.measureColdLoads(ctx, v, peers); err != nil {
				return fmt.Errorf("%s: %w", v.coldRow(), err)
			}
		}
	}
	isSelected := func(v suiteView) bool { return slices.ContainsFunc(v.rowNames(), r.Only.MatchString) }
	if !slices.ContainsFunc(r.views, isSelected) {
		return nil
	}
	return r.withStoredServers(ctx, peers, func(servers []*workload.Server) error {
		r.useStoredServers(servers)
		return r.measureViews(ctx)
	})
}

// useStoredServers directs loads to servers that have just been started on the stored data.
func (r *suiteRun) useStoredServers(servers []*workload.Server) {
	r.deployments, r.scrapes = nil, r.Extent.Scrapes()
	for _, s := range servers {
		r.deployments = append(r.deployments, standalone(s))
	}
}
