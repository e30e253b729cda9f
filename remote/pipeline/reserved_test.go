package pipeline

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

func TestOnlyTheNodeWritesRuleResults(t *testing.T) {
	for name, c := range map[string]struct {
		origin                    series.Origin
		stored, dropped, rejected int
	}{
		"a client":         {origin: series.OriginLive, stored: 1, rejected: 2},
		"a recording rule": {origin: series.OriginRule, stored: 1, rejected: 2},
		"an import":        {origin: series.OriginImport, stored: 1, dropped: 2},
		"the node":         {origin: series.OriginSelf, stored: 3},
	} {
		record := labels.FromStrings(metricName, series.RuleResultMetric)
		b := batchOf(record, record, labels.FromStrings(metricName, "up"))
		b.Origin = c.origin
		b.Entries[1].Key = append(series.AppendKeyLabel(nil, metricName, ""), b.Entries[1].Key...)
		p := New(Options{Store: sinkFunc(func(b *series.Batch) (w series.Written, _ error) {
			w.Samples = len(b.Samples)
			return w, nil
		})})
		w, err := p.Write(t.Context(), Write{Tenant: "a", Batch: b})
		if err != nil || w.Samples != c.stored || w.Dropped.Samples != c.dropped || rejectedCounts(w)[series.ReasonLabels] != c.rejected {
			t.Errorf("%s: %+v, %v", name, w, err)
		}
	}
}
