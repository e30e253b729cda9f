package pipeline

import (
	"slices"

	"herringbone/storage/series"
)

// checkReservedName lets only the node write series.RuleResultMetric, which the store neither limits nor meters. An export of a
// whole tenant contains that metric, so an import drops it instead of failing. It must follow every stage that changes labels.
func (w *pendingWrite) checkReservedName() error {
	origin := w.Batch.Origin
	if origin == series.OriginSelf || !slices.ContainsFunc(w.batch.Entries, isRuleResult) {
		return nil
	}
	return w.filter(func(e *series.Entry) fate {
		switch {
		case !isRuleResult(*e):
			return kept
		case origin == series.OriginImport:
			w.result.Dropped.AddEntry(e)
			return dropped
		}
		return w.reject(e, series.ReasonLabels, e.Len(), func() string {
			return Describe(e.Key) + ": this metric name is reserved for the records of rule evaluations"
		})
	}, nil)
}

func isRuleResult(e series.Entry) bool {
	name, _, end := series.FindLabel(e.Key, metricName)
	for len(name) == 0 && end > 0 { // An empty label counts as absent, so another can follow.
		e.Key = e.Key[end:]
		name, _, end = series.FindLabel(e.Key, metricName)
	}
	return string(name) == series.RuleResultMetric
}
