package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/bench/workload"
)

// benchmarkRules returns groups of 10 rules, each about the 100 series of one job. About 10% of the series raise an alert.
func benchmarkRules(groups int) string {
	var b strings.Builder
	b.WriteString("groups:\n")
	for g := range groups {
		b.WriteString(strings.ReplaceAll(`- name: JOB
  rules:
  - {record: "job:requests:rate5m", expr: 'sum by (job) (rate(requests_total{job="JOB"}[5m]))'}
  - {record: "instance:requests:rate5m", expr: 'sum by (job, instance) (rate(requests_total{job="JOB"}[5m]))'}
  - {record: "job:errors:rate5m", expr: 'sum by (job) (rate(requests_total{job="JOB", code="500"}[5m]))'}
  - {record: "job:queue:max", expr: 'max by (job) (queue_length{job="JOB"})'}
  - {record: "job:queue:avg5m", expr: 'avg by (job) (avg_over_time(queue_length{job="JOB"}[5m]))'}
  - {record: "job:errors:ratio", expr: 'job:errors:rate5m{job="JOB"} / job:requests:rate5m{job="JOB"}'}
  - {alert: Errors, expr: 'job:errors:ratio{job="JOB"} > 0.9', for: 5m}
  - {alert: Missing, expr: 'absent(queue_length{job="JOB"})', for: 5m}
  - {alert: Idle, expr: 'rate(requests_total{job="JOB"}[5m]) == 0', for: 5m}
  - {alert: Queue, expr: 'queue_length{job="JOB"} > 17', labels: {severity: page}, annotations: {summary: '{{ $labels.instance }} has {{ $value }}'}}
`, "JOB", fmt.Sprint("job-", g)))
	}
	return b.String()
}

// writeBenchmarkInput writes 15-second samples for a range, which may extend into the future.
func writeBenchmarkInput(s *server, groups int, from, to time.Time) {
	for g := range groups {
		var list []sent
		for i := range 100 {
			job, instance := fmt.Sprint("job-", g), fmt.Sprint("host-", i%20)
			one := sent{labels: labels.FromStrings("__name__", "requests_total", "job", job, "instance", instance, "code", strconv.Itoa(100*(1+i/20)))}
			if i < 20 {
				one.labels = labels.FromStrings("__name__", "queue_length", "job", job, "instance", instance)
			}
			for t := from.UnixMilli(); t < to.UnixMilli(); t += 15_000 {
				v := float64(i)
				if i >= 20 {
					v *= float64(t-from.UnixMilli()) / 1000
				}
				one.points = append(one.points, floatPoint(t, v))
			}
			list = append(list, one)
		}
		s.mustSend(protocolOne, list)
	}
}

// sumMetric adds up all series of one of the server's own metrics.
func sumMetric(b *testing.B, s *server, name string) (sum float64) {
	text, err := s.get("/metrics")
	if err == nil {
		sum, err = workload.SumMetrics(text, name)
	}
	if err != nil {
		b.Fatal(err)
	}
	return sum
}

// BenchmarkRules has Herringbone and Prometheus evaluate RULE_GROUPS groups of 10 rules at the same time, once a minute. It
// compares their CPU time over RULE_MINUTES, after two minutes of warm-up. Run it with -benchtime 1x.
func BenchmarkRules(b *testing.B) {
	groups, span := int(envNumber(b, "RULE_GROUPS", 1000)), time.Duration(envNumber(b, "RULE_MINUTES", 3))*time.Minute
	config := fmt.Sprintf("global: {evaluation_interval: 1m, rule_query_offset: 1m}\nrule_files: [%q]\n", tempRuleFile(b, benchmarkRules(groups)))
	prometheus, _ := newPrometheus(b, "prometheus", config, "--web.enable-remote-write-receiver")
	n := newNode(b, config)
	servers := map[string]*server{"herringbone": n.server, "prometheus": prometheus}
	evaluations := map[string]string{"herringbone": "herringbone_rules_evaluations_total", "prometheus": "prometheus_rule_evaluations_total"}
	now := time.Now()
	for _, s := range servers {
		s.startReady()
		writeBenchmarkInput(s, groups, now.Add(-10*time.Minute), now.Add(min(span+4*time.Minute, 9*time.Minute)))
	}
	time.Sleep(2 * time.Minute)
	cpu, count := map[string]float64{}, map[string]float64{}
	for b.Loop() {
		for _, sign := range []float64{-1, 1} {
			for name, s := range servers {
				cpu[name] += sign * sumMetric(b, s, "process_cpu_seconds_total")
				count[name] += sign * sumMetric(b, s, evaluations[name])
			}
			if sign < 0 {
				time.Sleep(span)
			}
		}
	}
	for name, s := range servers {
		b.ReportMetric(1e6*cpu[name]/count[name], name+"-cpu-µs/rule")
		b.ReportMetric(count[name]/span.Minutes()/float64(b.N), name+"-rules/min")
		b.ReportMetric(sumMetric(b, s, "process_resident_memory_bytes")/(1<<20), name+"-rss-MiB")
	}
	b.ReportMetric(cpu["herringbone"]/count["herringbone"]/(cpu["prometheus"]/count["prometheus"]), "cpu-ratio")
	for _, name := range []string{"evaluation_failures_total", "group_evaluations_missed_total"} {
		if v := sumMetric(b, n.server, "herringbone_rules_"+name); v > 0 {
			b.Errorf("%s is %v", name, v)
		}
	}
	b.ReportMetric(sumMetric(b, n.server, "herringbone_rules_overdue_seconds"), "overdue-s")
}
