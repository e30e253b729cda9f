package runner

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/rules/spec"
)

// Metrics are what the runners of a node count.
type Metrics struct {
	evaluations, failures, Missed prometheus.Counter
	duration                      prometheus.Histogram
	Repairs                       *prometheus.CounterVec

	groupEvaluations, groupFailures, groupMissed *prometheus.CounterVec
}

// NewMetrics registers the metrics.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := instrument.New(reg, "herringbone_rules_")
	repairs := f.CounterVec("repairs_total", "Total number of repairs of a recording rule after late samples, by outcome: corrected, partial, skipped or failed.", "outcome")
	for _, outcome := range []string{RepairCorrected, RepairPartial, RepairSkipped, RepairFailed} {
		repairs.WithLabelValues(outcome)
	}
	return &Metrics{
		Repairs:     repairs,
		evaluations: f.Counter("evaluations_total", "Total number of rule evaluations."),
		failures:    f.Counter("evaluation_failures_total", "Total number of rule evaluations that failed, or whose samples were not all stored."),
		Missed:      f.Counter("group_evaluations_missed_total", "Total number of rule group evaluations that were skipped and will not run later, or that a stuck rule has missed."),
		duration:    f.Histogram("group_duration_seconds", "Duration of rule group evaluations.", []float64{.01, .1, 1, 10, 60}),

		groupEvaluations: f.CounterVec("group_rule_evaluations_total", "Total number of rule evaluations, by group.", "tenant", "file", "group"),
		groupFailures:    f.CounterVec("group_rule_failures_total", "Total number of rule evaluations that failed, by group.", "tenant", "file", "group"),
		groupMissed:      f.CounterVec("group_iterations_missed_total", "Total number of evaluations of a group that were skipped and will not run later, or that a stuck rule has missed.", "tenant", "file", "group"),
	}
}

// counterPair counts for the node and for one group.
type counterPair [2]prometheus.Counter

func (p counterPair) add(n float64) {
	p[0].Add(n)
	p[1].Add(n)
}

type groupCounters struct{ evaluations, failures, missed counterPair }

// MetricLabels returns the values of the labels tenant, file and group.
func MetricLabels(g *spec.Group) []string {
	return []string{string(g.Tenant), strings.ToValidUTF8(g.Namespace, "?"), strings.ToValidUTF8(g.Name, "?")}
}

func (m *Metrics) of(g *spec.Group) groupCounters {
	ls := MetricLabels(g)
	return groupCounters{
		evaluations: counterPair{m.evaluations, m.groupEvaluations.WithLabelValues(ls...)},
		failures:    counterPair{m.failures, m.groupFailures.WithLabelValues(ls...)},
		missed:      counterPair{m.Missed, m.groupMissed.WithLabelValues(ls...)},
	}
}

// Forget deletes the series of a group.
func (m *Metrics) Forget(g *spec.Group) {
	for _, v := range []*prometheus.CounterVec{m.groupEvaluations, m.groupFailures, m.groupMissed} {
		v.DeleteLabelValues(MetricLabels(g)...)
	}
}
