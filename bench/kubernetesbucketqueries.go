package main

import (
	"fmt"
	"slices"
	"time"

	"herringbone/bench/workload"
)

// This file has the queries of the bucket benchmark, and computes their results from the generator.

type historyQueries struct {
	workload.History
	queried *workload.Pod // Its scrapes are those of History.Scraped.
	deleted *workload.Pod // Its scrapes are days.
	expired string        // The namespace of the retention rule.
}

func newHistoryQueries(h workload.History) historyQueries {
	// The first application has the queried pod. Its last slot is one whose pods are replaced.
	const replacedSlot = 9
	return historyQueries{
		History: h,
		queried: h.Scraped().PodAt(0, 0),
		deleted: h.Daily().PodAt(replacedSlot, h.Days/2),
		expired: h.Daily().Namespaces()[1],
	}
}

// recentDays is the range of the queries that do not cover the whole history.
func (q historyQueries) recentDays() int { return min(60, q.Days) }

func podSelector(p *workload.Pod) string { return fmt.Sprintf("{pod=%q}", p.Name) }

func (q historyQueries) expiredSelector() string { return fmt.Sprintf("{namespace=%q}", q.expired) }

// dashboard returns panels of the queried pod over the last days. The step is a whole number of hours, and is also the window of
// a rate, so the node can use downsampled data where there is any.
func (q historyQueries) dashboard(days int, panels ...panel) []checkedQuery {
	cluster := &clusterQueries{Cluster: q.Scraped()}
	scrapesPerHour := int(time.Hour / cluster.Interval)
	hours := 24 * days
	stepHours := (hours + dashboardSteps - 1) / dashboardSteps
	step, last := stepHours*scrapesPerHour, cluster.Scrapes()-1
	r := timeRange{from: last - (hours/stepHours-1)*step, to: last, step: step, window: step}
	selector := fmt.Sprintf("{namespace=%q,pod=%q}", q.queried.Namespace, q.queried.Name)
	return cluster.panels(scope{selector, slices.Values([]*workload.Pod{q.queried})}, r, panels...)
}

// lookup requests a list for the days from first up to, but not including, end.
func (q historyQueries) lookup(path, selector string, first, end int, expected answer) checkedQuery {
	return checkedQuery{
		question: listQuery(path, selector, q.Time(first), q.Time(end).Add(-time.Millisecond)),
		expected: func(dialect) answer { return expected },
	}
}

func (q historyQueries) metricNames(days int) checkedQuery {
	names := answer{}
	for _, name := range q.AllMetrics() {
		names[name] = nil
	}
	return q.lookup("/api/v1/label/__name__/values", "", q.Days-days, q.Days, names)
}

// names returns the lookups of a metric browser over the whole history.
func (q historyQueries) names() []checkedQuery {
	labelNames := answer{}
	for _, labels := range q.queried.LabelSets() { // The other pods have no other labels.
		if !slices.Contains(q.Metrics, labels["__name__"]) {
			continue
		}
		for name := range labels {
			labelNames[name] = nil
		}
	}
	return []checkedQuery{q.metricNames(q.Days), q.lookup("/api/v1/labels", "", 0, q.Days, labelNames)}
}

// tombstoneChecks lists pods on a day that the retention rule has expired, on a day that it keeps, and on a day of the deleted pod.
func (q historyQueries) tombstoneChecks() []checkedQuery {
	pods := func(day int, selector string, include func(*workload.Pod) bool) checkedQuery {
		names := answer{}
		for slot := range q.Daily().Pods {
			if p := q.Daily().PodAt(slot, day); p.Name != q.deleted.Name && include(p) {
				names[p.Name] = nil
			}
		}
		return q.lookup("/api/v1/label/pod/values", selector, day, day+1, names)
	}
	return []checkedQuery{
		pods(0, "", func(p *workload.Pod) bool { return p.Namespace != q.expired }),
		pods(q.Days-1, "", func(*workload.Pod) bool { return true }),
		pods(q.deleted.First, fmt.Sprintf("{namespace=%q}", q.deleted.Namespace), func(p *workload.Pod) bool { return p.Namespace == q.deleted.Namespace }),
	}
}

// The series that PromQL and SQL both sum up: one of the 36 buckets of the queried pod's histogram.
const summedHandler, summedBound = "/api/v1/search", "0.1"

func (q historyQueries) seriesSum() checkedQuery {
	expression := fmt.Sprintf("sum(sum_over_time(%s{pod=%q,handler=%q,le=%q}[%dd]))", latencyPanel.metric, q.queried.Name, summedHandler, summedBound, q.recentDays())
	return checkedQuery{
		question: instantQuery(expression, q.End),
		expected: func(dialect) answer { return answer{canonical(nil): {{float64(q.End.Unix()), q.expectedSum()}}} },
	}
}

func (q historyQueries) seriesSumSQL() string {
	return fmt.Sprintf("SELECT sum(value) AS total FROM %s WHERE pod = '%s' AND handler = '%s' AND le = '%s' AND time > TIMESTAMPTZ '%s'",
		latencyPanel.metric, q.queried.Name, summedHandler, summedBound, q.Time(q.Days-q.recentDays()).Format(time.RFC3339))
}

func (q historyQueries) expectedSum() (sum float64) {
	after := q.Time(q.Days - q.recentDays()).UnixMilli()
	for labels, samples := range q.queried.Series(latencyPanel.metric) {
		if labels["handler"] != summedHandler || labels["le"] != summedBound {
			continue
		}
		for _, s := range samples {
			if s.T > after {
				sum += s.V
			}
		}
	}
	return sum
}
