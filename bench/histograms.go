package main

import (
	"context"
	"os"
	"time"

	"github.com/alecthomas/kingpin/v2"
	"github.com/prometheus/common/model"

	"herringbone/bench/workload"
)

// This file has the suite for native histograms. Its only peer is Prometheus.

func histogramsCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := app.Command("histograms", "Compare Herringbone with Prometheus on ingesting and querying native histograms, and check every result.")
	o := newSuiteOptions(c, 12*time.Hour, 15*time.Second)
	o.prometheusFlag(c)
	o.herringboneFlags(c)
	c.Flag("series", "Number of histograms, in 20 jobs.").Default("2000").IntVar(&o.Extent.Count)
	restarts := c.Flag("restarts", "Restart the processes every few hours, and change the schema as an OpenTelemetry SDK does.").Bool()
	return c, func(ctx context.Context) error {
		s := suite{name: "histograms", generate: workload.SteadyHistograms, views: histogramViews(o.Extent.Duration), ingestChecks: []string{
			`count_over_time(rpc_duration_seconds{job="service-00"}[$__range])`,
			`sum by (job) (rpc_duration_seconds)`,
		}}
		if *restarts {
			s.name, s.generate = "histograms-restarts", workload.RestartingHistograms
		}
		return runSuites(ctx, *o, os.Stdout, s)
	}
}

// histogramViews cover the whole duration for all jobs, and its second half for one job. The instant is in the middle,
// and the one-hour panel ends there.
func histogramViews(duration time.Duration) []suiteView {
	const oneJob = `sum by (job) (rate(rpc_duration_seconds{job="$job"}[5m]))`
	forOneJob := func(name string, queries ...string) suiteView {
		v := newView(name, rangePanels(queries...), labelVariable("rpc_duration_seconds", "job"))
		v.span = duration / 2
		return v
	}
	allJobs := newView("p99-all-jobs", rangePanels(`histogram_quantile(0.99, sum by (job) (rate(rpc_duration_seconds[5m])))`))
	allJobs.span = duration
	offset := model.Duration(duration / 2).String()
	earlier := `histogram_quantile(0.99, sum by (job) (rate(rpc_duration_seconds[5m] offset ` + offset + `)))`
	instant, hour := newView("p99-instant", instantPanels(earlier)), newView("p99-hour", rangePanels(earlier))
	instant.hasCold = true
	hour.hasCold, hour.span = true, time.Hour
	return []suiteView{
		instant,
		hour,
		forOneJob("p99-one-job", `histogram_quantile(0.99, `+oneJob+`)`),
		allJobs,
		forOneJob("heatmap", oneJob),
		forOneJob("service-overview", `histogram_fraction(0, 0.1, `+oneJob+`)`, `histogram_count(`+oneJob+`)`, `histogram_avg(`+oneJob+`)`),
	}
}
