package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/promql"
	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// This file has the suites for the dashboards, rules and cost tools of Kubernetes users.

const week = 7 * workload.Day

func kubernetesDashboardsCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := kubernetesClause(app).Command("dashboards", "Compare the CPU time of dashboards and rules on a cluster with the series of kube-prometheus.")
	s := suite{name: "dashboards", generate: workload.MonitoredCluster, views: slices.Concat(networkViews(), resourceViews()), forClusters: clusterSuite}
	return c, kubernetesSuite(c, s, workload.Extent{Count: 1000, Duration: 6 * time.Hour, Interval: 30 * time.Second}, 3*time.Hour)
}

func kubernetesMonthCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := kubernetesClause(app).Command("month", "Compare the CPU time of long windows and SLO rules over a month. Herringbone also has hourly aggregates.")
	s := suite{name: "month", generate: workload.MonitoredServices, hourly: true, views: longWindowViews()}
	return c, kubernetesSuite(c, s, workload.Extent{Count: 20, Duration: 30 * workload.Day, Interval: time.Minute}, week)
}

func kubernetesChurnCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := kubernetesClause(app).Command("churn", "Compare the CPU time of joins over pods that run for half an hour: by default, about 5,000 in a week.")
	s := suite{name: "churn", generate: workload.ShortLivedPods, views: networkViews()}
	return c, kubernetesSuite(c, s, workload.Extent{Count: 15, Duration: week, Interval: time.Minute}, week)
}

// kubernetesSuite adds the flags of a suite, with e and span as their defaults, and returns the function that runs it.
func kubernetesSuite(c *kingpin.CmdClause, s suite, e workload.Extent, span time.Duration) func(context.Context) error {
	files := c.Arg("files", "Grafana dashboards (.json) and Prometheus rule files to measure instead of the built-in queries.").ExistingFiles()
	o := newSuiteOptions(c, e.Duration, e.Interval)
	o.flags(c, true)
	c.Flag("pods", "Number of pods that run at the same time.").Default(fmt.Sprint(e.Count)).IntVar(&o.Extent.Count)
	c.Flag("range", "Time range of the dashboards.").Default(span.String()).DurationVar(&span)
	c.Flag("variable", "Value of a dashboard variable, as name=value. By default, each first load selects another namespace, pod or node. Repeatable.").StringMapVar(&o.Variables)
	if s.forClusters != nil {
		o.topologyFlags(c)
	}
	return func(ctx context.Context) (err error) {
		if span <= 0 {
			return series.Errorf(series.ErrInvalid, "--range must be positive")
		}
		if len(*files) > 0 {
			if s.views, err = readViews(*files); err != nil {
				return err
			}
		}
		if o.hasClusters() {
			s = s.forClusters(s.views)
		}
		for i, v := range s.views {
			// Rules have no time range, so they are evaluated every minute.
			if slices.ContainsFunc(v.queries, panelQuery.usesRange) {
				s.views[i].span = span
			}
		}
		return runSuites(ctx, *o, os.Stdout, s)
	}
}

// clusterSuite has the given dashboards, and one query that reads many samples.
func clusterSuite(dashboards []suiteView) suite {
	s := suite{name: "dashboards", generate: workload.InstrumentedCluster, hasViewers: true, ingestChecks: []string{
		`count by (__name__) ({cluster!=""})`,
		`sum by (namespace) (count_over_time(container_cpu_usage_seconds_total[$__range]))`,
	}}
	p99 := newView("p99-all-services", rangePanels(`histogram_quantile(0.99, sum by (job, le) (rate(http_request_duration_seconds_bucket[5m])))`))
	p99.withoutViewers = true
	s.views = append(dashboards, p99)
	return s
}

// readViews returns a view for each file, which is named after it.
func readViews(paths []string) (views []suiteView, err error) {
	for _, path := range paths {
		read, extension := readRules, filepath.Ext(path)
		if extension == ".json" {
			read = readDashboard
		}
		d, err := read(path)
		if err != nil {
			return nil, err
		}
		views = append(views, suiteView{dashboard: d, name: strings.TrimSuffix(filepath.Base(path), extension)})
	}
	return views, nil
}

// readRules returns an instant query for each rule in a file.
func readRules(path string) (d dashboard, err error) {
	groups, err := spec.LoadFile(path, series.DefaultTenant, promql.DefaultOptions().Parser())
	if err != nil {
		return d, err
	}
	for _, g := range groups {
		for _, rule := range g.Rules {
			d.queries = append(d.queries, panelQuery{Expr: rule.Expr, Instant: true})
		}
	}
	if len(d.queries) == 0 {
		return d, series.Errorf(series.ErrInvalid, "%s: the file has no rules", path)
	}
	return d, nil
}

func newView(name string, queries []panelQuery, variables ...grafanaVariable) suiteView {
	return suiteView{name: name, dashboard: dashboard{queries: queries, variables: variables}}
}

var namespaceVariable = labelVariable("kube_pod_info", "namespace")

// networkViews join the traffic of pods with their metadata. Only one side of a join selects the namespace.
func networkViews() []suiteView {
	const (
		podNetwork = ` * on (namespace, pod) group_left () topk by (namespace, pod) (1, group by (namespace, pod, node) (kube_pod_info{host_network!="true"}))`
		owners     = ` * on (namespace, pod) group_left (workload) namespace_workload_pod:kube_pod_owner:relabel`
		selected   = `{namespace="$namespace"}`
	)
	panels := func(format, matchers string) []panelQuery {
		var all []string
		for _, counter := range []string{"receive_bytes", "transmit_bytes", "receive_packets", "transmit_errors"} {
			all = append(all, fmt.Sprintf(format, "rate(container_network_"+counter+"_total"+matchers+"[$__rate_interval])"+podNetwork))
		}
		return slices.Concat(rangePanels(all...), instantPanels(all[:2]...))
	}
	return []suiteView{
		newView("traffic-by-workload", panels("sort_desc(sum by (workload) (%s"+owners+selected+"))", ""), namespaceVariable),
		newView("traffic-by-pod", panels("sum by (pod) (%s)", selected), namespaceVariable),
		newView("traffic-by-namespace", panels("avg by (namespace) (%s)", "")),
	}
}

// resourceViews have nested aggregations, label functions, scalars, a metric that is not named like a counter, and alerts.
func resourceViews() []suiteView {
	const cpu = "node_namespace_pod_container:container_cpu_usage_seconds_total:sum_rate5m"
	return []suiteView{
		newView("cluster-resources", rangePanels(
			`sum by (namespace) (max without (node) (`+cpu+`))`,
			`sum by (node) (container_memory_working_set_bytes) / max by (node) (machine_memory_bytes)`,
			`label_replace(sum by (namespace) (container_memory_rss), "team", "$1", "namespace", "(.*)-.*")`,
			`max by (instance) (rate(node_netstat_Tcp_OutSegs[$__rate_interval]))`,
		)),
		newView("namespace-resources", rangePanels(
			`sum by (pod) (`+cpu+`{namespace="$namespace"}) / sum by (pod) (kube_pod_container_resource_limits{namespace="$namespace",resource="cpu"})`,
			`max by (pod) (container_memory_rss{namespace="$namespace"} and on (namespace, pod) kube_pod_container_status_ready > 0)`,
			`scalar(sum(kube_resourcequota{namespace="$namespace",resource="limits.cpu"}))`,
		), namespaceVariable),
		newView("pod-rules", instantPanels(
			`sum by (namespace, owner_name) (rate(container_cpu_usage_seconds_total[5m]) * on (namespace, pod) group_left (owner_name) kube_pod_owner)`,
			`absent((kube_pod_container_status_waiting > 0) * on (namespace, pod) group_left (node) kube_pod_info)`,
		)),
	}
}

func longWindowViews() []suiteView {
	const memory = "container_memory_working_set_bytes"
	return []suiteView{
		newView("avg-1d", rangePanels(`avg_over_time(`+memory+`[1d])`)),
		newView("stddev-1d", rangePanels(`stddev_over_time(`+memory+`[1d])`)),
		newView("quantile-1d", rangePanels(`quantile_over_time(0.95, `+memory+`[1d])`)),
		newView("error-ratio-28d", instantPanels(`sum(increase(http_requests_total{code=~"5.."}[28d])) / sum(increase(http_requests_total[28d]))`)),
		newView("cost-report", instantPanels(
			`count by (namespace, pod) (`+memory+`)[1d:5m]`,
			`max by (container) (max_over_time(`+memory+`[14d]))`,
			`sum by (namespace) (increase(container_cpu_usage_seconds_total[1d]))`,
		)),
	}
}
