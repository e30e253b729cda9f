package main

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"herringbone/bench/workload"
)

// This file has the queries of the Kubernetes benchmark.

// panel is a range query in a form that can be both printed and evaluated.
type panel struct {
	metric   string
	rate     bool
	by       string  // The label to sum by. It is empty for a plain selector.
	quantile float64 // If not 0, the quantile of the histogram that the sum by le yields.
}

var (
	latencyPanel = panel{metric: "http_request_duration_seconds_bucket", rate: true, by: "le", quantile: 0.95}

	podDashboard = []panel{
		cpuPanel("container"),
		{metric: "container_cpu_cfs_throttled_periods_total", rate: true, by: "container"},
		{metric: "container_memory_working_set_bytes"},
		{metric: "container_memory_rss", by: "container"},
		{metric: "container_network_receive_bytes_total", rate: true, by: "pod"},
		{metric: "container_network_transmit_bytes_total", rate: true, by: "pod"},
		{metric: "kube_pod_container_resource_limits", by: "resource"},
		{metric: "kube_pod_container_status_restarts_total"},
		{metric: "http_request_duration_seconds_count", rate: true, by: "handler"},
		latencyPanel,
	}
)

func cpuPanel(by string) panel {
	return panel{metric: "container_cpu_usage_seconds_total", rate: true, by: by}
}

func (p panel) expression(selector string, window time.Duration) string {
	e := p.metric + selector
	if p.rate {
		e = fmt.Sprintf("rate(%s[%.0fs])", e, window.Seconds())
	}
	if p.by != "" {
		e = fmt.Sprintf("sum by (%s) (%s)", p.by, e)
	}
	if p.quantile != 0 {
		e = fmt.Sprintf("histogram_quantile(%v, %s)", p.quantile, e)
	}
	return e
}

// scope is a selector without a metric name, and the pods that it matches.
type scope struct {
	selector string
	pods     iter.Seq[*workload.Pod]
}

// timeRange is the range of a query. All fields count scrapes.
type timeRange struct{ from, to, step, window int }

// clusterQueries chooses what to query. It uses all pods and namespaces, in random order, before it repeats one.
type clusterQueries struct {
	workload.Cluster
	rng        *rand.Rand
	slots      []int
	namespaces []string
}

func newClusterQueries(c workload.Cluster) *clusterQueries {
	q := &clusterQueries{Cluster: c, rng: rand.New(rand.NewPCG(c.Seed, 0)), namespaces: c.Namespaces()}
	q.slots = q.rng.Perm(c.Pods)
	q.rng.Shuffle(len(q.namespaces), func(i, j int) { q.namespaces[i], q.namespaces[j] = q.namespaces[j], q.namespaces[i] })
	return q
}

// rotate moves the first element of a queue to its end and returns it.
func rotate[T any](queue *[]T) T {
	first := (*queue)[0]
	*queue = append((*queue)[1:], first)
	return first
}

// nextPod returns a pod that runs during a scrape.
func (q *clusterQueries) nextPod(scrape int) scope {
	p := q.PodAt(rotate(&q.slots), scrape)
	return scope{fmt.Sprintf("{namespace=%q,pod=%q}", p.Namespace, p.Name), slices.Values([]*workload.Pod{p})}
}

func (q *clusterQueries) nextNamespace() scope {
	name := rotate(&q.namespaces)
	return scope{fmt.Sprintf("{namespace=%q}", name), q.AllPods(name)}
}

// between returns a range with at most dashboardSteps steps, and the window that Grafana would use for a rate.
func between(from, to int) timeRange {
	step := (to - from + dashboardSteps - 1) / dashboardSteps
	return timeRange{from: to - (to-from)/step*step, to: to, step: step, window: max(4, step+1)}
}

// queryWorkload is a row of the table. Each call of next returns the queries of another load.
type queryWorkload struct {
	name   string
	target float64
	next   func() []checkedQuery
}

func (q *clusterQueries) workloads() []queryWorkload {
	last, sixHours, day := q.Scrapes()-1, int(6*time.Hour/q.Interval), int(workload.Day/q.Interval)
	all, cluster := between(0, last), scope{pods: q.AllPods("")}
	// A pod lives for at least 12 hours, so one that runs in the middle of 6 hours has enough samples for a rate.
	anyPod := func() scope { return q.nextPod(sixHours/2 + q.rng.IntN(last-sixHours)) }
	sixHoursUntil := func(to int) []checkedQuery {
		return q.panels(q.nextPod(to-sixHours/2), between(to-sixHours, to), podDashboard...)
	}
	return []queryWorkload{
		{"One pod's dashboard, last 6 hours", 0.8, func() []checkedQuery { return sixHoursUntil(last) }},
		{"One pod's dashboard, 6 hours of a past day", 0.8, func() []checkedQuery { return sixHoursUntil(sixHours + q.rng.IntN(last-day-sixHours)) }},
		{"One pod's dashboard, all days", 0.8, func() []checkedQuery { return q.panels(anyPod(), all, podDashboard...) }},
		{"One namespace's CPU by pod, all days", 0.7, func() []checkedQuery { return q.panels(q.nextNamespace(), all, cpuPanel("pod")) }},
		{"One namespace's latency histogram, all days", 0.7, func() []checkedQuery { return q.panels(q.nextNamespace(), all, latencyPanel) }},
		{"The cluster's CPU by namespace, all days", 0.36, func() []checkedQuery { return q.panels(cluster, all, cpuPanel("namespace")) }},
		{"Values of pod in one namespace, all days", 1, func() []checkedQuery {
			s := q.nextNamespace()
			return []checkedQuery{q.list("/api/v1/label/pod/values", s.selector, podNames(s.pods))}
		}},
		{"All series of one pod, all days", 1, func() []checkedQuery {
			s := anyPod()
			return []checkedQuery{q.list("/api/v1/series", s.selector, labelSets(s.pods))}
		}},
		{"Metric names and label names, all days", 1, func() []checkedQuery {
			metrics, labels := metricAndLabelNames(q.Cluster)
			return []checkedQuery{q.list("/api/v1/label/__name__/values", "", metrics), q.list("/api/v1/labels", "", labels)}
		}},
	}
}

func (q *clusterQueries) panels(s scope, r timeRange, panels ...panel) (queries []checkedQuery) {
	for _, p := range panels {
		expression := p.expression(s.selector, time.Duration(r.window)*q.Interval)
		queries = append(queries, checkedQuery{
			question: rangeQuery(expression, q.Time(r.from), q.Time(r.to), time.Duration(r.step)*q.Interval),
			expected: func(d dialect) answer { return evaluation{q.Cluster, r, d}.panel(p, s.pods) },
		})
	}
	return queries
}

// list is a label or series lookup over all days.
func (q *clusterQueries) list(path, selector string, expected answer) checkedQuery {
	return checkedQuery{question: listQuery(path, selector, q.Time(-1), q.End), expected: func(dialect) answer { return expected }}
}

// rawSamples returns queries for all samples of a few pods.
func (q *clusterQueries) rawSamples() (queries []checkedQuery) {
	for range 5 {
		s := q.nextPod(q.rng.IntN(q.Scrapes()))
		queries = append(queries, checkedQuery{
			question: instantQuery(fmt.Sprintf("%s[%.0fs]", s.selector, q.End.Sub(q.Time(-1)).Seconds()), q.End),
			expected: func(dialect) answer { return allSamples(s.pods) },
			exact:    true,
		})
	}
	return queries
}
